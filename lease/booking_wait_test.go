package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// waitingJob returns a request that books one seat of each feature for an hour, and waits up to a minute for the seats.
func waitingJob(id string, features ...string) lease.HoldBooking {
	c := lease.HoldBooking{MakeBooking: lease.MakeBooking{ID: id, For: time.Hour}, Wait: time.Minute}
	for _, f := range features {
		c.Items = append(c.Items, lease.Item{Feature: f, Count: 1})
	}
	return c
}

// wantBookings checks the concatenated IDs of all bookings.
func (w *world) wantBookings(want string) {
	w.t.Helper()
	got := ""
	for _, b := range w.ListBookings("", 100) {
		got += b.ID
	}
	w.equal("bookings", got, want)
}

func TestBookingsAndCheckoutsWaitInOneQueue(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(waitingJob("a", "cad"))
	w.mustRefuse(lease.InQueue, waitingJob("b", "cad"))
	w.wantQueuedAt(2, waiting(checkout(1, "cad", 1)))
	w.equal("position", w.do(waitingJob("c", "cad")).Place.Position, 3)
	w.equal("position when asked again", w.do(waitingJob("b", "cad")).Place.Position, 1)
	w.must(lease.CancelBooking{ID: "a"})
	w.wantBookings("b")
	w.must(lease.CancelBooking{ID: "b"})
	w.wantHolders("cad", 1)
	w.must(lease.CheckIn{Session: session(1), Close: true})
	w.wantBookings("c")
	sessions, _ := w.Counts()
	w.equal("sessions left", sessions, 0)
}

func TestJobsThatWantTheSameFeaturesInOppositeOrderDoNotDeadlock(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("mesh", 1))
	w.must(checkout(1, "cad", 1))
	w.must(checkout(2, "mesh", 1))
	w.mustRefuse(lease.InQueue, waitingJob("a", "cad", "mesh"))
	w.mustRefuse(lease.InQueue, waitingJob("b", "mesh", "cad"))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantBookings("")
	w.equal("free seats of cad, which is claimed", w.Pools("")[0].Free, 0)
	w.must(lease.CheckIn{Session: session(2)})
	w.wantBookings("a")
	w.must(lease.CancelBooking{ID: "a"})
	w.wantBookings("b")
}

func TestQueuedBookingExpiresIfItsClientStopsPolling(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(waitingJob("a", "cad"))
	w.mustRefuse(lease.InQueue, waitingJob("killed", "cad"))
	w.wait(30 * time.Second)
	w.mustRefuse(lease.InQueue, waitingJob("c", "cad"))
	w.must(lease.CancelBooking{ID: "a"})
	w.wantBookings("killed")
	w.wait(30 * time.Second)
	w.expireDue()
	w.wantBookings("c")
	w.equal("remaining once it is collected", w.must(waitingJob("c", "cad")).Booking.Remaining, time.Hour)
}

func TestHoldBookingCommandExtendsALiveBookingButNotACanceledOne(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("mesh", 1))
	w.must(waitingJob("a", "cad"))
	for range 3 {
		w.wait(50 * time.Minute)
		w.expireDue()
		w.equal("remaining", w.must(waitingJob("a")).Booking.Remaining, time.Hour)
	}
	w.mustRefuse(lease.InQueue, waitingJob("b", "cad"))
	for _, id := range []string{"b", "a"} { // job "b" waits in the queue, and job "a" already has its seats booked
		w.mustRefuse(lease.Invalid, waitingJob(id, "mesh"))
		w.mustRefuse(lease.Invalid, waitingJob(id, "mesh").MakeBooking)
		w.must(lease.CancelBooking{ID: id})
		w.mustRefuse(lease.BookingUnknown, waitingJob(id))
	}
	w.equal("free", w.Pools("")[0].Free, 1)
}

func TestBookingIsQueuedOnlyIfItsRefusalIsTemporary(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{
		rule(lease.RuleExclude, "mesh", user("eve"), 0), rule(lease.RuleMax, "cad", user("ann"), 1),
	}}, feature("cad", 2), feature("mesh", 1))
	w.must(asUser(checkout(1, "cad", 1), "ann", "ws"))
	capped := waitingJob("capped", "cad")
	capped.Only.User = "ann"
	w.equal("may be overtaken", w.do(capped).Place.Aside, true)
	w.must(waitingJob("a", "cad"))
	excluded := waitingJob("b", "cad", "mesh")
	excluded.Only.User = "eve"
	w.mustRefuse(lease.Excluded, excluded)
	w.mustRefuse(lease.NoFeature, waitingJob("b", "cad", "nothing"))
	w.mustRefuse(lease.Invalid, waitingJob("b", "cad", "cad"))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantBookings("acapped")
}

