package checker

import (
	"fmt"
	"math"
)

// The methods in this file examine a run that is still in progress. They list the evidence that a check requires and
// that more load can provide, so that the harness can extend a phase. They report no violations.

type lackList []string

func (l *lackList) need(where, what string, have, want int) {
	if have < want {
		*l = append(*l, fmt.Sprintf("%s%s: %d of %d", where, what, have, want))
	}
}

// LacksBeforeFaults lists what is missing from a run that has not had its first fault yet.
func (r *Run) LacksBeforeFaults() []string {
	var list lackList
	list.need("before the first fault: ", "completed operations", r.completedBefore(math.MaxInt64), r.Require.Healthy)
	list.need("before the first fault: ", "steady holders with a seat", len(r.firstSteadyBeliefs()), r.Steady.Holders)
	return list
}

// Lacks lists what is missing from the history of a run that has had its last fault.
func (r *Run) Lacks() []string {
	var list lackList
	r.enoughAnswers(list.need)
	list.need("after the last fault: ", "completed operations", r.completedSince(r.healed()), r.Require.Healthy)
	list.need("", "intervals that are long enough to measure the rate of cluster time", len(r.rateSamples()), 1)
	return list
}

// LacksInLog is like Lacks, for the checks that need the log. It lists nothing if the log has gaps, because more load
// cannot fill them.
func (r *Run) LacksInLog() []string {
	if !r.log.Whole {
		return nil
	}
	var list lackList
	r.enoughReplacements(list.need)
	for _, v := range Judge(r, Options{Only: []string{"C10", "R2", "R3", "R4", "R5", "R6", "R7"}}).Verdicts {
		if v.Result == Unknown {
			list = append(list, v.Name+": "+v.Evidence[0])
		}
	}
	if r.Ruled || len(r.log.restores) > 0 { // check C2 does not apply, or its windows end at the restore
		return list
	}
	search := &linear{r: r, vb: newVerdictBuilder("C2", "")}
	for i := range r.Pools {
		if p := &r.Pools[i]; r.tooFewWindows(p, search.windows(p, r.firstLicenseChange())) {
			list = append(list, "C2: too few windows of pool "+p.Feature+" could be searched")
		}
	}
	return list
}
