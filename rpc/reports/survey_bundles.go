package reports

import (
	"cmp"
	"math/big"
	"slices"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
)

// combine fills in the figures of a bundle. Its seats must be enough for each part, so it has those of its busiest part.
func (s *survey) combine(x *row) {
	decisive := x.decisive()
	busiest := slices.MaxFunc(decisive, func(a, b part) int {
		return cmp.Or(cmp.Compare(a.bundled(x.needOf(a).High), b.bundled(x.needOf(b).High)), cmp.Compare(a.SeatHours, b.SeatHours))
	})
	x.Denials = busiest.Denials
	x.Checkouts = busiest.Checkouts
	x.SeatHours = busiest.SeatHours
	x.Waits = busiest.Waits
	x.HoursWaited = busiest.HoursWaited
	x.HoursAtCapacity = busiest.HoursAtCapacity
	x.observed = busiest.observed
	x.remarks = slices.Clone(busiest.remarks)
	decider := slices.MaxFunc(decisive, func(a, b part) int { return a.bundled(x.needOf(a).Seats) - b.bundled(x.needOf(b).Seats) })
	x.reserved = decider.bundled(decider.reserved)
	for _, p := range decisive {
		seats := func(n int) int {
			if p.PaidBy == "" && x.licensed > 0 { // the seats that are bought separately cover the rest
				return min(p.bundled(n), x.licensed)
			}
			return p.bundled(n)
		}
		x.Peak = max(x.Peak, int32(seats(int(p.Peak-x.inHigherTiers(p.row, (*row).GetPeak)))))
		x.P95 = max(x.P95, int32(seats(int(p.P95-x.inHigherTiers(p.row, (*row).GetP95)))))
		need := x.needOf(p)
		x.need.Seats = max(x.need.Seats, seats(need.Seats))
		x.need.Low = max(x.need.Low, seats(need.Low))
		x.need.High = max(x.need.High, seats(need.High))
		x.LowerBound = x.LowerBound || p.LowerBound
		x.assumedCapacity = x.assumedCapacity || p.assumedCapacity
		if p.observed >= minObserved {
			x.withheld = cmp.Or(x.withheld, p.withheld)
		}
		for _, text := range p.Warnings {
			if p == decider || p.withheld != "" {
				x.warn("%s", text)
			}
		}
	}
	var users big.Int
	var lastUse int64
	for _, p := range x.ownPools() {
		users.Or(&users, &p.use.users)
		lastUse = max(lastUse, p.use.lastUse)
	}
	x.Users = uint32(countBits(&users))
	x.LastUse = formatDate(lastUse)
	if x.product != nil {
		s.describeProduct(x, busiest.row)
	}
}

// decisive returns the parts for which a bundle must have enough seats. A feature that products share is left to the lowest tier.
func (x *row) decisive() []part {
	parts := slices.Clone(x.parts)
	if x.product != nil {
		return slices.DeleteFunc(parts, func(p part) bool { return p.tiers[len(p.tiers)-1] != x })
	}
	if parts = slices.DeleteFunc(parts, func(p part) bool { return p.PaidBy == "" }); len(parts) > 0 {
		return parts
	}
	return x.parts
}

// ownPools is like pools, but leaves out the features that a product shares with a lower tier.
func (x *row) ownPools() []*row {
	if x.product == nil {
		return x.pools()
	}
	return (&row{parts: x.decisive()}).pools()
}

// higherTiers returns the products whose seats cover the need of a part before those of the bundle do.
func (x *row) higherTiers(p *row) []*row { return p.tiers[:max(slices.Index(p.tiers, x), 0)] }

// inHigherTiers adds up a figure of the higher tiers.
func (x *row) inHigherTiers(p *row, figure func(*row) int32) (sum int32) {
	for _, tier := range x.higherTiers(p) {
		sum += figure(tier)
	}
	return sum
}

// needOf returns the need of a part that is left for the bundle.
func (x *row) needOf(p part) plan.Recommendation { return p.beyond(x.higherTiers(p.row)) }

