package cluster

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.opentelemetry.io/otel/trace"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// applier is the part of Raft that the proposer uses. Apply waits at most timeout for Raft to accept the entry. The
// future's Error method may then block until leadership is lost, or longer if a disk hangs.
type applier interface {
	Apply(entry []byte, timeout time.Duration) raft.ApplyFuture
}

// entryOverhead is the space in an entry that is reserved for fields other than the commands.
const entryOverhead = 256

// maxCommandBytes is the space in an entry that is available for commands.
const maxCommandBytes = fsm.MaxEntryBytes - entryOverhead

// proposer batches commands into log entries during one period of leadership. The proposer runs one goroutine for each
// entry that may be in flight. The same goroutine builds an entry, waits for the commit and responds to the callers,
// which minimizes goroutine switches.
type proposer struct {
	epoch      fsm.Epoch
	raft       applier
	clocks     Clocks
	queue      *queue
	entries    int // maximum number of entries in flight
	waiters    *waiters
	progress   *progress
	metrics    *metrics
	minLatency *minLatency
	warn       func(msg string, args ...any)
	handOver   func([]byte) []byte               // may be nil
	version    func() uint32                     // returns the current log version
	located    func(lease.Command) lease.Command // fsm.FSM.Located; may be nil
	checkRoom  func(tenant string) error         // Node.CheckRoom
	tracer     trace.Tracer                      // nil if tracing is off
	applies    *applies                          // apply times of recent entries, recorded only when tracing is on
	over       func()                            // called when an entry starts a new period of leadership in the same term; may be nil
	// renewsWithin is fsm.FSM.RenewsWithin.
	renewsWithin func(lease.Command, time.Duration) bool

	// The making semaphore is held while an entry is built and passed to Raft, so that entries stay in queue order. The
	// semaphore is a channel instead of a mutex because Raft may block for a long time.
	making chan struct{}

	mu    sync.Mutex // guards clock and updates to minLatency
	clock clock
}

// progress holds the counters that the watchdog monitors.
type progress struct {
	inFlight     atomic.Int64  // entries passed to Raft that have no outcome yet
	committed    atomic.Uint64 // entries of this leader that were applied
	transferring atomic.Uint64 // entries refused because of a leadership transfer
}

// run builds entries until ctx is done, then rejects the commands that are still queued. Commands that were already
// passed to Raft still receive their outcomes.
func (p *proposer) run(ctx context.Context) {
	p.making = make(chan struct{}, 1)
	for range p.entries {
		go p.makeEntries(ctx)
	}
	<-ctx.Done()
	p.making <- struct{}{}
	defer func() { <-p.making }()
	p.queue.close(errEpochOver)
}

// flight is an entry that was passed to Raft and has no outcome yet.
type flight struct {
	batch  []*call
	bytes  int
	start  time.Time
	future raft.ApplyFuture
}

// makeEntries proposes one entry at a time until ctx is done. While all makeEntries goroutines are waiting for
// Raft, new commands accumulate for the next entry.
func (p *proposer) makeEntries(ctx context.Context) {
	timer := time.NewTimer(heartbeatTick)
	defer timer.Stop()
	for ctx.Err() == nil {
		p.queue.yieldToCallers()
		if f, wait := p.send(); f != nil {
			p.finish(f)
		} else {
			p.queue.await(ctx, timer, wait)
		}
	}
}

