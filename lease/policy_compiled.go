package lease

import (
	"fmt"
	"maps"
	"slices"
)

// compiledPolicies is the policies made ready to judge requests: derived when a policy is applied
// and when pools come, go or change their totals, never saved.
type compiledPolicies struct {
	tenants map[string]*tenantRules
	pools   []*poolRules // by pool slot; nil: no rule is about the pool
	// lingering are the leases that linger, by who may reuse them.
	lingering map[lingerKey][]uint32
	// stale are the reservations that settleReservations must recompute.
	stale []*reservations
}

// tenantRules is one policy, compiled.
type tenantRules struct {
	policy    *Policy
	match     *matcher
	who       []uint16                    // by rule: the number of its subject
	selectors []selector                  // by rule
	named     map[string][]uint16         // rules by the feature or package that they name
	packages  map[string]*packageFeatures // those that rules name
	reserves  map[string][]uint16         // RESERVE rules by the features that they may apply to
	every     []uint16                    // rules about every feature
	underCaps map[string]map[capShare]int // held seats, by feature
	reserved  map[reservedName]*reservations
	// priorities are the groups that have one.
	priorities []groupPriority
}

// capShare is what one cap counts together: all that it names, or one user or host of them.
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

// poolRules is what the tenant's policy says about one pool.
type poolRules struct {
	tenant    *tenantRules
	feature   string
	rules     *ruleLists       // shared by pools to which the same rules apply
	overdraft int              // seats that may be used above the total
	keeps     class            // the reservations that its seats can fill
	underCaps map[capShare]int // shared by the pools of the feature that have caps
	*reservations
}

