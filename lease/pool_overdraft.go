package lease

import "slices"

// A vendor may bill overdraft, so a seat counts as overdraft only if it was granted as such. Its number alone cannot
// tell, because a reduced license also leaves seats with numbers above its count.

// isOverdraft reports whether some seats of a charge or draw were granted as overdraft, and the licensed seats do not yet make
// up for them.
func (ld *Ledger) isOverdraft(g seatGroup, seats []uint32) bool {
	pool := ld.poolOfGroup(g)
	if !ld.applies(overdraftIsRecorded) {
		return ld.poolIndex.total(pool) > 0 && int(slices.Max(seats)) > ld.poolIndex.total(pool)
	}
	if !ld.grantedAsOverdraft(g) || ld.poolIndex.total(pool) == 0 {
		return false
	}
	return int(max(slices.Max(seats), ld.pools.At(pool).Charged)) > ld.paidSeats(pool)
}

// paidSeats returns the licensed seats of a pool that are not held back.
func (ld *Ledger) paidSeats(pool poolSlot) int {
	st := &ld.poolIndex.states[pool]
	if heldBack := ld.poolIndex.heldBack(pool); heldBack > 0 { // they reduce the own count, and not what license tokens can pay for
		return min(st.total, st.signed-heldBack)
	}
	return st.total
}

// overdraftInUse returns how many seats of a pool are overdraft, up to the number that the policy allows.
func (ld *Ledger) overdraftInUse(pool poolSlot) (seats int) {
	p := ld.pools.At(pool)
	if ld.overdraft(pool) == 0 || int(p.Charged) <= ld.paidSeats(pool) {
		return 0
	}
	for number, seat := range p.EachSeat {
		if g := seat.group(); g != 0 && ld.isOverdraft(g, []uint32{number}) {
			seats++
		}
	}
	return min(seats, ld.overdraft(pool))
}

// recordOverdraft runs after a charge or draw has taken more seats. The lowest free seat is granted first, so a number above
// the paid seats shows that those are all in use. A lower number is overdraft only if an excess seat has left it free.
func (ld *Ledger) recordOverdraft(pool poolSlot, g seatGroup, taken []uint32) {
	if ld.overdraft(pool) == 0 || ld.poolIndex.total(pool) == 0 || !ld.applies(overdraftIsRecorded) {
		return
	}
	paid := min(ld.poolIndex.total(pool), ld.paidSeats(pool)+ld.roomToHoldBack(pool))
	inUse := int(ld.pools.At(pool).Charged)
	holdsBackOverdraft := func(i poolSlot) bool { return i != pool && ld.poolIndex.heldBack(i) > ld.sparePaid(i) }
	switch {
	case int(slices.Max(taken)) > paid:
	case inUse <= paid:
		return
	case inUse-ld.overdraftInUse(pool) <= paid && !slices.ContainsFunc(ld.familyOf(pool), holdsBackOverdraft):
		return // earlier grants account for the overdraft
	}
	ld.setGrantedAsOverdraft(g, true)
}

// roomToHoldBack returns how many of a pool's held-back seats the free paid seats of its family can take over.
func (ld *Ledger) roomToHoldBack(pool poolSlot) (seats int) {
	heldBack := ld.poolIndex.heldBack(pool)
	for _, i := range ld.familyOf(pool) {
		if i != pool && seats < heldBack {
			seats += max(0, ld.sparePaid(i)-ld.poolIndex.heldBack(i))
		}
	}
	return min(seats, heldBack)
}

// isNeedlessOverdraft reports whether a charge or draw was granted as overdraft, and would now fit into the paid seats.
func (ld *Ledger) isNeedlessOverdraft(x groupInPool) bool {
	return x.pool != 0 && ld.applies(overdraftIsRecorded) && ld.grantedAsOverdraft(x.group) && int(ld.pools.At(x.pool).Charged) <= ld.paidSeats(x.pool)
}

// lingersOnNeedlessOverdraft reports whether a request should free the seats of a lingering lease and take paid ones, instead of
// joining its charge. Otherwise a user who restarts a program would be billed overdraft while paid seats are idle.
func (ld *Ledger) lingersOnNeedlessOverdraft(slot leaseSlot) bool {
	groups := ld.groupsOf(slot)
	return ld.lingerSeats(slot) > 0 && slices.ContainsFunc(groups[:], ld.isNeedlessOverdraft)
}

// planLeavingSuiteOverdraft does the same for shared suite seats on which only the user's own leases linger. It reports whether the
// item takes over such seats.
func (ld *Ledger) planLeavingSuiteOverdraft(p *plan, req *request, earlier []plan) bool {
	if ld.lingering.empty() || len(earlier) > 0 {
		return false
	}
	for _, payer := range ld.payers(ld.pools.At(p.pool)) {
		found, _ := ld.findDrawFor(payer, req.slot, req.who.Principal, nil)
		draw := found.group.draw()
		if draw == 0 {
			continue
		}
		mustStay := func(slot leaseSlot) bool {
			return ld.inUse(slot) || !ld.sameClient(ld.holderOf(slot), req.who.Principal)
		}
		if !ld.suiteIsNeedlessOverdraft(payer, draw) || slices.ContainsFunc(ld.leasesOn(draw), mustStay) {
			return false
		}
		p.draw.takesOver = draw
		p.draw.freed = ld.lingeringOn(draw, p.pool)
		return true
	}
	return false
}

// suiteIsNeedlessOverdraft is isNeedlessOverdraft for suite seats and their components. A component can be granted as overdraft
// on paid suite seats, if an earlier grant of another component accounts for the suite's overdraft.
func (ld *Ledger) suiteIsNeedlessOverdraft(suite poolSlot, draw drawSlot) bool {
	if ld.isNeedlessOverdraft(groupInPool{suite, groupOfDraw(draw)}) {
		return true
	}
	needless := func(charge chargeSlot) bool { return ld.isNeedlessOverdraft(groupInPool{suite, seatGroup(charge)}) }
	return ld.applies(componentsLeaveOverdraft) && slices.ContainsFunc(ld.draws.At(draw).Charges, needless)
}

func (ld *Ledger) grantedAsOverdraft(g seatGroup) bool {
	if draw := g.draw(); draw != 0 {
		return ld.draws.At(draw).overdraft
	}
	return ld.charges.At(g.charge()).overdraft
}

func (ld *Ledger) setGrantedAsOverdraft(g seatGroup, overdraft bool) {
	if draw := g.draw(); draw != 0 {
		ld.draws.Edit(ld.gen, draw).overdraft = overdraft
	} else {
		ld.charges.Edit(ld.gen, g.charge()).overdraft = overdraft
	}
}
