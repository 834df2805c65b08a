package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func expiringIn(e lease.Entitlement, in time.Duration) lease.Entitlement {
	e.Expiry, e.Serial = startDate+lease.Date(in.Milliseconds()), "rented-"+e.Feature
	return e
}

func TestCheckInByLeaseIDAloneDoesNotReleaseABorrowedSeat(t *testing.T) {
	w := newBorrowWorld(t, borrowable("cad", 1, 720))
	lent := w.must(borrow(1, "cad", 72*time.Hour)).Leases[0]
	w.mustRefuse(lease.Fenced, lease.CheckIn{Session: session(1), Refs: []lease.Ref{{ID: lent.ID}}})
	w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1))
}

func TestBorrowedSeatsCannotExceedTheLicensedCountOnAnyFutureDate(t *testing.T) {
	w := newBorrowWorld(t, borrowable("cad", 1, 720), expiringIn(borrowable("cad", 9, 720), 12*time.Hour))
	w.must(borrow(1, "cad", 25*day))
	w.mustRefuse(lease.BorrowTooLong, borrow(2, "cad", 25*day))
	short := w.must(borrow(2, "cad", 12*time.Hour)).Leases[0]
	w.mustRefuse(lease.BorrowTooLong, lease.RenewBorrow{Ref: short.Ref, For: 25 * day})
	w.replaceLicense(borrowable("cad", 1, 720))
	w.mustRefuse(lease.BorrowNoneLeft, lease.RenewBorrow{Ref: short.Ref, For: 25 * day})
}

func TestBorrowPeriodCannotExtendPastTheDateWhenItsLicenseIsSuperseded(t *testing.T) {
	next := borrowable("cad", 1, 720)
	next.Version, next.Start, next.Issued, next.Supersedes = "2027.0", startDate+lease.Date(day.Milliseconds()), startDate, []string{"cad"}
	w := newBorrowWorld(t, borrowable("cad", 5, 720), next)
	w.mustRefuse(lease.BorrowTooLong, borrow(1, "cad", 2*day))
	w.must(borrow(1, "cad", day))
}

func TestSeatsBorrowedUnderAnOldVersionCountAgainstTheNewOne(t *testing.T) {
	w := newBorrowWorld(t, borrowable("cad", 1, 720))
	w.must(borrow(1, "cad", 20*day))
	newer := borrowable("cad", 1, 720)
	newer.Version = "2027.0"
	w.replaceLicense(newer, expiringIn(newer, 10*day))
	w.mustRefuse(lease.BorrowTooLong, borrow(2, "cad", 20*day))
	w.must(borrow(2, "cad", 10*day))
}

func TestBorrowCannotOutlastTheLicenseTokensThatPayForIt(t *testing.T) {
	w := newBorrowWorld(t, expiringIn(feature("units", 10), day), tokenPriced("render", 5))
	w.mustRefuse(lease.BorrowTooLong, borrow(1, "render", 2*day))
	lent := w.must(borrow(1, "render", time.Hour)).Leases[0]
	w.mustRefuse(lease.BorrowTooLong, lease.RenewBorrow{Ref: lent.Ref, For: 2 * day})
	w.replaceLicense(tokenPriced("render", 5))
	w.mustRefuse(lease.BorrowOff, lease.RenewBorrow{Ref: lent.Ref, For: 2 * time.Hour})
}

func TestBorrowLimitAlsoAppliesToSuitesAndLicenseTokens(t *testing.T) {
	w := newBorrowWorld(t, studioSuite(3), feature("units", 10), tokenPriced("render", 5))
	w.policy(rule(lease.RuleBorrowLow, "studio", lease.Subject{}, 2), rule(lease.RuleBorrowLow, "units", lease.Subject{}, 5))
	w.must(borrow(1, "paint", day))
	w.mustRefuse(lease.BorrowNoneLeft, borrow(2, "post", day))
	w.must(borrow(3, "render", day))
	w.mustRefuse(lease.BorrowNoneLeft, borrow(4, "render", day))
}

func TestKilledLeaseKeepsItsSeatForTheLingerAndMinimumCheckoutTimes(t *testing.T) {
	for _, terms := range []lease.Terms{{LingerMin: time.Hour}, {MinCheckout: time.Hour}} {
		cad := feature("cad", 1)
		cad.Terms = terms
		w := newWorld(t, cad)
		l := w.must(checkoutBy(1, "ann", "cad", 1)).Leases[0]
		for range 2 {
			w.must(lease.Kill{Refs: []lease.Ref{l.Ref}})
			w.mustRefuse(lease.NoSeats, checkoutBy(2, "ann", "cad", 1))
		}
		w.equal("leases that the holder has lost", len(w.must(lease.Renew{Session: session(1)}).Lost), 1)
		w.wait(time.Hour)
		w.must(checkoutBy(2, "ann", "cad", 1))
	}
}

