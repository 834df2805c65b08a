package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Rules that meet in one request. Each was found by the simulator, or by reading.

// A job whose principal has a lingering seat takes that up, and is charged in full.
func TestAJobMayTakeUpALingeringSeat(t *testing.T) {
	w := ruled(t, lease.Policy{Rules: []lease.Rule{span(lease.RuleLinger, "cad", lease.Subject{}, time.Minute)}}, feature("cad", 3))
	w.must(as(checkout(1, "cad", 2), "ann", "ws"))
	w.must(lease.CheckIn{Session: session(1)})
	w.must(lease.MakeBooking{ID: "job", Items: []lease.Item{{Feature: "cad", Count: 1}}, For: time.Hour})
	job := as(checkout(2, "cad", 2), "ann", "ws")
	job.Booking = "job"
	l := w.must(job).Leases[0]
	w.equal("seats", len(l.Seats), 2)
	w.equal("charged", w.used("cad"), 2)
	w.equal("used of the booking", w.ListBookings("", 1)[0].Lines[0].Used, 1)
	w.must(lease.CheckIn{Session: session(2), Close: true})
	w.wait(time.Minute)
	w.expireDue()
	w.equal("charged", w.used("cad"), 0)
}

// An item that a partial checkout does not get takes nothing: it pays for no other item
// and leaves its seats to them.
func TestARefusedItemOfAPartialCheckoutTakesNothing(t *testing.T) {
	w := newWorld(t, bundle("studio", 1, true, part("paint", 1), part("post", 1)), feature("units", 3), tokens("cad", 3, "units"), tokens("cam", 2, "units"))
	w.must(checkout(1, "paint", 1))
	some := and(checkout(2, "paint", 1), "post", 1)
	some.Partial = true
	w.refused(lease.NoSeats, some)
	w.equal("charged", w.pool("studio").InUse, 1)

	w.must(checkout(3, "units", 1))
	some = and(checkout(4, "cad", 1), "cam", 1)
	some.Partial = true
	got := w.must(some)
	w.equal("got", len(got.Leases), 1)
	w.equal("feature", got.Leases[0].Feature, "cam")
	w.equal("charged", w.pool("units").InUse, 3)
}

// A cap counts what one item pays with beside what another item takes, in either order.
func TestACapCountsPaymentAndSeatsOfOneRequest(t *testing.T) {
	w := ruled(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleMax, "units", user("ann"), 3)}}, feature("units", 9), tokens("cad", 2, "units"))
	w.refused(lease.MaxReached, as(and(checkout(1, "cad", 1), "units", 2), "ann", "ws"))
	w.refused(lease.MaxReached, as(and(checkout(1, "units", 2), "cad", 1), "ann", "ws"))
	w.must(as(and(checkout(1, "cad", 1), "units", 1), "ann", "ws"))
	w.equal("charged", w.pool("units").InUse, 3)
}

