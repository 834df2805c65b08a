package sim

import (
	"context"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Fork describes a run in which a quorum is reverted and serves without the other nodes, which return later.
type Fork struct {
	// ReturningHasHigherTerm selects the side that has held more elections since the fork.
	ReturningHasHigherTerm bool
	// Running keeps the returning nodes running behind a partition. Otherwise they are down.
	Running bool
	// Compacted lets both sides replace the entries around the fork with snapshots.
	Compacted bool
	// Longer, together with Compacted, lets only the serving side compact its log. The log of the returning nodes then
	// reaches beyond the snapshot that they would receive.
	Longer bool
	// LostLease grants a lease on the side that is lost.
	LostLease bool
}

// RunFork runs one fork to completion. It must be called inside synctest.Test. The monitor is off, because it assumes
// that no committed entry is lost.
func RunFork(seed uint64, f Fork) *Report {
	w := newWorld(Config{Seed: seed})
	w.unmonitored = true
	const often, never = 10, 1 << 30
	switch {
	case f.Longer:
		w.cfg.snapshotEvery = never
	case f.Compacted:
		w.cfg.snapshotEvery = often
	}
	w.boot()
	w.mustCheckOut(1)
	w.wait(5 * time.Second)
	returning, reverted := w.nodes[:len(w.nodes)/2], w.nodes[len(w.nodes)/2:]
	copies := map[*node]*disk{}
	for _, n := range reverted {
		copies[n] = n.store().fork()
	}
	if f.LostLease {
		w.mustCheckOut(2)
	}
	w.continueLog(f.ReturningHasHigherTerm, f.Compacted)
	if f.Longer {
		w.continueLog(false, true)
		w.cfg.snapshotEvery = often // for the nodes that start from now on
	}

	for _, n := range returning {
		if !f.Running {
			n.crash("before a revert", 24*time.Hour)
		}
	}
	w.separate(returning, reverted, true)
	for _, n := range reverted {
		n.crash("reverted to an earlier copy", 0)
		n.mu.Lock()
		n.disk = copies[n]
		n.mu.Unlock()
	}
	w.continueLog(!f.ReturningHasHigherTerm, f.Compacted)
	w.returnAfterFork(returning, reverted, f)
	w.shutDown()
	return w.sum()
}

// returnAfterFork brings the returning nodes back, and checks both sides.
func (w *world) returnAfterFork(returning, serving []*node, f Fork) {
	leader := w.leader().current()
	epoch := leader.FSM().Status().Epoch
	before := map[*node]*disk{}
	for _, n := range returning {
		before[n] = n.store().fork()
		n.mu.Lock()
		n.downUntil = time.Time{}
		n.mu.Unlock()
	}
	w.separate(returning, serving, false)
	w.wait(30 * time.Second)
	if !leader.Leading() || leader.FSM().Status().Epoch != epoch {
		w.violated("K1", "the returning nodes have deposed the leader")
	}
	if fenced := leader.FSM().Fence() > 0; fenced != f.LostLease {
		w.violated("K2", "checkouts are fenced: %v", fenced)
	}

	// The returning nodes must also stay out of an election, and must not hold back a node that restarts.
	for _, n := range serving {
		n.crash("after a fork", w.span(5*time.Second))
	}
	w.wait(time.Minute)
	if !slices.Contains(serving, w.leader()) || !w.eventually(lease.Tick{}) {
		w.violated("K1", "the quorum does not serve after a restart")
		return
	}
	for _, n := range returning {
		now := n.store().fork()
		if now.high != before[n].high || now.logs[now.high] != before[n].logs[now.high] {
			w.violated("K3", "the log of %s has changed", n.name)
		}
		isAlarm := func(a lease.Alarm) bool { return a.Kind == cluster.FaultOverwritten && a.Subject == string(n.id()) }
		if !slices.ContainsFunc(w.leader().current().Raised(), isAlarm) {
			w.violated("K3", "the leader has no alarm about %s", n.name)
		}
	}
}

// continueLog lets the running nodes commit entries, and optionally elect several leaders or compact their logs.
func (w *world) continueLog(elect, compact bool) {
	w.wait(10 * time.Second)
	for i := 0; elect && i < 4; i++ {
		w.leader().crash("to hold an election", time.Second)
		w.wait(10 * time.Second)
	}
	for i := 0; compact && i < shortestLog+100; i++ {
		w.leader().propose(context.Background(), lease.Tick{})
	}
	w.wait(5 * time.Second)
}

func (w *world) wait(d time.Duration) { w.superviseUntil(d, func() bool { return false }) }

// separate cuts or restores all links between two groups of nodes.
func (w *world) separate(one, other []*node, cut bool) {
	for _, a := range one {
		for _, b := range other {
			w.net.setCut(a.name, b.name, cut)
			w.net.setCut(b.name, a.name, cut)
		}
	}
}

// mustCheckOut grants a lease that outlasts the run without heartbeats.
func (w *world) mustCheckOut(session byte) {
	entitlement := lease.Entitlement{Feature: "long", Version: "1", Count: 2, Serial: "9", Profile: lease.Profile{Lifespan: time.Hour}}
	license := lease.License{ID: "L-2", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{entitlement}}
	w.eventually(lease.InstallLicense{License: license})
	a, err := w.leader().propose(context.Background(), lease.Checkout{
		Session: lease.SessionRef{ID: lease.SessionID{session}, Digest: lease.SecretDigest{session}, Incarnation: 1, Seq: 1},
		Tenant:  lease.DefaultTenant, Principal: lease.Principal{User: "ann", Host: "ws"}, Items: []lease.Item{{Feature: "long", Count: 1}},
	})
	if err != nil || a.Reply.Refusal != nil {
		w.violated("START", "a checkout failed: %v, %v", err, a.Reply.Refusal)
	}
}
