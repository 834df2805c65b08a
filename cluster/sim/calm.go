package sim

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Time limits for the liveness checks, measured from the moment when all injected faults are undone.
const (
	// electionTimeouts limits how long the cluster may be without a serving leader, as a multiple of the Raft timeout.
	// Followers must first detect that the old leader is gone, and votes may be split a few times.
	electionTimeouts = 20
	// retryEvery is how often a client that is waiting for a seat retries.
	retryEvery = 500 * time.Millisecond
	// answerWithin is how long a healthy cluster may take to serve one request, including a redirect and a lost
	// first attempt.
	answerWithin = 2*requestTimeout + time.Second
	// closeWithin is how long a client may take to close its session.
	closeWithin = time.Minute
)

func (w *world) electionBound() time.Duration { return electionTimeouts * w.cfg.RaftTimeout }

// seatBound returns how soon a seat must be granted to another client after its holder has disappeared. The limit
// covers one election and the holder's TTL and grace period. It also allows for clock drift, cluster time lost during
// the election, the leader's expiration interval, and one retry.
func (w *world) seatBound(p lease.Profile) time.Duration {
	held := p.Lifespan + p.Grace
	if w.cfg.Ruled {
		// A borrowed seat is held until its borrow period expires. A request in the wait queue may come from a client
		// that has disappeared, or may be a late duplicate. An abandoned request can still be granted the seat and hold
		// it for one TTL.
		held = max(held, longestBorrow, maxDuplicateDelay+longestWait) + slow.Lifespan
	}
	return w.electionBound() + held + 2*held/lease.MarginParts + cluster.MaxStep + 3*cluster.DefaultTick + retryEvery + answerWithin
}

