package storage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"time"
	"unsafe"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
)

const (
	// journalFile holds the newest entries of a log that is kept in bolt; see journal.
	journalFile = "raft.journal"
	// journalHalf is the size of each of its two halves, which take turns; it is part of the format.
	// One lasts for about a second of full load, and after a crash at most both are moved to bolt.
	journalHalf = 4 << 20
	// journalPage is where a record may begin: a write that power fails in can then spoil
	// no older record, because no sector holds parts of two.
	journalPage = 4096
	// journalHead is the size of what stands before a record's entries: a mark of its kind,
	// the checksum of all that follows it, the record's number, its length and its entries.
	journalHead = 28
	journalKind = 0x314a4b53 // SKJ1
)

// journalRecord is what one append wrote. One without entries means that all older records are
// obsolete.
type journalRecord struct {
	seq  uint64 // grows by one with each record, also across restarts
	logs []*raft.Log
	size int64 // how much of the file it takes, in whole pages
}

// appendRecord appends a record, filled up to whole pages.
func appendRecord(buf []byte, seq uint64, logs []*raft.Log) []byte {
	start := len(buf)
	buf = little.AppendUint32(buf, journalKind)
	buf = append(buf, make([]byte, journalHead-4)...)
	for _, l := range logs {
		buf = little.AppendUint64(buf, l.Index)
		buf = little.AppendUint64(buf, l.Term)
		buf = append(buf, byte(l.Type))
		var at int64 // 0: none
		if !l.AppendedAt.IsZero() {
			at = l.AppendedAt.UnixNano()
		}
		buf = little.AppendUint64(buf, uint64(at))
		buf = appendBytes(appendBytes(buf, l.Data), l.Extensions)
	}
	head := buf[start:]
	little.PutUint64(head[8:], seq)
	little.PutUint64(head[16:], uint64(len(head)))
	little.PutUint32(head[24:], uint32(len(logs)))
	little.PutUint32(head[4:], crc32.Checksum(head[8:], fsm.CRCTable))
	return append(buf, make([]byte, -len(head)&(journalPage-1))...)
}

// pagesFor returns an empty buffer with capacity for size bytes, filled up to whole pages. It begins
// at a page of memory, which openDirect asks for.
func pagesFor(size int64) []byte {
	pages := (size + journalPage - 1) &^ (journalPage - 1)
	buf := make([]byte, pages+journalPage)
	skip := -uintptr(unsafe.Pointer(unsafe.SliceData(buf))) & (journalPage - 1)
	return buf[skip : skip : int64(skip)+pages]
}

func appendBytes(buf, b []byte) []byte {
	return append(little.AppendUint32(buf, uint32(len(b))), b...)
}

// recordAt reads the record that begins at an offset of the file; ok is false if none does,
// or it is not whole.
func recordAt(file []byte, at int64) (r journalRecord, ok bool) {
	head := file[at:]
	if len(head) < journalHead || little.Uint32(head) != journalKind {
		return r, false
	}
	n := little.Uint64(head[16:])
	if n < journalHead || n > uint64(len(head)) || crc32.Checksum(head[8:n], fsm.CRCTable) != little.Uint32(head[4:]) {
		return r, false
	}
	r = journalRecord{seq: little.Uint64(head[8:]), size: (int64(n) + journalPage - 1) &^ (journalPage - 1)}
	body := cutter{rest: head[journalHead:n]}
	for range little.Uint32(head[24:]) {
		l := &raft.Log{Index: body.number(8), Term: body.number(8), Type: raft.LogType(body.number(1))}
		if at := body.number(8); at != 0 {
			l.AppendedAt = time.Unix(0, int64(at))
		}
		l.Data, l.Extensions = body.bytes(), body.bytes()
		if body.short {
			return r, false
		}
		r.logs = append(r.logs, l)
	}
	return r, len(body.rest) == 0
}

// cutter cuts fields off the front of some bytes.
type cutter struct {
	rest  []byte
	short bool // there was less than was asked for
}

