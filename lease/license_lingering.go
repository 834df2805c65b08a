package lease

import (
	"cmp"
	"slices"
)

// In an overused pool, idle seats get the room that the kept seats with programs leave. Those that end last come first.
// Reusing a seat only postpones its end, so the same seats stay in excess until they are freed. The choice therefore needs
// no stored state, and users cannot keep every seat by taking turns.

// idleSeat describes a charge or draw that no program uses, and the lease on it that ends last.
type idleSeat struct {
	seats int
	end   Time
	lease ID
}

// compareIdle puts the latest end first. Ties go to the latest grant, so that a charge and its draw have the same order.
func compareIdle(x, y idleSeat) int {
	return cmp.Or(cmp.Compare(y.end, x.end), cmp.Compare(y.lease, x.lease))
}

func (ld *Ledger) idleSeatOf(g seatGroup) idleSeat {
	last := idleSeat{seats: len(ld.seatsAt(g))}
	for _, slot := range ld.leasesOfGroup(g) {
		if x := (idleSeat{last.seats, ld.leaseDue(slot), ld.leases.At(slot).id(slot)}); compareIdle(x, last) < 0 {
			last = x
		}
	}
	return last
}

// coversIdle reports whether the licenses cover an idle charge or draw of an overused pool. Unlike running programs, idle
// seats get only the overdraft that the policy allows.
func (ld *Ledger) coversIdle(pool poolSlot, g seatGroup) bool {
	room := min(ld.ownSeats(pool)-ld.keptSeats(pool), ld.roomOf(pool))
	own := ld.idleSeatOf(g)
	var ahead []idleSeat
	seatsAhead := 0
	for other := range ld.pinned.groupsIn(pool) {
		if ld.rankOf(other) != rankIdle {
			continue
		}
		if ld.storedRank(other) == rankKept { // a policy that withdraws overdraft changes no rank
			room += len(ld.seatsAt(other))
		}
		if x := ld.idleSeatOf(other); compareIdle(x, own) < 0 && ld.mayBeWanted(pool, other) {
			ahead = append(ahead, x)
			seatsAhead += x.seats
		}
	}
	if seatsAhead+own.seats <= room {
		return true
	}
	slices.SortFunc(ahead, compareIdle)
	for _, x := range ahead {
		if x.seats <= room {
			room -= x.seats
		}
	}
	return own.seats <= room
}

// mayBeWanted reports whether anybody can reuse an idle charge or draw. Nobody can reuse a killed lease, or the seat of a user
// who has lost a place.
func (ld *Ledger) mayBeWanted(pool poolSlot, g seatGroup) bool {
	return slices.ContainsFunc(ld.leasesOfGroup(g), func(slot leaseSlot) bool {
		return ld.lingers(slot) && !ld.lacksPlace(pool, ld.holderOf(slot))
	})
}

// workOfReuse returns the queue work of calling coversIdle for a user's lingering seats in a pool.
func (ld *Ledger) workOfReuse(pool poolSlot, who Principal) (work int) {
	if ld.lingering.empty() || !ld.applies(coveredIdleSeatsAreReused) {
		return 0
	}
	for _, slot := range ld.lingeringOf(pool, who) {
		for _, x := range ld.groupsOf(slot) {
			if x.pool != 0 && ld.overUse(x.pool) > 0 {
				work += workOfIdleSeat * int(ld.pools.At(x.pool).Charged)
			}
		}
	}
	return work
}

// mayReusePayment reports whether the license tokens or suite seats of a lingering lease can be reused. The planner passes
// over those that cannot, because the user may have others.
func (ld *Ledger) mayReusePayment(draw drawSlot) bool {
	if draw == 0 || !ld.applies(coveredIdleSeatsAreReused) {
		return true
	}
	d := ld.draws.At(draw)
	return ld.mayReuse(usage{pool: d.Pool, reused: len(d.Seats), group: groupOfDraw(draw)})
}

// lingeringCharge returns the charge of the lingering lease whose seats an item reuses, or 0.
func (ld *Ledger) lingeringCharge(p *plan) seatGroup {
	if slot := cmp.Or(p.lingers, p.draw.freed); slot != 0 {
		return seatGroup(ld.leases.At(slot).Charge)
	}
	return 0
}
