package lease

import (
	"slices"
	"testing"
	"time"
)

// A restore keeps any extension that an offline borrower received after the backup, and never ends a borrow period early.
func TestRestoreNeverShortensABorrowPeriod(t *testing.T) {
	for _, c := range []struct {
		known     bool
		was, want time.Duration // when the borrow period ends in the running ledger before the restore, and after the restore
	}{
		{true, time.Hour, time.Hour},
		{true, 2 * time.Hour, 2 * time.Hour},
		// The backup is from another cluster and has one hour of borrow time left. It is restored at minute 10, so the borrow
		// period ends at minute 70.
		{false, time.Hour, 70 * time.Minute},
		{false, 2 * time.Hour, 2 * time.Hour},
	} {
		backup := ledgerWithPin(t, Pin{Kind: PinBorrowed, End: Time(time.Hour)})
		later := ledgerWithPin(t, Pin{Kind: PinBorrowed, End: Time(time.Hour)})
		later.Advance(Time(10*time.Minute), 0)
		later.pin(1, Pin{Kind: PinBorrowed, End: Time(c.was)})
		backup.Resume(later, c.known)
		if got := backup.pinAt(1).End; got != Time(c.want) {
			t.Errorf("%+v: ends at %v", c, time.Duration(got))
		}
		mustBeConsistent(t, backup)
	}
}

// A restore keeps the seat number that a borrow token names. Otherwise, that seat could be granted to another client.
func TestRestoreDoesNotRenumberBorrowedSeats(t *testing.T) {
	ledger := func() *Ledger {
		ld := NewLedger()
		ld.Apply(1, InstallLicense{License: License{ID: "L", Vendor: "v", Tenant: "default", Entitlements: []Entitlement{
			{Feature: "cad", Version: "1", Count: 5, Serial: "1", Profile: DefaultProfile, Terms: Terms{BorrowHours: 100}},
		}}})
		ld.Apply(2, RotateBorrowKey{Kid: "k", Public: [32]byte{1}, Seed: [32]byte{2}})
		return ld
	}
	backup, later := ledger(), ledger()
	later.Apply(3, Checkout{Session: testSession(1), Principal: Principal{User: "bob", Host: "ws"}, Items: []Item{{Feature: "cad", Count: 2}}})
	lent := later.Apply(4, Borrow{Session: testSession(2), Principal: Principal{User: "ann", Host: "ws"}, Item: Item{Feature: "cad", Count: 2}, For: time.Hour}).Leases[0]
	backup.Resume(later, true)
	mustBeConsistent(t, backup)
	list, _ := backup.Leases(Filter{State: Borrowed}, 0, 10)
	if len(list) != 1 || !slices.Equal(list[0].Seats, lent.Seats) || slices.Equal(lent.Seats, []int{1, 2}) {
		t.Errorf("seats %v were borrowed, %+v is kept", lent.Seats, list)
	}
}

// A seat that is borrowed at the time of a restore is not granted to anyone else, even if the backup has no license for the
// seat or shows another holder.
func TestRestoreKeepsBorrowedSeatsEvenIfTheBackupConflictsWithThem(t *testing.T) {
	ann, bob := Principal{User: "ann", Host: "ws"}, Principal{User: "bob", Host: "ws"}
	file := InstallLicense{License: License{ID: "L", Vendor: "v", Tenant: "default", Entitlements: []Entitlement{
		{Feature: "cad", Version: "1", Count: 1, Serial: "1", Profile: DefaultProfile, Share: ShareRule{By: MaskUser, MaxSessions: 1}, Terms: Terms{BorrowHours: 5}},
		{Feature: "units", Version: "1", Count: 3, Serial: "2", Profile: DefaultProfile},
		{Feature: "cam", Version: "1", Serial: "3", Profile: DefaultProfile, Terms: Terms{Uncounted: true, BorrowHours: 5, Draw: Draw{Of: "units", Cost: 3, Per: 1}}},
	}}}
	both := []Item{{Feature: "cad", Count: 1}, {Feature: "cam", Count: 1}}
	for name, had := range map[string][]Command{
		"no license":                 nil,
		"others had the seats":       {file, Checkout{Session: testSession(9), Principal: bob, Items: both}},
		"a full share group":         {file, Checkout{Session: testSession(9), Principal: ann, Items: both}},
		"a job had booked the seats": {file, MakeBooking{ID: "job", Items: both, For: time.Hour}},
	} {
		backup, later := NewLedger(), NewLedger()
		for i, c := range had {
			if r := backup.Apply(uint64(i+1), c); r.Refusal != nil {
				t.Fatal(name, r.Refusal)
			}
		}
		later.Apply(1, file)
		later.Apply(2, RotateBorrowKey{Kid: "k", Public: [32]byte{1}, Seed: [32]byte{2}})
		for i, it := range both {
			if r := later.Apply(3, Borrow{Session: testSession(i), Principal: ann, Item: it, For: time.Hour}); r.Refusal != nil {
				t.Fatal(r.Refusal)
			}
		}
		// Restore the backup as if it came from another cluster (false), so that the backup's leases are kept.
		backup.Resume(later, false)
		mustBeConsistent(t, backup)
		if list, _ := backup.Leases(Filter{State: Quarantined}, 0, 10); len(list) != 2 {
			t.Errorf("%s: want quarantined leases of cad and cam, got %+v", name, list)
		}
		backup.Apply(9, file) // install the license again
		backup.Apply(9, CancelBooking{ID: "job"})
		backup.advanceAndExpire(30 * time.Minute) // all leases except those of the borrowed seats expire
		for _, it := range both {
			if r := backup.Apply(10, Checkout{Session: testSession(20), Principal: bob, Items: []Item{it}}); r.Refusal == nil || r.Refusal.Reason != NoSeats {
				t.Errorf("%s: the seat of %s that ann has borrowed was granted: %+v", name, it.Feature, r)
			}
		}
		mustBeConsistent(t, backup)
	}
}

