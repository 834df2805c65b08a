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
	// maxMoved and maxMovedBytes limit the entries and bytes in one bolt transaction. The limits are high enough to
	// spread the cost of a transaction over many entries, and low enough that a Raft vote never waits long for the
	// database.
	maxMoved      = 256
	maxMovedBytes = 4 << 20
	// Moving entries to bolt in the background is throttled unless a writer is waiting. Each step of a throttled move
	// copies maxThrottled entries. The pause after a step is throttleFactor times the duration of the step. With
	// throttling, a new log entry competes for the disk with at most one short bolt transaction.
	maxThrottled   = 64
	throttleFactor = 7
)

// journal is a write-ahead log in front of bolt. A bolt transaction copies pages and syncs twice, while the journal
// needs only one in-place write and one fsync. Entries are therefore made durable in the journal and moved to bolt
// in the background. The journal file has two halves that are written alternately. Only one goroutine may write at
// a time.
//
// Only ordinary appends use the journal. Truncations, appends larger than half the journal, and the first entry after a
// snapshot go directly to bolt. Before a direct write to bolt, all entries are moved out of the journal and the journal
// is marked as empty. This step keeps deleted entries from reappearing after a crash. Deleting old entries does not
// require emptying the journal if a newer entry remains in bolt. After a crash, only journal entries that are newer
// than everything in bolt are replayed.
type journal struct {
	bolt    raft.LogStore
	file    journalMedium // nil if the log is read-only
	onError func(error)   // called when a background move fails

	size  int64  // size of one half
	half  int64  // offset of the active half
	used  int64  // bytes used in the active half
	spare int64  // bytes to leave unused in the active half; 0 after the first switch
	seq   uint64 // sequence number of the newest record
	empty bool   // the newest record has no entries
	buf   []byte // encoding of the newest record

	mu      sync.Mutex
	changed sync.Cond
	tail    []*raft.Log        // consecutive entries that may not be in bolt yet
	hurry   context.CancelFunc // stops the throttling; set while a background move is running
	failed  error              // error of a failed move, which is never retried
}

// journalMedium is the journal file, or a mock of it in tests.
type journalMedium interface {
	io.WriterAt
	// Sync returns when everything written is on the disk.
	Sync() error
	Close() error
}

// journalOnDisk syncs only the file's data and not its metadata, because the file's size never changes.
type journalOnDisk struct{ *os.File }

func (f journalOnDisk) Sync() error {
	return syncData(f.File)
}

// newJournal opens a journal whose file has already been parsed. Any entries that are only in the journal are first
// moved to bolt. If the file argument is nil, the journal is read-only and nothing is moved.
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
	// A killed process may have written the last record without syncing it. Sync the record now, so that a power
	// failure cannot lose it while later records survive.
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

// GetLog reads one entry. It returns raft.ErrLogNotFound if the entry does not exist.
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

// StoreLogs returns when the entries are durable. The caller must not modify the entries afterward.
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

// DeleteRange deletes the entries from lo to hi, inclusive.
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

// sizeOf returns an upper bound on the size of a record that holds the given entries, without its padding. Ignoring the
// padding is safe, because records are padded to whole pages and each half of the journal consists of whole pages.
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
		j.half = j.size - j.half
		j.used = 0
		j.spare = 0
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

// freeOtherHalf waits until all entries in the journal's inactive half have been moved to bolt. It then starts moving
// the entries in the active half.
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

// waitForBolt stops the throttling of a background move and waits for the move to finish.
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

// moveToBolt moves the n oldest entries to bolt. The move pauses between batches until the hurry channel is closed. If
// the channel is nil, there are no pauses.
func (j *journal) moveToBolt(n int, hurry <-chan struct{}) (err error) {
	for n > 0 && err == nil {
		most := maxMoved
		if hurry != nil {
			most = maxThrottled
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
		n -= len(batch)
		if n > 0 && err == nil && hurry != nil {
			select {
			case <-time.After(throttleFactor * time.Since(began)):
			case <-hurry:
				hurry = nil
			}
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.hurry = nil
	j.failed = err
	j.changed.Broadcast()
	return err
}

// oldest returns the n oldest entries, or fewer if they would exceed maxMovedBytes.
func (j *journal) oldest(n int) []*raft.Log {
	j.mu.Lock()
	defer j.mu.Unlock()
	size := 0
	for i, l := range j.tail[:n] {
		size += len(l.Data)
		if i > 0 && size > maxMovedBytes {
			return j.tail[:i]
		}
	}
	return j.tail[:n]
}

// drain moves all entries to bolt and marks the journal as empty.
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

// Close closes the journal file and leaves its records in place. As with bolt, closing twice is harmless.
func (j *journal) Close() error {
	if j.file == nil {
		return nil
	}
	_ = j.waitForBolt() // onError has already reported any failure
	if err := j.file.Close(); !errors.Is(err, os.ErrClosed) {
		return err
	}
	return nil
}

// boltEntries stores log entries directly in bolt. Each write is one transaction.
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
