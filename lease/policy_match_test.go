package lease

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// Applying a policy matches every lease against the policy's wildcard patterns within one log entry. To keep that fast, a
// prefilter must skip most patterns that cannot match.
func TestPatternPrefilterSkipsMostNonMatchingPatterns(t *testing.T) {
	has, compared := pairsOf("workstation-t123-berlin"), 0
	for i := range MaxPolicyPatterns {
		if p := pairsOf(fmt.Sprintf("*-t%d-*", i)); p.in(&has) {
			compared++
		}
	}
	if compared < 1 || compared > MaxPolicyPatterns/20 {
		t.Errorf("%d of %d patterns are compared", compared, MaxPolicyPatterns)
	}
}

func TestPatternPrefilterNeverSkipsAMatchingPattern(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	random := func(letters string, n int) string {
		text := make([]byte, rnd.IntN(n))
		for i := range text {
			text[i] = letters[rnd.IntN(len(letters))]
		}
		return string(text)
	}
	matched := 0
	for range 20_000 {
		pattern, text := random("ab**?", 8), random("ab*", 8)
		has := pairsOf(text)
		if p := pairsOf(pattern); glob(pattern, text) {
			if matched++; !p.in(&has) {
				t.Fatalf("%q matches the pattern %q, but the prefilter skips it", text, pattern)
			}
		}
	}
	if matched == 0 {
		t.Error("nothing matched")
	}
}

// Ledger.Check recomputes the counters for caps and reservations from the seats in use alone, so it detects any wrong counter.
func TestCheckDetectsCorruptPolicyCounters(t *testing.T) {
	for _, c := range []struct {
		name  string
		wrong func(ld *Ledger)
		want  string
	}{
		{"a cap", func(ld *Ledger) { ld.compiled.tenants[DefaultTenant].underCaps["cad"][capShare{}]++ }, "the seats under caps are"},
		{"a class of holders", func(ld *Ledger) {
			x := ld.compiled.pools[1]
			for k := range x.held {
				x.held[k]++
			}
		}, "the seats that fill reservations are miscounted"},
		{"an unfilled reservation", func(ld *Ledger) { ld.compiled.pools[1].short++ }, "unfilled"},
		{"a lingering seat", func(ld *Ledger) { ld.lingering = nil }, "linger"},
		{"a policy", func(ld *Ledger) { delete(ld.compiled.tenants, DefaultTenant) }, "compiled"},
	} {
		t.Run(c.name, func(t *testing.T) {
			ld := NewLedger()
			ann := Subject{Type: SubjectUser, Name: "ann"}
			for i, cmd := range []Command{
				InstallLicense{License: License{ID: "L", Vendor: "v", Tenant: DefaultTenant, Entitlements: []Entitlement{
					{Feature: "cad", Version: "1", Count: 9, Serial: "1", Profile: DefaultProfile},
				}}},
				ApplyPolicy{Policy: Policy{Rules: []Rule{
					{Kind: RuleMax, Feature: "cad", Who: ann, Seats: 3}, {Kind: RuleReserve, Feature: "cad", Who: ann, Seats: 2},
					{Kind: RuleLinger, Feature: "cad", Who: Subject{Type: SubjectUser, Name: "bob"}, Time: time.Hour},
				}}, Expected: AnyVersion},
				Checkout{Session: testSession(1), Principal: Principal{User: "ann"}, Items: []Item{{Feature: "cad", Count: 1}}},
				Checkout{Session: testSession(2), Principal: Principal{User: "bob"}, Items: []Item{{Feature: "cad", Count: 1}}},
				CheckIn{Session: testSession(2)},
			} {
				if r := ld.Apply(uint64(i+1), cmd); r.Refusal != nil {
					t.Fatal(r.Refusal)
				}
			}
			mustBeConsistent(t, ld)
			c.wrong(ld)
			if err := ld.Check(); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}
