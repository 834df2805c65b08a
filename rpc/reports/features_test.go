package reports

import (
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// siteWithFeatures returns a site whose features have each been used once. Every second feature has a rule, and every fifth
// is in a product, beside a feature that no license has.
func siteWithFeatures(b *testing.B, features int) *Service {
	s := &site{Site: simulated.NewSite("c1", sunday)}
	s.store = s.Open(history.Config{Dir: b.TempDir()})
	b.Cleanup(s.store.Close)
	apply := func(cmd lease.Command) {
		if refusal := s.Apply(cmd).Refusal; refusal != nil {
			b.Fatal(refusal)
		}
	}
	name := func(f int) string { return fmt.Sprintf("tool_%08x", uint32(f)*2654435761) }
	policy, products := lease.Policy{Tenant: lease.DefaultTenant}, lease.SetProducts{Tenant: lease.DefaultTenant}
	for first := 0; first < features; first += 100 {
		license := lease.License{ID: fmt.Sprint("l", first), Vendor: "acme", Tenant: lease.DefaultTenant}
		for f := first; f < first+100; f++ {
			license.Entitlements = append(license.Entitlements, lease.Entitlement{Feature: name(f), Version: "1.0", Serial: name(f), Count: 5})
			if f%2 == 0 {
				rule := lease.Rule{Kind: lease.RuleInclude, Feature: name(f), Who: lease.Subject{Type: lease.SubjectUser, Name: "kim"}}
				if f%20 == 0 {
					rule.Kind, rule.Seats = lease.RuleReserve, 1
				}
				policy.Rules = append(policy.Rules, rule)
			}
			if f%5 == 0 {
				products.Changes = append(products.Changes, lease.ProductChange{Vendor: "acme", Name: fmt.Sprint("product-", f), Features: []string{name(f), name(features + f)}})
			}
		}
		if refusal := s.Install(license); refusal != nil {
			b.Fatal(refusal)
		}
	}
	apply(lease.ApplyPolicy{Policy: policy})
	apply(products)
	for f := range features {
		c := s.Checkout(name(f), 1, lease.Principal{User: "kim", Host: "desk"})
		apply(c)
		s.Pass(time.Second)
		apply(simulated.CheckIn(c))
	}
	s.Pass(3 * 24 * time.Hour)
	s.store.Persist()
	if err := s.store.Maintain(b.Context()); err != nil {
		b.Fatal(err)
	}
	return New(s)
}

// BenchmarkRenewalOfManyFeatures shows how the cost of a report grows with the number of features.
func BenchmarkRenewalOfManyFeatures(b *testing.B) {
	for _, features := range []int{500, 5000} {
		b.Run(fmt.Sprint(features), func(b *testing.B) {
			api := siteWithFeatures(b, features)
			for b.Loop() {
				if rows := len(must(api.Renewal(b.Context(), &pb.RenewalRequest{CostBy: "user"})).Pools); rows < features {
					b.Fatalf("the report has %d rows for %d features", rows, features)
				}
			}
		})
	}
}
