package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// leadRetry is the pause after a Lead entry that came to nothing.
const leadRetry = 50 * time.Millisecond

// epoch is one leadership of this node. Everything it runs lives under one context:
// what establish starts, revoke stops and waits for.
type epoch struct {
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	// Set once the Lead entry is committed.
	fsm.Epoch
	proposer *proposer
	verifier *verifier
	progress progress
	quickest quickest
}

// followLeadership turns raft's notifications into epochs until the node stops. Raft
// keeps only the newest notification, so "true" after "true" means that leadership
// was lost and won in between: that is a new epoch as well.
func (n *Node) followLeadership(ctx context.Context) {
	var e *epoch
	for {
		select {
		case leading := <-n.raft.LeaderCh():
			n.revoke(e)
			if e = nil; leading {
				e = n.establish(ctx)
			}
		case ended := <-n.epochOver:
			if n.stillLeads(ended, e) {
				n.revoke(e)
				e = n.establish(ctx)
			}
		case <-ctx.Done():
			n.revoke(e)
			return
		}
	}
}

// establish starts an epoch. It does not wait for the Lead entry, so that the loss of
// leadership is noticed meanwhile.
func (n *Node) establish(ctx context.Context) *epoch {
	ctx, cancel := context.WithCancel(ctx)
	e := &epoch{cancel: cancel}
	e.tasks.Go(func() { n.runWatchdog(ctx, &e.progress) })
	e.tasks.Go(func() {
		// The others are asked while the Lead entry is on its way, so that failover takes no longer.
		// Their answers are compared once this node has applied all that came before it.
		asking, asked := context.WithCancel(ctx)
		defer asked()
		answers := n.pollDigests(asking)
		base, ok := n.proposeLead(ctx, e)
		if !ok || !n.awaitMajority(ctx, answers) {
			return
		}
		// The clock is read now: what this took is lost, not counted.
		n.serve(ctx, e, newClock(base, n.clocks.leaderClock()))
	})
	return e
}

// revoke ends an epoch and returns when all it started has stopped.
func (n *Node) revoke(e *epoch) {
	if e == nil {
		return
	}
	n.current.CompareAndSwap(e, nil)
	e.cancel()
	e.tasks.Wait()
	n.joinAlarms.Store(nil)
	n.stability.reset()
	n.metrics.revoked()
}

// proposeLead commits the entry that makes this leadership known to every state
// machine: barrier, clock base and redirect address in one. It goes on trying while
// raft says that this node leads.
func (n *Node) proposeLead(ctx context.Context, e *epoch) (base lease.Time, ok bool) {
	for {
		out, err := n.tryLead(ctx, e)
		if err == nil && out.Epoch.Index == out.Index {
			e.Epoch = out.Epoch
			e.progress.committed.Add(1)
			return out.Now, true
		}
		if ctx.Err() == nil {
			n.log.Warn("Lead entry not committed", "error", err)
		}
		select {
		case <-time.After(leadRetry):
		case <-ctx.Done():
			return 0, false
		}
	}
}

func (n *Node) tryLead(ctx context.Context, e *epoch) (fsm.Outcome, error) {
	id := n.fsm.Status().ClusterID
	if id == "" {
		// Only the first Lead of a cluster names it; a later one cannot rename it.
		id = n.newClusterID
	}
	lead := fsm.Lead{Node: n.id, APIAddress: n.cfg.APIAddress, ClusterID: id, Version: n.cfg.Version}
	entry, err := fsm.EncodeLead(lead, lease.CalendarOf(n.date()))
	if err != nil {
		return fsm.Outcome{}, err
	}
	if n.handOver != nil {
		if stray := n.handOver(entry); stray != nil {
			n.raft.Apply(stray, enqueueTimeout)
		}
	}
	e.progress.inFlight.Add(1)
	future := n.raft.Apply(entry, enqueueTimeout)
	type answer struct {
		out fsm.Outcome
		err error
	}
	answers := make(chan answer, 1)
	n.waiters.Go(func() {
		out, err := outcomeOf(future)
		e.progress.inFlight.Add(-1)
		answers <- answer{out, err}
	})
	select {
	case a := <-answers:
		return a.out, a.err
	case <-ctx.Done(): // the watchdog ends a wait that takes too long
		return fsm.Outcome{}, ctx.Err()
	}
}

