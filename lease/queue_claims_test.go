package lease_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func waitingBooking(name, id string, count int) lease.HoldBooking {
	return lease.HoldBooking{MakeBooking: bookingFor(name, id, "cad", count), Wait: lease.MaxBookingWait}
}

func TestSessionMayOvertakeAWaiterThatNeedsASeatHeldByThatSession(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("solver", 1))
	w.must(checkout(1, "cad", 1))
	w.wantQueuedAt(1, waiting(withItem(checkout(2, "cad", 1), "solver", 1)))
	w.wantQueuedAt(2, waiting(checkout(3, "solver", 1)))
	w.must(checkout(1, "solver", 1))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("solver", 2)
}

// Two sessions hold the seats of cad, and a waiter needs one of those seats and the solver. If both holders queued for the
// solver behind the waiter, all three would deadlock, so the second holder overtakes the waiter.
func TestTwoSeatHoldersDoNotDeadlockByQueuingBehindAWaiterThatNeedsTheirSeats(t *testing.T) {
	w := newWorld(t, feature("cad", 2), feature("solver", 1))
	w.must(checkout(1, "cad", 1))
	w.must(checkout(2, "cad", 1))
	w.wantQueuedAt(1, waiting(withItem(checkout(3, "cad", 1), "solver", 1)))
	w.wantQueuedAt(2, waiting(checkout(1, "solver", 1)))
	w.must(waiting(checkout(2, "solver", 1)))
}

func TestAWaiterThatCannotBeServedInTimeBlocksNobody(t *testing.T) {
	w := newBorrowWorld(t, borrowable("cad", 10, 168))
	w.must(borrow(1, "cad", 168*time.Hour))
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 10)))
	w.must(checkout(3, "cad", 1))

	// If the seat that a request waits for gets borrowed, free seats of the request's other features are no longer kept for it.
	w = newBorrowWorld(t, borrowable("cad", 1, 168), feature("solver", 1))
	w.must(checkout(1, "cad", 1))
	w.wantQueuedAt(1, waiting(withItem(checkout(2, "cad", 1), "solver", 1)))
	w.wantQueuedAt(2, waiting(checkout(3, "solver", 1)))
	w.must(borrow(1, "cad", 168*time.Hour))
	w.wantHolders("solver", 3)

	// If the borrowed seat returns before the waiting request's deadline, the free seats are still kept for that request.
	w = newBorrowWorld(t, borrowable("cad", 10, 168))
	w.must(borrow(1, "cad", 30*time.Second))
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 10)))
	w.mustRefuse(lease.NoSeats, checkout(3, "cad", 1))
}

func TestWaitersAtTheirSeatCapDoNotDelayALaterWaiter(t *testing.T) {
	w := newWorld(t, feature("cad", 3))
	w.policy(rule(lease.RuleMax, "cad", user("ann"), 1))
	w.must(checkout(1, "cad", 2))
	for i := range 80 {
		w.do(waitingBooking("ann", fmt.Sprint("job", i), 1))
	}
	w.wantQueuedAt(80, waiting(checkoutBy(2, "bob", "cad", 2)))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2)
}

func TestRequestsLimitedByTheSameSeatCapAreServedInArrivalOrder(t *testing.T) {
	w := newWorld(t, feature("cad", 10))
	w.policy(rule(lease.RuleMax, "cad", user("ann"), 4))
	w.must(waitingBooking("ann", "first", 1))
	w.mustRefuse(lease.InQueue, waitingBooking("ann", "large", 4))
	w.mustRefuse(lease.InQueue, waitingBooking("ann", "small", 1))
	w.mustRefuse(lease.MaxReached, checkoutBy(1, "ann", "cad", 1))
	w.must(checkoutBy(2, "bob", "cad", 6))
	w.must(lease.CancelBooking{ID: "first"})
	w.equal("booking", w.ListBookings("", 10)[0].ID, "large")
	w.must(lease.CancelBooking{ID: "large"})
	w.equal("booking", w.ListBookings("", 10)[0].ID, "small")
}

