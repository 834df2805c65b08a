package reports

import (
	"cmp"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// versionPrice is the price of one of the versions and editions that a row adds up.
type versionPrice struct {
	key, source lease.PriceKey
	seats       int
	cents       float64
	priced      bool
}

type versionPrices []versionPrice

// versionPrices returns the prices in a row that adds up several pools, just before a date. It returns nil if the row has one
// pool, or if none of them has a price of its own.
func (s *survey) versionPrices(x *row, date lease.Date) (list versionPrices) {
	if x.feature == nil || x.use != &x.feature.all || len(x.feature.licensed) < 2 {
		return nil
	}
	var prices lease.PriceList
	s.node.ReadStale(func(ld *lease.Ledger) { prices = ld.PriceList() })

	specific := false
	for _, c := range x.feature.licensed {
		if c.Seats <= 0 {
			continue
		}
		key := lease.PriceKey{Vendor: x.Vendor, Feature: x.Feature, Version: c.Version, Variant: c.Variant}
		source, priced := prices.Source(x.Tenant, key, date)
		cents, _ := prices.PriceBefore(x.Tenant, key, date)
		list = append(list, versionPrice{key, source.PriceKey, c.Seats, float64(cents), priced})
		specific = specific || source.Version+source.Variant != ""
	}
	if len(list) < 2 || !specific {
		return nil
	}
	return list
}

// average returns the price at which all seats cost as much as the priced ones do.
func (list versionPrices) average() float64 {
	var cost, seats float64
	for _, v := range list {
		cost += v.cents * float64(v.seats)
		seats += float64(v.seats)
	}
	return cost / seats
}

// unpriced names the versions that have no price.
func (list versionPrices) unpriced() string {
	var names []string
	for _, v := range list {
		if !v.priced {
			names = append(names, strings.Join(strings.Fields(v.key.Feature+" "+v.key.Version+" "+v.key.Variant), " "))
		}
	}
	return strings.Join(names, ", ")
}

// leastSaving returns what fewer seats save at least, in cents. The records do not show which version was used, so it gives up
// the cheapest seats. If the number is negative, it buys the most expensive ones.
func (list versionPrices) leastSaving(fewer int) (cents float64) {
	list = slices.SortedFunc(slices.Values(list), func(a, b versionPrice) int { return cmp.Compare(a.cents, b.cents) })
	if fewer < 0 {
		return float64(fewer) * list[len(list)-1].cents
	}
	for _, v := range list {
		seats := min(fewer, v.seats)
		cents += float64(seats) * v.cents
		fewer -= seats
	}
	return cents
}