func TestBorrowedSeatStillLingersAfterAnEarlyReturn(t *testing.T) {
	cad := borrowable("cad", 1, 720)
	cad.LingerMin = time.Hour
	w := newBorrowWorld(t, cad)
	w.must(lease.ReturnEarly{Ref: w.must(borrow(1, "cad", day)).Leases[0].Ref})
	w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1))
}

func TestReusingTheSeatOfAJustKilledLeaseRaisesAnAlarm(t *testing.T) {
	for name, holderStops := range map[string]func(w *world){
		"the holder's heartbeat":     func(w *world) { w.must(lease.Renew{Session: session(1)}) },
		"the holder's lease expires": func(w *world) { w.wait(4 * time.Minute) },
	} {
		w := newWorld(t, feature("cad", 1))
		// A linger time from the policy does not apply to a killed lease.
		w.policy(timeRule(lease.RuleLinger, "cad", lease.Subject{}, time.Hour))
		w.must(lease.Kill{Refs: []lease.Ref{w.must(checkout(1, "cad", 1)).Leases[0].Ref}})
		w.equal("alarm while the seat is free", w.hasAlarm("reclaimed"), false)
		w.must(checkout(2, "cad", 1))
		w.equal("alarm", w.hasAlarm("reclaimed"), true)
		holderStops(w)
		w.equal("alarm after "+name, w.hasAlarm("reclaimed"), false)
	}
}

// Two leases of one session can share a suite seat, but the borrowed seats of each suite component must still fit that
// component's licensed count.
func TestBorrowedSeatsOfASuiteComponentCannotExceedItsLicensedCount(t *testing.T) {
	w := newBorrowWorld(t, studioSuite(2))
	w.must(lease.RevokeBorrow{ID: w.must(borrow(1, "post", 2*day)).Leases[0].ID})
	lent := w.must(borrow(1, "post", day)).Leases[0]
	w.replaceLicense(studioSuite(1))
	w.mustRefuse(lease.BorrowNoneLeft, lease.RenewBorrow{Ref: lent.Ref, For: 3 * day})
}

func TestSharedSeatsCannotBeBorrowedIfTheLicenseShrinksBelowTheSeatsInUse(t *testing.T) {
	cad := borrowable("cad", 3, 168)
	cad.Share = lease.ShareRule{By: lease.MaskUser | lease.MaskHost, MaxSessions: 4}
	w := newBorrowWorld(t, cad)
	ann := func(session byte, count int) lease.Borrow {
		c := borrow(session, "cad", day)
		c.Principal.User, c.Item.Count = "ann", count
		return c
	}
	w.must(ann(1, 3))
	w.must(ann(2, 1))
	cad.Count = 2
	w.replaceLicense(cad)
	w.mustRefuse(lease.BorrowNoneLeft, ann(3, 1))
}