func TestWaiterBlocksNobodyIfItsSeatCapPreventsAGrantBeforeItsDeadline(t *testing.T) {
	w := newBorrowWorld(t, borrowable("cad", 10, 168))
	w.policy(rule(lease.RuleMax, "cad", user("ann"), 4))
	away := borrow(1, "cad", 168*time.Hour)
	away.Principal.User = "ann"
	w.must(away)
	w.mustRefuse(lease.InQueue, waitingBooking("ann", "large", 4))
	w.must(checkoutBy(2, "ann", "cad", 1))
}

func TestCheckoutWaitsInTheQueueUntilItsUserIsBelowTheSeatCap(t *testing.T) {
	w := newWorld(t, feature("cad", 10))
	w.policy(rule(lease.RuleMax, "cad", user("ann"), 1))
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.wantQueuedAt(1, waiting(checkoutBy(2, "ann", "cad", 1)))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2)
}

// The waiters at the head of the queue cannot be served, and trying them uses up the work limit of one command.
func TestServingTheQueueResumesWhereItStopped(t *testing.T) {
	const blocked = 80
	var ents []lease.Entitlement
	for _, it := range manyItems(lease.MaxItems, 0) {
		ents = append(ents, feature(it.Feature, 1))
	}
	first := ents[0].Feature
	w := newWorld(t, ents...)
	w.must(checkout(1, first, 1))
	w.policy(rule(lease.RuleReserve, ents[1].Feature, user("nobody"), 1))
	for n := range blocked {
		c := waiting(nthCheckout(100 + n))
		c.Items = manyItems(lease.MaxItems, 0)
		w.Apply(1, c)
	}
	w.wantQueuedAt(blocked+1, waiting(checkout(2, first, 1)))
	w.must(lease.CheckIn{Session: session(1)})
	for range 3 {
		w.Ledger = w.backup()
		w.must(lease.Tick{})
	}
	w.wantHolders(first, 2)
}

func TestWaiterStopsBlockingFreeSeatsWhenItsUserReachesTheSeatCap(t *testing.T) {
	for _, fill := range []lease.Command{checkoutBy(3, "ann", "mesh", 1), bookingFor("ann", "job", "mesh", 1)} {
		w := newWorld(t, feature("cad", 2), feature("mesh", 2))
		w.policy(rule(lease.RuleMax, "mesh", user("ann"), 1))
		w.must(checkoutBy(1, "bob", "cad", 1))
		both := checkoutBy(2, "ann", "mesh", 1)
		both.Items = append(both.Items, lease.Item{Feature: "cad", Count: 2})
		w.wantQueuedAt(1, waiting(both))
		w.must(fill)
		w.must(checkoutBy(4, "dee", "cad", 1))
		w.must(checkoutBy(5, "cy", "mesh", 1))
	}
}

func TestWaiterBlockedByAHostCapIsNotOvertakenByLaterRequestsOfItsUser(t *testing.T) {
	w := newWorld(t, feature("cad", 10))
	w.policy(rule(lease.RuleMax, "cad", lease.Subject{Type: lease.SubjectHost, Name: "h1"}, 2), rule(lease.RuleMax, "cad", user("ann"), 2))
	w.must(asUser(checkout(1, "cad", 1), "ann", "h2"))
	large := waiting(asUser(checkout(2, "cad", 2), "ann", "h1"))
	w.wantQueuedAt(1, large)
	w.must(asUser(checkout(3, "cad", 1), "bob", "h1"))
	w.wantQueuedAt(1, large)
	w.mustRefuse(lease.MaxReached, asUser(checkout(4, "cad", 1), "ann", "h2"))
}

func TestWaiterGetsItsReservedSeatAfterItsUserChecksInAnotherVersion(t *testing.T) {
	for _, version := range queueVersions {
		older, newer := feature("cad", 2), feature("cad", 1)
		older.Version, newer.Version, newer.Serial = "1", "2", "newer"
		w := newWorldAt(t, version, older, newer, feature("mesh", 1))
		w.policy(rule(lease.RuleReserve, "cad", user("ann"), 1))
		w.must(checkoutBy(1, "ann", "cad", 1))
		w.must(checkoutBy(2, "bob", "cad", 1))
		w.must(checkoutBy(2, "bob", "mesh", 1))
		blocked := checkoutBy(3, "cy", "cad", 1)
		blocked.Items = append(blocked.Items, lease.Item{Feature: "mesh", Count: 1})
		w.wantQueuedAt(1, waiting(blocked))
		w.wantQueuedAt(2, waiting(checkoutBy(4, "ann", "cad", 1)))
		w.must(lease.CheckIn{Session: session(1)})
		w.wantHolders("cad", 2, 4)
	}
}

