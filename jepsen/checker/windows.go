package checker

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// This file implements the part of the linearizability check (C2) that uses only responses and not the Raft log. The
// check divides each pool's history into short sections called windows. The pool's state at the start of a window is
// derived from earlier responses. An uncertain event, such as an unanswered operation or a possible expiry, may take
// effect at any later time or never. Allowing every possibility ensures that the checker never reports behavior that
// could have been correct.

// maxInWindow limits the events with an unknown outcome in one section of the history, because more would make the
// linearizability search too slow.
const maxInWindow = 24

// view is the state of a pool over time, as derived from responses.
type view struct {
	pool  *Pool
	ops   []timed // operations with and without a response, sorted by call time
	known map[uint64]bool
	// owners holds the session of each lease that an operator listed or killed.
	owners map[uint64]string
	// reported holds the leases in this pool that responses reported to each session.
	reported map[string][]uint64
	// first holds the first response that reported each lease. The first response is normally the checkout response,
	// but a heartbeat response can arrive earlier.
	first map[uint64]*history.Op
	// earliestExpiry is the earliest time at which each lease may expire, according to the responses. A response that
	// repeats an earlier result guarantees less than the full TTL and grace period.
	earliestExpiry map[uint64]int64
	// unanswered holds the requests that had at least one attempt without a response. If a retry is refused, the server
	// may be repeating the lost response without saying so. The refusal may then describe a much earlier state of the
	// pool.
	unanswered map[numbered]bool
	// broken reports whether a clock fault affects an interval. Timing guarantees do not apply during a clock fault.
	broken func(from, to int64) bool

	byReturn []int // indexes of ops, sorted by return time
	next     int
	held     []taken
	ended    map[uint64]bool
	open     []timed // operations that started before the window and may still be in progress
	entered  int     // how many operations have been added to the in-progress list
}

// windowCount counts the sections of a pool's history that were searched or skipped. A section is skipped if it has too
// many client processes (crowded) or too many unknown outcomes (vague).
type windowCount struct{ searched, crowded, vague int }

// windows checks that a pool's responses are linearizable, one section of the history at a time.
func (l *linear) windows(p *Pool, until int64) (n windowCount) {
	v := l.r.view(p, until)
	for at := 0; at < len(v.ops); {
		size := min(windowOps, len(v.ops)-at)
		for size > smallWindow && v.processes(at, size) > windowProcesses {
			size = max(smallWindow, size/2)
		}
		if v.processes(at, size) > windowProcesses {
			n.crowded++
			at += size
			continue
		}
		result := Unknown
		for {
			from, ops := v.window(at, size)
			if len(ops)-size <= maxInWindow {
				result = l.search(p, from, ops, fmt.Sprintf("window-%d", v.ops[at].op))
			}
			if result != Unknown || size <= smallWindow {
				break
			}
			size = max(smallWindow, size/2)
		}
		switch result {
		case Invalid:
			l.vb.violation("pool %s: the responses starting at operation %d (%d in total) are not linearizable", p.Feature, v.ops[at].op, size)
			n.searched++
		case Valid:
			n.searched++
		default:
			n.vague++
		}
		l.vb.checked++
		at += size
	}
	return n
}

// expiryBound returns the earliest time at which a lease may expire. The arguments are the time of the request and the
// remaining time that the response guaranteed.
func (v *view) expiryBound(from, promised int64) int64 {
	if v.broken(from, from+promised) {
		return from
	}
	return from + promised - rounding
}

func (v *view) processes(at, size int) int {
	seen := map[int]bool{}
	for _, o := range v.ops[at : at+size] {
		if !o.optional {
			seen[o.process] = true
		}
	}
	return len(seen)
}

