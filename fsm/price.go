package fsm

import (
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

func toSetPrices(c lease.SetPrices) *logv1.SetPrices {
	x := &logv1.SetPrices{Tenant: c.Tenant, By: c.By}
	for _, p := range c.Changes {
		x.Changes = append(x.Changes, &logv1.PriceChange{Vendor: p.Vendor, Feature: p.Feature, Version: p.Version, Cents: p.Cents, Remove: p.Remove})
	}
	return x
}

func fromSetPrices(x *logv1.SetPrices) lease.SetPrices {
	c := lease.SetPrices{Tenant: x.GetTenant(), By: x.GetBy()}
	for _, p := range x.GetChanges() {
		key := lease.PriceKey{Vendor: p.GetVendor(), Feature: p.GetFeature(), Version: p.GetVersion()}
		c.Changes = append(c.Changes, lease.PriceChange{PriceKey: key, Cents: p.GetCents(), Remove: p.GetRemove()})
	}
	return c
}

func priceRecord(p *lease.Price) *logv1.SnapshotRecord {
	x := &logv1.PriceRecord{Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Feature, Version: p.Version, Cents: p.Cents}
	return &logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_Price{Price: x}}
}

func fromPriceRecord(x *logv1.PriceRecord) lease.Price {
	key := lease.PriceKey{Vendor: x.GetVendor(), Feature: x.GetFeature(), Version: x.GetVersion()}
	return lease.Price{Tenant: x.GetTenant(), PriceKey: key, Cents: x.GetCents()}
}

// AuditPrice is one change of a set_prices command.
type AuditPrice struct {
	Vendor  string `json:"vendor"`
	Feature string `json:"feature"`
	Version string `json:"version,omitempty"`
	Cents   int64  `json:"cents,string"`
	Remove  bool   `json:"remove,omitempty"`
}

func auditPrices(c lease.SetPrices) AuditCommand {
	a := AuditCommand{Kind: "set_prices", Tenant: c.Tenant, By: c.By}
	for _, p := range c.Changes {
		a.Prices = append(a.Prices, AuditPrice{p.Vendor, p.Feature, p.Version, p.Cents, p.Remove})
	}
	return a
}
