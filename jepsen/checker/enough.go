package checker

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// CheckEnough implements check C0, sufficient activity. The run must have had enough activity for the other verdicts to
// be meaningful. A run with too little activity counts as inconclusive, not as failed.
func CheckEnough(r *Run) Verdict {
	vb := newVerdictBuilder("C0", "the run has enough activity")
	need := func(where, what string, have, want int) {
		if vb.checked++; have < want {
			vb.inconclusive("%s%s: %d, but at least %d are required", where, what, have, want)
		}
	}
	r.enoughAnswers(need)
	r.enoughReplacements(need)
	r.enoughFaults(need, vb)
	answered := 0
	for _, p := range r.Pairs {
		if p.OK() {
			answered++
		}
	}
	if len(r.Pools) == 0 {
		vb.inconclusive("the run has no pools")
	}
	if len(r.Audits) < len(r.Nodes) || len(r.Audits) == 0 {
		vb.inconclusive("only %d of %d nodes have an audit log", len(r.Audits), len(r.Nodes))
	}
	for _, phase := range []string{history.PhaseHealed, history.PhaseClosed} {
		if _, ok := r.Phases[phase]; !ok {
			vb.inconclusive("the run did not reach the phase %q", phase)
		}
	}
	return vb.done("%d operations, %d completed, %d faults", len(r.Pairs), answered, len(r.Faults))
}

func (r *Run) enoughAnswers(need func(where, what string, have, want int)) {
	count := r.tally()
	for _, key := range slices.Sorted(maps.Keys(r.Require.Overall)) {
		need("", key, count[key], r.Require.Overall[key])
	}
	for i := range r.Pools {
		p := &r.Pools[i]
		if p.Feature == r.Steady.Feature {
			continue // its holders never compete or check in early, and CheckSteady counts them
		}
		for _, key := range slices.Sorted(maps.Keys(r.Require.PerPool)) {
			need("pool "+p.Feature+": ", key, count[p.Feature+" "+key], r.Require.PerPool[key])
		}
	}
}

func (r *Run) enoughReplacements(need func(where, what string, have, want int)) {
	need("", "checkouts that replaced a crashed session", r.replacements(), r.Require.Replacements)
}

// enoughFaults checks that each kind of fault took effect and that clients were active during each fault. The cluster
// must also have served requests before the first fault and after the last fault.
func (r *Run) enoughFaults(need func(where, what string, have, want int), vb *verdictBuilder) {
	if len(r.Faults) == 0 {
		vb.inconclusive("no fault was injected")
		return
	}
	bit := map[string]int{}
	want := maps.Clone(r.Require.Faults)
	if want == nil {
		want = map[string]int{}
	}
	first := r.Faults[0].From
	for i := range r.Faults {
		w := &r.Faults[i]
		first = min(first, w.From)
		want[w.Family] = max(want[w.Family], 1)
		if w.Bit {
			bit[w.Family]++
		}
	}
	for _, family := range slices.Sorted(maps.Keys(want)) {
		need("fault "+family+": ", "injections that took effect", bit[family], want[family])
	}
	inside := make([]int, len(r.Faults))
	invoked := make([]int64, len(r.Pairs)) // already sorted, because r.Pairs is in invocation order
	for n, p := range r.Pairs {
		invoked[n] = p.Invoke.Time
	}
	for i := range r.Faults {
		from, _ := slices.BinarySearch(invoked, r.Faults[i].From)
		to, _ := slices.BinarySearch(invoked, r.Faults[i].To+1)
		inside[i] = to - from
		need(fmt.Sprintf("fault %s (%s): ", r.Faults[i].ID, r.Faults[i].Family), "operations during the fault", inside[i], r.Require.PerFault)
	}
	need("before the first fault: ", "completed operations", r.completedBefore(first), r.Require.Healthy)
	need("after the last fault: ", "completed operations", r.completedSince(r.healed()), r.Require.Healthy)
}

// completedBefore counts the operations that got a response before the given time.
func (r *Run) completedBefore(at int64) (n int) {
	for _, p := range r.Pairs {
		if p.OK() && p.Done.Time < at {
			n++
		}
	}
	return n
}

// completedSince counts the operations that started after the given time and got a response.
func (r *Run) completedSince(at int64) (n int) {
	for _, p := range r.Pairs {
		if p.OK() && p.Invoke.Time > at {
			n++
		}
	}
	return n
}

// tally counts the responses by operation and result, such as "checkout/no_seats". Responses that name a
// feature are also counted per feature. Responses to the crowd have their own keys, such as "crowd leave/done", so
// that they cannot hide a lack of other activity.
func (r *Run) tally() map[string]int {
	count := map[string]int{}
	for _, p := range r.Pairs {
		if !p.OK() {
			continue
		}
		key := string(p.Done.F) + "/" + string(history.ResultOf(p.Done.Value))
		if strings.HasPrefix(p.Invoke.Client, history.Leaver) {
			count["crowd "+key]++
			continue
		}
		count[key]++
		for _, feature := range featuresOf(p.Done) {
			count[feature+" "+key]++
		}
	}
	return count
}

// featuresOf returns the distinct features that a response refers to.
func featuresOf(op *history.Op) []string {
	var list []string
	add := func(f string) {
		if f != "" && !slices.Contains(list, f) {
			list = append(list, f)
		}
	}
	switch v := op.Value.(type) {
	case *history.Checkout:
		for _, it := range v.Items {
			add(it.Feature)
		}
	case *history.Renew:
		for _, x := range v.Leases {
			add(x.Feature)
		}
	case *history.Checkin:
		for _, x := range v.Released {
			add(x.Feature)
		}
	case *history.Kill:
		for _, x := range v.Killed {
			add(x.Feature)
		}
	case *history.Status:
		for _, x := range v.Pools {
			add(x.Feature)
		}
	}
	return list
}
