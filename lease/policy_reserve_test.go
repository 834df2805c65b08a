package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// One seat is set aside for a job of an unnamed user, and the policy reserves another for Ann. When Ann starts the job, the
// job's seat counts as her reserved seat, so the other seat goes to a waiter.
func TestWaiterGetsASpareSeatWhenAJobStartsOnAReservedSeat(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleReserve, "cad", user("ann"), 1)}}, feature("cad", 3))
	w.must(asUser(checkout(1, "cad", 1), "zoe", "ws"))
	w.must(lease.MakeBooking{ID: "job", Items: []lease.Item{{Feature: "cad", Count: 1}}, For: time.Hour})
	w.wantQueuedAt(1, waiting(asUser(checkout(2, "cad", 1), "bob", "ws")))
	job := asUser(checkout(3, "cad", 1), "ann", "ws")
	job.Booking = "job"
	w.must(job)
	w.wantHolders("cad", 1, 2, 3)
	w.wantQueue()
}

// Some license tokens are set aside for a job of an unnamed user, and the policy reserves others for Ann. When Ann starts the
// job, the job's tokens count as her reserved tokens, so the other tokens go to a waiter.
func TestWaiterGetsSpareLicenseTokensWhenAJobStartsOnReservedTokens(t *testing.T) {
	draft := feature("draft", 0)
	draft.Uncounted, draft.Draw = true, lease.Draw{Of: "units", Cost: 2, Per: 1}
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleReserve, "units", user("ann"), 2)}}, feature("units", 6), draft)
	w.must(asUser(checkout(1, "units", 2), "zoe", "ws"))
	w.must(lease.MakeBooking{ID: "job", Items: []lease.Item{{Feature: "draft", Count: 1}}, For: time.Hour})
	w.wantQueuedAt(1, waiting(asUser(checkout(2, "draft", 1), "bob", "ws")))
	job := asUser(checkout(3, "draft", 1), "ann", "ws")
	job.Booking = "job"
	w.must(job)
	w.wantHolders("draft", 2, 3)
}

// A reservation applies to the feature, not to one version. A seat of any version fills the reservation. The reserved seats
// that are not in use are kept free in the highest version, which can serve every request.
func TestReservationCountsOnceAcrossAllVersions(t *testing.T) {
	old, fresh := feature("cad", 1), inVersion(feature("cad", 1), "2027.0")
	fresh2027 := func(c lease.Checkout) lease.Checkout { c.Items[0].Version = "2027.0"; return c }
	reserved := func(feature, who string) lease.Rule { return rule(lease.RuleReserve, feature, user(who), 1) }
	t.Run("filled in the new version", func(t *testing.T) {
		w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{reserved("cad", "ann")}}, old, fresh)
		w.must(fresh2027(asUser(checkout(1, "cad", 1), "ann", "ws")))
		w.must(asUser(checkout(2, "cad", 1), "bob", "ws"))
	})
	t.Run("held in the new version", func(t *testing.T) {
		w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{reserved("cad", "ann")}}, old, fresh)
		w.mustRefuse(lease.ReservedForOthers, fresh2027(asUser(checkout(1, "cad", 1), "bob", "ws")))
		w.must(asUser(checkout(2, "cad", 1), "bob", "ws"))
		w.must(fresh2027(asUser(checkout(3, "cad", 1), "ann", "ws")))
	})
	t.Run("filled in the old version, while a request waits for the new one", func(t *testing.T) {
		w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{reserved("cad", "ann")}}, old, fresh)
		w.wantQueuedAt(1, waiting(fresh2027(asUser(checkout(1, "cad", 1), "bob", "ws"))))
		w.must(asUser(checkout(2, "cad", 1), "ann", "ws"))
		w.wantHolders("cad", 1, 2)
	})
	t.Run("not filled with the only seat that fits another reservation", func(t *testing.T) {
		w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{reserved("cad", "ann"), reserved("cad:VERSION=2027.0", "bob")}}, old, fresh)
		w.mustRefuse(lease.ReservedForOthers, fresh2027(asUser(checkout(1, "cad", 1), "ann", "ws")))
		w.must(asUser(checkout(2, "cad", 1), "ann", "ws"))
		w.must(fresh2027(asUser(checkout(3, "cad", 1), "bob", "ws")))
	})
}

