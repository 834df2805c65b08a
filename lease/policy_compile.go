package lease

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"math/bits"
	"slices"
)

// compiledPolicies holds the policies in a form that is fast to evaluate. The compiled form is rebuilt when a policy is
// applied and when pools are added, removed or resized. Snapshots do not include the compiled form.
type compiledPolicies struct {
	tenants map[string]*tenantRules
	pools   []*poolRules // by pool slot; nil if no rule applies to the pool
	// stale lists the reservations that settleReservations must recompute.
	stale []*reservations
}

// setRules stores the rules that apply to a pool, which are nil if there are none.
func (c *compiledPolicies) setRules(pool poolSlot, x *poolRules) {
	for int(pool) >= len(c.pools) {
		c.pools = append(c.pools, nil)
	}
	c.pools[pool] = x
}

// tenantRules is the compiled policy of one tenant.
type tenantRules struct {
	policy    *Policy
	match     *matcher
	who       []uint16                    // for each rule, the number that identifies its user, host or group
	selectors []selector                  // by rule
	named     map[string][]uint16         // rules by the feature or package that they name
	packages  map[string]*packageFeatures // the packages that rules name
	reserves  map[string][]uint16         // RESERVE rules by the features that they may apply to
	every     []uint16                    // rules that apply to all features
	underCaps map[string]capCounts        // by feature: the seats that count toward each MAX limit
	reserved  map[reservedName]*reservations
	// priorities lists the groups that have a queue priority.
	priorities []groupPriority
}

type groupPriority struct {
	subject  uint16
	priority int
}

// poolRules holds the policy rules that apply to one pool.
type poolRules struct {
	tenant    *tenantRules
	feature   string
	rules     *ruleLists     // shared by pools to which the same rules apply
	overdraft int            // seats that may be used beyond the total
	keeps     class          // the reservations that can get seats from this pool
	underCaps capCounts      // seats counted toward each MAX limit; shared by the feature's pools
	list      *namedList     // nil unless the pool has named seats
	ofUser    map[string]int // the named seats of each user
	*reservations
}

func (ld *Ledger) compileTenant(p *Policy) *tenantRules {
	t := &tenantRules{policy: p, named: map[string][]uint16{}, underCaps: map[string]capCounts{},
		reserved: make(map[reservedName]*reservations, len(ld.poolsOf(p.Tenant)))}
	if old := ld.compiled.tenants[p.Tenant]; old != nil && old.policy == p { // only licenses have changed
		t.match = old.match
		t.who = old.who
	} else {
		t.match = newMatcher(p, ld.nameRules())
		for i := range p.Rules {
			t.who = append(t.who, t.match.subjectOf(p, &p.Rules[i]))
		}
	}
	ld.indexRules(t)
	for _, g := range p.Groups {
		if g.Priority != 0 {
			kind := SubjectGroup
			if g.Hosts {
				kind = SubjectHostGroup
			}
			t.priorities = append(t.priorities, groupPriority{t.match.number[t.match.keyOf(p, Subject{kind, g.Name}, g.Vendor)], g.Priority})
		}
	}
	return t
}

// compilePolicies compiles the policies of all tenants. It is needed only when loading or checking a ledger.
func (ld *Ledger) compilePolicies() {
	ld.compiled = compiledPolicies{}
	for p := range ld.policies.All {
		ld.compilePolicy(p)
		ld.groupFamilies(p.Tenant)
	}
}

// compilePolicy compiles the policy of one tenant and recounts the seats under its MAX limits and reservations. The
// work is proportional to the tenant's pools and bookings, plus the seats in use under MAX rules or reservations. The
// caller must then call groupFamilies, because the overdraft may have changed.
func (ld *Ledger) compilePolicy(p *Policy) {
	if ld.compiled.tenants == nil {
		ld.compiled.tenants = map[string]*tenantRules{}
	}
	t := ld.compileTenant(p)
	ld.compiled.tenants[p.Tenant] = t
	ld.compilePools(p.Tenant)
	t.setRecounting(true)
	counted := false
	for _, pool := range ld.poolsOf(p.Tenant) {
		if ld.rulesOf(pool).countsHolders() {
			counted = true
			ld.eachChargeIn(pool, func(charge chargeSlot) { ld.postCharge(charge, 1, matched{}) })
		}
	}
	if counted {
		ld.eachDrawOf(p.Tenant, func(draw drawSlot) { ld.postDraw(draw, 1, matched{}) })
		for slot := range ld.booking.all(p.Tenant) { // the map order does not affect the sums
			r := ld.bookingAt(slot)
			for k := range r.Lines {
				ld.postBooker(r, &r.Lines[k], 1)
			}
		}
	}
	t.setRecounting(false)
}

