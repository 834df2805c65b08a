package lease_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// A request for cad and draft waits, because cad would use the license tokens that draft needs. The request is served when
// a seat of cad that costs no tokens becomes free.
func TestWaiterShortOfLicenseTokensIsServedWhenASeatThatCostsNoTokensIsFreed(t *testing.T) {
	w := newWorld(t, feature("units", 4), feature("cad", 1), inVersion(tokenPriced("cad", 2), "2027.0"), tokenPriced("draft", 2))
	w.must(checkout(1, "cad", 1))
	w.must(checkout(2, "units", 2))
	w.wantQueuedAt(1, waiting(withItem(checkout(3, "cad", 1), "draft", 1)))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("draft", 3)
}

// Session 3 waits for mesh and for one of the two seats of cad. Once both holders of cad are also waiting, the three sessions
// could deadlock, so the holders may overtake session 3.
func TestSeatHolderOvertakesAWaiterIfTheQueueWouldOtherwiseDeadlock(t *testing.T) {
	w := newWorld(t, feature("cad", 2), feature("mesh", 1), feature("paint", 1))
	w.must(checkout(1, "cad", 1))
	w.must(checkout(2, "cad", 1))
	w.must(checkout(4, "paint", 1))
	w.wantQueuedAt(1, waiting(withItem(checkout(3, "cad", 1), "mesh", 1)))
	w.wantQueuedAt(2, waiting(checkout(1, "mesh", 1)))
	w.do(waiting(checkout(2, "paint", 1)))
	w.wantHolders("mesh", 1)
}

func TestAWaiterAtACapIsServedWhenItsReservedSeatBecomesFree(t *testing.T) {
	w := newWorld(t, feature("cad", 3))
	w.policy(rule(lease.RuleMax, "cad", user("ann"), 0), rule(lease.RuleReserve, "cad", user("ann"), 1))
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.wantQueuedAt(1, waiting(checkoutBy(2, "ann", "cad", 1)))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2)
}

func TestRequestThatReclaimsExpiredLeasesDoesNotOvertakeAWaiterWhoseCapTheyFilled(t *testing.T) {
	partial := withItem(checkoutBy(5, "dan", "cad", 1), "mesh", 1)
	partial.Partial = true
	for name, request := range map[string]lease.Command{
		"checkout":         checkoutBy(5, "dan", "cad", 1),
		"partial checkout": partial,
		"booking":          bookingFor("dan", "job", "cad", 1),
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, feature("cad", 2), feature("mesh", 1))
			w.policy(rule(lease.RuleMax, "cad", user("ann"), 1))
			w.must(checkoutBy(1, "ann", "cad", 1))
			w.must(checkoutBy(2, "bob", "cad", 1))
			w.wait(lease.DefaultProfile.Lifespan + lease.DefaultProfile.Grace - time.Second)
			w.must(checkoutBy(6, "eve", "mesh", 1))
			w.wantQueuedAt(1, waiting(checkoutBy(3, "ann", "cad", 1)))
			w.wantQueuedAt(2, waiting(checkoutBy(4, "cy", "cad", 1)))
			w.wait(time.Second)
			w.do(request)
			w.wantHolders("cad", 3, 4)
		})
	}
}

func TestWaiterIsServedWhenTheCheckoutPauseAfterARestoreEnds(t *testing.T) {
	ends := map[string]func(w *world){
		"by time": func(w *world) {
			for w.FenceLeft("") > 0 {
				w.must(lease.Renew{Session: session(2)})
				w.wait(time.Minute)
			}
			w.expireDue()
		},
		"lifted": func(w *world) { w.must(lease.LiftFence{}) },
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, feature("cad", 1))
			w.must(checkout(1, "cad", 1))
			patient := checkout(2, "cad", 1)
			patient.Wait = time.Hour
			w.wantQueuedAt(1, patient)
			w.must(lease.Fence{})
			w.must(lease.CheckIn{Session: session(1)})
			w.wantHolders("cad")
			end(w)
			w.wantHolders("cad", 2)
		})
	}
}

func TestExpiredQueueEntryDoesNotBlockTheNextRequestOfItsOwnSession(t *testing.T) {
	w := newWorld(t, feature("cad", 3), feature("mesh", 1))
	w.must(checkout(1, "mesh", 1))
	w.wantQueuedAt(1, waiting(withItem(checkout(2, "cad", 3), "mesh", 1)))
	w.wait(time.Minute)
	w.must(checkout(2, "cad", 1))
}

func TestSeatHolderCanQueueBehindAWaiterThatIsUnderTheSameCap(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("mesh", 2))
	w.policy(rule(lease.RuleMax, "mesh", user("ann"), 2))
	w.must(checkoutBy(1, "ann", "mesh", 1))
	w.must(checkoutBy(2, "ann", "cad", 1))
	w.wantQueuedAt(1, waiting(checkoutBy(3, "ann", "mesh", 2)))
	w.wantQueuedAt(2, waiting(checkoutBy(2, "ann", "mesh", 1)))
}

