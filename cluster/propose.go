package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Propose commits one command and returns what the rules made of it. Its errors are those listed
// in outcome.go. The caller's ctx is its only deadline.
func (n *Node) Propose(ctx context.Context, cmd lease.Command) (applied Applied, err error) {
	switch e := n.current.Load(); {
	case n.stopping.Load():
		err = ErrStopped
	case e == nil:
		err = cmp.Or(n.checkLeaderUnderstands(cmd), errEpochOver)
	default:
		applied, err = e.proposer.submit(ctx, cmd)
	}
	if err != nil {
		return Applied{}, n.failedProposals(err, 1)
	}
	n.metrics.done.Inc()
	return applied, nil
}

// ProposeAsync queues commands next to each other, so that they usually share an entry, and returns
// at once. answered gets each command's outcome once, neighbours together: answers belong to the
// commands from first on, and each means what Propose would have returned. It is called from other
// goroutines, or before ProposeAsync returns for what is refused at once, and must not block. An
// error means that nothing was queued and answered is not called.
//
// There is no deadline. The caller calls giveUp when it will wait no longer: commands still in the
// queue are then answered as not applied, and those in an entry as unknown, both with the cause.
// After giveUp an earlier answer may still be on its way to answered.
func (n *Node) ProposeAsync(cmds []lease.Command, answered func(first int, answers []Proposed)) (giveUp func(cause error), err error) {
	e := n.current.Load()
	if e == nil || n.stopping.Load() {
		return nil, n.failedProposals(errEpochOver, len(cmds))
	}
	w := &party{answered: func(first int, answers []Proposed) {
		done := 0
		for i := range answers {
			if a := &answers[i]; a.Err != nil {
				a.Err = n.failedProposals(a.Err, 1)
			} else {
				done++
			}
		}
		n.metrics.done.Add(float64(done))
		answered(first, answers)
	}}
	if err := e.proposer.enqueue(w, cmds...); err != nil {
		return nil, n.failedProposals(err, len(cmds))
	}
	return func(cause error) { e.proposer.giveUp(w, cause) }, nil
}

// failedProposals counts commands that ended with err, and returns the error for their caller: it
// names the new leader, or the members to upgrade.
func (n *Node) failedProposals(err error, count int) error {
	if v, ok := errors.AsType[*VersionError](err); ok {
		err = n.versionError(v.What, v.Needs)
	} else if errors.Is(err, errEpochOver) {
		err = n.notLeader()
	}
	n.metrics.countFailed(err, count)
	return err
}

// errEpochOver is what the queue answers once leadership is gone; Node.Propose turns
// it into a NotLeaderError.
var errEpochOver = errors.New("epoch is over")

// party is the commands that one caller queues together.
type party struct {
	answered func(first int, answers []Proposed) // see ProposeAsync
	own      bool                                // they are the node's own commands
	traced   *traced                             // nil: the call is not traced
	calls    []call
	one      [1]call // saves most parties an allocation for calls
	mu       sync.Mutex
}

// call is one command on its way.
type call struct {
	encoded fsm.Encoded
	size    int // bytes that it counts as, in an entry and in the queue
	party   *party
	at      int       // its place among the party's commands
	patient bool      // it may wait for others to share its entry
	state   callState // under the queue's lock
	done    bool      // it has its answer; under the party's lock
}

type callState uint8

const (
	callQueued    callState = iota // may still be taken out
	callTaken                      // encoded, or about to be: the outcome is raft's
	callWithdrawn                  // its caller gave up before it was taken
)

// submit queues one command and waits for its outcome, or until ctx ends.
func (p *proposer) submit(ctx context.Context, cmd lease.Command) (Applied, error) {
	if ctx.Err() != nil {
		return Applied{}, fmt.Errorf("%w (%w)", ErrNotApplied, ctx.Err())
	}
	outcome := make(chan *Proposed, 1)
	w := &party{answered: func(_ int, answers []Proposed) { outcome <- &answers[0] }}
	if p.tracer != nil && trace.SpanFromContext(ctx).IsRecording() {
		w.traced = &traced{ctx: ctx, queued: time.Now()}
	}
	if err := p.enqueue(w, cmd); err != nil {
		return Applied{}, err
	}
	var a *Proposed
	select {
	case a = <-outcome:
	case <-ctx.Done():
		p.giveUp(w, ctx.Err())
		a = <-outcome
	}
	return a.Applied, a.Err
}

