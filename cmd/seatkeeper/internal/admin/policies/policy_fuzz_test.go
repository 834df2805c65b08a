package policies_test

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/policyfile"
)

// FuzzPolicyFile checks that a policy file either is rejected with a config error, or yields a policy that is unchanged
// after it is written and read again.
func FuzzPolicyFile(f *testing.F) {
	for _, text := range []string{"", "max: [{feature: cad, user: ann, seats: 2}]", "groups: [{name: g, members: [a, b]}]\nreserve: [{feature: cad, group: g, seats: 1}]",
		"profile: [{profile: lan}, {feature: x, lifespan: 1m, grace: 90s}]", "linger: [{time: 1h30m}]", "a: &a [*a]", "max: {}", "- x", "\x00", "max_borrow_hours: [{hours: 2}]", "---\n---\n"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		s, err := policyfile.Read("f.yaml", text)
		if err != nil {
			var e *config.Error
			if !errors.As(err, &e) || strings.Contains(err.Error(), "\x00") {
				t.Errorf("%T %q", err, err)
			}
			return
		}
		if len(s.OfRule) != len(s.Policy.Rules) || len(s.OfGroup) != len(s.Policy.Groups) {
			t.Fatalf("%d source positions for %d rules, %d for %d groups", len(s.OfRule), len(s.Policy.Rules), len(s.OfGroup), len(s.Policy.Groups))
		}
		if s.Policy.Check() != nil {
			return // an invalid policy does not have to survive a round trip
		}
		again, err := policyfile.Write(s.Policy)
		if err != nil {
			t.Fatal(err)
		}
		back, err := policyfile.Read("again.yaml", again)
		if err != nil {
			t.Fatalf("%v\n%s", err, again)
		}
		// The file has one list for each kind of rule; rules of one kind keep their order.
		if !reflect.DeepEqual(normalizePolicy(back.Policy), normalizePolicy(s.Policy)) {
			t.Errorf("%+v became\n%+v\nby\n%s", s.Policy, back.Policy, again)
		}
	})
}

// normalizePolicy returns a copy of p for comparison. It sorts the rules by kind, puts user groups before host groups, and
// treats nil and empty lists alike.
func normalizePolicy(p lease.Policy) lease.Policy {
	out := lease.Policy{Tenant: p.Tenant, FoldCase: p.FoldCase}
	for _, hosts := range []bool{false, true} {
		for _, g := range p.Groups {
			if g.Hosts == hosts {
				g.Members = append([]string{}, g.Members...)
				out.Groups = append(out.Groups, g)
			}
		}
	}
	for _, k := range policyfile.Kinds() {
		for _, r := range p.Rules {
			if r.Kind == k {
				out.Rules = append(out.Rules, r)
			}
		}
	}
	return out
}