// view collects the operations on a pool.
func (r *Run) view(p *Pool, until int64) *view {
	v := &view{pool: p, known: map[uint64]bool{}, owners: map[uint64]string{}, reported: map[string][]uint64{}, first: map[uint64]*history.Op{}, earliestExpiry: map[uint64]int64{}, broken: r.clockBroken, ended: map[uint64]bool{}, unanswered: map[numbered]bool{}}
	of := map[string][2]string{} // user and host by session
	for _, pair := range r.Pairs {
		if c, ok := pair.Invoke.Value.(*history.Checkout); ok {
			of[sessionOf(pair)] = [2]string{c.User, c.Host}
		}
		if pair.Unknown() && pair.Invoke.Seq != 0 {
			v.unanswered[numberOf(pair)] = true
		}
		if pair.OK() {
			for _, x := range shownToOperator(pair.Done) {
				v.owners[x.ID] = "session " + x.Session
			}
			for _, x := range leasesIn(pair.Done) {
				if x.Feature == p.Feature && !v.known[x.ID] {
					v.reported[sessionOf(pair)] = append(v.reported[sessionOf(pair)], x.ID)
				}
				v.known[x.ID] = true
				if f := v.first[x.ID]; f == nil || pair.Done.Time < f.Time {
					v.first[x.ID] = pair.Done
				}
				if x.Feature == p.Feature {
					v.earliestExpiry[x.ID] = max(v.earliestExpiry[x.ID], v.expiryBound(pair.Invoke.Time, (x.RemainingMS+x.GraceMS)*1e6))
				}
			}
		}
	}
	for _, pair := range r.Pairs {
		if pair.Invoke.Time >= until || pair.Failed() {
			continue
		}
		op := pair.Invoke
		if pair.OK() {
			op = pair.Done
		}
		session := sessionOf(pair)
		t := timed{call: pair.Invoke.Time, began: pair.Invoke.Time, ret: forever, process: int(pair.Invoke.Process), op: op.Index}
		t.mayEndEarly = pair.Invoke.Transport == "sdk" || history.ResultOf(op.Value) == history.Fenced
		if pair.OK() {
			t.ret = pair.Done.Time
		}
		for _, s := range append(v.replacing(op), r.stepsOf(v, pair, op, "session "+session, of[session])...) {
			s.known = v.known
			s.owners = v.owners
			s.optional = s.optional || !pair.OK()
			o := t
			o.step, o.maybeReplayed = s, v.unanswered[numberOf(pair)]
			if s.optional && (s.reason == anyLease || s.reason == ownLease) {
				o.ret = forever // it is unknown which leases, if any, the request ended
			}
			v.ops = append(v.ops, o)
		}
	}
	v.settle()
	v.ops = slices.DeleteFunc(v.ops, func(o timed) bool { return o.kind == stepDeny && o.maybeReplayed })
	for i := range v.ops {
		v.byReturn = append(v.byReturn, i)
	}
	slices.SortStableFunc(v.byReturn, func(a, b int) int { return cmp.Compare(v.ops[a].ret, v.ops[b].ret) })
	return v
}

// shownToOperator returns the leases of any session that a response lists.
func shownToOperator(op *history.Op) []history.Lease {
	switch x := op.Value.(type) {
	case *history.Leases:
		return x.Leases
	case *history.Kill:
		return x.Killed
	}
	return nil
}

func numberOf(pair history.Pair) numbered {
	return numbered{sessionOf(pair), pair.Invoke.Incarnation, pair.Invoke.Seq}
}

// sessionOf returns the session ID of an operation. If the session is unknown, the result is a placeholder based on the
// client's name.
func sessionOf(pair history.Pair) string {
	switch {
	case pair.Done != nil && pair.Done.Session != "":
		return pair.Done.Session
	case pair.Invoke.Session != "":
		return pair.Invoke.Session
	}
	return "of " + pair.Invoke.Client
}

// stepsOf returns the effects that an operation had, or may have had, on the view's pool.
func (r *Run) stepsOf(v *view, pair history.Pair, op *history.Op, session string, who [2]string) []step {
	p := v.pool
	ofPool := func(feature string) bool { return feature == p.Feature }
	group := p.group(who[0], who[1], session)
	granted := func(y *history.Lease) step {
		return step{kind: stepGrant, session: session, group: group, lease: y.ID, token: y.Token, count: max(y.Count, len(y.Seats)), seats: y.Seats}
	}
	switch x := op.Value.(type) {
	case *history.Checkout:
		// A checkout that ends with "fenced" may have been granted a lease that was revoked before the response.
		if !pair.OK() || x.Result == history.Fenced {
			for _, it := range x.Items {
				if ofPool(it.Feature) {
					return []step{{kind: stepGrant, session: session, group: group, count: it.Count, optional: true}}
				}
			}
			return nil
		}
		if x.Result.Refused() {
			// If a retry is denied, its unanswered attempt took no seat in any pool. Run.view uses the step only to settle
			// that attempt, and then removes it.
			settles := x.Result == "no_seats" && v.unanswered[numberOf(pair)]
			if settles || r.deniedPool(x.Items, string(x.Result)) == p && !x.Replayed {
				return []step{{kind: stepDeny, session: session, group: group, count: x.Items[0].Count, reason: string(x.Result)}}
			}
			return nil
		}
		for i := range x.Leases {
			if ofPool(x.Leases[i].Feature) {
				return []step{granted(&x.Leases[i])}
			}
		}
	case *history.Renew:
		var ids []uint64
		var steps []step
		for i := range x.Leases {
			switch y := &x.Leases[i]; {
			case !ofPool(y.Feature):
			case v.first[y.ID] == pair.Done: // this heartbeat is the first response that reports the lease
				steps = append(steps, granted(y))
			default:
				ids = append(ids, y.ID)
			}
		}
		if len(ids) > 0 && pair.OK() {
			steps = append(steps, step{kind: stepHold, session: session, leases: ids})
		}
		return steps
	case *history.Checkin:
		var ids []uint64
		for _, y := range x.Released {
			if ofPool(y.Feature) {
				ids = append(ids, y.ID)
			}
		}
		if !pair.OK() || x.Replayed || x.Result.Refused() {
			// A replayed response reports an effect that happened before this request was sent. A refusal does not rule
			// out an effect either. If the first attempt closed the session, the retry is refused with "session
			// unknown".
			return []step{{kind: stepRelease, session: session, gone: ids, reason: ownLease}}
		}
		if len(ids) > 0 {
			return []step{{kind: stepRelease, session: session, leases: ids}}
		}
	case *history.Kill:
		var ids []uint64
		for _, y := range x.Killed {
			if ofPool(y.Feature) {
				ids = append(ids, y.ID)
			}
		}
		if !pair.OK() {
			return earlierTry(x, nil)
		}
		var steps []step
		if len(ids) > 0 {
			steps = append(steps, step{kind: stepRelease, leases: ids})
		}
		return append(steps, earlierTry(x, ids)...)
	case *history.Status:
		if n, ok := usedBy(pair, p); ok {
			return []step{{kind: stepStatus, used: n}}
		}
	}
	return nil
}

