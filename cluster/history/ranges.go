package history

import (
	"cmp"
	"math"
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Lengths of time in the unit of lease.Date.
const (
	Quarter lease.Date = 15 * 60 * 1000
	hour               = 4 * Quarter
	Day                = 24 * hour
)

// DayOf returns the start of the UTC day that contains a date.
func DayOf(date lease.Date) lease.Date { return date - date%Day }

// Position identifies a log entry. The date comes first because it keeps increasing when a backup is restored into a new
// cluster, whose log indexes start again at 1.
type Position struct {
	Date  lease.Date
	Index int64
}

// lastIndex sorts after every log entry of a millisecond.
const lastIndex = math.MaxInt64

// Before returns the last position before a date.
func Before(date lease.Date) Position { return Position{date - 1, lastIndex} }

// Compare orders positions chronologically.
func (p Position) Compare(o Position) int {
	return cmp.Or(cmp.Compare(p.Date, o.Date), cmp.Compare(p.Index, o.Index))
}

// edge returns the date at which a range that begins or ends at this position begins or ends.
func (p Position) edge() lease.Date {
	if p.Index == lastIndex {
		return p.Date + 1
	}
	return p.Date
}

func earlier(a, b Position) Position {
	if a.Compare(b) < 0 {
		return a
	}
	return b
}

func later(a, b Position) Position {
	if a.Compare(b) > 0 {
		return a
	}
	return b
}

// Range is the positions after After, up to and including Through.
type Range struct{ After, Through Position }

// Dates returns the range of the dates from the first one up to but not including the second.
func Dates(from, to lease.Date) Range { return Range{Before(from), Before(to)} }

// Span returns the dates at which the range begins and ends.
func (r Range) Span() (from, to lease.Date) { return r.After.edge(), r.Through.edge() }

func (r Range) empty() bool { return r.After.Compare(r.Through) >= 0 }

func (r Range) contains(p Position) bool { return r.After.Compare(p) < 0 && p.Compare(r.Through) <= 0 }

func (r Range) within(o Range) Range {
	return Range{later(r.After, o.After), earlier(r.Through, o.Through)}
}

// byDay splits a range at midnight, oldest day first.
func (r Range) byDay() (days []Range) {
	for day := DayOf(r.After.edge()); day <= r.Through.Date; day += Day {
		if part := r.within(Dates(day, day+Day)); !part.empty() {
			days = append(days, part)
		}
	}
	return days
}

func (r Range) message() *hv1.Range {
	return &hv1.Range{AfterDate: int64(r.After.Date), AfterIndex: r.After.Index, ThroughDate: int64(r.Through.Date), ThroughIndex: r.Through.Index}
}

func rangeOf(m *hv1.Range) Range {
	return Range{Position{lease.Date(m.GetAfterDate()), m.GetAfterIndex()}, Position{lease.Date(m.GetThroughDate()), m.GetThroughIndex()}}
}

// Ranges is a sorted list of ranges that do not touch. Its methods return new lists, so a list can be shared.
type Ranges []Range

// With returns the union with a range.
func (list Ranges) With(r Range) Ranges {
	if r.empty() {
		return list
	}
	first := 0
	for first < len(list) && list[first].Through.Compare(r.After) < 0 {
		first++
	}
	end := first
	for ; end < len(list) && list[end].After.Compare(r.Through) <= 0; end++ {
		r = Range{earlier(r.After, list[end].After), later(r.Through, list[end].Through)}
	}
	return slices.Concat(list[:first], Ranges{r}, list[end:])
}

// Union returns the positions that are in either list.
func (list Ranges) Union(other Ranges) Ranges {
	for _, r := range other {
		list = list.With(r)
	}
	return list
}

// Without returns the parts of the list that another list does not cover.
func (list Ranges) Without(other Ranges) (parts Ranges) {
	for _, r := range list {
		parts = append(parts, other.Lacking(r)...)
	}
	return parts
}

// Within returns the parts of the list that lie in a range.
func (list Ranges) Within(r Range) (parts Ranges) {
	for _, x := range list[list.search(r.After):] {
		if x.After.Compare(r.Through) >= 0 {
			break
		}
		x = x.within(r)
		if !x.empty() {
			parts = append(parts, x)
		}
	}
	return parts
}

// Lacking returns the parts of a range that the list does not cover.
func (list Ranges) Lacking(r Range) (gaps Ranges) {
	for _, x := range list.Within(r) {
		if gap := (Range{r.After, x.After}); !gap.empty() {
			gaps = append(gaps, gap)
		}
		r.After = x.Through
	}
	if !r.empty() {
		gaps = append(gaps, r)
	}
	return gaps
}

// search returns the first range that ends at or after a position.
func (list Ranges) search(p Position) int {
	i, _ := slices.BinarySearchFunc(list, p, func(r Range, p Position) int { return r.Through.Compare(p) })
	return i
}

func (list Ranges) contains(p Position) bool {
	i := list.search(p)
	return i < len(list) && list[i].contains(p)
}

// Length returns the total time that the ranges span.
func (list Ranges) Length() (total lease.Date) {
	for _, r := range list {
		from, to := r.Span()
		total += to - from
	}
	return total
}

// everything is the range of all positions.
var everything = Range{Position{}, Position{math.MaxInt64 / 2, lastIndex}}
