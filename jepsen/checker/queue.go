package checker

import (
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/jepsen/model"
)

// bookingLate is how long after its deadline, in cluster time, a booking may still hold its seats. The leader
// expires bookings once per tick, and a failover adds further delay.
const bookingLate = int64(6e9)

// CheckQueue implements check R2, fairness of the wait queue. No request may delay a request that has waited longer and
// has equal or higher priority. No request may stay in the queue while seats are available to it.
//
// After each grant or booking in the log, enough free seats must remain for all requests that were ahead in the queue.
// After each command, the queue must not contain a request that could be served without delaying the requests ahead of
// it. The responses must never show that a new request was granted while an earlier request was still queued.
//
// The check ignores queued requests that a policy cap may block, because the queue holds no seats back for them. The
// check also ignores reserved seats, booked seats, and requests for several features.
func CheckQueue(r *Run) Verdict {
	vb := newVerdictBuilder("R2", "the queue is fair")
	grants := 0
	var acc *model.Account
	// claimed returns the total number of seats that the queue entries selected by the callback need.
	claimed := func(feature string, before func(x *model.Place) bool) (n int) {
		for _, x := range acc.Queue() {
			if before(x) && !acc.Over(x) && !acc.EverNamed("max", feature, x.User) && !acc.EverNamed("include", feature, x.User) && x.Booking == "" {
				n += acc.Wants(x, feature)
			}
		}
		return n
	}
	unclaimed := func(feature string, late int64) int {
		return acc.Pools[feature].Total - acc.Charged(feature) - acc.Kept(feature, late) - acc.Unfilled(feature)
	}
	validate := func(what, feature string, before func(x *model.Place) bool) {
		if acc.Pools[feature] == nil {
			return
		}
		grants++
		n := claimed(feature, before)
		if n == 0 {
			return
		}
		vb.checked++
		if free := unclaimed(feature, 0); free < n {
			vb.violation("entry %d: %s gets %s, although earlier waiters need %d seats and only %d are free", acc.At.Index, what, feature, n, max(free, 0))
		}
	}
	// ahead selects the queue entries that come before a given entry. If the entry is nil, ahead selects the entries
	// that would come before a new request from the user.
	ahead := func(user string, own *model.Place) func(x *model.Place) bool {
		if own == nil {
			own = &model.Place{Priority: model.Priority(acc.Policy, user), Ticket: math.MaxUint64}
		}
		return func(x *model.Place) bool {
			return x.Priority > own.Priority || x.Priority == own.Priority && x.Ticket < own.Ticket
		}
	}
	acc = r.newAccount(model.Hooks{
		Queued: func(x *model.Place) {
			if want := model.Priority(acc.Policy, x.User); x.Priority != want {
				vb.violation("entry %d: %s waits with priority %d, but its groups give it priority %d", acc.At.Index, x.User, x.Priority, want)
			}
		},
		Granted: func(p *model.Lease, _ *history.Command, _ int) {
			if p.Booked > 0 || acc.Named("reserve", p.Feature, p.User) {
				return // the seats were booked or reserved for this user
			}
			validate(p.User, p.Feature, ahead(p.User, p.Place))
		},
		Booked: func(x *model.Booking, feature string, _ int) {
			if !acc.Named("reserve", feature, x.User) {
				validate("booking "+x.ID, feature, ahead(x.User, x.Place))
			}
		},
		After: func(*history.Command) {
			line := acc.Queue()
			if len(line) == 0 {
				return
			}
			for feature := range acc.Pools {
				left := unclaimed(feature, bookingLate)
				for _, x := range line {
					n := acc.Wants(x, feature)
					if n > 0 && n <= left && len(x.Items) == 1 && x.Booking == "" && acc.MayHave(x, feature) {
						vb.violation("entry %d: %s (ticket %d) still waits for %d seats of %s, although %d are free and not needed by earlier waiters", acc.At.Index, x.User, x.Ticket, n, feature, left)
					}
					left -= n
				}
			}
			vb.checked++
		},
	})
	r.follow(acc, vb)
	seen := r.overtaken(acc, vb)
	return vb.done("%d grants and bookings in the log, %d waits seen by clients", grants, seen)
}

// observedWait is a series of "queued" responses that a client received for the same request.
type observedWait struct {
	client, feature string
	told            int64 // when the first "queued" response arrived
	asked           int64 // when the last request that got a "queued" response was sent
	last            *history.Op
}

// had reports whether all of the given leases appeared in earlier responses, and then marks the leases as seen.
func had(shown map[history.Ref]bool, leases []history.Lease) bool {
	all := len(leases) > 0
	for _, x := range leases {
		k := history.Ref{ID: x.ID, Token: x.Token}
		all = all && shown[k]
		shown[k] = true
	}
	return all
}

