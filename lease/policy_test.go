package lease_test

import (
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// newPolicyWorld returns a test ledger with the given license entries and policy.
func newPolicyWorld(t *testing.T, p lease.Policy, ents ...lease.Entitlement) *world {
	t.Helper()
	w := newWorld(t, ents...)
	w.must(lease.ApplyPolicy{Policy: p, Expected: lease.AnyVersion})
	return w
}

func rule(k lease.RuleKind, feature string, who lease.Subject, seats int) lease.Rule {
	return lease.Rule{Kind: k, Feature: feature, Who: who, Seats: seats}
}

func user(name string) lease.Subject  { return lease.Subject{Type: lease.SubjectUser, Name: name} }
func group(name string) lease.Subject { return lease.Subject{Type: lease.SubjectGroup, Name: name} }

var designers = lease.PolicyGroup{Name: "designers", Members: []string{"ann", "bob", "con-*"}}

func TestAPolicyIsAppliedAsAWholeOrNotAtAll(t *testing.T) {
	good := lease.Policy{Groups: []lease.PolicyGroup{designers}, Rules: []lease.Rule{rule(lease.RuleMax, "cad", group("designers"), 1)}}
	w := newWorld(t, feature("cad", 3))
	w.equal("no policy", w.Policy("").Version, uint64(0))
	w.equal("first", w.must(lease.ApplyPolicy{Policy: good}).PolicyVersion, uint64(1))
	again := w.must(lease.ApplyPolicy{Policy: good, Expected: 1})
	w.equal("the same again: version", again.PolicyVersion, uint64(1))
	w.equal("the same again: same", again.PolicySame, true)
	bad := good
	bad.Rules = append([]lease.Rule{rule(lease.RuleExclude, "cad", user("ann"), 0)}, rule(lease.RuleMax, "cad", group("desingers"), 1))
	w.mustRefuse(lease.StaleRequest, lease.ApplyPolicy{Policy: bad, Expected: 0})
	w.mustRefuse(lease.Invalid, lease.ApplyPolicy{Policy: bad, Expected: 1})
	w.must(asUser(checkout(1, "cad", 1), "ann", "ws")) // the EXCLUDE rule of the refused policy has no effect
	w.mustRefuse(lease.MaxReached, asUser(checkout(2, "cad", 1), "bob", "ws"))
	good.Rules = []lease.Rule{rule(lease.RuleMax, "cad", group("designers"), 2)}
	w.equal("second", w.must(lease.ApplyPolicy{Policy: good, Expected: 1}).PolicyVersion, uint64(2))
	w.must(asUser(checkout(2, "cad", 1), "bob", "ws"))
	// Each tenant has its own policy.
	elsewhere := license("L-9", feature("cad", 3))
	elsewhere.Tenant = "other"
	w.must(lease.InstallLicense{License: elsewhere})
	c := asUser(checkout(9, "cad", 3), "ann", "ws")
	c.Tenant = "other"
	w.must(c)
	w.equal("policy version of the other tenant", w.must(lease.ApplyPolicy{Policy: lease.Policy{Tenant: "other", Groups: good.Groups, Rules: good.Rules}}).PolicyVersion, uint64(1))
	w.equal("policy version of the default tenant", w.Policy("").Version, uint64(2))
}

func TestInvalidPolicyIsRefusedWithAOneLineMessage(t *testing.T) {
	groups := []lease.PolicyGroup{designers, {Name: "lab", Hosts: true, Members: []string{"10.0.0.0/8"}}}
	for _, c := range []struct {
		rule lease.Rule
		want string
	}{
		{rule(lease.RuleMax, "cad", group("desingers"), 1), `unknown group "desingers"`},
		{rule(lease.RuleMax, "cad", group("lab"), 1), "lab is a host group, not a group"},
		{rule(lease.RuleExclude, "cad", lease.Subject{}, 0), "does not say whom it applies to"},
		{rule(lease.RuleReserve, "", user("ann"), 1), "the feature is missing"},
		{rule(lease.RuleReserve, "cad", user("ann"), 0), "a reservation needs at least 1 seat"},
		{rule(lease.RuleMax, "cad", user("ann"), -1), "-1 is not between"},
		{rule(lease.RuleSoftLimit, "cad", user("ann"), 1), "always applies to everybody"},
		{rule(lease.RuleExclude, "cad:VERSION", user("ann"), 0), "neither a name nor NAME:KEY=VALUE"},
		{rule(lease.RuleExclude, "cad", user("ann"), 3), "does not take a number of seats"},
		{lease.Rule{Kind: lease.RuleLinger, Time: 800 * time.Hour}, "800h0m0s is not between"},
		{lease.Rule{Kind: lease.RuleProfile, Time: time.Millisecond}, "1ms is not between"},
		{lease.Rule{Kind: 99}, "unknown kind 99"},
	} {
		w := newWorld(t, feature("cad", 3))
		r := w.do(lease.ApplyPolicy{Policy: lease.Policy{Groups: groups, Rules: []lease.Rule{c.rule}}})
		if r.Refusal == nil || !strings.Contains(r.Refusal.Message, c.want) || strings.Contains(r.Refusal.Message, "\n") {
			t.Errorf("%+v: got %v, want %q", c.rule, r.Refusal, c.want)
		}
		w.equal("version", w.Policy("").Version, uint64(0))
	}
}

func TestExcludeOverridesReserveWhichOverridesMaxWhichOverridesInclude(t *testing.T) {
	groups := []lease.PolicyGroup{designers}
	include := rule(lease.RuleInclude, "cad", user("zoe"), 0)
	for _, c := range []struct {
		name  string
		rules []lease.Rule
		want  lease.Reason
	}{
		{"no rules", nil, ""},
		{"excluded by name", []lease.Rule{rule(lease.RuleExclude, "cad", user("ann"), 0)}, lease.Excluded},
		{"excluded from every feature", []lease.Rule{rule(lease.RuleExclude, "", group("designers"), 0)}, lease.Excluded},
		{"excluded from another version", []lease.Rule{rule(lease.RuleExclude, "cad:VERSION=1.0", user("ann"), 0)}, ""},
		{"excluded from this version", []lease.Rule{rule(lease.RuleExclude, "cad:VERSION=2026.00", user("ann"), 0)}, lease.Excluded},
		{"excluded from another vendor's", []lease.Rule{rule(lease.RuleExclude, "cad:VENDOR=other", user("ann"), 0)}, ""},
		{"excluded from this vendor's", []lease.Rule{rule(lease.RuleExclude, "cad:VENDOR=acme", user("ann"), 0)}, lease.Excluded},
		{"others are included in this version", []lease.Rule{rule(lease.RuleInclude, "cad:VERSION=2026.0", user("zoe"), 0)}, lease.NotIncluded},
		{"others are included", []lease.Rule{include}, lease.NotIncluded},
		{"included beside others", []lease.Rule{include, rule(lease.RuleInclude, "cad", group("designers"), 0)}, ""},
		{"included in every feature", []lease.Rule{include, rule(lease.RuleInclude, "", user("ann"), 0)}, ""},
		{"cap of zero", []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 0)}, lease.MaxReached},
		{"a cap beats an include", []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 0), rule(lease.RuleInclude, "cad", user("ann"), 0)}, lease.MaxReached},
		{"a reservation beats a cap", []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 0), rule(lease.RuleReserve, "cad", user("ann"), 1)}, ""},
		{"a reservation beats an include of others", []lease.Rule{include, rule(lease.RuleReserve, "cad", group("designers"), 1)}, ""},
		{"an exclude beats a reservation", []lease.Rule{rule(lease.RuleReserve, "cad", user("ann"), 1), rule(lease.RuleExclude, "cad", user("ann"), 0)}, lease.Excluded},
		{"an exclude beats an include", []lease.Rule{rule(lease.RuleInclude, "cad", user("ann"), 0), rule(lease.RuleExclude, "cad", user("ann"), 0)}, lease.Excluded},
		{"all is reserved for others", []lease.Rule{rule(lease.RuleReserve, "cad", user("zoe"), 3)}, lease.ReservedForOthers},
		{"a part is reserved for others", []lease.Rule{rule(lease.RuleReserve, "cad", user("zoe"), 2)}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newPolicyWorld(t, lease.Policy{Groups: groups, Rules: c.rules}, feature("cad", 3))
			if r := w.do(asUser(checkout(1, "cad", 1), "ann", "ws")); c.want == "" && r.Refusal != nil || c.want != "" && (r.Refusal == nil || r.Refusal.Reason != c.want) {
				t.Errorf("got %v, want %q", r.Refusal, c.want)
			}
		})
	}
}

