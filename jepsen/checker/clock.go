package checker

import (
	"cmp"
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// CheckTime implements check C11, on the cluster's clock. Cluster time must never go backward, jump by more than the
// maximum step, or run faster than real time. Cluster time must also advance while there is no fault.
func CheckTime(r *Run) Verdict {
	vb := newVerdictBuilder("C11", "cluster time advances correctly")
	r.timeInLogs(vb)
	r.timeShown(vb)
	r.timeNotFast(vb)
	healthy := r.timeMoves(vb)
	return vb.done("checked %d entries and responses, and %d intervals without faults", vb.checked, healthy)
}

func (r *Run) timeInLogs(vb *verdictBuilder) {
	for _, a := range sortedAudits(r.Audits) {
		for i := 1; i < len(a.Entries); i++ {
			e, last := &a.Entries[i], &a.Entries[i-1]
			if e.Index <= last.Index {
				continue // the node restarted and reports these entries again
			}
			vb.checked++
			step, next := e.NowNS-last.NowNS, !r.log.between(last.Index, e.Index)
			switch {
			case step < 0:
				vb.violation("%s, entry %d: cluster time goes back by %s", a.Node, e.Index, seconds(-step))
			case e.Lead != nil && step > 0 && next:
				vb.violation("%s, entry %d: the start of an epoch moves cluster time by %s", a.Node, e.Index, seconds(step))
			case r.Limits.MaxStepNS > 0 && step > r.Limits.MaxStepNS && !e.Snapshot && !last.Snapshot && next:
				vb.violation("%s, entry %d: cluster time jumps by %s", a.Node, e.Index, seconds(step))
			}
		}
	}
}

// timeShown checks that a status response never shows an earlier cluster time than a response that arrived before the
// status request was sent.
func (r *Run) timeShown(vb *verdictBuilder) {
	var asked []history.Pair
	for _, p := range r.Pairs {
		if v, ok := statusOf(p); ok && !v.Stale && v.ClusterTimeMS > 0 {
			asked = append(asked, p)
		}
	}
	answered := slices.Clone(asked)
	slices.SortStableFunc(answered, func(a, b history.Pair) int { return cmp.Compare(a.Done.Time, b.Done.Time) })
	var high int64
	next := 0
	for _, p := range asked {
		for ; next < len(answered) && answered[next].Done.Time < p.Invoke.Time; next++ {
			v, _ := statusOf(answered[next])
			high = max(high, v.ClusterTimeMS)
		}
		vb.checked++
		if v, _ := statusOf(p); v.ClusterTimeMS < high {
			vb.violation("operation %d shows cluster time %d ms, but an earlier response showed %d ms", p.Done.Index, v.ClusterTimeMS, high)
		}
	}
}

func statusOf(p history.Pair) (*history.Status, bool) {
	if !p.OK() {
		return nil, false
	}
	v, ok := p.Done.Value.(*history.Status)
	return v, ok && v.Result == history.Done
}

// timeNotFast checks that cluster time does not run faster than real time. The real time between two log entries is
// measured from the first entry's request to the second entry's response.
func (r *Run) timeNotFast(vb *verdictBuilder) {
	base := int64(math.MaxInt64) // minimum of cluster time minus real time over the earlier entries
	for _, a := range r.acks {
		if r.clockBroken(a.pair.Invoke.Time, a.pair.Done.Time) {
			base = math.MaxInt64
			continue
		}
		now, ok := r.log.now(a.index)
		if !ok {
			continue
		}
		if !a.read {
			base = min(base, now-a.pair.Invoke.Time)
		}
		vb.checked++
		if base != math.MaxInt64 && now-a.pair.Done.Time > base+rounding {
			vb.violation("operation %d: at entry %d, cluster time was %s ahead of real time", a.pair.Done.Index, a.index, seconds(now-a.pair.Done.Time-base))
			base = now - a.pair.Done.Time // report each jump only once
		}
	}
}

// timeMoves checks that in each interval without faults, cluster time advances at 90% of real time or faster. For each
// leader change, cluster time may fall behind by the maximum clock step plus the duration of one election.
func (r *Run) timeMoves(vb *verdictBuilder) (healthy int) {
	for _, sample := range r.rateSamples() {
		first, last := sample.first, sample.last
		t0, ok0 := r.log.now(first.index)
		t1, ok1 := r.log.now(last.index)
		if !ok0 || !ok1 {
			continue
		}
		healthy++
		vb.checked++
		passed := last.pair.Invoke.Time - first.pair.Done.Time
		lost := r.Limits.MaxStepNS + 2*r.Limits.TickNS
		for _, e := range r.log.Entries {
			if e.Lead != nil && e.Index > first.index && e.Index <= last.index {
				lost += r.Limits.MaxStepNS + r.Limits.ElectionNS
			}
		}
		if t1-t0 < passed*9/10-lost {
			vb.violation("between operations %d and %d, cluster time advanced by only %s in %s, although there was no fault", first.pair.Done.Index, last.pair.Done.Index, seconds(t1-t0), seconds(passed))
		}
	}
	if healthy == 0 {
		vb.inconclusive("no interval without faults is long enough to measure the rate of cluster time")
	}
	return healthy
}

// rateSample holds the first and the last write of an interval without faults.
type rateSample struct{ first, last *ack }

// rateSamples returns one sample for each interval without faults whose writes are far enough apart.
func (r *Run) rateSamples() (list []rateSample) {
	for _, s := range r.faultFreeIntervals() {
		var first, last *ack
		for i := range r.acks {
			a := &r.acks[i]
			if a.read || a.pair.Invoke.Time < s[0] || a.pair.Done.Time > s[1] {
				continue
			}
			if first == nil {
				first = a
			}
			last = a
		}
		if first != nil && last.pair.Invoke.Time-first.pair.Done.Time >= rateTicks*r.Limits.TickNS {
			list = append(list, rateSample{first, last})
		}
	}
	return list
}

// faultFreeIntervals returns the intervals without a fault. Each interval starts after the preceding fault has ended
// and the cluster has had time to elect a leader.
func (r *Run) faultFreeIntervals() [][2]int64 {
	faults := slices.Clone(r.Faults)
	slices.SortStableFunc(faults, func(a, b Window) int { return cmp.Compare(a.From, b.From) })
	var list [][2]int64
	var from int64
	for _, w := range faults {
		if w.From > from {
			list = append(list, [2]int64{from, w.From})
		}
		from = max(from, w.To+r.Limits.ElectionNS)
	}
	if r.End > from {
		list = append(list, [2]int64{from, r.End})
	}
	return list
}

// CheckReads implements check C12, read consistency. A read must reflect every operation that completed before the read
// started, unless the client asked for a stale read.
func CheckReads(r *Run) Verdict {
	vb := newVerdictBuilder("C12", "reads are never stale")
	acks := make([]ack, 0, len(r.acks))
	for _, a := range r.acks {
		if !isStale(a.pair.Done) {
			acks = append(acks, a)
		}
	}
	answered := slices.Clone(acks)
	slices.SortStableFunc(acks, func(a, b ack) int { return cmp.Compare(a.pair.Invoke.Time, b.pair.Invoke.Time) })
	slices.SortStableFunc(answered, func(a, b ack) int { return cmp.Compare(a.pair.Done.Time, b.pair.Done.Time) })
	var high ack
	next := 0
	for _, a := range acks {
		for ; next < len(answered) && answered[next].pair.Done.Time < a.pair.Invoke.Time; next++ {
			if answered[next].index > high.index {
				high = answered[next]
			}
		}
		if !a.read {
			continue
		}
		vb.checked++
		if a.index < high.index {
			vb.violation("operation %d (%s on %s) read the state at index %d, but operation %d had already completed at index %d before it started",
				a.pair.Done.Index, a.pair.Done.F, a.pair.Done.Node, a.index, high.pair.Done.Index, high.index)
		}
	}
	return vb.done("%d reads", vb.checked)
}
