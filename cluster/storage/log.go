package storage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// sumLen is the CRC-32C that ends the extensions of each stored entry and the value of
// each stored key.
const sumLen = 4

// Log is Raft's log and stable store: bolt, with a journal in front. Every record has a checksum,
// because bolt checks none when it reads. A high-water mark is kept too, because both silently go back
// one write if their newest one is damaged.
//
// It never lets Raft go on after an error; see OnFailure.
type Log struct {
	// Applied is the last entry that the state machine is known to have applied. The node raises it,
	// and it is saved with the mark.
	Applied atomic.Uint64

	bolt    *raftboltdb.BoltStore
	entries raft.LogStore // the journal, unless the log is read-only
	journal *journal      // nil if it is read-only
	path    string
	id      string // server id, for messages

	// fail reports why the node must stop; nil until the node runs. From then on an
	// error that raft would turn into a panic ends the goroutine that met it instead:
	// the process ends a moment later, with one line.
	fail     atomic.Pointer[func(reason string)]
	stopping func() bool // the node is about to end; set before fail

	members   []byte // the newest configuration that the log held when it was opened
	membersAt uint64 // its index; 0: none

	txid atomic.Uint64 // bolt's newest transaction; the journal makes some in the background

	mu     sync.Mutex // one write at a time: a mark names what is on the disk
	mark   mark
	marks  *marks // nil on a read-only store
	broken error  // the first failed write; there is no second
}

// FirstIndex returns the first index of the log, 0 if it is empty.
func (c *Log) FirstIndex() (uint64, error) { return c.entries.FirstIndex() }

// LastIndex returns the last index of the log, 0 if it is empty.
func (c *Log) LastIndex() (uint64, error) { return c.entries.LastIndex() }

// ends are the first and the last index; both 0 if the log is empty.
func (c *Log) ends() (first, last uint64, err error) {
	if first, err = c.FirstIndex(); err == nil {
		last, err = c.LastIndex()
	}
	return first, last, err
}

// GetLog reads one entry. It returns raft.ErrLogNotFound where there is none; a damaged
// entry ends the node.
func (c *Log) GetLog(index uint64, l *raft.Log) error {
	err := c.get(index, l)
	if damage := (*DamageError)(nil); errors.As(err, &damage) {
		return c.failOrReturn(err)
	}
	return err
}

func (c *Log) get(index uint64, l *raft.Log) (err error) {
	// A page that the disk cannot read is a fault of the mapped memory.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = c.damaged(fmt.Sprintf("entry %d cannot be read (%v)", index, p))
		}
	}()
	*l = raft.Log{} // the decoder leaves what it does not find
	switch err := c.entries.GetLog(index, l); {
	case errors.Is(err, raft.ErrLogNotFound):
		return err
	case err != nil:
		return c.damaged(fmt.Sprintf("entry %d cannot be read (%v)", index, err))
	}
	if err := unsealEntry(index, l); err != nil {
		return c.damaged(err.Error())
	}
	return nil
}

// unsealEntry checks a stored entry and takes its checksum off.
func unsealEntry(index uint64, l *raft.Log) error {
	n := len(l.Extensions) - sumLen
	if n < 0 || l.Index != index {
		return fmt.Errorf("entry %d is not what was written", index)
	}
	sum := little.Uint32(l.Extensions[n:])
	if l.Extensions = l.Extensions[:n:n]; n == 0 {
		l.Extensions = nil
	}
	if len(l.Data) == 0 {
		l.Data = nil
	}
	if sum != entrySum(l) {
		return fmt.Errorf("entry %d does not match its checksum", index)
	}
	return nil
}

// entrySum is the checksum over everything in an entry.
func entrySum(l *raft.Log) uint32 {
	head := make([]byte, 0, 40)
	head = little.AppendUint64(head, l.Index)
	head = little.AppendUint64(head, l.Term)
	head = append(head, byte(l.Type))
	head = little.AppendUint64(head, uint64(len(l.Data)))
	if !l.AppendedAt.IsZero() {
		head = little.AppendUint64(head, uint64(l.AppendedAt.UnixNano()))
	}
	sum := crc32.Checksum(head, fsm.CRCTable)
	sum = crc32.Update(sum, fsm.CRCTable, l.Data)
	return crc32.Update(sum, fsm.CRCTable, l.Extensions)
}

// StoreLog writes one entry.
func (c *Log) StoreLog(l *raft.Log) error { return c.StoreLogs([]*raft.Log{l}) }

// StoreLogs writes entries and returns when they are on the disk.
func (c *Log) StoreLogs(logs []*raft.Log) error {
	sealed := make([]raft.Log, len(logs))
	list := make([]*raft.Log, len(logs))
	for i, l := range logs {
		sealed[i] = *l // the caller's own stays as it is: it also goes to others
		sealed[i].Extensions = little.AppendUint32(l.Extensions[:len(l.Extensions):len(l.Extensions)], entrySum(l))
		list[i] = &sealed[i]
	}
	return c.write(func(m *mark) error {
		if len(logs) > 0 {
			m.last = logs[len(logs)-1].Index
		}
		return c.entries.StoreLogs(list)
	})
}

