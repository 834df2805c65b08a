package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func heartbeatOf(r lease.SessionRef) lease.Heartbeat {
	return lease.Heartbeat{ID: r.ID, Digest: r.Digest, Incarnation: r.Incarnation}
}

func TestBatchedHeartbeatValidatesEachSessionSeparately(t *testing.T) {
	lan := feature("mesh", 1)
	lan.Profile = lease.Profiles["lan"]
	w := newWorld(t, feature("cad", 9), lan)
	w.must(withItem(checkout(1, "cad", 1), "mesh", 1))
	w.must(checkout(2, "cad", 1))
	killed := w.must(checkout(3, "cad", 1)).Leases[0].Ref
	w.must(lease.Kill{Refs: []lease.Ref{killed}})
	w.must(checkout(4, "cad", 1))
	w.must(lease.CheckIn{Session: session(4), Close: true})
	next := session(5)
	w.must(checkout(5, "cad", 1))
	next.Incarnation = 2
	w.must(lease.Renew{Session: next})
	w.wait(20 * time.Second)

	wrong := heartbeatOf(session(2))
	wrong.Digest[0]++
	r := w.must(lease.RenewMany{Sessions: []lease.Heartbeat{
		heartbeatOf(session(1)), wrong, heartbeatOf(session(2)), heartbeatOf(session(3)), heartbeatOf(session(4)), heartbeatOf(session(5)), heartbeatOf(session(77)), heartbeatOf(session(1)),
	}})
	full, short, heart := 120*time.Second, 30*time.Second, 10*time.Second
	for i, want := range []lease.Renewed{
		{Leases: 2, Remaining: short, Grace: short, Heartbeat: heart},
		{Reason: lease.Forbidden},
		{Leases: 1, Remaining: full, Grace: full, Heartbeat: full / 3},
		{News: true, Remaining: full, Grace: full, Heartbeat: full / 3},
		{Reason: lease.SessionUnknown},
		{Reason: lease.Fenced},
		{Reason: lease.SessionUnknown},
		{Leases: 2, Remaining: short, Grace: short, Heartbeat: heart},
	} {
		got := r.Renewed[i]
		got.HeldSum = 0
		w.equal("heartbeat result", got, want)
	}
	w.equal("lost leases in the full heartbeat", len(w.must(lease.Renew{Session: session(3)}).Lost), 1)
	w.equal("News after the loss was reported", w.must(lease.RenewMany{Sessions: []lease.Heartbeat{heartbeatOf(session(3))}}).Renewed[0].News, false)
	w.mustRefuse(lease.Invalid, lease.RenewMany{Sessions: make([]lease.Heartbeat, lease.MaxRenewMany+1)})
}

// Before the leader proposes a batched heartbeat, it looks up each session's slot in the session table. By the time the command
// is applied, a session may be closed, or its slot may belong to a different session.
func TestBatchedHeartbeatValidatesItsSessionsAgainWhenApplied(t *testing.T) {
	w := newWorld(t, feature("cad", 9))
	many := lease.RenewMany{}
	for n := byte(1); n <= 5; n++ {
		w.must(checkout(n, "cad", 1))
		many.Sessions = append(many.Sessions, heartbeatOf(session(n)))
	}
	at, ok := w.Locate(many)
	w.equal("all were found", ok, true)

	again := session(3)
	again.Incarnation = 2
	for range 6 { // sessions 2 and 4 are silent, so their leases expire and the sessions are removed
		w.wait(100 * time.Second)
		w.must(lease.Renew{Session: session(1)})
		w.must(lease.Renew{Session: again})
		w.must(lease.Renew{Session: session(5)})
		w.expireDue()
	}
	was := w.must(checkout(8, "cad", 1)).Leases[0].Rev // the new session 8 reuses the table slot of the removed session 2
	w.must(lease.CheckIn{Session: session(5), Close: true})

	r := w.must(at).Renewed
	for i, want := range []lease.Reason{"", lease.SessionUnknown, lease.Fenced, lease.SessionUnknown, lease.SessionUnknown} {
		w.equal("reason", r[i].Reason, want)
	}
	before, _ := w.Locate(lease.RenewMany{Sessions: []lease.Heartbeat{heartbeatOf(session(8))}})
	w.equal("another session has the slot", before.Sessions[0].Slot, at.Sessions[1].Slot)
	w.equal("revision of the slot's new session, which the batch must not renew", w.must(lease.Renew{Session: session(8)}).Leases[0].Rev, was+1)
	named := w.Named(at).Sessions
	w.equal("Named result for a live session", named[0], many.Sessions[0])
	w.equal("Named result for a removed session", named[1], lease.Heartbeat{})
	_, ok = w.Locate(many)
	w.equal("all are found", ok, false)
	w.mustRefuse(lease.Invalid, lease.RenewAt{Sessions: make([]lease.SessionAt, lease.MaxRenewMany+1)})
}

