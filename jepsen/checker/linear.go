package checker

import (
	"cmp"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"github.com/anishathalye/porcupine"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// Limits of the search for a linearization.
const (
	// chunk is how many operations one linearizability search covers. The Raft log provides the pool's state at the
	// start of each chunk. CheckWitness checks that the log order agrees with real time.
	chunk = 400
	// A window is a section of the history that is checked for linearizability without using the Raft log. windowOps
	// and windowProcesses limit the operations and client processes in one window, because larger windows make the
	// search too slow.
	windowOps, windowProcesses = 300, 10
	// If a section of the history is too hard to check for linearizability, its size is halved. smallWindow is the
	// size, in operations, at which the halving stops.
	smallWindow = 16
	// searchSteps limits the steps of one linearizability search.
	searchSteps = 60_000
	// maxPages limits how many visualizations are written.
	maxPages = 10
)

// forever is the return time of an operation that never got a response.
const forever = math.MaxInt64 / 2

// CheckLinear implements check C2, linearizability. CheckLinear runs two searches with Porcupine to check that the
// responses for each pool are linearizable. The first search covers the whole history, and takes expired leases and the
// outcomes of unanswered operations from the Raft log. The second search uses only the responses that clients received,
// and covers one short section of the history at a time. Visualizations of failures are written to the given directory.
func CheckLinear(r *Run, dir string) Verdict {
	l := &linear{r: r, vb: newVerdictBuilder("C2", "each pool is linearizable"), dir: dir}
	until := r.firstLicenseChange()
	patched, windows, crowded, vague := 0, 0, 0, 0
	steps := l.patch()
	for i := range r.Pools {
		p := &r.Pools[i]
		if r.pool(p.Feature, "") != p {
			l.vb.note("pool %s has several versions, so only C1 checks it", p.Feature)
			l.vb.v.Cases--
			continue
		}
		patched += l.whole(p, steps[p.Feature], until)
		w := l.windows(p, min(until, l.r.beforeRestores()))
		windows, crowded, vague = windows+w.searched, crowded+w.crowded, vague+w.vague
		if r.tooFewWindows(p, w) {
			l.vb.inconclusive("pool %s: too few windows could be checked without the log: %d were searched, %d had more than %d processes, and %d had too many unknown outcomes",
				p.Feature, w.searched, w.crowded, windowProcesses, w.vague)
		}
		if len(steps[p.Feature]) == 0 {
			l.vb.inconclusive("pool %s: the log has no operations for it", p.Feature)
		}
	}
	return l.vb.done("%d operations checked with the log, %d windows without it (skipped: %d with too many processes, %d with too many unknown outcomes)", patched, windows, crowded, vague)
}

// tooFewWindows reports whether the search without the log has covered too little of a pool's history. The steady
// holders all check out at once, and the history omits their heartbeats, so only the search with the log can cover
// their pool.
func (r *Run) tooFewWindows(p *Pool, w windowCount) bool {
	return w.searched <= w.vague && p.Feature != r.Steady.Feature
}

type linear struct {
	r     *Run
	vb    *verdictBuilder
	dir   string
	pages int
}

// timed is an operation on a pool, with the interval in which it took effect.
type timed struct {
	step
	call, ret     int64
	process       int
	op            int64 // index in the history, or -1 if the step comes only from the log
	began         int64 // when the request was sent; unlike call, this time is never adjusted
	settled       int64 // when a later response revealed the outcome (only in the search without the log)
	maybeReplayed bool  // the response may repeat the result of an earlier attempt (only in the search without the log)
	// mayEndEarly is true if a lease that the response did not report may end before it expires. The SDK releases such a
	// lease automatically, and the lease of a fenced checkout has ended when the response arrives.
	mayEndEarly bool
}

// firstLicenseChange returns when a license first changed while clients were active. A license change can resize pools,
// so the linearizability check stops there and only CheckWitness checks the rest of the run.
func (r *Run) firstLicenseChange() int64 {
	used := false
	for _, p := range r.Pairs {
		switch p.Invoke.F {
		case history.FCheckout:
			used = true
		case history.FLicense:
			if used {
				return p.Invoke.Time
			}
		}
	}
	return math.MaxInt64
}

// search looks for a linearization. The result is Unknown if the search reaches its step limit.
func (l *linear) search(p *Pool, from poolState, ops []timed, name string) Result {
	var list []porcupine.Operation
	for _, o := range ops {
		list = append(list, porcupine.Operation{ClientId: max(0, o.process), Input: o.step, Output: o.step, Call: o.call, Return: o.ret})
	}
	m, over := p.porcupineModel(from, searchSteps)
	switch ok := porcupine.CheckOperations(m, list); {
	case ok:
		return Valid
	case over():
		return Unknown
	}
	if l.dir != "" && l.pages < maxPages {
		l.pages++
		m, _ := p.porcupineModel(from, searchSteps)
		_, info := porcupine.CheckOperationsVerbose(m, list, 0)
		file := fmt.Sprintf("porcupine-%s-%s.html", p.Feature, name)
		if err := porcupine.VisualizePath(m, info, filepath.Join(l.dir, file)); err == nil {
			l.vb.v.Files = append(l.vb.v.Files, file)
		}
	}
	return Invalid
}

// whole checks that a pool's entire history is linearizable, using the outcomes in the Raft log. The operations are
// searched in chunks, in log order.
func (l *linear) whole(p *Pool, ops []timed, until int64) int {
	state := newState(nil)
	n := 0
	for at := 0; at < len(ops); at += chunk {
		part := ops[at:min(at+chunk, len(ops))]
		if slices.ContainsFunc(part, func(o timed) bool { return o.call > until }) {
			break
		}
		next, inOrder := state, true
		for _, o := range part {
			ok, s := p.apply(next, o.step)
			if inOrder = inOrder && ok; !ok {
				s = p.force(next, o.step)
			}
			next = s
		}
		l.vb.checked++
		n += len(part)
		verdict := l.search(p, state, part, fmt.Sprintf("log-%d", at))
		switch {
		case verdict == Invalid, verdict == Unknown && !inOrder:
			l.vb.violation("pool %s: operations %d to %d of the history completed from the log are not linearizable", p.Feature, at, at+len(part)-1)
		case verdict == Unknown && !inTime(part):
			l.vb.inconclusive("pool %s: the search of operations %d to %d reached its step limit", p.Feature, at, at+len(part)-1)
		}
		state = next
	}
	return n
}

// inTime reports whether the order of the steps is consistent with real time. If every step is also legal in that
// order, the order is a valid linearization.
func inTime(ops []timed) bool {
	var latest int64
	for _, o := range ops {
		if latest = max(latest, o.call); o.ret < latest {
			return false
		}
	}
	return true
}

// patch builds the list of operations on each pool from the log. An operation with a response takes its time interval
// from the client's history. An operation without a response gets the interval in which its log entry must have been
// applied.
func (l *linear) patch() map[string][]timed {
	r := l.r
	out := map[string][]timed{}
	if !r.log.Whole {
		l.vb.inconclusive("the history cannot be completed from the log: %s", r.log.Why)
		return out
	}
	where := map[uint64]string{} // feature by lease ID
	next := 0
	for _, e := range r.log.Entries {
		first := next
		for ; next < len(r.acks) && r.acks[next].index <= e.Index; next++ {
			if a := r.acks[next]; a.read && a.index < e.Index {
				l.look(out, a)
			}
		}
		here := r.acks[first:next]
		used := make([]bool, len(here))
		// For each lease that ends in this entry, record where its release belongs in the feature's list of operations.
		// The release goes before the entry's commands, or directly before the restore that removed the lease.
		before := map[uint64]int{}
		for _, x := range r.log.ended[e.Index] {
			before[x.ID] = len(out[where[x.ID]])
		}
		for i := range e.Commands {
			c := &e.Commands[i]
			if c.Kind == history.KindRestore {
				for _, x := range r.log.ended[e.Index] {
					if x.Reason != missed {
						before[x.ID] = len(out[where[x.ID]])
					}
				}
			}
			t := timed{op: -1}
			t.call, t.ret = r.span(e.Index)
			for n, a := range here {
				if !used[n] && !a.read && a.index == e.Index && matchesCommand(a.pair, c) && differs(a.pair.Done, c) == "" {
					used[n] = true
					t.call, t.ret, t.op, t.process = a.pair.Invoke.Time, a.pair.Done.Time, a.pair.Done.Index, int(a.pair.Invoke.Process)
					break
				}
			}
			r.logged(out, where, e, c, t)
		}
		r.reclaimed(out, where, e, before)
		for _, a := range here {
			if a.read && a.index == e.Index {
				l.look(out, a)
			}
		}
	}
	for ; next < len(r.acks); next++ {
		if r.acks[next].read {
			l.look(out, r.acks[next])
		}
	}
	return out
}

// span returns the interval in which an entry took effect, as far as the responses show. If the responses contradict
// each other, span swaps the two bounds and leaves it to CheckWitness to report the contradiction.
func (r *Run) span(index uint64) (call, ret int64) {
	call, ret = r.appliedAfter(index), min(r.appliedBy(index), forever)
	return min(call, ret), max(call, ret)
}

// look adds a read operation for each pool in a status response.
func (l *linear) look(out map[string][]timed, a ack) {
	v, ok := a.pair.Done.Value.(*history.Status)
	if !ok || v.Stale || v.Result != history.Done {
		return
	}
	for _, p := range v.Pools {
		out[p.Feature] = append(out[p.Feature], timed{step: step{kind: stepStatus, used: p.InUse},
			call: a.pair.Invoke.Time, ret: a.pair.Done.Time, process: int(a.pair.Invoke.Process), op: a.pair.Done.Index})
	}
}

// logged adds the pool operations for one command in the log.
func (r *Run) logged(out map[string][]timed, where map[uint64]string, e *history.Entry, c *history.Command, t timed) {
	if e.Stale {
		return
	}
	add := func(feature string, s step) {
		t.step = s
		out[feature] = append(out[feature], t)
	}
	session := "session " + c.Session
	release := func(ended []history.AuditEnded) {
		byFeature(ended, func(x history.AuditEnded) (string, uint64) { return where[x.ID], x.ID }, func(feature string, ids []uint64) {
			add(feature, step{kind: stepRelease, session: session, leases: ids})
			for _, id := range ids {
				delete(where, id)
			}
		})
	}
	switch c.Kind {
	case history.KindCheckout:
		release(replacedBy(c))
		if reason := c.Result.Reason; reason != "" {
			if p := r.deniedPool(c.Items, reason); p != nil && !c.Result.Replayed {
				add(p.Feature, step{kind: stepDeny, session: session, group: p.group(c.User, c.Host, c.Session), count: c.Items[0].Count, reason: reason})
			}
			return
		}
		for _, x := range c.Result.Leases {
			if p := r.pool(x.Feature, x.Version); p != nil {
				where[x.ID] = x.Feature
				add(x.Feature, step{kind: stepGrant, session: session, group: p.group(c.User, c.Host, c.Session), lease: x.ID, count: x.Count, seats: x.Seats})
			}
		}
	case history.KindRenew:
		byFeature(c.Result.Leases, func(x history.AuditLease) (string, uint64) { return x.Feature, x.ID }, func(feature string, ids []uint64) {
			add(feature, step{kind: stepHold, session: session, leases: ids})
		})
	case history.KindCheckin, history.KindKill, history.KindRequeue, history.KindExpire:
		if !c.Result.Replayed {
			release(c.Result.Released)
		}
	}
}

// reclaimed adds release operations for leases that a Raft log entry ended as a side effect. These leases were
// reclaimed to serve a checkout or were removed by a restore. Their releases are therefore inserted before the entry's
// other operations on the pool.
func (r *Run) reclaimed(out map[string][]timed, where map[uint64]string, e *history.Entry, before map[uint64]int) {
	ended := slices.Clone(r.log.ended[e.Index])
	// Insert at the highest position first, so that no insertion shifts a later one.
	slices.SortStableFunc(ended, func(a, b history.AuditEnded) int { return cmp.Compare(before[b.ID], before[a.ID]) })
	for _, x := range ended {
		id := x.ID
		feature, ok := where[id]
		if !ok {
			continue
		}
		delete(where, id)
		call, ret := r.span(e.Index)
		out[feature] = slices.Insert(out[feature], before[id], timed{step: step{kind: stepRelease, leases: []uint64{id}}, call: call, ret: ret, op: -1})
	}
}

// deniedPool returns the pool that had no room for a denied checkout, or nil if the denial does not identify one pool.
func (r *Run) deniedPool(items []history.Item, reason string) *Pool {
	if len(items) != 1 || reason != "no_seats" && reason != "sessions_exceeded" {
		return nil
	}
	return r.pool(items[0].Feature, "")
}

// byFeature groups lease IDs by feature, in the order in which the features first appear.
func byFeature[T any](list []T, key func(T) (feature string, id uint64), take func(feature string, ids []uint64)) {
	var order []string
	ids := map[string][]uint64{}
	for _, x := range list {
		f, id := key(x)
		if ids[f] == nil {
			order = append(order, f)
		}
		ids[f] = append(ids[f], id)
	}
	for _, f := range order {
		take(f, ids[f])
	}
}
