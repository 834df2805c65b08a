package lease

import "slices"

// Requests that wait for the same MAX limit (cap) are served first in, first out. A request may use only the part of
// the limit that earlier waiters do not need.

// capKey identifies the seats of one feature that a MAX rule counts together, such as the seats of one user.
type capKey struct {
	featureKey
	capShare
}

// capped reports whether a MAX rule applies to a pool.
func (b *Ledger) capped(pool uint32, rule uint16) bool {
	x := b.rulesOf(pool)
	return x != nil && slices.Contains(x.rules[RuleMax], rule)
}

// claimCap adds a queue entry to the waiters for its MAX rule, if that rule applies to the
// pool.
func (b *Ledger) claimCap(p *QueueRecord, pool uint32, x *claim) {
	if p.Cap == 0 || !b.capped(pool, p.Cap-1) {
		return
	}
	who := b.principalOf(p.Session)
	key := capKey{b.pools.At(pool).feature(), b.rulesOf(pool).tenant.capShareOf(p.Cap-1, &who)}
	if claimed, found := b.queue.capOf[x.place]; found {
		x.capped = claimed == key
		return
	}
	x.capped, b.queue.capOf[x.place] = true, key
	at, _ := slices.BinarySearchFunc(b.queue.capWaiters[key], *x, compareClaims)
	b.queue.capWaiters[key] = slices.Insert(b.queue.capWaiters[key], at, *x)
}

// unclaimCap removes a queue entry from the list of requests that wait for a MAX limit. If mark is true, unclaimCap
// also schedules a retry of the next request on that list.
func (b *Ledger) unclaimCap(place uint32, mark bool) {
	key, found := b.queue.capOf[place]
	if !found {
		return
	}
	delete(b.queue.capOf, place)
	rest := slices.DeleteFunc(b.queue.capWaiters[key], func(x claim) bool { return x.place == place })
	if b.queue.capWaiters[key] = rest; len(rest) == 0 {
		delete(b.queue.capWaiters, key)
	} else if mark {
		b.markWaitlistsOf(rest[0].place)
	}
}

func (b *Ledger) claimedCap(req *request) uint16 {
	if place := b.placeFor(req.slot, req); place != 0 {
		return b.placeAt(place).Cap
	}
	return 0
}

// capClaimsAhead returns how many of the seats that a MAX rule allows are needed by earlier waiters. To avoid a
// deadlock, a session may overtake a waiter that needs the seats that this session holds.
func (b *Ledger) capClaimsAhead(req *request, pool uint32, share capShare) (seats int) {
	b.updateClaims()
	feature := b.pools.At(pool).feature()
	waiters := b.queue.capWaiters[capKey{feature, share}]
	if len(waiters) == 0 || req.moves {
		return 0
	}
	own, room := b.turnOf(req), b.rulesOf(pool).tenant.policy.Rules[share.rule].Seats
	holds := false
	for i, held := range b.holdingsOf(req.slot) {
		if b.pools.At(i).feature() == feature && b.capped(i, share.rule) {
			holds, room = true, room-b.stuckSeats(i, req.slot, held)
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

// reviewCaps runs after seats of a pool were granted or booked. The new seats count toward MAX limits, so some waiting
// requests may now exceed a limit. reviewCaps schedules a retry of those requests, after which they stop blocking free
// seats. The "served" callback identifies the request that just got the seats, so that reviewCaps can skip it.
func (b *Ledger) reviewCaps(pool uint32, who matched, served func(*QueueRecord) bool) {
	x := b.rulesOf(pool)
	if b.queue.n == 0 || x == nil || b.legacy() {
		return
	}
	feature := b.pools.At(pool).feature()
	for _, rule := range x.rules[RuleMax] {
		if !who.is.has(x.tenant.who[rule]) {
			continue
		}
		share := x.tenant.capShareOf(rule, &who.Principal)
		room := x.tenant.policy.Rules[rule].Seats - x.underCaps[share]
		for _, c := range b.queue.capWaiters[capKey{feature, share}] {
			room -= c.need
		}
		exceeds := func(c claim) bool {
			if c.aside || c.need <= room {
				return false
			}
			p := b.placeAt(c.place)
			return x.tenant.countsUnder(share, b.principalOf(p.Session)) && !served(p)
		}
		for _, i := range b.poolsByFeature[feature] {
			if l := b.queue.waitlists[i]; l != nil && b.capped(i, rule) && slices.ContainsFunc(l.claims, exceeds) {
				b.markForReviewOf(i)
			}
		}
	}
}

// countsUnder reports whether a MAX rule counts a client's seats in the given counter.
func (t *tenantRules) countsUnder(share capShare, who Principal) bool {
	// Matching every waiter against the policy is slow, so compare the user names first.
	if r := &t.policy.Rules[share.rule]; r.Who.Type == SubjectUser && !isPattern(r.Who.Name) &&
		t.policy.foldFor(r.Vendor, r.Who.Name) != t.policy.foldFor(r.Vendor, who.User) {
		return false
	}
	return t.capShareOf(share.rule, &who) == share && t.match.of(who).has(t.who[share.rule])
}

// capMayAdmit reports whether a queue entry that a MAX limit has blocked is worth retrying now.
func (b *Ledger) capMayAdmit(pool uint32, x *claim) bool {
	key, rules := b.queue.capOf[x.place], b.rulesOf(pool)
	if rules.underCaps[key.capShare] >= rules.tenant.policy.Rules[key.rule].Seats && b.pinned[pool] == nil {
		return false
	}
	return b.queue.capWaiters[key][0].place == x.place || b.queue.holdings[b.placeAt(x.place).Session] != nil
}

// capInReach reports whether an item could be granted by a deadline without exceeding a MAX limit. It assumes that all
// seats are released in time, except those that are borrowed or lingering past the deadline.
func (b *Ledger) capInReach(req *request, it Item, rule uint16, by deadline) bool {
	for pool, need := range b.claimsOf(req.Tenant, it, req.books != nil) {
		if !b.capped(pool, rule) {
			continue
		}
		t := b.rulesOf(pool).tenant
		share, room := t.capShareOf(rule, &req.who.Principal), t.policy.Rules[rule].Seats
		for _, i := range b.poolsByFeature[b.pools.At(pool).feature()] {
			if b.capped(i, rule) {
				room -= b.pinnedUnderCap(i, share, by)
			}
		}
		return need <= room || room == t.policy.Rules[rule].Seats
	}
	return false
}

// pinnedUnderCap counts the seats of a pool that must stay in use past a deadline. Only seats that count toward the
// given MAX limit are included.
func (b *Ledger) pinnedUnderCap(pool uint32, share capShare, by deadline) (seats int) {
	if b.seatsBy(pool, by) == b.seatsOf(pool) {
		return 0
	}
	x, endOf := b.rulesOf(pool), fixedEnd
	if by.rolling {
		endOf = borrowedEnd
	}
	for g := range b.pinned[pool].groups {
		charge := uint32(g)
		if g.draw() != 0 {
			charge = b.draws.At(g.draw()).Charges[0]
		}
		if who := b.holderOfCharge(x, charge, matched{}); who.is.has(x.tenant.who[share.rule]) && x.tenant.capShareOf(share.rule, &who.Principal) == share {
			seats += seatsAfter(b.pinnedSteps(g, endOf), int64(by.at))
		}
	}
	return seats
}
