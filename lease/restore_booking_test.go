package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// restoreBackup restores a backup to the cluster that saved it.
func (w *world) restoreBackup(backup *lease.Ledger) {
	w.t.Helper()
	backup.Resume(w.Ledger, true)
	w.Ledger = backup
	w.equal("error after the restore", w.Check(), error(nil))
	w.must(lease.LiftFence{})
}

func TestRestoreDoesNotUndoAReductionOfTheSeatsBookedForAJob(t *testing.T) {
	w := newWorld(t, feature("cad", 8))
	w.must(booking("big", lease.Item{Feature: "cad", Count: 8}))
	w.must(withBooking(checkout(1, "cad", 1), "big"))
	backup := w.backup()
	w.must(lease.HoldBooking{MakeBooking: booking("big", lease.Item{Feature: "cad", Count: 2}), Shrink: true})
	w.must(booking("next", lease.Item{Feature: "cad", Count: 6}))
	w.restoreBackup(backup)

	big := w.ListBookings("", 1)[0].Lines[0]
	w.equal("booked and used", [2]int{big.Count, big.Used}, [2]int{2, 1})
	w.mustRefuse(lease.NoSeats, withBooking(checkout(2, "cad", 2), "big"))
	w.must(withBooking(checkout(3, "cad", 6), "next"))
}

func TestRestoreDoesNotUndoTheMoveOfBookedSeatsToAnotherPool(t *testing.T) {
	newer := feature("cad", 2)
	newer.Version = "2027.0"
	w := newWorld(t, feature("cad", 2), newer)
	w.must(booking("moved", lease.Item{Feature: "cad", Count: 2}))
	backup := w.backup()
	w.replaceLicense(feature("cad", 1), newer)
	w.equal("version after the license change", w.ListBookings("", 1)[0].Lines[0].Version, "2027.0")
	w.restoreBackup(backup)
	w.equal("version after the restore", w.ListBookings("", 1)[0].Lines[0].Version, "2027.0")
}

func TestRestoreKeepsTheTimeAtWhichAJobLastUsedItsBookedSeats(t *testing.T) {
	w := newWorld(t, feature("cad", 2))
	w.must(jobBooking("job", annsJob, 1))
	backup := w.backup()
	w.wait(lease.UnusedBookingLimit)
	w.must(withBooking(checkout(1, "cad", 1), "job"))
	w.must(lease.CheckIn{Session: session(1)})
	w.restoreBackup(backup)
	w.equal("alarm", w.hasAlarm(lease.AlarmBookingUnused), false)
}

func TestRestoreDropsASessionWhoseIDWasReusedAfterTheBackup(t *testing.T) {
	for _, closes := range []bool{true, false} {
		w := newWorld(t, feature("cad", 2))
		w.must(numbered(checkoutBy(1, "ann", "cad", 1), 1))
		w.must(lease.CheckIn{Session: numberedSession(1, 2), Close: closes})
		backup := w.backup()
		w.wait(time.Hour)
		w.expireDue()
		again := numbered(checkoutBy(1, "bob", "cad", 1), 1)
		w.must(again)
		w.restoreBackup(backup)

		// Bob opened a new session with ID 1 after the backup was taken, so the restored ledger does not know that session.
		w.mustRefuse(lease.SessionUnknown, lease.Renew{Session: session(1)})
		w.equal("user", w.must(again).Leases[0].Principal.User, "bob")
	}
}
