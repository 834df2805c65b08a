package checker

import (
	"cmp"
	"math"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// CheckSteady implements check C13. Each steady holder must hold its seat without interruption from its checkout
// until it releases the seat itself. A run has steady holders only if a quorum stays reachable during all of its
// faults, so no fault excuses a loss.
func CheckSteady(r *Run) Verdict {
	vb := newVerdictBuilder("C13", "healthy holders keep their seats")
	first := r.firstSteadyBeliefs()
	faultsBegin := r.End
	if len(r.Faults) > 0 {
		faultsBegin = r.Faults[0].From
	}
	inTime := 0
	for i := range r.Beliefs {
		b := &r.Beliefs[i]
		if first[b.Client] != b {
			continue
		}
		if vb.checked++; b.From < faultsBegin {
			inTime++
		}
		if b.Cause != history.CauseReleased && b.To < r.End {
			vb.violation("%s lost lease %d at %s (%s), %s", b.Client, b.Lease.ID, seconds(b.To), cmp.Or(b.Cause, "no heartbeat succeeded in time"), r.latestFault(b.To))
		}
	}
	if inTime < r.Steady.Holders {
		vb.inconclusive("only %d of %d steady holders had a seat before the first fault", inTime, r.Steady.Holders)
	}
	if margin, ok := r.smallestMargin(); ok {
		return vb.done("%d holders; the least time left at a renewal was %s", len(first), seconds(margin))
	}
	return vb.done("%d holders", len(first))
}

// firstSteadyBeliefs returns the first belief of each steady holder, by client name.
func (r *Run) firstSteadyBeliefs() map[string]*history.Belief {
	first := map[string]*history.Belief{}
	for i := range r.Beliefs { // sorted by start time
		if b := &r.Beliefs[i]; b.Lease.Feature == r.Steady.Feature && first[b.Client] == nil {
			first[b.Client] = b
		}
	}
	return first
}

// latestFault names the last fault that began before the given time.
func (r *Run) latestFault(at int64) string {
	text := "before the first fault"
	for i := range r.Faults {
		if w := &r.Faults[i]; w.From <= at {
			text = seconds(at-w.From) + " after the start of " + w.ID
		}
	}
	return text
}

// smallestMargin returns the least time that a steady holder's lease had left when it was renewed. The second result
// is false if there was no renewal.
func (r *Run) smallestMargin() (margin int64, ok bool) {
	margin = math.MaxInt64
	deadlines := map[uint64]int64{}
	for i := range r.Ops {
		v, is := r.Ops[i].Value.(*history.Believe)
		if !is || v.Lease.Feature != r.Steady.Feature {
			continue
		}
		if deadline, renewed := deadlines[v.Lease.ID]; renewed && v.At < deadline {
			margin, ok = min(margin, deadline-v.At), true
		}
		deadlines[v.Lease.ID] = v.Until
	}
	return margin, ok
}
