package reports

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// maxMonths limits the period of a report of costs.
const maxMonths = 1200

// priceOf returns the yearly price of one of a row's seats just before a date, in cents. A bundle costs as much as its parts
// until it has a price of its own.
func (s *survey) priceOf(x *row, date lease.Date) (cents float64, found bool) {
	if versions := s.versionPrices(x, date); versions != nil {
		return versions.average(), true
	}
	if x.feature != nil {
		return s.priceOfPool(x, lease.Edition{Version: x.Version, Variant: x.Variant}, date)
	}
	for _, p := range x.parts {
		price, priced := s.priceOf(p.row, date)
		cents += price * float64(p.each)
		found = found || priced
	}
	own, priced := s.priceOfPool(x, lease.Edition{Version: x.Version, Variant: x.Variant}, date)
	since := s.firstPriced(x)
	if x.product != nil && len(x.product.Price) > 0 {
		entered, _ := x.product.PriceBefore(date)
		own, priced = float64(entered), true
		since = x.product.Price[0].From
	}
	// The first price also applies to earlier months, unless those already had a cost on an earlier day.
	hadCost := slices.ContainsFunc(x.pools(), func(p *row) bool { return history.DayOf(s.firstPriced(p)) < history.DayOf(since) })
	if priced && (since < date || !hadCost) {
		return own, true
	}
	return cents, found
}

// firstPriced returns the date of the oldest price for a row's name, or the end of time.
func (s *survey) firstPriced(x *row) lease.Date {
	return cmp.Or(s.pricedSince[featureKey{x.Tenant, x.Vendor, x.Feature, ""}], math.MaxInt64)
}

func (s *survey) priceOfPool(x *row, name lease.Edition, date lease.Date) (cents float64, found bool) {
	var stored int64
	s.node.ReadStale(func(ld *lease.Ledger) {
		stored, found = ld.PriceBefore(x.Tenant, lease.PriceKey{Vendor: x.Vendor, Feature: x.Feature, Version: name.Version, Variant: name.Variant}, date)
	})
	return float64(stored), found
}

// costReport divides the cost of each month among those who used the seats. It keeps the usage of one month at a time.
type costReport struct {
	survey *survey
	by     hv1.Part
	zone   *time.Location
	from   lease.Date
	months []lease.Date // the edges of the remaining months
	used   map[featureKey]map[string]int64
	names  int
	payers *names.Rows
	rows   []*pb.RenewalCost
}

func newCostReport(s *survey, by hv1.Part, from, to lease.Date, zone *time.Location) (*costReport, error) {
	months := calendarUnits["month"].edges(from, to, zone, maxMonths)
	if months == nil {
		return nil, apierror.Invalid(fmt.Sprintf("costs can be computed for at most %d months; use a shorter time range", maxMonths))
	}
	return &costReport{survey: s, by: by, zone: zone, from: from, months: months, payers: history.RowsOf(by), used: map[featureKey]map[string]int64{}}, nil
}

// add counts the usage of a piece.
func (c *costReport) add(p *history.Piece) error {
	for len(c.months) > 2 && (p.From()+p.To())/2 >= c.months[1] {
		c.closeMonth()
	}
	for _, s := range p.Series[c.by] {
		k := keyOf(s)
		if c.used[k] == nil {
			c.used[k] = map[string]int64{}
		}
		used := c.used[k]
		c.names -= len(used)
		for _, t := range s.Totals {
			if t.Charged > 0 {
				used[t.Key] += t.Charged
				c.payers.Add(k.tenant, t.Key)
			}
		}
		c.names += len(used)
		if c.names > 2*maxSums || len(c.rows) > maxSums {
			return errTooManySums
		}
	}
	return nil
}

// run returns the costs, and adds their limitations to the survey's coverage. It reads the history again, because a day that
// is cut at the start of a month cannot use its stored summary, and the survey would have to simulate each pool for it.
func (c *costReport) run(r reader, coverage *history.Coverage) ([]*pb.RenewalCost, error) {
	if c.by == hv1.Part_PART_USER { // a month must know the domains of the later months
		c.payers = c.survey.people
	}
	q := c.survey.query
	own, err := r.Summarize(history.Query{Filter: q.Filter, From: q.From, To: q.To, Cuts: c.months, Parts: []hv1.Part{c.by}}, c.add)
	if err != nil {
		return nil, err
	}
	coverage.Merge(own)
	for len(c.months) > 1 {
		c.closeMonth()
	}
	if len(c.rows) > maxSums {
		return nil, errTooManySums
	}
	for _, row := range c.rows { // a later month can have added the preferred spelling
		row.Key = c.payers.Label(row.Tenant, row.Key)
	}
	return c.rows, nil
}

