package checker

import (
	"fmt"
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/jepsen/model"
)

// CheckWitness implements check C1, which compares the responses with the Raft log. The log defines the order of all
// completed operations, and CheckWitness checks three properties of the log. The log order must agree with real time.
// Each response must match the result in the log. An independent model that replays the log must compute the same
// results.
func CheckWitness(r *Run) Verdict {
	vb := newVerdictBuilder("C1", "responses match the log and the model")
	r.realTimeOrder(vb)
	matched := 0
	for _, a := range r.acks {
		if a.read {
			continue
		}
		e := r.log.at[a.index]
		if e == nil || a.pair.Done.Term != 0 && e.Term != a.pair.Done.Term {
			continue // CheckDurable reports the missing entry
		}
		vb.checked++
		matched++
		if why := sameAnswer(a.pair, e); why != "" {
			vb.violation("operation %d (%s, %s): %s", a.pair.Done.Index, a.pair.Done.F, a.pair.Done.Client, why)
		}
	}
	if !r.log.Whole {
		vb.inconclusive("the log cannot be replayed: %s", r.log.Why)
		return vb.done("%d responses compared with the log", matched)
	}
	if r.Ruled { // the checks R1 to R7 replay this kind of log with model.Account
		return vb.done("%d responses compared with the log", matched)
	}
	entries, reads := r.replay(vb)
	return vb.done("%d entries replayed, %d responses and %d reads compared", entries, matched, reads)
}

// realTimeOrder checks that if one operation completed before another started, the first operation comes earlier in the
// log.
func (r *Run) realTimeOrder(vb *verdictBuilder) {
	type last struct {
		done int64
		op   *history.Op
	}
	higher := last{math.MaxInt64, nil} // earliest response among the higher indexes
	pending := higher                  // earliest response including the current index
	var index uint64
	for i := len(r.acks) - 1; i >= 0; i-- {
		a := r.acks[i]
		if a.read {
			continue
		}
		if a.index != index {
			index, higher = a.index, pending
		}
		if higher.done < a.pair.Invoke.Time {
			vb.violation("operation %d is at log index %d, before operation %d (index %d), which completed before it started",
				a.pair.Done.Index, a.index, higher.op.Index, higher.op.RaftIndex)
		}
		if t := a.pair.Done.Time; t < pending.done {
			pending = last{t, a.pair.Done}
		}
	}
}

// sameAnswer looks for a command in the entry that matches the response. The result describes the mismatch, or is empty
// if a command matches.
func sameAnswer(p history.Pair, e *history.Entry) string {
	why := "the entry has no such command"
	for i := range e.Commands {
		c := &e.Commands[i]
		if !matchesCommand(p, c) {
			continue
		}
		if why = differs(p.Done, c); why == "" {
			return ""
		}
	}
	if e.Stale {
		why = "the entry was stale and changed nothing"
	}
	return fmt.Sprintf("entry %d: %s", e.Index, why)
}

// kinds maps each kind of client operation to the kind of log command that the operation produces.
var kinds = map[history.F]string{
	history.FCheckout: history.KindCheckout, history.FRenew: history.KindRenew,
	history.FCheckin: history.KindCheckin, history.FKill: history.KindKill,
	history.FLeave: history.KindLeave, history.FBook: history.KindBook, history.FCancel: history.KindCancel,
	history.FBorrow: history.KindBorrow, history.FReturn: history.KindReturn, history.FRevoke: history.KindRevoke,
	history.FPolicy: history.KindPolicy,
}

// matchesCommand reports whether the operation could have produced the command.
func matchesCommand(p history.Pair, c *history.Command) bool {
	if p.Invoke.F == history.FLicense {
		v, ok := p.Done.Value.(*history.License)
		return ok && (v.Remove && c.Kind == history.KindRemove && c.LicenseID == v.ID ||
			!v.Remove && c.Kind == history.KindInstall && c.License != nil && c.License.ID == v.ID)
	}
	if v, ok := p.Invoke.Value.(*history.Book); ok && v.QueueMS > 0 {
		return c.Kind == history.KindHold && c.Booking == v.ID
	}
	if v, ok := p.Invoke.Value.(*history.Kill); ok && v.Requeue {
		return c.Kind == history.KindRequeue
	}
	op := p.Done
	return c.Kind == kinds[op.F] && (op.Session == "" || op.F == history.FKill || op.Session == c.Session) &&
		(op.Seq == 0 || op.Seq == c.Seq) && (op.Incarnation == 0 || c.Incarnation == 0 || op.Incarnation == c.Incarnation)
}

