package sim

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// fault is a failure that the simulator can inject. The do function injects the fault. It returns a function that
// undoes the fault, or nil if the fault clears by itself.
type fault struct {
	name string
	do   func(w *world) (undo func())
}

// faults lists all available faults. Each seed enables a random subset of the faults, because some faults hide the
// effects of others. This technique is called swarm testing (Groce et al., ISSTA 2012).
var faults = []fault{
	{"isolate-leader", func(w *world) func() { return w.isolate(w.leader()) }},
	{"isolate-node", func(w *world) func() { return w.isolate(w.anyNode()) }},
	{"halves", (*world).splitNodes},
	{"one-way", func(w *world) func() {
		from, to := w.anyNode(), w.anyNode()
		w.net.setCut(from.name, to.name, true)
		return func() { w.net.setCut(from.name, to.name, false) }
	}},
	{"cut-client", (*world).cutClient},
	{"cut-clients-from-leader", func(w *world) func() {
		n := w.leader()
		for _, c := range w.clients {
			w.net.setCut(n.name, c.name, true) // requests arrive, but responses are lost
		}
		return func() {
			for _, c := range w.clients {
				w.net.setCut(n.name, c.name, false)
			}
		}
	}},
	{"crash-leader", func(w *world) func() { w.leader().crash("by the nemesis", w.span(15*time.Second)); return nil }},
	{"crash-node", func(w *world) func() { w.anyNode().crash("by the nemesis", w.span(40*time.Second)); return nil }},
	{"crash-all", func(w *world) func() {
		d := w.span(90 * time.Second)
		for _, n := range w.nodes {
			n.crash("all go down", d+w.span(time.Second))
		}
		return nil
	}},
	{"power-fail", func(w *world) func() {
		n := w.anyNode()
		n.losePower(1+w.nemesis.IntN(12), outcomes[w.nemesis.IntN(3)], w.span(20*time.Second))
		return nil
	}},
	{"power-fail-all", func(w *world) func() {
		for _, n := range w.nodes {
			n.losePower(1+w.nemesis.IntN(6), outcomes[w.nemesis.IntN(3)], w.span(10*time.Second))
		}
		return nil
	}},
	{"hang-disk", func(w *world) func() { w.leader().store().hang(time.Now().Add(w.span(9 * time.Second))); return nil }},
	{"stop-process", func(w *world) func() { w.leader().stop(w.span(20 * time.Second)); return nil }},
	{"transfer", func(w *world) func() {
		if c := w.leader().current(); c != nil {
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			defer cancel()
			c.TransferLeadership(ctx, "")
		}
		return nil
	}},
	{"deaf-transfer", (*world).deafTransfer},
	{"slow-hand-over", func(w *world) func() {
		n := w.leader()
		n.setHandOver(w.span(4 * time.Second))
		return func() { n.setHandOver(0) }
	}},
	{"weather", func(w *world) func() {
		w.net.setDelayAndLoss(w.span(800*time.Millisecond), float64(w.nemesis.IntN(20))/100)
		return func() { w.net.setDelayAndLoss(0, 0) }
	}},
	{"wall-step", func(w *world) func() {
		if !w.wallOK {
			w.leader().stepWall(w.span(4*time.Hour) - 2*time.Hour)
		}
		return nil
	}},
	{"stray-entries", func(w *world) func() {
		w.setStrays(true)
		return func() { w.setStrays(false) }
	}},
}

func (w *world) span(d time.Duration) time.Duration { return time.Duration(w.nemesis.Int64N(int64(d))) }

func (w *world) anyNode() *node { return w.nodes[w.nemesis.IntN(len(w.nodes))] }

// leader returns the current leader, or a random node if there is none.
func (w *world) leader() *node {
	for _, n := range w.nodes {
		if c := n.current(); c != nil && c.Leading() {
			return n
		}
	}
	return w.anyNode()
}

