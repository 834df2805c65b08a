package lease

import (
	"fmt"
	"iter"
	"maps"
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
	underCaps map[string]map[capShare]int // by feature: the seats that count toward each MAX limit
	reserved  map[reservedName]*reservations
	// priorities lists the groups that have a queue priority.
	priorities []groupPriority
}

// capShare identifies one counter of a MAX rule. A rule has a single counter, or one for each user or host if
// Rule.Per is set.
type capShare struct {
	rule uint16
	name string
}

func (t *tenantRules) capShareOf(rule uint16, who *Principal) capShare {
	r, name := &t.policy.Rules[rule], who.User
	switch r.Per {
	case Everybody:
		return capShare{rule: rule}
	case SubjectHost:
		name = who.Host
	}
	return capShare{rule, t.policy.foldFor(r.Vendor, name)}
}

type groupPriority struct {
	subject  uint16
	priority int
}

// poolRules holds the policy rules that apply to one pool.
type poolRules struct {
	tenant    *tenantRules
	feature   string
	rules     *ruleLists       // shared by pools to which the same rules apply
	overdraft int              // seats that may be used beyond the total
	keeps     class            // the reservations that can get seats from this pool
	underCaps map[capShare]int // seats counted toward each MAX limit; shared by the feature's pools
	*reservations
}

func (ld *Ledger) compileTenant(p *Policy) *tenantRules {
	t := &tenantRules{policy: p, named: map[string][]uint16{}, underCaps: map[string]map[capShare]int{},
		reserved: make(map[reservedName]*reservations, len(ld.poolsOf(p.Tenant)))}
	if old := ld.compiled.tenants[p.Tenant]; old != nil && old.policy == p { // only licenses have changed
		t.match, t.who = old.match, old.who
	} else {
		t.match = newMatcher(p)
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
			t.priorities = append(t.priorities, groupPriority{t.match.number[p.keyOf(Subject{kind, g.Name}, g.Vendor)], g.Priority})
		}
	}
	return t
}

// compilePolicies compiles the policies of all tenants. It is needed only when loading or checking a ledger.
func (ld *Ledger) compilePolicies() {
	ld.compiled = compiledPolicies{}
	for _, p := range ld.policies {
		ld.compilePolicy(p)
		ld.groupSiblings(p.Tenant)
	}
}

