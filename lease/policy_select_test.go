package lease_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestARuleSelectsPoolsByVariantVersionAndVendor(t *testing.T) {
	for selector, want := range map[string][]string{
		"cad:VARIANT=pro":                            {"acme 2026.0 pro", "acme 2027.0 pro", "zeta 2026.0 pro"},
		"cad:variant=pro:version=2027":               {"acme 2027.0 pro"},
		"cad:VENDOR=zeta:VARIANT=basic":              {"zeta 2026.0 basic"},
		"cad:VERSION=2026.0:VENDOR=acme:VARIANT=pro": {"acme 2026.0 pro"},
		"cad:VARIANT=Pro":                            nil,
	} {
		t.Run(selector, func(t *testing.T) {
			e := feature("cad", 1)
			w := newWorld(t, slices.Concat(editions(e, "2026.0"), editions(e, "2027.0"))...)
			w.replace(ofZeta(license("z", editions(e, "2026.0")...)))
			w.policy(rule(lease.RuleReserve, selector, user("boss"), 9))
			var reserved []string
			for _, p := range w.Pools("") {
				if p.Reserved > 0 {
					reserved = append(reserved, p.Vendor+" "+p.Version+" "+p.Variant)
				}
			}
			slices.Sort(reserved)
			if !slices.Equal(reserved, want) {
				t.Errorf("pools with a reserved seat: got %q, want %q", reserved, want)
			}
		})
	}
}

func TestExplanationOfAPolicyRuleListsBothItsVariantAndVersionConditions(t *testing.T) {
	r := rule(lease.RuleExclude, "cad:VARIANT=pro:VERSION=2027.0", user("ann"), 0)
	if got, want := r.Explain(), "user ann may not use cad where VARIANT is pro and VERSION is 2027.0"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestReservationPrefersPurchasedSeatsToTrialSeats(t *testing.T) {
	w := newWorld(t)
	w.replace(signedBy(license("trial", feature("cad", 1)), 1))
	w.replace(boundAndSigned(license("order", feature("cad", 1))))
	w.policy(rule(lease.RuleReserve, "cad", user("boss"), 1))
	bound := lease.Accept{Keys: oldKey, Bound: true}
	w.mustRefuse(lease.ReservedForOthers, accepting(checkoutBy(1, "ann", "cad", 1), bound))
	w.must(accepting(checkoutBy(2, "boss", "cad", 1), bound))
}

func TestPolicyCheckWarnsIfAReservationMayBeUnusableByItsOwner(t *testing.T) {
	cad := feature("cad", 2)
	twoEditions := []lease.License{license("a", editions(cad, "2026.0")...)}
	twoVersions := []lease.License{license("a", cad, inVersion(cad, "2027.0"))}
	exclusion := rule(lease.RuleExclude, "cad:VERSION=2027.0", user("boss"), 0)
	for name, c := range map[string]struct {
		licenses []lease.License
		selector string
		others   []lease.Rule
		warning  string
	}{
		"two editions":        {twoEditions, "cad", nil, "name the edition"},
		"a named edition":     {twoEditions, "cad:VARIANT=pro", nil, ""},
		"two vendors":         {[]lease.License{license("a", cad), ofZeta(license("z", cad))}, "cad", nil, "name the vendor"},
		"two keys":            {[]lease.License{signedBy(license("a", cad), 1), signedBy(license("b", cad), 2)}, "cad", nil, "different signatures"},
		"two versions":        {twoVersions, "cad", nil, ""},
		"an excluded version": {twoVersions, "cad", []lease.Rule{exclusion}, "name a version that the owner may use"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			for _, x := range c.licenses {
				w.replace(x)
			}
			rules := append([]lease.Rule{rule(lease.RuleReserve, c.selector, user("boss"), 1)}, c.others...)
			got := w.Freeze().ExplainPolicy(lease.Policy{Rules: rules})[0]
			warned := got.Severity == lease.FindingWarning
			if warned != (c.warning != "") || !strings.Contains(got.Now, c.warning) {
				t.Errorf("got %+v, want the warning %q", got, c.warning)
			}
		})
	}
}
