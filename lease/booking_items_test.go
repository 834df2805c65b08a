package lease_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func editionSeats(name string, count int) lease.Item {
	return lease.Item{Feature: "cad", Count: count, Accept: lease.Accept{Variant: name}}
}

// soldAs gives a license entry an edition, and a serial number of its own.
func soldAs(name string, e lease.Entitlement) lease.Entitlement {
	e.Serial = name
	return variant(name, e)
}

func twoEditions(t *testing.T, seats int) *world {
	return newWorld(t, soldAs("basic", feature("cad", seats)), soldAs("pro", feature("cad", seats)))
}

// bookedCounts lists the seat count of each item in the oldest job booking.
func (w *world) bookedCounts() string {
	var counts []int
	for _, l := range w.ListBookings("", 1)[0].Lines {
		counts = append(counts, l.Count)
	}
	return fmt.Sprint(counts)
}

func TestABookingOfTwoEditionsCanWaitAndBeExtended(t *testing.T) {
	w := twoEditions(t, 2)
	w.must(booking("earlier", editionSeats("pro", 2)))
	job := lease.HoldBooking{MakeBooking: booking("job", editionSeats("basic", 1), editionSeats("pro", 2)), Wait: time.Minute}
	w.mustRefuse(lease.InQueue, job)
	w.must(lease.CancelBooking{ID: "earlier"})
	w.equal("booked seats", w.bookedCounts(), "[1 2]")
	w.must(job)
	extended := w.must(lease.HoldBooking{MakeBooking: lease.MakeBooking{ID: "job", For: 2 * day}})
	w.equal("time left", extended.Booking.Remaining, 2*day)
}

func TestShrinkingABookingReducesOnlyTheNamedEdition(t *testing.T) {
	w := twoEditions(t, 4)
	w.must(booking("job", editionSeats("basic", 4), editionSeats("pro", 4)))
	shrink := func(items ...lease.Item) lease.HoldBooking {
		return lease.HoldBooking{MakeBooking: booking("job", items...), Shrink: true}
	}
	w.must(shrink(editionSeats("pro", 3)))
	w.equal("booked seats", w.bookedCounts(), "[4 3]")
	w.mustRefuse(lease.Invalid, shrink(seatOf("cad")))
	w.mustRefuse(lease.Invalid, shrink(editionSeats("pro", 2), editionSeats("pro", 1)))
	w.must(shrink(editionSeats("pro", 2), editionSeats("basic", 1)))
	w.equal("booked seats", w.bookedCounts(), "[1 2]")
}

func TestAllCommandsRefuseAFeatureThatIsListedTwice(t *testing.T) {
	for _, full := range []bool{false, true} {
		for _, items := range [][]lease.Item{
			{seatOf("cad"), seatOf("cad")},
			{editionSeats("pro", 1), {Feature: "cad", Version: "1.0", Count: 1, Accept: lease.Accept{Variant: "pro"}}},
		} {
			w := twoEditions(t, 2)
			if full {
				w.must(request("default", 1, "bob", editionSeats("basic", 2), editionSeats("pro", 2)))
			}
			waiter := request("default", 2, "ann", items...)
			waiter.Wait = time.Minute
			w.mustRefuse(lease.Invalid, waiter)
			w.mustRefuse(lease.Invalid, booking("job", items...))
			w.mustRefuse(lease.Invalid, lease.HoldBooking{MakeBooking: booking("job", items...), Wait: time.Minute})
		}
	}
}

func TestSeatsBookedForAJobKeepTheirEditionWhenTheLicenseIsRenewed(t *testing.T) {
	w := newWorld(t, soldAs("pro", feature("cad", 2)))
	w.must(booking("job", seatOf("cad")))
	w.replaceLicense(soldAs("basic", inVersion(feature("cad", 2), "2027.0")), soldAs("pro", inVersion(feature("cad", 2), "2027.0")))
	w.equal("edition", w.must(jobStep(1, "ann", "node", "cad", 1)).Leases[0].Origin.Variant, "pro")
}