// isolate cuts a node off from the other nodes, and sometimes from the clients too.
func (w *world) isolate(n *node) (undo func()) {
	var others []string
	for _, o := range w.nodes {
		if o != n {
			others = append(others, o.name)
		}
	}
	if w.nemesis.IntN(2) == 0 {
		for _, c := range w.clients {
			others = append(others, c.name)
		}
	}
	set := func(cut bool) {
		for _, o := range others {
			w.net.setCut(n.name, o, cut)
			w.net.setCut(o, n.name, cut)
		}
	}
	set(true)
	return func() { set(false) }
}

// deafTransfer makes the leader transfer leadership while its incoming traffic is blocked. The new
// leader then starts serving long before the old leader notices.
func (w *world) deafTransfer() (undo func()) {
	n := w.leader()
	set := func(cut bool) {
		for _, o := range w.nodes {
			if o != n {
				w.net.setCut(o.name, n.name, cut)
			}
		}
	}
	set(true)
	if c := n.current(); c != nil {
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		c.TransferLeadership(ctx, "")
	}
	return func() { set(false) }
}

func (w *world) splitNodes() (undo func()) {
	side := map[string]bool{}
	for _, n := range w.nodes {
		side[n.name] = w.nemesis.IntN(2) == 0
	}
	set := func(cut bool) {
		for _, a := range w.nodes {
			for _, b := range w.nodes {
				if side[a.name] != side[b.name] {
					w.net.setCut(a.name, b.name, cut)
				}
			}
		}
	}
	set(true)
	return func() { set(false) }
}

// cutClient cuts one client off from all nodes.
func (w *world) cutClient() (undo func()) {
	c := w.clients[w.nemesis.IntN(len(w.clients))]
	set := func(cut bool) {
		for _, n := range w.nodes {
			w.net.setCut(c.name, n.name, cut)
			w.net.setCut(n.name, c.name, cut)
		}
	}
	set(true)
	return func() { set(false) }
}

// injectFaults injects random, overlapping faults until ctx is done.
func (w *world) injectFaults(ctx context.Context) {
	var on []fault
	for _, f := range faults {
		if drawn := w.nemesis.IntN(2) == 0; slices.Contains(w.cfg.Faults, f.name) || drawn && len(w.cfg.Faults) == 0 {
			on = append(on, f)
		}
	}
	if slices.Contains(w.cfg.Faults, revertFault.name) {
		on = append(on, revertFault)
	}
	if len(on) == 0 {
		on = faults[:1]
	}
	type pending struct {
		at   time.Time
		undo func()
	}
	var undo []pending
	next := time.Now().Add(w.span(10 * time.Second))
	for ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
		for _, n := range w.nodes {
			n.supervise()
		}
		undo = slices.DeleteFunc(undo, func(p pending) bool {
			if time.Now().Before(p.at) {
				return false
			}
			p.undo()
			return true
		})
		if time.Now().Before(next) {
			continue
		}
		f := on[w.nemesis.IntN(len(on))]
		w.mu.Lock()
		w.report.Faults[f.name]++
		w.report.Schedule = append(w.report.Schedule, fmt.Sprintf("%10.3fs %s", w.real().Seconds(), f.name))
		w.note("fault: %s", f.name)
		w.mu.Unlock()
		if u := f.do(w); u != nil {
			undo = append(undo, pending{time.Now().Add(w.span(25 * time.Second)), u})
		}
		next = time.Now().Add(w.span(20 * time.Second))
	}
	for _, p := range undo {
		p.undo()
	}
}