// differs compares a response with the result in the log. The returned text describes the difference, and is empty if
// there is none.
func differs(op *history.Op, c *history.Command) string {
	result := history.ResultOf(op.Value)
	if reason := c.Result.Reason; result.Refused() && string(result) != reason || !result.Refused() && reason != "" {
		return fmt.Sprintf("the response is %s, but the log has %q", result, reason)
	}
	switch v := op.Value.(type) {
	case *history.Checkout:
		if !result.Refused() && v.Replayed != c.Result.Replayed {
			return fmt.Sprintf("the response has replayed=%t, but the log has replayed=%t", v.Replayed, c.Result.Replayed)
		}
		if !result.Refused() && v.Replaced != c.Result.Replaced {
			return fmt.Sprintf("the response has replaced=%t, but the log has replaced=%t", v.Replaced, c.Result.Replaced)
		}
		return sameLeases(v.Leases, c.Result.Leases)
	case *history.Renew:
		return sameLeases(v.Leases, c.Result.Leases)
	case *history.Checkin:
		if !result.Refused() && v.Replayed != c.Result.Replayed {
			return fmt.Sprintf("the response has replayed=%t, but the log has replayed=%t", v.Replayed, c.Result.Replayed)
		}
		return sameEnded(ids(v.Released), c.Result.Released)
	case *history.Kill:
		var killed []uint64
		for _, x := range v.Killed {
			killed = append(killed, x.ID)
		}
		return sameEnded(killed, c.Result.Released)
	case *history.Borrow:
		return sameLeases(v.Leases, c.Result.Leases)
	case *history.Leave:
		return sameEnded(ids(v.Released), c.Result.Released)
	case *history.Return:
		return sameEnded(ids(v.Released), c.Result.Released)
	}
	return ""
}

func ids(list []history.Ended) []uint64 {
	var out []uint64
	for _, x := range list {
		out = append(out, x.ID)
	}
	return out
}

func sameLeases(said []history.Lease, logged []history.AuditLease) string {
	if len(said) != len(logged) {
		return fmt.Sprintf("the number of leases is %d in the response, but %d in the log", len(said), len(logged))
	}
	for _, x := range said {
		at := slices.IndexFunc(logged, func(y history.AuditLease) bool { return y.ID == x.ID })
		if at < 0 {
			return fmt.Sprintf("the response lists lease %d, but the log does not", x.ID)
		}
		if y := &logged[at]; x.Token != y.Token || !slices.Equal(x.Seats, y.Seats) {
			return fmt.Sprintf("the response lists lease %d with fencing token %d and seats %v, but the log has token %d and seats %v", x.ID, x.Token, x.Seats, y.Token, y.Seats)
		}
	}
	return ""
}

func sameEnded(said []uint64, logged []history.AuditEnded) string {
	if len(said) != len(logged) {
		return fmt.Sprintf("the number of released leases is %d in the response, but %d in the log", len(said), len(logged))
	}
	for _, id := range said {
		if !slices.ContainsFunc(logged, func(y history.AuditEnded) bool { return y.ID == id }) {
			return fmt.Sprintf("the response lists lease %d as released, but the log does not", id)
		}
	}
	return ""
}

// replay executes the log in the model, and compares each read with the model's state at that index.
func (r *Run) replay(vb *verdictBuilder) (entries, reads int) {
	house := model.New()
	next := 0
	compare := func(below uint64) {
		for ; next < len(r.acks) && r.acks[next].index < below; next++ {
			if a := r.acks[next]; a.read && len(r.log.Entries) > 0 && a.index >= r.log.Entries[0].Index {
				reads++
				if why := readDiffers(house, a.pair.Done); why != "" {
					vb.violation("operation %d (%s at %d): %s", a.pair.Done.Index, a.pair.Done.F, a.index, why)
				}
			}
		}
	}
	for _, e := range r.log.Entries {
		compare(e.Index)
		entries++
		vb.checked++
		for _, p := range house.Apply(e) {
			vb.violation("%s", p)
		}
	}
	compare(math.MaxUint64)
	return entries, reads
}

// readDiffers compares a read with the model's current state. The returned text describes the difference, and is empty
// if there is none.
func readDiffers(h *model.House, op *history.Op) string {
	switch v := op.Value.(type) {
	case *history.Status:
		pools := h.Pools()
		for _, p := range v.Pools {
			tenant := p.Tenant
			if tenant == "" {
				tenant = "default"
			}
			if u := pools[[3]string{tenant, p.Feature, p.Version}]; u.Taken != p.InUse || u.Licensed != p.Total {
				return fmt.Sprintf("pool %s: %d of %d seats in use, want %d of %d", p.Feature, p.InUse, p.Total, u.Taken, u.Licensed)
			}
		}
	case *history.Verify:
		if live := h.Live(v.ID, v.Token); v.Result == history.Done && live != v.Valid {
			return fmt.Sprintf("lease %d with fencing token %d: valid is %t, want %t", v.ID, v.Token, v.Valid, live)
		}
	case *history.Leases:
		if v.Result != history.Done || !v.Complete {
			return ""
		}
		var got []uint64
		for _, x := range v.Leases {
			got = append(got, x.ID)
		}
		slices.Sort(got)
		if want := h.LeaseIDs(v.Feature); !slices.Equal(got, want) {
			return fmt.Sprintf("the response lists the leases %v, want %v", got, want)
		}
	}
	return ""
}
