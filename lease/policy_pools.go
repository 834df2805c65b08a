package lease

import (
	"cmp"
	"math/bits"
	"slices"
)

// ruleLists holds the rules that apply to a pool. There is one list for each kind of rule, sorted by precedence. A rule
// for the feature precedes one for its package, its vendor or all features. A rule that names a user, host or group
// precedes a rule for everybody. Ties go to the first rule in the policy.
type ruleLists [lastRuleKind + 1][]uint16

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
	ld, t, p := c.ld, c.t, c.ld.pools.At(pool)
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
	if rules == nil {
		return nil
	}
	x := &poolRules{tenant: t, feature: p.Feature, rules: rules}
	if len(rules[RuleMax]) > 0 {
		if t.underCaps[p.Feature] == nil {
			t.underCaps[p.Feature] = map[capShare]int{}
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
			if (r.Vendor == "" || r.Vendor == vendor) && !(line.Package.Suite && r.Kind.appliesToSuiteSeats()) && c.t.selectors[i].selectsLine(vendor, line, line.Feature) {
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
	lists, rules := new(ruleLists), c.t.policy.Rules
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
