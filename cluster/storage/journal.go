package storage

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

const (
	// maxMoved entries and maxMovedBytes bound one transaction of bolt: enough to share its cost, and
	// short enough for a vote to wait for.
	maxMoved      = 256
	maxMovedBytes = 4 << 20
	// While nobody waits, maxRested entries are moved at a time, with a rest of restShare times as
	// long as that took. Appends then share the disk with one short transaction at most.
	maxRested = 64
	restShare = 7
)

// journal stands in front of bolt. A bolt transaction copies pages and syncs twice, while the journal
// needs one write in place and one sync. So entries are made durable here, and moved to bolt in the
// background. It has one writer at a time.
//
// Only plain appends go this way. Before anything else (an append larger than a half, a cut, the first
// entry after a snapshot) all entries are moved and a record says that the journal is empty, so that a
// deleted entry never comes back. Old entries can be deleted without that as long as bolt keeps a
// newer one, because only entries after bolt's last are read back.
type journal struct {
	bolt    raft.LogStore
	file    journalMedium // nil: the log is only read
	onError func(error)   // is called when a move in the background fails

	size  int64  // of a half
	half  int64  // where the half that is written begins
	used  int64  // its bytes in use
	spare int64  // its bytes that stay empty; 0 after the first half
	seq   uint64 // of the newest record
	empty bool   // the newest record has no entries
	buf   []byte // of the newest record

	mu      sync.Mutex
	changed sync.Cond
	tail    []*raft.Log        // what bolt may not have; one follows the other
	hurry   context.CancelFunc // ends bolt's rests; not nil while it takes over what the other half holds
	failed  error              // why it could not; there is no second try
}

// journalMedium is the file, or what stands for it.
type journalMedium interface {
	io.WriterAt
	// Sync returns when everything written is on the disk.
	Sync() error
	Close() error
}

// journalOnDisk syncs its data only: it never changes its size.
type journalOnDisk struct{ *os.File }

func (f journalOnDisk) Sync() error {
	return syncData(f.File)
}

// newJournal goes on with what a file holds. Bolt takes over what it does not have before
// anything is written; with no file nothing is.
func newJournal(bolt raft.LogStore, file journalMedium, st journalState, onError func(error)) (j *journal, err error) {
	j = &journal{bolt: bolt, file: file, onError: onError, size: st.size, seq: st.seq, empty: st.empty, half: st.half, used: st.used}
	j.changed.L = &j.mu
	have, err := bolt.LastIndex()
	if err != nil {
		return j, err
	}
	for _, l := range st.logs {
		if l.Index > have {
			j.tail = append(j.tail, l)
		}
	}
	if file == nil {
		return j, nil
	}
	// A process that was killed may have written the last record and not synced it. Power must
	// not take it away when there are others behind it.
	if err := file.Sync(); err != nil {
		return j, err
	}
	return j, j.moveToBolt(len(j.tail), nil)
}

// FirstIndex returns the first index of the log, 0 if it is empty.
func (j *journal) FirstIndex() (uint64, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	first, err := j.bolt.FirstIndex()
	if first == 0 && len(j.tail) > 0 {
		first = j.tail[0].Index
	}
	return first, err
}

// LastIndex returns the last index of the log, 0 if it is empty.
func (j *journal) LastIndex() (uint64, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if n := len(j.tail); n > 0 {
		return j.tail[n-1].Index, nil
	}
	return j.bolt.LastIndex()
}

// GetLog reads one entry; raft.ErrLogNotFound says that there is none.
func (j *journal) GetLog(index uint64, l *raft.Log) error {
	if have := j.find(index); have != nil {
		*l = *have
		return nil
	}
	return j.bolt.GetLog(index, l)
}

func (j *journal) find(index uint64) *raft.Log {
	j.mu.Lock()
	defer j.mu.Unlock()
	if n := len(j.tail); n > 0 && index >= j.tail[0].Index && index <= j.tail[n-1].Index {
		return j.tail[index-j.tail[0].Index]
	}
	return nil
}

// StoreLog writes one entry.
func (j *journal) StoreLog(l *raft.Log) error { return j.StoreLogs([]*raft.Log{l}) }

// StoreLogs returns when the entries are on the disk. They must not be changed afterwards.
func (j *journal) StoreLogs(logs []*raft.Log) error {
	last, err := j.LastIndex()
	if err != nil || len(logs) == 0 {
		return err
	}
	if logs[0].Index == last+1 && sizeOf(logs) <= j.size {
		return j.append(logs)
	}
	if err := j.drain(); err != nil {
		return err
	}
	return j.bolt.StoreLogs(logs)
}