// replacing returns the releases of the crashed sessions that a checkout names. The response lists no leases, so each
// release is like a replayed check-in of that session. It is certain only if the response confirms the replacement.
func (v *view) replacing(op *history.Op) (steps []step) {
	x, ok := op.Value.(*history.Checkout)
	if !ok {
		return nil
	}
	for _, crashed := range x.Replaces {
		s := step{kind: stepRelease, session: "session " + crashed.Session, reason: ownLease, optional: !x.Replaced}
		if x.Replaced {
			s.gone = v.reported[crashed.Session]
		}
		steps = append(steps, s)
	}
	return steps
}

// earlierTry returns the lease releases that an earlier, unanswered attempt of a kill request may have caused. The
// response to a retry lists only the leases that the retry itself revoked.
func earlierTry(x *history.Kill, named []uint64) (steps []step) {
	if x.Result.Refused() {
		return nil
	}
	for _, id := range x.IDs {
		if !slices.Contains(named, id) {
			steps = append(steps, step{kind: stepRelease, leases: []uint64{id}, optional: true})
		}
	}
	if len(x.IDs) == 0 && len(x.Killed) == 0 {
		steps = append(steps, step{kind: stepRelease, reason: anyLease, optional: true})
	}
	return steps
}

// window returns the state at the start of a window of the history, and all operations that may take effect
// in that window.
func (v *view) window(at, size int) (poolState, []timed) {
	start, end := v.ops[at].call, int64(forever)
	if at+size < len(v.ops) {
		end = v.ops[at+size].call
	}
	v.carry(at, start)
	var list []timed
	add := func(o timed) {
		if o.kind == stepGrant && v.ended[o.lease] {
			return // a late response; the lease had already been released before the window
		}
		o.call = max(o.call, start)
		if o.ret >= end { // the operation may have taken effect after the window
			o.optional, o.ret = true, forever
		}
		if o.optional && (o.kind == stepHold || o.kind == stepStatus || o.kind == stepDeny) {
			return
		}
		list = append(list, o)
	}
	here := v.ops[at : at+size]
	for _, o := range v.open {
		if o.kind == stepHold || o.kind == stepStatus || o.kind == stepDeny {
			continue // the operation started before the window, so it may reflect an earlier state
		}
		if o.kind != stepRelease || len(o.leases) > 0 {
			// The release may have taken effect before the window, and its seats may have new holders.
			o.optional = o.optional || o.kind == stepRelease
			add(o)
		}
	}
	for _, o := range here {
		if o.kind != stepRelease || len(o.leases) > 0 {
			add(o)
		}
	}
	grants := slices.Clone(v.held)
	for _, o := range list {
		if o.kind == stepGrant {
			grants = append(grants, taken{lease: o.lease, session: o.session})
		}
	}
	for _, o := range slices.Concat(v.open, here) {
		if o.kind == stepRelease && len(o.leases) == 0 {
			mayRelease(o, grants, add)
		}
	}
	for _, o := range list { // a lease that no response reported may expire
		earliestExpiry := v.expiryBound(o.began, v.pool.term())
		if o.mayEndEarly {
			earliestExpiry = o.began
		}
		if o.kind == stepGrant && o.lease == 0 && earliestExpiry < end {
			add(timed{step: step{kind: stepRelease, session: o.session, leases: []uint64{0}, optional: true}, call: earliestExpiry, ret: forever, op: -1})
		}
	}
	for _, t := range grants { // any other lease may expire too
		if earliestExpiry, ok := v.earliestExpiry[t.lease]; ok && earliestExpiry < end {
			add(timed{step: step{kind: stepRelease, leases: []uint64{t.lease}, optional: true}, call: earliestExpiry, ret: forever, op: -1})
		}
	}
	return newState(slices.Clone(v.held)), list
}