// A vendor's own attributes, such as VENDOR_STRING, distinguish the sites of one customer. A rule can select seats by them.
func TestRuleSelectsSeatsByVariantAttributes(t *testing.T) {
	a, b := feature("cad", 1), feature("cad", 1)
	a.Variant, a.Serial, b.Variant, b.Serial = "HOSTID=any VENDOR_STRING=site A", "a", "VENDOR_STRING=site A B", "b"
	for selector, left := range map[string]int{
		"cad:VENDOR_STRING=site A": 1, "cad:VENDOR_STRING=site A B": 1, "cad:vendor_string=site A": 1, "cad:HOSTID=any": 1,
		"cad:VENDOR_STRING=site": 2, "cad:STRING=site A": 2, "cad:VENDOR_STRING=A": 2, "cad:HOSTID=an": 2, "cad": 0,
	} {
		w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleExclude, selector, user("ann"), 0)}}, a, b)
		got := 0
		for n := range 2 {
			c := checkout(byte(n+1), "cad", 1)
			c.Principal.User = "ann"
			if r := w.do(c); r.Refusal == nil {
				got++
			}
		}
		w.equal("seats of "+selector+" that she may have", got, left)
	}
}

func TestRuleSubjectsMatchByNameWildcardAndNetwork(t *testing.T) {
	who := lease.Principal{User: "ann", Host: "ws-17", IP: "10.1.2.3", Display: ":0", Project: "apollo"}
	hosts := func(members ...string) []lease.PolicyGroup {
		return []lease.PolicyGroup{{Name: "lab", Hosts: true, Members: members}}
	}
	lab := lease.Subject{Type: lease.SubjectHostGroup, Name: "lab"}
	for _, c := range []struct {
		name   string
		groups []lease.PolicyGroup
		who    lease.Subject
		fold   bool
		want   bool
	}{
		{"user", nil, user("ann"), false, true},
		{"other user", nil, user("anna"), false, false},
		{"wildcard", nil, user("a*"), false, true},
		{"one character", nil, user("an?"), false, true},
		{"case of a user", nil, user("ANN"), false, true},
		{"case does not matter", nil, user("ANN"), true, true},
		{"group, wildcard", []lease.PolicyGroup{{Name: "g", Members: []string{"x", "*n"}}}, group("g"), false, true},
		{"group, case does not matter", []lease.PolicyGroup{{Name: "G", Members: []string{"ANN"}}}, group("g"), true, true},
		{"host", nil, lease.Subject{Type: lease.SubjectHost, Name: "ws-17"}, false, true},
		{"host by address", nil, lease.Subject{Type: lease.SubjectHost, Name: "10.1.2.3"}, false, true},
		{"display", nil, lease.Subject{Type: lease.SubjectDisplay, Name: ":0"}, false, true},
		{"project", nil, lease.Subject{Type: lease.SubjectProject, Name: "apollo"}, false, true},
		{"internet, wildcard", nil, lease.Subject{Type: lease.SubjectInternet, Name: "10.1.*.*"}, false, true},
		{"internet, network", nil, lease.Subject{Type: lease.SubjectInternet, Name: "10.0.0.0/8"}, false, true},
		{"internet, other network", nil, lease.Subject{Type: lease.SubjectInternet, Name: "10.2.0.0/16"}, false, false},
		{"host group, name", hosts("x", "ws-*"), lab, false, true},
		{"host group, address", hosts("10.1.2.3"), lab, false, true},
		{"host group, network", hosts("10.1.2.0/24"), lab, false, true},
		{"host group, network by an address in it", hosts("fd00::/64", "10.1.2.9/24"), lab, false, true},
		{"host group, other", hosts("10.1.3.0/24", "ws-1?0"), lab, false, false},
	} {
		w := newPolicyWorld(t, lease.Policy{FoldCase: c.fold, Groups: c.groups, Rules: []lease.Rule{rule(lease.RuleExclude, "cad", c.who, 0)}}, feature("cad", 3))
		cmd := checkout(1, "cad", 1)
		cmd.Principal = who
		if excluded := w.do(cmd).Refusal != nil; excluded != c.want {
			t.Errorf("%s: matches %v, want %v", c.name, excluded, c.want)
		}
	}
}

