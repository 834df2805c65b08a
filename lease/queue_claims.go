package lease

import "slices"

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

func (b *Ledger) deadlineOfPlace(p *QueueRecord) deadline {
	if b.legacy() {
		return deadline{}
	}
	return deadline{p.Until, p.Books != ""}
}

// seatsBy returns how many seats of a pool could be free by a deadline.
func (b *Ledger) seatsBy(pool uint32, by deadline) int {
	seats, pinned := b.seatsOf(pool), b.pinned[pool]
	switch {
	case pinned == nil || by.at == 0:
		return seats
	case by.rolling:
		return max(0, seats-pinned.borrowed.After(int64(by.at)))
	}
	return max(0, seats-pinned.all.After(int64(by.at)))
}

// claimCounts reports whether later requests must leave free seats of a pool for the given waiter.
func (b *Ledger) claimCounts(pool uint32, x *claim) bool { return !x.aside && b.inReach(pool, x) }

func (b *Ledger) inReach(pool uint32, x *claim) bool {
	return b.pinned[pool] == nil || x.by.at == 0 || x.need <= b.seatsBy(pool, x.by)
}

// decideClaims updates a queue entry after a failed attempt to serve it. It records which item is blocked, and whether
// the entry waits for free seats or for a MAX limit.
func (b *Ledger) decideClaims(p *QueueRecord, req *request, why waitReason) {
	by := b.deadlineOfPlace(p)
	servable := b.everServable(req, by) && !b.waitsInsideBooking(req)
	p.Short, p.Aside, p.Cap = why.item, !servable || !queueHelps(why.Refusal), 0
	if servable && why.cap != 0 && b.capInReach(req, req.Items[why.item], why.cap-1, by) {
		p.Cap = why.cap
	}
}

// claimsLess reports whether a change to a queue entry may unblock other requests.
func (b *Ledger) claimsLess(old, p *QueueRecord) bool {
	return p.Aside && !old.Aside || old.Cap != 0 && p.Cap != old.Cap || !b.legacy() && p.Until < old.Until && len(b.pinned) > 0
}

