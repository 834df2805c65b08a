package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func (w *world) backup() *lease.Ledger {
	w.t.Helper()
	b, err := reloaded(w.Ledger)
	if err != nil {
		w.t.Fatal(err)
	}
	return b
}

// restore replaces the ledger with a backup. sameCluster says whether the backup comes from the ledger's own cluster.
func (w *world) restore(backup *lease.Ledger, sameCluster bool) {
	backup.Resume(w.Ledger, sameCluster)
	w.Ledger = backup
	w.must(lease.Tick{})
}

func (w *world) wantFence(want time.Duration, feature string) {
	w.t.Helper()
	r := w.do(checkout(99, feature, 1)).Refusal
	if r == nil || r.Reason != lease.Overloaded || r.RetryAfter != want {
		w.t.Fatalf("checkout of %s: got %+v, want a fence of %v", feature, r, want)
	}
}

func withLeaseTime(e lease.Entitlement, total time.Duration) lease.Entitlement {
	e.Profile = lease.Profile{Lifespan: total / 2, Grace: total / 2}
	return e
}

func TestRestoreDoesNotBlockCheckoutsLongerBecauseAnotherTenantHasALongTTL(t *testing.T) {
	for _, sameCluster := range []bool{true, false} {
		w := newWorld(t, feature("cad", 1))
		backup := w.backup()
		w.must(lease.ApplyPolicy{Policy: lease.Policy{Tenant: "lab", Rules: []lease.Rule{{Kind: lease.RuleProfile, Time: day, Grace: day}}}})
		w.restore(backup, sameCluster)
		w.wantFence(4*time.Minute, "cad")
		w.wait(4 * time.Minute)
		w.must(checkout(1, "cad", 1))
	}
}

func TestRestoreBlocksCheckoutsForTheTTLAndGracePeriodOfEachFeature(t *testing.T) {
	w := newWorld(t, withLeaseTime(feature("cad", 1), 30*time.Second), withLeaseTime(feature("slow", 1), time.Hour), feature("ruled", 1),
		feature("units", 10), withLeaseTime(tokenPriced("render", 5), 20*time.Minute), tokenPriced("mesh", 5))
	backup := w.backup()
	w.policy(lease.Rule{Kind: lease.RuleProfile, Feature: "ruled", Who: user("ann"), Time: 2 * time.Hour})
	w.restore(backup, true)
	w.wantFence(30*time.Second, "cad")
	w.wait(5 * time.Minute)
	w.must(checkout(1, "cad", 1))
	w.wantFence(55*time.Minute, "slow")
	w.wantFence(115*time.Minute, "ruled")
	// The backup may lack leases of render, which spend the same license tokens as mesh. Checkouts of mesh are therefore
	// refused until those leases must have expired.
	w.wantFence(15*time.Minute, "mesh")
}

func TestRestoreOfAForeignBackupAlsoBlocksCheckoutsOfNewlyInstalledLicenses(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.wait(time.Hour)
	w.restore(w.backup(), false)
	w.wait(time.Minute)
	w.must(lease.InstallLicense{License: license("L-2", withLeaseTime(feature("quick", 1), 30*time.Second), withLeaseTime(feature("slow", 1), time.Hour))})
	w.wantFence(3*time.Minute, "quick")
	w.wantFence(59*time.Minute, "slow")
	w.wait(3 * time.Minute)
	w.must(checkout(1, "cad", 1))
}

func TestRestoreKeepsSeatsThatWereBookedForJobsOrBorrowedSinceTheBackup(t *testing.T) {
	w := newBorrowWorld(t, borrowable("cad", 6, 168))
	w.must(bookingFor("ann", "finished", "cad", 2))
	backup := w.backup()
	w.must(lease.CancelBooking{ID: "finished"})
	w.must(bookingFor("ann", "running", "cad", 2))
	lent := w.must(borrow(1, "cad", day)).Leases[0]
	w.restore(backup, true)

	if list := w.ListBookings("", 10); len(list) != 1 || list[0].ID != "running" {
		t.Fatalf("bookings after the restore: %+v", list)
	}
	w.equal("renewed lease", w.must(lease.RenewBorrow{Ref: lent.Ref, For: 2 * day}).Leases[0].Ref, lent.Ref)
	w.must(lease.ReturnEarly{Ref: lent.Ref})
	w.wait(4 * time.Minute)
	w.must(checkout(2, "cad", 4))
	w.must(withBooking(checkoutBy(3, "ann", "cad", 2), "running"))
}

