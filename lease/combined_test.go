package lease_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Regression tests for rules that were right alone and wrong in combination. The combined_*_test.go
// files share these helpers.

func (w *world) policy(rules ...lease.Rule) {
	w.t.Helper()
	w.must(lease.ApplyPolicy{Policy: lease.Policy{Rules: rules}, Expected: lease.AnyVersion})
}

func (w *world) replaceLicense(ents ...lease.Entitlement) {
	w.t.Helper()
	w.must(lease.InstallLicense{Licence: license("L-1", ents...), Replace: true})
}

func (w *world) hasAlarm(kind string) bool {
	return slices.ContainsFunc(w.Raised(""), func(a lease.Alarm) bool { return a.Kind == kind })
}

// by is a checkout of session n for a user.
func by(n byte, name, feature string, count int) lease.Checkout {
	return as(checkout(n, feature, count), name, "ws")
}

func bookingFor(name, id, feature string, count int) lease.MakeBooking {
	c := booking(id, lease.Item{Feature: feature, Count: count})
	c.Only.User = name
	return c
}

// tokenPriced is an uncounted feature whose seats cost units.
func tokenPriced(name string, cost int) lease.Entitlement {
	e := priced(name, 0, cost)
	e.Uncounted, e.BorrowHours = true, 720
	return e
}

func studio(count int) lease.Entitlement {
	e := lendable("studio", count, 720)
	e.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "paint", Count: 1}, {Feature: "post", Count: 1}}}
	return e
}

func TestBookingsFillTheirOwnersReservationOnce(t *testing.T) {
	w := newWorld(t, feature("cad", 10))
	w.policy(rule(lease.RuleReserve, "cad", user("ann"), 1), rule(lease.RuleReserve, "cad", user("bob"), 5))
	for i := range 5 {
		w.must(bookingFor("ann", fmt.Sprint("job", i), "cad", 1))
	}
	w.refused(lease.ReservedForOthers, bookingFor("ann", "sixth", "cad", 1))
	w.must(by(1, "bob", "cad", 5))

	w = newWorld(t, feature("cad", 4))
	w.policy(rule(lease.RuleReserve, "cad", user("ann"), 2))
	w.must(bookingFor("ann", "job", "cad", 2))
	w.must(by(1, "bob", "cad", 2))
	w.must(withBooking(by(2, "ann", "cad", 2), "job"))
}

func TestBookedSeatsCountTowardACap(t *testing.T) {
	w := newWorld(t, feature("cad", 10))
	w.policy(rule(lease.RuleMax, "cad", user("ann"), 2))
	w.must(bookingFor("ann", "job", "cad", 2))
	w.refused(lease.MaxReached, by(1, "ann", "cad", 1))
	w.refused(lease.MaxReached, bookingFor("ann", "other", "cad", 1))
	w.must(withBooking(by(1, "ann", "cad", 2), "job"))
}

func TestABookingFollowsALicenseUpgradeWhileItsJobRuns(t *testing.T) {
	for _, running := range []int{1, 2} {
		w := newWorld(t, feature("cad", 2))
		w.must(bookingFor("ann", "job", "cad", 2))
		w.must(withBooking(by(1, "ann", "cad", running), "job"))
		newer := feature("cad", 2)
		newer.Version = "2027.0"
		w.replaceLicense(newer)
		w.must(lease.CheckIn{Session: session(1)})
		w.refused(lease.NoSeats, by(2, "bob", "cad", 1))
		w.must(withBooking(by(3, "ann", "cad", 2), "job"))
	}
}

func TestTheProcessesOfAJobShareItsBookedSeat(t *testing.T) {
	w := newWorld(t, shared("cad", 1, 4))
	w.must(bookingFor("ann", "job", "cad", 1))
	w.must(withBooking(by(1, "ann", "cad", 1), "job"))
	w.must(withBooking(by(2, "ann", "cad", 1), "job"))
	w.refused(lease.NoSeats, by(3, "ann", "cad", 1)) // not part of the job
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("used of the booking", w.ListBookings("", 1)[0].Lines[0].Used, 1)
	w.must(lease.CheckIn{Session: session(2)})
	w.refused(lease.NoSeats, by(4, "bob", "cad", 1))
	w.must(withBooking(by(5, "ann", "cad", 1), "job"))
}