// submitOwn queues the node's own commands, waits for all of them or until ctx ends, and returns
// the first error.
func (p *proposer) submitOwn(ctx context.Context, cmds []lease.Command) (err error) {
	if ctx.Err() != nil {
		return fmt.Errorf("%w (%w)", ErrNotApplied, ctx.Err())
	}
	outcomes := make(chan error, len(cmds))
	w := &party{own: true, answered: func(_ int, answers []Proposed) {
		for _, a := range answers {
			outcomes <- a.Err
		}
	}}
	if err := p.enqueue(w, cmds...); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { p.giveUp(w, ctx.Err()) })()
	for range cmds {
		err = cmp.Or(err, <-outcomes)
	}
	return err
}

// enqueue queues the commands that may be proposed and answers the others at once. After an error
// nothing is queued or answered.
func (p *proposer) enqueue(w *party, cmds ...lease.Command) error {
	w.calls = slices.Grow(w.one[:0], len(cmds))
	var refusals []func()
	version := p.version()
	for i, cmd := range cmds {
		c, err := p.newCall(cmd, version)
		if err != nil {
			refusals = append(refusals, func() { w.answered(i, []Proposed{{Err: err}}) })
			continue
		}
		c.party, c.at = w, i
		w.calls = append(w.calls, c)
	}
	if len(w.calls) > 0 {
		if err := p.queue.push(w); err != nil {
			return err
		}
	}
	for _, refuse := range refusals {
		refuse()
	}
	return nil
}

// newCall encodes a command, unless disk space, its size or the log version forbid it.
func (p *proposer) newCall(cmd lease.Command, version uint32) (call, error) {
	if full := p.full.Load(); full != nil && takesSeats(cmd) {
		return call{}, full
	}
	if p.located != nil {
		cmd = p.located(cmd)
	}
	encoded, err := fsm.EncodeCommand(cmd)
	if err != nil {
		return call{}, fmt.Errorf("%w: %v", ErrNotApplied, err)
	}
	if len(encoded) > maxCommandBytes {
		return call{}, fmt.Errorf("%w: %d bytes, the limit is %d", ErrTooLarge, len(encoded), maxCommandBytes)
	}
	if version < fsm.LatestVersion && encoded.Needs() > version {
		return call{}, &VersionError{What: "this", Needs: encoded.Needs(), Cluster: version}
	}
	return call{encoded: encoded, size: max(len(encoded), fsm.Weight(cmd)), patient: patient(cmd)}, nil
}

// deliver hands answers to the parties of their calls, neighbours together, unless giveUp was first.
func deliver(calls []*call, answers []Proposed) {
	for len(calls) > 0 {
		first, w, n := calls[0], calls[0].party, 0
		w.mu.Lock()
		givenUp := first.done
		for ; n < len(calls) && calls[n].party == w && calls[n].at == first.at+n; n++ {
			calls[n].done = true
		}
		w.mu.Unlock()
		if !givenUp {
			w.answered(first.at, answers[:n:n])
		}
		calls, answers = calls[n:], answers[n:]
	}
}

// giveUp withdraws a party's calls that are still queued, and answers all that have no answer yet.
func (p *proposer) giveUp(w *party, cause error) {
	withdrawn := p.queue.withdraw(w)
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range w.calls {
		c, outcome := &w.calls[i], ErrUnknown
		if withdrawn[i] {
			outcome = ErrNotApplied
		}
		if !c.done {
			c.done = true
			w.answered(c.at, []Proposed{{Err: fmt.Errorf("%w (%w)", outcome, cause)}})
		}
	}
}