// send passes the commands that are ready to Raft as one entry. If no commands are ready, send returns how long to wait
// before trying again.
func (p *proposer) send() (f *flight, wait time.Duration) {
	p.making <- struct{}{}
	defer func() { <-p.making }()
	batch, left, wait := p.queue.take()
	if len(batch) == 0 {
		return nil, wait
	}
	p.metrics.queue.Set(float64(left))
	cmds := make([]fsm.Encoded, len(batch))
	for i, c := range batch {
		cmds[i] = c.encoded
	}
	p.mu.Lock()
	stamp := p.clock.stamp(p.clocks.leaderClock())
	p.metrics.lost.Set(p.clock.lost.Seconds())
	p.mu.Unlock()
	entry, err := fsm.JoinBatch(p.epoch.Index, stamp, lease.DateOf(p.clocks.Wall()), cmds)
	if err != nil { // cannot happen, because the command sizes and their total were checked
		p.answer(batch, fsm.Outcome{}, fmt.Errorf("%w: %v", ErrNotApplied, err))
		return nil, 0
	}
	p.metrics.batch.Observe(float64(len(batch)))
	p.metrics.inFlight.Inc()
	p.progress.inFlight.Add(1)
	p.waiters.add()
	f = &flight{batch: batch, bytes: len(entry), start: time.Now()}
	if p.handOver != nil {
		if stray := p.handOver(entry); stray != nil {
			p.raft.Apply(stray, enqueueTimeout)
		}
	}
	f.future = p.raft.Apply(entry, enqueueTimeout)
	return f, 0
}

// finish waits for the outcome of an entry and reports it to the watchdog, the clock and the callers. finish waits even
// if all callers have given up, because Raft may still commit the entry.
func (p *proposer) finish(f *flight) {
	defer p.waiters.done()
	out, err := outcomeOf(f.future)
	if err == nil && len(out.Replies) != len(f.batch) {
		p.warn("log entry produced the wrong number of replies", "want", len(f.batch), "got", len(out.Replies))
		err = ErrUnknown
	}
	p.metrics.inFlight.Dec()
	p.progress.inFlight.Add(-1)
	switch {
	case err == nil:
		p.progress.committed.Add(1)
		now := time.Now()
		p.metrics.commit.Observe(now.Sub(f.start).Seconds())
		p.mu.Lock()
		p.minLatency.note(now, now.Sub(f.start))
		p.clock.commit(out.Now, p.clocks.leaderClock())
		p.mu.Unlock()
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		p.progress.transferring.Add(1)
	}
	if p.tracer != nil {
		p.emitSpans(f.batch, f.start, f.bytes, out, err)
	}
	if out.Epoch.Term == p.epoch.Term && out.Epoch.Index > p.epoch.Index && p.over != nil {
		p.over()
	}
	p.answer(f.batch, out, err)
}

func (p *proposer) answer(batch []*call, out fsm.Outcome, err error) {
	answers := make([]Proposed, len(batch))
	for i := range answers {
		r := &answers[i]
		r.Err = err
		if err == nil {
			r.Applied = Applied{Index: out.Index, Term: out.Term, Now: out.Now, Reply: &out.Replies[i]}
		}
	}
	urgent := countUrgent(batch)
	p.queue.beginAnswers(urgent)
	deliver(batch, answers)
	p.queue.endEntry(urgent)
}

// outcomeOf waits for the future and returns the outcome of its entry. outcomeOf can block forever, so never wait
// without a deadline for a goroutine that calls it.
func outcomeOf(f raft.ApplyFuture) (fsm.Outcome, error) {
	if err := f.Error(); err != nil {
		return fsm.Outcome{}, outcomeError(err)
	}
	out, ok := f.Response().(fsm.Outcome)
	switch {
	case !ok:
		return fsm.Outcome{}, fmt.Errorf("%w (the state machine returned an unexpected %T)", ErrUnknown, f.Response())
	case out.Stale:
		return out, fmt.Errorf("%w (the leadership changed before the entry was applied)", ErrNotApplied)
	}
	return out, nil
}

// durableFSM delays applying an entry until the entry is on this node's disk. See storage.ParallelLog.
type durableFSM struct {
	raft.FSM
	node *Node
}

// Apply implements raft.FSM. If the disk has failed, the node is about to exit, and Apply terminates the goroutine.
func (f durableFSM) Apply(l *raft.Log) any {
	if !f.node.raftLog.WaitUntilDurable(l.Index) {
		runtime.Goexit()
	}
	if f.node.cfg.Tracer != nil { // timed here because the state machine has no clock
		defer f.node.applies.record(l.Index, time.Now())
	}
	return f.FSM.Apply(l)
}
