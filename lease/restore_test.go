package lease_test

import (
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Each grant of a seat has a higher fencing token than the previous grant, even within one log entry, after the license is
// reinstalled, or after a restore. The cluster simulator checks this rule as invariant L3.
func TestFencingTokensGrowPerSeat(t *testing.T) {
	var last lease.Token
	w := newWorld(t, shared("cad", 1, 4))
	grant := func(what string) {
		t.Helper()
		r := w.Apply(w.index, checkout(1, "cad", 1)) // reuses the index of the last command, as commands in one log entry do
		if r.Refusal != nil {
			t.Fatalf("%s: %v", what, r.Refusal)
		}
		if l := r.Leases[0]; l.Seats[0] != 1 || l.Token <= last {
			t.Fatalf("%s: seat %d, token %d after %d", what, l.Seats[0], l.Token, last)
		} else {
			last = l.Token
		}
		w.Apply(w.index, lease.CheckIn{Session: session(1)})
	}
	grant("first")
	for range 5 {
		grant("again in one batch")
	}
	w.must(lease.RemoveLicense{Tenant: "default", ID: "L-1"})
	w.must(lease.InstallLicense{License: license("L-1", shared("cad", 1, 4))})
	w.index = 1 // the log index starts over, as it does after a restore into a new Raft log
	grant("pool dropped and made again")
	for range 3 {
		w.must(lease.Fence{})
		w.wait(time.Hour)
		w.index = 1
		grant("fenced")
	}
}

// The cluster is lost, and its week-old backup is restored into a new one. The restored ledger uses the new cluster's
// date, so the backup's license has expired.
func TestRestoreIntoANewClusterUsesTheCurrentDateInsteadOfTheBackupDate(t *testing.T) {
	w := expiring(t)
	today := startDate + ms(7*day)
	fresh := lease.NewLedger()
	fresh.Advance(0, today)
	w.Resume(fresh, false)
	w.equal("date after the restore", w.Calendar(), today)
	for range 10 {
		today += ms(time.Minute)
		w.Advance(w.Now().Add(time.Minute), today)
		w.equal("date", w.Calendar(), today)
	}
	w.equal("alarms", len(w.Alarms("")), 0)
	w.mustRefuse(lease.LicenseExpired, checkout(1, "cad", 1))
}

// A cluster with a borrowed seat restores another cluster's backup, which has no key for signing borrow tokens. The cluster
// keeps its old key to verify the existing borrow token, but cannot sign new tokens with that key.
func TestOldSigningKeyOnlyVerifiesBorrowTokensAfterARestoreFromAnotherCluster(t *testing.T) {
	here, backup := newBorrowWorld(t), newWorld(t, borrowable("cad", 2, 168))
	here.must(borrow(1, "cad", 24*time.Hour))
	backup.Resume(here.Ledger, false)
	backup.wait(time.Hour)
	backup.equal("keys by which tokens are verified", len(backup.BorrowKeys()), 1)
	backup.mustRefuse(lease.Invalid, borrow(2, "cad", time.Hour))
	backup.must(lease.RotateBorrowKey{Kid: "new", Public: [32]byte{2}, Seed: [32]byte{2}, IfNone: true})
	backup.equal("signed by", backup.must(borrow(2, "cad", time.Hour)).Lent.Kid, "new")
	backup.equal("keys after the rotation", len(backup.BorrowKeys()), 2)
}

// The seat lingers when the backup is restored, and the smaller license of the backup has no room for it.
func TestRestoreReportsTheEndOfALingeringExcessLeaseOnce(t *testing.T) {
	w := newWorld(t, feature("cad", 2))
	w.policy(lease.Rule{Kind: lease.RuleLinger, Feature: "cad", Time: time.Hour})
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.must(checkoutBy(2, "bob", "cad", 1))
	w.replaceLicense(feature("cad", 1))
	backup := w.backup()
	w.replaceLicense(feature("cad", 2))
	w.must(lease.CheckIn{Session: session(2)})
	replaced := w.Ledger
	replaced.TakeEvents()
	backup.Resume(replaced, true)

	var reasons []lease.Release
	for _, e := range slices.Concat(replaced.TakeEvents(), backup.TakeEvents()) {
		if e.Kind == lease.Ended {
			reasons = append(reasons, e.Release)
		}
	}
	w.equalText("reasons of the Ended events", reasons, []lease.Release{lease.ReleasedLingerOver})
}