func TestWaiterStopsBlockingFreeSeatsOnceABorrowMakesItImpossibleToServeInTime(t *testing.T) {
	w := newBorrowWorld(t, borrowable("cad", 3, 168), feature("mesh", 1))
	w.policy(rule(lease.RuleReserve, "cad", user("cy"), 1))
	lent := borrow(1, "cad", day)
	w.must(lease.Checkout{Tenant: lent.Tenant, Session: lent.Session, Principal: lent.Principal, Items: []lease.Item{lent.Item}})
	w.must(checkoutBy(2, "dee", "cad", 1))
	both := checkoutBy(3, "eve", "cad", 2)
	both.Items = append(both.Items, lease.Item{Feature: "mesh", Count: 1})
	w.wantQueuedAt(1, waiting(both))
	w.mustRefuse(lease.NoSeats, checkoutBy(4, "fay", "mesh", 1))
	w.must(lent)
	w.must(checkoutBy(5, "fay", "mesh", 1))
}

func TestWaiterStopsBlockingFreeSeatsWhenItsOwnSessionUsesUpItsCap(t *testing.T) {
	for _, version := range queueVersions {
		older, newer := feature("mesh", 1), feature("mesh", 1)
		older.Version, newer.Version, newer.Serial = "1", "2", "newer"
		w := newWorldAt(t, version, feature("cad", 1), older, newer)
		w.policy(rule(lease.RuleMax, "mesh", user("ann"), 1))
		w.must(checkoutBy(1, "bob", "cad", 1))
		both := checkoutBy(2, "ann", "cad", 1)
		both.Items = append(both.Items, lease.Item{Feature: "mesh", Version: "2", Count: 1})
		w.wantQueuedAt(1, waiting(both))
		w.must(checkoutBy(2, "ann", "mesh", 1))
		w.must(checkoutBy(3, "cy", "mesh", 1))
	}
}

func TestWaiterThatAlreadyHoldsOneOfTwoFeaturesWaitsOnlyForTheSecond(t *testing.T) {
	for _, version := range queueVersions {
		w := newWorldAt(t, version, feature("cad", 1), feature("mesh", 1))
		w.must(checkoutBy(1, "bob", "cad", 1))
		w.must(checkoutBy(2, "cy", "mesh", 1))
		w.wantQueuedAt(1, waiting(checkoutBy(3, "ann", "cad", 1)))
		both := checkoutBy(3, "ann", "cad", 1)
		both.Items = append(both.Items, lease.Item{Feature: "mesh", Count: 1})
		w.wantQueuedAt(2, waiting(both))
		w.must(lease.CheckIn{Session: session(1)})
		w.must(lease.CheckIn{Session: session(2)})
		w.wantHolders("mesh", 3)
	}
}

func TestWaiterIsServedWhenAJobGivesUpTheLicenseTokensSetAsideForIt(t *testing.T) {
	cad := tokenFeature("cad", 1)
	cad.LingerMin = time.Hour
	w := newWorld(t, feature("units", 1), cad)
	w.must(bookingFor("ann", "job", "units", 1))
	step := checkoutBy(1, "ann", "cad", 1)
	step.Booking = "job"
	w.must(step)
	w.must(lease.CheckIn{Session: session(1)})
	w.wantQueuedAt(1, waiting(checkoutBy(2, "ann", "cad", 1)))
	w.must(lease.CancelBooking{ID: "job"})
	w.wantHolders("cad", 2)
}

func TestWaitersForReservedLicenseTokensAreServedInOrderAcrossFeatures(t *testing.T) {
	w := newWorld(t, feature("units", 1), tokenFeature("cad", 1), tokenFeature("mesh", 1))
	w.policy(rule(lease.RuleReserve, "units", user("ann"), 1))
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.wantQueuedAt(1, waiting(checkoutBy(2, "ann", "mesh", 1)))
	w.wantQueuedAt(2, waiting(checkoutBy(3, "ann", "cad", 1)))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("mesh", 2)
}
