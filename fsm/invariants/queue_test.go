package invariants

import (
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

var queueCases = []string{
	"served from the queue", "impossible waiter passed", "capped waiter passed", "waits behind a claim", "waiter cancelled",
	"long queue at a cap", "hold without items",
}

// A request is a checkout, or a booking of seats for a job, by a client that holds no other seats.
type request struct {
	client
	count int
	books bool
	place *lease.QueueEntry // set while the request waits in the queue
}

// A queueModel tracks the requests for one feature.
type queueModel struct {
	*cluster
	total   int
	caps    map[string]int
	waiting []*request // in order of arrival
	served  []*request
	// borrowed and lingering count the seats that stay in use for longer than any request waits.
	borrowed, lingering int
}

// queueOrder checks two fairness rules after each command. No request overtakes an earlier request that can still be served, and
// no request waits for free seats that no earlier request can use.
func queueOrder(r *run) {
	f := pick(r, allForms...)
	q := &queueModel{cluster: r.newCluster(), total: r.Between(3, 8), caps: map[string]int{"ann": r.Between(2, 4), "bob": r.Between(1, 3)}}
	q.must(install(tenant, "acme", "a", f.sell(seats("cad", q.total))...))
	q.must(policy(tenant,
		lease.Rule{Kind: lease.RuleMax, Feature: f.counted(), Who: user("ann"), Seats: q.caps["ann"]},
		lease.Rule{Kind: lease.RuleMax, Feature: f.counted(), Who: user("bob"), Seats: q.caps["bob"]},
		lease.Rule{Kind: lease.RuleLinger, Feature: "cad", Who: user("eve*"), Time: day}))
	n, crowd := 0, r.OneIn(10)
	arrive := func(who lease.Principal, count int) *request {
		n++
		return &request{client: client{n, tenant, who}, count: count, books: f != suite && r.OneIn(3)}
	}
	if crowd { // queue far more requests than one user's seat limit allows; they must not block other users
		for range 90 {
			q.ask(arrive(lease.Principal{User: "bob", Host: "h1"}, 1), true)
		}
		r.Note("long queue at a cap", len(q.waiting) > 80)
	}
	for range r.Steps(70) {
		switch x := r.IntN(20); {
		case x < 9:
			q.ask(arrive(r.person(), pick(r, 1, 1, 2, 3, q.total)), !r.OneIn(4))
		case x < 15 && len(q.served) > 0:
			i := r.IntN(len(q.served))
			done := q.served[i]
			q.served = slices.Delete(q.served, i, i+1)
			if done.books {
				q.settle(q.must(done.cancel()))
			} else {
				q.settle(q.must(done.checkIn()))
			}
		case x < 17 && len(q.waiting) > 0:
			q.withdraw(pick(r, q.waiting...))
		case x == 17 && q.borrowed+q.lingering < 2:
			q.pin(arrive(lease.Principal{User: fmt.Sprint("eve", n), Host: "h1"}, 1).client)
		case x == 18 && q.borrowed > 0:
			q.borrowed--
			q.settle(q.must(lease.ReturnEarly{Ref: q.account.borrowed()[0].Ref}))
		case x == 19 && r.OneIn(3):
			q.ReloadReplica()
		case x == 19:
			if w := pick(r, q.waiting...); w != nil && w.books {
				s := q.do(lease.HoldBooking{MakeBooking: w.book()})
				require(s.Place != nil, "a hold without items dropped a waiting booking: %v", s.Refusal)
				r.Note("hold without items", true)
				q.settle(s)
			}
		}
	}
}

func (q *queueModel) ask(x *request, wait bool) {
	checkout, hold := x.checkout(cad(x.count)), lease.HoldBooking{MakeBooking: x.book(cad(x.count))}
	if wait {
		checkout.Wait, hold.Wait = time.Minute, time.Minute
	}
	var cmd lease.Command = checkout
	if x.books {
		cmd = hold
	}
	due := q.mustBeServed(x, q.waiting)
	s := q.do(cmd)
	require(s.ok() || !due, "client %d was refused although no earlier request can claim the free seats: %v", x.number, s.Refusal)
	limit, capped := q.caps[x.who.User]
	if s.ok() {
		q.served = append(q.served, x)
		q.checkOrder(x, q.waiting)
	} else if wait && (!capped || x.count <= limit) && x.count <= q.total {
		require(s.Place != nil, "client %d wants to wait but got no place in the queue: %v", x.number, s.Refusal)
	}
	if x.place = s.Place; x.place != nil {
		q.waiting = append(q.waiting, x)
		q.run.Note("waits behind a claim", x.count <= q.free() && !capped)
	}
	q.settle(s)
}

func (q *queueModel) withdraw(x *request) {
	var cmd lease.Command = lease.Leave{Session: x.session()}
	if q.run.version >= 5 && q.run.OneIn(2) {
		cmd = lease.CancelWaiter{Tenant: tenant, Handle: x.place.Handle}
		q.run.Note("waiter cancelled", true)
	} else if x.books {
		cmd = x.cancel()
	}
	q.waiting = slices.DeleteFunc(q.waiting, func(w *request) bool { return w == x })
	q.settle(q.must(cmd))
}

// pin tries to make one seat unavailable for a day. The client either borrows the seat, or checks it out and in again so that the
// seat lingers.
func (q *queueModel) pin(c client) {
	if q.run.OneIn(2) {
		s := q.do(c.borrow(cad(1), day))
		if s.ok() {
			q.borrowed++
		}
		q.settle(s)
	} else if q.lingering == 0 && q.do(c.checkout(cad(1))).ok() {
		q.lingering++
		q.settle(q.must(c.checkIn()))
	}
}

// settle lets the ledger finish serving the queue, which can take several commands. It then moves the granted requests from
// q.waiting to q.served, and checks that no remaining request could be served.
func (q *queueModel) settle(s result) {
	for _, e := range slices.Concat(s.events, q.finishQueueWork()) {
		i := slices.IndexFunc(q.waiting, func(w *request) bool { return w.place.Ticket == e.Ticket })
		if e.Kind != lease.Dequeued || i < 0 {
			continue
		}
		x := q.waiting[i]
		require(e.Reason == "", "client %d lost its place in the queue: %s", x.number, e.Reason)
		q.waiting, q.served = slices.Delete(q.waiting, i, i+1), append(q.served, x)
		q.checkOrder(x, q.waiting[:i])
		q.run.Note("served from the queue", true)
	}
	for i, x := range q.waiting {
		require(!q.mustBeServed(x, q.waiting[:i]), "client %d waits although no earlier request can claim the %d free seats", x.number, q.free())
	}
}

func (q *queueModel) free() int { return q.total - q.borrowed - q.lingering - q.heldBy("") }

// heldBy returns how many seats a user has leased or booked for jobs. An empty name counts the seats of all users.
func (q *queueModel) heldBy(name string) (n int) {
	for _, x := range q.served {
		if name == "" || x.who.User == name {
			n += x.count
		}
	}
	return n
}

// possible reports whether enough seats can become free before a request's deadline. Borrowed seats never do. Lingering seats do
// only for a job's booking, because the job scheduler keeps extending the booking's deadline.
func (q *queueModel) possible(x *request) bool {
	return x.count <= q.total-q.borrowed && (x.books || x.count <= q.total-q.borrowed-q.lingering)
}

// overCap reports whether a user would exceed its cap with n more seats.
func (q *queueModel) overCap(name string, n int) bool {
	limit, capped := q.caps[name]
	return capped && q.heldBy(name)+n > limit
}

// mustBeServed reports whether a request fits even if all earlier waiters first get the seats that they may take.
func (q *queueModel) mustBeServed(x *request, earlier []*request) bool {
	if x.count > q.free() || q.overCap(x.who.User, x.count) {
		return false
	}
	seats, ofCap := x.count, x.count
	for _, w := range earlier {
		if q.possible(w) && w.who.User == x.who.User {
			ofCap += w.count
		}
		if q.possible(w) && !q.overCap(w.who.User, w.count) {
			seats += w.count
		}
	}
	return seats <= q.free() && !q.overCap(x.who.User, ofCap)
}

// checkOrder verifies that a request that was just served took no seats that an earlier waiter needs.
func (q *queueModel) checkOrder(x *request, earlier []*request) {
	claimed := 0
	for _, w := range earlier {
		_, capped := q.caps[w.who.User]
		switch {
		case !q.possible(w):
			q.run.Note("impossible waiter passed", true)
		case !capped:
			claimed += w.count
		case w.who.User == x.who.User:
			require(!q.overCap(w.who.User, w.count-x.count), "client %d passed client %d, which waits for the same cap", x.number, w.number)
		default:
			q.run.Note("capped waiter passed", true)
		}
	}
	require(claimed <= q.free(), "client %d was served, leaving %d seats for earlier requests that need %d", x.number, q.free(), claimed)
}