// For each session, the response to a batched heartbeat has a checksum of the session's leases. From the checksum, a client
// detects that the ledger has lost one of the client's leases, for example in a restore, or has an additional lease.
func TestRenewManyReturnsAChecksumOfTheHeldLeases(t *testing.T) {
	w := newWorld(t, feature("cad", 9), feature("mesh", 9))
	w.must(checkout(1, "cad", 1))
	w.must(checkout(2, "cad", 1))
	short := func() uint64 {
		return w.must(lease.RenewMany{Sessions: []lease.Heartbeat{heartbeatOf(session(1))}}).Renewed[0].HeldSum
	}
	whole := func() uint64 {
		return lease.SumRefs(func(yield func(lease.Ref) bool) {
			for _, l := range w.must(lease.Renew{Session: session(1)}).Leases {
				if !yield(l.Ref) {
					return
				}
			}
		})
	}
	one := short()
	w.equal("checksum of one lease", one, whole())
	granted := w.must(checkout(1, "mesh", 1)).Leases
	two := short()
	w.equal("checksum of two leases", two, whole())
	w.must(lease.CheckIn{Session: session(1), Refs: []lease.Ref{granted[0].Ref}})
	w.equal("checksum after a check-in", short(), one)
	w.must(checkout(1, "mesh", 1))
	w.equal("two different leases have a different checksum", short() != two && short() == whole(), true)
}

// A heartbeat in a batch has the same effect on the ledger as a single heartbeat.
func TestRenewManyExtendsLeasesLikeRenew(t *testing.T) {
	ends := func(renew func(w *world)) (at []time.Duration) {
		w := newWorld(t, feature("cad", 9))
		for i := range 3 {
			w.must(checkout(byte(i+1), "cad", 1))
		}
		w.wait(100 * time.Second)
		renew(w)
		for range 400 {
			w.wait(time.Second)
			w.expireDue()
			if n := w.used("cad"); n < 3-len(at) {
				at = append(at, time.Duration(w.Now()))
			}
		}
		return at
	}
	alone := ends(func(w *world) {
		w.must(lease.Renew{Session: session(1)})
		w.must(lease.Renew{Session: session(3)})
	})
	together := ends(func(w *world) {
		w.must(lease.RenewMany{Sessions: []lease.Heartbeat{heartbeatOf(session(1)), heartbeatOf(session(3))}})
	})
	if len(alone) == 0 || len(alone) != len(together) {
		t.Fatalf("%v and %v", alone, together)
	}
	for i := range alone {
		if alone[i] != together[i] {
			t.Errorf("ended at %v by Renew and at %v by RenewMany", alone, together)
		}
	}
}

func BenchmarkRenewMany(b *testing.B) {
	const live, batch = 100_000, 1000
	ledger := ledgerWithLeases(b, live)
	cmds := make([]lease.RenewMany, live/batch)
	for i := range cmds {
		for k := range batch {
			cmds[i].Sessions = append(cmds[i].Sessions, heartbeatOf(nthSession((k*7919+i*batch)%live)))
		}
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if r := ledger.Apply(1, cmds[i%len(cmds)]); r.Renewed[0].Reason != "" {
			b.Fatal(r.Renewed[0])
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/batch, "ns/session")
}

// A restore loses the leases that were granted after the backup, and their seats can later go to other clients. A batched
// heartbeat does not list leases, so the ledger asks each client for a single heartbeat that does.
func TestBatchedHeartbeatAfterARestoreAsksForIndividualHeartbeats(t *testing.T) {
	w := newWorld(t, feature("cad", 2), feature("mesh", 1))
	w.must(checkout(1, "cad", 1))
	news := func() bool {
		return w.must(lease.RenewMany{Sessions: []lease.Heartbeat{heartbeatOf(session(1))}}).Renewed[0].News
	}
	w.equal("news before", news(), false)
	w.must(lease.Fence{})
	w.equal("news while the fence is up", news(), true)
	lost := lease.Ref{ID: 99, Token: 99} // stands for a lease that was granted after the backup was taken
	w.equal("leases reported as lost", len(w.must(lease.Renew{Session: session(1), Held: []lease.Ref{lost}}).Lost), 1)
	for range 5 {
		w.wait(time.Minute)
		news()
	}
	w.equal("news afterwards", news(), false)
}
