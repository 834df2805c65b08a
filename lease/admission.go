package lease

import (
	"maps"
	"slices"
)

// Every request for seats goes through admit. These requests are checkouts, bookings, borrows and their renewals,
// queued requests, previews, and bookings that move to another pool. The code in checkout_plan.go works out how many
// seats a request would take from each pool. admit then decides whether the request may take those seats, and post
// (post.go) adds them to the policy's counters.

// usage describes the seats that one requested feature takes from one pool. If the feature costs license tokens or a
// suite seat, a second usage describes that payment.
type usage struct {
	pool poolSlot
	// seats is how many free seats the item takes. booked is how many of these were set aside by the request's booking.
	seats, booked int
	// reused is how many seats the item gets that are already in use, because they are shared, lingering or
	// held by the same session.
	reused int
	// group identifies the seats in use that the item will share or already holds, or is 0.
	group seatGroup
	// pays is true if the seats are license tokens or suite seats that pay for another feature. held is true if the
	// session already has the lease.
	pays, held bool
	// borrowedUntil is the date until which the session's existing lease is borrowed, or 0.
	borrowedUntil Date
}

// denial is the result of admit. Its Refusal is nil if the usage is allowed.
type denial struct {
	*Refusal
	// cap identifies the MAX rule that refuses the request for now. The value is the rule's index plus one, or 0 if no
	// MAX rule refuses the request.
	cap uint16
	// most is how many seats the request could get now, if a lack of seats is the only problem.
	most int
}

// notFree is the refusal that admit returns when a pool has too few free seats. refuseItem replaces it with a
// detailed message.
var notFree = refuse(NoSeats, "not enough seats are free")

// admit decides whether a request may take the given seats in addition to the seats chosen for its earlier items. admit
// changes no state.
func (ld *Ledger) admit(req *request, u usage, earlier []plan) denial {
	if !u.held && !req.moves {
		if r := ld.refuseFenced(ld.pools.At(u.pool).feature()); r != nil {
			return denial{Refusal: r}
		}
	}
	if req.borrow > 0 {
		if r := ld.refuseBorrow(req, u); r != nil {
			return denial{Refusal: r}
		}
	}
	if x := ld.rulesOf(u.pool); x != nil {
		if d := ld.admitByPolicy(req, x, u, earlier); d.Refusal != nil {
			return d
		}
	}
	if u.seats == 0 {
		return denial{}
	}
	seats, booked := u.seats, u.booked
	for i := range earlier {
		for _, other := range earlier[i].uses {
			if other.pool == u.pool {
				seats, booked = seats+other.seats, booked+other.booked
			}
		}
	}
	available := ld.availableWith(u.pool, req, booked)
	if seats <= available {
		return denial{}
	}
	d := denial{Refusal: ld.refuseReserved(u.pool, req.who, seats, booked, available)}
	if d.Refusal == nil {
		d.Refusal = notFree
	}
	if left := available - (seats - u.seats); left > 0 && !u.pays {
		d.most = left + u.reused
	}
	return d
}

// admitByPolicy applies the EXCLUDE, INCLUDE and MAX rules. Seats that are reserved for the principal are
// exempt from INCLUDE and MAX.
func (ld *Ledger) admitByPolicy(req *request, x *poolRules, u usage, earlier []plan) denial {
	who := req.who
	if at := x.firstRule(RuleExclude, who.is); at >= 0 {
		return denial{Refusal: refuse(Excluded, "feature %s: the policy excludes %s", x.feature, x.tenant.subjectText(at, who.Principal))}
	}
	// A booking gives only some of the job's user, host and project, so the job may still match an INCLUDE rule when it
	// starts.
	if x.notIncluded(who.is) && (req.books == nil || !x.mayExempt(who.Principal)) {
		uses := ld.usesUnder(x, u, earlier, func(y *poolRules) bool { return y.notIncluded(who.is) })
		if ld.outsideReservations(req, x, uses) > 0 {
			return denial{Refusal: ld.refuseNotIncluded(x, who, uses)}
		}
	}
	var first denial
	for _, rule := range x.rules[RuleMax] {
		if u.seats > 0 && who.is.has(x.tenant.who[rule]) {
			uses := ld.usesUnder(x, u, earlier, func(y *poolRules) bool { return slices.Contains(y.rules[RuleMax], rule) })
			d := ld.admitByCap(req, x, rule, uses)
			if d.Refusal != nil && d.Final { // waiting for another MAX limit would not help
				return d
			}
			// If the request is already waiting for one of the MAX rules, report that rule, so that the
			// request keeps its position among the rule's waiters.
			if first.Refusal == nil || d.cap != 0 && d.cap == ld.claimedCap(req) {
				first = d
			}
		}
	}
	return first
}