// A user who is not on the allow list (INCLUDE) may still use a seat that is reserved for that user, even by sharing the seat
// or by reusing it while it lingers after check-in.
func TestReservedSeatIsExemptFromTheAllowListEvenWhenLingeringOrShared(t *testing.T) {
	rules := []lease.Rule{
		rule(lease.RuleReserve, "cad", user("ann"), 1), rule(lease.RuleInclude, "cad", user("bob"), 0),
		timeRule(lease.RuleLinger, "cad", lease.Subject{}, time.Minute),
	}
	t.Run("lingering", func(t *testing.T) {
		w := newPolicyWorld(t, lease.Policy{Rules: rules}, feature("cad", 2))
		w.must(asUser(checkout(1, "cad", 1), "ann", "ws"))
		w.must(lease.CheckIn{Session: session(1)})
		w.must(asUser(checkout(2, "cad", 1), "ann", "ws"))
		w.equal("seats in use", w.used("cad"), 1)
		w.mustRefuse(lease.ReservedForOthers, asUser(checkout(3, "cad", 1), "ann", "ws")) // Ann's only reserved seat is in use
	})
	t.Run("shared", func(t *testing.T) {
		w := newPolicyWorld(t, lease.Policy{Rules: rules}, shared("cad", 2, 4))
		w.must(asUser(checkout(1, "cad", 1), "ann", "ws"))
		w.must(asUser(checkout(2, "cad", 1), "ann", "ws"))
		w.mustRefuse(lease.NotIncluded, asUser(checkout(3, "cad", 2), "ann", "ws"))
		w.mustRefuse(lease.NotIncluded, asUser(checkout(4, "cad", 1), "zoe", "ws"))
	})
	t.Run("half lingering", func(t *testing.T) {
		two := append([]lease.Rule{rule(lease.RuleReserve, "cad", user("ann"), 1)}, rules...)
		w := newPolicyWorld(t, lease.Policy{Rules: two}, feature("cad", 3))
		w.must(asUser(checkout(1, "cad", 1), "ann", "ws"))
		w.must(lease.CheckIn{Session: session(1)})
		w.must(asUser(checkout(2, "cad", 2), "ann", "ws"))
		w.equal("seats in use", w.used("cad"), 2)
	})
}

// Ann waits for two features and has reached her cap on the second. Until she is below that cap, her request does not keep
// free seats of the first feature from other users.
func TestWaiterAtItsCapOnOneFeatureDoesNotBlockSeatsOfOtherRequestedFeatures(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleMax, "mesh", user("ann"), 1)}}, feature("cad", 2), feature("mesh", 3))
	held := w.must(asUser(withItem(checkout(1, "mesh", 1), "cad", 1), "ann", "ws")).Leases[0]
	w.must(asUser(checkout(3, "cad", 1), "zoe", "ws"))
	w.wantQueuedAt(1, waiting(withItem(asUser(checkout(2, "cad", 2), "ann", "ws"), "mesh", 1)))
	// Bob queues behind Ann, who is at her cap and therefore does not keep free seats from him.
	w.wantQueuedAt(2, waiting(asUser(checkout(4, "cad", 1), "bob", "ws")))
	w.must(lease.CheckIn{Session: session(3)})
	w.wantHolders("cad", 1, 4)

	w.wantQueuedAt(2, waiting(asUser(checkout(5, "cad", 1), "eve", "ws")))
	// Ann drops below her cap, so free seats of both cad and mesh are now kept for her waiting request.
	w.must(lease.CheckIn{Session: session(1), Refs: []lease.Ref{held.Ref}})
	w.must(lease.CheckIn{Session: session(4)})
	w.wantHolders("cad", 1)
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2)
	w.wantQueue(5)
}

