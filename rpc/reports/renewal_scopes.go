package reports

import (
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// describePriceScopes says where the price of each row is stored, and where a new one belongs. If a feature has only one
// version or edition, its price is stored for all of them, so that it still applies after an upgrade.
func (s *survey) describePriceScopes(rows []*row) {
	var prices lease.PriceList
	s.node.ReadStale(func(ld *lease.Ledger) { prices = ld.PriceList() })
	type spread struct {
		first              *row
		versions, variants bool // whether the feature's rows have several
	}
	spreads := map[featureKey]*spread{}
	spreadOf := func(x *row) *spread {
		k := featureKey{x.Tenant, x.Vendor, x.Feature, ""}
		if spreads[k] == nil {
			spreads[k] = &spread{first: x}
		}
		return spreads[k]
	}
	for _, x := range rows {
		f := spreadOf(x)
		f.versions = f.versions || x.Version != f.first.Version
		f.variants = f.variants || x.Variant != f.first.Variant
	}

	for _, x := range rows {
		scope := func(k lease.PriceKey) *pb.Price {
			return &pb.Price{Tenant: x.Tenant, Vendor: x.Vendor, Feature: x.Feature, Version: k.Version, Variant: k.Variant}
		}
		source, priced := prices.Source(x.Tenant, lease.PriceKey{Vendor: x.Vendor, Feature: x.Feature, Version: x.Version, Variant: x.Variant}, s.today)
		if priced && (x.product == nil || len(x.product.Price) == 0) {
			x.PriceSource = scope(source.PriceKey)
		}
		if p := x.product; p != nil {
			x.Product = &pb.Product{Tenant: p.Tenant, Vendor: p.Vendor, Server: p.Server, Name: p.Name, Features: p.Features,
				Named: &p.Named}
			continue
		}

		for _, v := range s.versionPrices(x, s.today) {
			version := &pb.RenewalVersion{Seats: int32(v.seats), PriceScope: scope(v.key)}
			if v.priced {
				version.Price, version.PriceSource = new(v.cents/100), scope(v.source)
			}
			x.Versions = append(x.Versions, version)
			x.PriceSource = nil
		}
		x.PriceScope = scope(source.PriceKey)
		if spreadOf(x).versions {
			x.PriceScope.Version = x.Version
		}
		if spreadOf(x).variants {
			x.PriceScope.Variant = x.Variant
		}
	}
}
