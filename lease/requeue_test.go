package lease_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func requeue(r lease.Reply) lease.Kill {
	return lease.Kill{Refs: []lease.Ref{r.Leases[0].Ref}, Requeue: true}
}

// wantBooked checks the first item of the only booking.
func (w *world) wantBooked(used, requeued int) {
	w.t.Helper()
	line := w.ListBookings("", 1)[0].Lines[0]
	w.equal("used and requeued seats", fmt.Sprint(line.Used, line.Requeued), fmt.Sprint(used, requeued))
}

// returningWaits counts the waits that have ended since the last call, and were for requeued seats.
func (w *world) returningWaits() (n int) {
	for _, e := range w.TakeEvents() {
		if e.Kind == lease.Dequeued && e.Returns {
			n++
		}
	}
	return n
}

func TestRequeuedSeatGoesToTheQueueAndLaterBackToItsJob(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	book := bookingFor("ann", "job", "cad", 1)
	w.must(book)
	job := withBooking(checkoutBy(1, "ann", "cad", 1), "job")
	held := w.must(job)

	for range 2 { // a job can be preempted again
		w.wantQueuedAt(1, waiting(checkout(2, "cad", 1)))
		w.wantQueuedAt(2, waiting(checkout(3, "cad", 1)))
		w.equal("the reason", w.must(requeue(held)).Released[0].Reason, lease.ReleasedRequeued)
		w.wantHolders("cad", 2)
		w.wantBooked(0, 1)
		w.equal("a repeated booking", w.must(book).Replayed, true)
		w.must(lease.HoldBooking{MakeBooking: lease.MakeBooking{ID: "job", For: time.Hour}})
		w.mustRefuse(lease.NoSeats, job)

		w.wantQueuedAt(2, waiting(job))
		w.must(lease.CheckIn{Session: session(2)})
		w.must(lease.CheckIn{Session: session(3)})
		held = w.must(waiting(job))
		w.wantBooked(1, 0)
		w.equal("waits that are no new demand", w.returningWaits(), 1)
		sessions, _ := w.SessionsOfJob("", "job")
		w.equal("the job's sessions", fmt.Sprint(sessions), fmt.Sprint([]lease.SessionID{session(1).ID}))
	}

	w.must(lease.CheckIn{Session: session(1)})
	w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1)) // the seat is booked for the next step again
}

func TestRequeuedJobWaitsWithThePriorityOfItsBooking(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Groups: []lease.PolicyGroup{{Name: "chip", Members: []string{"ann"}, Priority: 5}}}, feature("cad", 1))
	w.must(jobBooking("job", lease.Principal{User: "ann"}, 1))
	pod := withBooking(checkoutBy(1, "root", "cad", 1), "job")
	w.must(requeue(w.must(pod)))
	w.must(checkout(2, "cad", 1))
	w.wantQueuedAt(1, waiting(checkout(3, "cad", 1)))

	w.wantQueuedAt(1, waiting(pod))
	w.must(lease.CheckIn{Session: session(2)})
	w.equal("the holder", w.must(waiting(pod)).Leases[0].Principal.User, "ann")
}

func TestRequeuedJobTakesASeatOfAnotherPool(t *testing.T) {
	newer := feature("cad", 1)
	newer.Version = "2027.0"
	w := newWorld(t, feature("cad", 1), newer)
	w.must(bookingFor("ann", "job", "cad", 1))
	job := withBooking(checkoutBy(1, "ann", "cad", 1), "job")
	w.must(requeue(w.must(job)))
	w.equal("the urgent job's version", w.must(checkout(2, "cad", 1)).Leases[0].Version, "2026.0")

	w.equal("the job's version", w.must(job).Leases[0].Version, "2027.0")
	w.wantBooked(1, 0)
}

func TestRequeuedBookingGivesUpItsUnusedSeatsAndLicenseTokens(t *testing.T) {
	for _, booked := range []lease.Item{{Feature: "cad", Count: 2}, {Feature: "units", Count: 10}} {
		w := newWorld(t, feature("units", 10), priced("cad", 2, 5))
		w.must(booking("job", booked))
		job := withBooking(checkout(1, "cad", 1), "job")
		cmd := requeue(w.must(job))
		cmd.Booking = "job"
		w.must(cmd)
		w.wantBooked(0, booked.Count)
		w.must(checkout(2, "cad", 2))
		w.mustRefuse(lease.NoSeats, job)
		w.equal("the wait of the next step", w.BookingWait(job), lease.MaxWait)

		w.must(lease.CheckIn{Session: session(2)})
		w.must(job)
		w.wantBooked(booked.Count/2, booked.Count/2)
		w.must(checkout(3, "cad", 1))
	}
}

