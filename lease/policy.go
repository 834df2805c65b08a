package lease

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// Policy holds a tenant's rules about who may use how many seats. ApplyPolicy replaces the whole policy at once. As in
// a FlexNet options file, rules take precedence in the order EXCLUDE, RESERVE, MAX, INCLUDE. An excluded user therefore
// gets nothing, and MAX and INCLUDE rules do not keep users from their reserved seats.
type Policy struct {
	Tenant string
	// Version numbers the tenant's policies, starting at 1. The ledger sets it.
	Version uint64
	// FoldCase makes the names of hosts, groups and other subjects case-insensitive, like FlexNet's GROUPCASEINSENSITIVE ON.
	// Rules always ignore the case of user names, but listings and reports do so only with FoldCase. Feature names are
	// always case-sensitive.
	FoldCase bool
	// FoldCaseOf lists vendors. Names are case-insensitive in the rules and groups of the listed vendors.
	FoldCaseOf []string
	Groups     []PolicyGroup
	Rules      []Rule
	// Text is the file that the policy was read from, if that has comments. It has no effect on licensing.
	Text string
}

// PolicyGroup is a set of users, or a set of hosts if Hosts is true. A set of users and a set of hosts can have the
// same name.
type PolicyGroup struct {
	Name  string
	Hosts bool
	// Members are names, in which * matches any sequence of characters and ? matches one character. A host
	// group can also contain IP addresses, such as 10.1.2.3, 10.1.* or 10.1.0.0/16.
	Members []string
	// Priority moves the members' requests ahead in the wait queue. The default is 0.
	Priority int
	// Vendor is the vendor whose options file defines the group, if any. Rules for any vendor may refer to the
	// group.
	Vendor string
}

// RuleKind is the type of a policy rule.
type RuleKind uint8

// The kinds of rules. The brackets list the fields of Rule that each kind needs.
const (
	RuleInclude       RuleKind = iota + 1 // [Who] only principals that match an include rule may use the feature
	RuleExclude                           // [Who] matching principals may not use the feature
	RuleMax                               // [Who, Feature, Seats] caps the total seats of the matching principals
	RuleReserve                           // [Who, Feature, Seats] reserves seats for the matching principals
	RuleProfile                           // [Time, Grace] sets the TTL and grace period of leases
	RuleLinger                            // [Time] keeps a seat in use for this long after its check-in
	RuleMinCheckout                       // [Time] keeps a seat in use for at least this long after its checkout
	RuleIdleTimeout                       // [Time] reclaims a lease after its client has been idle for this long
	RuleMinKill                           // [Time] forbids killing a lease until this long after its checkout
	RuleMaxOverdraft                      // [Feature, Seats] allows this many seats above the licensed count, if the license does
	RuleSoftLimit                         // [Feature, Seats] raises an alarm if more seats are in use
	RuleIncludeBorrow                     // [Who] only principals that match an include_borrow rule may borrow
	RuleExcludeBorrow                     // [Who] matching principals may not borrow
	RuleMaxBorrow                         // [Seats] limits the borrow period; Seats is a number of hours
	RuleBorrowLow                         // [Feature, Seats] this many seats cannot be borrowed
	lastRuleKind      = RuleBorrowLow
)

// ruleForm describes which fields a kind of rule requires or allows.
type ruleForm struct {
	name                      string
	who, feature, seats, span bool // which fields are required; a rule may set seats or a duration only if required
	whoOptional               bool // Who is optional
}

var ruleForms = [lastRuleKind + 1]ruleForm{
	RuleInclude:       {name: "include", who: true},
	RuleExclude:       {name: "exclude", who: true},
	RuleMax:           {name: "max", who: true, feature: true, seats: true},
	RuleReserve:       {name: "reserve", who: true, feature: true, seats: true},
	RuleProfile:       {name: "profile", span: true, whoOptional: true},
	RuleLinger:        {name: "linger", span: true, whoOptional: true},
	RuleMinCheckout:   {name: "min_checkout", span: true, whoOptional: true},
	RuleIdleTimeout:   {name: "idle_timeout", span: true, whoOptional: true},
	RuleMinKill:       {name: "min_kill", span: true, whoOptional: true},
	RuleMaxOverdraft:  {name: "max_overdraft", feature: true, seats: true},
	RuleSoftLimit:     {name: "soft_limit", feature: true, seats: true},
	RuleIncludeBorrow: {name: "include_borrow", who: true},
	RuleExcludeBorrow: {name: "exclude_borrow", who: true},
	RuleMaxBorrow:     {name: "max_borrow_hours", seats: true, whoOptional: true},
	RuleBorrowLow:     {name: "borrow_low_water", feature: true, seats: true},
}