func TestBookingsDoNotBypassTheLicensesSessionLimit(t *testing.T) {
	cad := shared("cad", 5, 1)
	cad.Share.Total = 2
	w := newWorld(t, cad)
	w.must(by(1, "ann", "cad", 1))
	w.must(bookingFor("ann", "a", "cad", 1))
	w.must(bookingFor("ann", "b", "cad", 1))
	w.must(withBooking(by(2, "ann", "cad", 1), "a"))
	w.refused(lease.SessionsExceeded, withBooking(by(3, "ann", "cad", 1), "b"))
	w.refused(lease.SessionsExceeded, by(3, "ann", "cad", 1))
}

func TestARestartedStepWaitsInsideItsBooking(t *testing.T) {
	w := newWorld(t, feature("cad", 8))
	w.must(bookingFor("ann", "job", "cad", 5))
	w.must(withBooking(by(1, "ann", "cad", 5), "job")) // this step is killed
	restarted := withBooking(by(2, "ann", "cad", 5), "job")
	restarted.Wait = time.Hour
	w.queued(1, restarted)
	w.must(by(3, "bob", "cad", 3))
	w.wait(3 * time.Minute)
	w.queued(1, restarted)
	w.must(lease.Renew{Session: session(3)})
	w.wait(time.Minute)
	w.expireDue()
	w.hold("cad", 2, 3)
}

func TestTokenFeaturesUseTheOverdraftOfTheirPayer(t *testing.T) {
	units, suite := feature("units", 10), studio(2)
	units.Overdraft, suite.Overdraft = 10, 1
	w := newWorld(t, units, tokenPriced("render", 5), tokenPriced("mesh", 5), suite)
	w.policy(rule(lease.RuleMaxOverdraft, "units", lease.Subject{}, 10), rule(lease.RuleMaxOverdraft, "studio", lease.Subject{}, 1))
	for i, step := range []struct {
		feature   string
		overdraft bool
	}{{"render", false}, {"render", false}, {"render", true}, {"mesh", true}, {"paint", false}, {"paint", false}, {"paint", true}} {
		w.equal(fmt.Sprint("overdraft of checkout ", i), w.must(checkout(byte(1+i), step.feature, 1)).Leases[0].Overdraft, step.overdraft)
	}
	w.refused(lease.NoSeats, checkout(20, "render", 1))
	w.refused(lease.NoSeats, checkout(20, "post", 1))
}

func TestLingeringTokensAndSuiteSeatsAreReused(t *testing.T) {
	for _, features := range [][]string{{"render", "render", "render"}, {"paint", "paint", "post", "paint"}} {
		w := newWorld(t, feature("units", 5), tokenPriced("render", 5), studio(1))
		w.policy(span(lease.RuleLinger, "", lease.Subject{}, 10*time.Minute))
		for i, name := range features {
			n := byte(1 + i)
			w.must(by(n, "ann", name, 1))
			w.must(lease.CheckIn{Session: session(n), Close: true})
			w.refused(lease.NoSeats, by(20, "bob", name, 1))
		}
	}
}

func TestARequestNumberCannotBeReusedForAnotherFeature(t *testing.T) {
	w := newWorld(t, feature("cad", 2), feature("mesh", 2))
	w.must(numbered(checkout(1, "cad", 1), 1))
	w.refused(lease.StaleRequest, numbered(checkout(1, "mesh", 1), 1))
	w.refused(lease.StaleRequest, numbered(checkout(1, "cad", 2), 1))
	w.equal("replayed", w.must(numbered(checkout(1, "cad", 1), 1)).Replayed, true)
}
