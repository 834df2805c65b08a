package reports

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// maxMonths limits the period of a report of costs.
const maxMonths = 1200

// prices looks up the current prices, and remembers them for the rest of a report.
type prices struct {
	node  Node
	known map[featureKey]*int64
}

// of returns the yearly price of a seat in cents.
func (p *prices) of(k featureKey) (cents int64, found bool) {
	if _, cached := p.known[k]; !cached {
		p.known[k] = nil
		p.node.ReadStale(func(b *lease.Ledger) {
			if cents, found := b.PriceOf(k.tenant, k.vendor, k.feature, k.version); found {
				p.known[k] = &cents
			}
		})
	}
	if price := p.known[k]; price != nil {
		return *price, true
	}
	return 0, false
}

func (p *prices) describe(row *pb.RenewalPool) {
	cents, found := p.of(featureKey{row.Tenant, row.Vendor, row.Feature, row.Version})
	if !found || row.PaidBy != "" { // the cost is that of the pool that pays
		return
	}
	times := func(seats int32) *float64 { return new(float64(cents) * float64(seats) / 100) }
	row.Price = times(1)
	if row.Uncounted || row.SeatsUnknown {
		return
	}
	row.AnnualCost = times(row.Seats)
	if row.Recommended != nil && row.Seats > 0 {
		row.AnnualSaving = times(row.Seats - *row.Recommended)
	}
}

// costReport divides the cost of each month among those who used the seats. It keeps the usage of one month at a time.
type costReport struct {
	report *renewal
	by     hv1.Part
	zone   *time.Location
	months []lease.Date // the edges of the remaining months
	used   map[featureKey]map[string]int64
	names  int
	rows   []*pb.RenewalCost
}

func newCostReport(report *renewal, by hv1.Part, months []lease.Date, zone *time.Location) *costReport {
	return &costReport{report: report, by: by, zone: zone, months: months, used: map[featureKey]map[string]int64{}}
}

func (c *costReport) add(p *history.Piece) error {
	for len(c.months) > 2 && (p.From()+p.To())/2 >= c.months[1] {
		c.closeMonth()
	}
	for _, s := range p.Series[c.by] {
		k := c.report.keyOf(s)
		if c.used[k] == nil {
			c.used[k] = map[string]int64{}
		}
		used := c.used[k]
		c.names -= len(used)
		for _, t := range s.Totals {
			if t.Charged > 0 {
				used[t.Key] += t.Charged
			}
		}
		c.names += len(used)
		if c.names > 2*maxSums || len(c.rows) > maxSums {
			return errTooManySums
		}
	}
	return nil
}

func (c *costReport) finish() ([]*pb.RenewalCost, error) {
	for len(c.months) > 1 {
		c.closeMonth()
	}
	if len(c.rows) > maxSums {
		return nil, errTooManySums
	}
	return c.rows, nil
}

// closeMonth adds the rows of the first remaining month.
func (c *costReport) closeMonth() {
	type payer struct {
		tenant, key string
		unused      bool
	}
	from, to := c.months[0], c.months[1]
	local := from.Time().In(c.zone)
	length := calendarUnits["month"](local).Sub(startOfDay(local.Year(), local.Month(), 1, c.zone)).Milliseconds()
	cents := map[payer]int64{}
	for k, f := range c.report.features {
		cost := math.Round(c.yearlyCostTime(k, f, from, to) / float64(length) / 12)
		if cost == 0 {
			continue
		}
		used := c.used[k]
		var total, before float64
		keys := slices.Sorted(maps.Keys(used))
		for _, key := range keys {
			total += float64(used[key])
		}
		for _, key := range keys { // rounding the running total makes the parts add up
			after := before + float64(used[key])
			cents[payer{k.tenant, key, false}] += int64(math.Round(cost*(after/total)) - math.Round(cost*(before/total)))
			before = after
		}
		if len(keys) == 0 {
			cents[payer{tenant: k.tenant, unused: true}] += int64(cost)
		}
	}
	for _, p := range slices.SortedFunc(maps.Keys(cents), func(a, b payer) int {
		return cmp.Or(cmp.Compare(a.tenant, b.tenant), cmp.Compare(cents[b], cents[a]), cmp.Compare(a.key, b.key),
			cmp.Compare(strconv.FormatBool(a.unused), strconv.FormatBool(b.unused)))
	}) {
		c.rows = append(c.rows, &pb.RenewalCost{Month: local.Format("2006-01"), Tenant: p.tenant, Key: p.key, Unused: p.unused, Cost: float64(cents[p]) / 100})
	}
	c.months = c.months[1:]
	c.names = 0
	clear(c.used)
}

// yearlyCostTime returns the yearly cost of a feature's licensed seats, in cents, multiplied by the milliseconds of a
// period for which they were licensed.
func (c *costReport) yearlyCostTime(k featureKey, f *featureUse, from, to lease.Date) (total float64) {
	uses := f.versions
	if pools := f.pools(); len(pools) == 1 {
		mirroredWithoutVersion := pools[0].Mirrored && pools[0].Version == ""
		if f.unversioned() || mirroredWithoutVersion {
			uses = map[string]*poolUse{pools[0].Version: &f.all}
		}
	}
	for _, version := range slices.Sorted(maps.Keys(uses)) {
		if slices.ContainsFunc(f.licensed, func(c lease.Capacity) bool { return c.Version == version && c.PaidBy != "" }) {
			continue
		}
		k.version = version
		price, _ := c.report.prices.of(k)
		use := uses[version]
		add := func(seats int64, start, end lease.Date) {
			total += float64(price) * float64(max(seats, 0)) * float64(max(min(end, to)-max(start, from), 0))
		}
		// A recorded number of seats lasts until the next one, even through a gap.
		end := to
		for _, p := range slices.Backward(use.capacity) {
			add(p.seats, p.from, end)
			end = p.from
		}
		// Records from an earlier release have no capacity. Today's seats count from their first use.
		if i := slices.IndexFunc(f.licensed, func(c lease.Capacity) bool { return c.Version == version }); i >= 0 && use.usedUnrecorded != 0 {
			add(int64(f.licensed[i].Seats), use.usedUnrecorded, end)
		}
	}
	return total
}
