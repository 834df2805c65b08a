package fsm

import (
	"slices"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

func toSetProducts(c lease.SetProducts) *logv1.Command {
	x := &logv1.SetProducts{Tenant: c.Tenant, From: int64(c.From), By: c.By}
	for _, p := range c.Changes {
		x.Changes = append(x.Changes, &logv1.ProductChange{Vendor: p.Vendor, Server: p.Server, Name: p.Name, Features: p.Features,
			Renewal: int64(p.Renewal), Seats: p.Seats, Cents: p.Cents, Remove: p.Remove, End: p.End, Named: p.Named})
	}
	if slices.ContainsFunc(c.Changes, func(p lease.ProductChange) bool { return p.End || p.Named != nil }) {
		return &logv1.Command{Kind: &logv1.Command_SetProductsV10{SetProductsV10: x}}
	}
	return &logv1.Command{Kind: &logv1.Command_SetProducts{SetProducts: x}}
}

func fromSetProducts(x *logv1.SetProducts) lease.SetProducts {
	c := lease.SetProducts{Tenant: x.GetTenant(), From: lease.Date(x.GetFrom()), By: x.GetBy()}
	for _, p := range x.GetChanges() {
		c.Changes = append(c.Changes, lease.ProductChange{Vendor: p.Vendor, Server: p.Server, Name: p.Name, Features: p.Features,
			Renewal: lease.Date(p.Renewal), Seats: p.Seats, Cents: p.Cents, Remove: p.Remove, End: p.End, Named: p.Named})
	}
	return c
}

func productRecord(p *lease.Product) *logv1.SnapshotRecord {
	x := &logv1.ProductRecord{Tenant: p.Tenant, Vendor: p.Vendor, Server: p.Server, Name: p.Name, Features: p.Features,
		Renewal: int64(p.Renewal), Seats: toTimeline(p.Seats), Price: toTimeline(p.Price), Named: p.Named, Ended: toTimeline(p.Ended)}
	return &logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_Product{Product: x}}
}

func fromProductRecord(x *logv1.ProductRecord) lease.Product {
	return lease.Product{Tenant: x.GetTenant(), Vendor: x.GetVendor(), Server: x.GetServer(), Name: x.GetName(), Features: x.GetFeatures(),
		Renewal: lease.Date(x.GetRenewal()), Seats: fromTimeline(x.GetSeats()), Price: fromTimeline(x.GetPrice()),
		Named: x.GetNamed(), Ended: fromTimeline(x.GetEnded())}
}

// AuditProduct is one change of a set_products command.
type AuditProduct struct {
	Vendor    string   `json:"vendor"`
	Server    string   `json:"server,omitempty"`
	Name      string   `json:"name"`
	Features  []string `json:"features,omitempty"`
	RenewalMS int64    `json:"renewal_ms,string,omitempty"`
	Seats     *int64   `json:"seats,omitempty"`
	Cents     *int64   `json:"cents,string,omitempty"`
	Remove    bool     `json:"remove,omitempty"`
	End       bool     `json:"end,omitempty"`
	Named     *bool    `json:"named,omitempty"`
}

func auditProducts(c lease.SetProducts) AuditCommand {
	a := AuditCommand{Kind: "set_products", Tenant: c.Tenant, By: c.By, DateMS: int64(c.From)}
	for _, p := range c.Changes {
		a.Products = append(a.Products, AuditProduct{p.Vendor, p.Server, p.Name, p.Features, int64(p.Renewal), p.Seats, p.Cents, p.Remove, p.End, p.Named})
	}
	return a
}