// operate simulates an operator who kills or requeues leases and changes the license's seat count. operate also proposes
// invalid expirations, which the state machine must reject.
func (w *world) operate(ctx context.Context) {
	rnd := stream(w.cfg.Seed, 3)
	for ctx.Err() == nil {
		time.Sleep(time.Duration(rnd.Int64N(int64(4 * time.Second))))
		n := w.nodes[rnd.IntN(len(w.nodes))].current()
		if n == nil || !n.Leading() {
			continue
		}
		var leases, late []lease.Lease
		n.ReadStale(func(ld *lease.Ledger) {
			leases, _ = ld.Leases(lease.Filter{}, 0, 100)
			late, _ = ld.Leases(lease.Filter{State: lease.Expiring}, 0, 100)
		})
		var cmd lease.Command
		switch p := rnd.IntN(10); {
		case p < 1 && len(leases) > 0 && rnd.IntN(2) == 0:
			l := leases[rnd.IntN(len(leases))]
			cmd = lease.Kill{Refs: w.exempt(l), By: "operator", Requeue: l.ID%2 == 0}
		case p < 2:
			cmd = lease.InstallLicense{License: w.license(1 + rnd.IntN(4)), Replace: true}
		case len(leases) > 0:
			// Propose an invalid expiration, like one from a former or buggy leader.
			l := leases[rnd.IntN(len(leases))]
			if len(late) > 0 {
				l = late[rnd.IntN(len(late))]
			}
			e := lease.Expire{Ref: l.Ref, Rev: l.Rev}
			switch rnd.IntN(4) {
			case 0:
				e.Rev -= uint64(rnd.IntN(3))
			case 1:
				e.Token += lease.Token(rnd.IntN(2)) - 1
			}
			cmd = e
		default:
			continue
		}
		short, cancel := context.WithTimeout(ctx, 3*time.Second)
		n.Propose(short, cmd)
		cancel()
	}
}

// exempt excludes leases that the operator is about to end from the exclusivity check, and returns their references.
func (w *world) exempt(leases ...lease.Lease) (refs []lease.Ref) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range leases {
		if l.State != lease.Borrowed && l.State != lease.Quarantined { // their seats stay in use after a kill
			w.killed[l.ID] = true
		}
		refs = append(refs, l.Ref)
	}
	return refs
}

// checkReads checks invariant R2: a successful read reflects every write that was acknowledged before it began.
func (w *world) checkReads(ctx context.Context) {
	rnd := stream(w.cfg.Seed, 4)
	for ctx.Err() == nil {
		// Stale reads are most likely while two nodes both believe that they are the leader.
		for wait := time.Duration(rnd.Int64N(int64(3 * time.Second))); wait > 0 && ctx.Err() == nil; wait -= leaderPollInterval {
			time.Sleep(leaderPollInterval)
			if leaders := w.leaders(); len(leaders) > 1 {
				for _, n := range leaders {
					w.readAt(ctx, n)
				}
			}
		}
		w.readAt(ctx, w.nodes[rnd.IntN(len(w.nodes))])
	}
}

// leaderPollInterval is how often checkReads looks for a second leader.
const leaderPollInterval = 100 * time.Millisecond

// leaders returns all nodes that believe that they are the leader.
func (w *world) leaders() (list []*node) {
	for _, n := range w.nodes {
		if c := n.current(); c != nil && c.Leading() {
			list = append(list, n)
		}
	}
	return list
}

func (w *world) readAt(ctx context.Context, n *node) {
	c := n.current()
	if c == nil {
		return
	}
	w.mu.Lock()
	before := w.acked
	w.mu.Unlock()
	short, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	st, err := c.Read(short, func(*lease.Ledger) {})
	if err == nil && n.current() == c && st.AppliedIndex < before {
		w.violated("R2", "%s answered a read from index %d after %d had been acknowledged", n.name, st.AppliedIndex, before)
	}
}

func (w *world) setStrays(on bool) { w.mu.Lock(); defer w.mu.Unlock(); w.strays = on }

// strayEntry occasionally saves a log entry and returns it later, so that a different leader proposes the entry again.
// The saved entry is also returned just before a new leader's first entry. Until the new leader's first entry is
// applied, the state machine still expects entries from the old leader. Only the Raft term then shows that the saved
// entry is stale.
func (w *world) strayEntry(entry []byte) []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.strays {
		return nil
	}
	if e, err := fsm.Decode(entry); err != nil || e.Lead != nil {
		if w.strayEpoch == w.monitor.epochIndex {
			return w.stray
		}
		return nil
	}
	w.handed++
	if w.handed%17 == 1 {
		w.stray = bytes.Clone(entry)
		w.strayEpoch = w.monitor.epochIndex
	}
	if w.strayEpoch != w.monitor.epochIndex && w.handed%5 == 0 {
		return w.stray
	}
	return nil
}

func (n *node) stop(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stoppedUntil = time.Now().Add(d)
}

func (n *node) setHandOver(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.slowHandOver = d
}

func (n *node) stepWall(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.wallStep += d
}
