package lease_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// A job's booking that has expired blocks nothing, even before the leader has removed it. A request with the expired booking's ID
// creates a new booking, and other bookings can use the expired booking's seats.
func TestExpiredBookingDoesNotBlockNewBookings(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	book := lease.MakeBooking{ID: "job-7", Items: []lease.Item{{Feature: "cad", Count: 1}}, For: time.Hour}
	w.must(book)
	w.wait(time.Hour)
	again := w.must(book)
	w.equal("replayed", again.Replayed, false)
	w.equal("remaining", again.Booking.Remaining, time.Hour)
	w.wait(time.Hour)
	book.ID = "job-8"
	w.must(book)
	w.equal("bookings", w.BookingCounts(), 1)
}

// A booking is refused if the policy would refuse the job's checkout. Rules that depend on something that the booking does
// not specify, such as the host, are evaluated when the job checks out.
func TestBookingIsRefusedIfThePolicyWouldRefuseItsJob(t *testing.T) {
	draft := feature("draft", 0)
	draft.Uncounted, draft.Draw = true, lease.Draw{Of: "units", Cost: 2, Per: 1}
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{
		rule(lease.RuleExclude, "cad", user("eve"), 0),
		rule(lease.RuleMax, "cad", user("ann"), 2),
		rule(lease.RuleInclude, "mesh", user("ann"), 0),
		rule(lease.RuleInclude, "solver", lease.Subject{Type: lease.SubjectHost, Name: "big"}, 0),
		rule(lease.RuleMax, "units", user("ann"), 3),
	}}, feature("cad", 5), feature("mesh", 5), feature("solver", 5), feature("units", 9), draft)
	book := func(user, host string, items ...lease.Item) lease.MakeBooking {
		return lease.MakeBooking{ID: "job", Items: items, For: time.Hour, Only: lease.Principal{User: user, Host: host}}
	}
	seats := func(name string, n int) lease.Item { return lease.Item{Feature: name, Count: n} }
	for _, c := range []struct {
		book lease.MakeBooking
		want lease.Reason
	}{
		{book("eve", "", seats("cad", 1)), lease.Excluded},
		{book("ann", "", seats("cad", 3)), lease.MaxReached},
		{book("bob", "", seats("mesh", 1)), lease.NotIncluded},
		{book("bob", "small", seats("solver", 1)), lease.NotIncluded},
		{book("ann", "", seats("units", 2), seats("draft", 1)), lease.MaxReached},
		{book("ann", "", seats("cad", 2), seats("mesh", 5)), ""},
		{book("bob", "", seats("solver", 1)), ""},
		{book("", "", seats("mesh", 1)), ""},
		{book("ann", "", seats("units", 1), seats("draft", 1)), ""},
	} {
		if c.want != "" {
			w.mustRefuse(c.want, c.book)
			continue
		}
		w.must(c.book)
		w.must(lease.CancelBooking{ID: "job"})
	}
	w.must(asUser(checkout(1, "cad", 2), "ann", "ws"))
	w.mustRefuse(lease.MaxReached, book("ann", "", seats("cad", 1)))
	w.wait(time.Hour) // Ann's lease expires, so it no longer counts toward her cap
	w.must(book("ann", "", seats("cad", 1)))
}

func TestBookingUsesUpTheSeatsThatThePolicyReservesForItsUser(t *testing.T) {
	w := newWorld(t, feature("cad", 10))
	w.policy(rule(lease.RuleReserve, "cad", user("ann"), 1), rule(lease.RuleReserve, "cad", user("bob"), 5))
	for i := range 5 {
		w.must(bookingFor("ann", fmt.Sprint("job", i), "cad", 1))
	}
	w.mustRefuse(lease.ReservedForOthers, bookingFor("ann", "sixth", "cad", 1))
	w.must(checkoutBy(1, "bob", "cad", 5))

	w = newWorld(t, feature("cad", 4))
	w.policy(rule(lease.RuleReserve, "cad", user("ann"), 2))
	w.must(bookingFor("ann", "job", "cad", 2))
	w.must(checkoutBy(1, "bob", "cad", 2))
	w.must(withBooking(checkoutBy(2, "ann", "cad", 2), "job"))
}

