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