func TestReservationKeepsFewerSeatsFreeAsItsUsersCheckSeatsOut(t *testing.T) {
	p := lease.Policy{Groups: []lease.PolicyGroup{designers}, Rules: []lease.Rule{rule(lease.RuleReserve, "cad", group("designers"), 2)}}
	w := newPolicyWorld(t, p, feature("cad", 4))
	w.wantReserved("cad", 2)
	w.must(asUser(checkout(1, "cad", 2), "zoe", "ws"))
	w.mustRefuse(lease.ReservedForOthers, asUser(checkout(2, "cad", 1), "yan", "ws"))
	w.must(asUser(checkout(3, "cad", 1), "ann", "ws"))
	w.wantReserved("cad", 1)
	w.mustRefuse(lease.ReservedForOthers, asUser(checkout(2, "cad", 1), "yan", "ws"))
	w.must(asUser(checkout(4, "cad", 1), "con-7", "ws"))
	w.wantReserved("cad", 0)
	w.mustRefuse(lease.NoSeats, asUser(checkout(2, "cad", 1), "yan", "ws"))
	w.must(lease.CheckIn{Session: session(3)})
	w.wantReserved("cad", 1)
	w.mustRefuse(lease.ReservedForOthers, asUser(checkout(2, "cad", 1), "yan", "ws"))
	w.must(lease.CheckIn{Session: session(1)})
	w.must(asUser(checkout(2, "cad", 1), "yan", "ws"))
}