// setRecounting begins or ends a recount of the tenant's seats. During a recount, the unused part of each reservation
// is computed once at the end, instead of after each charge.
func (t *tenantRules) setRecounting(on bool) {
	for _, x := range t.reserved {
		x.counting = on
		if !on && len(x.held) > 0 {
			x.recountUnfilled()
		}
	}
}

// compilePools updates the rules of a tenant's pools after its pools, totals or policy have changed.
func (ld *Ledger) compilePools(tenant string) {
	t := ld.compiled.tenants[tenant]
	if t == nil {
		return
	}
	c := ld.newPoolCompiler(t)
	for _, i := range ld.poolsOf(tenant) {
		if x := ld.rulesOf(i); x == nil || x.tenant != t {
			ld.compiled.setRules(i, c.compile(i))
		}
	}
	ld.sizeReservations(t)
	ld.assignPlaces(t)
}

// recompilePolicy updates a tenant's compiled policy after its license lines have changed.
func (ld *Ledger) recompilePolicy(tenant string) {
	if t := ld.compiled.tenants[tenant]; t != nil && ld.rulesDependOnLines(t) {
		ld.compilePolicy(t.policy)
	} else {
		ld.compilePools(tenant)
	}
}

// rulesOf returns the policy rules that apply to a pool, or nil if there are none.
func (ld *Ledger) rulesOf(pool poolSlot) *poolRules {
	if int(pool) >= len(ld.compiled.pools) {
		return nil
	}
	return ld.compiled.pools[pool]
}

// rulesForSession returns the policy rules for a pool, and the users, hosts and groups in the policy that match a
// session. Both results are nil if no rule applies to the pool.
func (ld *Ledger) rulesForSession(pool poolSlot, session sessionSlot) (*poolRules, *subjects) {
	x := ld.rulesOf(pool)
	if x == nil {
		return nil, nil
	}
	return x, x.tenant.match.of(ld.principalOf(session))
}

// setting returns the rule of the given kind that applies to a client, or nil if none does. If several rules match, the
// one with the highest precedence wins.
func (x *poolRules) setting(k RuleKind, is *subjects) *Rule {
	if x == nil {
		return nil
	}
	for _, i := range x.rules[k] {
		if is.has(x.tenant.who[i]) {
			return &x.tenant.policy.Rules[i]
		}
	}
	return nil
}

// firstRule returns the index of the first rule of kind k that matches the principal, or -1 if none does.
func (x *poolRules) firstRule(k RuleKind, is *subjects) int {
	for _, i := range x.rules[k] {
		if is.has(x.tenant.who[i]) {
			return int(i)
		}
	}
	return -1
}

// ofKind yields the rules of one kind that apply to the pool, in order of precedence.
func (x *poolRules) ofKind(k RuleKind) iter.Seq[*Rule] {
	return func(yield func(*Rule) bool) {
		for _, i := range x.rules[k] {
			if !yield(&x.tenant.policy.Rules[i]) {
				return
			}
		}
	}
}

// costOfPlanning estimates the CPU cost of planning one item in the pool. The cost is 1 unless the pool has overlapping
// reservations or thousands of MAX rules.
func (x *poolRules) costOfPlanning() int { return 1 + len(x.held)/4 + len(x.rules[RuleMax])/512 }

// checkPolicies compiles the policies from scratch and compares the result with the incrementally updated counters. The
// comparison covers MAX limits and reservations.
func (ld *Ledger) checkPolicies() error {
	if want := ld.countPolicies(); ld.policyUse != want {
		return fmt.Errorf("the counts of policies are %+v, expected %+v", ld.policyUse, want)
	}
	fresh := *ld // the copy only reads the tables and rebuilds the derived data
	fresh.compilePolicies()
	was := &ld.compiled
	is := &fresh.compiled
	if len(was.tenants) != len(is.tenants) {
		return fmt.Errorf("policy counts differ: %d compiled, %d stored", len(was.tenants), len(is.tenants))
	}
	for name := range is.tenants {
		if was.tenants[name] == nil {
			return fmt.Errorf("the policy of tenant %s is not compiled", name)
		}
	}
	for i := range max(len(was.pools), len(is.pools)) {
		if err := comparePoolRules(ld.rulesOf(poolSlot(i)), fresh.rulesOf(poolSlot(i))); err != nil {
			return fmt.Errorf("pool %d: %w", i, err)
		}
	}
	return nil
}

