package lease

import "slices"

// This file moves live leases to other pools. A lease keeps its ID, fencing token, TTL and fixed end time. Its charge and
// draw keep their slots, because the usage history recognizes shared seats by them.

// seatMove describes a move within a family.
type seatMove struct {
	charges []chargeInPool // the charges that move, each with its new pool
	draw    drawSlot       // the draw that pays for the charges, or 0
	payer   poolSlot       // the draw's pool after the move
}

type chargeInPool struct {
	charge chargeSlot
	pool   poolSlot
}

// move carries out a move. Each charge and draw keeps its rank.
func (ld *Ledger) move(m seatMove) {
	var leases []leaseSlot
	var groups []seatGroup
	for _, x := range m.charges {
		groups = append(groups, seatGroup(x.charge))
		leases = append(leases, ld.members(x.charge)...)
	}
	if m.draw != 0 {
		groups = append(groups, groupOfDraw(m.draw))
		leases = ld.leasesOn(m.draw)
	}
	ranks := make([]keepRank, len(groups))
	overdraft := make([]bool, len(groups))
	for i, g := range groups {
		ranks[i] = ld.storedRank(g)
		overdraft[i] = ld.grantedAsOverdraft(g)
	}
	ld.whileMoving(leases, func() {
		for _, x := range m.charges {
			ld.liftCharge(x.charge)
			if !ld.fitsBooking(x.charge, x.pool) {
				ld.leaveBooking(x.charge)
			}
			ld.placeCharge(x.charge, x.pool)
		}
		if m.draw != 0 {
			ld.moveDraw(m.draw, m.payer)
		}
	})
	for i, g := range groups {
		ld.setGrantedAsOverdraft(g, overdraft[i])
		ld.setRank(g, ranks[i])
		if ranks[i] == rankIdle {
			ld.excess.idled = append(ld.excess.idled, groupInPool{ld.poolOfGroup(g), g})
		}
	}
	if m.draw != 0 { // the move has changed both the family of the seats and that of their payment
		ld.reviewLater(m.payer)
		for _, charge := range ld.draws.At(m.draw).Charges {
			ld.reviewLater(ld.charges.At(charge).Pool)
		}
	}
}

// whileMoving removes leases from the indexes that depend on their pools, calls change, and indexes them again.
func (ld *Ledger) whileMoving(leases []leaseSlot, change func()) {
	type kept struct {
		pin     *Pin
		profile Profile
	}
	for _, slot := range leases {
		ld.recordUsage(Moved, slot, 0)
	}
	before := make([]kept, len(leases))
	for i, slot := range leases {
		before[i] = kept{ld.pinAt(slot), ld.profileOf(slot)}
		ld.forgetPin(slot)
		ld.leaseIndex.byDeadline().Remove(ld.poolAt(slot), slot)
		ld.pools.Edit(ld.gen, ld.poolAt(slot)).Releases++
		ld.markAfterMove(slot)
	}
	change()
	for i, slot := range leases {
		ld.keepProfile(slot, before[i].profile)
		if before[i].pin != nil {
			ld.setPin(slot, before[i].pin)
		}
		if ld.lingers(slot) {
			ld.indexLingering(slot)
		}
		ld.leaseIndex.byDeadline().Push(ld.poolAt(slot), slot, ld.leaseDue(slot))
		ld.pools.Edit(ld.gen, ld.poolAt(slot)).Grants++
	}
	for _, slot := range leases {
		ld.reindexGroup(ld.groupOf(slot))
		ld.keepTokenOnSeats(slot)
		ld.markAfterMove(slot)
		ld.outdateClaims(ld.leases.At(slot).Session)
	}
}

// markAfterMove schedules a review of the waiters for a lease's seats and for their payment, whose caps may have changed.
func (ld *Ledger) markAfterMove(slot leaseSlot) {
	for _, x := range ld.groupsOf(slot) {
		ld.markPoolForReview(x.pool)
	}
}

// keepTokenOnSeats makes sure that the next lease on each of a lease's seats gets a higher fencing token.
func (ld *Ledger) keepTokenOnSeats(slot leaseSlot) {
	token := ld.leases.At(slot).Token
	for _, x := range ld.groupsOf(slot) {
		if x.pool == 0 {
			continue
		}
		p := ld.pools.Edit(ld.gen, x.pool)
		for _, number := range ld.seatsAt(x.group) {
			seat := p.Seats.Edit(ld.gen, number)
			seat.Last = max(seat.Last, token)
		}
	}
}

// liftCharge frees the seats of a charge, which keeps its leases.
func (ld *Ledger) liftCharge(charge chargeSlot) {
	pool := ld.charges.At(charge).Pool
	ld.setRank(seatGroup(charge), rankKept)
	ld.postCharge(charge, -1, matched{})
	if ld.charges.At(charge).Shared && !ld.sharedByDraw(pool) {
		ld.unindexGroup(ld.shareKeyAt(charge), seatGroup(charge), ld.seats(charge)[0])
	}
	ld.returnSeats(pool, ld.seats(charge))
	ld.setCharge(charge, ld.members(charge), nil)
	ld.updateHeldBack(pool)
}

// placeCharge gives a charge that has no seats those that its leases need in a pool.
func (ld *Ledger) placeCharge(charge chargeSlot, pool poolSlot) {
	shared := ld.shares(ld.pools.At(pool).Share.By, ld.holderOf(ld.members(charge)[0]))
	ch := ld.charges.Edit(ld.gen, charge)
	ch.Pool = pool
	ch.Shared = shared
	ld.chargeSeats(charge, ld.need(charge))
	if shared && !ld.sharedByDraw(pool) {
		ld.indexGroup(ld.shareKeyAt(charge), seatGroup(charge))
	}
	ld.postCharge(charge, 1, matched{})
}

// moveDraw lets a pool pay what the charges of a draw cost now. That pool may be the draw's own.
func (ld *Ledger) moveDraw(draw drawSlot, to poolSlot) {
	from := ld.draws.At(draw).Pool
	moves := from != to
	suite := ld.pools.At(to).Suite
	ld.postDraw(draw, -1, matched{})
	if moves {
		ld.setRank(groupOfDraw(draw), rankKept)
		if suite {
			ld.unindexDraw(draw, ld.holderKeyAt(draw))
		}
		ld.returnSeats(from, ld.draws.At(draw).Seats)
		ld.updateHeldBack(from)
		d := ld.draws.Edit(ld.gen, draw)
		d.Pool = to
		d.Seats = nil
	}
	ld.fitDraw(draw)
	if moves && suite {
		ld.indexDraw(draw)
	}
	ld.postDraw(draw, 1, matched{})
}

// fitsBooking reports whether the leases of a charge still use all that they took from their booking if they are in a pool.
// They use less if the booking holds license tokens, and the pool has a lower price.
func (ld *Ledger) fitsBooking(charge chargeSlot, pool poolSlot) bool {
	price := &ld.pools.At(pool).Draw
	return !slices.ContainsFunc(ld.members(charge), func(slot leaseSlot) bool {
		used := int(ld.leases.At(slot).Count)
		if price.Of != "" {
			used = max(used, price.cost(used))
		}
		return int(ld.bookedLease(slot).Seats) > used
	})
}

// leaveBooking returns what the leases of a lifted charge took from their booking.
func (ld *Ledger) leaveBooking(charge chargeSlot) {
	for _, slot := range ld.members(charge) {
		ld.returnBooked(slot, charge, ReleasedNormal)
	}
}