// waitsInsideBooking reports whether the request's booking is large enough for all requested items. If so, the request
// only has to wait until its job releases other leases, such as those of a killed job step.
func (b *Ledger) waitsInsideBooking(req *request) bool {
	slot, _ := b.bookingOf(req)
	if slot == 0 || b.legacy() {
		return false
	}
	return !slices.ContainsFunc(req.Items, func(it Item) bool {
		return b.heldBy(req.row, it) == 0 && !slices.ContainsFunc(b.bookingAt(slot).Lines, func(l BookedLine) bool {
			for pool, need := range b.claimsOf(req.Tenant, it, false) { // the feature, or the license tokens that pay for it
				if pool == l.Pool && need <= l.Item.Count {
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
func (b *Ledger) everServable(req *request, by deadline) bool {
	least := map[string]int{} // the fewest seats of each feature that the request could need
	for _, it := range req.Items {
		if b.heldBy(req.row, it) != 0 {
			continue
		}
		pools, _ := b.poolsThatServe(req.Tenant, it, req.books != nil)
		of, tokens, ways := "", 0, 0
		for _, i := range pools {
			cost, ok := b.price(i, req.who, it, by)
			if !ok {
				continue
			}
			if paidIn := b.pools.At(i).Draw.Of; ways == 0 {
				of, tokens = paidIn, cost
			} else if tokens = min(tokens, cost); of != paidIn {
				tokens = 0
			}
			ways++
		}
		if ways == 0 {
			return false
		}
		least[it.Feature] += it.Count
		least[of] += tokens
	}
	for name, n := range least {
		if name != "" && n > b.mostFor(req.who, by, b.serving(featureKey{req.Tenant, name})...) {
			return false
		}
	}
	return true
}

// price returns how many license tokens an item costs in a pool. The cost of a suite component is 0, because one suite
// seat pays for all components. The second result is false if the client cannot possibly get the item by the deadline.
func (b *Ledger) price(pool uint32, who matched, it Item, by deadline) (tokens int, ok bool) {
	p, n := b.pools.At(pool), it.Count
	if n > min(b.largestCheckout(pool), b.mostFor(who, by, pool)) {
		return 0, false
	}
	if p.Draw.Of == "" {
		return 0, true
	}
	cost := p.Draw.cost(n)
	ok = slices.ContainsFunc(b.acceptedPayers(p, it.Accept), func(i uint32) bool { return cost <= b.mostFor(who, by, i) })
	if p.Draw.Suite {
		cost = 0
	}
	return cost, ok
}

// claimsAhead returns how many seats of a pool a request must leave for earlier waiters. It also returns the number of
// those waiters.
func (b *Ledger) claimsAhead(pool uint32, req *request) (seats, places int) {
	if b.legacy() {
		return b.claimsAheadV4(pool, req)
	}
	b.updateClaims()
	l := b.queue.waitlists[pool]
	if l == nil || req.moves {
		return 0, 0
	}
	own, stalls := b.turnOf(req), b.stalledBy(req.slot)
	for i := range l.claims {
		x := &l.claims[i]
		if compareClaims(*x, own) >= 0 {
			break
		}
		if !b.claimCounts(pool, x) {
			continue
		}
		if b.stalled(x, stalls) { // overtaking this waiter means overtaking all later waiters too
			break
		}
		seats, places = seats+x.need, places+1
	}
	return seats, places
}

// turnOf returns the request's position in the queue. For a request that is not queued, turnOf returns the position
// that a new entry would get.
func (b *Ledger) turnOf(req *request) claim {
	if place := b.placeFor(req.slot, req); place != 0 && !b.placeAt(place).Cancelled {
		return claim{priority: b.placeAt(place).Priority, ticket: b.placeAt(place).Ticket}
	}
	return claim{priority: b.priority(req.Tenant, req.who), ticket: b.Places + 1}
}

// stalledBy finds the waiters that could deadlock with a session. It looks at each pool where the session holds seats.
// For each of these pools, it returns the first waiter that needs seats from this session or from another waiting
// session.
func (b *Ledger) stalledBy(session uint32) (stalls map[uint32]claim) {
	for pool, held := range b.holdingsOf(session) {
		l := b.queue.waitlists[pool]
		if l == nil {
			continue
		}
		unavailable := b.stuckSeats(pool, session, held) + b.keptByReservations(pool)
		for i := range l.claims {
			if x := &l.claims[i]; b.claimCounts(pool, x) && x.need > b.seatsBy(pool, x.by)-unavailable {
				if stalls == nil {
					stalls = map[uint32]claim{}
				}
				stalls[pool] = *x
				break
			}
		}
	}
	return stalls
}

// stuckSeats returns how many seats of a pool are held by waiting sessions, counting the given session as waiting. The
// last argument is the number of seats that the given session holds.
func (b *Ledger) stuckSeats(pool, session uint32, held int) int {
	return b.queue.heldByWaiters[pool] - b.queue.holdings[session][pool] + held
}

// stalled reports whether stalledBy found that a waiter could deadlock, or that an earlier waiter for the same pool
// could.
func (b *Ledger) stalled(x *claim, stalls map[uint32]claim) bool {
	return len(stalls) > 0 && slices.ContainsFunc(b.queue.poolsOf[x.place], func(pool uint32) bool {
		first, found := stalls[pool]
		return found && compareClaims(*x, first) >= 0
	})
}

// holdingsOf returns, for each pool, how many seats a session would free by checking in all of its leases.
func (b *Ledger) holdingsOf(session uint32) (held map[uint32]int) {
	if session == 0 || b.sessions.At(session).Leases == 0 {
		return nil
	}
	held = map[uint32]int{}
	b.eachLeaseOf(b.sessions.At(session), func(slot uint32, l *leaseRow) {
		if p := b.pinAt(slot); p != nil && p.Kind != PinOffered {
			return
		}
		held[b.poolAt(slot)] += int(l.Count)
		switch payer := b.payerOf(l.Group); {
		case payer == 0:
		case b.pools.At(payer).Suite:
			held[payer] = max(held[payer], b.costOf(slot))
		default:
			held[payer] += b.costOf(slot)
		}
	})
	return held
}

// countHoldings updates heldByWaiters after the leases or queue entries of a session have changed.
func (b *Ledger) countHoldings(session uint32) {
	q := &b.queue
	for pool, n := range q.holdings[session] {
		if q.heldByWaiters[pool] -= n; q.heldByWaiters[pool] == 0 {
			delete(q.heldByWaiters, pool)
		}
	}
	delete(q.holdings, session)
	if b.legacy() || !slices.ContainsFunc(q.of[session], func(place uint32) bool { return !b.placeAt(place).Cancelled }) {
		return
	}
	if held := b.holdingsOf(session); len(held) > 0 {
		q.holdings[session] = held
		for pool, n := range held {
			q.heldByWaiters[pool] += n
		}
	}
}
