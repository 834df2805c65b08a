package lease_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestAnOperatorCancelsAWaiter(t *testing.T) {
	w := newWorld(t, feature("cad", 2))
	w.must(checkout(1, "cad", 1))
	large := waiting(checkout(2, "cad", 2))
	place := w.queued(1, numbered(large, 1))
	w.queued(2, waiting(checkout(3, "cad", 1)))

	w.refused(lease.Invalid, lease.CancelWaiter{Tenant: "lab", Handle: place.Handle})
	w.must(lease.CancelWaiter{Handle: place.Handle})
	w.hold("cad", 1, 3)
	w.waits()
	w.refused(lease.Invalid, lease.CancelWaiter{Handle: place.Handle})

	// Its client waits with unnumbered requests and then asks with a number. It may queue again later.
	w.Ledger = w.backup()
	for _, seq := range []uint64{0, 0, 2, 2} {
		if r := w.do(numbered(large, seq)).Refusal; r == nil || r.Reason != lease.NoSeats || !r.Final {
			t.Fatalf("request %d: got %+v, want a final refusal", seq, r)
		}
	}
	w.queued(1, numbered(large, 3))
}

func TestLiftingAFenceRaisesAnAlarm(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("units", 5), withLeaseTime(tokenPriced("render", 5), time.Hour))
	w.refused(lease.Invalid, lease.LiftFence{})
	w.restore(w.backup(), false)
	w.refused(lease.Invalid, lease.LiftFence{Tenant: "lab"})

	w.must(lease.LiftFence{Feature: "render", By: "root"})
	w.must(checkout(1, "render", 1))
	w.fencedFor(4*time.Minute, "cad")
	w.must(lease.LiftFence{By: "root"})
	w.must(checkout(2, "cad", 1))
	w.equal("alarm of the fence", w.hasAlarm(lease.AlarmRestored), false)

	w.Ledger = w.backup()
	w.wait(59 * time.Minute)
	w.equal("alarm", w.hasAlarm(lease.AlarmFenceLifted), true)
	w.wait(time.Minute)
	w.equal("alarm after the fence would have ended", w.hasAlarm(lease.AlarmFenceLifted), false)
}

func TestALicenseBoundsTheLeaseTimeOfAPolicy(t *testing.T) {
	cad := withLeaseTime(feature("cad", 1), 30*time.Second)
	cad.MaxLeaseTime = 20 * time.Second
	w := newWorld(t)
	w.refused(lease.Invalid, lease.InstallLicense{Licence: license("L-1", cad)})
	cad.MaxLeaseTime = time.Minute
	w.replaceLicense(cad)
	w.policy(lease.Rule{Kind: lease.RuleProfile, Time: 40 * time.Second, Grace: day})
	l := w.must(checkout(1, "cad", 1)).Leases[0]
	w.equal("TTL", l.Remaining, 40*time.Second)
	w.equal("grace period", l.Grace, 20*time.Second)
}

func TestALicenseForbidsReclaimingABorrowedSeat(t *testing.T) {
	cad := lendable("cad", 1, 168)
	cad.NoBorrowReclaim = true
	w := lendingWorld(t, cad)
	lent := w.must(borrow(1, "cad", day)).Leases[0]
	w.refused(lease.Forbidden, lease.RevokeBorrow{ID: lent.ID, AtOnce: true})
	w.must(lease.RevokeBorrow{ID: lent.ID})
	w.refused(lease.NoSeats, checkout(2, "cad", 1))
}

// Log version 4 let bookings exceed caps and other users' reservations, and left them in pools without a
// license.
func TestOverbookedStateDrainsAfterAnUpgrade(t *testing.T) {
	w := newWorld(t)
	if err := w.SetLogVersion(4); err != nil {
		t.Fatal(err)
	}
	w.replaceLicense(feature("cad", 4), feature("mesh", 1))
	w.policy(rule(lease.RuleReserve, "cad", user("ann"), 1), rule(lease.RuleReserve, "cad", user("bob"), 2), rule(lease.RuleMax, "cad", user("ann"), 2))
	for i := range 4 {
		w.must(bookingFor("ann", fmt.Sprint(i), "cad", 1))
	}
	w.must(bookingFor("ann", "stranded", "mesh", 1))
	w.must(withBooking(by(9, "ann", "mesh", 1), "stranded"))
	newer := feature("mesh", 1)
	newer.Version = "2027.0"
	w.replaceLicense(feature("cad", 4), newer)
	w.must(lease.CheckIn{Session: session(9)})

	if err := w.SetLogVersion(lease.LatestLogVersion); err != nil {
		t.Fatal(err)
	}
	w.Ledger = w.backup()
	w.refused(lease.NoSeats, by(10, "bob", "mesh", 1))
	w.queued(1, waiting(by(10, "bob", "cad", 2)))
	for i := range byte(4) {
		w.must(withBooking(by(1+i, "ann", "cad", 1), fmt.Sprint(i)))
	}
	for i := range byte(2) {
		w.must(lease.CancelBooking{ID: fmt.Sprint(i)})
		w.must(lease.CheckIn{Session: session(1 + i)})
	}
	w.hold("cad", 3, 4, 10)
}

func TestTheTermsOfLicenseTokensBindTheFeaturesTheyPayFor(t *testing.T) {
	units := withLeaseTime(feature("units", 5), 30*time.Second)
	units.LingerMin, units.MaxLeaseTime, units.NoBorrowReclaim = 5*time.Minute, time.Minute, true
	w := lendingWorld(t, units, tokenPriced("render", 5))
	w.policy(lease.Rule{Kind: lease.RuleProfile, Feature: "render", Time: day, Grace: day})
	l := w.must(by(1, "ann", "render", 1)).Leases[0]
	w.equal("TTL plus grace period", l.Remaining+l.Grace, time.Minute)

	w.must(lease.Kill{Refs: []lease.Ref{l.Ref}})
	w.refused(lease.NoSeats, by(2, "bob", "render", 1))
	w.wait(5 * time.Minute)
	lent := w.must(borrow(3, "render", day)).Leases[0]
	w.refused(lease.Forbidden, lease.RevokeBorrow{ID: lent.ID, AtOnce: true})
}

func TestAFencedFeatureReportsTheFenceOfItsTokensAndNoFreeSeats(t *testing.T) {
	w := newWorld(t, withLeaseTime(feature("units", 10), time.Hour), withLeaseTime(tokenPriced("render", 5), 30*time.Second))
	w.restore(w.backup(), true)
	w.fencedFor(time.Hour, "render")
	w.wait(time.Minute)
	for _, p := range w.Pools("") {
		w.equal("free seats of "+p.Feature, p.Free, 0)
	}
}
