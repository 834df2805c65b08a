package usage

import (
	"cmp"
	"math/bits"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// By selects how usage is grouped within a feature.
type By uint8

// Supported groupings.
const (
	ByFeature By = iota
	ByUser
	ByHost
	ByProject
	ByVersion
)

// Sum is the total usage of a feature, or of one user, host, project or version within a feature.
type Sum struct {
	Tenant, Feature, Key string // Key is empty when grouping by feature
	// Checkouts is the number of leases. SeatMillis is their seat time within the requested range.
	Checkouts  int
	SeatMillis uint64
	// ChargedMillis is like SeatMillis, but counts a seat only once when several leases share it.
	ChargedMillis uint64
	// Peak is the highest number of seats in use at the same time.
	Peak int
}

type sumKey struct{ tenant, feature, key string }

func (by By) keyOf(r *lease.UsageRecord) sumKey {
	if by == ByVersion {
		return sumKey{r.Tenant, r.Feature, r.Version}
	}
	return sumKey{r.Tenant, r.Feature, by.Key(r.Principal)}
}

// Key returns the user, host or project name that a client's usage is grouped under.
func (by By) Key(p lease.Principal) string {
	switch by {
	case ByUser:
		return p.User
	case ByHost:
		return p.Host
	case ByProject:
		return p.Project
	}
	return ""
}

// clip trims a usage record to a time range. A bound of 0 means no limit. The last result is false if the record is
// outside the range. Seat time is divided in proportion to calendar time, so adjacent ranges add up to the total even
// if cluster time stopped during the lease.
func clip(r *lease.UsageRecord, from, to lease.Calendar) (start, end lease.Calendar, millis uint64, ok bool) {
	start, end = r.StartDate, r.EndDate
	if from != 0 {
		start = max(start, from)
	}
	if to != 0 {
		end = min(end, to)
	}
	switch {
	case start > end || to != 0 && r.StartDate >= to:
		return 0, 0, 0, false
	case start == r.StartDate && end == r.EndDate:
		return start, end, r.SeatMillis(), true
	}
	return start, end, millisUntil(r, end) - millisUntil(r, start), true
}

// millisUntil returns the part of a record's seat time that falls before the given date. The date must lie between the
// record's start and end.
func millisUntil(r *lease.UsageRecord, date lease.Calendar) uint64 {
	high, low := bits.Mul64(r.SeatMillis(), uint64(date-r.StartDate))
	share, _ := bits.Div64(high, low, uint64(r.EndDate-r.StartDate))
	return share
}

// SumBy totals usage records by tenant, feature and the chosen grouping, such as user or host. Usage outside the given
// time range is ignored. A bound of 0 means no limit.
func SumBy(records []lease.UsageRecord, by By, from, to lease.Calendar) []Sum {
	sums := map[sumKey]*Sum{}
	var order []sumKey
	for i := range records {
		r := &records[i]
		_, _, millis, ok := clip(r, from, to)
		if !ok {
			continue
		}
		k := by.keyOf(r)
		s := sums[k]
		if s == nil {
			s = &Sum{Tenant: k.tenant, Feature: k.feature, Key: k.key}
			sums[k] = s
			order = append(order, k)
		}
		s.Checkouts++
		s.SeatMillis += millis
	}
	sweep(records, by, from, to, func(k sumKey, start, end lease.Calendar, charged int) {
		if s := sums[k]; s != nil {
			s.Peak = max(s.Peak, charged)
			// Calendar time advances during an outage but cluster time does not, so limit the result to the total in
			// cluster time.
			s.ChargedMillis = min(s.ChargedMillis+uint64(charged)*uint64(max(end-start, 0)), s.SeatMillis)
		}
	})
	out := make([]Sum, len(order))
	for i, k := range order {
		out[i] = *sums[k]
	}
	slices.SortFunc(out, func(a, b Sum) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Feature, b.Feature), cmp.Compare(a.Key, b.Key))
	})
	return out
}

// SumByGroup is like SumBy but totals records by tenant, feature and policy group. If a user or host belongs to
// several groups, its usage is counted in each group.
func SumByGroup(records []lease.UsageRecord, g *lease.UsageGroups, from, to lease.Calendar) []Sum {
	var each []lease.UsageRecord
	for i := range records {
		for _, name := range g.Of(records[i].Tenant, records[i].Principal) {
			r := records[i]
			r.Principal = lease.Principal{Project: name} // SumBy below groups the copies by this field
			each = append(each, r)
		}
	}
	return SumBy(each, ByProject, from, to)
}