func (b *Book) compileTenant(p *Policy) *tenantRules {
	t := &tenantRules{policy: p, named: map[string][]uint16{}, underCaps: map[string]map[capShare]int{},
		reserved: make(map[reservedName]*reservations, len(b.poolsOf(p.Tenant)))}
	if old := b.compiled.tenants[p.Tenant]; old != nil && old.policy == p { // only licenses have changed
		t.match, t.who = old.match, old.who
	} else {
		t.match = newMatcher(p)
		for i := range p.Rules {
			t.who = append(t.who, t.match.subjectOf(p, &p.Rules[i]))
		}
	}
	b.indexRules(t)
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

// compilePolicies compiles the policies of all tenants. Only loading and checking need it.
func (b *Book) compilePolicies() {
	b.compiled = compiledPolicies{}
	b.reindexLingering()
	for _, p := range b.policies {
		b.compilePolicy(p)
		b.groupSiblings(p.Tenant)
	}
}

// compilePolicy compiles the policy of one tenant and counts who holds what under it. It visits the
// tenant's pools and bookings, and the charges of pools that have caps or reservations. The caller must
// call groupSiblings, because the overdraft may have changed.
func (b *Book) compilePolicy(p *Policy) {
	if b.compiled.tenants == nil {
		b.compiled.tenants = map[string]*tenantRules{}
	}
	t := b.compileTenant(p)
	b.compiled.tenants[p.Tenant] = t
	b.compilePools(p.Tenant)
	t.setRecounting(true)
	counted := false
	for _, pool := range b.poolsOf(p.Tenant) {
		if b.rulesOf(pool).countsHolders() {
			counted = true
			b.eachChargeIn(pool, func(charge uint32) { b.postCharge(charge, 1, matched{}) })
		}
	}
	if counted {
		b.eachDrawOf(p.Tenant, func(draw uint32) { b.postDraw(draw, 1, matched{}) })
		for slot := range b.booking.ofTenant[p.Tenant] { // sums do not depend on the order
			r := b.bookingAt(slot)
			for k := range r.Lines {
				b.postBooker(r, &r.Lines[k], 1)
			}
		}
	}
	t.setRecounting(false)
}

// setRecounting begins or ends a recount of the tenant's charges. Unfilled reservations are derived once
// at its end, and not after each charge.
func (t *tenantRules) setRecounting(on bool) {
	for _, x := range t.reserved {
		if x.counting = on; !on && len(x.held) > 0 {
			x.recountUnfilled()
		}
	}
}

// compilePools updates the rules of a tenant's pools after its pools, totals or policy have changed.
func (b *Book) compilePools(tenant string) {
	t := b.compiled.tenants[tenant]
	if t == nil {
		return
	}
	if missing := len(b.state) - len(b.compiled.pools); missing > 0 {
		b.compiled.pools = append(b.compiled.pools, make([]*poolRules, missing)...)
	}
	c := b.newPoolCompiler(t)
	for _, i := range b.poolsOf(tenant) {
		if x := b.compiled.pools[i]; x == nil || x.tenant != t {
			b.compiled.pools[i] = c.compile(i)
		}
	}
	b.shareOut(t)
}

// rulesOf gives what a policy says about a pool; nil: nothing.
func (b *Book) rulesOf(pool uint32) *poolRules {
	if int(pool) >= len(b.compiled.pools) {
		return nil
	}
	return b.compiled.pools[pool]
}

// rulesForSession returns the rules about a pool and, if there are any, the subjects that the
// principal of a session matches.
func (b *Book) rulesForSession(pool, session uint32) (*poolRules, *subjects) {
	x := b.rulesOf(pool)
	if x == nil {
		return nil, nil
	}
	return x, x.tenant.match.of(b.principalOf(session))
}

// setting gives the rule of the kind that counts for a principal; nil: none.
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

// firstRule gives the first rule of the kind that names the principal; -1: none.
func (x *poolRules) firstRule(k RuleKind, is *subjects) int {
	for _, i := range x.rules[k] {
		if is.has(x.tenant.who[i]) {
			return int(i)
		}
	}
	return -1
}

// matched is a principal with the subjects of its tenant's policy that it matches. Matching may
// compare many patterns, so a command does it once and passes the result on.
type matched struct {
	Principal
	is *subjects // nil: the tenant has no policy
}

func (b *Book) match(tenant string, who Principal) matched {
	if t := b.compiled.tenants[tenant]; t != nil {
		return matched{who, t.match.of(who)}
	}
	return matched{Principal: who}
}

func (b *Book) matchSession(session uint32) matched {
	own := b.owner(session)
	return b.match(own.tenant(), own.principal())
}

// holderOfCharge returns the principal that a charge counts for: that of its first member. That
// is usually the principal of the command, which is not matched again.
func (b *Book) holderOfCharge(x *poolRules, charge uint32, who matched) matched {
	first := b.principalOf(b.leases.At(b.members(charge)[0]).Session)
	if who.is != nil && first == who.Principal {
		return who
	}
	return matched{first, x.tenant.match.of(first)}
}

// priority is how far ahead in the queue a principal's requests go: the highest of its
// groups, 0 for everybody else.
func (b *Book) priority(tenant string, who matched) int {
	t := b.compiled.tenants[tenant]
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

// borrowAllowed returns the policy's limits on borrowing from a pool: the longest term in hours (0 if
// there is no limit) and the rule that keeps seats available online (nil if there is none). For a pool
// that only pays for the borrowed feature, rules that apply to all features are left out, so that they
// cannot override a rule for that feature.
func (b *Book) borrowAllowed(pool uint32, who matched, pays bool) (maxHours int, lowWater *Rule, refusal *Refusal) {
	x := b.rulesOf(pool)
	if x == nil {
		return 0, nil, nil
	}
	lowWater = x.setting(RuleBorrowLow, who.is)
	if pays && b.pools.At(pool).Suite { // a suite's other rules already apply to its components
		return 0, lowWater, nil
	}
	applies := func(i uint16) bool { return !pays || x.tenant.policy.Rules[i].Feature != "" }
	if x.firstRule(RuleExcludeBorrow, who.is) >= 0 {
		return 0, nil, refuse(BorrowOff, "feature %s: the policy lets %s borrow nothing", x.feature, nameOf(who.Principal))
	}
	if slices.ContainsFunc(x.rules[RuleIncludeBorrow], applies) && x.firstRule(RuleIncludeBorrow, who.is) < 0 {
		return 0, nil, refuse(BorrowOff, "feature %s: the policy lets only others borrow, not %s", x.feature, nameOf(who.Principal))
	}
	if at := x.firstRule(RuleMaxBorrow, who.is); at >= 0 && applies(uint16(at)) {
		if maxHours = x.tenant.policy.Rules[at].Seats; maxHours == 0 {
			return 0, nil, refuse(BorrowOff, "feature %s: the policy allows 0 hours of borrowing", x.feature)
		}
	}
	return maxHours, lowWater, nil
}

// nameOf names a principal in a message.
func nameOf(who Principal) string {
	switch {
	case who.User == "" && who.Host == "":
		return "a request without a name"
	case who.Host == "":
		return who.User
	}
	return who.User + "@" + who.Host
}

// checkPolicies compiles the policies anew, counts from the charges alone who holds what
// under them, and wants the counters that requests are judged by to say the same: caps,
// reservations by class of holder, what of them is not filled, and who lingers.
func (b *Book) checkPolicies() error {
	fresh := *b // tables are read only; what is derived is made anew
	fresh.compilePolicies()
	was, is := &b.compiled, &fresh.compiled
	if len(was.tenants) != len(is.tenants) {
		return fmt.Errorf("%d policies are compiled, %d are there", len(was.tenants), len(is.tenants))
	}
	for name := range is.tenants {
		if was.tenants[name] == nil {
			return fmt.Errorf("the policy of tenant %s is not compiled", name)
		}
	}
	for i := range max(len(was.pools), len(is.pools)) {
		if err := comparePoolRules(b.rulesOf(uint32(i)), fresh.rulesOf(uint32(i))); err != nil {
			return fmt.Errorf("pool %d: %w", i, err)
		}
	}
	if !maps.EqualFunc(was.lingering, is.lingering, slices.Equal) {
		return fmt.Errorf("%d principals have lingering seats, %d found", len(is.lingering), len(was.lingering))
	}
	return nil
}

func comparePoolRules(have, want *poolRules) error {
	switch {
	case have == nil && want == nil:
		return nil
	case have == nil || want == nil:
		return fmt.Errorf("rules are compiled: %t, there are some: %t", have != nil, want != nil)
	case !slices.EqualFunc(have.rules[:], want.rules[:], slices.Equal):
		return fmt.Errorf("feature %s: reached by the rules %v, compiled are %v", want.feature, *want.rules, *have.rules)
	case !maps.Equal(have.underCaps, want.underCaps):
		return fmt.Errorf("feature %s: seats held under caps %v, counted %v", want.feature, want.underCaps, have.underCaps)
	case !slices.Equal(have.want, want.want):
		return fmt.Errorf("feature %s: reserved %v, counted %v", want.feature, want.want, have.want)
	case !maps.Equal(have.held, want.held):
		return fmt.Errorf("feature %s: seats held by class of holder differ: %d classes, %d counted", want.feature, len(want.held), len(have.held))
	case !slices.Equal(have.unfilled, want.unfilled) || have.short != want.short:
		return fmt.Errorf("feature %s: unfilled reservations %v, counted %v", want.feature, want.unfilled, have.unfilled)
	}
	return nil
}
