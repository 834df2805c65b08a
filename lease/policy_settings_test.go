package lease_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func timeRule(k lease.RuleKind, feature string, who lease.Subject, d time.Duration) lease.Rule {
	return lease.Rule{Kind: k, Feature: feature, Who: who, Time: d}
}

func TestPolicySetsTheTTLAndGracePeriodOfNewLeases(t *testing.T) {
	p := lease.Policy{Groups: []lease.PolicyGroup{designers}, Rules: []lease.Rule{
		{Kind: lease.RuleProfile, Who: group("designers"), Time: 10 * time.Second, Grace: 5 * time.Second},
		{Kind: lease.RuleProfile, Feature: "cad", Who: user("bob"), Time: 40 * time.Second, Grace: 0},
		{Kind: lease.RuleProfile, Feature: "cad", Time: 20 * time.Second, Grace: 20 * time.Second},
	}}
	w := newPolicyWorld(t, p, feature("cad", 9), feature("mesh", 9))
	for n, c := range []struct {
		who, feature string
		life, grace  time.Duration
	}{
		{"zoe", "mesh", lease.DefaultProfile.Lifespan, lease.DefaultProfile.Grace},
		{"zoe", "cad", 20 * time.Second, 20 * time.Second},
		{"ann", "mesh", 10 * time.Second, 5 * time.Second},
		{"ann", "cad", 20 * time.Second, 20 * time.Second}, // a rule for the feature overrides a rule for the group
		{"bob", "cad", 40 * time.Second, 0},
	} {
		l := w.must(asUser(checkout(byte(n+1), c.feature, 1), c.who, "ws")).Leases[0]
		w.equal(c.who+" TTL", l.Remaining, c.life)
		w.equal(c.who+" grace", l.Grace, c.grace)
	}
	// A later policy does not shorten existing leases.
	w.must(lease.ApplyPolicy{Policy: lease.Policy{}, Expected: 1})
	w.wait(39 * time.Second)
	// Only Ann's lease of mesh has expired after 39 s. The leases with a TTL of 20 s and a grace period of 20 s last until 40 s.
	w.equal("due", w.expireDue(), 1)
	w.wait(time.Second)
	w.equal("due", w.expireDue(), 3)
	w.equal("cad", w.used("cad"), 0)
	// A new lease that reuses an expired lease's row in the lease table does not inherit the expired lease's TTL.
	l := w.must(asUser(checkout(9, "cad", 1), "ann", "ws")).Leases[0]
	w.equal("TTL without a policy", l.Remaining, lease.DefaultProfile.Lifespan)
}

func TestLingeringSeatCanBeReusedOnlyByTheUserWhoCheckedItIn(t *testing.T) {
	for _, c := range []struct {
		name string
		ent  lease.Entitlement
	}{{"shared", shared("cad", 1, 1)}, {"not shared", feature("cad", 1)}} {
		t.Run(c.name, func(t *testing.T) {
			w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{timeRule(lease.RuleLinger, "cad", lease.Subject{}, time.Minute)}}, c.ent)
			w.must(asUser(checkout(1, "cad", 1), "ann", "ws"))
			w.must(lease.CheckIn{Session: session(1), Close: true})
			w.equal("seats in use", w.used("cad"), 1)
			w.mustRefuse(lease.NoSeats, asUser(checkout(2, "cad", 1), "bob", "ws"))
			w.must(asUser(checkout(3, "cad", 1), "ann", "ws")) // reuses the lingering seat
			w.equal("seats in use", w.used("cad"), 1)
			w.must(lease.CheckIn{Session: session(3)})
			w.must(asUser(checkout(3, "cad", 1), "ann", "ws")) // the session that checked in can also reuse the lingering seat
			w.must(lease.CheckIn{Session: session(3)})
			w.wait(59 * time.Second)
			w.mustRefuse(lease.NoSeats, asUser(checkout(2, "cad", 1), "bob", "ws"))
			w.wait(time.Second)
			w.must(asUser(checkout(2, "cad", 1), "bob", "ws")) // the linger time is over, so the seat is reclaimed instead of denying the request
			reasons := map[lease.Release]int{}
			for _, e := range w.TakeEvents() {
				if e.Kind == lease.Ended {
					reasons[e.Release]++
				}
			}
			w.equal("linger over", reasons[lease.ReleasedLingerOver], 3)
		})
	}
}