// Both the policy and the license limit borrowing, and the stricter limit applies.
func TestThePolicyLimitsWhoBorrowsForHowLongAndHowMany(t *testing.T) {
	ann := func(n byte, term time.Duration) lease.Borrow {
		b := borrow(n, "cad", term)
		b.Principal = lease.Principal{User: "ann", Host: "ws"}
		return b
	}
	hours := func(feature string, who lease.Subject, n int) lease.Rule {
		return rule(lease.RuleMaxBorrow, feature, who, n)
	}
	for _, c := range []struct {
		name  string
		rules []lease.Rule
		term  time.Duration
		want  lease.Reason // the refusal reason, or empty if the request must be granted
	}{
		{"no rules", nil, 24 * time.Hour, ""},
		{"only others are included", []lease.Rule{rule(lease.RuleIncludeBorrow, "cad", user("bob"), 0)}, time.Hour, lease.BorrowOff},
		{"included through a group", []lease.Rule{rule(lease.RuleIncludeBorrow, "cad", user("bob"), 0), rule(lease.RuleIncludeBorrow, "", group("designers"), 0)}, time.Hour, ""},
		{"excluded from borrowing", []lease.Rule{rule(lease.RuleExcludeBorrow, "cad", user("ann"), 0)}, time.Hour, lease.BorrowOff},
		{"exclusion overrides inclusion", []lease.Rule{rule(lease.RuleIncludeBorrow, "cad", user("ann"), 0), rule(lease.RuleExcludeBorrow, "", group("designers"), 0)}, time.Hour, lease.BorrowOff},
		{"another feature's rule", []lease.Rule{rule(lease.RuleExcludeBorrow, "mesh", user("ann"), 0), hours("mesh", lease.Subject{}, 0)}, time.Hour, ""},
		{"up to the policy's hours", []lease.Rule{hours("cad", lease.Subject{}, 8)}, 8 * time.Hour, ""},
		{"beyond the policy's hours", []lease.Rule{hours("cad", lease.Subject{}, 8)}, 8*time.Hour + 1, lease.BorrowTooLong},
		{"longer than the license allows, regardless of the policy", []lease.Rule{hours("cad", lease.Subject{}, 500)}, 48*time.Hour + 1, lease.BorrowTooLong},
		{"user's limit overrides the general limit", []lease.Rule{hours("cad", lease.Subject{}, 2), hours("cad", user("ann"), 24)}, 24 * time.Hour, ""},
		{"limit of zero hours", []lease.Rule{hours("cad", lease.Subject{}, 0)}, time.Minute, lease.BorrowOff},
		{"excluded from the feature", []lease.Rule{rule(lease.RuleExclude, "cad", user("ann"), 0)}, time.Hour, lease.Excluded},
		{"capped", []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 0)}, time.Hour, lease.MaxReached},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newPolicyWorld(t, lease.Policy{Groups: []lease.PolicyGroup{designers}, Rules: c.rules}, borrowable("cad", 3, 48), borrowable("mesh", 1, 48))
			w.must(newBorrowKey("first"))
			if c.want != "" {
				w.mustRefuse(c.want, ann(1, c.term))
				return
			}
			w.equal("term", w.must(ann(1, c.term)).Leases[0].Remaining, c.term)
		})
	}
}

// The low-water mark is the number of seats that may not be borrowed. Ordinary checkouts can still use those seats.
func TestPolicyCanKeepSomeSeatsFromBeingBorrowed(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleBorrowLow, "cad", lease.Subject{}, 2)}}, borrowable("cad", 3, 48))
	w.must(newBorrowKey("first"))
	first := w.must(borrow(1, "cad", time.Hour)).Leases[0]
	w.mustRefuse(lease.BorrowNoneLeft, borrow(2, "cad", time.Hour))
	w.must(checkout(2, "cad", 1))
	// The borrow limit applies even to a seat that the session already holds.
	w.mustRefuse(lease.BorrowNoneLeft, borrow(2, "cad", time.Hour))
	w.must(checkout(3, "cad", 1))
	w.must(lease.ReturnEarly{Ref: first.Ref})
	w.equal("held and borrowed", w.must(borrow(2, "cad", time.Hour)).Leases[0].State, lease.Borrowed)
}

// The low-water mark counts the seats of all versions that its rule applies to, including versions that cannot be borrowed.
func TestBorrowLimitCountsTheSeatsOfAllVersions(t *testing.T) {
	old, fresh := feature("cad", 2), borrowable("cad", 3, 48)
	old.Version, fresh.Version = "1.0", "2.0"
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleBorrowLow, "cad", lease.Subject{}, 3)}}, old, fresh)
	w.must(newBorrowKey("first"))
	w.must(borrow(1, "cad", time.Hour))
	w.must(borrow(2, "cad", time.Hour))
	w.mustRefuse(lease.BorrowNoneLeft, borrow(3, "cad", time.Hour))
}

func TestRefusalToBorrowPastTheExpiryMentionsAnInstalledRenewal(t *testing.T) {
	cad := borrowable("cad", 1, 720)
	w := newBorrowWorld(t, validBetween(0, 2, cad))
	const expires = "feature cad: its license expires on 2026-03-03 12:00:00, before the borrow period would end"
	w.equal("without a renewal", w.do(borrow(1, "cad", 5*day)).Refusal.Message, expires+"; borrow for a shorter time")
	w.replace(license("renewal", validBetween(2, 367, inVersion(cad, "2027.0"))))
	w.equal("with a renewal", w.do(borrow(1, "cad", 5*day)).Refusal.Message,
		expires+", and its renewal cannot be borrowed before it starts; borrow for a shorter time")
}
