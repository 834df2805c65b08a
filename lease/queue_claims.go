package lease

import (
	"maps"
	"slices"
	"unique"
)

// This file decides when a request may overtake an earlier waiter in the queue. Free seats should stay idle only for
// an earlier waiter that can still be served. A request may therefore overtake a waiter in these cases:
//
//   - The waiter cannot be served before its deadline, because too many seats are borrowed or lingering.
//   - The waiter is blocked by a MAX rule, so it waits for room under that rule instead of for free seats.
//   - The waiter needs seats that the requesting session holds, so the two would wait for each other.

// deadline is the time when a waiting request gives up. A zero deadline means that the request can wait even for
// borrowed and lingering seats.
type deadline struct {
	at Time
	// The rolling flag is true for a waiting booking, because the job scheduler keeps extending the booking's
	// deadline. A booking can therefore wait for lingering seats, but not for borrowed seats.
	rolling bool
}

func (ld *Ledger) deadlineOfEntry(p *QueueRecord) deadline {
	if !ld.applies(waitersCanBeOvertaken) {
		return deadline{}
	}
	return deadline{p.Until, p.Books != ""}
}

// seatsBy returns how many seats of a pool could be free by a deadline.
func (ld *Ledger) seatsBy(pool poolSlot, by deadline) int {
	seats := ld.seatsOf(pool)
	if pinned := ld.pinned.seatsPast(pool, by); pinned > 0 {
		return max(0, seats-pinned)
	}
	return seats
}

// inReach reports whether enough seats of a pool could be free by a waiter's deadline.
func (ld *Ledger) inReach(pool poolSlot, x *claim) bool {
	return !ld.pinned.has(pool) || x.by.at == 0 || x.need <= ld.seatsBy(pool, x.by)
}

// claimedSeats returns how many of a pool's free seats all waiters together keep from new requests.
func (ld *Ledger) claimedSeats(pool poolSlot, free int, scan *claimScan) (seats int) {
	if free <= 0 {
		return 0
	}
	ld.eachClaim(pool, endOfQueue, scan, func(x claim) bool {
		seats += x.need
		return seats < free
	})
	return min(seats, free)
}

// decideClaims updates a queue entry after a failed attempt to serve it. It records which item is blocked, and whether
// the entry waits for free seats or for a MAX limit.
func (ld *Ledger) decideClaims(p *QueueRecord, req *request, why waitReason) {
	by := ld.deadlineOfEntry(p)
	servable := ld.everServable(req, by) && !ld.waitsInsideBooking(req)
	p.Short = why.item
	p.Aside = !servable || !queueHelps(why.Refusal)
	p.Cap = 0
	if servable && why.cap != 0 && ld.capInReach(req, req.Items[why.item], why.cap-1, by) {
		p.Cap = why.cap
	}
}

// unblocksWaiter reports whether a waiter ahead of a request would claim free seats again if it were tried now. For
// example, the reclaimed leases may have filled its MAX limit. Waiters are tried only after the command, so the request's
// plan has left no seats for that waiter.
func (ld *Ledger) unblocksWaiter(req *request, pools []poolSlot) bool {
	if !ld.applies(reclaimsServeWaitersFirst) || ld.queue.empty() {
		return false
	}
	limit := ld.queueWorkLimit(ld.queue.tenants[req.Tenant])
	work := 0
	defer func() { ld.entryWork.spent += work }()
	seen := map[*waitlist]bool{}
	for _, pool := range pools {
		l := ld.queue.waitlistOf(ld.pools.At(pool).feature())
		if l == nil || seen[l] {
			continue
		}
		seen[l] = true
		for _, x := range l.wants[:l.before(ld.turnOf(req))] {
			if !x.aside || work >= limit {
				continue
			}
			claims, cost := ld.wouldClaim(x.entry)
			if claims {
				return true
			}
			work += cost
		}
	}
	return false
}

// wouldClaim reports whether a waiter would be served, or would claim free seats, if it were tried now. It also returns the
// work that this took.
func (ld *Ledger) wouldClaim(slot entrySlot) (claims bool, work int) {
	p := *ld.entryAt(slot)
	if p.Cancelled || ld.entryDue(slot) <= ld.Now() {
		return false, 1
	}
	req := ld.requestOf(slot)
	plans, refusal := ld.planCheckout(&req, nil)
	p.Aside = false
	if refusal != nil {
		_, why := ld.whyWaits(&req, plans, refusal)
		ld.decideClaims(&p, &req, why)
	}
	return !p.Aside, workOfRequest + req.scan.work
}

