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

// applier is what the proposer needs of raft. Apply waits at most timeout for the
// entry to be taken; the future's Error may then block until leadership is lost, and
// longer if a disk hangs.
type applier interface {
	Apply(entry []byte, timeout time.Duration) raft.ApplyFuture
}

// entryOverhead is kept free in an entry for what stands around the commands.
const entryOverhead = 256

// maxCommandBytes is what remains for the commands.
const maxCommandBytes = fsm.MaxEntryBytes - entryOverhead

// proposer makes log entries of commands during one epoch. Each entry that may be in flight has a
// goroutine, which makes it, waits for its future and answers the callers, so a command changes
// goroutines as seldom as possible.
type proposer struct {
	epoch    fsm.Epoch
	raft     applier
	clocks   Clocks
	queue    *queue
	entries  int // most in flight
	waiters  *waiters
	progress *progress
	metrics  *metrics
	quickest *quickest
	warn     func(msg string, args ...any)
	handOver func([]byte) []byte               // may be nil
	version  func() uint32                     // the log version now
	located  func(lease.Command) lease.Command // fsm.FSM.Located; may be nil
	full     *atomic.Pointer[fullError]        // why commands that take seats are refused
	tracer   trace.Tracer                      // nil: nothing is traced
	applies  *applies                          // when entries were applied, where there is a tracer
	over     func()                            // called when an entry of the same term has begun another epoch; may be nil

	// making holds one token while an entry is made and handed over: what was queued first
	// comes first. No Mutex, because raft may take its time.
	making chan struct{}

	mu    sync.Mutex // guards clock, and what is noted in quickest
	clock clock
}

// progress is what the watchdog looks at.
type progress struct {
	inFlight     atomic.Int64  // entries handed over and unanswered
	committed    atomic.Uint64 // entries of this epoch that were applied
	transferring atomic.Uint64 // entries refused because of a leadership transfer
}

// run makes entries until ctx ends, then refuses what is still queued. Entries in flight are still
// answered.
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

// flight is an entry on its way.
type flight struct {
	batch  []*call
	bytes  int
	start  time.Time
	future raft.ApplyFuture
}

// makeEntries has one entry at a time in flight until ctx ends. While every such goroutine has
// one, commands gather for the next.
func (p *proposer) makeEntries(ctx context.Context) {
	timer := time.NewTimer(maxGather)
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

// send takes what may go and hands it to raft as one entry; wait is how long to wait for
// company, if nothing else comes.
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
	entry, err := fsm.JoinBatch(p.epoch.Index, stamp, lease.CalendarOf(p.clocks.Wall()), cmds)
	if err != nil { // cannot happen: each command and their sum were measured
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

// finish waits for the outcome of an entry and passes it on to the watchdog, the clock and the
// callers. It waits even if they have all given up, because the entry is still in flight.
func (p *proposer) finish(f *flight) {
	defer p.waiters.done()
	out, err := outcomeOf(f.future)
	if err == nil && len(out.Replies) != len(f.batch) {
		p.warn("entry has the wrong number of answers", "want", len(f.batch), "got", len(out.Replies))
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
		p.quickest.note(now, now.Sub(f.start))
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

// answer gives each call of an entry its reply, or the error.
func (p *proposer) answer(batch []*call, out fsm.Outcome, err error) {
	answers := make([]Proposed, len(batch))
	for i := range answers {
		r := &answers[i]
		if r.Err = err; err == nil {
			r.Applied = Applied{Index: out.Index, Term: out.Term, Now: out.Now, Reply: &out.Replies[i]}
		}
	}
	p.queue.beginAnswers(len(batch))
	deliver(batch, answers)
	p.queue.endEntry(len(batch))
}

// outcomeOf waits for the future and says what became of its entry. It may block for
// as long as raft does, so it is called from goroutines that nobody waits for
// without a deadline.
func outcomeOf(f raft.ApplyFuture) (fsm.Outcome, error) {
	if err := f.Error(); err != nil {
		return fsm.Outcome{}, outcomeError(err)
	}
	out, ok := f.Response().(fsm.Outcome)
	switch {
	case !ok:
		return fsm.Outcome{}, fmt.Errorf("%w (the state machine answered %T)", ErrUnknown, f.Response())
	case out.Stale:
		return out, fmt.Errorf("%w (the entry was of an older epoch)", ErrNotApplied)
	}
	return out, nil
}

// durableFSM applies only what is on this node's disk; see storage.ParallelLog.
type durableFSM struct {
	raft.FSM
	node *Node
}

// Apply implements raft.FSM. If the disk has failed, the goroutine ends, and so does the node.
func (f durableFSM) Apply(l *raft.Log) any {
	if !f.node.raftLog.WaitUntilDurable(l.Index) {
		runtime.Goexit()
	}
	if f.node.cfg.Tracer != nil { // the state machine itself knows no clock
		defer f.node.applies.record(l.Index, time.Now())
	}
	return f.FSM.Apply(l)
}
