package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestLeaseExpiresAfterItsTTLAndGracePeriod(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	p := lease.DefaultProfile
	w.must(checkout(1, "cad", 1))
	w.wait(p.Lifespan - 1)
	if s := w.must(lease.Renew{Session: session(1)}).Leases[0].State; s != lease.Active {
		t.Fatalf("state %v", s)
	}
	w.wait(p.Lifespan)
	l, _ := w.Leases(lease.Filter{}, 0, 10)
	if l[0].State != lease.Expiring || l[0].Remaining != 0 || w.expireDue() != 0 {
		t.Fatalf("one heartbeat missed: %+v", l[0])
	}
	if s := w.must(lease.Renew{Session: session(1)}).Leases[0].State; s != lease.Active {
		t.Fatal("a heartbeat in grace did not make it active again")
	}
	w.wait(p.Lifespan + p.Grace - 1)
	if n := w.expireDue(); n != 0 {
		t.Fatal("reclaimed before its grace was over")
	}
	w.wait(1)
	if n := w.expireDue(); n != 1 || w.used("cad") != 0 {
		t.Fatalf("%d reclaimed, %d in use", n, w.used("cad"))
	}
	if n := w.expireDue(); n != 1 {
		t.Fatal("the session without leases was not forgotten")
	}
	w.mustRefuse(lease.SessionUnknown, lease.Renew{Session: session(1)})
}

func TestExpiredLeasesAreReclaimedBeforeACheckoutIsDenied(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	w.wait(lease.DefaultProfile.Lifespan + lease.DefaultProfile.Grace)
	w.must(checkout(2, "cad", 1))
	if r := w.must(lease.Renew{Session: session(1)}); len(r.Leases) != 0 || len(r.Lost) != 1 || r.Lost[0].Reason != lease.ReleasedMissedHeartbeat {
		t.Fatalf("the old holder is told %+v", r)
	}
}

func TestExpireCommandIsRefusedIfTheLeaseChangedAfterItWasProposed(t *testing.T) {
	setup := func() (*world, lease.Expire) {
		w := newWorld(t, feature("cad", 1))
		w.must(checkout(1, "cad", 1))
		w.wait(lease.DefaultProfile.Lifespan + lease.DefaultProfile.Grace)
		return w, w.Due(1)[0].(lease.Expire)
	}
	w, e := setup()
	w.must(lease.Renew{Session: session(1)})
	w.mustRefuse(lease.Fenced, e) // the heartbeat was applied before the Expire command e
	w, e = setup()
	e.Token++
	w.mustRefuse(lease.Fenced, e)
	w, e = setup()
	e.Rev--
	w.mustRefuse(lease.Fenced, e)
	w, e = setup()
	w.must(e)
	w.must(checkout(2, "cad", 1))
	w.mustRefuse(lease.Fenced, e) // e would expire the seat's previous lease, which has already ended
}

func TestCheckoutReclaimsAnExpiredLeaseToJoinAFullySharedSeat(t *testing.T) {
	w := newWorld(t)
	// Only at log version 1 is a session refused if its user's seat is already shared by the maximum number of sessions.
	if err := w.SetLogVersion(1); err != nil {
		t.Fatal(err)
	}
	w.must(lease.InstallLicense{License: license("L-1", shared("cad", 5, 2))})
	for n := byte(1); n <= 2; n++ {
		w.must(asUser(checkout(n, "cad", 1), "ann", "ws1"))
	}
	w.wait(lease.DefaultProfile.Lifespan)
	w.must(lease.Renew{Session: session(2)})
	w.mustRefuse(lease.SessionsExceeded, asUser(checkout(3, "cad", 1), "ann", "ws1"))
	w.wait(lease.DefaultProfile.Grace)
	w.must(asUser(checkout(3, "cad", 1), "ann", "ws1"))
	w.equal("seats", w.used("cad"), 1)
}

// The lease that expired first is reclaimed first, and no more leases are reclaimed than the request needs.
func TestCheckoutReclaimsOnlyTheOldestExpiredLease(t *testing.T) {
	w := newWorld(t, feature("cad", 2))
	w.must(checkout(1, "cad", 1))
	w.wait(time.Second)
	w.must(checkout(2, "cad", 1))
	w.wait(time.Hour)
	w.must(checkout(3, "cad", 1))
	w.equal("lost by the first", len(w.must(lease.Renew{Session: session(1)}).Lost), 1)
	w.equal("held by the second", len(w.must(lease.Renew{Session: session(2)}).Leases), 1)
}