func TestBookedSeatsCountTowardTheSeatLimitInThePolicy(t *testing.T) {
	w := newWorld(t, feature("cad", 10))
	w.policy(rule(lease.RuleMax, "cad", user("ann"), 2))
	w.must(bookingFor("ann", "job", "cad", 2))
	w.mustRefuse(lease.MaxReached, checkoutBy(1, "ann", "cad", 1))
	w.mustRefuse(lease.MaxReached, bookingFor("ann", "other", "cad", 1))
	w.must(withBooking(checkoutBy(1, "ann", "cad", 2), "job"))
}

func TestSeatsBookedForARunningJobMoveToTheNewLicenseVersion(t *testing.T) {
	for _, running := range []int{1, 2} {
		w := newWorld(t, feature("cad", 2))
		w.must(bookingFor("ann", "job", "cad", 2))
		w.must(withBooking(checkoutBy(1, "ann", "cad", running), "job"))
		newer := feature("cad", 2)
		newer.Version = "2027.0"
		w.replaceLicense(newer)
		w.must(lease.CheckIn{Session: session(1)})
		w.mustRefuse(lease.NoSeats, checkoutBy(2, "bob", "cad", 1))
		w.must(withBooking(checkoutBy(3, "ann", "cad", 2), "job"))
	}
}

func TestTheProcessesOfAJobShareItsBookedSeat(t *testing.T) {
	w := newWorld(t, shared("cad", 1, 4))
	w.must(bookingFor("ann", "job", "cad", 1))
	w.must(withBooking(checkoutBy(1, "ann", "cad", 1), "job"))
	w.must(withBooking(checkoutBy(2, "ann", "cad", 1), "job"))
	w.mustRefuse(lease.NoSeats, checkoutBy(3, "ann", "cad", 1)) // this checkout does not name the job's booking
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("booked seats in use", w.ListBookings("", 1)[0].Lines[0].Used, 1)
	w.must(lease.CheckIn{Session: session(2)})
	w.mustRefuse(lease.NoSeats, checkoutBy(4, "bob", "cad", 1))
	w.must(withBooking(checkoutBy(5, "ann", "cad", 1), "job"))
}

func TestSessionLimitOfALicenseAlsoAppliesToBookedSeats(t *testing.T) {
	cad := shared("cad", 5, 1)
	cad.Share.Total = 2
	w := newWorld(t, cad)
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.must(bookingFor("ann", "a", "cad", 1))
	w.must(bookingFor("ann", "b", "cad", 1))
	w.must(withBooking(checkoutBy(2, "ann", "cad", 1), "a"))
	w.mustRefuse(lease.SessionsExceeded, withBooking(checkoutBy(3, "ann", "cad", 1), "b"))
	w.mustRefuse(lease.SessionsExceeded, checkoutBy(3, "ann", "cad", 1))
}

func TestABookingKeepsSeatsForItsJob(t *testing.T) {
	w := newWorld(t, feature("cad", 3))
	w.must(checkout(1, "cad", 1))
	book := lease.MakeBooking{ID: "job-7", Items: []lease.Item{{Feature: "cad", Count: 2}}, For: time.Hour, By: "slurm"}
	w.must(book)
	w.equal("again", w.must(book).Replayed, true)
	book.Items = []lease.Item{{Feature: "cad", Count: 1}}
	w.mustRefuse(lease.Invalid, book)
	w.equal("reserved", w.Pools("")[0].Reserved, 2)
	w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1))
	job := checkout(3, "cad", 1)
	job.Booking = "job-7"
	w.must(job)
	w.equal("reserved", w.Pools("")[0].Reserved, 1)
	w.equal("used", w.ListBookings("", 10)[0].Lines[0].Used, 1)
	w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1))
	w.must(lease.CheckIn{Session: session(3)}) // one job step has finished, and its seat returns to the booking
	w.equal("reserved", w.Pools("")[0].Reserved, 2)
	w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1))
	w.must(job)
	w.wait(time.Hour)
	w.expireDue() // the booking and both remaining leases expire
	w.equal("bookings", w.BookingCounts(), 0)
	w.mustRefuse(lease.BookingUnknown, job)
	w.must(checkout(2, "cad", 3))
}