func TestSeatStaysInUseForTheMinimumCheckoutTime(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{timeRule(lease.RuleMinCheckout, "cad", lease.Subject{}, time.Minute)}}, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	w.wait(40 * time.Second)
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("seats in use", w.used("cad"), 1)
	w.wait(20 * time.Second)
	w.equal("due", w.expireDue(), 1)
	w.must(checkout(2, "cad", 1))
	w.wait(61 * time.Second)
	w.must(lease.CheckIn{Session: session(2)})
	w.equal("seats in use after a checkout longer than the minimum", w.used("cad"), 0)
}

func TestIdleSeatIsNotReclaimedBeforeTheMinimumTimeoutThatTheVendorSet(t *testing.T) {
	strict := feature("mesh", 2)
	strict.IdleFloor = time.Hour
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{timeRule(lease.RuleIdleTimeout, "", lease.Subject{}, time.Minute)}}, feature("cad", 2), strict)
	w.must(withItem(checkout(1, "cad", 1), "mesh", 1))
	idle := func(d time.Duration) lease.Reply { return w.must(lease.Renew{Session: session(1), Idle: d}) }
	w.equal("held", len(idle(lease.MinIdleTimeout-1).Leases), 2)
	r := idle(lease.MinIdleTimeout)
	w.equal("held", len(r.Leases), 1)
	w.equal("lost", len(r.Lost), 1)
	w.equal("feature", r.Lost[0].Feature, "cad")
	w.equal("reason", r.Lost[0].Reason, lease.ReleasedTimeout)
	w.equal("held", len(idle(time.Hour).Leases), 0)
}

func TestPolicyCanForbidOperatorsToRevokeRecentlyGrantedLeases(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{timeRule(lease.RuleMinKill, "cad", lease.Subject{}, 2*time.Minute)}}, feature("cad", 2), feature("mesh", 1))
	a := w.must(checkout(1, "mesh", 1)).Leases[0].Ref
	b := w.must(checkout(2, "cad", 1)).Leases[0].Ref
	w.mustRefuse(lease.TooSoon, lease.Kill{Refs: []lease.Ref{a, b}})
	w.equal("seats of mesh after the refused kill", w.used("mesh"), 1)
	w.must(lease.Kill{Refs: []lease.Ref{a}})
	w.wait(time.Minute)
	w.must(lease.Renew{Session: session(2)})
	w.wait(time.Minute)
	w.equal("killed", len(w.must(lease.Kill{Refs: []lease.Ref{b}}).Released), 1)
}

func TestOverdraftMustBeAllowedByBothLicenseAndPolicy(t *testing.T) {
	ent := feature("cad", 2)
	ent.Overdraft = 2
	w := newWorld(t, ent)
	w.must(checkout(1, "cad", 2))
	w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1)) // the license has an overdraft, but no policy allows its use
	w.must(lease.ApplyPolicy{Policy: lease.Policy{Rules: []lease.Rule{rule(lease.RuleMaxOverdraft, "cad", lease.Subject{}, 1)}}})
	l := w.must(checkout(2, "cad", 1)).Leases[0]
	w.equal("flagged", l.Overdraft, true)
	w.mustRefuse(lease.NoSeats, checkout(3, "cad", 1))
	w.must(lease.ApplyPolicy{Policy: lease.Policy{Rules: []lease.Rule{rule(lease.RuleMaxOverdraft, "cad", lease.Subject{}, 9)}}, Expected: 1})
	w.must(checkout(3, "cad", 1))
	w.mustRefuse(lease.NoSeats, checkout(4, "cad", 1)) // the policy allows an overdraft of 9, but the license only 2
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("flagged", w.must(checkout(4, "cad", 1)).Leases[0].Overdraft, false)
}

// The policy's overdraft limit applies to the whole feature, not to each version. The overdraft is allotted to the highest
// version first, because that version's seats can serve every request.
func TestOverdraftLimitInAPolicyIsSharedByAllVersionsOfAFeature(t *testing.T) {
	old, fresh := feature("cad", 1), inVersion(feature("cad", 1), "2027.0")
	old.Overdraft, fresh.Overdraft = 2, 2
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleMaxOverdraft, "cad", lease.Subject{}, 3)}}, old, fresh)
	for n := range byte(5) {
		w.must(checkout(n+1, "cad", 1))
	}
	w.mustRefuse(lease.NoSeats, checkout(6, "cad", 1))
	for _, p := range w.Pools("") {
		w.equal(p.Version, p.OverdraftAllowed, map[string]int{"2026.0": 1, "2027.0": 2}[p.Version])
	}
}