func comparePoolRules(have, want *poolRules) error {
	switch {
	case have == nil && want == nil:
		return nil
	case have == nil || want == nil:
		return fmt.Errorf("the compiled rules are wrong (present: %t, expected: %t)", have != nil, want != nil)
	case !slices.EqualFunc(have.rules[:], want.rules[:], slices.Equal):
		return fmt.Errorf("feature %s: the rules %v apply, but %v are compiled", want.feature, *want.rules, *have.rules)
	case !maps.Equal(have.underCaps, want.underCaps):
		return fmt.Errorf("feature %s: the seats under caps are %v, but the counters have %v", want.feature, want.underCaps, have.underCaps)
	case !maps.Equal(have.ofUser, want.ofUser):
		return fmt.Errorf("feature %s: the named seats are %v, but the counters have %v", want.feature, want.ofUser, have.ofUser)
	case want.list != nil && (have.list.places != want.list.places || !slices.Equal(have.list.placed, want.list.placed)):
		return fmt.Errorf("feature %s: the places of the named users are out of date", want.feature)
	case !slices.Equal(have.want, want.want):
		return fmt.Errorf("feature %s: the reserved seats are %v, but the counters have %v", want.feature, want.want, have.want)
	case !maps.Equal(have.held, want.held):
		return fmt.Errorf("feature %s: the seats that fill reservations are miscounted (classes: %d expected, %d counted)", want.feature, len(want.held), len(have.held))
	case !slices.Equal(have.unfilled, want.unfilled) || have.short != want.short:
		return fmt.Errorf("feature %s: the unfilled reservations are %v, but the counters have %v", want.feature, want.unfilled, have.unfilled)
	}
	return nil
}

// ruleLists holds the rules that apply to a pool. There is one list for each kind of rule, sorted by precedence. A rule
// for the feature precedes one for its package, its vendor or all features. A rule that names a user, host or group
// precedes a rule for everybody. Ties go to the first rule in the policy.
type ruleLists [lastRuleKind + 1][]uint16

var noRules ruleLists

// ruleSet is a set of the rules of one policy.
type ruleSet [MaxPolicyRules / 64]uint64

func (s *ruleSet) add(rule uint16)      { s[rule/64] |= 1 << (rule % 64) }
func (s *ruleSet) has(rule uint16) bool { return s[rule/64]>>(rule%64)&1 != 0 }

func (s *ruleSet) addAll(other *ruleSet) {
	for i := range s {
		s[i] |= other[i]
	}
}

// poolCompiler finds the rules that apply to the pools of one tenant. Pools with the same rules share
// their lists, so that many rules for a large package are stored once.
type poolCompiler struct {
	ld       *Ledger
	t        *tenantRules
	byVendor map[string]*ruleSet
	byLine   map[vendorLine]*ruleSet
	lists    map[ruleSet]*ruleLists
	joined   map[[2]*ruleLists]*ruleLists
}

type vendorLine struct {
	vendor string
	line   *Entitlement
}

func (ld *Ledger) newPoolCompiler(t *tenantRules) *poolCompiler {
	return &poolCompiler{ld, t, map[string]*ruleSet{}, map[vendorLine]*ruleSet{}, map[ruleSet]*ruleLists{}, map[[2]*ruleLists]*ruleLists{}}
}