func (k RuleKind) String() string {
	if k >= 1 && k <= lastRuleKind {
		return ruleForms[k].name
	}
	return fmt.Sprintf("rule_%d", uint8(k))
}

// RuleKindOf returns the rule kind with the given name. ok is false if the name is unknown.
func RuleKindOf(name string) (k RuleKind, ok bool) {
	for k := RuleKind(1); k <= lastRuleKind; k++ {
		if ruleForms[k].name == name {
			return k, true
		}
	}
	return 0, false
}

// SubjectType says what a rule matches, such as the client's user name, host or project.
type SubjectType uint8

// The subject types. Their order and names follow FlexNet's options file.
const (
	Everybody SubjectType = iota
	SubjectUser
	SubjectHost     // a host name or IP address
	SubjectDisplay  // FlexNet's DISPLAY
	SubjectInternet // an IP address, an address with wildcards, or a network
	SubjectProject  // the client's LM_PROJECT
	SubjectGroup
	SubjectHostGroup
	lastSubject = SubjectHostGroup
)

var subjectNames = [lastSubject + 1]string{"", "user", "host", "display", "internet", "project", "group", "host_group"}

func (t SubjectType) String() string {
	if t <= lastSubject {
		return subjectNames[t]
	}
	return fmt.Sprintf("subject_%d", uint8(t))
}

// SubjectTypeOf returns the subject type with the given name. ok is false if the name is unknown.
func SubjectTypeOf(name string) (t SubjectType, ok bool) {
	for i, n := range subjectNames {
		if i > 0 && n == name {
			return SubjectType(i), true
		}
	}
	return 0, false
}

// Subject specifies the users, hosts or projects that a rule applies to. The zero Subject matches everybody.
type Subject struct {
	Type SubjectType
	// Name is a group name, or a name or address in the syntax of PolicyGroup.Members.
	Name string
}

func (s Subject) String() string {
	if s.Type == Everybody {
		return "everybody"
	}
	return strings.ReplaceAll(s.Type.String(), "_", " ") + " " + s.Name
}

// Rule is one rule of a policy.
type Rule struct {
	Kind RuleKind
	// Feature is the name of a feature or package, or empty for all features. With the form NAME:KEY=VALUE, the rule
	// applies only to pools that have a license line with the given attribute.
	Feature string
	Who     Subject
	Seats   int
	Time    time.Duration
	Grace   time.Duration // used only by RuleProfile
	// Vendor limits the rule to the features of one vendor.
	Vendor string
	// Per makes a MAX rule apply separately to each user (SubjectUser) or each host (SubjectHost).
	Per SubjectType
}

// Limits of a policy. The limits ensure that a request is evaluated in microseconds and that the policy fits in one log
// entry.
const (
	MaxPolicyRules  = 4096
	MaxPolicyGroups = 1024
	// MaxPolicyBytes bounds the total length of all names in a policy, because a log entry holds at most 512
	// KiB.
	MaxPolicyBytes = 256 << 10
	// MaxPolicyText bounds Policy.Text, which must fit in the same log entry.
	MaxPolicyText = 96 << 10
	// MaxPolicyPatterns bounds the number of wildcard names and networks, because a request may have to be
	// compared with each of them.
	MaxPolicyPatterns = 2048
	// MaxReservations bounds the reservations of one feature, including those of its packages, because a
	// checkout may have to go through all of them.
	MaxReservations = 256
	// MaxLinger bounds a policy's linger and minimum checkout times. A seat that stayed unavailable for more than a
	// month would effectively be lost.
	MaxLinger = 30 * 24 * time.Hour
	// MinIdleTimeout is the minimum idle timeout if the vendor sets none. FlexNet has the same minimum.
	MinIdleTimeout = 15 * time.Minute
	// MaxPolicyTime bounds all other durations in a policy.
	MaxPolicyTime = 30 * 24 * time.Hour
	// MaxPriority bounds the absolute value of a group's priority in the wait queue.
	MaxPriority = 1000
)

// Check validates the policy without reference to any license, and returns the first problem.
// View.ExplainPolicy also checks the policy against the installed licenses.
func (p *Policy) Check() *Refusal {
	if found := p.Faults(); len(found) > 0 {
		return refuse(Invalid, "%s", found[0].Message)
	}
	return nil
}