// DeleteRange deletes entries from lo to hi, both included.
func (j *journal) DeleteRange(lo, hi uint64) error {
	kept, err := j.bolt.LastIndex()
	if err != nil {
		return err
	}
	if hi >= kept {
		if err := j.drain(); err != nil {
			return err
		}
	}
	return j.bolt.DeleteRange(lo, hi)
}

// sizeOf is what entries take in a record with its head, or a little more. A half has whole
// pages, so what fills up the last one never makes the difference.
func sizeOf(logs []*raft.Log) (size int64) {
	for _, l := range logs {
		size += int64(len(l.Data)+len(l.Extensions)) + 64
	}
	return size
}

// append writes a record and returns when it is on the disk.
func (j *journal) append(logs []*raft.Log) error {
	if need, have := sizeOf(logs)+journalHead, int64(cap(j.buf)); have < need {
		j.buf = pagesFor(max(need, min(2*have, j.size)))
	}
	j.buf = appendRecord(j.buf[:0], j.seq+1, logs)
	if j.used+int64(len(j.buf)) > j.size-j.spare {
		if err := j.freeOtherHalf(); err != nil {
			return err
		}
		j.half, j.used, j.spare = j.size-j.half, 0, 0
	}
	if _, err := j.file.WriteAt(j.buf, j.half+j.used); err != nil {
		return err
	}
	if err := j.file.Sync(); err != nil {
		return err
	}
	j.seq++
	j.used += int64(len(j.buf))
	j.empty = len(logs) == 0
	j.mu.Lock()
	defer j.mu.Unlock()
	j.tail = append(j.tail, logs...)
	return nil
}

// freeOtherHalf waits until bolt has all entries of the other half, and starts moving those of this
// one.
func (j *journal) freeOtherHalf() error {
	if err := j.waitForBolt(); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if n := len(j.tail); n > 0 {
		resting, hurry := context.WithCancel(context.Background())
		j.hurry = hurry
		go func() {
			defer hurry()
			if err := j.moveToBolt(n, resting.Done()); err != nil {
				j.onError(err)
			}
		}()
	}
	return nil
}

// waitForBolt hurries a move in the background and waits for its end.
func (j *journal) waitForBolt() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.hurry != nil {
		j.hurry()
	}
	for j.hurry != nil {
		j.changed.Wait()
	}
	return j.failed
}

// moveToBolt has bolt take over the n oldest entries. It rests in between until hurry is closed; with nil
// not at all.
func (j *journal) moveToBolt(n int, hurry <-chan struct{}) (err error) {
	for n > 0 && err == nil {
		most := maxMoved
		if hurry != nil {
			most = maxRested
		}
		batch := j.oldest(min(n, most))
		began := time.Now()
		err = j.bolt.StoreLogs(batch)
		j.mu.Lock()
		if err == nil {
			clear(j.tail[:len(batch)])
			j.tail = j.tail[len(batch):]
		}
		j.mu.Unlock()
		if n -= len(batch); n > 0 && err == nil && hurry != nil {
			select {
			case <-time.After(restShare * time.Since(began)):
			case <-hurry:
				hurry = nil
			}
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.hurry, j.failed = nil, err
	j.changed.Broadcast()
	return err
}

// oldest returns the n oldest entries, or fewer if these are too many bytes for one transaction.
func (j *journal) oldest(n int) []*raft.Log {
	j.mu.Lock()
	defer j.mu.Unlock()
	size := 0
	for i, l := range j.tail[:n] {
		if size += len(l.Data); i > 0 && size > maxMovedBytes {
			return j.tail[:i]
		}
	}
	return j.tail[:n]
}

// drain has bolt take over everything, and says so in the file.
func (j *journal) drain() error {
	err := j.waitForBolt()
	if err == nil {
		err = j.moveToBolt(len(j.tail), nil)
	}
	if err == nil && !j.empty {
		err = j.append(nil)
	}
	return err
}

// Close lets go of the file. What it holds stays there. A second one does nothing, as with bolt.
func (j *journal) Close() error {
	if j.file == nil {
		return nil
	}
	_ = j.waitForBolt() // onError has reported a failure
	if err := j.file.Close(); !errors.Is(err, os.ErrClosed) {
		return err
	}
	return nil
}

// boltEntries are the entries that bolt keeps; each write is a transaction.
type boltEntries struct {
	*raftboltdb.BoltStore
	log *Log
}

func (b boltEntries) StoreLogs(logs []*raft.Log) error {
	return b.log.countTransaction(b.BoltStore.StoreLogs(logs))
}

func (b boltEntries) DeleteRange(lo, hi uint64) error {
	return b.log.countTransaction(b.BoltStore.DeleteRange(lo, hi))
}
