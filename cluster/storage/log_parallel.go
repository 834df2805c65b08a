package storage

import (
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// maxUnwritten bounds what raft may have stored as a leader and this node has not yet
// written: 32 MiB at worst. A proposer has two entries on their way, so more than
// a few are a disk that hangs; raft's main loop waits for it then, as it would without a queue.
const maxUnwritten = 64

// cachedEntries recent entries stay in memory for followers that are a little behind: 64 MiB at
// worst, usually a few.
const cachedEntries = 128

var errRefused = errors.New("the log takes no more entries: the node is stopping")

// ParallelLog lets a leader write its log while its followers write theirs (Ongaro, "Consensus:
// Bridging Theory and Practice", section 10.2.1). Raft stores first and sends afterwards. So a
// leader's commands are only queued here, and one goroutine writes the queue.
//
// Raft thus counts this node before its disk has the entry, and nothing may follow from that too
// early: the state machine applies nothing that is queued (WaitUntilDurable), and no follower learns
// that it is committed (CapCommit). A crash then loses nothing that anybody has seen. Until then this
// node refuses its vote to a candidate that lacks the entry, as if it were on the disk. All other
// entries (the first of a term, changes of members, all that a follower stores) wait for the queue and
// are written before the call returns.
type ParallelLog struct {
	raft.LogStore
	// leads says whether this node leads; nil until raft runs. Entries are stored by
	// raft's main loop, which alone changes that.
	leads    atomic.Pointer[func() bool]
	refusing atomic.Bool

	mu       sync.Mutex
	changed  sync.Cond
	more     sync.Cond   // wakes the writer
	queue    []*raft.Log // in order; none has been written for sure
	writing  bool        // there is a writer
	flushing bool        // it ends when the queue is empty
	failed   error       // the first failed write of the queue; there is no second
	// cache holds copies. A leader's entry is part of Raft's future, so Raft's own LogCache would keep
	// all the answers in memory too.
	cache [cachedEntries]raft.Log
}

// NewParallelLog writes all entries straight to inner until SetLeading is called.
func NewParallelLog(inner raft.LogStore) *ParallelLog {
	p := &ParallelLog{LogStore: inner}
	p.changed.L, p.more.L = &p.mu, &p.mu
	return p
}

// SetLeading sets the function that reports whether this node leads.
func (p *ParallelLog) SetLeading(leads func() bool) { p.leads.Store(&leads) }

// RefuseWrites makes writes fail from now on, also one that is under way. If Raft's main loop was
// stuck in a write when the node began to stop, it then steps down and answers what is in flight,
// instead of committing it with nobody left to apply it.
func (p *ParallelLog) RefuseWrites() { p.refusing.Store(true) }

// LastIndex returns the last index of the log with the queue, 0 if it is empty.
func (p *ParallelLog) LastIndex() (uint64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.queue); n > 0 {
		return p.queue[n-1].Index, nil
	}
	return p.LogStore.LastIndex()
}

// GetLog reads one entry, from memory if it is there.
func (p *ParallelLog) GetLog(index uint64, l *raft.Log) error {
	p.mu.Lock()
	have := &p.cache[index%cachedEntries]
	if n := len(p.queue); n > 0 && index >= p.queue[0].Index && index <= p.queue[n-1].Index {
		have = p.queue[index-p.queue[0].Index]
	}
	if index == 0 || have.Index != index {
		p.mu.Unlock()
		return p.LogStore.GetLog(index, l)
	}
	*l = *have
	p.mu.Unlock()
	return nil
}

// StoreLog is StoreLogs for one entry.
func (p *ParallelLog) StoreLog(l *raft.Log) error { return p.StoreLogs([]*raft.Log{l}) }

// StoreLogs queues the commands of a leader, and writes everything else.
func (p *ParallelLog) StoreLogs(logs []*raft.Log) error {
	leads := p.leads.Load()
	parallel := leads != nil && (*leads)() && !slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type != raft.LogCommand })
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.failed == nil && (len(p.queue) >= maxUnwritten || len(p.queue) > 0 && !parallel) {
		p.changed.Wait()
	}
	if p.failed != nil {
		return p.failed
	}
	if parallel {
		p.queue = append(p.queue, logs...)
		if !p.writing {
			p.writing = true
			go p.writeQueue()
		}
		p.more.Signal()
	} else if err := p.writeThrough(logs); err != nil { // nobody queues meanwhile: Raft has one main loop
		return err
	}
	for _, l := range logs {
		p.cache[l.Index%cachedEntries] = *l
	}
	return nil
}

// writeThrough writes entries to the disk. mu is held, and released during the write.
func (p *ParallelLog) writeThrough(logs []*raft.Log) error {
	p.mu.Unlock()
	defer p.mu.Lock()
	if p.refusing.Load() {
		return errRefused
	}
	err := p.LogStore.StoreLogs(logs)
	if err == nil && p.refusing.Load() {
		return errRefused
	}
	return err
}

// writeQueue runs until Flush. A goroutine for each write would have to grow its stack each time.
func (p *ParallelLog) writeQueue() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.failed == nil {
		if len(p.queue) == 0 {
			if p.flushing {
				break
			}
			p.more.Wait()
			continue
		}
		p.mu.Unlock()
		// Let the goroutines that send the entry run first: this thread is about to block on the disk,
		// and another one may take milliseconds to wake.
		runtime.Gosched()
		p.mu.Lock()
		batch := p.queue
		if p.failed = p.writeThrough(batch); p.failed == nil {
			p.queue = append([]*raft.Log(nil), p.queue[len(batch):]...)
		}
		p.changed.Broadcast()
	}
	p.writing = false
	p.changed.Broadcast()
}

// Flush returns when everything is written and the writer has ended. Nothing may be stored
// meanwhile.
func (p *ParallelLog) Flush() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.flushing = true
	p.more.Signal()
	for p.writing {
		p.changed.Wait()
	}
	p.flushing = false
}

// DeleteRange deletes entries from lo to hi, both included.
func (p *ParallelLog) DeleteRange(lo, hi uint64) error {
	p.mu.Lock()
	for len(p.queue) > 0 && p.queue[0].Index <= hi && p.failed == nil {
		p.changed.Wait()
	}
	clear(p.cache[:])
	err := p.failed
	p.mu.Unlock()
	if err != nil {
		return err
	}
	return p.LogStore.DeleteRange(lo, hi)
}

// WaitUntilDurable waits until the entry is on this node's disk. It returns false if it will never be.
func (p *ParallelLog) WaitUntilDurable(index uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.queue) > 0 && p.queue[0].Index <= index {
		if p.failed != nil {
			return false
		}
		p.changed.Wait()
	}
	return true
}

// CapCommit lowers a commit index to what this node has written.
func (p *ParallelLog) CapCommit(commit uint64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) > 0 {
		commit = min(commit, p.queue[0].Index-1)
	}
	return commit
}
