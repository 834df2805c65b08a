package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// verifyRetry is the delay before a leadership check asks Raft again.
const verifyRetry = 2 * time.Millisecond

// Read performs a linearizable read. Read calls fn once with the replicated state. A nil error means that the state
// included every write that any node acknowledged before the call. After an error, fn may have run, but its results
// must be discarded. fn must not keep a reference to the state after it returns.
func (n *Node) Read(ctx context.Context, fn func(*lease.Ledger)) (fsm.Status, error) {
	e := n.current.Load()
	if e == nil || n.stopping.Load() {
		return fsm.Status{}, n.notLeader()
	}
	ctx, cancel := context.WithTimeout(ctx, ReadTimeout)
	defer cancel()
	n.metrics.reads.Inc()
	status := n.ReadStale(fn)
	if err := e.verifier.verify(ctx); err != nil {
		if errors.Is(err, errEpochOver) {
			err = n.notLeader()
		}
		return fsm.Status{}, err
	}
	return status, nil
}

// ReadStale calls fn with this node's local state, which may be out of date.
func (n *Node) ReadStale(fn func(*lease.Ledger)) fsm.Status {
	return n.fsm.Read(fn)
}

// leaderChecker is the part of Raft that the verifier uses. Waiting for the result of VerifyLeader blocks for as long
// as Raft's main loop is stuck.
type leaderChecker interface {
	VerifyLeader() raft.Future
	CurrentTerm() uint64
}

// verifier lets concurrent readers share leadership checks. A leadership check only confirms reads that happened before
// the check started. A reader that arrives during a check therefore waits for the next one.
type verifier struct {
	term      uint64
	ctx       context.Context // canceled when leadership ends
	raft      leaderChecker
	mark      func() uint64
	confirmed func(mark uint64) bool
	waiters   *waiters
	count     func()

	mu      sync.Mutex
	next    *round
	running bool
}

// round is one leadership check. err is set before done is closed.
type round struct {
	done chan struct{}
	err  error
}

// verify returns nil if this node was still the leader, without interruption, at some point after the
// call began. It returns errEpochOver if leadership was lost, and an error that wraps ErrUnknown if
// the check did not complete.
func (v *verifier) verify(ctx context.Context) error {
	v.mu.Lock()
	if v.next == nil {
		v.next = &round{done: make(chan struct{})}
	}
	r := v.next
	if !v.running {
		v.running = true
		v.waiters.Go(v.run)
	}
	v.mu.Unlock()
	select {
	case <-r.done:
		return r.err
	case <-v.ctx.Done():
		return errEpochOver
	case <-ctx.Done():
		return fmt.Errorf("%w (confirming leadership: %w)", ErrUnknown, ctx.Err())
	}
}

// run performs leadership checks as long as readers are waiting.
func (v *verifier) run() {
	for {
		v.mu.Lock()
		r := v.next
		v.next = nil
		if r == nil {
			v.running = false
		}
		v.mu.Unlock()
		if r == nil {
			return
		}
		r.err = v.check()
		close(r.done)
	}
}

// check confirms once that this node is still the leader. One call of Raft's VerifyLeader is not sufficient (see
// votersSince). The call is repeated until a quorum has responded to requests that were sent after the check began. The
// loop also ends if Raft reports that this node is not the leader.
func (v *verifier) check() error {
	mark := v.mark()
	for {
		if v.ctx.Err() != nil {
			return errEpochOver // Raft may have stopped, in which case it might never respond
		}
		v.count()
		err := v.raft.VerifyLeader().Error()
		switch {
		case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipLost):
			return errEpochOver
		case err != nil:
			return fmt.Errorf("%w (confirming leadership: %w)", ErrUnknown, err)
		case v.raft.CurrentTerm() != v.term: // leadership was lost and regained
			return errEpochOver
		case v.confirmed(mark):
			return nil
		}
		select {
		case <-time.After(verifyRetry):
		case <-v.ctx.Done():
			return errEpochOver
		}
	}
}

// votersSince reports whether a quorum of voters, including this node, has responded to a recent request. A request is
// recent if it was sent in the given term, and after the caller obtained the mark argument from Acks.Mark. Raft's
// VerifyLeader gives a weaker guarantee, because it also counts non-voters and responses to requests sent before the
// check began. If this process was paused, those old responses could confirm its leadership even though a new leader
// has already committed writes.
func (n *Node) votersSince(term, mark uint64) bool {
	voters, yes := 0, 0
	for _, s := range n.configuration().Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if string(s.ID) == n.id || n.acks.AnsweredSince(s.ID, term, mark) {
			yes++
		}
	}
	return yes > voters/2
}