// costNotes returns the limitations of the costs for a period of the given length.
func costNotes(rows []*row, costs []*pb.RenewalCost, period lease.Date) (notes []string) {
	priced := slices.DeleteFunc(slices.Clone(rows), func(x *row) bool { return x.Price == nil && x.AnnualCost == nil })
	if len(priced)+len(costs) == 0 {
		return []string{"No pool in this report has a price, so there are no costs to divide."}
	}
	var withoutSeats, late []string
	unobserved := false
	for _, x := range priced {
		if x.SeatsUnknown {
			withoutSeats = append(withoutSeats, x.Feature)
		} else if x.since() != 0 {
			late = append(late, x.Feature+" before "+dayText(x.since()))
		} else if x.observed < period-history.Day {
			unobserved = true
		}
	}
	if len(withoutSeats) > 0 {
		notes = append(notes, fmt.Sprintf("The costs leave out %s, because the seats on each server are unknown. Enter them with seatkeeper price import.",
			strings.Join(slices.Compact(withoutSeats), ", ")))
	}
	if len(late) > 0 {
		notes = append(notes, fmt.Sprintf("The costs leave out the time in which no log or mirror shows a feature on its server: %s.", strings.Join(slices.Compact(late), ", ")))
	}
	if unobserved {
		notes = append(notes, "The cost of unused features also includes the time for which a row has no usage data. Those features may have been used.")
	}
	return notes
}

// since returns the date from which a row has a cost, or 0 if it may always have had one.
func (x *row) since() (first lease.Date) {
	for i, p := range x.ownPools() {
		if i == 0 || p.feature.since < first {
			first = p.feature.since
		}
	}
	return first
}

// month is the part of a calendar month that a report covers.
type month struct {
	from, to lease.Date
	// The prices and the entered seats of a month are those just before its end.
	start, end lease.Date
}

