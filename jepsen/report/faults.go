package report

import (
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
)

// classOfFamily returns the category of a fault, which determines its color.
func classOfFamily(family string) string {
	for _, c := range faultClasses {
		for _, prefix := range c.prefixes {
			if strings.HasPrefix(family, prefix) {
				return c.name
			}
		}
	}
	return "other"
}

var faultClasses = []struct {
	name     string
	prefixes []string
}{
	{"network", []string{"partition", "client-", "connection-limit", "half-open", "delay", "loss", "retry-storm", "slow-link", "api-closed", "duplicate", "reorder"}},
	{"process", []string{"kill", "pause", "freeze", "starve", "rolling-restart", "revert", "fork"}},
	{"power", []string{"power"}},
	{"disk", []string{"slow-disk", "very-slow-disk", "hung-disk", "eio", "full-disk", "lying-fsync", "bit-flip", "truncate", "empty-disk"}},
	{"clock", []string{"clock", "uptime"}},
	{"cluster", []string{"transfer", "leader-flap", "membership", "backup", "restore", "old-nodes-return"}},
}

// family summarizes all faults of one kind.
type family struct {
	Name, Class string
	Made, Bit   int
	// Longest is the longest outage during faults of this kind, or -1 if no client sent a request. Limit is the longest
	// outage allowed, or 0 if there is no limit.
	Longest, Limit int64
	// Lasted is the total duration of the faults.
	Lasted  int64
	windows []*checker.Window
}

// Over reports whether the longest outage exceeds the limit.
func (f *family) Over() bool { return f.Limit > 0 && f.Longest > f.Limit }

// familiesOf groups the faults by kind, in order of first appearance.
func familiesOf(r *checker.Run, gaps []int64) []*family {
	var list []*family
	byName := map[string]*family{}
	for i := range r.Faults {
		w := &r.Faults[i]
		f := byName[w.Family]
		if f == nil {
			f = &family{Name: w.Family, Class: classOfFamily(w.Family), Longest: -1, Limit: r.Limits.GapNS}
			if x, ok := r.Limits.GapsNS[w.Family]; ok {
				f.Limit = x
			}
			byName[w.Family] = f
			list = append(list, f)
		}
		f.Made++
		if w.Bit {
			f.Bit++
		}
		f.Longest = max(f.Longest, gaps[i])
		f.Lasted += w.To - w.From
		f.windows = append(f.windows, w)
	}
	return list
}

// drawn is an interval of a chart that is shaded to show a fault. Positions are in thousandths of the run's duration.
type drawn struct {
	from, to float64
	class    string
	bit      bool
	fault    *checker.Window // nil if the interval merges several faults
}

const (
	// maxDrawn is the maximum number of faults that are drawn individually. If a run has more faults, the chart divides
	// the run into equal cells and shades each cell that contains a fault.
	maxDrawn = 600
	cells    = 1000
)

// stretches returns the intervals to shade for faults of one category. If merge is true, the intervals are rounded to
// cells of equal width, and adjacent cells are joined.
func stretches(windows []*checker.Window, class string, end int64, merge bool) []drawn {
	at := func(t int64) float64 { return min(max(float64(t)/float64(max(end, 1)), 0), 1) * cells }
	var list []drawn
	if !merge {
		for _, w := range windows {
			list = append(list, drawn{at(w.From), at(w.To), class, w.Bit, w})
		}
		return list
	}
	var on [cells]bool
	for _, w := range windows {
		for i := int(at(w.From)); i <= min(int(at(w.To)), cells-1); i++ {
			on[i] = true
		}
	}
	for i := 0; i < cells; i++ {
		if !on[i] {
			continue
		}
		j := i
		for j < cells && on[j] {
			j++
		}
		list = append(list, drawn{float64(i), float64(j), class, true, nil})
		i = j
	}
	return list
}

// shades returns the intervals to shade for all faults, grouped by category.
func shades(families []*family, end int64, merge bool) []drawn {
	byClass := map[string][]*checker.Window{}
	var order []string
	for _, f := range families {
		if byClass[f.Class] == nil {
			order = append(order, f.Class)
		}
		byClass[f.Class] = append(byClass[f.Class], f.windows...)
	}
	slices.Sort(order)
	var list []drawn
	for _, c := range order {
		list = append(list, stretches(byClass[c], c, end, merge)...)
	}
	return list
}