// claimsLess reports whether a change to a queue entry may unblock other requests.
func claimsLess(old, p *QueueRecord) bool {
	stepsAside := p.Aside && !old.Aside
	leavesCap := old.Cap != 0 && p.Cap != old.Cap
	return stepsAside || leavesCap
}

// waitsInsideBooking reports whether the request's booking is large enough for all requested items. If so, the request
// only has to wait until its job releases other leases, such as those of a killed job step.
func (ld *Ledger) waitsInsideBooking(req *request) bool {
	slot, _ := ld.bookingOf(req)
	if slot == 0 || !ld.applies(jobsWaitInsideBookings) {
		return false
	}
	return !slices.ContainsFunc(req.Items, func(it Item) bool {
		return ld.heldBy(req.row, it) == 0 && !slices.ContainsFunc(ld.bookingAt(slot).Lines, func(l BookedLine) bool {
			for pool, need := range ld.needsOf(req.Tenant, it, false) { // the feature, or the license tokens that pay for it
				if pool == l.pool() && need <= l.Item.Count {
					return true
				}
			}
			return false
		})
	})
}

// everServable reports whether a request could get all of its items by its deadline. It assumes that all seats are
// released in time, except those that are borrowed or lingering past the deadline. A request that can never be served
// must not block free seats.
func (ld *Ledger) everServable(req *request, by deadline) bool {
	probe := req.asProbe()
	defer func() { req.scan.work += probe.scan.work }()
	least := map[string]int{} // the fewest seats of each feature that the request could need
	for _, it := range req.Items {
		if ld.heldBy(req.row, it) != 0 {
			continue
		}
		pools, _ := ld.poolsThatServe(req.Tenant, it, req.books != nil)
		of := ""
		tokens := 0
		ways := 0
		for _, i := range pools {
			cost, ok := ld.tokenCost(i, &probe, it, by)
			if !ok {
				continue
			}
			if paidIn := ld.pools.At(i).Draw.Of; ways == 0 {
				of = paidIn
				tokens = cost
			} else if paidIn == of {
				tokens = min(tokens, cost)
			} else {
				tokens = 0
			}
			ways++
			if tokens == 0 {
				break
			}
		}
		if ways == 0 {
			return false
		}
		least[it.Feature] += it.Count
		least[of] += tokens
	}
	for name, n := range least {
		if name != "" && n > ld.mostFor(&probe, 1, by, ld.serving(featureKey{req.Tenant, name})...) {
			return false
		}
	}
	return true
}

// tokenCost returns how many license tokens an item costs in a pool. The cost of a suite component is 0, because one suite
// seat pays for all components. The second result is false if the client cannot possibly get the item by the deadline.
func (ld *Ledger) tokenCost(pool poolSlot, probe *request, it Item, by deadline) (tokens int, ok bool) {
	p := ld.pools.At(pool)
	n := it.Count
	if n > min(ld.largestCheckout(pool), ld.mostFor(probe, n, by, pool)) {
		return 0, false
	}
	if p.Draw.Of == "" {
		return 0, true
	}
	cost := p.Draw.cost(n)
	ok = slices.ContainsFunc(ld.acceptedPayers(p, it.Accept), func(i poolSlot) bool { return cost <= ld.mostFor(probe, cost, by, i) })
	if p.Draw.Suite {
		cost = 0
	}
	return cost, ok
}

// claimQuery holds the arguments of claimsAhead, and claimCount holds its results.
type (
	claimQuery struct {
		pool   poolSlot
		enough int
	}
	claimCount struct{ seats, entries int }
)

// claimsAhead returns how many seats of a pool a request must leave for earlier waiters. It also returns the number of
// those waiters. It may stop counting once it has found enough seats.
func (ld *Ledger) claimsAhead(pool poolSlot, req *request, enough int) (seats, entries int) {
	if !ld.applies(waitersCanBeOvertaken) {
		return ld.claimsAheadV4(pool, req)
	}
	ld.updateClaims()
	if ld.queue.empty() || req.moves {
		return 0, 0
	}
	scan := &req.scan
	if n, known := scan.ahead[claimQuery{pool, enough}]; known {
		return n.seats, n.entries
	}
	ld.eachClaim(pool, ld.turnOf(req), scan, func(x claim) bool {
		if ld.stalledBy(req)[x.entry] { // overtaking this waiter means overtaking all later waiters too
			return false
		}
		seats += x.need
		entries++
		return seats < enough
	})
	if len(ld.poolIndex.paidFrom(ld.pools.At(pool).feature())) > 0 { // each pool that it pays for asks again
		if scan.ahead == nil {
			scan.ahead = map[claimQuery]claimCount{}
		}
		scan.ahead[claimQuery{pool, enough}] = claimCount{seats, entries}
	}
	return seats, entries
}

