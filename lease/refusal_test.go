package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestRefusalMessageCountsSeatsHeldForQueuedRequests(t *testing.T) {
	w := newWorld(t, feature("cad", 3))
	w.must(checkout(1, "cad", 1))
	large := checkout(2, "cad", 3)
	large.Wait = time.Minute
	w.mustRefuse(lease.InQueue, large)
	w.equal("refusal", w.do(checkout(3, "cad", 1)).Refusal.Message,
		"feature cad: no free seat (1 of 3 in use, 2 held for earlier requests, 1 request in the queue); try again later")
}

func TestDirectCheckoutOfASuiteOrPackageIsRefusedWithAListOfItsComponents(t *testing.T) {
	for kind, suite := range map[string]bool{"package": false, "suite": true} {
		office := feature("office", 2)
		office.Package = lease.Package{Suite: suite, Components: []lease.Component{{Feature: "cad", Count: 1}, {Feature: "mesh", Count: 1}}}
		w := newWorld(t, office)
		w.equal("refusal", w.do(checkout(1, "office", 1)).Refusal.Message,
			"office is a "+kind+" and cannot be checked out directly; check out its components: cad, mesh")
	}
}

func TestAlarmNamesTheAdminsWhoResumedCheckoutsEarlyAfterARestore(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("mesh", 1))
	w.must(lease.Fence{})
	w.must(lease.LiftFence{Feature: "mesh", By: "bob"})
	w.must(lease.LiftFence{Feature: "cad", By: "ann"})
	alarms := w.Alarms("default")
	w.equal("alarm", alarms[len(alarms)-1],
		"ann, bob lifted the fence for cad, mesh of tenant default after a restore or recovery, so seats may be in use twice for another 4m0s")
}

func TestResumingCheckoutsFailsIfTheyAreNotPaused(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	for scope, c := range map[string]lease.LiftFence{
		"this cluster":                  {},
		"tenant lab":                    {Tenant: "lab"},
		"feature cad of tenant lab":     {Tenant: "lab", Feature: "cad"},
		"feature cad of tenant default": {Feature: "cad"},
	} {
		w.equal("refusal", w.do(c).Refusal.Message, "no fence was lifted, because none applies to "+scope)
	}
}

func TestPolicyCheckExplainsWhyARuleHasNoEffect(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	for want, r := range map[string]lease.Rule{
		"the rule has no effect, because the license allows no overdraft":                   rule(lease.RuleMaxOverdraft, "cad", lease.Subject{}, 2),
		"too few seats are free, so only 0 of 1 can be reserved until other users check in": rule(lease.RuleReserve, "cad", user("vip"), 1),
	} {
		list := w.Freeze().ExplainPolicy(lease.Policy{Rules: []lease.Rule{r}})
		w.equal("finding", list[len(list)-1].Now, want)
	}
}

func TestRefusalGivesTheTrueReasonIfLicenseTokensDoNotSuffice(t *testing.T) {
	w := newWorld(t, feature("units", 60), tokenPriced("fea", 40), tokenPriced("cfd", 80))
	message := func(c lease.Checkout) string { return w.do(c).Refusal.Message }
	w.equal("too few", message(checkout(1, "cfd", 1)),
		"feature cfd: a seat costs 80 license tokens from units, which has only 60; install a license with more license tokens")

	w.replace(license("top-up", inVersion(feature("units", 30), "2026.1")))
	const split = "feature cfd: a seat costs 80 license tokens from units, which has 90, but at most 60 in one pool, and a request cannot combine pools; " +
		"ask the vendor for license tokens with the same version and terms"
	w.equal("two pools", message(checkout(1, "cfd", 1)), split)
	w.equal("two seats", message(checkout(1, "fea", 2)),
		"feature fea: requested 2 seats, but the license allows at most 1, because a request cannot combine the pools of units")
	w.must(checkout(1, "fea", 1))
	w.equal("free in two pools", message(checkout(2, "fea", 1)),
		"feature fea: no free seat (1 of 1 in use; a seat costs 40 license tokens from units, which has 50 of 90 free, "+
			"but at most 30 in one pool, and a request cannot combine pools); try again later")

	w.replace(license("last-year", validBetween(0, -1, tokenPriced("cfd", 80))))
	w.equal("beside an expired price", message(checkout(2, "cfd", 1)), split)
}

func TestRefusalNamesTheRequestedVariant(t *testing.T) {
	w := newWorld(t, editions(feature("cad", 1), "2026.0")...)
	w.must(edition(1, "basic"))
	w.equal("full", w.do(edition(2, "basic")).Refusal.Message, `feature cad (edition "basic"): no free seat (1 of 1 in use); try again later`)
	w.equal("booking", w.do(booking("job", editionSeats("basic", 2))).Refusal.Message,
		`feature cad (edition "basic"): requested 2 seats, but the license allows at most 1`)
	waiting := edition(2, "basic")
	waiting.Wait = time.Minute
	w.equal("queued", w.do(waiting).Refusal.Message, `feature cad (edition "basic"): no free seat; waiting at position 1`)
	w.policy(rule(lease.RuleExclude, "cad:VARIANT=pro", user("eve"), 0))
	w.equal("excluded", w.do(asUser(edition(3, "pro"), "eve", "ws")).Refusal.Message, `feature cad (edition "pro"): the policy excludes eve@ws`)
}