// Of two versions in one request, or one booking, a rule counts those seats that it is about.
func TestARuleCountsItsVersionsOfOneRequest(t *testing.T) {
	both := []lease.Item{{Feature: "cad", Version: "2026.0", Count: 1}, {Feature: "cad", Version: "2027.0", Count: 1}}
	only := rule(lease.RuleInclude, "cad", user("bob"), 0)
	for _, c := range []struct {
		name  string
		rules []lease.Rule
		want  lease.Reason // empty: granted
	}{
		{"a cap on one", []lease.Rule{rule(lease.RuleMax, "cad:VERSION=2027.0", user("ann"), 1)}, ""},
		{"a cap on both", []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 1)}, lease.MaxReached},
		{"a cap on both, one is reserved", []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 1), rule(lease.RuleReserve, "cad", user("ann"), 1)}, lease.MaxReached},
		{"a cap on both, both are reserved", []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 1), rule(lease.RuleReserve, "cad", user("ann"), 2)}, ""},
		{"for others, both are reserved", []lease.Rule{only, rule(lease.RuleReserve, "cad", user("ann"), 2)}, ""},
		{"for others, each is reserved", []lease.Rule{only, rule(lease.RuleReserve, "cad:VERSION=2026.0", user("ann"), 1), rule(lease.RuleReserve, "cad:VERSION=2027.0", user("ann"), 1)}, ""},
		{"for others, one is reserved", []lease.Rule{only, rule(lease.RuleReserve, "cad", user("ann"), 1)}, lease.NotIncluded},
		{"one for others, which is reserved", []lease.Rule{rule(lease.RuleInclude, "cad:VERSION=2027.0", user("bob"), 0), rule(lease.RuleReserve, "cad", user("ann"), 1)}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, cmd := range []lease.Command{
				lease.Checkout{Session: session(1), Principal: lease.Principal{User: "ann", Host: "ws"}, Items: both},
				lease.MakeBooking{ID: "job", Items: both, For: time.Hour, Only: lease.Principal{User: "ann", Host: "ws"}},
			} {
				w := ruled(t, lease.Policy{Rules: c.rules}, feature("cad", 1), inVersion(feature("cad", 1), "2027.0"))
				if c.want == "" {
					w.must(cmd)
				} else {
					w.refused(c.want, cmd)
				}
			}
		})
	}
}

// Whose programs are all closed has no session too many: what lingers makes way in the share
// group, also for somebody who comes from another display, and of what costs something else.
func TestWhatLingersLeavesRoomInAShareGroup(t *testing.T) {
	two := lease.ShareRule{By: lease.MaskUser | lease.MaskHost, MaxSessions: 2}
	cad, studio := tokens("cad", 2, "units"), bundle("studio", 4, true, part("cad", 1), part("post", 1))
	cad.Share, studio.Share = two, two
	for _, c := range []struct {
		name string
		ents []lease.Entitlement
	}{{"seats", []lease.Entitlement{shared("cad", 4, 2)}}, {"tokens", []lease.Entitlement{feature("units", 9), cad}}, {"suite", []lease.Entitlement{studio}}} {
		t.Run(c.name, func(t *testing.T) {
			w := ruled(t, lease.Policy{Rules: []lease.Rule{span(lease.RuleLinger, "cad", lease.Subject{}, time.Minute)}}, c.ents...)
			open := func(n byte) lease.Checkout {
				x := as(checkout(n, "cad", 1), "ann", "ws")
				x.Principal.Display = string('0' + rune(n))
				return x
			}
			for n := byte(1); n <= 4; n++ {
				w.must(open(n))
				w.must(lease.CheckIn{Session: session(n), Close: true})
			}
			w.must(open(5))
			w.must(open(6))
			w.equal("charged", w.used("cad"), 1)
			w.must(open(7)) // two are at work
			w.equal("charged", w.used("cad"), 2)
		})
	}
}

// A seat that lingers after a job is none of the share group's, so it makes no way in it: a
// group with a session too many is in no snapshot that can be read. It is taken up as a seat of its own.
func TestAJobsLingeringSeatLetsNobodyIntoAFullShareGroup(t *testing.T) {
	w := ruled(t, lease.Policy{Rules: []lease.Rule{span(lease.RuleLinger, "cad", lease.Subject{}, time.Minute)}}, shared("cad", 4, 2))
	w.must(lease.MakeBooking{ID: "job", Items: []lease.Item{{Feature: "cad", Count: 1}}, For: time.Hour})
	job := as(checkout(1, "cad", 1), "ann", "ws")
	job.Booking = "job"
	w.must(job)
	w.must(as(checkout(2, "cad", 1), "ann", "ws"))
	w.must(as(checkout(3, "cad", 1), "ann", "ws"))
	w.must(lease.CheckIn{Session: session(1)})
	w.must(lease.CancelBooking{ID: "job"})
	w.must(as(checkout(4, "cad", 1), "ann", "ws"))
	w.equal("charged", w.used("cad"), 2)
}