// PolicyFault is one validation error in a policy.
type PolicyFault struct {
	// Rule and Group are the index of the invalid rule or group. Rule is -1 if the error is not about a rule, and Group
	// is -1 if the error is not about a group.
	Rule, Group int
	Message     string
}

// Faults returns all validation errors in the policy. Check returns only the first.
func (p *Policy) Faults() (list []PolicyFault) {
	add := func(rule, group int, format string, args ...any) {
		list = append(list, PolicyFault{rule, group, fmt.Sprintf(format, args...)})
	}
	switch {
	case len(p.Rules) > MaxPolicyRules:
		add(-1, -1, "the policy has %d rules, but the limit is %d", len(p.Rules), MaxPolicyRules)
	case len(p.Groups) > MaxPolicyGroups:
		add(-1, -1, "the policy has %d groups, but the limit is %d", len(p.Groups), MaxPolicyGroups)
	case p.size() > MaxPolicyBytes:
		add(-1, -1, "the names in the policy total %d bytes, but the limit is %d", p.size(), MaxPolicyBytes)
	case len(p.Text) > MaxPolicyText:
		add(-1, -1, "the text of the policy has %d bytes, but the limit is %d", len(p.Text), MaxPolicyText)
	}
	if len(list) > 0 {
		return list
	}
	for _, vendor := range p.FoldCaseOf {
		if r := checkName("vendor in ignore_case_of", vendor, false); r != nil {
			add(-1, -1, "%s", r.Message)
		}
	}
	patterns := 0
	groups := map[Subject]bool{}
	for i, g := range p.Groups {
		key := Subject{g.SubjectType(), p.fold(g.Name)}
		switch r := cmp.Or(checkName("group name", g.Name, false), checkName("vendor", g.Vendor, true)); {
		case r != nil:
			add(-1, i, "%s", r.Message)
		case groups[key]:
			add(-1, i, "%s is defined twice; put all its members into one definition", Subject{key.Type, g.Name})
		case g.Priority < -MaxPriority || g.Priority > MaxPriority:
			add(-1, i, "group %s: priority %d is not between -%d and %d", g.Name, g.Priority, MaxPriority, MaxPriority)
		}
		groups[key] = true
		if checkName("", g.Name, false) != nil {
			continue
		}
		for _, m := range g.Members {
			if r := checkName("member of group "+g.Name, m, false); r != nil {
				add(-1, i, "%s", r.Message)
			}
			if isPattern(m) {
				patterns++
			}
		}
	}
	for i := range p.Rules {
		r := &p.Rules[i]
		if problem := p.checkRule(r, groups); problem != "" {
			add(i, -1, "%s", problem)
		}
		if r.Who.Type < SubjectGroup && isPattern(r.Who.Name) {
			patterns++
		}
	}
	if patterns > MaxPolicyPatterns {
		add(-1, -1, "the policy has %d names with wildcards or networks, but the limit is %d", patterns, MaxPolicyPatterns)
	}
	return list
}

func (p *Policy) size() (n int) {
	for _, vendor := range p.FoldCaseOf {
		n += len(vendor)
	}
	for _, g := range p.Groups {
		n += len(g.Name) + len(g.Vendor)
		for _, m := range g.Members {
			n += len(m)
		}
	}
	for _, r := range p.Rules {
		n += len(r.Feature) + len(r.Who.Name) + len(r.Vendor)
	}
	return n
}

func (p *Policy) fold(name string) string {
	if p.FoldCase {
		return strings.ToLower(name)
	}
	return name
}

// SubjectType returns the type with which rules refer to the group.
func (g *PolicyGroup) SubjectType() SubjectType {
	if g.Hosts {
		return SubjectHostGroup
	}
	return SubjectGroup
}

