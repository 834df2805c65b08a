package reports

import (
	"cmp"
	"math/big"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/internal/strictyaml"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
)

// Two names that differ by at most maxTypos letters may be meant to be the same.
const maxTypos = 2

// combine fills in the figures of a bundle. Its seats must be enough for each part, so it has those of its busiest part.
func (s *survey) combine(x *row) {
	decisive := slices.DeleteFunc(slices.Clone(x.parts), func(p part) bool { return p.PaidBy == "" })
	if len(decisive) == 0 {
		decisive = x.parts
	}
	busiest := slices.MaxFunc(decisive, func(a, b part) int {
		return cmp.Or(cmp.Compare(a.bundled(a.need.High), b.bundled(b.need.High)), cmp.Compare(a.SeatHours, b.SeatHours))
	})
	x.Denials = busiest.Denials
	x.Checkouts = busiest.Checkouts
	x.SeatHours = busiest.SeatHours
	x.Waits = busiest.Waits
	x.HoursWaited = busiest.HoursWaited
	x.HoursAtCapacity = busiest.HoursAtCapacity
	x.observed = busiest.observed
	for _, p := range decisive {
		seats := func(n int) int {
			if p.PaidBy == "" && x.licensed > 0 { // the seats that are bought separately cover the rest
				return min(p.bundled(n), x.licensed)
			}
			return p.bundled(n)
		}
		x.Peak = max(x.Peak, int32(seats(int(p.Peak))))
		x.P95 = max(x.P95, int32(seats(int(p.P95))))
		x.need.Seats = max(x.need.Seats, seats(p.need.Seats))
		x.need.Low = max(x.need.Low, seats(p.need.Low))
		x.need.High = max(x.need.High, seats(p.need.High))
		x.LowerBound = x.LowerBound || p.LowerBound
		x.assumedCapacity = x.assumedCapacity || p.assumedCapacity
		if p.observed >= minObserved {
			x.withheld = cmp.Or(x.withheld, p.withheld)
		}
		for _, text := range p.Warnings {
			x.warn("%s", text)
		}
	}
	var users big.Int
	var lastUse int64
	for _, p := range x.pools() {
		users.Or(&users, &p.use.users)
		lastUse = max(lastUse, p.use.lastUse)
	}
	x.Users = uint32(countBits(&users))
	x.LastUse = formatDate(lastUse)
	if x.product != nil {
		s.describeProduct(x, busiest.row)
	}
}

// bundled returns how many seats of the bundle provide some seats of the part.
func (p part) bundled(seats int) int { return (seats + p.each - 1) / p.each }

// beyondPackages returns the need of a component that the recommended seats of its packages do not cover.
func (x *row) beyondPackages() plan.Recommendation {
	need := x.need
	for _, bundle := range x.packaged {
		each := bundle.parts[slices.IndexFunc(bundle.parts, func(p part) bool { return p.row == x })].each
		need.Seats = max(0, need.Seats-each*bundle.need.Seats)
		need.Low = max(0, need.Low-each*bundle.need.High)
		need.High = max(0, need.High-each*bundle.need.Low)
	}
	return need
}

// describeProduct fills in the seats and the expiry of a product. What the administrator has entered comes first.
func (s *survey) describeProduct(x, busiest *row) {
	x.Seats, x.Uncounted, x.SeatsUnknown = busiest.Seats, busiest.Uncounted, busiest.SeatsUnknown
	x.Expiry, x.ExpiryUnknown = busiest.Expiry, busiest.ExpiryUnknown
	if len(x.parts) == 1 {
		x.Version, x.Variant = busiest.Version, busiest.Variant
	}
	if renewal := x.product.Renewal; renewal != 0 {
		x.Expiry, x.ExpiryUnknown = encode.Date(renewal+history.Day), false
	}
	if seats, entered := x.product.SeatsBefore(s.today); entered {
		if x.SeatsUnknown || x.Seats != int32(seats) {
			x.HoursAtCapacity = new(float64(busiest.pools()[0].use.levels.atLeast(int64(max(seats, 1)))) / millisPerHour)
		}
		x.Seats, x.Uncounted, x.SeatsUnknown = int32(seats), false, false
		x.checkPeak(seats)
	}
	if x.SeatsUnknown && s.hasSeats(x.product) {
		x.warn("Several servers have its features. Enter the product once for each server, with the column server.")
	}
	if !slices.ContainsFunc(x.pools(), func(p *row) bool { return p.use.used() || len(p.feature.licensed) > 0 }) {
		x.warn("No license, mirror or debug log of the period has any of its features. Check their spelling.")
	}
}

// checkSpelling warns if a product lacks a feature that is in no product and is spelled almost like one of its own. A
// feature without records is not enough for a warning, because a product may list features that nobody uses.
func (s *survey) checkSpelling(x *row, all []*row) {
	for _, name := range x.Features {
		if len(s.features[tenantFeature{x.Tenant, name}]) > 0 {
			continue
		}
		for _, other := range all {
			candidate := other.feature != nil && other.PaidBy == "" && other.Tenant == x.Tenant && other.Vendor == x.Vendor
			if candidate && strictyaml.EditDistance(strings.ToLower(name), strings.ToLower(other.Feature)) <= maxTypos {
				x.warn("Its feature %q has no license and no use, but %q has. Check the spelling.", name, other.Feature)
			}
		}
	}
}

func (s *survey) hasSeats(p *lease.Product) bool {
	return slices.ContainsFunc(s.products, func(entered lease.Product) bool { return entered.Compare(p) == 0 && len(entered.Seats) > 0 })
}
