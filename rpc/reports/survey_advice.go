package reports

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/big"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/internal/strictyaml"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
)

const (
	minObserved = plan.MinObservedDays * history.Day
	// A recommendation gets a warning if it is at least manyTimes the peak, and at least manyTimes seats above it.
	manyTimes = 3
	// A user who causes most denials gets a warning if there are at least manyDenials.
	manyDenials = 10
	// Two names that differ by at most maxTypos letters may be meant to be the same.
	maxTypos = 2
)

// evaluate fills in the figures of a row, and says how far they can be trusted. The row's parts must have been evaluated.
func (s *survey) evaluate(x *row, r reader, c history.Coverage, period history.Range) error {
	if x.feature == nil {
		s.combine(x)
	} else if err := s.observe(x, r, c, period); err != nil {
		return err
	} else {
		s.measure(x)
	}
	x.ObservedDays = math.Floor(10*float64(x.observed)/float64(history.Day)) / 10
	if x.observed < minObserved {
		x.withheld = fmt.Sprintf("A recommendation needs %d days of usage data, and the period has %g.", plan.MinObservedDays, x.ObservedDays)
	}
	x.recommend(x.need)
	for _, p := range x.parts {
		if x.product == nil && p.PaidBy == "" { // the component also has seats that are bought separately
			p.recommend(p.beyondPackages())
		}
	}
	return nil
}

func (x *row) recommend(need plan.Recommendation) {
	switch {
	case x.PaidBy != "":
	case x.withheld != "":
		x.NoRecommendation = x.withheld
	default:
		x.Recommended = new(int32(need.Seats))
		x.RecommendedLow = new(int32(need.Low))
		x.RecommendedHigh = new(int32(need.High))
	}
}

// observe finds the time for which a pool has data.
func (s *survey) observe(x *row, r reader, c history.Coverage, period history.Range) error {
	f := x.feature
	gaps, err := r.GapsOf(f.source, c.External)
	var served, logged history.Ranges
	if history.External(f.source) || f.logged() || x.SeatsUnknown {
		logged = s.logged(r, f)
	}
	if history.External(f.source) {
		x.LowerBound = len(gaps) > 0
		for _, g := range gaps {
			if !g.Stale {
				served = served.With(history.Dates(g.From, g.To))
			}
		}
	} else if !x.SeatsUnknown {
		served = x.use.licensedTime(period)
	}
	lacking := s.exclusions.periods
	var outages history.Ranges
	for _, g := range c.Gaps {
		switch gap := history.Dates(g.From, g.To); {
		case g.Reason == history.Missing || g.Reason == history.Expired:
			lacking = lacking.With(gap)
		case g.Reason == history.Outage || g.Reason == history.NotStarted || g.Reason == history.NotLogged:
			outages = outages.With(gap)
		}
	}
	x.observed = served.Without(outages).Union(logged).Without(lacking).Within(period).Length()
	return err
}

// licensedTime returns the time in which a pool had seats. Records of an earlier release have no capacity, so they count
// from the first use.
func (u *poolUse) licensedTime(period history.Range) (list history.Ranges) {
	if _, to := period.Span(); u.usedUnrecorded != 0 {
		if len(u.capacity) > 0 {
			to = u.capacity[0].from
		}
		list = list.With(history.Dates(u.usedUnrecorded, to))
	}
	for _, p := range u.capacity {
		if p.seats != 0 {
			list = list.With(history.Dates(p.from, p.to))
		}
	}
	return list
}

// measure fills in the figures of a pool.
func (s *survey) measure(x *row) {
	u := x.use
	x.Peak = int32(u.peak)
	x.P95 = int32(u.p95())
	x.Users = uint32(countBits(&u.users))
	x.Denials = uint32(u.shortages)
	x.Checkouts = uint32(u.checkouts)
	x.SeatHours = float64(u.charged) / millisPerHour
	x.LastUse = formatDate(u.lastUse)
	x.Waits = uint32(u.waits)
	x.HoursWaited = float64(u.waited) / millisPerHour
	switch mirrored := x.feature.mirrored(); {
	case mirrored && x.licensed > 0:
		x.HoursAtCapacity = new(float64(u.full+u.earlyLevels.atLeast(int64(x.licensed))) / millisPerHour)
		x.assumedCapacity = len(u.earlyLevels) > 0
	case len(u.capacity) > 0 && !x.SeatsUnknown:
		x.HoursAtCapacity = new(float64(u.full+u.earlyFull) / millisPerHour)
		fallthrough
	default:
		x.unknownCapacity = u.usedUnrecorded != 0 && !x.SeatsUnknown
	}

	x.need = u.need.Recommend(s.target)
	// Leases that began before the period made no request in it. Under another policy, they may not have been granted.
	if least := u.p95(); s.target <= 5 && s.trial == nil {
		x.need.Seats = max(x.need.Seats, least)
		x.need.Low = max(x.need.Low, least)
		x.need.High = max(x.need.High, least)
	}
	x.checkPeak(x.licensed)
	peak := max(int(u.peak), 1)
	estimated := x.need.High >= manyTimes*peak && x.need.High >= peak+manyTimes
	if estimated {
		x.warn("The need of up to %d seats is several times the peak of %d. It is an estimate from the requests that got no seat.", x.need.High, u.peak)
	}
	for _, user := range slices.Sorted(maps.Keys(u.shortagesOf)) {
		if n := u.shortagesOf[user]; (estimated || u.shortages >= manyDenials) && 2*n > u.shortages {
			x.warn("The user %q caused %d of the %d denials. If that was a runaway program, exclude the user or the period.", user, n, u.shortages)
		}
	}
}

func (x *row) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(x.Warnings, text) {
		x.Warnings = append(x.Warnings, text)
	}
}

// checkPeak warns if more seats were in use than a row has. A server cannot grant those, so a log that shows them is
// probably counting each session of a shared seat.
func (x *row) checkPeak(seats int) {
	if seats <= 0 || int(x.Peak) <= seats {
		return
	}
	x.warn("The peak of %d is above the %d licensed seats.", x.Peak, seats)
	impossible := func(p *row) bool {
		return (history.External(p.feature.source) || p.SeatsUnknown) && p.use.peak > max(p.use.mostSeats(), int64(seats))
	}
	if slices.ContainsFunc(x.pools(), impossible) {
		x.withheld = "Its sessions may share seats, or it may have had more seats earlier. Import the log again with --share, or leave out that period."
	}
}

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
