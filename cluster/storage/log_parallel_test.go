package storage

import (
	"errors"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"weak"

	"github.com/hashicorp/raft"
)

// command returns an ordinary command entry, like those that Raft stores on a leader.
func command(index uint64) *raft.Log {
	return &raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: []byte{byte(index)}}
}

// blockingLog is a log store in which each write waits for one value from the channel release. A non-nil value fails the write.
type blockingLog struct {
	*raft.InmemStore
	release chan error
	mu      sync.Mutex
	sizes   []int // the number of entries in each write
}

func (h *blockingLog) StoreLogs(logs []*raft.Log) error {
	if err := <-h.release; err != nil {
		return err
	}
	h.mu.Lock()
	h.sizes = append(h.sizes, len(logs))
	h.mu.Unlock()
	return h.InmemStore.StoreLogs(logs)
}

func (h *blockingLog) StoreLog(l *raft.Log) error { return h.StoreLogs([]*raft.Log{l}) }

// newLeadersLog returns a ParallelLog that believes that its node is the leader, and the underlying store.
func newLeadersLog(t *testing.T) (*ParallelLog, *blockingLog) {
	held := &blockingLog{InmemStore: raft.NewInmemStore(), release: make(chan error, 10)}
	p := NewParallelLog(held)
	leads := func() bool { return true }
	p.leads.Store(&leads)
	t.Cleanup(p.Flush)
	return p, held
}

func storeAll(t *testing.T, p *ParallelLog, logs ...*raft.Log) {
	t.Helper()
	for _, l := range logs {
		if err := p.StoreLog(l); err != nil {
			t.Fatal(err)
		}
	}
}

func TestLeaderCanReadItsLogEntriesBeforeTheyAreOnDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := newLeadersLog(t)
		storeAll(t, p, command(1), command(2))
		synctest.Wait()
		storeAll(t, p, command(3))
		if last, err := p.LastIndex(); last != 3 || err != nil {
			t.Errorf("last index %d, error %v, want 3", last, err)
		}
		for i := uint64(1); i <= 3; i++ {
			var l raft.Log
			if err := p.GetLog(i, &l); err != nil || l.Index != i || l.Data[0] != byte(i) {
				t.Errorf("entry %d: %v, error %v", i, l, err)
			}
		}
		if got := p.CapCommit(3); got != 0 {
			t.Errorf("CapCommit(3) is %d, want none: nothing is written", got)
		}
		held.release <- nil
		synctest.Wait()
		// The first disk write may have started before entry 2 was queued, so that write covers either one entry or two.
		if got := p.CapCommit(9); got != 1 && got != 2 {
			t.Errorf("after one write, CapCommit(9) is %d, want 1 or 2", got)
		}
		held.release <- nil
		held.release <- nil
		synctest.Wait()
		if got := p.CapCommit(9); got != 9 {
			t.Errorf("with an empty queue, CapCommit(9) is %d, want 9", got)
		}
		if last, err := held.LastIndex(); last != 3 || err != nil {
			t.Errorf("written up to %d, error %v, want 3", last, err)
		}
		if n := len(held.sizes); n != 2 {
			t.Errorf("three entries took %d writes, want 2: queued entries are written together", n)
		}
	})
}

func TestOnlyCommandEntriesOnTheLeaderAreWrittenAsynchronously(t *testing.T) {
	for name, l := range map[string]*raft.Log{
		"first entry of a term": {Index: 2, Term: 1, Type: raft.LogNoop},
		"change of members":     {Index: 2, Term: 1, Type: raft.LogConfiguration},
		"entry of a follower":   command(2),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p, held := newLeadersLog(t)
				storeAll(t, p, command(1))
				if l.Type == raft.LogCommand {
					follows := func() bool { return false }
					p.leads.Store(&follows)
				}
				stored := make(chan error, 1)
				go func() { stored <- p.StoreLog(l) }()
				for range 2 {
					synctest.Wait()
					if len(stored) > 0 {
						t.Fatal("StoreLog returned before the entry and its predecessor were on disk")
					}
					held.release <- nil
				}
				if err := <-stored; err != nil {
					t.Error(err)
				}
				if last, _ := held.LastIndex(); last != 2 {
					t.Errorf("written up to %d, want 2", last)
				}
			})
		})
	}
}

