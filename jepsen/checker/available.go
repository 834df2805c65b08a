package checker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// CheckAvailable implements check C9, availability. During and right after each fault, the longest time without a
// response must stay within the limit. Only clients that can reach a quorum and have a request pending are considered.
// If a fault leaves no quorum, the measurement starts when the fault ends. Stale reads do not count as responses.
// The same limit applies to the clients that connect again for every request, because open connections can hide a fault.
func CheckAvailable(r *Run) Verdict {
	vb := newVerdictBuilder("C9", "the service stays available")
	longest := map[string]int64{}
	for _, clients := range []struct {
		who string
		run *Run
	}{{"clients", r}, {"newly connected clients", r.newcomers()}} {
		served := clients.run.served()
		for i := range r.Faults {
			w := &r.Faults[i]
			gap, at, ok := clients.run.longestGap(w, served)
			if !ok {
				continue // no client that could reach a quorum sent a request; CheckEnough detects a lack of activity
			}
			vb.checked++
			longest[w.Family] = max(longest[w.Family], gap)
			limit := r.Limits.GapNS
			if x, ok := r.Limits.GapsNS[w.Family]; ok {
				limit = x
			}
			if limit > 0 && gap > limit {
				vb.violation("fault %s (%s): %s got no response for %s, starting at %s; the limit is %s", w.ID, w.Family, clients.who, seconds(gap), seconds(at), seconds(limit))
			}
		}
	}
	var parts []string
	for _, family := range slices.Sorted(maps.Keys(longest)) {
		parts = append(parts, fmt.Sprintf("%s %s", family, seconds(longest[family])))
	}
	return vb.done("longest outage: %s", strings.Join(parts, ", "))
}

// newcomers returns the run with only the operations of the clients that connect again for every request.
func (r *Run) newcomers() *Run {
	pairs := slices.DeleteFunc(slices.Clone(r.Pairs), func(p history.Pair) bool { return !strings.HasPrefix(p.Invoke.Client, history.Newcomer) })
	return &Run{Facts: r.Facts, Pairs: pairs}
}

// served returns the operations that count as a response of the service, in the order of their completion.
func (r *Run) served() (served []history.Pair) {
	for _, p := range r.Pairs {
		if p.OK() && !isStale(p.Done) && p.Invoke.F != history.FWrite {
			served = append(served, p)
		}
	}
	slices.SortStableFunc(served, func(a, b history.Pair) int { return cmp.Compare(a.Done.Time, b.Done.Time) })
	return served
}

// Gaps returns the longest outage for each fault, in the order of the run's faults. The value for a fault is -1 if no
// client that could reach a quorum sent a request.
func Gaps(r *Run) []int64 {
	served := r.served()
	list := make([]int64, len(r.Faults))
	for i := range r.Faults {
		gap, _, ok := r.longestGap(&r.Faults[i], served)
		if list[i] = gap; !ok {
			list[i] = -1
		}
	}
	return list
}

// longestGap finds the longest outage between the start of a fault and the first response after its end. If the cluster
// has no quorum during the fault, the search starts when the fault ends.
func (r *Run) longestGap(w *Window, served []history.Pair) (gap, at int64, ok bool) {
	from := w.From
	if w.NoMajority {
		from = w.To
	}
	begin, _ := slices.BinarySearchFunc(served, from, func(p history.Pair, t int64) int { return cmp.Compare(p.Done.Time, t) })
	last := from
	look := func(to int64) {
		if to-last <= gap && ok {
			return
		}
		if a, demand := r.demand(max(last, r.majorityBack(last, to)), to); demand {
			if ok = true; to-a > gap {
				gap, at = to-a, a
			}
		}
	}
	for _, p := range served[begin:] {
		if r.cutOff(p) {
			continue
		}
		look(p.Done.Time)
		if last = p.Done.Time; last > w.To {
			return gap, at, ok
		}
	}
	look(r.End)
	return gap, at, ok
}

// majorityBack returns the last time in the given interval at which the cluster regained its quorum. If the quorum was
// never lost, the result is the start of the interval.
func (r *Run) majorityBack(from, to int64) int64 {
	t := from
	for i := range r.Faults {
		if w := &r.Faults[i]; w.NoMajority && w.From <= to && w.To >= from {
			t = max(t, min(w.To, to))
		}
	}
	return t
}

// The demand method returns the first time in the interval at which a client is waiting for a response. It counts only
// clients that can reach a quorum.
func (r *Run) demand(from, to int64) (at int64, ok bool) {
	const longest = int64(60e9) // upper bound on the duration of an operation
	begin, _ := slices.BinarySearchFunc(r.Pairs, from-longest, func(p history.Pair, t int64) int { return cmp.Compare(p.Invoke.Time, t) })
	for _, p := range r.Pairs[begin:] {
		if p.Invoke.Time > to {
			break
		}
		ended := p.Invoke.Time + longest
		if p.Done != nil {
			ended = p.Done.Time
		}
		if ended < from || p.Invoke.F == history.FWrite || isStale(p.Invoke) || r.cutOff(p) {
			continue
		}
		return max(from, p.Invoke.Time), true
	}
	return 0, false
}

// cutOff reports whether the client was unable to reach a quorum during any part of the operation.
func (r *Run) cutOff(p history.Pair) bool {
	until := p.Invoke.Time
	if p.Done != nil {
		until = p.Done.Time
	}
	for i := range r.Faults {
		w := &r.Faults[i]
		if w.From <= until && p.Invoke.Time <= w.To && slices.Contains(w.CutOff, p.Invoke.Client) {
			return true
		}
	}
	return false
}