// maxCut is how many old entries one transaction of bolt takes away, in a few milliseconds.
const maxCut = 512

// DeleteRange deletes entries from lo to hi, both included. Old ones, tens of thousands after a
// snapshot, go a few at a time with rests in between, so that an append waits for one short
// transaction at most. A node that stops leaves the remainder for the next time.
func (c *Log) DeleteRange(lo, hi uint64) error {
	first, last, err := c.ends()
	if err != nil {
		return err
	}
	if lo <= first && hi < last {
		for ; lo+maxCut <= hi; lo += maxCut {
			began := time.Now()
			if err := c.deleteRange(lo, lo+maxCut-1); err != nil {
				return err
			}
			if c.fail.Load() != nil && c.stopping() {
				return nil
			}
			time.Sleep(time.Since(began))
		}
	}
	return c.deleteRange(lo, hi)
}

func (c *Log) deleteRange(lo, hi uint64) error {
	return c.write(func(m *mark) error {
		if err := c.entries.DeleteRange(lo, hi); err != nil {
			return err
		}
		last, err := c.entries.LastIndex()
		m.last = last
		return err
	})
}

// Set writes a value under a key and returns when it is on the disk. On a node that
// runs it does not return after an error, but ends the goroutine: raft would panic.
func (c *Log) Set(key, value []byte) error {
	err := c.write(func(*mark) error { return c.set(key, value) })
	if err != nil && c.fail.Load() != nil {
		runtime.Goexit()
	}
	return err
}

// set is one transaction of bolt.
func (c *Log) set(key, value []byte) error {
	return c.countTransaction(c.bolt.Set(key, sealValue(key, value)))
}

// countTransaction notes that bolt has committed one transaction more, if it has.
func (c *Log) countTransaction(err error) error {
	if err == nil {
		c.txid.Add(1)
	}
	return err
}

// Get reads the value of a key; its error says "not found", as raft wants it, where
// there is none.
func (c *Log) Get(key []byte) ([]byte, error) {
	sealed, err := c.bolt.Get(key)
	if err != nil {
		return nil, err
	}
	value, ok := unsealValue(key, sealed)
	if !ok {
		return nil, c.failOrReturn(c.damaged(fmt.Sprintf("the value of %q does not match its checksum", key)))
	}
	return value, nil
}

// SetUint64 is Set for numbers.
func (c *Log) SetUint64(key []byte, v uint64) error {
	return c.Set(key, little.AppendUint64(nil, v))
}

// GetUint64 is Get for numbers.
func (c *Log) GetUint64(key []byte) (uint64, error) {
	b, err := c.Get(key)
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, c.failOrReturn(c.damaged(fmt.Sprintf("the value of %q is no number", key)))
	}
	return little.Uint64(b), nil
}

func sealValue(key, value []byte) []byte {
	return little.AppendUint32(append([]byte(nil), value...), valueSum(key, value))
}

func unsealValue(key, sealed []byte) ([]byte, bool) {
	n := len(sealed) - sumLen
	if n < 0 || little.Uint32(sealed[n:]) != valueSum(key, sealed[:n]) {
		return nil, false
	}
	return sealed[:n:n], true
}

func valueSum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(append(key[:len(key):len(key)], 0), fsm.CRCTable), fsm.CRCTable, value)
}

// write runs one write and moves the mark. After the first error there is no
// other: bolt may already show what it failed to sync.
func (c *Log) write(do func(*mark) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.broken != nil {
		return c.broken
	}
	next := c.mark
	if err := do(&next); err != nil {
		c.broken = writeFailed(c.path, err)
		if fail := c.fail.Load(); fail != nil {
			(*fail)(c.broken.Error())
		}
		return c.broken
	}
	c.mark = next
	c.saveMark()
	return nil
}

// saveMark brings the mark up to date and writes it.
func (c *Log) saveMark() {
	m := &c.mark
	m.seq++
	m.txid, m.journal, m.applied = c.txid.Load(), c.journal.seq, max(m.applied, c.Applied.Load())
	c.marks.write(*m)
}

// OnFailure makes errors end the node by way of fail instead of reaching raft. stopping reports that
// the node is about to end.
func (c *Log) OnFailure(fail func(reason string), stopping func() bool) {
	c.stopping = stopping // published by the store below
	c.fail.Store(&fail)
}

// failOrReturn ends a node that runs; before that it returns err.
func (c *Log) failOrReturn(err error) error {
	if fail := c.fail.Load(); fail != nil {
		(*fail)(err.Error())
		runtime.Goexit() // raft would panic, or go on
	}
	return err
}

func (c *Log) damaged(what string) error {
	return &DamageError{File: c.path, What: what, ID: c.id}
}