// compile returns the rules that apply to a pool, or nil if there are none.
func (c *poolCompiler) compile(pool poolSlot) *poolRules {
	ld, t := c.ld, c.t
	p := ld.pools.At(pool)
	var own ruleSet
	for _, i := range t.named[p.Feature] {
		if reached, _ := ld.ruleApplies(t, i, pool); reached {
			own.add(i)
		}
	}
	inherited := *c.rulesOfVendor(p.Vendor)
	for _, line := range ld.poolIndex.validLines(pool) {
		if len(t.packages) > 0 && line.Feature != p.Feature && t.packages[line.Feature] != nil {
			inherited.addAll(c.rulesOfPackage(p.Vendor, line))
		}
	}
	rules := c.join(c.listsOf(&own), c.listsOf(&inherited))
	if rules == nil && !p.hasNamedSeats() {
		return nil
	}
	if rules == nil {
		rules = &noRules
	}
	x := &poolRules{tenant: t, feature: p.Feature, rules: rules}
	if p.hasNamedSeats() {
		x.ofUser = map[string]int{}
	}
	if len(rules[RuleMax]) > 0 {
		if t.underCaps[p.Feature] == nil {
			t.underCaps[p.Feature] = capCounts{}
		}
		x.underCaps = t.underCaps[p.Feature]
	}
	x.reservations = t.reservationsOf(reservedName{p.Feature, ld.applies(reserveFeatureBeforeSuite) && p.Suite})
	for n, i := range x.reserve {
		if own.has(i) || inherited.has(i) {
			x.keeps.add(n)
		}
	}
	return x
}

// rulesOfVendor returns the rules that apply to every feature of a vendor.
func (c *poolCompiler) rulesOfVendor(vendor string) *ruleSet {
	set := c.byVendor[vendor]
	if set == nil {
		set = new(ruleSet)
		for _, i := range c.t.every {
			if r := &c.t.policy.Rules[i]; r.Vendor == "" || r.Vendor == vendor {
				set.add(i)
			}
		}
		c.byVendor[vendor] = set
	}
	return set
}

// rulesOfPackage returns the rules that the components of a license line inherit from their package.
func (c *poolCompiler) rulesOfPackage(vendor string, line *Entitlement) *ruleSet {
	set := c.byLine[vendorLine{vendor, line}]
	if set == nil {
		set = new(ruleSet)
		for _, i := range c.t.named[line.Feature] {
			r := &c.t.policy.Rules[i]
			forSuiteSeats := line.Package.Suite && r.Kind.appliesToSuiteSeats()
			if selects(r.Vendor, vendor) && !forSuiteSeats && c.t.selectors[i].selectsLine(vendor, line, line.Feature) {
				set.add(i)
			}
		}
		c.byLine[vendorLine{vendor, line}] = set
	}
	return set
}

// listsOf sorts a set of rules by kind and precedence. It returns nil for the empty set.
func (c *poolCompiler) listsOf(set *ruleSet) *ruleLists {
	if *set == (ruleSet{}) {
		return nil
	}
	lists := c.lists[*set]
	if lists != nil {
		return lists
	}
	lists = new(ruleLists)
	rules := c.t.policy.Rules
	for w, word := range set {
		for ; word != 0; word &= word - 1 {
			i := uint16(w*64 + bits.TrailingZeros64(word))
			lists[rules[i].Kind] = append(lists[rules[i].Kind], i)
		}
	}
	for _, list := range lists {
		slices.SortStableFunc(list, func(i, j uint16) int { return cmp.Compare(rules[i].generality(), rules[j].generality()) })
	}
	c.lists[*set] = lists
	return lists
}

// generality ranks a rule for precedence. The lowest rank wins.
func (r *Rule) generality() (n int) {
	switch {
	case r.Feature == "" && r.Vendor == "":
		n = 4
	case r.Feature == "":
		n = 2
	}
	if r.Who.Type == Everybody {
		n++
	}
	return n
}

// join returns the rules that name a feature, followed by the rules for its package, its vendor or all features. Either
// list may be nil.
func (c *poolCompiler) join(own, inherited *ruleLists) *ruleLists {
	if own == nil || inherited == nil {
		return cmp.Or(own, inherited)
	}
	key := [2]*ruleLists{own, inherited}
	if c.joined[key] == nil {
		lists := *inherited
		for kind, list := range own {
			if len(list) > 0 {
				lists[kind] = slices.Concat(list, inherited[kind])
			}
		}
		c.joined[key] = &lists
	}
	return c.joined[key]
}

// appliesToSuiteSeats reports whether this kind of rule, when it names a suite, applies to the suite seats. The other
// kinds of rules apply to the suite's components.
func (k RuleKind) appliesToSuiteSeats() bool {
	return k == RuleInclude || k == RuleMax || k == RuleReserve || k == RuleMaxOverdraft || k == RuleSoftLimit
}