// A checkout also counts as a heartbeat. It renews the session's expired leases in other pools if they have not been
// reclaimed yet, as a heartbeat would if it came before the Expire command in the log.
func TestCheckoutRenewsExpiredLeasesThatTheSessionStillHoldsInOtherPools(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("mesh", 1))
	w.must(checkout(1, "cad", 1))
	w.must(checkout(2, "mesh", 1))
	w.wait(time.Hour)
	r := w.must(checkout(1, "mesh", 1))
	w.equal("leases", len(r.Leases), 1)
	r = w.must(lease.Renew{Session: session(1)})
	w.equal("lost", len(r.Lost), 0)
	w.equal("held", len(r.Leases), 2)
	w.equal("lost by the other", len(w.must(lease.Renew{Session: session(2)}).Lost), 1)
}

func TestLeaseExpiresAfterTheTTLAndGracePeriodOfItsTimingProfile(t *testing.T) {
	for name, p := range lease.Profiles {
		e := feature("cad", 1)
		e.Profile = p
		w := newWorld(t, e)
		r := w.must(checkout(1, "cad", 1))
		w.equal(name+" remaining", r.Leases[0].Remaining, p.Lifespan)
		w.equal(name+" heartbeat", r.Session.Heartbeat, p.Lifespan/lease.HeartbeatFraction)
		w.wait(p.Lifespan + p.Grace - 1)
		w.equal(name+" due early", w.expireDue(), 0)
		w.wait(1)
		if _, ok := w.Verify(r.Leases[0].Ref); ok {
			t.Fatalf("%s: a lease past its grace was verified", name)
		}
		w.expireDue()
		w.equal(name+" in use", w.used("cad"), 0)
	}
}

func TestExpiryInLimitedBatchesEventuallyRemovesAllExpiredLeasesAndSessions(t *testing.T) {
	w := newWorld(t, feature("cad", 20))
	for n := range byte(20) {
		w.must(checkout(n+1, "cad", 1))
	}
	w.wait(time.Hour)
	rounds := 0
	for ; len(w.Due(7)) > 0; rounds++ {
		w.equal("bounded", len(w.Due(7)) <= 7, true)
		for _, c := range w.Due(7) {
			w.must(c)
		}
	}
	w.equal("rounds", rounds, 6) // each round expires up to 7: three rounds for 20 leases, then three for 20 sessions
	sessions, leases := w.Counts()
	w.equal("left", sessions+leases, 0)
}

// A heartbeat does not extend a borrowed or lingering lease. The lease's Expire command therefore succeeds even if a
// heartbeat precedes the command in the log.
func TestHeartbeatDoesNotPreventExpiryOfABorrowedOrLingeringLease(t *testing.T) {
	expire := func(w *world) {
		t.Helper()
		due := w.Due(10)
		w.equal("due", len(due), 1)
		w.must(lease.Renew{Session: session(2)})
		w.must(due[0])
	}
	w := newBorrowWorld(t, borrowable("cad", 1, 24))
	w.must(borrow(2, "cad", 10*time.Second))
	w.wait(10 * time.Second)
	expire(w)

	w = newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{timeRule(lease.RuleLinger, "cad", lease.Subject{}, 10*time.Second)}}, feature("cad", 1))
	w.must(checkout(2, "cad", 1))
	w.must(lease.CheckIn{Session: session(2)})
	w.wait(10 * time.Second)
	expire(w)

	// A heartbeat does extend a lease that was just granted from the queue, so the command to expire that lease is refused.
	w = newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 1)))
	w.wait(30 * time.Second)
	w.must(lease.CheckIn{Session: session(1)})
	w.wait(lease.DefaultProfile.Lifespan)
	due := w.Due(10)
	w.equal("due", len(due), 1)
	w.must(lease.Renew{Session: session(2)})
	w.mustRefuse(lease.Fenced, due[0])
	w.wantHolders("cad", 2)
}