// turnOf returns the request's position in the queue. For a request that is not queued, turnOf returns the position
// that a new entry would get.
func (ld *Ledger) turnOf(req *request) claim {
	if entry := ld.entryFor(req.slot, req); entry != 0 && !ld.entryAt(entry).Cancelled {
		return claim{priority: ld.entryAt(entry).Priority, ticket: ld.entryAt(entry).Ticket}
	}
	return claim{priority: ld.priorityOf(req), ticket: ld.Places + 1}
}

// priorityOf returns the priority with which a request would join the queue. A job gets requeued seats back with the priority of
// its booking.
func (ld *Ledger) priorityOf(req *request) int {
	who := req.who
	if req.job != nil { // planForJob replaces req.who while it tries the booked seats
		who = req.job.reported
	}
	if slot, _ := ld.bookingOf(req); slot != 0 && ld.returns(req) {
		who = ld.bookerOf(req)
	}
	return ld.priority(req.Tenant, who)
}

// stalledBy returns the waiters that could deadlock with a request's session. In each pool where the session holds seats,
// these are the first waiter that needs seats from this session or from another waiting session, and all waiters behind
// it.
func (ld *Ledger) stalledBy(req *request) map[entrySlot]bool {
	scan := &req.scan
	if scan.stalled != nil || req.row == nil || req.row.Leases == 0 {
		return scan.stalled
	}
	scan.stalled = map[entrySlot]bool{}
	holdings := ld.holdingsOf(req.slot)
	for _, pool := range slices.Sorted(maps.Keys(holdings)) {
		unavailable := ld.stuckSeats(pool, req.slot, holdings[pool]) + ld.keptByReservations(pool)
		var first claim
		ld.eachClaim(pool, ld.turnOf(req), scan, func(x claim) bool {
			if x.need > ld.seatsBy(pool, x.by)-unavailable {
				first = x
			}
			return first.entry == 0
		})
		if first.entry != 0 {
			ld.waitlists.addWaitersFrom(ld, scan.stalled, pool, first)
		}
	}
	return scan.stalled
}

// addWaitersFrom adds the waiters that a pool fits to a set, from a position in the queue on.
func (featureWaitlists) addWaitersFrom(ld *Ledger, set map[entrySlot]bool, pool poolSlot, from claim) {
	if l := ld.queue.waitlistOf(ld.pools.At(pool).feature()); l != nil {
		for _, x := range l.wants[l.before(from):] {
			if ld.mayDrawOn(pool, x.demand.Value()) {
				set[x.entry] = true
			}
		}
	}
}

// stuckSeats returns how many seats of a pool are held by waiting sessions, counting the given session as waiting. The
// last argument is the number of seats that the given session holds.
func (ld *Ledger) stuckSeats(pool poolSlot, session sessionSlot, held int) int {
	return ld.queue.heldByWaiters[pool] - ld.queue.holdings[session][pool] + held
}

// holdingsOf returns, for each pool, how many seats a session would free by checking in all of its leases.
func (ld *Ledger) holdingsOf(session sessionSlot) (held map[poolSlot]int) {
	if session == 0 || ld.sessions.At(session).Leases == 0 {
		return nil
	}
	held = map[poolSlot]int{}
	ld.eachLeaseOf(ld.sessions.At(session), func(slot leaseSlot, l *leaseRow) {
		if p := ld.pinAt(slot); p != nil && p.Kind != PinOffered {
			return
		}
		held[ld.poolAt(slot)] += int(l.Count)
		switch payer := ld.payerOf(l.Charge); {
		case payer == 0:
		case ld.pools.At(payer).Suite:
			held[payer] = max(held[payer], ld.costOf(slot))
		default:
			held[payer] += ld.costOf(slot)
		}
	})
	return held
}

// countHoldings updates the queue after the leases or queue entries of a session have changed.
func (featureWaitlists) countHoldings(ld *Ledger, session sessionSlot) {
	before := ld.queue.holdings[session]
	ld.recountHoldings(session)
	if held := ld.queue.holdings[session]; !maps.Equal(before, held) {
		ld.setHolder(session, held)
	}
}