// checkRule returns a description of the rule's first problem, or "" if the rule is valid.
func (p *Policy) checkRule(r *Rule, groups map[Subject]bool) string {
	if r.Kind < 1 || r.Kind > lastRuleKind {
		return fmt.Sprintf("rule of unknown kind %d", r.Kind)
	}
	if refusal := checkName("vendor", r.Vendor, true); refusal != nil {
		return refusal.Message
	}
	perUserOrHost := r.Per == SubjectUser || r.Per == SubjectHost
	if r.Per != Everybody && (r.Kind != RuleMax || !perUserOrHost) {
		return fmt.Sprintf("%s cannot count per %s; only max rules can, and only per user or per host", r.Kind, r.Per)
	}
	form := &ruleForms[r.Kind]
	if r.Feature != "" {
		name, key, value, keyed := SplitSelector(r.Feature)
		if refusal := checkName("feature name", name, false); refusal != nil {
			return refusal.Message
		}
		if refusal := cmp.Or(checkName("KEY in NAME:KEY=VALUE", key, true), checkName("VALUE in NAME:KEY=VALUE", value, true)); refusal != nil {
			return refusal.Message
		}
		if keyed && (key == "" || value == "") {
			return fmt.Sprintf("feature %q is neither a name nor NAME:KEY=VALUE", r.Feature)
		}
	} else if form.feature {
		return fmt.Sprintf("%s: the feature is missing", r.Kind)
	}
	if problem := p.checkWho(r, form, groups); problem != "" {
		return problem
	}
	return checkAmounts(r, form)
}

func (p *Policy) checkWho(r *Rule, form *ruleForm, groups map[Subject]bool) string {
	switch {
	case r.Who.Type > lastSubject:
		return fmt.Sprintf("%s: unknown type of subject %d", r.Kind, r.Who.Type)
	case r.Who.Type == Everybody && form.who && r.Per == Everybody:
		return fmt.Sprintf("%s: the rule does not say whom it applies to; specify a user, host, display, internet, project, group or host_group", r.Kind)
	case r.Who.Type == Everybody:
		return ""
	case !form.who && !form.whoOptional:
		return fmt.Sprintf("%s always applies to everybody, and cannot be limited to %s", r.Kind, r.Who)
	}
	if refusal := checkName(r.Who.Type.String()+" name", r.Who.Name, false); refusal != nil {
		return refusal.Message
	}
	if r.Who.Type >= SubjectGroup && !groups[Subject{r.Who.Type, p.fold(r.Who.Name)}] {
		what := strings.ReplaceAll(r.Who.Type.String(), "_", " ")
		other := SubjectGroup
		if r.Who.Type == SubjectGroup {
			other = SubjectHostGroup
		}
		if groups[Subject{other, p.fold(r.Who.Name)}] {
			return fmt.Sprintf("%s: %s is a %s, not a %s", r.Kind, r.Who.Name, strings.ReplaceAll(other.String(), "_", " "), what)
		}
		return fmt.Sprintf("%s: unknown %s %q; define it under groups", r.Kind, what, r.Who.Name)
	}
	return ""
}

func checkAmounts(r *Rule, form *ruleForm) string {
	least, most := time.Duration(0), time.Duration(MaxPolicyTime)
	switch r.Kind {
	case RuleProfile:
		least = MinTTL
		most = MaxTTL
	case RuleLinger, RuleMinCheckout:
		most = MaxLinger
	}
	switch {
	case !form.seats && r.Seats != 0:
		return fmt.Sprintf("%s does not take a number of seats", r.Kind)
	case r.Seats < 0 || r.Seats > MaxCount:
		return fmt.Sprintf("%s: %d is not between 0 and %d", r.Kind, r.Seats, MaxCount)
	case r.Kind == RuleReserve && r.Seats == 0:
		return "reserve: a reservation needs at least 1 seat; raise the number or remove the rule"
	case !form.span && (r.Time != 0 || r.Grace != 0), r.Kind != RuleProfile && r.Grace != 0:
		return fmt.Sprintf("%s does not take this duration", r.Kind)
	case form.span && (r.Time < least || r.Time > most):
		return fmt.Sprintf("%s: %v is not between %v and %v", r.Kind, r.Time, least, most)
	case r.Grace < 0 || r.Grace > MaxGrace:
		return fmt.Sprintf("%s: the grace period %v is not between 0 and %v", r.Kind, r.Grace, time.Duration(MaxGrace))
	}
	return ""
}

// AnyVersion is the value of ApplyPolicy.Expected that replaces the active policy regardless of its version.
const AnyVersion = ^uint64(0)

// ApplyPolicy atomically replaces a tenant's policy. If the new policy equals the active one, nothing changes
// and the version stays the same.
type ApplyPolicy struct {
	Policy Policy
	// Expected is the policy version that the sender expects to replace, or 0 if the sender expects no policy.
	// AnyVersion skips this check.
	Expected uint64
	By       string // who asked, for the audit trail
}

func (ApplyPolicy) isCommand() {}

