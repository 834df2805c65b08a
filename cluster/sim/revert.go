package sim

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

// revertFault is enabled only by name. Together with network faults, it would produce a fork, which RunFork
// covers.
var revertFault = fault{"revert", (*world).revert}

// revert copies the disks, lets the cluster continue, and then restarts some or all followers from their copies. The
// former leader stays reachable while they start. Sometimes it crashes right afterward, and they must wait for it.
func (w *world) revert() (undo func()) {
	copies := map[*node]*disk{}
	for _, n := range w.nodes {
		copies[n] = n.store().fork()
	}
	if w.nemesis.IntN(2) == 0 { // the copies then also lack a term and a vote
		w.leader().crash("before a revert", w.span(3*time.Second))
	}
	w.wait(5*time.Second + w.span(20*time.Second))
	witness := w.leader()
	if c := witness.current(); c == nil || !c.Leading() {
		return nil
	}
	all := w.nemesis.IntN(3) > 0
	victims := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n == witness || !all && w.nemesis.IntN(2) == 0 })
	for _, n := range victims {
		n.crash("reverted to an earlier copy", 0)
		n.mu.Lock()
		n.disk = copies[n]
		n.mu.Unlock()
	}
	time.Sleep(w.span(4 * w.cfg.RaftTimeout)) // after a short pause, the leader still counts on the lost entries
	for _, n := range victims {
		n.supervise()
	}
	w.mu.Lock()
	high := w.monitor.high
	w.mu.Unlock()
	if w.nemesis.IntN(3) == 0 {
		witness.crash("after a revert", w.span(20*time.Second))
	}
	caughtUp := func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *node) bool {
			c := n.current()
			return c == nil || c.FSM().Status().AppliedIndex <= high
		})
	}
	if !w.superviseUntil(3*time.Minute, caughtUp) {
		w.mu.Lock()
		w.fail("LIVE", "the cluster did not continue after a revert")
		w.mu.Unlock()
	}
	return nil
}

// superviseUntil restarts crashed nodes until the condition holds, and returns false if the time runs out first.
func (w *world) superviseUntil(limit time.Duration, done func() bool) bool {
	for end := time.Now().Add(limit); !done(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
		for _, n := range w.nodes {
			n.supervise()
		}
	}
	return true
}

// askPeers requests the other nodes' positions over the faulty network (see Parts.AskPeers).
func (n *node) askPeers(_ context.Context, upTo uint64) (positions []cluster.PeerPosition) {
	if n.w.cfg.Sabotage == NoRevertGuard {
		return nil
	}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, peer := range n.w.nodes {
		asking.Go(func() {
			if peer == n || !n.w.net.pass(n.name, peer.name) {
				return
			}
			c := peer.current()
			if c == nil {
				return
			}
			p := cluster.PeerPosition{ID: c.ID(), Position: c.Position(), Landmark: c.Answer(transport.Question{UpTo: upTo}).Landmark}
			// A peer that has crashed in the meantime may have reported writes that were discarded.
			if peer.current() == c && n.w.net.pass(peer.name, n.name) {
				mu.Lock()
				defer mu.Unlock()
				positions = append(positions, p)
			}
		})
	}
	asking.Wait()
	return positions
}