// Point is the number of seats of a feature that were in use during one time step.
type Point struct {
	Tenant, Feature string
	Key             string // as in Sum
	Start           lease.Calendar
	Peak            int
	Mean            float64
}

// Concurrency returns the seats in use for each feature and each time step in the given range. Steps
// without usage are included, so that charts have no gaps.
func Concurrency(records []lease.UsageRecord, from, to lease.Calendar, step time.Duration) []Point {
	return ConcurrencyBy(records, ByFeature, from, to, step)
}

// ConcurrencyBy is like Concurrency, but breaks each feature down by the chosen grouping, such as user or host.
func ConcurrencyBy(records []lease.UsageRecord, by By, from, to lease.Calendar, step time.Duration) []Point {
	width := max(lease.Calendar(step/time.Millisecond), 1)
	n := int((to - from + width - 1) / width)
	if n <= 0 {
		return nil
	}
	points := map[sumKey][]Point{}
	var order []sumKey
	sweep(records, by, from, to, func(k sumKey, start, end lease.Calendar, charged int) {
		if points[k] == nil {
			points[k] = make([]Point, n)
			order = append(order, k)
		}
		for i := int((start - from) / width); i < n && from+lease.Calendar(i)*width < max(end, start+1); i++ {
			p := &points[k][i]
			p.Peak = max(p.Peak, charged)
			begin := from + lease.Calendar(i)*width
			covered := min(end, begin+width, to) - max(start, begin)
			p.Mean += float64(charged) * float64(max(covered, 0)) / float64(min(begin+width, to)-begin)
		}
	})
	slices.SortFunc(order, func(a, b sumKey) int {
		return cmp.Or(cmp.Compare(a.tenant, b.tenant), cmp.Compare(a.feature, b.feature), cmp.Compare(a.key, b.key))
	})
	var out []Point
	for _, k := range order {
		for i, p := range points[k] {
			p.Tenant, p.Feature, p.Key, p.Start = k.tenant, k.feature, k.key, from+lease.Calendar(i)*width
			out = append(out, p)
		}
	}
	return out
}

// edge is the start or the end of a usage record.
type edge struct {
	at     lease.Time
	date   lease.Calendar
	begins bool
	record *lease.UsageRecord
}

// sweep splits the usage of each feature or grouping into intervals with a constant number of seats in use, and visits
// each interval. Records of zero length are ignored.
func sweep(records []lease.UsageRecord, by By, from, to lease.Calendar, visit func(k sumKey, start, end lease.Calendar, charged int)) {
	var edges []edge
	for i := range records {
		r := &records[i]
		if start, end, _, ok := clip(r, from, to); ok && r.Start < r.End {
			edges = append(edges, edge{r.Start, start, true, r}, edge{r.End, end, false, r})
		}
	}
	slices.SortFunc(edges, func(a, b edge) int {
		first := func(e edge) int { // at equal times, releases sort before grants
			if e.begins {
				return 1
			}
			return 0
		}
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(first(a), first(b)), cmp.Compare(a.date, b.date))
	})
	type stretch struct {
		Charges
		since lease.Calendar
	}
	now := map[sumKey]*stretch{}
	for _, e := range edges {
		k := by.keyOf(e.record)
		c := now[k]
		if c == nil {
			c = &stretch{}
			now[k] = c
		}
		if c.Seats > 0 {
			visit(k, c.since, e.date, c.Seats)
		}
		c.since = e.date
		c.Change(e.record.Charge, e.record.Count, e.begins)
	}
}

// Charges counts the seats that leases use, counting a shared seat once. The zero value is ready to use.
type Charges struct {
	Seats   int
	members map[uint32][]int // seat counts of the leases that share each group of seats
}

// Change records the start or end of a lease. The first argument identifies the lease's group of seats. Leases in the
// same group share their seats, so together they use as many seats as the largest lease.
func (c *Charges) Change(charge uint32, count int, begins bool) {
	if c.members == nil {
		c.members = map[uint32][]int{}
	}
	list := c.members[charge]
	before := largest(list)
	if begins {
		list = append(list, count)
	} else if i := slices.Index(list, count); i >= 0 {
		list = slices.Delete(list, i, i+1)
	}
	if len(list) == 0 {
		delete(c.members, charge)
	} else {
		c.members[charge] = list
	}
	c.Seats += largest(list) - before
}

func largest(list []int) (n int) {
	for _, x := range list {
		n = max(n, x)
	}
	return n
}