func TestSoftLimitRaisesAnAlarmButRefusesNothing(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleSoftLimit, "cad", lease.Subject{}, 1)}}, feature("cad", 3))
	w.must(checkout(1, "cad", 1))
	w.equal("alarms", len(w.Alarms("")), 0)
	w.must(checkout(2, "cad", 1))
	w.equal("alarms", strings.Join(w.Alarms(""), "\n"), "feature cad of tenant default: 2 seats in use, above the soft limit of 1")
}

func TestExplainPolicyDescribesTheCurrentEffectOfEachRule(t *testing.T) {
	groups := []lease.PolicyGroup{designers, {Name: "idle", Members: []string{"x"}}}
	ent := feature("cad", 4)
	ent.Overdraft, ent.LingerMin, ent.MinCheckout, ent.MaxLeaseTime = 1, time.Hour, 2*time.Hour, 3*time.Hour
	w := newWorld(t, ent)
	w.must(asUser(checkout(1, "cad", 3), "zoe", "ws"))
	const deniesZoe = "the policy would deny the next checkout of 1 current holder (zoe@ws)"
	for _, c := range []struct {
		rule     lease.Rule
		severity lease.Severity
		now      string
	}{
		{rule(lease.RuleReserve, "cad", group("designers"), 1), "ok", "0 of these seats are in use or booked, so 1 more would be kept free"},
		{rule(lease.RuleReserve, "cad", group("designers"), 2), "warning", "too few seats are free, so only 1 of 2 can be reserved until other users check in"},
		{rule(lease.RuleReserve, "cad", group("designers"), 5), "warning", "the rule reserves 5 seats, but the license has only 4"},
		{rule(lease.RuleMax, "cad", user("zoe"), 2), "warning", deniesZoe + "; matching users currently hold 3 seats, which exceeds the cap of 2; they keep their leases, but get no more until they are below the cap"},
		{rule(lease.RuleMax, "cad", user("zoe"), 9), "warning", "the cap has no effect, because the license has only 4 seats"},
		{rule(lease.RuleMax, "cad", user("ann"), 1), "ok", "matching users currently hold 0 seats, and can check out 1 more"},
		{rule(lease.RuleMax, "cda", user("ann"), 1), "warning", "no license of tenant default has the feature cda"},
		{rule(lease.RuleExclude, "cad:VERSION=1.0", user("ann"), 0), "warning", "no license of tenant default has cad with VERSION 1.0"},
		{rule(lease.RuleExclude, "cad:HOSTID=x", user("ann"), 0), "warning", "no license of tenant default has cad with HOSTID x"},
		{rule(lease.RuleExclude, "cad", user("zoe"), 0), "warning", deniesZoe},
		{rule(lease.RuleMaxOverdraft, "cad", lease.Subject{}, 2), "warning", "the license allows an overdraft of only 1 seat, which applies instead"},
		{rule(lease.RuleSoftLimit, "cad", lease.Subject{}, 2), "warning", "the alarm would be raised immediately, because 3 seats are in use"},
		{rule(lease.RuleBorrowLow, "cad", lease.Subject{}, 4), "warning", "no seat could be borrowed, because the license has only 4 seats"},
		{timeRule(lease.RuleIdleTimeout, "cad", lease.Subject{}, time.Minute), "warning", "the minimum idle timeout for this license is 15m0s, which applies instead"},
		{timeRule(lease.RuleLinger, "cad", lease.Subject{}, time.Minute), "warning", "the license sets a linger time of 1h0m0s, which applies instead"},
		{timeRule(lease.RuleMinCheckout, "cad", lease.Subject{}, time.Minute), "warning", "the license sets a minimum checkout time of 2h0m0s, which applies instead"},
		{timeRule(lease.RuleProfile, "cad", lease.Subject{}, 4*time.Hour), "warning", "the license limits the TTL plus grace period to 3h0m0s, so leases are shortened to that"},
		{rule(lease.RuleMax, "cad", group("nobody"), 1), "error", `max: unknown group "nobody"; define it under groups`},
	} {
		list := w.Freeze().ExplainPolicy(lease.Policy{Groups: groups, Rules: []lease.Rule{c.rule}})
		f := list[len(list)-1]
		if f.Rule != 0 || f.Severity != c.severity || f.Now != c.now {
			t.Errorf("%s %s:\n got %s: %s\nwant %s: %s", c.rule.Kind, c.rule.Feature, f.Severity, f.Now, c.severity, c.now)
		}
	}
	list := w.Freeze().ExplainPolicy(lease.Policy{Groups: groups, Rules: []lease.Rule{
		rule(lease.RuleReserve, "cad", group("designers"), 1), rule(lease.RuleMax, "cad", user("ann"), 1)}})
	w.equal("a cap beside a reservation", list[len(list)-1].Now,
		"matching users currently hold 0 seats, and can check out 1 more; the cap does not stop them from using seats that are reserved for them")
	var many []lease.Rule
	for i := range lease.MaxReservations + 1 {
		many = append(many, rule(lease.RuleReserve, "cad", user(fmt.Sprint("u", i)), 1))
	}
	w.equal("one reservation too many", w.Freeze().ExplainPolicy(lease.Policy{Rules: many})[0].Severity, lease.FindingError)
	w.equal("error from setting log version 4", w.SetLogVersion(4), error(nil))
	list = w.Freeze().ExplainPolicy(lease.Policy{Rules: many})
	w.equal("one too many at log version 4", list[len(list)-1].Now, "this rule is ignored, because cad already has the maximum of 256 reservations; reserve seats for groups instead")
	w.equal("the last rule within the limit is ignored", strings.Contains(list[len(list)-2].Now, "is ignored"), false)
	list = w.Freeze().ExplainPolicy(lease.Policy{Groups: groups})
	w.equal("idle group", list[1].Now, "no rule uses this group")
	w.equal("policy", w.Policy("").Version, uint64(0)) // ExplainPolicy did not apply any policy
}