// usesUnder collects all seats of one feature that a request takes, for the current item and for earlier items. An
// earlier item is included only if the applies function accepts the rules of its pool.
func (ld *Ledger) usesUnder(x *poolRules, u usage, earlier []plan, applies func(*poolRules) bool) []usage {
	uses := []usage{u}
	for i := range earlier {
		for _, other := range earlier[i].uses {
			if y := ld.rulesOf(other.pool); y != nil && y.feature == x.feature && applies(y) {
				uses = append(uses, other)
			}
		}
	}
	return uses
}

func (ld *Ledger) refuseNotIncluded(x *poolRules, who matched, uses []usage) *Refusal {
	n := 0
	for _, u := range uses {
		n += u.seats + u.reused
	}
	if x.couldFill(who.is, n) == n {
		return refuse(ReservedForOthers, "feature %s: requested %s, but the policy lets %s use only reserved seats (%d free); try again later",
			x.feature, seatsText(uses[0].seats), nameOf(who.Principal), ld.ownReserved(x, who, uses[0].seats))
	}
	return refuse(NotIncluded, "feature %s: the policy limits it to certain users or hosts, and %s is not included", x.feature, nameOf(who.Principal))
}

// admitByCap applies one MAX rule. Seats in use, booked seats and earlier requests that are waiting for the
// same cap all count toward the limit.
func (ld *Ledger) admitByCap(req *request, x *poolRules, rule uint16, uses []usage) denial {
	t, limit := x.tenant, x.tenant.policy.Rules[rule].Seats
	counted := req.Booking != "" && t.capCountsBooking(rule, ld.bookerOf(req))
	for i := range uses {
		u := &uses[i]
		if u.reused = 0; counted {
			u.seats, u.booked = u.seats-u.booked, 0
		}
	}
	if ld.outsideReservations(req, x, uses) == 0 {
		return denial{}
	}
	// Reserved seats count toward the MAX limit once they are in use, so include this request's reserved
	// seats.
	n := 0
	for _, u := range uses {
		n += u.seats
	}
	if n > limit {
		r := refuse(MaxReached, "feature %s: the policy limits %s to %s, but the request is for %d", x.feature, t.subjectText(int(rule), req.who.Principal), seatsText(limit), n)
		if r.Final = len(x.reserve) == 0 || x.couldFill(req.who.is, n) < n; r.Final {
			return denial{Refusal: r}
		}
		return denial{cap: rule + 1, Refusal: r} // the request will fit once the principal's reserved seats are free
	}
	if req.books != nil && !t.capCountsBooking(rule, req.who) {
		return denial{}
	}
	share := t.capShareOf(rule, &req.who.Principal)
	held := x.underCaps[share]
	if held+n > limit {
		return denial{cap: rule + 1, Refusal: refuse(MaxReached, "feature %s: the policy limits %s to %s (%d in use or booked); try again when one is released",
			x.feature, t.subjectText(int(rule), req.who.Principal), seatsText(limit), held)}
	}
	if claimed := ld.capClaimsAhead(req, uses[0].pool, share); held+claimed+n > limit {
		return denial{cap: rule + 1, Refusal: refuse(MaxReached, "feature %s: the policy limits %s to %s (%d in use or booked, %d held for earlier requests); try again later",
			x.feature, t.subjectText(int(rule), req.who.Principal), seatsText(limit), held, claimed)}
	}
	return denial{}
}

// outsideReservations returns how many of the requested seats are not reserved for the requester. Booked and reused
// seats already count toward reservations, so the function subtracts them first to avoid counting them twice.
func (ld *Ledger) outsideReservations(req *request, x *poolRules, uses []usage) int {
	n, counted := 0, 0
	for _, u := range uses {
		n, counted = n+u.seats+u.reused, counted+u.booked+u.reused
	}
	if n == 0 || len(x.reserve) == 0 || counted == 0 && x.shortfall() == 0 {
		return n
	}
	held, added := maps.Clone(x.held), map[class]int{}
	for _, u := range uses {
		y := ld.rulesOf(u.pool)
		own := y.classOf(req.who.is)
		if y.reservations != x.reservations || own.empty() || held[own] < u.reused {
			continue
		}
		if u.booked > 0 {
			held[y.classOf(ld.bookerOf(req).is)] -= u.booked
		}
		held[own] -= u.reused
		added[own] += u.seats + u.reused
	}
	if len(added) == 0 {
		return n
	}
	before := x.shortfall()
	if counted > 0 {
		before = x.shortOf(held)
	}
	for c, seats := range added {
		held[c] += seats
	}
	return n - (before - x.shortOf(held))
}