// closeMonth adds the rows of the first remaining month.
func (c *costReport) closeMonth() {
	type payer struct {
		tenant, key string
		unused      bool
	}
	local := c.months[0].Time().In(c.zone)
	m := month{c.months[0], c.months[1], startOfMonth(c.months[0], c.zone), lease.DateOf(calendarUnits["month"](local))}
	cents := map[payer]int64{}
	for _, x := range c.survey.costRows(m.end) {
		owned := m
		owned.from = min(max(m.from, x.since()), m.to)
		cost := math.Round(c.survey.yearlyCostTime(x, owned) / float64(m.end-m.start) / 12)
		if cost == 0 {
			continue
		}
		used := c.usageOf(x)
		var total, before float64
		keys := slices.Sorted(maps.Keys(used))
		for _, key := range keys {
			total += float64(used[key])
		}
		for _, key := range keys { // rounding the running total makes the parts add up
			after := before + float64(used[key])
			cents[payer{x.Tenant, key, false}] += int64(math.Round(cost*(after/total)) - math.Round(cost*(before/total)))
			before = after
		}
		if len(keys) == 0 {
			cents[payer{tenant: x.Tenant, unused: true}] += int64(cost)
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

// usageOf returns the month's usage of a row's features, on all servers.
func (c *costReport) usageOf(x *row) map[string]int64 {
	features := map[featureKey]bool{}
	for _, p := range x.ownPools() {
		features[featureKey{p.Tenant, p.Vendor, p.Feature, ""}] = true
		if p.feature.mirrored() { // a mirror's report may not name the vendor
			features[featureKey{p.Tenant, lease.UnknownVendor, p.Feature, ""}] = true
		}
	}
	used := map[string]int64{}
	for k := range features {
		for key, charged := range c.used[k] {
			used[c.payers.Label(k.tenant, key)] += charged
		}
	}
	return used
}

// costRows returns the selected rows that have a cost of their own, and a row for each feature whose license was removed
// without ever being used.
func (s *survey) costRows(date lease.Date) []*row {
	rows := s.rows(date)
	for _, features := range s.features {
		// Beside the pools of named servers, such a feature is only the total that an earlier release recorded for them.
		if f := features[0]; len(features) == 1 && len(f.licensed) == 0 && !f.all.used() {
			x := newRow(lease.Capacity{Tenant: f.source.Tenant, Vendor: f.source.Vendor, Feature: f.source.Feature, Source: lease.ExternalSource{Server: f.source.Server}})
			x.feature = f
			x.use = &f.all
			rows = append(rows, x)
		}
	}
	return slices.DeleteFunc(s.selected(rows), func(x *row) bool { return x.PaidBy != "" })
}

// yearlyCostTime returns the yearly cost of a row's seats, in cents, multiplied by the milliseconds of a month for which
// they were licensed.
func (s *survey) yearlyCostTime(x *row, m month) (total float64) {
	if x.feature == nil || len(x.packaged) > 0 || x.feature.mirrored() {
		price, _ := s.priceOf(x, m.end)
		return price * x.seatTime(m)
	}
	// The row may include earlier versions, which had prices of their own.
	for name, use := range x.feature.pools {
		if use == x.use || x.use == &x.feature.all || x.use == x.feature.editions[name.Variant] {
			price, _ := s.priceOfPool(x, name, m.end)
			seats := 0
			if i := slices.IndexFunc(x.feature.licensed, func(c lease.Capacity) bool { return nameOf(c) == name }); i >= 0 {
				seats = x.feature.licensed[i].Seats
			}
			total += price * use.seatTime(m, seats, use.usedUnrecorded)
		}
	}
	if logged := x.feature.pools[lease.Edition{}]; x.use == &x.feature.all && logged.used() && x.licensed > 0 {
		price, _ := s.priceOf(x, m.end)
		before := month{from: m.from, to: min(m.to, x.use.firstRecorded())}
		total += price * logged.seatTime(before, x.licensed, logged.usedUnrecorded)
	}
	return total
}

// seatTime returns a row's licensed seats multiplied by their milliseconds in a month.
func (x *row) seatTime(m month) (total float64) {
	if x.product != nil {
		if seats, entered := x.product.SeatsBefore(m.end); entered {
			return float64(seats) * float64(m.to-m.from)
		}
		for _, p := range x.decisive() {
			left := p.seatTime(m)
			for _, tier := range x.higherTiers(p.row) {
				left -= tier.seatTime(m)
			}
			total = max(total, left)
		}
		return total
	}
	if x.feature == nil { // a package's seats follow from those of a component, preferably one that has no other seats
		p := x.parts[max(0, slices.IndexFunc(x.parts, func(p part) bool { return p.PaidBy != "" }))]
		return p.poolTime(m) * float64(x.Seats) / float64(max(p.licensed, 1))
	}
	if len(x.packaged) > 0 && x.PaidBy == "" {
		return x.poolTime(m) * float64(x.Seats) / float64(max(x.licensed, 1))
	}
	return x.poolTime(m)
}

// poolTime is like seatTime, but includes the seats of packages. A mirrored pool had its seats before it was mirrored.
func (x *row) poolTime(m month) float64 {
	if x.feature.mirrored() {
		return x.use.seatTime(m, x.licensed, 1)
	}
	return x.use.seatTime(m, x.licensed, x.use.usedUnrecorded)
}

// seatTime returns the recorded seats multiplied by their milliseconds in a month. From the month of the date "since", unless it
// is 0, the assumed seats count until the first record. A recorded number of seats lasts until the next one, even through a gap.
func (u *poolUse) seatTime(m month, assumed int, since lease.Date) (total float64) {
	add := func(seats int64, from, to lease.Date) {
		total += float64(max(seats, 0)) * float64(max(min(to, m.to)-max(from, m.from), 0))
	}
	end := m.to
	for _, p := range slices.Backward(u.capacity) {
		add(p.seats, p.from, end)
		end = p.from
	}
	if since != 0 && since < m.to {
		add(int64(assumed), m.from, end)
	}
	return total
}

// firstRecorded returns the date of the first recorded capacity, or the end of time.
func (u *poolUse) firstRecorded() lease.Date {
	if len(u.capacity) == 0 {
		return math.MaxInt64
	}
	return u.capacity[0].from
}
