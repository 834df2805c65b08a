package lease

import "slices"

// available is how many seats of a pool a request may charge: the free ones, less what reservations
// and bookings keep for others, less the claims ahead of it in the queue. Claims do not count
// against seats that are kept for this request, which those ahead could not have.
func (b *Book) available(pool uint32, req *request) int {
	return b.availableWith(pool, req, int(b.bookedIn(pool, req, nil).Seats))
}

// availableWith is available for a request whose booking keeps booked seats of the pool.
func (b *Book) availableWith(pool uint32, req *request, booked int) int {
	free := b.freeSeats(pool)
	if req.who.is == nil && b.queue.n == 0 && len(b.booking.kept) == 0 {
		return free // nothing is reserved, waited for or booked
	}
	unbooked := b.unbooked(pool)
	open := min(free, booked+b.unreservedFor(pool, req.who, unbooked))
	if open == 0 || b.limitedByPayer(pool) { // waiters claim the payer, which knows what is booked or reserved there
		return open
	}
	claimed, _ := b.claimsAhead(pool, req)
	if claimed == 0 {
		return open
	}
	own := open - min(open, max(0, unbooked-b.keptByReservations(pool)))
	return max(own, open-claimed)
}

// limitedByPayer reports whether a pool has no limit other than the tokens or suite seats that pay for it.
func (b *Book) limitedByPayer(pool uint32) bool {
	p := b.pools.At(pool)
	return !b.legacy() && p.Draw.Of != "" && (p.Uncounted || p.Draw.Suite)
}

// freeForAnybody is PoolStatus.Free.
func (b *Book) freeForAnybody(pool uint32) int {
	if b.fenceOf(b.pools.At(pool).feature()) > b.Now() {
		return 0
	}
	free := b.unbooked(pool) - b.keptByReservations(pool) - b.overdraft(pool)
	if l := b.queue.waitlists[pool]; l != nil {
		for _, x := range l.claims {
			if b.claimCounts(pool, &x) {
				free -= x.need
			}
		}
	}
	if p := b.pools.At(pool); p.Draw.Of != "" {
		paid := 0
		for _, payer := range b.payers(p) {
			paid += b.freeForAnybody(payer) / max(1, p.Draw.cost(1))
		}
		free = min(free, paid)
	}
	return max(0, free)
}

// unbooked is how many free seats of the pool no booking keeps.
func (b *Book) unbooked(pool uint32) int { return max(0, b.freeSeats(pool)-b.booked(pool)) }

// mostFor is how many seats of these pools, all of one feature, a principal could claim if all came
// back that can by a deadline. Seats reserved for others do not count. A principal that an allow list leaves out claims
// nothing: it can only have seats reserved for it.
func (b *Book) mostFor(who matched, by deadline, pools ...uint32) (most int) {
	var rules *poolRules
	seats := map[class]int{}
	for _, i := range pools {
		x, n := b.rulesOf(i), b.seatsBy(i, by)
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
			seats[b.rulesOf(i).keeps] += b.seatsOf(i)
		}
	}
	return max(0, most-rules.shortOf(seats))
}

// serving lists the pools whose seats serve those who ask for a feature: not a suite's.
func (b *Book) serving(k featureKey) []uint32 {
	pools := b.poolsByFeature[k]
	if b.corrects(suitesAreNoFeature) {
		pools = slices.DeleteFunc(slices.Clone(pools), func(i uint32) bool { return b.pools.At(i).Suite })
	}
	return pools
}

// freeSeats is how many seats of the pool a checkout may still charge.
func (b *Book) freeSeats(i uint32) int {
	return max(0, b.seatsOf(i)-int(b.pools.At(i).Charged)-b.state[i].heldBack)
}

// seatsOf is how many seats of a pool may be in use: those licensed, and what the policy
// allows above them.
func (b *Book) seatsOf(pool uint32) int { return b.state[pool].total + b.overdraft(pool) }