func TestJobsOfAUserLimitedToOneSeatGetTheirSeatsOneAfterAnother(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 1)}}, feature("cad", 3))
	of := func(user, id string) lease.HoldBooking {
		c := waitingJob(id, "cad")
		c.Only.User = user
		return c
	}
	w.must(of("bob", "a"))
	w.must(of("ann", "b"))
	w.mustRefuse(lease.InQueue, of("ann", "c"))
	w.must(lease.CancelBooking{ID: "b"})
	w.wantBookings("ac")
}

func TestSeatsStayBookedBetweenTheStepsOfAJob(t *testing.T) {
	for _, linger := range []time.Duration{0, time.Minute} {
		cad := feature("cad", 1)
		cad.LingerMin = linger
		w := newWorld(t, cad, feature("mesh", 1))
		w.must(waitingJob("a", "cad"))
		w.mustRefuse(lease.InQueue, waitingJob("b", "cad"))
		for n := byte(1); n <= 3; n++ {
			// "mesh" is not part of the booking "a".
			w.must(withBooking(withItem(asUser(checkout(n, "cad", 1), "ann", "ws"), "mesh", 1), "a"))
			w.equal("used", w.ListBookings("", 1)[0].Lines[0].Used, 1)
			w.equal("leases to revoke", len(w.LeasesToTakeBack("", "a")), 1)
			w.must(lease.CheckIn{Session: session(n), Close: true})
			w.equal("leases to revoke", len(w.LeasesToTakeBack("", "a")), 0)
			w.mustRefuse(lease.NoSeats, asUser(checkout(9, "cad", 1), "ann", "ws"))
			w.wantBookings("a")
		}
	}
}

func TestFreeSeatCountIsLimitedByFreeLicenseTokens(t *testing.T) {
	draft := feature("draft", 0)
	draft.Uncounted, draft.Draw = true, lease.Draw{Of: "units", Cost: 3, Per: 1}
	w := newWorld(t, draft, feature("units", 10))
	w.must(waitingJob("a", "draft"))
	w.equal("draft", w.Pools("")[0].Free, 2)
	w.equal("units", w.Pools("")[1].Free, 7)
}

func TestRestartedJobStepWaitsForItsOwnBookedSeats(t *testing.T) {
	w := newWorld(t, feature("cad", 8))
	w.must(bookingFor("ann", "job", "cad", 5))
	w.must(withBooking(checkoutBy(1, "ann", "cad", 5), "job")) // this job step is then killed, and never checks in its seats
	restarted := withBooking(checkoutBy(2, "ann", "cad", 5), "job")
	restarted.Wait = time.Hour
	w.wantQueuedAt(1, restarted)
	w.must(checkoutBy(3, "bob", "cad", 3))
	w.wait(3 * time.Minute)
	w.wantQueuedAt(1, restarted)
	w.must(lease.Renew{Session: session(3)})
	w.wait(time.Minute)
	w.expireDue()
	w.wantHolders("cad", 2, 3)
}

func TestQueuedBookingStaysQueuedWhenExtendedByIDAlone(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	w.mustRefuse(lease.InQueue, waitingBooking("ann", "job", 1))
	w.mustRefuse(lease.InQueue, lease.HoldBooking{MakeBooking: lease.MakeBooking{ID: "job", For: time.Hour}})
	w.equal("waiting", w.QueueCounts(), 1)
}

// A new booking cannot take seats ahead of queued requests, and queued requests cannot take seats that are already booked.
func TestBookingsDoNotOvertakeWaitersOrLoseSeatsToThem(t *testing.T) {
	w := newWorld(t, feature("cad", 2))
	w.must(checkout(1, "cad", 2))
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 1)))
	one := lease.MakeBooking{ID: "j", Items: []lease.Item{{Feature: "cad", Count: 1}}, For: time.Hour}
	w.mustRefuse(lease.NoSeats, one)
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2)
	w.must(one)
	w.wantQueuedAt(1, waiting(checkout(3, "cad", 1)))
	job := checkout(4, "cad", 1)
	job.Booking = "j"
	w.must(job) // the job gets its booked seat although another request is queued
	w.must(lease.CheckIn{Session: session(4)})
	w.wantHolders("cad", 2)
	w.wantQueue(3)
	w.must(lease.CancelBooking{ID: "j"})
	w.wantHolders("cad", 2, 3)
}