// revocation is an operator's request to revoke a lease of a session. An empty session means any session.
type revocation struct {
	at      int64
	session string
}

type revocations []revocation

// revocations collects the kill requests that revoked a lease or may have done so. If a kill request got no response,
// revocations finds the lease's session in the lease listings that other clients received.
func (r *Run) revocations() (list revocations) {
	owner := map[uint64]string{}
	for _, p := range r.Pairs {
		if p.Invoke.F != history.FLeases || !p.OK() {
			continue
		}
		for _, x := range p.Done.Value.(*history.Leases).Leases {
			owner[x.ID] = x.Session
		}
	}
	for _, p := range r.Pairs {
		asked, ok := p.Invoke.Value.(*history.Kill)
		if !ok || p.Failed() {
			continue
		}
		if p.OK() {
			for _, x := range p.Done.Value.(*history.Kill).Killed {
				list = append(list, revocation{p.Invoke.Time, x.Session})
			}
			continue
		}
		for _, id := range asked.IDs {
			list = append(list, revocation{p.Invoke.Time, owner[id]})
		}
		if len(asked.IDs) == 0 {
			list = append(list, revocation{p.Invoke.Time, asked.Session})
		}
	}
	return list
}

// from reports whether an operator may have revoked a lease of the session in the given interval.
func (list revocations) from(session string, after, before int64) bool {
	return slices.ContainsFunc(list, func(x revocation) bool {
		return (x.session == "" || x.session == session) && x.at >= after && x.at <= before
	})
}

// overtaken checks the queue order using only the responses that clients received.
func (r *Run) overtaken(acc *model.Account, vb *verdictBuilder) int {
	type requestKey struct{ client, request string }
	open := map[requestKey]*observedWait{}
	// A session that asks for the same seats again keeps its queue position, even under a new request ID.
	type asker struct {
		client, session, feature string
		count                    int
	}
	first := map[asker]int64{} // time of the first request since the last grant
	var observedWaits []*observedWait
	type served struct {
		feature, user string
		asked         int64 // time of the first request
		op            *history.Op
	}
	var got []served
	shown := map[history.Ref]bool{} // leases that have appeared in a response
	taken := r.revocations()
	for _, p := range r.Pairs {
		v, ok := p.Invoke.Value.(*history.Checkout)
		if !ok || p.Failed() || len(v.Items) != 1 || v.Booking != "" {
			continue
		}
		k, feature := requestKey{p.Invoke.Client, p.Invoke.Request}, v.Items[0].Feature
		who := asker{p.Invoke.Client, p.Invoke.Session, feature, v.Items[0].Count}
		if _, asked := first[who]; !asked {
			first[who] = p.Invoke.Time
		}
		if !p.OK() {
			continue
		}
		answer := p.Done.Value.(*history.Checkout)
		switch x := open[k]; {
		// A client that already holds the requested seats gets its existing lease again, which does not affect the
		// queue.
		case answer.Result == history.Granted && had(shown, answer.Leases):
			delete(first, who)
		case answer.Result == history.Granted && !answer.Replayed:
			got = append(got, served{feature, p.Invoke.Client, first[who], p.Done})
			delete(first, who)
		case answer.Result != history.Queued:
			delete(open, k)
		// Two "queued" responses belong to the same wait only if the request cannot have been granted in between. A
		// client can miss a grant if the lease expired while the client was disconnected, or if an operator revoked the
		// lease.
		case x != nil && p.Done.Time-x.asked < acc.Pools[feature].LifespanNS && !taken.from(p.Invoke.Session, x.asked, p.Done.Time):
			x.asked, x.last = p.Invoke.Time, p.Done
		default:
			x = &observedWait{client: p.Invoke.Client, feature: feature, told: p.Done.Time, asked: p.Invoke.Time, last: p.Done}
			open[k] = x
			observedWaits = append(observedWaits, x)
		}
	}
	for _, b := range got {
		_, most := acc.Priorities(b.user)
		if acc.EverNamed("reserve", b.feature, b.user) {
			continue
		}
		for _, a := range observedWaits {
			least, _ := acc.Priorities(a.client)
			if a.feature != b.feature || a.told >= b.asked || a.asked <= b.op.Time || least < most || a.client == b.user ||
				acc.EverNamed("max", a.feature, a.client) || acc.EverNamed("include", a.feature, a.client) || acc.EverNamed("exclude", a.feature, a.client) || r.clockBroken(a.told, a.last.Time) {
				continue
			}
			vb.violation("operation %d: %s asked at %s and was granted %s, although %s has waited for it since %s and was still queued at operation %d", b.op.Index, b.user, seconds(b.asked),
				b.feature, a.client, seconds(a.told), a.last.Index)
		}
	}
	vb.checked += len(observedWaits)
	return len(observedWaits)
}
