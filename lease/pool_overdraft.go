package lease

// A vendor may bill overdraft, so a seat counts as overdraft only if it was granted as such. Its number alone cannot
// tell, because a reduced license also leaves seats with numbers above its count.

// isOverdraft reports whether some seats of a charge or draw were granted as overdraft, and are still beyond the licensed count.
func (ld *Ledger) isOverdraft(g seatGroup, seats []uint32) bool {
	pool := ld.poolOfGroup(g)
	if !ld.applies(overdraftIsRecorded) {
		return ld.poolIndex.beyondCount(pool, seats, 0)
	}
	return ld.grantedAsOverdraft(g) && ld.poolIndex.beyondCount(pool, seats, ld.poolIndex.heldBack(pool))
}

// overdraftInUse returns how many seats of a pool are overdraft, up to the number that the policy allows.
func (ld *Ledger) overdraftInUse(pool poolSlot) (seats int) {
	p := ld.pools.At(pool)
	if ld.overdraft(pool) == 0 || int(p.Charged) <= ld.poolIndex.total(pool) {
		return 0
	}
	for number, seat := range p.EachSeat {
		if g := seat.group(); g != 0 && ld.isOverdraft(g, []uint32{number}) {
			seats++
		}
	}
	return min(seats, ld.overdraft(pool))
}

// recordOverdraft runs after a charge or draw has taken more seats.
func (ld *Ledger) recordOverdraft(pool poolSlot, g seatGroup, taken []uint32) {
	if ld.overdraft(pool) > 0 && ld.poolIndex.beyondCount(pool, taken, ld.poolIndex.heldBack(pool)) && ld.applies(overdraftIsRecorded) {
		ld.setGrantedAsOverdraft(g, true)
	}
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