// bundled returns how many seats of the bundle provide some seats of the part.
func (p part) bundled(seats int) int { return (seats + p.each - 1) / p.each }

// beyondPackages returns the need of a component that the recommended seats of its packages do not cover.
func (x *row) beyondPackages() plan.Recommendation { return x.beyond(x.packaged) }

func (x *row) beyond(bundles []*row) plan.Recommendation {
	need := x.need
	for _, bundle := range bundles {
		each := bundle.parts[slices.IndexFunc(bundle.parts, func(p part) bool { return p.row == x })].each
		need.Seats = max(0, need.Seats-each*bundle.need.Seats)
		need.Low = max(0, need.Low-each*bundle.need.High)
		need.High = max(0, need.High-each*bundle.need.Low)
	}
	return need
}

// describeProduct fills in the seats and the expiry of a product. What the administrator has entered comes first.
func (s *survey) describeProduct(x, busiest *row) {
	higher := x.inHigherTiers(busiest, (*row).GetSeats)
	x.Seats, x.Uncounted, x.SeatsUnknown = max(busiest.Seats-higher, 0), busiest.Uncounted, busiest.SeatsUnknown
	x.Expiry, x.ExpiryUnknown = busiest.Expiry, busiest.ExpiryUnknown
	if len(x.parts) == 1 {
		x.Version, x.Variant = busiest.Version, busiest.Variant
	}
	if renewal := x.product.Renewal; renewal != 0 {
		x.Expiry, x.ExpiryUnknown = encode.Date(renewal+history.Day), false
	}
	if seats, entered := x.product.SeatsBefore(s.today); entered {
		if x.SeatsUnknown || x.Seats != int32(seats) {
			x.HoursAtCapacity = new(float64(busiest.pools()[0].use.levels.atLeast(int64(max(seats+int(higher), 1)))) / millisPerHour)
		}
		x.Seats, x.Uncounted, x.SeatsUnknown = int32(seats), false, false
		unknown := slices.ContainsFunc(x.higherTiers(busiest), (*row).GetSeatsUnknown)
		if !unknown && (higher == 0 || busiest.Peak > x.Seats+higher) { // idle seats of a higher tier also serve
			x.checkPeak(seats)
		}
	}
	if x.SeatsUnknown && s.hasSeats(x.product) {
		x.warn("Several servers have its features. Enter the product once for each server, with the column server.")
	}
	switch {
	case slices.ContainsFunc(x.ownPools(), func(p *row) bool { return p.use.used() || len(p.feature.licensed) > 0 }):
	case len(x.parts) == 1:
		x.warn("No license, mirror or debug log of the period has any of its features. Check their spelling.")
	default:
		x.warn("No license, mirror or debug log of the period has a feature that sets it apart from other products. " +
			"Check the spelling of its features, or give the orders of one product the same name.")
	}
}

// checkSpelling warns if a product lacks a feature that is in no product and is spelled almost like one of its own. A
// feature without records is not enough for a warning, because a product may list features that are never used. But
// a product is not called unused without a warning if one of its features may be on a server that has no data.
func (s *survey) checkSpelling(x *row, unbundled []spelling) {
	for _, name := range x.Features {
		if len(s.features[tenantFeature{x.Tenant, name}]) > 0 {
			continue
		}
		if x.LastUse == "" && len(x.Warnings) == 0 {
			x.warn("No license, mirror or debug log has its feature %q, so that feature may be in use on another server.", name)
		}
		own := spellingOf(name)
		for i := range unbundled {
			if other := &unbundled[i]; own.resembles(other) {
				x.warn("Its feature %q has no license and no use, but %q has. Check the spelling.", name, other.name)
			}
		}
	}
}

func (s *survey) hasSeats(p *lease.Product) bool {
	return slices.ContainsFunc(s.termsOf(p.Tenant, p.Features[0]).products, func(entered *lease.Product) bool { return entered.Compare(p) == 0 && len(entered.Seats) > 0 })
}
