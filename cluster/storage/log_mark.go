package storage

import (
	"bytes"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"runtime/debug"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// mark is the log's high-water mark, which records what is known to have reached the disk. The high-water mark is
// written after every log write but never synced, so it costs almost nothing. After a power failure, the high-water
// mark may be behind the log, but never ahead of it. An outdated high-water mark is harmless, although the loss of the
// newest writes may then go unnoticed.
type mark struct {
	seq     uint64 // sequence number of this mark
	txid    uint64 // bolt's newest transaction
	last    uint64 // last entry of the log
	applied uint64 // last entry that the state machine had applied
	journal uint64 // the journal's newest record
}

// The high-water mark file holds two copies of the mark, and markSlot is the size of each. The two copies are written
// alternately, so an interrupted write leaves the other copy intact.
const markSlot = 64

func (m mark) encode() []byte {
	buf := make([]byte, 0, markSlot)
	for _, v := range []uint64{m.seq, m.txid, m.last, m.applied} {
		buf = little.AppendUint64(buf, v)
	}
	buf = little.AppendUint32(buf, crc32.Checksum(buf, fsm.CRCTable))
	buf = little.AppendUint64(buf, m.journal) // marks written by older builds have zeros from here on
	buf = little.AppendUint32(buf, crc32.Checksum(buf, fsm.CRCTable))
	return buf[:markSlot]
}

func decodeMark(b []byte) (mark, bool) {
	if len(b) < 48 || crc32.Checksum(b[:32], fsm.CRCTable) != little.Uint32(b[32:]) {
		return mark{}, false
	}
	if little.Uint32(b[44:]) != crc32.Checksum(b[:44], fsm.CRCTable) && !bytes.Equal(b[36:48], make([]byte, 12)) {
		return mark{}, false
	}
	return mark{little.Uint64(b), little.Uint64(b[8:]), little.Uint64(b[16:]), little.Uint64(b[24:]), little.Uint64(b[36:])}, true
}

// marks manages the high-water mark file. Once the file has its full size, it is written through a memory map if the
// system supports one. The memory map saves one system call per log write, and its content still survives a process
// crash.
type marks struct {
	file   *os.File
	placed [2]bool
	mem    []byte // memory map; nil until the file is mapped, and after a fault
	tried  bool   // mapping was attempted; it is not retried
}

// write overwrites the older of the two copies of the high-water mark. Errors are ignored, because an outdated
// high-water mark only weakens the detection of lost writes.
func (f *marks) write(m mark) {
	place := m.seq % 2
	if f.mem != nil && f.copy(m.encode(), place*markSlot) {
		return
	}
	if _, err := f.file.WriteAt(m.encode(), int64(place*markSlot)); err != nil {
		return
	}
	f.placed[place] = true
	if !f.tried && f.placed[0] && f.placed[1] {
		f.tried = true
		f.mem, _ = mapFile(f.file, 2*markSlot)
	}
}

// copy writes bytes to the memory map. The result is false after a memory fault, which can be caused by a full file
// system or an unreadable page.
func (f *marks) copy(b []byte, at uint64) (done bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if recover() != nil {
			f.unmap()
		}
	}()
	copy(f.mem[at:], b)
	return true
}

func (f *marks) unmap() {
	if f.mem != nil {
		_ = unmapFile(f.mem)
		f.mem = nil
	}
}

func (f *marks) Close() error {
	f.unmap()
	return f.file.Close()
}

// readMark returns the newest valid high-water mark. If no high-water mark was written yet, the result is the zero
// value, which is consistent with any log. If the file has its full size but neither copy is valid, the file is
// corrupt.
func readMark(path string) (mark, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return mark{}, nil
	}
	if err != nil {
		return mark{}, err
	}
	var newest mark
	found := false
	for at := 0; at+markSlot <= len(b) && at < 2*markSlot; at += markSlot {
		if m, ok := decodeMark(b[at : at+markSlot]); ok && (!found || m.seq > newest.seq) {
			newest = m
			found = true
		}
	}
	if !found && len(b) >= 2*markSlot {
		return mark{}, errors.New("both copies of the high-water mark are invalid")
	}
	return newest, nil
}
