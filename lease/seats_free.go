package lease

import "slices"

// available returns how many seats of a pool a request may take. The result is the free seats, minus seats that are
// reserved or booked for others or needed by earlier waiters. Earlier waiters have no right to seats that are reserved
// or booked for this request.
func (ld *Ledger) available(pool poolSlot, req *request) int {
	return ld.availableWith(pool, req, int(ld.bookedIn(pool, req, nil).Seats))
}

// availableWith is like available, for a request whose booking holds seats of the pool.
func (ld *Ledger) availableWith(pool poolSlot, req *request, booked int) int {
	free := ld.freeSeats(pool)
	if req.who.is == nil && ld.queue.empty() && !ld.booking.keepsSeats() && ld.mirroredIn(pool) == nil {
		return free // there are no reservations, waiters or bookings
	}
	unbooked := ld.unbooked(pool)
	open := min(free, booked+ld.unreservedFor(pool, req.who, unbooked))
	if open == 0 || ld.limitedByPayer(pool) { // waiters are checked later, in the pool of license tokens or suite seats
		return open
	}
	claimed, _ := ld.claimsAhead(pool, req)
	if claimed == 0 {
		return open
	}
	own := open - min(open, max(0, unbooked-ld.keptByReservations(pool)))
	return max(own, open-claimed)
}

// limitedByPayer reports whether a pool is limited only by the license tokens or suite seats that pay for it.
func (ld *Ledger) limitedByPayer(pool poolSlot) bool {
	p := ld.pools.At(pool)
	return ld.applies(payersLimitUncountedPools) && p.Draw.Of != "" && (p.Uncounted || p.Draw.Suite)
}

// freeForAnybody computes PoolStatus.Free.
func (ld *Ledger) freeForAnybody(pool poolSlot) int {
	if ld.fenceOf(ld.pools.At(pool).feature()) > ld.Now() {
		return 0
	}
	free := ld.unbooked(pool) - ld.keptByReservations(pool) - ld.overdraft(pool)
	free -= ld.claimedSeats(pool)
	if p := ld.pools.At(pool); p.Draw.Of != "" {
		paid := 0
		for _, payer := range ld.payers(p) {
			paid += ld.freeForAnybody(payer) / max(1, p.Draw.cost(1))
		}
		free = min(free, paid)
	}
	return max(0, free)
}

// unbooked returns how many free seats of the pool are not booked.
func (ld *Ledger) unbooked(pool poolSlot) int {
	return max(0, ld.freeSeats(pool)-ld.booking.booked(pool))
}

// mostFor returns the most seats that a client could get from the given pools of one feature by a deadline. It assumes
// that every seat that can be released by the deadline is free. Seats that are reserved for others do not count. If a
// pool's INCLUDE rules do not match the client, the pool is left out, because the client can use only reserved seats
// there.
func (ld *Ledger) mostFor(who matched, by deadline, pools ...poolSlot) (most int) {
	var rules *poolRules
	seats := map[class]int{}
	for _, i := range pools {
		x, n := ld.rulesOf(i), ld.seatsBy(i, by)
		if g := ld.mirroredIn(i); g != nil {
			n = min(n, ld.mostMirrored(g, who.Principal, by))
		}
		if x == nil {
			most += n
			continue
		}
		rules = x
		if !x.notIncluded(who.is) {
			most += n
			seats[x.classOf(who.is)] += n
		} else {
			seats[x.keeps] += n
		}
	}
	if rules == nil || len(rules.reserve) == 0 {
		return most
	}
	for _, i := range rules.pools {
		if !slices.Contains(pools, i) {
			seats[ld.rulesOf(i).keeps] += ld.seatsOf(i)
		}
	}
	return max(0, most-rules.shortOf(seats))
}

// serving returns the pools that can serve requests for a feature. If a suite has the same name as the feature, the
// suite's pool is left out.
func (ld *Ledger) serving(k featureKey) []poolSlot {
	pools := ld.poolIndex.ofFeature(k)
	if ld.applies(reserveFeatureBeforeSuite) {
		pools = slices.DeleteFunc(slices.Clone(pools), func(i poolSlot) bool { return ld.pools.At(i).Suite })
	}
	return pools
}

// freeSeats returns how many seats of the pool are unused, excluding seats withheld to offset overuse in other pools.
func (ld *Ledger) freeSeats(i poolSlot) int {
	return max(0, ld.seatsOf(i)-int(ld.pools.At(i).Charged)-ld.poolIndex.heldBack(i))
}

// seatsOf returns the capacity of a pool, which is its licensed seats plus the overdraft that the policy
// allows.
func (ld *Ledger) seatsOf(pool poolSlot) int { return ld.poolIndex.total(pool) + ld.overdraft(pool) }
