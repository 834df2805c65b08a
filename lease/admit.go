package lease

import (
	"slices"
)

// Every request for seats goes through admit. These requests are checkouts, bookings, borrows and their renewals,
// queued requests, previews, and bookings that move to another pool. The code in checkout_plan.go works out how many
// seats a request would take from each pool, and admit decides whether the request may take those seats. The policy's
// part of that decision is in policy_admit.go.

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
	// lingering identifies the lingering seats that the item reuses, even if it does not share them.
	lingering seatGroup
	// accept is the item's restriction on pools.
	accept Accept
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
	// overdraft is true if the usage is allowed, but only because the policy allows an overdraft.
	overdraft bool
}

// notFree is the refusal that admit returns when a pool has too few free seats. refuseItem replaces it with a
// detailed message.
var notFree = refuse(NoSeats, "not enough seats are free")

// notReusable is like notFree, but the request may still get seats of its own in the pool.
var notReusable = refuse(NoSeats, "the license no longer covers the seat")

// admit decides whether a request may take the given seats in addition to the seats chosen for its earlier items. admit
// changes no state.
func (ld *Ledger) admit(req *request, u usage, earlier []plan) denial {
	req.scan.work += workOfAdmit
	if !u.held && !req.moves {
		if r := ld.refuseFenced(ld.pools.At(u.pool).feature()); r != nil {
			return denial{Refusal: r}
		}
	}
	if ld.pools.At(u.pool).hasNamedSeats() {
		if r := ld.refuseUnnamed(req, u); r != nil {
			return denial{Refusal: r}
		}
	}
	if req.borrow > 0 {
		if r := ld.refuseBorrow(req, u); r != nil {
			return denial{Refusal: r}
		}
	}
	if x := ld.rulesOf(u.pool); x != nil {
		req.scan.work += workOfAdmit * x.costOfPlanning()
		if d := ld.admitByPolicy(req, x, u, earlier); d.Refusal != nil {
			return d
		}
	}
	if !ld.mayReuse(u) {
		return denial{Refusal: notReusable}
	}
	if u.seats == 0 || req.probe {
		return denial{}
	}
	seats, booked := u.seats, u.booked
	for i := range earlier {
		for _, other := range earlier[i].uses {
			if other.pool == u.pool {
				seats += other.seats
				booked += other.booked
			}
		}
	}
	available := ld.availableWith(u.pool, req, booked)
	paid := available - ld.overdraft(u.pool)
	if paid < min(seats, available) && ld.familyOverused(u.pool) && ld.applies(overdraftIsRecorded) {
		available = min(available, max(0, paid, ld.roomOf(u.pool))) // the overdraft may cover kept seats of another pool
	}
	if seats <= available {
		beyondCount := u.seats > u.booked && seats > paid
		return denial{overdraft: beyondCount && ld.applies(poolsAreOrderedByCost)}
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

// asProbe returns a copy of a request that asks only whether the requester may use a pool. For a probe, admit assumes that
// the pool has enough free seats and that none of them is reserved. The wait queue asks in this way, so that a waiter
// keeps seats idle only where admit would let it have them.
func (req request) asProbe() request {
	req.probe = true
	req.quiet = true
	req.borrow = 0
	req.scan = claimScan{}
	return req
}

// mayRefuseProbes reports whether admit can refuse any probe for a feature.
func (ld *Ledger) mayRefuseProbes(k featureKey) bool {
	return ld.compiled.tenants[k.tenant] != nil || ld.fenceOf(k) > ld.Now()
}

// closedTo reports whether a pool would refuse a probe for some seats even after all leases have ended.
func (ld *Ledger) closedTo(probe *request, pool poolSlot, seats int) bool {
	if !ld.applies(closedPoolsServeNobody) {
		return ld.rulesOf(pool).notIncluded(probe.who.is)
	}
	r := ld.admit(probe, usage{pool: pool, seats: seats}, nil).Refusal
	return r != nil && (r.Final || r.Reason == ReservedForOthers)
}

// refuse returns a refusal. It builds the message only if somebody will read it.
func (req *request) refuse(reason Reason, message func() string) *Refusal {
	if req.quiet {
		return refuse(reason, "")
	}
	return refuse(reason, "%s", message())
}

// available returns how many seats of a pool a request may take. The result is the free seats, minus seats that are
// reserved or booked for others or needed by earlier waiters. Earlier waiters have no right to seats that are reserved
// or booked for this request.
func (ld *Ledger) available(pool poolSlot, req *request) int {
	return ld.availableWith(pool, req, ld.keptOf(ld.bookedIn(pool, req, nil)))
}

// availableWith is like available, but the caller says how many of the pool's seats are booked for the request.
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
	claimed, _ := ld.claimsAhead(pool, req, open)
	if claimed == 0 {
		return open
	}
	own := open - min(open, max(0, unbooked-ld.keptByReservations(pool)))
	return max(own, open-claimed)
}

// limitedByPayer reports whether a pool is limited only by the license tokens or suite seats that pay for it.
func (ld *Ledger) limitedByPayer(pool poolSlot) bool {
	p := ld.pools.At(pool)
	hasNoOwnLimit := p.Uncounted || p.Draw.Suite
	return ld.applies(payersLimitUncountedPools) && p.Draw.Of != "" && hasNoOwnLimit
}

// unbooked returns how many free seats of the pool are not booked.
func (ld *Ledger) unbooked(pool poolSlot) int {
	return max(0, ld.freeSeats(pool)-ld.booking.booked(pool))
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
	seats := max(ld.seatsOf(i), ld.seatsOfSuiteHolders(i))
	if heldBack := ld.poolIndex.heldBack(i); heldBack > 0 {
		seats = min(seats, ld.ownSeats(i)-heldBack)
	}
	return max(0, seats-int(ld.pools.At(i).Charged))
}

// seatsOf returns the capacity of a pool, which is its licensed seats plus the overdraft that the policy
// allows.
func (ld *Ledger) seatsOf(pool poolSlot) int { return ld.poolIndex.total(pool) + ld.overdraft(pool) }