func (w *world) wantReserved(feature string, want int) {
	w.t.Helper()
	n := 0
	for _, p := range w.Pools("") {
		if p.Feature == feature {
			n += p.Reserved
		}
	}
	w.equal("reserved", n, want)
}

// Ann matches both her own reservation and her group's. Her seat fills only one of the two, and the group's reserved seat
// must remain available to Bob.
func TestSeatFillsOnlyOneOfSeveralMatchingReservations(t *testing.T) {
	p := lease.Policy{Groups: []lease.PolicyGroup{designers}, Rules: []lease.Rule{
		rule(lease.RuleReserve, "cad", group("designers"), 1), rule(lease.RuleReserve, "cad", user("ann"), 1),
	}}
	w := newPolicyWorld(t, p, feature("cad", 2))
	w.must(asUser(checkout(1, "cad", 1), "ann", "ws"))
	w.wantReserved("cad", 1)
	w.mustRefuse(lease.ReservedForOthers, asUser(checkout(2, "cad", 1), "zoe", "ws"))
	w.must(asUser(checkout(2, "cad", 1), "bob", "ws"))
	w.wantReserved("cad", 0)
}

func TestCapsCountSharedSeatsOnce(t *testing.T) {
	p := lease.Policy{Rules: []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 2)}}
	w := newPolicyWorld(t, p, shared("cad", 5, 4))
	w.must(asUser(checkout(1, "cad", 1), "ann", "ws1"))
	w.must(asUser(checkout(2, "cad", 1), "ann", "ws1"))
	w.must(asUser(checkout(3, "cad", 1), "ann", "ws2"))
	w.mustRefuse(lease.MaxReached, asUser(checkout(4, "cad", 1), "ann", "ws3"))
	w.must(asUser(checkout(5, "cad", 1), "ann", "ws1"))
	w.must(lease.CheckIn{Session: session(3)})
	w.must(asUser(checkout(4, "cad", 1), "ann", "ws3"))
}

func TestACapCountsAllItemsOfARequest(t *testing.T) {
	old := feature("cad", 5)
	old.Version = "1.0"
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 3)}}, feature("cad", 5), old)
	c := asUser(checkout(1, "cad", 2), "ann", "ws")
	c.Items = append(c.Items, lease.Item{Feature: "cad", Version: "2026.0", Count: 2})
	w.mustRefuse(lease.MaxReached, c)
	c.Items[1].Count = 1
	w.must(c)
}