// packageFeatures lists the features that a rule for a package may apply to. The lists are sorted and include the
// package's own name. All rules for the package share the same lists.
type packageFeatures struct {
	all           []string
	outsideSuites []string // without the components of suites; see RuleKind.appliesToSuiteSeats
}

// featuresOf returns the features to which a rule may apply. The caller must not change the slice.
func (t *tenantRules) featuresOf(rule int) []string {
	name := t.selectors[rule].name
	switch pkg := t.packages[name]; {
	case pkg == nil:
		return []string{name}
	case t.policy.Rules[rule].Kind.appliesToSuiteSeats():
		return pkg.outsideSuites
	default:
		return pkg.all
	}
}

// indexRules indexes the rules by the feature or package that they name. The time needed is proportional to the number
// of rules plus the number of package components, not to their product.
func (ld *Ledger) indexRules(t *tenantRules) {
	t.selectors = make([]selector, len(t.policy.Rules))
	for i := range t.policy.Rules {
		feature := t.policy.Rules[i].Feature
		s := ld.ruleSelector(feature)
		t.selectors[i] = s
		if feature == "" {
			t.every = append(t.every, uint16(i))
		} else {
			t.named[s.name] = append(t.named[s.name], uint16(i))
		}
	}
	if ld.applies(rulesSelectLines) {
		t.packages = packagesIn(ld.licensesOf(t.policy.Tenant), func(name string) bool { return t.named[name] != nil })
	}
	ld.indexReservations(t)
}

// ruleSelector parses the feature that a rule names.
func (ld *Ledger) ruleSelector(feature string) selector {
	if !ld.applies(rulesSelectVariants) {
		return ld.ruleSelectorV5(feature)
	}
	return selectorOf(feature).withPoolTerms()
}

// packagesIn returns the features of each package, keyed by package name. The wanted function selects which packages to
// include.
func packagesIn(licenses []*License, wanted func(name string) bool) map[string]*packageFeatures {
	packages := map[string]*packageFeatures{}
	for _, x := range licenses {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			if len(e.Package.Components) == 0 || !wanted(e.Feature) {
				continue
			}
			pkg := packages[e.Feature]
			if pkg == nil {
				pkg = &packageFeatures{[]string{e.Feature}, []string{e.Feature}}
				packages[e.Feature] = pkg
			}
			for _, c := range e.Package.Components {
				pkg.all = append(pkg.all, c.Feature)
				if !e.Package.Suite {
					pkg.outsideSuites = append(pkg.outsideSuites, c.Feature)
				}
			}
		}
	}
	for _, pkg := range packages {
		slices.Sort(pkg.all)
		slices.Sort(pkg.outsideSuites)
		pkg.all = slices.Compact(pkg.all)
		pkg.outsideSuites = slices.Compact(pkg.outsideSuites)
	}
	return packages
}

// indexReservations finds the RESERVE rules that apply to each feature. The components of a package share one
// list, unless they have other reservations too.
func (ld *Ledger) indexReservations(t *tenantRules) {
	t.reserves = map[string][]uint16{}
	for _, rules := range t.named { // each list ends up sorted, so the order does not matter
		var own []uint16
		for _, i := range rules {
			if t.policy.Rules[i].Kind == RuleReserve {
				own = append(own, i)
			}
		}
		own = countedReservations(own)
		if len(own) == 0 {
			continue
		}
		for _, feature := range t.featuresOf(int(own[0])) {
			list := own
			if others := t.reserves[feature]; others != nil {
				list = slices.Concat(others, own)
				slices.Sort(list)
				list = countedReservations(list)
			}
			t.reserves[feature] = list
		}
	}
}

// countedReservations shortens a sorted list of RESERVE rules to the maximum number that one feature may have. Only a
// policy that was applied before log version 5 can exceed the limit.
func countedReservations(rules []uint16) []uint16 { return rules[:min(len(rules), MaxReservations)] }

// rulesDependOnLines reports whether a tenant's rules may apply to different pools after a license is installed, is
// removed, starts or expires.
func (ld *Ledger) rulesDependOnLines(t *tenantRules) bool {
	if !ld.applies(rulesSelectLines) {
		return false
	}
	dependsOnLines := func(s selector) bool {
		return s.needsLines() || ld.poolIndex.packageNamed(t.policy.Tenant, s.name) != nil
	}
	return len(t.packages) > 0 || slices.ContainsFunc(t.selectors, dependsOnLines)
}
