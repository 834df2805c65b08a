package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestRenewExtendsAllLeasesOfASession(t *testing.T) {
	lan := feature("mesh", 1)
	lan.Profile = lease.Profiles["lan"]
	w := newWorld(t, feature("cad", 1), lan)
	w.must(withItem(checkout(1, "cad", 1), "mesh", 1))
	w.wait(20 * time.Second)
	r := w.must(lease.Renew{Session: session(1)})
	w.equal("leases", len(r.Leases), 2)
	w.equal("cad", r.Leases[0].Remaining, 120*time.Second)
	w.equal("mesh", r.Leases[1].Remaining, 30*time.Second)
	w.equal("heartbeat", r.Session.Heartbeat, 10*time.Second) // the interval is a third of the session's shortest TTL
	w.must(lease.CheckIn{Session: session(1), Refs: []lease.Ref{r.Leases[1].Ref}})
	w.equal("heartbeat", w.must(lease.Renew{Session: session(1)}).Session.Heartbeat, 40*time.Second)
}

func TestLostLeaseIsReportedUntilTheClientStopsListingIt(t *testing.T) {
	w := newWorld(t, feature("cad", 2))
	a := w.must(checkout(1, "cad", 1)).Leases[0].Ref
	w.must(lease.Kill{Refs: []lease.Ref{a}})
	told := lease.Lost{Ref: a, Feature: "cad", Reason: lease.ReleasedByAdmin}
	for _, c := range []struct {
		held []lease.Ref
		want []lease.Lost
	}{
		{nil, []lease.Lost{told}},
		{[]lease.Ref{a}, []lease.Lost{told}}, // the loss is reported again, because the previous response may not have arrived
		{[]lease.Ref{a}, []lease.Lost{told}},
		{nil, nil},
		// The ledger has forgotten why lease a was lost, so it reports the loss without a feature or reason.
		{[]lease.Ref{a}, []lease.Lost{{Ref: a}}},
		{[]lease.Ref{{ID: 77, Token: 1}}, []lease.Lost{{Ref: lease.Ref{ID: 77, Token: 1}}}}, // this lease never existed
	} {
		r := w.must(lease.Renew{Session: session(1), Held: c.held})
		if len(r.Lost) != len(c.want) || len(r.Lost) > 0 && r.Lost[0] != c.want[0] {
			t.Fatalf("held %v: got lost leases %+v, want %+v", c.held, r.Lost, c.want)
		}
	}
}

func TestLeaseWithAWrongFencingTokenIsReportedAsLost(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	a := w.must(checkout(1, "cad", 1)).Leases[0].Ref
	forged := lease.Ref{ID: a.ID, Token: a.Token + 1}
	r := w.must(lease.Renew{Session: session(1), Held: []lease.Ref{forged}})
	if len(r.Leases) != 1 || len(r.Lost) != 1 || r.Lost[0].Ref != forged {
		t.Fatalf("%+v", r)
	}
}

func TestRenewReportsABoundedNumberOfLostLeases(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	var last lease.Ref
	for range lease.MaxLost + 10 {
		last = w.must(checkout(1, "cad", 1)).Leases[0].Ref
		w.must(lease.Kill{Refs: []lease.Ref{last}})
	}
	r := w.must(lease.Renew{Session: session(1)})
	if len(r.Lost) != lease.MaxLost || r.Lost[lease.MaxLost-1].Ref != last {
		t.Fatalf("%d leases are reported as lost", len(r.Lost))
	}
	w.mustRefuse(lease.Invalid, lease.Renew{Session: session(1), Held: make([]lease.Ref, lease.MaxLeasesPerSession+lease.MaxLost+1)})
}

func TestRenewOfAnUnknownSessionIsRefused(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.mustRefuse(lease.SessionUnknown, lease.Renew{Session: session(1)})
}

func TestLedgerDetectsHeartbeatsForLeasesThatAreAboutToExpire(t *testing.T) {
	w := newWorld(t, feature("cad", 9))
	w.must(checkout(1, "cad", 1))
	w.wait(time.Minute)
	w.must(checkout(2, "cad", 1))
	w.wait(time.Minute - time.Second) // the first lease has one second of its TTL left

	both := lease.RenewMany{Sessions: []lease.Heartbeat{heartbeatOf(session(2)), heartbeatOf(session(1))}}
	located, _ := w.Locate(both)
	for _, cmd := range []lease.Command{lease.Renew{Session: session(1)}, both, located} {
		w.equal("due within a second", w.RenewsWithin(cmd, time.Second), true)
		w.equal("due within half a second", w.RenewsWithin(cmd, time.Second/2), false)
	}
	w.equal("a later lease is due", w.RenewsWithin(lease.Renew{Session: session(2)}, time.Second), false)
	w.equal("an unknown session is due", w.RenewsWithin(lease.Renew{Session: session(3)}, time.Hour), false)
	w.wait(time.Minute)
	w.equal("due in the grace period", w.RenewsWithin(lease.Renew{Session: session(1)}, 0), true)
}