func TestDeletingAQueuedEntryWaitsUntilItIsWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := newLeadersLog(t)
		storeAll(t, p, command(1))
		held.release <- nil
		p.Flush()
		storeAll(t, p, command(2))
		held.release <- nil
		p.Flush()
		storeAll(t, p, command(3))
		cut := make(chan error, 2)
		go func() { cut <- p.DeleteRange(1, 1) }() // delete the oldest entry, as compaction after a snapshot does
		synctest.Wait()
		if len(cut) != 1 || <-cut != nil {
			t.Fatal("deleting a written entry failed or waited for a queued entry")
		}
		go func() { cut <- p.DeleteRange(3, 3) }() // delete the newest entry, as a conflict with a new leader's log does
		synctest.Wait()
		if len(cut) > 0 {
			t.Fatal("a queued entry was deleted before it was written, so it would reappear")
		}
		held.release <- nil
		if err := <-cut; err != nil {
			t.Error(err)
		}
		if last, _ := held.LastIndex(); last != 2 {
			t.Errorf("the log ends at %d, want 2", last)
		}
	})
}

func TestNoQueuedEntryIsAppliedAfterAFailedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := newLeadersLog(t)
		storeAll(t, p, command(1))
		settled := make(chan bool, 1)
		go func() { settled <- p.WaitUntilDurable(1) }()
		held.release <- errors.New("no space left")
		if <-settled {
			t.Error("an entry that was not written counts as written")
		}
		if err := p.StoreLog(command(2)); err == nil {
			t.Error("the log accepted an entry after a failed write")
		}
		if err := p.DeleteRange(1, 1); err == nil {
			t.Error("the log deleted what it could not write")
		}
		if got := p.CapCommit(1); got != 0 {
			t.Errorf("CapCommit(1) is %d, want 0", got)
		}
	})
}

func TestAppendBlocksWhileTheWriteQueueIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := newLeadersLog(t)
		for i := uint64(1); i <= maxUnwritten; i++ {
			storeAll(t, p, command(i))
		}
		more := make(chan error, 1)
		go func() { more <- p.StoreLog(command(maxUnwritten + 1)) }()
		synctest.Wait()
		if len(more) > 0 {
			t.Fatal("an entry beyond the bound did not wait")
		}
		close(held.release)
		if err := <-more; err != nil {
			t.Error(err)
		}
	})
}

// discardingLog is a log store that discards all entries.
type discardingLog struct{ raft.LogStore }

func (discardingLog) StoreLogs([]*raft.Log) error { return nil }

// Raft passes pointers to entries that are embedded in their futures, and the futures also hold the responses. The response to
// 512 checkouts takes hundreds of kilobytes, and the log cache holds the last 128 entries, so the cache must not keep the futures
// alive.
func TestLogCacheDoesNotRetainResponses(t *testing.T) {
	cache := NewParallelLog(discardingLog{})
	answered := func() weak.Pointer[[1 << 16]byte] {
		future := &struct {
			log     raft.Log
			answers *[1 << 16]byte
		}{raft.Log{Index: 7, Data: []byte("entry")}, new([1 << 16]byte)}
		must(t, cache.StoreLog(&future.log))
		return weak.Make(future.answers)
	}()
	runtime.GC()
	if answered.Value() != nil {
		t.Error("the cache keeps an entry's response in memory")
	}
	var l raft.Log
	must(t, cache.GetLog(7, &l))
	if string(l.Data) != "entry" {
		t.Errorf("the entry is %q", l.Data)
	}
}

func TestADeletedEntryIsNotReadFromTheCache(t *testing.T) {
	p := NewParallelLog(raft.NewInmemStore())
	storeAll(t, p, command(1), command(2))
	must(t, p.DeleteRange(2, 2))
	for _, index := range []uint64{0, 2, 1 + cachedEntries} {
		if err := p.GetLog(index, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("entry %d: %v", index, err)
		}
	}
}

func TestPendingWriteIsNotReportedDurableAfterTheLogIsDisabled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := newLeadersLog(t)
		storeAll(t, p, command(1))
		synctest.Wait()
		p.RefuseWrites()
		held.release <- nil
		if p.WaitUntilDurable(1) {
			t.Error("the entry counts as durable, so it would be applied")
		}
	})
}