// A restore empties the wait queue, so clients must repeat their requests. Each removed entry gets exactly one Dequeued event.
func TestRestoreEmitsOneDequeuedEventForEachQueueEntry(t *testing.T) {
	ledger := func() *Ledger {
		ld := ledgerWithPin(t, Pin{Kind: PinBorrowed, End: Time(time.Hour)})
		if r := ld.Apply(9, Checkout{Session: testSession(7), Items: []Item{{Feature: "cad", Count: 2}}, Wait: time.Hour}); r.Place == nil {
			t.Fatalf("%+v does not wait", r)
		}
		ld.TakeEvents()
		return ld
	}
	backup, later := ledger(), ledger()
	backup.Resume(later, true)
	ended := slices.DeleteFunc(later.TakeEvents(), func(e Event) bool { return e.Kind != Dequeued })
	if len(ended) != 1 || ended[0].Reason != Left {
		t.Errorf("Dequeued events of the replaced ledger: %+v", ended)
	}
	if slices.ContainsFunc(backup.TakeEvents(), func(e Event) bool { return e.Kind == Dequeued }) || backup.queue.n != 0 {
		t.Error("the backup's queue entry remains, or was dequeued twice")
	}
	mustBeConsistent(t, backup)
}

// A restore keeps seats in use that were borrowed after the backup, until their borrow tokens expire. If the backup is from
// another cluster, or the log version is below 5, the restore also revokes the leases of those seats.
func TestRestoreKeepsSeatsThatWereBorrowedAfterTheBackup(t *testing.T) {
	for _, share := range []ShareRule{{}, DefaultShareRule} {
		for version, known := range map[uint32]bool{4: true, LatestLogVersion: false} {
			terms := Terms{BorrowHours: 100}
			ledger := func() *Ledger {
				ld := NewLedger()
				if err := ld.SetLogVersion(version); err != nil {
					t.Fatal(err)
				}
				ld.Apply(1, InstallLicense{License: License{ID: "L", Vendor: "v", Tenant: "default", Entitlements: []Entitlement{
					{Feature: "cad", Version: "1", Count: 2, Serial: "1", Profile: DefaultProfile, Share: share, Terms: terms},
					{Feature: "units", Version: "1", Count: 9, Serial: "2", Profile: DefaultProfile},
					{Feature: "cam", Version: "1", Serial: "3", Profile: DefaultProfile, Terms: Terms{Uncounted: true, BorrowHours: 5, Draw: Draw{Of: "units", Cost: 3, Per: 1}}},
				}}})
				ld.Apply(2, RotateBorrowKey{Kid: "k", Public: [32]byte{1}, Seed: [32]byte{2}})
				return ld
			}
			backup, later := ledger(), ledger()
			ann := Principal{User: "ann", Host: "ws"}
			later.Advance(Time(time.Minute), 0)
			var refs []Ref
			for i, name := range []string{"cad", "cam"} {
				r := later.Apply(3, Borrow{Session: testSession(i), Principal: ann, Item: Item{Feature: name, Count: 1}, For: time.Hour})
				if r.Refusal != nil {
					t.Fatal(r.Refusal)
				}
				refs = append(refs, r.Leases[0].Ref)
			}
			backup.Resume(later, known)
			mustBeConsistent(t, backup)
			if events := backup.TakeEvents(); len(events) != 2 || events[0].Kind != Granted || events[1].Kind != Granted {
				t.Errorf("known %v: want a Granted event for each recreated lease, got %+v", known, events)
			}
			used := map[string]int{}
			for _, p := range backup.Pools("") {
				used[p.Feature] = p.InUse
			}
			if used["cad"] != 1 || used["units"] != 3 {
				t.Errorf("known %v: in use %v", known, used)
			}
			list, _ := backup.Leases(Filter{State: Quarantined}, 0, 10)
			if len(list) != 2 || list[0].Remaining != time.Hour || list[0].Principal != ann {
				t.Errorf("known %v: %+v", known, list)
			}
			for _, ref := range refs {
				if r := backup.Apply(9, ReturnEarly{Ref: ref}); r.Refusal == nil {
					t.Error("a lease of the old ledger was returned")
				}
			}
			if events := later.TakeEvents(); len(events) != 4 {
				t.Errorf("the old ledger emitted %d events, want the start and end of two leases", len(events))
			}
			backup.advanceAndExpire(time.Hour - 1)
			if ended := backup.advanceAndExpire(1); len(ended) != 2 || ended[0].Release != ReleasedByAdmin {
				t.Errorf("known %v: %+v ended", known, ended)
			}
			mustBeConsistent(t, backup)
		}
	}
}
