package policyfile

import (
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

const everyRule = `ignore_case: true
groups:
  - {name: designers, members: [ann, "con-*"], priority: 5}
host_groups:
  - {name: lab, members: ["ws-*", 10.1.0.0/16]}
include:
  - {feature: solver, group: designers}
exclude:
  - {feature: "cad:VERSION=2026.0", host_group: lab}
  - {internet: "10.9.*.*"}
reserve:
  - {feature: cad, project: apollo, seats: 2}
max:
  - {feature: cad, display: ":0", seats: 0}
soft_limit: [{feature: cad, seats: 8}]
max_overdraft: [{feature: cad, seats: 1}]
profile:
  - {group: designers, profile: lan}
  - {host: ws-1, lifespan: 1h30m, grace: 0s}
linger: [{feature: cad, time: 10m}]
min_checkout: [{time: 1m30s}]
idle_timeout: [{user: ann, time: 2h}]
min_kill: [{time: 0s}]
include_borrow: [{user: ann}]
exclude_borrow: [{feature: cad, user: bob}]
max_borrow_hours: [{feature: cad, hours: 72}]
borrow_low_water: [{feature: cad, seats: 3}]
`

// If the first command of a shell pipeline fails, the policy input is empty. Empty input must not remove all rules.
func TestEmptyPolicyMustBeWrittenExplicitly(t *testing.T) {
	for _, text := range []string{"", "# nothing\n", "---\n"} {
		if _, err := Read("-", []byte(text)); err == nil || !strings.Contains(err.Error(), "to remove all rules, write {}") {
			t.Errorf("%q: %v", text, err)
		}
	}
	if src, err := Read("p.yaml", []byte("{}\n")); err != nil || len(src.Policy.Rules) > 0 {
		t.Errorf("{} gives %+v, %v", src, err)
	}
}

func TestEveryKindOfRuleSurvivesAWriteAndReadRoundTrip(t *testing.T) {
	src, err := Read("p.yaml", []byte(everyRule))
	if err != nil {
		t.Fatal(err)
	}
	if len(src.Policy.Faults()) > 0 {
		t.Fatalf("faults: %v", src.Policy.Faults())
	}
	seen := map[lease.RuleKind]bool{}
	for _, r := range src.Policy.Rules {
		seen[r.Kind] = true
	}
	if len(seen) != len(Kinds()) {
		t.Errorf("%d kinds of rules, want %d: each needs a section", len(seen), len(Kinds()))
	}
	text, err := Write(src.Policy)
	if err != nil {
		t.Fatal(err)
	}
	again, err := Read("again.yaml", text)
	if err != nil || !reflect.DeepEqual(again.Policy, src.Policy) {
		t.Errorf("read again: %v\n%s\n%+v\n%+v", err, text, again, src.Policy)
	}
	file, err := os.ReadFile("../license/testdata/options.opt")
	if err != nil {
		t.Fatal(err)
	}
	o, err := license.ParseOptions(file)
	if err != nil {
		t.Fatal(err)
	}
	if text, err = Write(o.Policy); err != nil {
		t.Fatal(err)
	}
	if again, err = Read("options.yaml", text); err != nil || len(again.Policy.Rules) != len(o.Policy.Rules) {
		t.Errorf("an options file as a policy file: %v", err)
	}
}

func TestInvalidPolicyFileIsRefusedWithLineAndColumn(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"max:\n  - {feature: cad, user: ann, seets: 1}\n", `p.yaml:2:31: unknown key "seets": did you mean "seats"?`},
		{"maxx: []\n", `p.yaml:1:1: unknown key "maxx": did you mean "max"?`},
		{"max:\n  - {feature: cad, user: ann, host: h, seats: 1}\n", "p.yaml:2:31: max: specify only one of user"},
		{"max:\n  - {feature: cad, user: ann}\n", "p.yaml:2:6: max: seats is missing"},
		{"max:\n  - {feature: cad, user: ann, seats: many}\n", `p.yaml:2:38: "many" is not valid here: expected a whole number`},
		{"linger:\n  - {feature: cad}\n", "p.yaml:2:6: linger: time is missing"},
		{"linger:\n  - {feature: cad, time: 3 months}\n", `p.yaml:2:20: linger: "3 months" is not a valid duration`},
		{"exclude:\n  - {user: ann, seats: 1}\n", "p.yaml:2:17: exclude does not accept this seats or hours value"},
		{"profile:\n  - {profile: fast}\n", `p.yaml:2:6: unknown profile "fast": use default, lan, wan or ci`},
		{"max: []\n---\nmax: []\n", "more than one YAML document"},
		{"max: [\n", "p.yaml:"},
	} {
		_, err := Read("p.yaml", []byte(c.text))
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%q:\n got %v\nwant %s", c.text, err, c.want)
		}
	}
}

func TestUntrustedPolicyFileIsLimitedInSizeNestingAndYAMLAliases(t *testing.T) {
	if _, wrong := ReadUntrusted(everyRule); wrong != nil {
		t.Error(wrong.Message)
	}
	var manyKeys, densest strings.Builder
	for i := range 20_000 {
		fmt.Fprintf(&manyKeys, "k%d: 1\n", i)
	}
	densest.WriteString("max: [")
	for range lease.MaxPolicyRules {
		densest.WriteString("{feature: f,vendor: v,group: g,per: user,seats: 1},")
	}
	if _, wrong := ReadUntrusted(densest.String() + "]"); wrong != nil {
		t.Errorf("a policy with the most rules and keys: %s", wrong.Message)
	}
	for text, want := range map[string]string{
		"max: [" + strings.Repeat("{},", 80_000) + "]": "too many keys or entries",
		"max:\n" + strings.Repeat("-\n", 80_000):       "too many keys or entries",
		manyKeys.String():                              "too many keys or entries",
		"max: " + strings.Repeat("[", 100):             "nested too deeply",
		"max:\n" + strings.Repeat("- ", 100):           "nested too deeply",
		"max: &a []\nreserve: *a":                      "aliases",
		strings.Repeat("k", 100) + ": []":              "the key is too long",
		strings.Repeat("#", 300<<10):                   "at most 256 KiB",
	} {
		if _, wrong := ReadUntrusted(text); wrong == nil || !strings.Contains(wrong.Message, want) {
			t.Errorf("%.20q: %v, want %s", text, wrong, want)
		}
	}
}

func TestErrorForAnOptionsFileNamesTheFlagThatReadsIt(t *testing.T) {
	for text, want := range map[string]bool{
		"GROUP design ann bob\nRESERVE 2 cad GROUP design\n":      true,
		"# acme\r\ninclude cad:VERSION=1.0 USER ann\r\n# end\r\n": true,
		"EXCLUDEALL HOST *\n# Note: temporary\nTIMEOUTALL 900\n":  true,
		"include:\n  - {feture: cad}\n":                           false,
		"SERVER host 0 27000\n":                                   false,
	} {
		_, err := Read("acme.opt", []byte(text))
		_, problem := ReadUntrusted(text)
		if err == nil || problem == nil {
			t.Fatalf("%q is accepted", text)
		}
		for _, message := range []string{err.Error(), problem.Message} {
			if strings.Contains(message, "--from-options") != want {
				t.Errorf("%q: %s", text, message)
			}
		}
	}
}
