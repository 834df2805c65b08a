package reports

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// terms is what the ledger says about the features of one name. A row reads only its own terms, so that the cost of a
// report grows linearly with the number of features.
type terms struct {
	pools    []lease.PoolStatus // includes the pools that draw on the feature
	reserved []lease.ExternalPoolRecord
	products []*lease.Product
	// reserveRules has one rule for each pool that has any.
	reserveRules []lease.PoolReserveRule
	rules        []int // positions in the tenant's policy; the rules for all features are under the empty name
}

// termsOf returns the terms of a feature, and adds them if they are new.
func (s *survey) termsOf(tenant, feature string) *terms {
	return entry(s.terms, tenantFeature{tenant, feature})
}

// indexTerms divides the pools, the reservations of mirrors and the survey's products among the features.
func (s *survey) indexTerms(pools map[string][]lease.PoolStatus, reserved []lease.ExternalPoolRecord) {
	for tenant, list := range pools {
		for _, p := range list {
			for _, feature := range slices.Compact([]string{p.Feature, p.Draw.Of}) {
				if feature != "" {
					t := s.termsOf(tenant, feature)
					t.pools = append(t.pools, p)
				}
			}
		}
	}
	for _, p := range reserved {
		t := s.termsOf(p.Tenant, p.Feature)
		t.reserved = append(t.reserved, p)
	}
	for i, p := range s.products {
		for _, feature := range p.Features {
			t := s.termsOf(p.Tenant, feature)
			t.products = append(t.products, &s.products[i])
		}
	}
}

// policyOf returns a tenant's policy with only the rules that name a feature or apply to all features.
func (s *survey) policyOf(tenant, feature string) lease.Policy {
	whole := s.policies.Of(tenant)
	if whole == nil {
		return lease.Policy{Tenant: tenant}
	}
	if !s.rulesIndexed[tenant] {
		s.rulesIndexed[tenant] = true
		for i, rule := range whole.Rules {
			name, _, _, _ := lease.SplitSelector(rule.Feature)
			t := s.termsOf(tenant, name)
			t.rules = append(t.rules, i)
		}
	}
	positions := slices.Concat(s.termsOf(tenant, "").rules, s.termsOf(tenant, feature).rules)
	slices.Sort(positions)
	policy := *whole
	policy.Rules = nil
	policy.Text = ""
	for _, i := range slices.Compact(positions) {
		policy.Rules = append(policy.Rules, whole.Rules[i])
	}
	return policy
}