// recountHoldings updates a session's part of heldByWaiters.
func (ld *Ledger) recountHoldings(session sessionSlot) {
	q := &ld.queue
	for pool, n := range q.holdings[session] {
		q.heldByWaiters[pool] -= n
		if q.heldByWaiters[pool] == 0 {
			delete(q.heldByWaiters, pool)
		}
	}
	delete(q.holdings, session)
	waits := func(entry entrySlot) bool { return !ld.entryAt(entry).Cancelled }
	if !slices.ContainsFunc(q.ofSession[session], waits) {
		return
	}
	if held := ld.holdingsOf(session); len(held) > 0 {
		q.holdings[session] = held
		for pool, n := range held {
			q.heldByWaiters[pool] += n
		}
	}
}

// Requests that wait for the same MAX limit (cap) are served first in, first out. A request may use only the part of
// the limit that earlier waiters do not need.

// capKey identifies the seats of one feature that a MAX rule counts together, such as the seats of one user.
type capKey struct {
	featureKey
	capShare
}

// claimCap adds a waiter to the list of those that wait for its MAX rule, or moves it there.
func (ld *Ledger) claimCap(w *waiter) {
	ld.unclaimCap(w.entry, false)
	p := ld.entryAt(w.entry)
	if p.Cap == 0 || ld.heldBy(ld.sessions.At(p.session()), p.Items[p.Short]) != 0 {
		return
	}
	for pool, need := range ld.needsOf(w.queue.tenant, p.Items[p.Short], p.Books != "") {
		if rules := ld.rulesOf(pool); rules.hasCap(p.Cap - 1) {
			who := ld.principalOf(p.session())
			x := w.claim
			x.need = need
			ld.queue.addCapWaiter(capKey{ld.pools.At(pool).feature(), rules.capShareOf(p.Cap-1, &who)}, x)
			return
		}
	}
}

func (q *queueIndex) addCapWaiter(key capKey, x claim) {
	q.capOf[x.entry] = key
	at, _ := slices.BinarySearchFunc(q.capWaiters[key], x, compareClaims)
	q.capWaiters[key] = slices.Insert(q.capWaiters[key], at, x)
}

// unclaimCap removes a queue entry from the list of requests that wait for a MAX limit. If mark is true, unclaimCap
// also schedules a retry of the next request on that list.
func (ld *Ledger) unclaimCap(entry entrySlot, mark bool) {
	key, found := ld.queue.capOf[entry]
	if !found {
		return
	}
	delete(ld.queue.capOf, entry)
	rest := slices.DeleteFunc(ld.queue.capWaiters[key], func(x claim) bool { return x.entry == entry })
	ld.queue.capWaiters[key] = rest
	if len(rest) == 0 {
		delete(ld.queue.capWaiters, key)
	} else if mark {
		ld.waitlists.markListsOf(ld, rest[0].entry)
	}
}

func (ld *Ledger) claimedCap(req *request) uint16 {
	if entry := ld.entryFor(req.slot, req); entry != 0 {
		return ld.entryAt(entry).Cap
	}
	return 0
}

// capClaimsAhead returns how many of the seats that a MAX rule allows are needed by earlier waiters. To avoid a
// deadlock, a session may overtake a waiter that needs the seats that this session holds.
func (ld *Ledger) capClaimsAhead(req *request, pool poolSlot, share capShare) (seats int) {
	ld.updateClaims()
	feature := ld.pools.At(pool).feature()
	waiters := ld.queue.capWaiters[capKey{feature, share}]
	if len(waiters) == 0 || req.moves {
		return 0
	}
	own := ld.turnOf(req)
	room := ld.rulesOf(pool).capLimit(share.rule)
	holds := false
	for i, held := range ld.holdingsOf(req.slot) {
		if ld.pools.At(i).feature() == feature && ld.rulesOf(i).hasCap(share.rule) {
			holds = true
			room -= ld.stuckSeats(i, req.slot, held)
		}
	}
	for _, x := range waiters {
		if compareClaims(x, own) >= 0 || holds && x.need > room {
			break
		}
		seats += x.need
	}
	return seats
}

// recipient identifies the request that has just got seats: an item of a session, or a booking.
type recipient struct {
	session sessionSlot
	item    Item
	booking string
}

