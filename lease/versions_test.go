package lease_test

import (
	"fmt"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Under log version 4, a job could book seats beyond its user's limit, book seats that were reserved for other users, and keep
// booked seats in a pool whose license was gone. Such bookings must still work after an upgrade.
func TestSeatsOverbookedBeforeAnUpgradeStayUsableByTheirJobs(t *testing.T) {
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
	w.must(withBooking(checkoutBy(9, "ann", "mesh", 1), "stranded"))
	newer := feature("mesh", 1)
	newer.Version = "2027.0"
	w.replaceLicense(feature("cad", 4), newer)
	w.must(lease.CheckIn{Session: session(9)})

	if err := w.SetLogVersion(lease.LatestLogVersion); err != nil {
		t.Fatal(err)
	}
	w.Ledger = w.backup()
	w.mustRefuse(lease.NoSeats, checkoutBy(10, "bob", "mesh", 1))
	w.wantQueuedAt(1, waiting(checkoutBy(10, "bob", "cad", 2)))
	for i := range byte(4) {
		w.must(withBooking(checkoutBy(1+i, "ann", "cad", 1), fmt.Sprint(i)))
	}
	for i := range byte(2) {
		w.must(lease.CancelBooking{ID: fmt.Sprint(i)})
		w.must(lease.CheckIn{Session: session(1 + i)})
	}
	w.wantHolders("cad", 3, 4, 10)
}
