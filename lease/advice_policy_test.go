package lease_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// deniedBy returns the findings that name current holders, by rule.
func deniedBy(w *world, p lease.Policy) map[int]string {
	found := map[int]string{}
	for _, f := range w.Freeze().ExplainPolicy(p) {
		if strings.Contains(f.Now, "would deny") {
			w.equal("severity", f.Severity, lease.FindingWarning)
			found[f.Rule] = f.Now
		}
	}
	return found
}

func TestExplainPolicyNamesTheHoldersWhoseCheckoutWouldBeDenied(t *testing.T) {
	include := rule(lease.RuleInclude, "lens", user("otto"), 0)
	paid := feature("solver", 5)
	paid.Draw = lease.Draw{Of: "units", Cost: 2, Per: 1}
	for name, c := range map[string]struct {
		feature string
		rules   []lease.Rule
		denied  bool
	}{
		"name in another case":      {"lens", []lease.Rule{rule(lease.RuleInclude, "lens", user("Mia"), 0)}, false},
		"included by a later rule":  {"lens", []lease.Rule{include, rule(lease.RuleInclude, "lens", user("m*"), 0)}, false},
		"seat is reserved":          {"lens", []lease.Rule{include, rule(lease.RuleReserve, "lens", user("mia"), 2)}, false},
		"too few reserved seats":    {"lens", []lease.Rule{include, rule(lease.RuleReserve, "lens", user("mia"), 1)}, true},
		"rule for another feature":  {"solver", []lease.Rule{include}, false},
		"include for all features":  {"lens", []lease.Rule{rule(lease.RuleInclude, "", user("otto"), 0)}, true},
		"excluded and included":     {"lens", []lease.Rule{rule(lease.RuleExclude, "", user("mia"), 0), rule(lease.RuleInclude, "lens", user("mia"), 0)}, true},
		"cap below the checkout":    {"lens", []lease.Rule{rule(lease.RuleMax, "lens", user("mia"), 1)}, true},
		"cap equal to the checkout": {"lens", []lease.Rule{rule(lease.RuleMax, "lens", user("mia"), 2)}, false},
		"rule for license tokens":   {"solver", []lease.Rule{rule(lease.RuleInclude, "units", user("otto"), 0)}, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, feature("lens", 5), feature("units", 20), paid)
			w.must(asUser(checkout(1, c.feature, 2), "mia", "ws"))
			policy := lease.Policy{Tenant: "default", Rules: c.rules}
			found := deniedBy(w, policy)
			w.equal("mia is named", strings.Contains(found[0], "1 current holder (mia@ws)"), c.denied)
			w.equal("any rule names a holder", len(found) > 0, c.denied)

			idle := newWorld(t, feature("lens", 5), feature("units", 20), paid)
			idle.must(lease.ApplyPolicy{Policy: policy, Expected: lease.AnyVersion})
			w.equal("the real checkout is denied", idle.do(asUser(checkout(1, c.feature, 2), "mia", "ws")).Refusal != nil, c.denied)
		})
	}
}

func TestExplainPolicyNamesFiveHoldersOfItsOwnTenantAndCountsTheRest(t *testing.T) {
	w := newWorld(t)
	for _, tenant := range []string{"default", "other"} {
		w.must(install(tenant, "L", feature("cad", 20)))
	}
	for i := range 8 {
		w.must(request("default", i, fmt.Sprint("u", i%7), seatOf("cad")))
	}
	w.must(request("other", 8, "stranger", seatOf("cad")))
	now := deniedBy(w, lease.Policy{Rules: []lease.Rule{rule(lease.RuleInclude, "cad", user("otto"), 0)}})[0]
	if !strings.Contains(now, "7 current holders (u0") || !strings.Contains(now, "u4") || !strings.Contains(now, " and 2 more)") {
		t.Errorf("the finding is %q", now)
	}
}

func TestExplainPolicyWarnsOfMistypedGroupMembers(t *testing.T) {
	w := newWorld(t, feature("cad", 5))
	w.must(asUser(checkout(1, "cad", 1), "bob", "ws"))
	for member, want := range map[string]string{"ann bob": "is one member", "ann;bob": "is one member", "Bob": "", "bob": "", "Ann": ""} {
		policy := lease.Policy{Tenant: "default", Groups: []lease.PolicyGroup{{Name: "team", Members: []string{member}}},
			Rules: []lease.Rule{rule(lease.RuleReserve, "cad", lease.Subject{Type: lease.SubjectGroup, Name: "team"}, 2)}}
		for _, f := range w.Freeze().ExplainPolicy(policy) {
			if f.Group == 0 && (!strings.Contains(f.Now, want) || (f.Severity == lease.FindingWarning) != (want != "")) {
				t.Errorf("member %q: %v: %s", member, f.Severity, f.Now)
			}
		}
	}
}

func TestExplainPolicyShowsTheCountersOfTheLedger(t *testing.T) {
	office := feature("office", 10)
	office.Package.Components = []lease.Component{{Feature: "write", Count: 1}}
	job := func(id, name string, count int) lease.Command {
		return lease.MakeBooking{Tenant: "default", ID: id, Only: lease.Principal{User: name}, Items: []lease.Item{{Feature: "cad", Count: count}}, For: time.Hour}
	}
	for name, c := range map[string]struct {
		use   lease.Command
		rules []lease.Rule
		want  string // about the last rule
	}{
		"a package and its component": {lease.Tick{}, []lease.Rule{rule(lease.RuleReserve, "office", user("bob"), 7), rule(lease.RuleReserve, "write", user("eve"), 7)},
			"the rules reserve more seats than the license has, so this one gets only 3 of its 7"},
		"reserved license tokens": {asUser(checkout(1, "cfd", 3), "ann", "ws"), []lease.Rule{rule(lease.RuleReserve, "units", user("ann"), 12)},
			"12 of these seats are in use or booked, so 0 more would be kept free"},
		"a cap on license tokens": {asUser(checkout(1, "cfd", 3), "ann", "ws"), []lease.Rule{rule(lease.RuleMax, "units", user("ann"), 14)},
			"matching users currently hold 12 seats, and can check out 2 more"},
		"a cap on suite seats": {asUser(checkout(1, "paint", 1), "ann", "ws"), []lease.Rule{rule(lease.RuleMax, "studio", user("ann"), 2)},
			"matching users currently hold 1 seat, and can check out 1 more"},
		"a cap on booked seats": {job("j", "ann", 3), []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 4)},
			"matching users currently hold 3 seats, and can check out 1 more"},
		"seats that another user has booked": {job("j", "bob", 4), []lease.Rule{rule(lease.RuleReserve, "cad", user("ann"), 3)},
			"too few seats are free, so only 1 of 3 can be reserved until other users check in"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, office, feature("units", 20), tokenPriced("cfd", 4), studioSuite(3), feature("cad", 5))
			w.must(c.use)
			list := w.Freeze().ExplainPolicy(lease.Policy{Rules: c.rules})
			w.equal("finding", list[len(list)-1].Now, c.want)
		})
	}
}