// serve makes the epoch usable and runs its duties until ctx ends.
func (n *Node) serve(ctx context.Context, e *epoch, c clock) {
	e.proposer = &proposer{
		epoch: e.Epoch, raft: n.raft, clocks: Clocks{Mono: n.clocks.Mono, Wall: n.date}, clock: c,
		queue:   newQueue(n.cfg.MaxQueue),
		entries: n.cfg.EntriesInFlight,
		waiters: &n.waiters, progress: &e.progress, metrics: n.metrics, quickest: &e.quickest, warn: n.log.Warn, handOver: n.handOver,
		full: &n.full, version: n.fsm.LogVersion, located: n.fsm.Located,
		tracer: n.cfg.Tracer, applies: &n.applies,
		over: func() { n.restartEpoch(e) },
	}
	e.verifier = &verifier{
		term: e.Term, ctx: ctx, raft: n.raft, waiters: &n.waiters, count: n.metrics.verifies.Inc,
		mark: n.acks.Mark,
		confirmed: func(mark uint64) bool {
			return n.votersSince(e.Term, mark)
		},
	}
	e.tasks.Go(func() { e.proposer.run(ctx) })
	e.tasks.Go(func() { n.expire(ctx, e) })
	e.tasks.Go(func() { n.manageMembers(ctx, e) })
	if n.fsm.Status().ClusterID == n.newClusterID { // founded here: its first request meets today's rules
		n.raiseVersionNow(ctx, e)
		n.makeClusterKey(ctx, e)
	}
	n.current.Store(e)
	if ctx.Err() != nil { // revoked meanwhile: revoke may have looked too early
		n.current.CompareAndSwap(e, nil)
		return
	}
	n.metrics.established(e.Epoch)
	n.log.Info("leading", "epoch", e.Index, "term", e.Term)
}

// restartEpoch has this leader end e and begin a new epoch: after a restore the clock needs a new
// base, and in a dispute a majority has to agree again.
func (n *Node) restartEpoch(e *epoch) {
	select {
	case n.epochOver <- e:
	default: // a restart is pending
	}
}

// stillLeads reports whether raft still has this node as the leader whose epoch e was.
func (n *Node) stillLeads(ended, e *epoch) bool {
	return ended == e && e != nil && n.raft.State() == raft.Leader
}

// TransferLeadership hands leadership to a voter, named by server id or name; "" lets
// raft choose. Its errors are those of Propose, or say why that cannot be.
func (n *Node) TransferLeadership(ctx context.Context, to string) error {
	if n.raft.State() != raft.Leader {
		return n.notLeader()
	}
	var target *raft.Server
	if to == "" && !n.otherVoters() {
		return errors.New("no other node has a vote: leadership stays here")
	}
	if to != "" {
		for _, s := range n.configuration().Servers {
			name, _, _ := storage.SplitID(string(s.ID))
			if s.Suffrage == raft.Voter && (string(s.ID) == to || name == to) {
				target = &s
			}
		}
		switch {
		case target == nil:
			return fmt.Errorf("no voter is called %.80q", to)
		case string(target.ID) == n.id:
			return fmt.Errorf("%s leads already", to)
		}
	}
	n.transferring.Add(1)
	defer n.transferring.Add(-1)
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	var future raft.Future
	if target == nil {
		future = n.raft.LeadershipTransfer()
	} else {
		future = n.raft.LeadershipTransferToServer(target.ID, target.Address)
	}
	if err := n.awaitChange(ctx, future); err != nil {
		return fmt.Errorf("handing leadership over: %w", err)
	}
	return nil
}

func (n *Node) otherVoters() bool {
	for _, s := range n.configuration().Servers {
		if s.Suffrage == raft.Voter && string(s.ID) != n.id {
			return true
		}
	}
	return false
}
