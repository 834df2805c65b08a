package lease_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

// deniedBy returns the findings that name current holders, by rule. The ledger and its view must agree.
func deniedBy(w *world, p lease.Policy) map[int]string {
	found := map[int]string{}
	ofView := w.Freeze().ExplainPolicy(p)
	for i, f := range w.ExplainPolicy(p) {
		w.equal("finding of the view", ofView[i], f)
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
		for _, f := range w.ExplainPolicy(policy) {
			if f.Group == 0 && (!strings.Contains(f.Now, want) || (f.Severity == lease.FindingWarning) != (want != "")) {
				t.Errorf("member %q: %v: %s", member, f.Severity, f.Now)
			}
		}
	}
}