// checkAfterHealing undoes all faults and then runs the final checks. A leader must be elected in time, and abandoned
// seats must be reclaimed in time. Every client must be served, no seat may leak, and no acknowledged write may be
// lost.
func (w *world) checkAfterHealing() {
	if !w.heal() {
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	if w.cfg.Mode == Liveness {
		watching.Go(func() { w.watchTime(ctx) })
		w.serveWaiters()
	}
	for _, c := range w.clients {
		if !c.closeSession() {
			w.violated("LIVE", "client %d was not served within %v after all faults were undone", c.n, closeWithin)
		}
	}
	// Wait for sessions without leases to expire, which takes the default TTL and grace period, and for any last
	// duplicate request to arrive.
	time.Sleep(lease.DefaultProfile.Lifespan + lease.DefaultProfile.Grace + 40*time.Second)
	stop()
	watching.Wait()
	if w.compareReplicas() {
		w.checkNoLeaks()
	}
	w.durable()
}

// heal undoes all faults and waits for a leader.
func (w *world) heal() bool {
	w.net.heal()
	for _, n := range w.nodes {
		n.store().disarm()
		n.store().hang(time.Time{})
		n.resume()
		if !n.up() {
			n.start()
		}
	}
	w.logf("all faults are undone")
	healed := w.real()
	for !w.eventually(lease.Tick{}) {
		for _, n := range w.nodes {
			n.supervise()
		}
		if w.real()-healed > w.electionBound() {
			w.violated("LIVE", "no leader %v after all faults were undone", w.electionBound())
			return false
		}
	}
	return true
}

// violated records a broken invariant. Unlike fail, it must be called without holding w.mu.
func (w *world) violated(letter, format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fail(letter, format, args...)
}

// serveWaiters starts one new client for each pool. Each new client waits for all seats of its pool. If Config.Ruled is
// set, two more clients compete for each pool in the wait queue. The earlier clients have disappeared without checking
// in, so their seats can only be freed by expiration. Every waiting client must eventually get its seats.
func (w *world) serveWaiters() {
	var pools []lease.PoolStatus
	if c := w.target(true).current(); c != nil {
		c.ReadStale(func(ld *lease.Ledger) { pools = ld.Pools("") })
	}
	healed := w.real()
	if w.cfg.Ruled { // remove all restrictions and reservations
		for !w.eventually(lease.ApplyPolicy{Policy: plainPolicy(), Expected: lease.AnyVersion}) && w.real()-healed < w.electionBound() {
		}
	}
	var waiting sync.WaitGroup
	wait := func(n int, user string, p lease.PoolStatus, count int) {
		feature := p.Feature
		waiting.Go(func() {
			took, ok := w.waitForSeats(n, user, lease.Item{Feature: feature, Count: count, Accept: lease.Accept{Variant: p.Variant}}, healed)
			w.mu.Lock()
			defer w.mu.Unlock()
			if !ok {
				w.fail("LIVE", "seats (%d of %s) were not reclaimed within %v after their holders vanished", count, feature, w.seatBound(profileOf(feature)))
			}
			if took > time.Second {
				w.report.Waited++
			}
			w.report.Slowest = max(w.report.Slowest, took)
		})
	}
	for i, p := range pools {
		if p.Total == 0 || p.Uncounted || p.Suite || p.Draw.Of != "" {
			continue // skip suites and pools that have no counted seats
		}
		wait(2*i, fmt.Sprint("waiter", i), p, p.Total)
		if w.cfg.Ruled { // add a high-priority waiter and an ordinary one, each for one seat
			wait(2*i+1, urgent.Members[0], p, 1)
			wait(2*(i+len(pools)), fmt.Sprint("modest", i), p, 1)
		}
	}
	waiting.Wait()
}

// waitForSeats repeats one checkout request until it is granted or seatBound has passed, and then releases the
// seats.
func (w *world) waitForSeats(i int, user string, it lease.Item, healed time.Duration) (took time.Duration, ok bool) {
	ref := lease.SessionRef{ID: lease.SessionID{0xaa, byte(i + 1)}, Incarnation: 1, Seq: 1}
	ask := lease.Checkout{
		Tenant: lease.DefaultTenant, Session: ref, Tentative: true,
		Principal: lease.Principal{User: user, Host: fmt.Sprint("waiting-room", i)}, Items: []lease.Item{it},
	}
	bound := w.seatBound(profileOf(it.Feature))
	for w.real()-healed < bound {
		if w.cfg.Ruled {
			ask.Wait = bound
		}
		if a, ok := w.ask(ask); ok && a.Reply.Refusal == nil {
			took = w.real() - healed
			ref.Seq++
			_, ok = w.ask(lease.CheckIn{Session: ref, Close: true})
			return took, ok
		}
		time.Sleep(retryEvery)
	}
	return w.real() - healed, false
}

// ask proposes a command on each node in turn until one succeeds.
func (w *world) ask(cmd lease.Command) (cluster.Applied, bool) {
	for _, n := range w.nodes {
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		a, err := n.propose(ctx, cmd)
		cancel()
		if err == nil {
			w.answered(cmd, a, nil)
			return a, true
		}
	}
	return cluster.Applied{}, false
}

func profileOf(feature string) lease.Profile {
	for _, e := range append(simLicense(1).Entitlements, ruledEntitlements(1)...) {
		if e.Feature == feature {
			return e.Profile
		}
	}
	if feature == "paint" || feature == "post" {
		return usual
	}
	panic("no such feature: " + feature)
}

// watchTime checks invariant C11: cluster time advances as long as one leader keeps committing entries.
func (w *world) watchTime(ctx context.Context) {
	// Check only every few seconds, because entries that were in flight during an outage may all have the same
	// timestamp.
	const every = 5 * time.Second
	type look struct {
		epoch   uint64
		entries int
		now     lease.Time
	}
	var last look
	for {
		select {
		case <-time.After(every):
		case <-ctx.Done():
			return
		}
		w.mu.Lock()
		now := look{w.monitor.epochIndex, w.report.Entries - w.report.Stale, w.monitor.now}
		if last.epoch != 0 && now.epoch == last.epoch && now.entries > last.entries+cluster.DefaultEntriesInFlight && now.now == last.now {
			w.fail("C11", "cluster time is stuck at %v, although the leader that took over at index %d committed %d entries in %v",
				now.now, now.epoch, now.entries-last.entries, every)
		}
		last = now
		w.mu.Unlock()
	}
}

// compareReplicas waits until all nodes have applied the same index, then compares their states byte for byte.
func (w *world) compareReplicas() bool {
	for try := 0; ; try++ {
		same := true
		for _, n := range w.nodes {
			n.supervise() // restart any node that has exited
		}
		first := w.nodes[0].state()
		for _, n := range w.nodes[1:] {
			if s := n.state(); s.index != first.index || s.index == 0 {
				same = false
			} else if s.bytes != first.bytes || s.hash != first.hash {
				w.violated("F1", "nodes %s and %s differ at index %d", w.nodes[0].name, n.name, s.index)
				return false
			}
		}
		if same {
			return true
		}
		if try > 600 {
			w.violated("LIVE", "the nodes did not converge within a minute after all faults were undone: %s", w.describeNodes())
			return false
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// checkNoLeaks checks that no seats, leases or sessions remain after all clients are gone.
func (w *world) checkNoLeaks() {
	w.nodes[0].current().ReadStale(func(ld *lease.Ledger) {
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, p := range ld.Pools("") {
			if p.InUse != 0 {
				w.fail("L7", "leaked seats: %d of %s still in use after all clients are gone", p.InUse, p.Feature)
			}
		}
		if sessions, leases := ld.Counts(); sessions+leases != 0 {
			w.fail("I4", "state remains after all clients are gone (sessions: %d, leases: %d)", sessions, leases)
		}
		w.monitor.finish()
	})
}

// durable checks invariant C8: every entry acknowledged to a client is stored on a quorum of nodes, in the log or
// in a snapshot.
func (w *world) durable() {
	w.mu.Lock()
	defer w.mu.Unlock()
	missing := 0
	for index, term := range w.acks {
		have := 0
		for _, n := range w.nodes {
			t, logged := n.store().entry(index)
			inLog := logged && t == term
			if inLog || !logged && n.store().covers(index) {
				have++
			}
		}
		if have <= len(w.nodes)/2 {
			missing++
		}
	}
	if missing > 0 {
		w.fail("C8", "acknowledged entries are not stored on a quorum (missing: %d)", missing)
	}
}

func (w *world) describeNodes() string {
	var b strings.Builder
	for _, n := range w.nodes {
		lo, _ := n.store().FirstIndex()
		hi, _ := n.store().LastIndex()
		fmt.Fprintf(&b, "%s applied %d, log %d to %d, up %v; ", n.name, n.state().index, lo, hi, n.up())
	}
	return b.String()
}
