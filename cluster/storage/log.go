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

// sumLen is the size of the CRC-32C that is appended to each entry's extensions and to each stored value.
const sumLen = 4

// Log implements Raft's log store and stable store with bolt and a journal. Every record has a checksum, because bolt
// does not verify the data that it reads. If their newest write is corrupt, both bolt and the journal silently fall
// back to the write before it. To detect this loss, Log records its latest write in a separate file (the high-water
// mark).
//
// After a storage error, Log stops the node instead of letting Raft continue. See OnFailure.
type Log struct {
	// Applied is the index of the last entry that the state machine is known to have applied. The node updates Applied,
	// and the log saves the value in the high-water mark file.
	Applied atomic.Uint64

	bolt    *raftboltdb.BoltStore
	entries raft.LogStore // the journal, unless the log is read-only
	journal *journal      // nil if the log is read-only
	path    string
	id      string // server ID, for messages

	// The fail callback stops the node with the given reason. The callback is nil until the node is running. Once the
	// node is running, a storage error that would make Raft panic terminates the calling goroutine instead. The process
	// exits shortly afterward with a one-line message.
	fail     atomic.Pointer[func(reason string)]
	stopping func() bool // reports whether the node is shutting down; set before fail

	members   []byte // newest Raft configuration in the log when it was opened
	membersAt uint64 // index of that configuration; 0 if there is none

	txid atomic.Uint64 // ID of bolt's newest transaction; background moves also advance it

	mu     sync.Mutex // serializes writes, so that the high-water mark matches what is on disk
	mark   mark
	marks  *marks // nil on a read-only store
	broken error  // first write error; all later writes fail with it
}

// FirstIndex returns the first index of the log, 0 if it is empty.
func (c *Log) FirstIndex() (uint64, error) { return c.entries.FirstIndex() }

// LastIndex returns the last index of the log, 0 if it is empty.
func (c *Log) LastIndex() (uint64, error) { return c.entries.LastIndex() }

// ends returns the first and the last index. Both are 0 if the log is empty.
func (c *Log) ends() (first, last uint64, err error) {
	if first, err = c.FirstIndex(); err == nil {
		last, err = c.LastIndex()
	}
	return first, last, err
}

// GetLog reads one entry. It returns raft.ErrLogNotFound if the entry does not exist. A corrupt entry stops the
// node.
func (c *Log) GetLog(index uint64, l *raft.Log) error {
	err := c.get(index, l)
	if damage := (*DamageError)(nil); errors.As(err, &damage) {
		return c.failOrReturn(err)
	}
	return err
}

func (c *Log) get(index uint64, l *raft.Log) (err error) {
	// A disk read error in the memory-mapped file causes a memory fault. Turn the fault into a recoverable panic.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = c.damaged(fmt.Sprintf("entry %d cannot be read (%v)", index, p))
		}
	}()
	*l = raft.Log{} // the decoder does not reset fields that are absent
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

// unsealEntry verifies a stored entry's checksum and then strips the checksum from the entry.
func unsealEntry(index uint64, l *raft.Log) error {
	n := len(l.Extensions) - sumLen
	if n < 0 || l.Index != index {
		return fmt.Errorf("entry %d has the wrong index or no checksum", index)
	}
	sum := little.Uint32(l.Extensions[n:])
	l.Extensions = l.Extensions[:n:n]
	if n == 0 {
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

// entrySum returns the checksum of all fields of an entry.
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
		sealed[i] = *l // copy the entry, because the original is also sent to followers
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

// maxDeleteBatch is how many old entries one bolt transaction deletes. Deleting this many entries takes a few
// milliseconds.
const maxDeleteBatch = 512

// DeleteRange deletes the entries from lo to hi, inclusive. Compaction after a snapshot deletes tens of thousands of
// old entries, so DeleteRange works in small batches with pauses in between. Because the batches are small, a new entry
// waits for at most one short transaction. If the node is shutting down, the remaining entries are left for the next
// compaction.
func (c *Log) DeleteRange(lo, hi uint64) error {
	first, last, err := c.ends()
	if err != nil {
		return err
	}
	if lo <= first && hi < last {
		for ; lo+maxDeleteBatch <= hi; lo += maxDeleteBatch {
			began := time.Now()
			if err := c.deleteRange(lo, lo+maxDeleteBatch-1); err != nil {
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

// Set stores a value under a key and returns when it is durable. If the write fails on a running node, Set
// terminates the calling goroutine, because Raft would panic on the error.
func (c *Log) Set(key, value []byte) error {
	err := c.write(func(*mark) error { return c.set(key, value) })
	if err != nil && c.fail.Load() != nil {
		runtime.Goexit()
	}
	return err
}

func (c *Log) set(key, value []byte) error {
	return c.countTransaction(c.bolt.Set(key, sealValue(key, value)))
}

// countTransaction increments the transaction ID if the transaction succeeded. The given error is returned unchanged.
func (c *Log) countTransaction(err error) error {
	if err == nil {
		c.txid.Add(1)
	}
	return err
}

// Transactions returns a number that rises with each transaction of the database.
func (c *Log) Transactions() uint64 { return c.txid.Load() }

// Get returns the value of a key. If the key does not exist, the error text is "not found", as Raft expects.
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

// SetUint64 stores a number under a key. See Set.
func (c *Log) SetUint64(key []byte, v uint64) error {
	return c.Set(key, little.AppendUint64(nil, v))
}

// GetUint64 returns the number that is stored under a key. See Get.
func (c *Log) GetUint64(key []byte) (uint64, error) {
	b, err := c.Get(key)
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, c.failOrReturn(c.damaged(fmt.Sprintf("the value of %q is not a valid number", key)))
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

// write performs one write and advances the high-water mark. After one write fails, all later writes fail too,
// because bolt may expose data that it failed to sync.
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

// MarkApplied records that the state machine has applied an entry, so that the node still knows after a crash that the
// entry was committed. It does not wait for a write in progress, because that write saves the high-water mark too.
func (c *Log) MarkApplied(index uint64) {
	c.Applied.Store(index)
	if c.mu.TryLock() {
		defer c.mu.Unlock()
		if c.broken == nil && c.marks != nil && index > c.mark.applied {
			c.saveMark()
		}
	}
}

func (c *Log) saveMark() {
	m := &c.mark
	m.seq++
	m.txid = c.txid.Load()
	m.journal = c.journal.seq
	m.applied = max(m.applied, c.Applied.Load())
	c.marks.write(*m)
}

// OnFailure makes storage errors stop the node through the fail callback, instead of being returned to
// Raft. The stopping callback must report whether the node is shutting down.
func (c *Log) OnFailure(fail func(reason string), stopping func() bool) {
	c.stopping = stopping // the atomic store below makes this visible to other goroutines
	c.fail.Store(&fail)
}

// failOrReturn handles a storage error. It stops a running node, but returns the error if the node is still starting.
func (c *Log) failOrReturn(err error) error {
	if fail := c.fail.Load(); fail != nil {
		(*fail)(err.Error())
		runtime.Goexit() // if the error were returned, Raft would panic or ignore it
	}
	return err
}

func (c *Log) damaged(what string) error {
	return &DamageError{File: c.path, What: what, ID: c.id}
}