// If a waiter has reached its cap by the time its client repeats the request, later waiters overtake it immediately.
func TestWaiterThatReachesItsCapIsOvertaken(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleMax, "mesh", user("ann"), 1)}}, feature("cad", 3), feature("mesh", 3))
	w.must(asUser(checkout(3, "cad", 2), "zoe", "ws"))
	w.wantQueuedAt(1, waiting(withItem(asUser(checkout(2, "cad", 2), "ann", "ws"), "mesh", 1)))
	// One seat is free, but it is kept for Ann, who is ahead.
	w.wantQueuedAt(2, waiting(asUser(checkout(4, "cad", 1), "bob", "ws")))
	w.must(asUser(checkout(1, "mesh", 1), "ann", "ws"))
	w.wantQueuedAt(1, waiting(withItem(asUser(checkout(2, "cad", 2), "ann", "ws"), "mesh", 1)))
	w.wantHolders("cad", 3, 4)
}

// No free seats are kept for a waiter that could not be served even if all seats were released.
func TestUnsatisfiableWaiterDoesNotBlockOthers(t *testing.T) {
	tokens := func(name string, cost int) lease.Entitlement {
		e := feature(name, 0)
		e.Uncounted, e.Draw = true, lease.Draw{Of: "units", Cost: cost, Per: 1}
		return e
	}
	for _, c := range []struct {
		name     string
		reserved int // how many seats of cad are reserved for another user
		asks     lease.Checkout
		other    string
	}{
		{"more seats than are unreserved", 3, checkout(1, "cad", 3), "cad"},
		{"one feature is fully reserved", 5, withItem(checkout(1, "mesh", 1), "cad", 1), "mesh"},
		{"more tokens than there are", 0, withItem(checkout(1, "draft", 1), "solver", 1), "draft"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleReserve, "cad", user("vip"), max(1, c.reserved))}},
				feature("cad", 5), feature("mesh", 1), feature("units", 10), tokens("draft", 6), tokens("solver", 6))
			w.wantQueuedAt(1, waiting(c.asks))
			held := w.must(checkout(2, c.other, 1)).Leases[0]
			// The check-in makes the ledger try again to serve the waiting request.
			w.must(lease.CheckIn{Session: session(2), Refs: []lease.Ref{held.Ref}})
			w.must(checkout(3, c.other, 1))
		})
	}
}

func TestWaiterIsServedWhenAPolicyRemovesAReservation(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleReserve, "cad", user("vip"), 3)}}, feature("cad", 5))
	w.wantQueuedAt(1, waiting(checkout(1, "cad", 3)))
	w.must(lease.ApplyPolicy{Expected: lease.AnyVersion})
	w.wantHolders("cad", 1)
}

// A user who is not on the allow list may wait for a seat that is reserved for the user's group, but does not keep
// unreserved seats from other users.
func TestUserOutsideTheAllowListWaitsOnlyForReservedSeats(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Groups: []lease.PolicyGroup{designers}, Rules: []lease.Rule{
		rule(lease.RuleReserve, "cad", group("designers"), 1), rule(lease.RuleInclude, "cad", user("zoe"), 0)}}, feature("cad", 2))
	w.must(asUser(checkout(1, "cad", 1), "ann", "ws"))
	w.wantQueuedAt(1, waiting(asUser(checkout(2, "cad", 1), "bob", "ws")))
	w.must(asUser(checkout(3, "cad", 1), "zoe", "ws"))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2, 3)
}

func TestRefusalSaysHowManySeatsAreAvailable(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleReserve, "cad", user("vip"), 1)}}, feature("cad", 5))
	for n, want := range []string{
		"feature cad: the request needs 4 free seats, but only 3 are available (1 reserved for others); request fewer, or try again later",
		"feature cad: requested 4 seats, but only 2 are available (2 of 5 in use); request fewer, or try again later",
	} {
		w.must(checkout(byte(1+n), "cad", 1))
		w.equal("refusal", w.do(checkout(9, "cad", 4)).Refusal.Message, want)
	}
}