func TestRestrictedBookingCanBeUsedOnlyByItsUser(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(lease.MakeBooking{ID: "j", Items: []lease.Item{{Feature: "cad", Count: 1}}, For: time.Hour, Only: lease.Principal{User: "ann"}})
	job := asUser(checkout(1, "cad", 1), "bob", "ws")
	job.Booking = "j"
	w.mustRefuse(lease.Forbidden, job)
	w.must(asUser(job, "ann", "ws"))
	w.must(lease.CancelBooking{ID: "j"})
	w.mustRefuse(lease.BookingUnknown, lease.CancelBooking{ID: "j"})
	w.wantHolders("cad", 1) // the existing lease is kept
}

func TestInvalidBookingsAreRefused(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	item := []lease.Item{{Feature: "cad", Count: 1}}
	for name, c := range map[string]struct {
		want lease.Reason
		cmd  lease.MakeBooking
	}{
		"no name":       {lease.Invalid, lease.MakeBooking{Items: item, For: time.Hour}},
		"no feature":    {lease.Invalid, lease.MakeBooking{ID: "j", For: time.Hour}},
		"too short":     {lease.Invalid, lease.MakeBooking{ID: "j", Items: item}},
		"too long":      {lease.Invalid, lease.MakeBooking{ID: "j", Items: item, For: 8 * day}},
		"too many":      {lease.TooManyRequested, lease.MakeBooking{ID: "j", Items: []lease.Item{{Feature: "cad", Count: 2}}, For: time.Hour}},
		"unknown":       {lease.NoFeature, lease.MakeBooking{ID: "j", Items: []lease.Item{{Feature: "none", Count: 1}}, For: time.Hour}},
		"named twice":   {lease.Invalid, lease.MakeBooking{ID: "j", Items: append(slices.Clone(item), item...), For: time.Hour}},
		"by display":    {lease.Invalid, lease.MakeBooking{ID: "j", Items: item, For: time.Hour, Only: lease.Principal{Display: ":0"}}},
		"count of 0":    {lease.Invalid, lease.MakeBooking{ID: "j", Items: []lease.Item{{Feature: "cad"}}, For: time.Hour}},
		"name too long": {lease.Invalid, lease.MakeBooking{ID: string(make([]byte, 200)), Items: item, For: time.Hour}},
	} {
		t.Run(name, func(t *testing.T) {
			if r := w.do(c.cmd); r.Refusal == nil || r.Refusal.Reason != c.want {
				t.Errorf("got %+v, want %s", r.Refusal, c.want)
			}
		})
	}
}

// A job reuses the seats that linger after a check-in by the same user and host. The job's booking must still report its booked
// seat as used.
func TestJobReusesLingeringSeatsOfTheSameUser(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{timeRule(lease.RuleLinger, "cad", lease.Subject{}, time.Minute)}}, feature("cad", 3))
	w.must(asUser(checkout(1, "cad", 2), "ann", "ws"))
	w.must(lease.CheckIn{Session: session(1)})
	w.must(lease.MakeBooking{ID: "job", Items: []lease.Item{{Feature: "cad", Count: 1}}, For: time.Hour})
	job := asUser(checkout(2, "cad", 2), "ann", "ws")
	job.Booking = "job"
	l := w.must(job).Leases[0]
	w.equal("seats", len(l.Seats), 2)
	w.equal("seats in use", w.used("cad"), 2)
	w.equal("booked seats in use", w.ListBookings("", 1)[0].Lines[0].Used, 1)
	w.must(lease.CheckIn{Session: session(2), Close: true})
	w.wait(time.Minute)
	w.expireDue()
	w.equal("seats in use", w.used("cad"), 0)
}