func TestAllowingCheckoutsEarlyAfterARestoreRaisesAnAlarm(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("units", 5), withLeaseTime(tokenPriced("render", 5), time.Hour))
	w.mustRefuse(lease.Invalid, lease.LiftFence{})
	w.restore(w.backup(), false)
	w.mustRefuse(lease.Invalid, lease.LiftFence{Tenant: "lab"})

	w.must(lease.LiftFence{Feature: "render", By: "root"})
	w.must(checkout(1, "render", 1))
	w.wantFence(4*time.Minute, "cad")
	w.must(lease.LiftFence{By: "root"})
	w.must(checkout(2, "cad", 1))
	w.equal("alarm of the fence", w.hasAlarm(lease.AlarmRestored), false)

	w.Ledger = w.backup()
	w.wait(59 * time.Minute)
	w.equal("alarm", w.hasAlarm(lease.AlarmFenceLifted), true)
	w.wait(time.Minute)
	w.equal("alarm after the fence would have ended", w.hasAlarm(lease.AlarmFenceLifted), false)
}

func TestFeatureShowsNoFreeSeatsWhileARestoreBlocksTheTokensThatPayForIt(t *testing.T) {
	w := newWorld(t, withLeaseTime(feature("units", 10), time.Hour), withLeaseTime(tokenPriced("render", 5), 30*time.Second))
	w.restore(w.backup(), true)
	w.wantFence(time.Hour, "render")
	w.wait(time.Minute)
	for _, p := range w.Pools("") {
		w.equal("free seats of "+p.Feature, p.Free, 0)
	}
}

// After a restore, checkouts are refused until all leases that the backup lacks must have expired. Renewals continue. The
// cluster simulator also checks this rule (invariant D1).
func TestRestoreBlocksCheckoutsUntilLeasesMissingFromTheBackupHaveExpired(t *testing.T) {
	wan := feature("cad", 2)
	wan.Profile = lease.Profiles["wan"]
	w := newWorld(t, wan)
	a := w.must(checkout(1, "cad", 1)).Leases[0]
	w.must(lease.Fence{})
	span := wan.Profile.Lifespan + wan.Profile.Grace
	for range 10 {
		r := w.do(checkout(2, "cad", 1))
		if r.Refusal == nil || r.Refusal.Reason != lease.Overloaded || r.Refusal.Final || r.Refusal.RetryAfter != span {
			t.Fatalf("%+v", r.Refusal)
		}
		w.equal("alarms", len(w.Alarms("")), 1)
		w.must(lease.Renew{Session: session(1)})
		w.wait(time.Minute)
		span -= time.Minute
	}
	if b := w.must(checkout(2, "cad", 1)).Leases[0]; b.Token <= a.Token+1<<32-1 {
		t.Fatalf("token %d after the fence, %d before", b.Token, a.Token)
	}
	w.equal("alarms", len(w.Alarms("")), 0)
}

func TestRestartedProgramCannotResumeALeaseRightAfterARestoreThatLostState(t *testing.T) {
	restarted := session(1)
	restarted.Incarnation++
	for name, known := range map[string]bool{"the later state is lost": false, "the later state is known": true} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, feature("cad", 1))
			w.must(checkout(1, "cad", 1))
			backup, err := reloaded(w.Ledger)
			if err != nil {
				t.Fatal(err)
			}
			backup.Resume(w.Ledger, known)
			w.Ledger = backup
			if !known {
				w.mustRefuse(lease.SessionUnknown, lease.Renew{Session: restarted})
				for w.FenceLeft("") > 0 { // while the restore blocks checkouts, the running program keeps its seat by renewing
					w.wait(time.Minute)
					w.must(lease.Renew{Session: session(1)})
				}
			}
			w.equal("adopted leases", len(w.must(lease.Renew{Session: restarted}).Leases), 1)
		})
	}
}