func TestLicenseLimitsTheTTLAndGracePeriodThatAPolicyCanSet(t *testing.T) {
	cad := withLeaseTime(feature("cad", 1), 30*time.Second)
	cad.MaxLeaseTime = 20 * time.Second
	w := newWorld(t)
	w.mustRefuse(lease.Invalid, lease.InstallLicense{License: license("L-1", cad)})
	cad.MaxLeaseTime = time.Minute
	w.replaceLicense(cad)
	w.policy(lease.Rule{Kind: lease.RuleProfile, Time: 40 * time.Second, Grace: day})
	l := w.must(checkout(1, "cad", 1)).Leases[0]
	w.equal("TTL", l.Remaining, 40*time.Second)
	w.equal("grace period", l.Grace, 20*time.Second)
}

// idleWorld returns a ledger in which the idle timeout has just reclaimed the only seat of cad from session 1, which last
// sent a heartbeat 40 s before.
func idleWorld(t *testing.T, cad lease.Entitlement) (*world, lease.Ref) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{timeRule(lease.RuleIdleTimeout, "", lease.Subject{}, time.Minute)}}, cad)
	ref := w.must(checkout(1, "cad", 1)).Leases[0].Ref
	w.wait(40 * time.Second)
	r := w.must(lease.Renew{Session: session(1), Idle: time.Hour})
	w.equal("lost", r.Lost[0].Ref, ref)
	w.equal("held", len(r.Leases), 0)
	return w, ref
}

func TestSeatReclaimedAsIdleIsFreeOnceItsProgramConfirmsTheLoss(t *testing.T) {
	for name, confirm := range map[string]func(lease.Ref) lease.CheckIn{
		"by lease":   func(ref lease.Ref) lease.CheckIn { return lease.CheckIn{Session: session(1), Refs: []lease.Ref{ref}} },
		"all leases": func(lease.Ref) lease.CheckIn { return lease.CheckIn{Session: session(1)} },
		"by closing": func(lease.Ref) lease.CheckIn { return lease.CheckIn{Session: session(1), Close: true} },
	} {
		t.Run(name, func(t *testing.T) {
			w, ref := idleWorld(t, feature("cad", 1))
			w.wantQueuedAt(1, waiting(checkout(2, "cad", 1)))
			w.equal("another session's check-in is refused", w.do(lease.CheckIn{Session: session(2), Refs: []lease.Ref{ref}}).Refusal != nil, true)
			w.equal("reason", w.must(confirm(ref)).Released[0].Reason, lease.ReleasedTimeout)
			w.wantHolders("cad", 2)
		})
	}
}

