package reports

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
)

// This file finds the policy rules of a feature. The ledger decides which rules apply to its own pools. It does not know the
// license lines of a third-party server, so every rule with the feature's name applies there.

// indexedPolicy is a tenant's current policy, or a trial policy.
type indexedPolicy struct {
	*lease.Policy
	resolved *lease.ResolvedPolicy // nil until needed
	named    map[string][]int      // positions by the name in each rule's feature, which is empty for all features
	reserves []string              // the names that have a reserve rule
}

// policyOf returns the current policy of a tenant, which may have no rules.
func (s *survey) policyOf(tenant string) *indexedPolicy {
	if s.indexed[tenant] == nil {
		s.indexed[tenant] = indexPolicy(cmp.Or(s.policies.Of(tenant), &lease.Policy{Tenant: tenant}))
	}
	return s.indexed[tenant]
}

// simulated returns the policy whose reservations count.
func (s *survey) simulated(tenant string) *indexedPolicy { return cmp.Or(s.trial, s.policyOf(tenant)) }

func indexPolicy(p *lease.Policy) *indexedPolicy {
	x := &indexedPolicy{Policy: p, named: map[string][]int{}}
	for i, rule := range p.Rules {
		name, _, _, _ := lease.SplitSelector(rule.Feature)
		x.named[name] = append(x.named[name], i)
		if rule.Kind == lease.RuleReserve && !slices.Contains(x.reserves, name) {
			x.reserves = append(x.reserves, name)
		}
	}
	return x
}

func (s *survey) resolve(p *indexedPolicy) *lease.ResolvedPolicy {
	if p.resolved == nil {
		p.resolved = new(s.view.Resolve(p.Policy))
	}
	return p.resolved
}

// rulesNamed returns the rules that have one of some names, in the order of the policy.
func (p *indexedPolicy) rulesNamed(names ...string) (rules []lease.Rule) {
	var positions []int
	for _, name := range names {
		positions = append(positions, p.named[name]...)
	}
	slices.Sort(positions)
	for _, i := range slices.Compact(positions) {
		rules = append(rules, p.Rules[i])
	}
	return rules
}

// inLedger reports whether the ledger has the license lines of a feature.
func (f *featureUse) inLedger() bool { return len(f.licensed) > 0 && !f.mirrored() }

// accessRules returns a policy with the rules of some features of the same name, except for their reservations.
func (s *survey) accessRules(p *indexedPolicy, features ...*featureUse) lease.Policy {
	first := features[0].source
	policy := *p.Policy
	policy.Text = ""
	otherLicenses := func(f *featureUse) bool { return !f.inLedger() || f.source.Vendor != first.Vendor }
	if len(p.Rules) > 0 && !slices.ContainsFunc(features, otherLicenses) {
		policy.Rules = s.resolve(p).Rules(first.Vendor, first.Feature)
	} else {
		policy.Rules = slices.DeleteFunc(p.rulesNamed("", first.Feature), func(r lease.Rule) bool { return r.Kind == lease.RuleReserve })
	}
	return policy
}

// reservationsOf returns the reservations of a feature on its server.
func (s *survey) reservationsOf(f *featureUse) []lease.Reserved {
	p := s.simulated(f.source.Tenant)
	switch {
	case len(p.reserves) == 0:
		return nil
	case f.inLedger():
		return s.resolve(p).Reserved(f.source.Vendor, f.source.Feature)
	}

	names := []string{f.source.Feature}
	for _, product := range s.termsOf(f.source.Tenant, f.source.Feature).products { // a product can stand for a package
		if mayBeSameVendor(product.Vendor, f.source.Vendor) && !s.knowsFeature(f.source.Tenant, product.Name, product) {
			names = append(names, product.Name)
		}
	}
	var list []lease.Reserved
	for _, rule := range p.rulesNamed(names...) {
		if rule.Kind == lease.RuleReserve && mayBeSameVendor(cmp.Or(rule.Vendor, f.source.Vendor), f.source.Vendor) && !s.reservedElsewhere(rule.Who, f) {
			list = append(list, f.reservedBy(rule))
		}
	}
	return list
}