// A policy rule for a feature applies to the seats of all the feature's pools, however the seats are licensed and requested.
func TestCapsAndExclusionsHoldInEveryKindOfPool(t *testing.T) {
	parts := []lease.Component{{Feature: "cad", Count: 1}}
	for kind, change := range map[string]func(l *lease.License, e *lease.Entitlement){
		"version":   func(_ *lease.License, e *lease.Entitlement) { e.Version = "2027.0" },
		"vendor":    func(l *lease.License, _ *lease.Entitlement) { l.Vendor = "beta" },
		"shared":    func(_ *lease.License, e *lease.Entitlement) { e.Share = lease.DefaultShareRule },
		"uncounted": func(_ *lease.License, e *lease.Entitlement) { e.Count, e.Uncounted = 0, true },
		"tokens":    func(_ *lease.License, e *lease.Entitlement) { e.Draw = lease.Draw{Of: "units", Cost: 2, Per: 1} },
		"package": func(_ *lease.License, e *lease.Entitlement) {
			e.Feature, e.Package = "office", lease.Package{Components: parts}
		},
		"suite": func(_ *lease.License, e *lease.Entitlement) {
			e.Feature, e.Package = "studio", lease.Package{Suite: true, Components: parts}
		},
	} {
		t.Run(kind, func(t *testing.T) {
			w := newPolicyWorld(t, lease.Policy{FoldCase: true, Rules: []lease.Rule{
				rule(lease.RuleMax, "cad", user("ann"), 2), rule(lease.RuleExclude, "", user("eve"), 0),
			}}, feature("cad", 1), feature("units", 20))
			w.must(lease.RotateBorrowKey{Kid: "k", Seed: [32]byte{1}})
			w.must(asUser(checkout(1, "cad", 1), "ann", "h1"))
			second := license("L-2", feature("cad", 5))
			second.Entitlements[0].BorrowHours = 1
			change(&second, &second.Entitlements[0])
			w.must(lease.InstallLicense{License: second})
			w.must(asUser(checkout(2, "cad", 1), "Ann", "h2"))
			for name, want := range map[string]lease.Reason{"ANN": lease.MaxReached, "Eve": lease.Excluded} {
				c := asUser(checkout(3, "cad", 1), name, "h3")
				w.mustRefuse(want, c)
				w.mustRefuse(want, lease.Borrow{Session: c.Session, Principal: c.Principal, Item: c.Items[0], For: time.Minute})
				c.Partial = true
				w.mustRefuse(want, c)
			}
			w.must(asUser(checkout(4, "cad", 1), "bob", "h4"))
		})
	}
}

func TestUserGroupAndHostGroupMayHaveTheSameNameFromLogVersion5(t *testing.T) {
	users, hosts := lease.PolicyGroup{Name: "Lab", Members: []string{"ann"}}, lease.PolicyGroup{Name: "lab", Hosts: true, Members: []string{"pc"}}
	p := lease.Policy{FoldCase: true, Groups: []lease.PolicyGroup{users, hosts},
		Rules: []lease.Rule{rule(lease.RuleExclude, "cad", lease.Subject{Type: lease.SubjectHostGroup, Name: "lab"}, 0)}}
	w := newWorld(t, feature("cad", 3))
	if err := w.SetLogVersion(4); err != nil {
		t.Fatal(err)
	}
	// Log version 4 refuses a user group and a host group of the same name, as nodes that have not been upgraded do.
	w.mustRefuse(lease.Invalid, lease.ApplyPolicy{Policy: p})
	if f := w.Freeze().ExplainPolicy(p)[0]; f.Severity != lease.FindingError || !strings.Contains(f.Now, "log version 5") {
		t.Errorf("%+v", f)
	}
	if err := w.SetLogVersion(5); err != nil {
		t.Fatal(err)
	}
	w.mustRefuse(lease.Invalid, lease.ApplyPolicy{Policy: lease.Policy{Groups: []lease.PolicyGroup{users, hosts, hosts}}})
	w.must(lease.ApplyPolicy{Policy: p})
	w.must(asUser(checkout(1, "cad", 1), "ann", "ws"))
	w.mustRefuse(lease.Excluded, asUser(checkout(2, "cad", 1), "bob", "pc"))
}