// A feature has one seat in each of two versions, and one seat of either version is reserved. A waiter that needs both
// seats can never be served, so neither seat is kept for it.
func TestWaiterThatNeedsASeatReservedForAnotherUserBlocksNoSeats(t *testing.T) {
	old, next := feature("cad", 1), feature("cad", 1)
	old.Version, next.Version = "1.0", "2.0"
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleReserve, "cad", user("vip"), 1)}}, old, next)
	both := checkout(1, "cad", 1)
	both.Items = []lease.Item{{Feature: "cad", Version: "2.0", Count: 1}, {Feature: "cad", Version: "1.0", Count: 1}}
	w.wantQueuedAt(1, waiting(both))
	w.must(checkout(2, "cad", 1))
}

// A suite may have the same name as an individually licensed feature. A reservation for that name applies to the feature
// if the feature has seats.
func TestReservationPrefersAFeatureToASuiteOfTheSameName(t *testing.T) {
	suite := inVersion(feature("studio", 2), "2027.0")
	suite.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "paint", Count: 1}}}
	reserved := lease.Policy{Rules: []lease.Rule{rule(lease.RuleReserve, "studio", user("ann"), 1)}}
	t.Run("the feature holds the reservation", func(t *testing.T) {
		w := newPolicyWorld(t, reserved, suite, feature("studio", 1))
		w.must(asUser(checkout(1, "paint", 2), "bob", "ws"))
		w.mustRefuse(lease.ReservedForOthers, asUser(checkout(2, "studio", 1), "bob", "ws"))
		w.must(asUser(checkout(3, "studio", 1), "ann", "ws"))
	})
	t.Run("a suite seat does not fill the reservation", func(t *testing.T) {
		w := newPolicyWorld(t, reserved, suite, feature("studio", 1))
		w.must(asUser(checkout(1, "paint", 1), "ann", "ws"))
		w.mustRefuse(lease.ReservedForOthers, asUser(checkout(2, "studio", 1), "bob", "ws"))
	})
	t.Run("the suite holds the reservation before log version 2", func(t *testing.T) {
		w := newPolicyWorld(t, reserved, suite, feature("studio", 1))
		set := func(version uint32) {
			if err := w.SetLogVersion(version); err != nil {
				t.Fatal(err)
			}
		}
		set(1)
		w.must(asUser(checkout(1, "studio", 1), "bob", "ws"))
		w.must(lease.CheckIn{Session: session(1), Close: true})
		set(2)
		w.mustRefuse(lease.ReservedForOthers, asUser(checkout(2, "studio", 1), "bob", "ws"))
	})
	t.Run("the suite holds the reservation if there is no such feature", func(t *testing.T) {
		w := newPolicyWorld(t, reserved, suite)
		w.must(asUser(checkout(1, "paint", 1), "bob", "ws"))
		w.mustRefuse(lease.ReservedForOthers, asUser(checkout(2, "paint", 1), "bob", "ws"))
		w.must(asUser(checkout(3, "paint", 1), "ann", "ws"))
	})
}

func TestReservationsAndCapsApplyToLicenseTokens(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleReserve, "units", user("ann"), 5), rule(lease.RuleMax, "units", user("bob"), 6)}},
		feature("units", 12), tokens("cad", 3, "units"))
	w.must(asUser(checkout(1, "cad", 2), "bob", "ws"))
	w.mustRefuse(lease.MaxReached, asUser(checkout(2, "cad", 1), "bob", "ws"))
	w.mustRefuse(lease.ReservedForOthers, asUser(checkout(3, "cad", 1), "eve", "ws"))
	w.must(asUser(checkout(4, "cad", 1), "ann", "ws"))
	w.mustRefuse(lease.NoSeats, asUser(checkout(3, "cad", 2), "eve", "ws"))
	w.must(lease.CheckIn{Session: session(1)})
	w.must(asUser(checkout(3, "cad", 2), "eve", "ws")) // 2 of the 12 license tokens are still reserved for Ann
	w.must(lease.CheckIn{Session: session(4)})
	w.mustRefuse(lease.ReservedForOthers, asUser(checkout(5, "cad", 1), "dan", "ws"))
	w.wait(10 * time.Minute)
	w.expireDue()
	w.must(asUser(checkout(5, "cad", 2), "dan", "ws"))
}