// knowsFeature reports whether the name of a product is also that of a feature, to which a rule with that name then refers.
func (s *survey) knowsFeature(tenant, name string, product *lease.Product) bool {
	return slices.Contains(product.Features, name) || len(s.termsOf(tenant, name).pools) > 0
}

// reservedBy places a reservation on a third-party server. Its seats are those of the version that it names, or else of the newest.
func (f *featureUse) reservedBy(rule lease.Rule) lease.Reserved {
	x := lease.Reserved{Rule: rule, Held: []lease.HeldSeats{{Seats: rule.Seats}}}
	_, key, version, _ := lease.SplitSelector(rule.Feature)
	named := func(c lease.Capacity) bool { return key == "VERSION" && lease.CompareVersions(c.Version, version) == 0 }
	onlyNamed := slices.ContainsFunc(f.licensed, named)
	for _, c := range f.licensed {
		if onlyNamed && !named(c) {
			x.Others = append(x.Others, nameOf(c))
		} else if c.Seats != 0 {
			x.Held[0].Edition = nameOf(c)
		}
	}
	return x
}

// rulesOf returns the rules for a replay of some features of the same name. A feature without a license, such as one that
// only a debug log has, gets a pool without seats.
func (s *survey) rulesOf(features ...*featureUse) plan.Rules {
	first := features[0].source
	rules := plan.Rules{Policy: s.accessRules(s.policyOf(first.Tenant), features...)}
	if s.trial != nil {
		rules.Trial = new(s.accessRules(s.trial, features...))
	}
	for _, f := range features {
		rules.Reserved = append(rules.Reserved, s.reservationsOf(f)...)
	}

	for _, p := range s.termsOf(first.Tenant, first.Feature).pools {
		if p.Draw.Of == first.Feature || p.Feature == first.Feature && slices.ContainsFunc(features, func(f *featureUse) bool { return f.has(&p) }) {
			rules.Pools = append(rules.Pools, p)
		}
	}
	if len(rules.Pools) == 0 {
		rules.Pools = []lease.PoolStatus{{Vendor: first.Vendor, Feature: first.Feature, Version: "1", Share: lease.ShareRule{MaxSessions: 1}}}
	}
	return rules
}

// changedRules implements history.Query.Rules.
func (s *survey) changedRules(p *hv1.Pool) *plan.Rules {
	f := s.find(p)
	if !f.rulesKnown && s.needsRulesOf(p.Feature) {
		if s.trial != nil || len(s.reservationsOf(f)) > 0 {
			f.rules = new(s.rulesOf(f))
		}
		f.rulesKnown = true
	}
	return f.rules
}

// needsRulesOf reports whether the requested rows depend on the rules of a feature, whose need can take minutes to compute.
func (s *survey) needsRulesOf(feature string) bool {
	if s.feature == "" || s.feature == feature {
		return true
	}
	if s.linked == nil {
		s.linked = s.linkedTo(s.feature)
	}
	return s.trial == nil && s.linked[feature]
}

// reservedElsewhere reports whether the mirror of a feature's server shows no reservation for an owner, although that of another
// server with the same daemon does. A rule names no server, so only the mirrors' reports can tell.
func (s *survey) reservedElsewhere(owner lease.Subject, f *featureUse) (elsewhere bool) {
	if !f.mirrored() {
		return false
	}
	ofOwner := func(r lease.ExternalReservation) bool {
		return r.For.Type == owner.Type && strings.EqualFold(r.For.Name, owner.Name)
	}
	ofUnknownOwner := func(r lease.ExternalReservation) bool { return r.For == lease.Subject{} && r.Seats > 0 }
	for _, p := range s.termsOf(f.source.Tenant, f.source.Feature).reserved {
		if !mayBeSameVendor(p.Vendor, f.source.Vendor) {
			continue
		}
		shown := slices.ContainsFunc(p.Reservations, ofOwner)
		onServer := p.Mirror == f.source.Mirror && p.Server == f.source.Server
		if onServer && (shown || slices.ContainsFunc(p.Reservations, ofUnknownOwner)) {
			return false
		}
		elsewhere = elsewhere || shown
	}
	return elsewhere
}