func (c *cutter) cut(n uint64) []byte {
	if c.short = c.short || n > uint64(len(c.rest)); c.short {
		return nil
	}
	b := c.rest[:n:n]
	c.rest = c.rest[n:]
	return b
}

func (c *cutter) number(size uint64) (v uint64) {
	for i, b := range c.cut(size) {
		v |= uint64(b) << (8 * i)
	}
	return v
}

func (c *cutter) bytes() []byte { return c.cut(c.number(4)) }

// journalState is what a journal's file holds.
type journalState struct {
	size       int64       // of a half
	seq        uint64      // of the newest record, 0 if there is none
	empty      bool        // the newest record says that the journal holds nothing
	half, used int64       // where the half with the newest record begins, and its bytes in use
	logs       []*raft.Log // what bolt may not have; one follows the other
}

// readJournal reads the file at path.
func readJournal(path string) (journalState, error) {
	file, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return journalState{}, fmt.Errorf("it is missing beside %s", logFile)
	}
	if err != nil {
		return journalState{}, withoutPath(err)
	}
	return parseJournal(file, journalHalf)
}

// parseJournal reads all records of a file with halves of that size. Only the mark shows whether a
// torn last record was ever acknowledged. But a whole record after a torn one is damage, because each
// is synced before the next is written.
func parseJournal(file []byte, size int64) (st journalState, err error) {
	if int64(len(file)) != 2*size {
		return st, fmt.Errorf("it has %d bytes instead of %d", len(file), 2*size)
	}
	st.size = size
	older, newer := int64(0), size
	if a, _ := recordAt(file, older); a.seq > 0 {
		if b, _ := recordAt(file, newer); b.seq < a.seq {
			older, newer = newer, older
		}
	}
	for _, half := range []int64{older, newer} {
		if err := st.read(file[:half+size], half); err != nil {
			return st, err
		}
	}
	for at := int64(0); at < 2*size; at += journalPage {
		if little.Uint32(file[at:]) != journalKind || little.Uint64(file[at+8:]) <= st.seq {
			continue // older, or none
		}
		if r, ok := recordAt(file, at); ok {
			return st, fmt.Errorf("record %d is missing before record %d", st.seq+1, r.seq)
		}
	}
	return st, nil
}

// read takes in the records that follow each other from the beginning of a half.
func (st *journalState) read(file []byte, half int64) error {
	for at := half; at < int64(len(file)); {
		r, ok := recordAt(file, at)
		if !ok || r.seq != st.seq+1 && at > half {
			return nil // what follows is older, or was never finished
		}
		// Power may have failed while the older half was written over, which has left some of
		// its records. If bolt did not have them all, entries are missing before these.
		if st.empty = len(r.logs) == 0; st.empty || r.seq != st.seq+1 {
			st.logs = nil
		}
		for _, l := range r.logs {
			if n := len(st.logs); n > 0 && l.Index != st.logs[n-1].Index+1 {
				return fmt.Errorf("entry %d follows entry %d", l.Index, st.logs[n-1].Index)
			}
			st.logs = append(st.logs, l)
		}
		at += r.size
		st.seq, st.half, st.used = r.seq, half, at-half
	}
	return nil
}

// createJournal makes a journal that holds nothing, whole or not at all; seq is the number of its
// first record. It is filled with zeros: a sync then has nothing to do but to write an append.
func createJournal(path string, seq uint64) (journalState, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) { // there may be no space for two
		return journalState{}, fmt.Errorf("%s cannot be made anew: %w", path, withoutPath(err))
	}
	file := make([]byte, 2*journalHalf)
	used := copy(file, appendRecord(nil, seq, nil))
	if err := writeSynced(path, string(file)); err != nil {
		return journalState{}, fmt.Errorf("%s cannot be made: %w", path, withoutPath(err))
	}
	return journalState{size: journalHalf, seq: seq, empty: true, used: int64(used)}, nil
}