// mayRelease handles a check-in or kill request that got no response. Each lease that the request may have ended gets
// one optional release operation.
func mayRelease(o timed, grants []taken, add func(timed)) {
	o.optional, o.ret = true, forever
	own := o.session
	for _, t := range grants {
		if o.reason == anyLease || t.session == own {
			o.leases, o.session = []uint64{t.lease}, t.session
			add(o)
		}
	}
}

// These constants say whether an unanswered release may have ended any lease, or only leases of the requesting session.
const (
	anyLease = "any"
	ownLease = "own"
)

// carry advances the pool's state to the start of the next window of the history.
func (v *view) carry(at int, start int64) {
	for ; v.next < len(v.byReturn) && v.ops[v.byReturn[v.next]].ret < start; v.next++ {
		o := v.ops[v.byReturn[v.next]]
		switch o.kind {
		case stepGrant:
			if o.lease != 0 { // only a fenced checkout gets a response without a lease ID, and its lease has ended
				v.carryGrant(o)
			}
		case stepRelease:
			for _, id := range slices.Concat(o.leases, o.gone) {
				v.ended[id] = true
			}
			v.held = slices.DeleteFunc(v.held, func(x taken) bool { return v.ended[x.lease] })
		}
	}
	for ; v.entered < at; v.entered++ {
		v.open = append(v.open, v.ops[v.entered])
	}
	v.open = slices.DeleteFunc(v.open, func(o timed) bool {
		return o.ret < start || o.optional && (o.settled < start && !v.mayStillEnd(o) || o.call < start-v.pool.term()-maxInFlightNS)
	})
}

// mayStillEnd reports whether a check-in without a response may have released a lease that still counts as held. A
// later response to the same session proves that the lease is still held only if the response lists the lease.
func (v *view) mayStillEnd(o timed) bool {
	return o.kind == stepRelease && o.reason == ownLease && slices.ContainsFunc(v.held, func(x taken) bool { return x.session == o.session })
}

// maxInFlightNS bounds how long an unanswered operation can still take effect. The bound is maxInFlightNS plus the TTL
// and the grace period.
const maxInFlightNS = int64(120e9)

// carryGrant adds a lease to the state. Any lease on the same seats with a lower fencing token is removed. The older
// lease must have expired, or its release got no response.
func (v *view) carryGrant(o timed) {
	if v.ended[o.lease] || slices.ContainsFunc(v.held, func(x taken) bool { return x.lease == o.lease }) {
		return
	}
	rivals := func(x taken) bool {
		return x.group != o.group && slices.ContainsFunc(x.seats, func(n int) bool { return slices.Contains(o.seats, n) })
	}
	if slices.ContainsFunc(v.held, func(x taken) bool { return rivals(x) && x.token > o.token }) {
		v.ended[o.lease] = true
		return
	}
	v.held = slices.DeleteFunc(v.held, rivals)
	v.held = append(v.held, taken{o.lease, o.session, o.group, o.count, o.seats, o.token})
}

// settle finds the next response to the same session for each unanswered operation, and records when that response
// arrived. A session runs its operations in sequence, so the next response reveals the outcome of the unanswered
// operation. A refused or replayed check-in may concern another pool, so it reveals nothing about a checkout.
func (v *view) settle() {
	anyResponse := map[string]int64{} // earliest later response by session
	aboutPool := map[string]int64{}   // the same, without refused and replayed check-ins
	for i := len(v.ops) - 1; i >= 0; i-- {
		o := &v.ops[i]
		o.settled = forever
		if o.session == "" {
			continue
		}
		reveals := anyResponse
		if o.kind == stepGrant {
			reveals = aboutPool
		}
		o.settled = cmp.Or(reveals[o.session], forever)
		if o.optional {
			continue
		}
		anyResponse[o.session] = min(o.ret, cmp.Or(anyResponse[o.session], forever))
		if o.reason != ownLease {
			aboutPool[o.session] = min(o.ret, cmp.Or(aboutPool[o.session], forever))
		}
	}
}