func mayBeSameVendor(a, b string) bool {
	return a == b || a == lease.UnknownVendor || b == lease.UnknownVendor
}

// countReserved sets the seats that a pool's row needs for reservations, and warns if they are in doubt.
func (s *survey) countReserved(x *row, r reader) {
	doubt := func(format string, args ...any) {
		x.reservationWarnings = append(x.reservationWarnings, fmt.Sprintf(format, args...))
	}
	x.reserved = s.reservedByPolicy(x)
	if end := x.feature.withoutRules; end != 0 && x.reserved > 0 {
		doubt("The need for %s leaves out its reservations before %s, because the history no longer has those records. "+
			"Choose a period that begins on that day or later.", x.Feature, dayText(end))
	}
	if x.feature.inLedger() {
		return
	}

	onServer := s.reservedOnServer(x)
	if onServer > x.reserved {
		doubt("Its server reserves seats of %s that the policy does not, so the need may be higher. "+
			"Import the server's options file with seatkeeper policy apply --from-options FILE, or add a reserve rule to the policy.", x.Feature)
	}
	for _, one := range s.reservationsOf(x.feature) {
		if _, _, _, keyed := lease.SplitSelector(one.Rule.Feature); keyed && onServer == 0 && one.SeatsIn(x.has) > 0 {
			doubt("The need includes the seats that the policy reserves as %q, but no mirror shows that its server has that license. "+
				"Remove the rule if it does not, and otherwise write it as %q.", one.Rule.Feature, x.Feature)
		}
	}
	if name := s.unknownReservation(x, r); name != "" {
		doubt("The policy reserves seats of %s, which no log has. If that is a package, enter it as a product. Otherwise, remove the rule.", name)
	}
}

// unknownReservation returns a name that the policy reserves seats of, and that may be a package with a pool's feature. A mirror
// would show those seats, but a debug log does not.
func (s *survey) unknownReservation(x *row, r reader) string {
	listed := func(name string) bool { return len(r.ListedPools(x.Tenant, x.Vendor, name, s.query.From, r.Now())) > 0 }
	if x.feature.mirrored() || s.query.Feature != "" && !listed(x.Feature) { // the survey has not read the other features
		return ""
	}
	p := s.simulated(x.Tenant)
	for _, name := range p.reserves {
		ofVendor := func(rule lease.Rule) bool { return rule.Kind == lease.RuleReserve && rule.Vendor == x.Vendor }
		known := len(s.features[tenantFeature{x.Tenant, name}]) > 0 || s.productNames[tenantFeature{x.Tenant, name}] || len(s.termsOf(x.Tenant, name).pools) > 0
		if !known && !listed(name) && slices.ContainsFunc(p.rulesNamed(name), ofVendor) {
			return name
		}
	}
	return ""
}

func (s *survey) reservedByPolicy(x *row) (seats int) {
	for _, one := range s.reservationsOf(x.feature) {
		seats += one.SeatsIn(x.has)
	}
	return seats
}

// reservedOnServer returns how many seats of a pool its third-party server reserves at least.
func (s *survey) reservedOnServer(x *row) (seats int) {
	for _, p := range s.termsOf(x.Tenant, x.Feature).reserved {
		onServer := p.Mirror == x.feature.source.Mirror && p.Server == x.feature.source.Server
		sameVendor := p.Vendor == x.Vendor || p.Vendor == lease.UnknownVendor
		sameVersion := p.Version == x.Version || p.Version == "" || x.Version == ""
		if onServer && sameVendor && sameVersion {
			unused := 0
			for _, r := range p.Reservations {
				unused += r.Seats
			}
			seats += max(unused, 1) // a report shows only the unused seats of a reservation
		}
	}
	return seats
}