func (r *recipient) owns(p *QueueRecord) bool {
	if r.booking != "" {
		return p.Books == r.booking
	}
	return p.session() == r.session && slices.Contains(p.Items, r.item)
}

// capRemainder is the part of a MAX limit that is neither in use nor claimed, after a recipient has got seats.
type capRemainder struct {
	rules  *poolRules
	share  capShare
	room   int
	served recipient
}

// exceededBy reports whether another waiter than the recipient claims more seats under the limit than remain.
func (r *capRemainder) exceededBy(ld *Ledger, c claim) bool {
	if c.aside || c.need <= r.room {
		return false
	}
	p := ld.entryAt(c.entry)
	return r.rules.countsUnder(r.share, ld.principalOf(p.session())) && !r.served.owns(p)
}

// reviewCaps runs after seats of a pool were granted or booked. The new seats count toward MAX limits, so some waiting
// requests may now exceed a limit. reviewCaps schedules a retry of those requests, after which they stop blocking free
// seats.
func (ld *Ledger) reviewCaps(pool poolSlot, who matched, served recipient) {
	x := ld.rulesOf(pool)
	if ld.queue.empty() || x == nil {
		return
	}
	feature := ld.pools.At(pool).feature()
	for share := range x.capsOf(who) {
		room := x.capRoom(share)
		for _, c := range ld.queue.capWaiters[capKey{feature, share}] {
			room -= c.need
		}
		ld.waitlists.reviewCap(ld, pool, capRemainder{x, share, room, served})
	}
}

// reviewCap reviews the waiters for a pool's feature that exceed a MAX limit.
func (featureWaitlists) reviewCap(ld *Ledger, pool poolSlot, limit capRemainder) {
	l := ld.queue.waitlistOf(ld.pools.At(pool).feature())
	if l == nil {
		return
	}
	var last unique.Handle[demand]
	most := 0
	for _, x := range l.wants {
		if x.aside {
			continue
		}
		if x.demand != last {
			last = x.demand
			most = ld.mostNeeded(l, last.Value())
		}
		c := x.claim
		c.need = most
		if limit.exceededBy(ld, c) {
			ld.markWaiter(x.waiter, true)
		}
	}
}

// mostNeeded returns an upper bound on the seats of a waitlist's feature that an item needs.
func (ld *Ledger) mostNeeded(l *waitlist, d demand) (most int) {
	if d.Feature == l.feature {
		return d.Count
	}
	for _, i := range ld.poolIndex.ofFeature(featureKey{l.queue.tenant, d.Feature}) {
		if draw := ld.pools.At(i).Draw; draw.Of == l.feature {
			most = max(most, draw.cost(d.Count))
		}
	}
	return most
}

// capInReach reports whether an item could be granted by a deadline without exceeding a MAX limit. It assumes that all
// seats are released in time, except those that are borrowed or lingering past the deadline.
func (ld *Ledger) capInReach(req *request, it Item, rule uint16, by deadline) bool {
	for pool, need := range ld.needsOf(req.Tenant, it, req.books != nil) {
		if !ld.rulesOf(pool).hasCap(rule) {
			continue
		}
		x := ld.rulesOf(pool)
		share := x.capShareOf(rule, &req.who.Principal)
		room := x.capLimit(rule)
		for _, i := range ld.poolIndex.ofFeature(ld.pools.At(pool).feature()) {
			if ld.rulesOf(i).hasCap(rule) {
				room -= ld.pinnedUnderCap(i, share, by)
			}
		}
		return need <= room || room == x.capLimit(rule)
	}
	return false
}

// pinnedUnderCap counts the seats of a pool that must stay in use past a deadline. Only seats that count toward the
// given MAX limit are included.
func (ld *Ledger) pinnedUnderCap(pool poolSlot, share capShare, by deadline) (seats int) {
	if ld.seatsBy(pool, by) == ld.seatsOf(pool) {
		return 0
	}
	x := ld.rulesOf(pool)
	endOf := fixedEnd
	if by.rolling {
		endOf = borrowedEnd
	}
	for g := range ld.pinned.groupsIn(pool) {
		charge := g.charge()
		if g.draw() != 0 {
			charge = ld.draws.At(g.draw()).Charges[0]
		}
		if who := ld.holderOf(ld.members(charge)[0]); x.countsUnder(share, who) {
			seats += seatsAfter(ld.pinnedSteps(g, endOf), int64(by.at))
		}
	}
	return seats
}
