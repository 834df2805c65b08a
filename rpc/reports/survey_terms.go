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
}

// termsOf returns the terms of a feature, and adds them if they are new.
func (s *survey) termsOf(tenant, feature string) *terms {
	return entry(s.terms, tenantFeature{tenant, feature})
}

// indexTerms divides the pools, the reservations of mirrors and the products among the features.
func (s *survey) indexTerms(pools map[string][]lease.PoolStatus, reserved []lease.ExternalPoolRecord, products []lease.Product) {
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
	for i, p := range products {
		s.productNames[tenantFeature{p.Tenant, p.Name}] = true
		for _, feature := range p.Features {
			t := s.termsOf(p.Tenant, feature)
			t.products = append(t.products, &products[i])
		}
	}
}