// Seats are set aside for a job (a booking), but the job waits for more seats or for another feature. Canceling the booking
// must end the wait, whether or not another tenant has lingering seats.
func TestCancelingTheSeatsSetAsideForAJobDropsItsQueuedRequest(t *testing.T) {
	for _, booked := range []string{"cad", "mesh"} {
		for _, linger := range []time.Duration{0, time.Hour} {
			t.Run(fmt.Sprint(booked, "/", linger), func(t *testing.T) {
				w := newWorld(t, feature("cad", 3), feature("mesh", 1))
				other := feature("cad", 1)
				other.LingerMin = linger
				w.must(install("lab", "L", other))
				w.must(request("lab", 1000, "ann", seatOf("cad")))
				w.must(lease.CheckIn{Session: nthSession(1000)})

				w.must(checkout(1, "cad", 1))
				w.must(booking("job", seatOf(booked)))
				w.must(withBooking(checkout(2, booked, 1), "job"))
				w.wantQueuedAt(1, waiting(withBooking(checkout(3, "cad", 3), "job")))
				w.wantQueuedAt(2, waiting(checkout(4, "cad", 1)))
				w.must(lease.CancelBooking{ID: "job"})
				w.wantQueue()
				w.must(checkout(4, "cad", 1))
			})
		}
	}
}

// backlogWorld returns a ledger in which 300 requests wait for a feature with 200 pools, which are all full. It also
// returns a command that installs a license with enough seats for all 300 requests.
func backlogWorld(t *testing.T) (*world, lease.Command) {
	w := newWorld(t)
	var lines []lease.Entitlement
	for i := range 200 {
		lines = append(lines, inVersion(feature("cad", 1), fmt.Sprint(1+i)))
	}
	w.must(install("default", "L", lines...))
	for n := range 200 {
		apply(t, w.Ledger, request("default", n, "holder", seatOf("cad")))
	}
	for n := range 300 {
		c := request("default", 200+n, fmt.Sprint("u", n), seatOf("cad"))
		c.Wait = time.Hour
		mustQueue(t, w.Ledger, c)
	}
	w.TakeEvents()
	return w, install("default", "M", feature("cad", 300))
}

func TestLongQueueIsServedInOrderOverSeveralCommandsAfterSeatsAreAdded(t *testing.T) {
	w, change := backlogWorld(t)
	w.must(change)
	if w.QueueCounts() == 0 {
		t.Fatal("one command served the whole queue")
	}
	events := slices.Clone(w.TakeEvents())
	for w.QueueCounts() > 0 {
		replica, err := reloaded(w.Ledger)
		if err != nil {
			t.Fatal(err)
		}
		due := w.Due(1)
		if len(due) == 0 {
			t.Fatalf("%d requests still wait, but the leader has nothing to propose", w.QueueCounts())
		}
		w.must(due[0])
		replica.Apply(w.index, due[0])
		served := w.TakeEvents()
		w.equal("a restored replica serves the same requests", reflect.DeepEqual(replica.TakeEvents(), served), true)
		events = append(events, served...)
	}
	next := 0
	for _, e := range events {
		if e.Kind == lease.Granted {
			w.equal("served user", e.Principal.User, fmt.Sprint("u", next))
			next++
		}
	}
	w.equal("served requests", next, 300)
}

func TestLongQueueInOneTenantDoesNotDelayWaitersInAnotherTenant(t *testing.T) {
	w, change := backlogWorld(t)
	w.must(install("lab", "L", feature("cad", 1)))
	w.must(request("lab", 1000, "ann", seatOf("cad")))
	w.wantQueuedAt(1, waiting(request("lab", 1001, "bob", seatOf("cad"))))
	w.must(change)
	backlog := len(w.Queue("default", "", 1000))
	w.must(lease.CheckIn{Session: nthSession(1000)})
	w.equal("waiting in lab", len(w.Queue("lab", "", 1000)), 0)
	w.equal("waiting in default", len(w.Queue("default", "", 1000)), backlog)
}

func TestRequestsQueuedAtLogVersion5AreServedAfterTheUpgrade(t *testing.T) {
	w := newWorld(t, feature("cad", 1), inVersion(feature("cad", 1), "2027.0"))
	if err := w.SetLogVersion(5); err != nil {
		t.Fatal(err)
	}
	w.policy(rule(lease.RuleExclude, "cad:VERSION=2027.0", user("ann"), 0))
	w.must(checkoutBy(1, "carl", "cad", 1))
	w.wantQueuedAt(1, waiting(checkoutBy(2, "ann", "cad", 1)))
	w.wantQueuedAt(2, waiting(checkoutBy(3, "bob", "cad", 1)))
	if err := w.SetLogVersion(6); err != nil {
		t.Fatal(err)
	}
	w.expireDue()
	w.wantHolders("cad", 1, 3)
	w.wantQueue(2)
}
