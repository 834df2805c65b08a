package usage

import (
	"cmp"
	"math/bits"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// By says what usage is summed over within a feature.
type By uint8

// Kinds of sums.
const (
	ByFeature By = iota
	ByUser
	ByHost
	ByProject
	ByVersion
)

// Sum is what the records of one key come to.
type Sum struct {
	Tenant, Feature, Key string // Key is empty by feature
	// Checkouts counts leases, SeatMillis their seat time within the span asked for.
	Checkouts  int
	SeatMillis uint64
	// ChargedMillis is SeatMillis with a shared seat counted once.
	ChargedMillis uint64
	// Peak is the most seats charged at one time.
	Peak int
}

type sumKey struct{ tenant, feature, key string }

func (by By) keyOf(r *lease.UsageRecord) sumKey {
	if by == ByVersion {
		return sumKey{r.Tenant, r.Feature, r.Version}
	}
	return sumKey{r.Tenant, r.Feature, by.Key(r.Principal)}
}

// Key is what a principal is summed under.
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

// clip clips a record to the dates from and to (0: open); ok is false if it lies
// outside. A record that is cut keeps the share of its seat time that its dates say: the parts of a
// span come to the whole, also where cluster time stood still in between.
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

// millisUntil is the share of the record's seat time that lies before a date within it.
func millisUntil(r *lease.UsageRecord, date lease.Calendar) uint64 {
	high, low := bits.Mul64(r.SeatMillis(), uint64(date-r.StartDate))
	share, _ := bits.Div64(high, low, uint64(r.EndDate-r.StartDate))
	return share
}

// SumBy adds records up, by tenant, feature and key. Seat time outside from and to (0:
// open) is not counted.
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
			// Dates go on during an outage, seat time does not.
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

// SumByGroup adds records up as SumBy does, by tenant, feature and group. A record
// of a principal in several groups counts in each.
func SumByGroup(records []lease.UsageRecord, g *lease.UsageGroups, from, to lease.Calendar) []Sum {
	var each []lease.UsageRecord
	for i := range records {
		for _, name := range g.Of(records[i].Tenant, records[i].Principal) {
			r := records[i]
			r.Principal = lease.Principal{Project: name} // under which the copy is summed
			each = append(each, r)
		}
	}
	return SumBy(each, ByProject, from, to)
}

// Point is how many seats of a feature were charged in one step of time.
type Point struct {
	Tenant, Feature string
	Key             string // as in Sum
	Start           lease.Calendar
	Peak            int
	Mean            float64
}

// Concurrency reports, for each feature and each step between from and to, how many seats were
// charged. Empty steps are included, so a chart has no gaps.
func Concurrency(records []lease.UsageRecord, from, to lease.Calendar, step time.Duration) []Point {
	return ConcurrencyBy(records, ByFeature, from, to, step)
}

// ConcurrencyBy is Concurrency for each key within a feature.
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

// edge is where a record begins or ends.
type edge struct {
	at     lease.Time
	date   lease.Calendar
	begins bool
	record *lease.UsageRecord
}

// sweep visits each stretch of time in which the seats charged for a key stayed the same. Records
// without length charge nothing.
func sweep(records []lease.UsageRecord, by By, from, to lease.Calendar, visit func(k sumKey, start, end lease.Calendar, charged int)) {
	var edges []edge
	for i := range records {
		r := &records[i]
		if start, end, _, ok := clip(r, from, to); ok && r.Start < r.End {
			edges = append(edges, edge{r.Start, start, true, r}, edge{r.End, end, false, r})
		}
	}
	slices.SortFunc(edges, func(a, b edge) int {
		first := func(e edge) int { // at one time seats come free before they are taken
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

// Charges counts the seats of leases, a shared seat once. The zero value is ready.
type Charges struct {
	Seats   int
	members map[uint32][]int // counts of the leases of each charge
}

// Change lets a lease begin or end. A charge is as large as its largest lease.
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
