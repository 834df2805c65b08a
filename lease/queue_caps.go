package lease

import "slices"

// Requests that wait for the same MAX limit (cap) are served first in, first out. A request may use only the part of
// the limit that earlier waiters do not need.

// capKey identifies the seats of one feature that a MAX rule counts together, such as the seats of one user.
type capKey struct {
	featureKey
	capShare
}

// claimCap adds a queue entry to the waiters for its MAX rule, if that rule applies to the
// pool.
func (ld *Ledger) claimCap(p *QueueRecord, pool poolSlot, x *claim) {
	if p.Cap == 0 || !ld.rulesOf(pool).hasCap(p.Cap-1) {
		return
	}
	who := ld.principalOf(p.session())
	key := capKey{ld.pools.At(pool).feature(), ld.rulesOf(pool).capShareOf(p.Cap-1, &who)}
	if claimed, found := ld.queue.capOf[x.entry]; found {
		x.capped = claimed == key
		return
	}
	x.capped, ld.queue.capOf[x.entry] = true, key
	at, _ := slices.BinarySearchFunc(ld.queue.capWaiters[key], *x, compareClaims)
	ld.queue.capWaiters[key] = slices.Insert(ld.queue.capWaiters[key], at, *x)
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
	if ld.queue.capWaiters[key] = rest; len(rest) == 0 {
		delete(ld.queue.capWaiters, key)
	} else if mark {
		ld.markWaitlistsOf(rest[0].entry)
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
	own, room := ld.turnOf(req), ld.rulesOf(pool).capLimit(share.rule)
	holds := false
	for i, held := range ld.holdingsOf(req.slot) {
		if ld.pools.At(i).feature() == feature && ld.rulesOf(i).hasCap(share.rule) {
			holds, room = true, room-ld.stuckSeats(i, req.slot, held)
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
func (ld *Ledger) reviewCaps(pool poolSlot, who matched, served func(*QueueRecord) bool) {
	x := ld.rulesOf(pool)
	if ld.queue.empty() || x == nil || !ld.applies(capsHaveWaiters) {
		return
	}
	feature := ld.pools.At(pool).feature()
	for share := range x.capsOf(who) {
		room := x.capRoom(share)
		for _, c := range ld.queue.capWaiters[capKey{feature, share}] {
			room -= c.need
		}
		exceeds := func(c claim) bool {
			if c.aside || c.need <= room {
				return false
			}
			p := ld.entryAt(c.entry)
			return x.countsUnder(share, ld.principalOf(p.session())) && !served(p)
		}
		for _, i := range ld.poolIndex.ofFeature(feature) {
			if l := ld.queue.waitlists[i]; l != nil && ld.rulesOf(i).hasCap(share.rule) && slices.ContainsFunc(l.claims, exceeds) {
				ld.markForReviewOf(i)
			}
		}
	}
}

// countsUnder reports whether a MAX rule counts a client's seats in the given counter.
func (x *poolRules) countsUnder(share capShare, who Principal) bool {
	t := x.tenant
	// Matching every waiter against the policy is slow, so compare the user names first.
	if r := &t.policy.Rules[share.rule]; r.Who.Type == SubjectUser && !isPattern(r.Who.Name) &&
		t.policy.foldFor(r.Vendor, r.Who.Name) != t.policy.foldFor(r.Vendor, who.User) {
		return false
	}
	return t.capShareOf(share.rule, &who) == share && t.match.of(who).has(t.who[share.rule])
}

// capMayAdmit reports whether a queue entry that a MAX limit has blocked is worth retrying now.
func (ld *Ledger) capMayAdmit(pool poolSlot, x *claim) bool {
	key := ld.queue.capOf[x.entry]
	if ld.rulesOf(pool).capRoom(key.capShare) <= 0 && !ld.pinned.has(pool) {
		return false
	}
	return ld.queue.capWaiters[key][0].entry == x.entry || ld.queue.holdings[ld.entryAt(x.entry).session()] != nil
}

// capInReach reports whether an item could be granted by a deadline without exceeding a MAX limit. It assumes that all
// seats are released in time, except those that are borrowed or lingering past the deadline.
func (ld *Ledger) capInReach(req *request, it Item, rule uint16, by deadline) bool {
	for pool, need := range ld.claimsOf(req.Tenant, it, req.books != nil) {
		if !ld.rulesOf(pool).hasCap(rule) {
			continue
		}
		x := ld.rulesOf(pool)
		share, room := x.capShareOf(rule, &req.who.Principal), x.capLimit(rule)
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
	x, endOf := ld.rulesOf(pool), fixedEnd
	if by.rolling {
		endOf = borrowedEnd
	}
	for g := range ld.pinned.groupsIn(pool) {
		charge := g.charge()
		if g.draw() != 0 {
			charge = ld.draws.At(g.draw()).Charges[0]
		}
		if who := ld.principalOf(ld.leases.At(ld.members(charge)[0]).Session); x.countsUnder(share, who) {
			seats += seatsAfter(ld.pinnedSteps(g, endOf), int64(by.at))
		}
	}
	return seats
}