func (ld *Ledger) applyPolicy(c ApplyPolicy) Reply {
	p := c.Policy
	if p.Tenant == "" {
		p.Tenant = DefaultTenant
	}
	if r := checkName("tenant", p.Tenant, false); r != nil {
		return Reply{Refusal: r}
	}
	active := ld.policyOf(p.Tenant)
	p.Version = 0
	if active != nil {
		p.Version = active.Version
	}
	if c.Expected != AnyVersion && c.Expected != p.Version {
		return Reply{Refusal: refuse(StaleRequest, "the policy was not applied, because the active policy of tenant %s has version %d, not %d; review it with `seatkeeper policy show` and apply again", p.Tenant, p.Version, c.Expected)}
	}
	if active != nil && reflect.DeepEqual(*active, p) {
		return Reply{PolicyVersion: p.Version, PolicySame: true}
	}
	if r := cmp.Or(p.Check(), ld.checkNamesV3(&p), ld.checkGroupNamesV4(&p)); r != nil {
		r.Message += "; nothing changed"
		return Reply{Refusal: r}
	}
	if r := ld.checkRoomForPolicy(&p); r != nil {
		return Reply{Refusal: r}
	}
	if ld.applies(mirrorsHaveRecords) {
		if _, _, hidden := SplitHiddenRules(p); hidden { // the command was prepared just before the log version was raised
			return Reply{Refusal: refuse(StaleRequest, "the policy was not applied, because group names that begin with %s are reserved", versionGroup)}
		}
	}
	if ld.applies(expandedSizeIsLimited) {
		if r := ld.checkPolicySize(&p); r != nil {
			r.Message += "; nothing changed"
			return Reply{Refusal: r}
		}
	}
	p.Version++
	ld.setPolicy(p.Tenant, &p)
	ld.compilePolicy(&p)
	ld.groupFamilies(p.Tenant)
	ld.reviewQueueOf(p.Tenant)
	ld.dropEmptyPolicies()
	return Reply{PolicyVersion: p.Version}
}

// setPolicy stores a tenant's policy, or removes it if p is nil.
func (ld *Ledger) setPolicy(tenant string, p *Policy) {
	ld.policyUse = ld.policyUse.plus(ld.policyOf(tenant), -1).plus(p, 1)
	if p == nil {
		ld.policies.Set(tenant, nil)
	} else {
		ld.policies.Set(tenant, []*Policy{p})
	}
}

// policyOf returns a tenant's policy, or nil if it has none.
func (t *tables) policyOf(tenant string) *Policy { return onlyPolicy(t.policies.Of(tenant)) }

func onlyPolicy(list []*Policy) *Policy {
	if len(list) == 0 {
		return nil
	}
	return list[0]
}

// Policy returns the active policy of a tenant, or of the default tenant if tenant is empty. If the tenant has no
// policy, the result has version 0. The caller must not modify the slices in the result.
func (ld *Ledger) Policy(tenant string) Policy {
	if tenant == "" {
		tenant = DefaultTenant
	}
	if p := ld.policyOf(tenant); p != nil {
		return *p
	}
	return Policy{Tenant: tenant}
}

// Policies is an immutable set of the policies of all tenants.
type Policies struct {
	byTenant table.Groups[*Policy]
	// Names says how their rules and groups match a client.
	Names NameRules
}

// Of returns a tenant's policy, or nil if it has none. The caller must not modify the policy.
func (p Policies) Of(tenant string) *Policy { return onlyPolicy(p.byTenant.Of(tenant)) }

// Regroups reports whether a client can have other groups, or another spelling of its name, than under the earlier
// policies. Its cost depends on the number of policies that were applied in between.
func (p Policies) Regroups(earlier Policies) bool {
	return p.Names != earlier.Names || p.byTenant.Differs(earlier.byTenant, func(a, b []*Policy) bool { return !sameGroups(onlyPolicy(a), onlyPolicy(b)) })
}

// AllPolicies returns the current policies in constant time.
func (ld *Ledger) AllPolicies() Policies {
	return Policies{ld.policies, ld.nameRules()}
}

func sameGroups(a, b *Policy) bool {
	if a == b {
		return true
	}
	a = cmp.Or(a, &Policy{})
	b = cmp.Or(b, &Policy{})
	return a.FoldCase == b.FoldCase && slices.Equal(a.FoldCaseOf, b.FoldCaseOf) && slices.EqualFunc(a.Groups, b.Groups, func(x, y PolicyGroup) bool {
		return x.Name == y.Name && x.Vendor == y.Vendor && x.Hosts == y.Hosts && slices.Equal(x.Members, y.Members)
	})
}
