package invariants

import (
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

var poolAccessCases = []string{"served from the queue", "passes a waiter that the policy keeps out", "waits behind a claim", "policy ends a wait"}

// A siteRequest is a client and the feature, version and seat count that it requests. Each client makes only one checkout.
type siteRequest struct {
	client
	item lease.Item
}

// A siteQueue tracks the waiting requests for a feature that has several pools.
type siteQueue struct {
	*site
	waiting []siteRequest // in order of arrival
}

// poolAccess checks that a free seat is held back only for a waiter that may use the seat's pool, and that no later request takes
// a seat from such a waiter.
func poolAccess(r *run) {
	q := &siteQueue{site: r.newSite(lease.ShareRule{})}
	q.changePolicy()
	for n := range r.Steps(50) {
		switch x := r.IntN(20); {
		case x < 11:
			q.ask(siteRequest{client{n, tenant, r.person()}, q.item(pick(r, 1, 1, 1, 2))}, !r.OneIn(4))
		case x < 17:
			q.settle(q.checkInAny())
		case x < 18 && len(q.waiting) > 0:
			w := pick(r, q.waiting...)
			q.remove(w)
			q.settle(q.must(lease.Leave{Session: w.session()}))
		case x < 19:
			q.changePolicy()
		default:
			q.ReloadReplica()
		}
	}
}

func (q *siteQueue) changePolicy() {
	rules := q.accessRules()
	if q.run.OneIn(2) {
		rules = append(rules, siteRule{lease.RuleMax, q.somePools(), pick(q.run, users...), q.run.IntN(3)})
	}
	q.settle(q.apply(rules))
}

func (q *siteQueue) ask(x siteRequest, wait bool) {
	request := x.checkout(x.item)
	if wait {
		request.Wait = time.Hour
	}
	due := q.mustBeServed(x, q.waiting)
	s := q.do(request)
	require(s.ok() || !due, "client %d was refused although no earlier request may use the free seats: %v", x.number, s.Refusal)
	if s.ok() {
		q.checkGrant(x, q.waiting)
	} else if s.Place != nil {
		q.waiting = append(q.waiting, x)
		q.run.Note("waits behind a claim", slices.ContainsFunc(q.pools, func(p sitePool) bool { return q.mayTake(x, p) && x.item.Count <= q.free(p) }))
	}
	q.settle(s)
}

func (q *siteQueue) remove(x siteRequest) {
	q.waiting = slices.DeleteFunc(q.waiting, func(w siteRequest) bool { return w == x })
}

// settle lets the ledger finish serving the queue, which can take several commands. It then removes the granted and refused
// requests from q.waiting, and checks that no remaining request could be served.
func (q *siteQueue) settle(s result) {
	events := slices.Concat(s.events, q.finishQueueWork())
	var still []siteRequest
	for _, x := range q.waiting {
		ended := slices.ContainsFunc(events, func(e lease.Event) bool { return e.Kind == lease.Dequeued && e.Session == x.session().ID })
		switch {
		case !ended:
			require(!q.mustBeServed(x, still), "client %d waits although no earlier request may use the free seats", x.number)
			still = append(still, x)
		case len(q.of(x.client)) > 0:
			q.checkGrant(x, still)
			q.run.Note("served from the queue", true)
		default:
			usable := slices.ContainsFunc(q.pools, func(p sitePool) bool { return q.mayTake(x, p) })
			require(!usable, "client %d lost its place in the queue although it may use a pool", x.number)
			q.run.Note("policy ends a wait", true)
		}
	}
	q.waiting = still
}

// underCap returns how many more seats of a pool a user may take under the policy's per-user limit, and whether there is such a
// limit.
func (q *siteQueue) underCap(name string, p sitePool) (seats int, capped bool) {
	for _, x := range q.rules {
		if x.kind == lease.RuleMax && x.user == name && x.on.matches(p) {
			return x.seats - q.seatsIn(x.on, name), true
		}
	}
	return lease.MaxCount, false
}

// mayTake reports whether a request could be granted from a pool if all seats of that pool were free.
func (q *siteQueue) mayTake(x siteRequest, p sitePool) bool {
	left, _ := q.underCap(x.who.User, p)
	return p.serves(x.item) && q.allows(x.who.User, p) && x.item.Count <= min(p.total, left)
}

// mustBeServed reports whether a request fits into some pool even if all earlier waiters first get the seats that they may take.
func (q *siteQueue) mustBeServed(x siteRequest, earlier []siteRequest) bool {
	return slices.ContainsFunc(q.pools, func(p sitePool) bool {
		free := q.free(p)
		left, _ := q.underCap(x.who.User, p)
		for _, w := range earlier {
			if q.mayTake(w, p) {
				free -= w.item.Count
			}
			if w.who.User == x.who.User {
				left -= w.item.Count
			}
		}
		return q.mayTake(x, p) && x.item.Count <= min(free, left)
	})
}

// checkGrant verifies that a request got seats that the policy allows, and that enough seats remain for the earlier waiters.
func (q *siteQueue) checkGrant(x siteRequest, earlier []siteRequest) {
	p := q.poolOf(q.of(x.client)[0])
	left, _ := q.underCap(x.who.User, p)
	require(q.allows(x.who.User, p) && left >= 0, "the policy does not let %s have these seats of %v", x.who.User, p.selection)
	claimed := 0
	for _, w := range earlier {
		if _, capped := q.underCap(w.who.User, p); !capped && q.mayTake(w, p) {
			claimed += w.item.Count
		}
		q.run.Note("passes a waiter that the policy keeps out", p.serves(w.item) && !q.allows(w.who.User, p))
	}
	require(claimed <= q.free(p), "client %d was served, leaving %d seats of %v for earlier requests that need %d", x.number, q.free(p), p.selection, claimed)
}