// compilePolicy compiles the policy of one tenant and recounts the seats under its MAX limits and reservations. The
// work is proportional to the tenant's pools and bookings, plus the seats in use under MAX rules or reservations. The
// caller must then call groupSiblings, because the overdraft may have changed.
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
// is computed once at the end, instead of after each group of seats.
func (t *tenantRules) setRecounting(on bool) {
	for _, x := range t.reserved {
		if x.counting = on; !on && len(x.held) > 0 {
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

// hasCaps reports whether any MAX rule applies to the pool. The receiver may be nil.
func (x *poolRules) hasCaps() bool { return x != nil && len(x.rules[RuleMax]) > 0 }

// hasCap reports whether a MAX rule applies to the pool. The receiver may be nil.
func (x *poolRules) hasCap(rule uint16) bool {
	return x != nil && slices.Contains(x.rules[RuleMax], rule)
}

// capsOf yields the counter of each MAX rule that applies to a client in the pool.
func (x *poolRules) capsOf(who matched) iter.Seq[capShare] {
	return func(yield func(capShare) bool) {
		for _, rule := range x.rules[RuleMax] {
			if who.is.has(x.tenant.who[rule]) && !yield(x.capShareOf(rule, &who.Principal)) {
				return
			}
		}
	}
}

// capShareOf returns the counter of a MAX rule that a client's seats count toward.
func (x *poolRules) capShareOf(rule uint16, who *Principal) capShare {
	return x.tenant.capShareOf(rule, who)
}

// capLimit returns how many seats a MAX rule allows.
func (x *poolRules) capLimit(rule uint16) int { return x.tenant.policy.Rules[rule].Seats }

// capRoom returns how many more seats fit under a counter of a MAX rule. The result is negative if the limit is exceeded.
func (x *poolRules) capRoom(share capShare) int { return x.capLimit(share.rule) - x.underCaps[share] }

// costOfPlanning estimates the CPU cost of planning one item in the pool. The cost is 1 unless the pool has overlapping
// reservations or thousands of MAX rules.
func (x *poolRules) costOfPlanning() int { return 1 + len(x.held)/4 + len(x.rules[RuleMax])/512 }

// unfilledReservations returns the owner and the unused seats of each reservation that can get seats from the pool.
func (x *poolRules) unfilledReservations() (list []Reservation) {
	for n := range x.keeps.each {
		list = append(list, Reservation{x.tenant.policy.Rules[x.reserve[n]].Who, x.settled().unfilled[n], x.want[n]})
	}
	return list
}

// inGroup reports whether the tenant's policy defines a group or host group that contains a client.
func (ld *Ledger) inGroup(tenant string, who matched, group Subject) bool {
	t := ld.compiled.tenants[tenant]
	if t == nil {
		return false
	}
	number, defined := t.match.number[t.policy.keyOf(group, "")]
	return defined && who.is.has(number)
}

// matched holds a client's identity together with the names in the policy that match this client. Matching may compare
// many patterns, so a command matches the client once and passes the result along.
type matched struct {
	Principal
	is *subjects // nil if the tenant has no policy
}

func (ld *Ledger) match(tenant string, who Principal) matched {
	if t := ld.compiled.tenants[tenant]; t != nil {
		return matched{who, t.match.of(who)}
	}
	return matched{Principal: who}
}

func (ld *Ledger) matchSession(session sessionSlot) matched {
	own := ld.owner(session)
	return ld.match(own.tenant(), own.principal())
}

// holderOfCharge returns the holder of the first lease in a group of seats. The whole group counts toward the MAX
// limits and reservations of this holder. The holder is usually the client that sent the command, so the function
// reuses that client's policy match if it can.
func (ld *Ledger) holderOfCharge(x *poolRules, charge chargeSlot, who matched) matched {
	first := ld.principalOf(ld.leases.At(ld.members(charge)[0]).Session)
	if who.is != nil && first == who.Principal {
		return who
	}
	return matched{first, x.tenant.match.of(first)}
}

// priority returns a client's priority in the wait queue. The result is the highest priority among the client's groups,
// or 0 if none of them has a priority.
func (ld *Ledger) priority(tenant string, who matched) int {
	t := ld.compiled.tenants[tenant]
	if t == nil || len(t.priorities) == 0 {
		return 0
	}
	found, most := false, 0
	for _, g := range t.priorities {
		if who.is.has(g.subject) && (!found || g.priority > most) {
			found, most = true, g.priority
		}
	}
	return most
}

// borrowAllowed returns the policy's limits on borrowing from a pool. maxHours is the longest borrow period, or 0 for
// no limit. lowWater is the rule that keeps seats available for online use, or nil. When checking the license tokens
// that pay for a borrowed feature, the function skips rules that apply to all features. A general rule could otherwise
// override a more specific rule for the borrowed feature.
func (ld *Ledger) borrowAllowed(pool poolSlot, who matched, pays bool) (maxHours int, lowWater *Rule, refusal *Refusal) {
	x := ld.rulesOf(pool)
	if x == nil {
		return 0, nil, nil
	}
	lowWater = x.setting(RuleBorrowLow, who.is)
	if pays && ld.pools.At(pool).Suite { // the suite's other borrowing rules were already checked for the component
		return 0, lowWater, nil
	}
	applies := func(i uint16) bool { return !pays || x.tenant.policy.Rules[i].Feature != "" }
	if x.firstRule(RuleExcludeBorrow, who.is) >= 0 {
		return 0, nil, refuse(BorrowOff, "feature %s: the policy does not allow %s to borrow it", x.feature, nameOf(who.Principal))
	}
	if slices.ContainsFunc(x.rules[RuleIncludeBorrow], applies) && x.firstRule(RuleIncludeBorrow, who.is) < 0 {
		return 0, nil, refuse(BorrowOff, "feature %s: the policy limits borrowing to certain users or hosts, and %s is not included", x.feature, nameOf(who.Principal))
	}
	if at := x.firstRule(RuleMaxBorrow, who.is); at >= 0 && applies(uint16(at)) {
		if maxHours = x.tenant.policy.Rules[at].Seats; maxHours == 0 {
			return 0, nil, refuse(BorrowOff, "feature %s: the policy does not allow borrowing (max_borrow_hours is 0)", x.feature)
		}
	}
	return maxHours, lowWater, nil
}

func nameOf(who Principal) string {
	switch {
	case who.User == "" && who.Host == "":
		return "an anonymous client"
	case who.Host == "":
		return who.User
	}
	return who.User + "@" + who.Host
}

// checkPolicies compiles the policies from scratch and compares the result with the incrementally updated counters. The
// comparison covers MAX limits and reservations.
func (ld *Ledger) checkPolicies() error {
	fresh := *ld // the copy only reads the tables and rebuilds the derived data
	fresh.compilePolicies()
	was, is := &ld.compiled, &fresh.compiled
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
	case !slices.Equal(have.want, want.want):
		return fmt.Errorf("feature %s: the reserved seats are %v, but the counters have %v", want.feature, want.want, have.want)
	case !maps.Equal(have.held, want.held):
		return fmt.Errorf("feature %s: the seats that fill reservations are miscounted (classes: %d expected, %d counted)", want.feature, len(want.held), len(have.held))
	case !slices.Equal(have.unfilled, want.unfilled) || have.short != want.short:
		return fmt.Errorf("feature %s: the unfilled reservations are %v, but the counters have %v", want.feature, want.unfilled, have.unfilled)
	}
	return nil
}