func TestRequeueObeysWhatLimitsAKill(t *testing.T) {
	cad := feature("cad", 1)
	cad.Terms.LingerMin = time.Minute
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{{Kind: lease.RuleMinKill, Time: 10 * time.Second}}}, cad)
	w.must(bookingFor("ann", "job", "cad", 1))
	job := withBooking(checkoutBy(1, "ann", "cad", 1), "job")
	cmd := requeue(w.must(job))
	w.mustRefuse(lease.TooSoon, cmd)

	w.wait(10 * time.Second)
	w.must(cmd)
	w.equal("the loss", w.must(lease.Renew{Session: session(1)}).Lost[0].Reason, lease.ReleasedRequeued)
	w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1))
	w.mustRefuse(lease.NoSeats, job)
	w.wait(time.Minute)
	w.expireDue()
	w.wantBooked(0, 1)
	w.must(checkout(2, "cad", 1))
}

func TestOnlyTheFirstWaitAfterARequeueIsNoNewDemand(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(requeue(w.must(checkout(1, "cad", 1))))
	w.equal("losses", len(w.must(lease.Renew{Session: session(1)}).Lost), 1)
	w.equal("losses that are reported again", len(w.must(lease.Renew{Session: session(1)}).Lost), 0)

	for _, want := range []int{1, 0} {
		w.must(checkout(2, "cad", 1))
		w.wantQueuedAt(1, waiting(checkout(1, "cad", 1)))
		w.must(lease.CheckIn{Session: session(2)})
		w.must(waiting(checkout(1, "cad", 1)))
		w.equal("waits that are no new demand", w.returningWaits(), want)
		w.must(lease.CheckIn{Session: session(1)})
	}
}

func TestBookingWithoutSeatsRaisesNoAlarm(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(lease.MakeBooking{ID: "job", Items: []lease.Item{{Feature: "cad", Count: 1}}, For: 2 * time.Hour})
	w.must(lease.Kill{Requeue: true, Booking: "job"})
	w.wait(time.Hour)
	w.equal("alarms", len(w.Alarms("")), 0)
}

func TestWaitingJobKeepsNoUnusedSeats(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("cam", 1))
	both := []lease.Item{{Feature: "cad", Count: 1}, {Feature: "cam", Count: 1}}
	w.must(booking("job", both...))
	job := withBooking(checkout(1, "cad", 1), "job")
	job.Items = both
	w.must(requeue(w.must(job)))
	w.must(lease.CheckIn{Session: session(1)}) // a paused program releases its other seats
	w.must(checkout(2, "cad", 1))

	w.wantQueuedAt(1, waiting(job))
	for _, line := range w.ListBookings("", 1)[0].Lines {
		w.equal("requeued seats of "+line.Feature, line.Requeued, 1)
	}
	w.must(lease.CheckIn{Session: session(2)})
	w.equal("leases", len(w.must(waiting(job)).Leases), 2)
}

func TestRequeuedProgramDoesNotShareItsLingeringSeat(t *testing.T) {
	cad := feature("cad", 1)
	cad.Share, cad.Terms.LingerMin = lease.DefaultShareRule, time.Minute
	kit := cad
	kit.Feature, kit.Package = "kit", lease.Package{Suite: true, Components: []lease.Component{{Feature: "cad", Count: 2}}}
	for _, c := range []struct {
		line    lease.Entitlement
		booking string
	}{{cad, ""}, {cad, "job"}, {kit, ""}} {
		w := newWorld(t, c.line)
		if c.booking != "" {
			w.must(bookingFor("ann", c.booking, "cad", 1))
		}
		program := withBooking(checkoutBy(1, "ann", "cad", 1), c.booking)
		held := w.must(program)
		w.wantQueuedAt(1, waiting(checkoutBy(2, "bob", "cad", 1)))
		w.must(requeue(held))
		w.wantQueuedAt(2, waiting(program))

		w.wait(time.Minute)
		w.expireDue()
		w.equal("the next holder", w.must(waiting(checkoutBy(2, "bob", "cad", 1))).Leases[0].Principal.User, "bob")
	}
}

func TestRequeueLeavesALingeringSeatToItsUser(t *testing.T) {
	cad := feature("cad", 1)
	cad.Share, cad.Terms.LingerMin = lease.ShareRule{MaxSessions: 1}, time.Hour
	w := newWorld(t, cad)
	held := w.must(checkoutBy(1, "ann", "cad", 1))
	w.must(lease.CheckIn{Session: session(1)})
	w.must(requeue(held))

	again := checkoutBy(1, "ann", "cad", 1)
	again.Session = session(2)
	w.must(again)
}
