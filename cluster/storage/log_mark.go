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

// mark is the high-water mark of the log: what was certainly on the disk once. It is
// written after each write of the log and never synced, which costs next to nothing:
// after a power failure it may be older than the log, and says less, but never newer.
type mark struct {
	seq     uint64 // of the mark itself
	txid    uint64 // bolt's newest transaction
	last    uint64 // last entry of the log
	applied uint64 // last entry that the state machine had applied
	journal uint64 // the journal's newest record
}

// markSlot is the size of one of the two places, which take turns: a torn write leaves
// the other one whole.
const markSlot = 64

func (m mark) encode() []byte {
	buf := make([]byte, 0, markSlot)
	for _, v := range []uint64{m.seq, m.txid, m.last, m.applied} {
		buf = little.AppendUint64(buf, v)
	}
	buf = little.AppendUint32(buf, crc32.Checksum(buf, fsm.CRCTable))
	buf = little.AppendUint64(buf, m.journal) // older marks have zeros from here on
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

// marks is the file of the mark. As soon as it has both places it is written through a
// memory map, where the system has any: that saves a call for each write of the log, and the
// mark outlives the process all the same.
type marks struct {
	file   *os.File
	placed [2]bool
	mem    []byte // the map; nil before there is one, and after it has failed
	tried  bool   // there is no second one
}

// write puts a mark in its slot. Errors are ignored: an older mark only detects less.
func (f *marks) write(m mark) {
	place := m.seq % 2
	if f.mem != nil && f.copy(m.encode(), place*markSlot) {
		return
	}
	if _, err := f.file.WriteAt(m.encode(), int64(place*markSlot)); err != nil {
		return
	}
	if f.placed[place] = true; !f.tried && f.placed[0] && f.placed[1] {
		f.tried = true
		f.mem, _ = mapFile(f.file, 2*markSlot)
	}
}

// copy returns false if the map has failed: a full file system or an unreadable page is a fault.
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

// readMark returns the newest whole mark; none is a mark of zeros, which asks nothing.
// A file of full size with no whole mark in it is damaged.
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
			newest, found = m, true
		}
	}
	if !found && len(b) >= 2*markSlot {
		return mark{}, errors.New("neither of its two marks is whole")
	}
	return newest, nil
}
