package history

import (
	"maps"
	"slices"
	"sort"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// window divides a period into slots, each of which lies in one step and either has data or has none.
type window struct {
	edges    []lease.Date // of the steps, including the start and the end of the period
	bounds   []lease.Date // of the slots, including the start and the end of the period
	step     []int        // by slot
	known    []lease.Date // by bound: the time with data since the start of the period
	unserved Ranges       // the time in which only debug logs have data
	// allocated counts the values in the timelines of this period.
	allocated int
}

// newWindow returns the window of a period. A debug log supplies data even during a gap.
func newWindow(edges []lease.Date, gaps []Gap, logged Ranges) *window {
	w := &window{edges: edges, bounds: slices.Clone(edges)}
	var unknown Ranges
	for _, g := range gaps {
		if from, to := max(g.From, w.from()), min(g.To, w.to()); from < to && !g.DenialsOnly {
			unknown = unknown.With(Dates(from, to))
		}
	}
	unlogged := unknown.Without(logged)
	w.unserved = unknown.Without(unlogged)
	unknown = unlogged
	for _, x := range unknown {
		from, to := x.Span()
		w.bounds = append(w.bounds, from, to)
	}
	slices.Sort(w.bounds)
	w.bounds = slices.Compact(w.bounds)
	w.known = make([]lease.Date, len(w.bounds))
	for i, from := range w.bounds[:len(w.bounds)-1] {
		w.step = append(w.step, w.stepAt(from))
		w.known[i+1] = w.known[i]
		if !unknown.contains(Position{from, 0}) {
			w.known[i+1] += w.bounds[i+1] - from
		}
	}
	return w
}

func (w *window) from() lease.Date { return w.edges[0] }
func (w *window) to() lease.Date   { return w.edges[len(w.edges)-1] }

// intervalAt returns the index of the interval between two edges that contains a date, or of the nearest one.
func intervalAt(edges []lease.Date, date lease.Date) int {
	return sort.Search(len(edges)-2, func(i int) bool { return edges[i+1] > date })
}

func (w *window) stepAt(date lease.Date) int { return intervalAt(w.edges, date) }

// time returns how much of the time between two dates has data.
func (w *window) time(from, to lease.Date) int64 {
	if w.known[len(w.known)-1] == w.to()-w.from() {
		return int64(to - from)
	}
	since := func(date lease.Date) lease.Date {
		i := intervalAt(w.bounds, date)
		return min(w.known[i]+date-w.bounds[i], w.known[i+1])
	}
	return int64(since(to) - since(from))
}

// timeline builds a Timeline during a sweep backward in time.
type timeline struct {
	*hv1.Timeline
	at             lease.Date // everything after this date has been added
	capacity       int        // the number of capacity steps that begin before that date
	levels, grants map[int64]int64
}

// value returns a pointer to the value of a step, and allocates the list if necessary.
func (w *window) value(list *[]int64, step int) *int64 {
	if *list == nil {
		*list = make([]int64, len(w.edges)-1)
		w.allocated += len(*list)
	}
	return &(*list)[step]
}

// sweepTo adds the time back to a date, in which the given number of seats was in use.
func (l *timeline) sweepTo(w *window, date lease.Date, level int64) {
	for l.at > date && level > 0 {
		slot := intervalAt(w.bounds, l.at-1)
		from := max(date, w.bounds[slot])
		seats := int64(0)
		for l.capacity > 0 && lease.Date(l.Capacity[l.capacity-1].Date) >= l.at {
			l.capacity--
		}
		if l.capacity > 0 {
			c := l.Capacity[l.capacity-1]
			from = max(from, lease.Date(c.Date))
			seats = c.Seats
		}
		if w.known[slot+1] > w.known[slot] {
			length := int64(l.at - from)
			l.notePeak(w, w.step[slot], level, l.at)
			*w.value(&l.Charged, w.step[slot]) += level * length
			l.levels[level] += length
			if seats > 0 && level >= seats {
				l.Full += length
			}
		}
		l.at = from
	}
	l.at = date
}

func (l *timeline) notePeak(w *window, step int, level int64, at lease.Date) {
	peak := w.value(&l.Peaks, step)
	*peak = max(*peak, level)
	l.LastUse = max(l.LastUse, int64(at))
}

// setCapacity records the licensed seats from a date on. Calls must be in order of time, and before the sweep.
func (l *timeline) setCapacity(date lease.Date, seats int64) {
	if n := len(l.Capacity); n > 0 && l.Capacity[n-1].Date == int64(date) {
		l.Capacity = l.Capacity[:n-1]
	}
	if n := len(l.Capacity); n == 0 || l.Capacity[n-1].Seats != seats {
		l.Capacity = append(l.Capacity, &hv1.Step{Date: int64(date), Seats: seats})
	}
	l.capacity = len(l.Capacity)
}

func (l *timeline) finish() {
	l.Levels, l.LevelTimes = sortedPairs(l.levels)
	l.GrantLevels, l.GrantCounts = sortedPairs(l.grants)
}

func sortedPairs(m map[int64]int64) (keys, values []int64) {
	keys = slices.Sorted(maps.Keys(m))
	for _, k := range keys {
		values = append(values, m[k])
	}
	return keys, values
}