// The program may not have received the response, and then uses the seat for as long as its previous heartbeat allows.
func TestSeatReclaimedAsIdleIsOtherwiseFreeWhenItsLeaseWouldHaveExpired(t *testing.T) {
	w, ref := idleWorld(t, feature("cad", 1))
	w.wait(lease.DefaultProfile.Lifespan + lease.DefaultProfile.Grace - 40*time.Second - time.Millisecond)
	w.equal("the loss is reported again", len(w.must(lease.Renew{Session: session(1), Held: []lease.Ref{ref}, Idle: time.Hour}).Lost), 1)
	w.equal("another session is denied", w.do(checkout(2, "cad", 1)).Refusal != nil, true)
	w.wait(time.Millisecond)
	w.must(checkout(3, "cad", 1))
}

func TestProgramGetsTheSeatThatItLostAsIdleAgainUnlessSomebodyWaits(t *testing.T) {
	w, ref := idleWorld(t, feature("cad", 1))
	w.equal("the lease is new", w.must(checkout(1, "cad", 1)).Leases[0].Token > ref.Token, true)

	w, _ = idleWorld(t, feature("cad", 1))
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 1)))
	w.wantQueuedAt(2, waiting(checkout(1, "cad", 1)))
}

func TestWaitersThatCannotTakeASeatDoNotKeepItFromTheProgramThatLostItAsIdle(t *testing.T) {
	w := newWorld(t, feature("cad", 10))
	w.policy(timeRule(lease.RuleIdleTimeout, "", lease.Subject{}, time.Minute), rule(lease.RuleMax, "cad", user("ann"), 1), rule(lease.RuleMax, "cad", user("bob"), 1))
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.must(checkoutBy(2, "bob", "cad", 1))
	w.wantQueuedAt(1, waiting(checkoutBy(3, "bob", "cad", 1)))
	w.must(lease.Renew{Session: session(1), Idle: time.Hour})
	w.must(checkoutBy(1, "ann", "cad", 1))
}

func TestProgramGetsTheSeatThatItLostAsIdleIfAFreeSeatIsEnoughForTheWaiter(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{timeRule(lease.RuleIdleTimeout, "", lease.Subject{}, time.Minute)}}, feature("cad", 2), feature("mesh", 1))
	w.must(checkout(1, "cad", 1))
	w.must(checkout(2, "mesh", 1))
	w.wantQueuedAt(1, waiting(withItem(checkout(3, "cad", 1), "mesh", 1)))
	w.must(lease.Renew{Session: session(1), Idle: time.Hour})
	w.must(checkout(1, "cad", 1))
}

func TestKillOfASeatReclaimedAsIdleReportsTheWholeLingerTime(t *testing.T) {
	cad := feature("cad", 1)
	cad.LingerMin = time.Hour
	w, ref := idleWorld(t, cad)
	w.equal("predicted", w.LingerAfterKill(ref.ID), time.Hour)
	w.equal("reported", w.must(lease.Kill{Refs: []lease.Ref{ref}}).Leases[0].Remaining, time.Hour)
}

func TestSeatReclaimedAsIdleLingersForItsUserIfTheLicenseRequiresIt(t *testing.T) {
	cad := feature("cad", 1)
	cad.LingerMin = time.Hour
	restarted := checkout(1, "cad", 1)
	restarted.Session = session(3)
	for name, comeBack := range map[string]func(w *world, ref lease.Ref){
		"same session": func(w *world, _ lease.Ref) { w.must(checkout(1, "cad", 1)) },
		"new session after a confirmation": func(w *world, ref lease.Ref) {
			w.must(lease.CheckIn{Session: session(1), Refs: []lease.Ref{ref}})
			w.must(restarted)
		},
		"new session after the expiry": func(w *world, _ lease.Ref) {
			w.equal("denied while the first program may be running", w.do(restarted).Refusal != nil, true)
			w.wait(lease.DefaultProfile.Lifespan + lease.DefaultProfile.Grace - 40*time.Second)
			w.expireDue()
			w.equal("seats in use", w.used("cad"), 1)
			w.must(restarted)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, ref := idleWorld(t, cad)
			w.wantQueuedAt(1, waiting(checkout(2, "cad", 1)))
			comeBack(w, ref)
		})
	}
}
