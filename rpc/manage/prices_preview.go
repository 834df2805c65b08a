package manage

import (
	"context"
	"reflect"
	"slices"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file works out what a change of prices or products would do.

func (h *pricesService) tryPrices(ctx context.Context, cmd lease.SetPrices) (st state, response *pb.PriceSetResponse, err error) {
	var licensed []lease.Capacity
	st.status, err = h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) {
		st.View = fsm.Freeze(ld)
		licensed = ld.Capacities(cmd.Tenant)
	})
	if err != nil {
		return st, nil, err
	}
	before, after, refusal := st.TryPrices(cmd)
	if refusal != nil {
		return st, nil, refusal
	}

	response = &pb.PriceSetResponse{}
	now := st.status.Calendar + 1
	var was, is []string
	var stored, changed []lease.Timeline
	features := map[lease.PriceKey]bool{}
	for _, x := range cmd.Changes {
		features[lease.PriceKey{Vendor: x.Vendor, Feature: x.Feature}] = true
		stored = append(stored, before.PriceHistory(cmd.Tenant, x.PriceKey))
		changed = append(changed, after.PriceHistory(cmd.Tenant, x.PriceKey))
		was = append(was, priceStatements(x.PriceKey, stored[len(stored)-1])...)
		is = append(is, priceStatements(x.PriceKey, changed[len(changed)-1])...)

		current, priced := before.PriceBefore(cmd.Tenant, x.PriceKey, now)
		if !priced { // closed months can still have a price that has ended
			current, priced = before.PriceBefore(cmd.Tenant, x.PriceKey, 1)
		}
		oldest, _ := after.PriceBefore(cmd.Tenant, x.PriceKey, 1)
		if !x.Remove && !x.End && cmd.From == 0 && priced && current != x.Cents && oldest != x.Cents {
			response.KeepsOldPrice = true
		}
	}

	// One price can apply to several versions and editions, so the preview names each licensed one.
	for _, c := range licensed {
		key := lease.PriceKey{Vendor: c.Vendor, Feature: c.Feature}
		if !features[key] {
			continue
		}
		key.Version, key.Variant = c.Version, c.Variant
		was = append(was, poolPriceStatement(before, cmd.Tenant, key, now))
		is = append(is, poolPriceStatement(after, cmd.Tenant, key, now))
	}
	response.Preview = compareStored(slices.Compact(was), slices.Compact(is), stored, changed)
	return st, response, nil
}

func poolPriceStatement(prices lease.PriceList, tenant string, key lease.PriceKey, now lease.Date) string {
	if cents, ok := prices.PriceBefore(tenant, key, now); ok {
		return "the seats of " + priceName(key) + " cost " + money(cents) + " today"
	}
	return "the seats of " + priceName(key) + " have no price"
}

// compareStored is like compare, for statements that round the dates of the stored values.
func compareStored(was, is []string, stored, changed any) *pb.ChangePreview {
	preview := compare(was, is)
	if !reflect.DeepEqual(stored, changed) {
		differsAnyway(preview, "a start date is recorded more exactly")
	}
	preview.Version = versionOf(stored)
	return preview
}

func (h *pricesService) tryProducts(ctx context.Context, cmd lease.SetProducts) (st state, response *pb.ProductSetResponse, err error) {
	var before, after []lease.Product
	var refusal *lease.Refusal
	st.status, err = h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) {
		before = ld.Products(cmd.Tenant)
		after, refusal = ld.TryProducts(cmd)
	})
	if err != nil {
		return st, nil, err
	}
	if refusal != nil {
		return st, nil, refusal
	}

	now := st.status.Calendar
	find := func(products []lease.Product, x lease.ProductChange) (lease.Product, *pb.Product) {
		key := &lease.Product{Tenant: cmd.Tenant, Vendor: x.Vendor, Server: x.Server, Name: x.Name}
		at, found := slices.BinarySearchFunc(products, key, func(p lease.Product, key *lease.Product) int { return p.Compare(key) })
		if !found {
			return lease.Product{}, nil
		}
		return products[at], productMessage(&products[at], now)
	}
	keepsOldValue := func(old, changed lease.Timeline) bool {
		was, _ := old.Before(now + 1)
		is, _ := changed.Before(now + 1)
		return cmd.From == 0 && len(changed) > 0 && was.Value != is.Value && is != changed[0]
	}

	response = &pb.ProductSetResponse{}
	var was, is []string
	var stored, changed []lease.Product
	for _, x := range cmd.Changes {
		old, previous := find(before, x)
		p, product := find(after, x)
		response.Changes = append(response.Changes, &pb.ProductChange{Product: product, Previous: previous, Unchanged: reflect.DeepEqual(old, p)})
		succeeds := previous == nil && cmd.From == 0 && p.Start().From != 0
		response.KeepsOldPrice = response.KeepsOldPrice || succeeds || keepsOldValue(old.Price, p.Price) || keepsOldValue(old.Seats, p.Seats)
		stored, changed = append(stored, old), append(changed, p)
		was, is = append(was, productStatements(old)...), append(is, productStatements(p)...)
	}
	response.Preview = compareStored(was, is, stored, changed)
	return st, response, nil
}
