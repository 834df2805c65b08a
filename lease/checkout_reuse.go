package lease

import "slices"

// planReuse looks for shared or lingering seats that an item can use instead of free seats. The booked argument is true
// if the request's booking has seats for the item. planReuse returns a refusal if the user has reached the license's
// limit on sessions.
func (ld *Ledger) planReuse(p *plan, req *request, booked bool, earlier []plan) *Refusal {
	x, who := ld.pools.At(p.pool), req.who.Principal
	shares := ld.shares(x.Share.By, who)
	switch {
	case x.Draw.Suite && shares:
		return ld.planSuiteSharing(p, req.slot, who, earlier)
	case x.Draw.Suite:
		ld.planSuiteLingering(p, req, earlier)
		return nil
	}
	lingers := ld.lingeringFor(p.pool, req)
	if lingers != 0 && (!booked || ld.bookedPart(lingers).Number != 0) {
		if p.lingers = lingers; ld.charges.At(ld.leases.At(lingers).Charge).Shared {
			p.charge = ld.leases.At(lingers).Charge
		}
		return nil
	}
	if shares {
		if refusal := ld.planSharing(p, req, booked); refusal != nil {
			return refusal
		}
	}
	if p.charge == 0 && lingers != 0 && ld.lingerSeats(lingers) > 0 { // the lingering lease ends, and the job uses its booked seats instead
		p.lingers = lingers
	}
	return nil
}

// planSharing finds the seats in use that an item can share, if any. A process of a job first tries to share seats with
// the job's other processes. Otherwise the process takes the job's booked seats, and shares seats outside the job only
// if none are left. Sessions outside the job cannot share booked seats.
func (ld *Ledger) planSharing(p *plan, req *request, booked bool) *Refusal {
	who := req.who.Principal
	key := shareKeyOf(p.pool, ld.pools.At(p.pool).Share.By, who)
	if slot, _ := ld.bookingOf(req); slot != 0 {
		key.job = ld.bookingAt(slot).Number
	}
	found, refusal := ld.findOpening(key, who)
	if found.group == 0 && key.job != 0 && !booked {
		key.job = 0
		found, refusal = ld.findOpening(key, who)
	}
	p.charge, p.replaces = found.group.charge(), found.replaces
	return refusal
}

// lingeringFor returns a lingering lease in a pool that the request can reuse, or 0. Only a booking's job can reuse the
// lingering seats of that booking. A job reuses its booked lingering seats before any others.
func (ld *Ledger) lingeringFor(pool poolSlot, req *request) (found leaseSlot) {
	if ld.lingering.empty() || req.who.Principal == (Principal{}) {
		return 0
	}
	own, _ := ld.bookingOf(req)
	for _, slot := range ld.lingering.of(pool, req.who.Principal) {
		if payer := ld.payerOf(ld.leases.At(slot).Charge); payer != 0 && !ld.poolIndex.valid(payer) {
			continue
		}
		switch booking := ld.bookedPart(slot).booking(); {
		case booking != 0 && booking == own:
			return slot
		case booking == 0 && found == 0:
			found = slot
		}
	}
	return found
}

// planSuiteLingering looks for lingering seats to reuse when a session requests a component of a suite that does not
// allow sharing. If the session has no suite seat yet, it takes over a suite seat that is lingering for the same user.
func (ld *Ledger) planSuiteLingering(p *plan, req *request, earlier []plan) {
	if ld.lingering.empty() || req.who.Principal == (Principal{}) {
		return
	}
	payers := ld.payers(ld.pools.At(p.pool))
	for _, payer := range payers {
		draw := ld.findDraw(ld.holderKeyOf(payer, req.slot, req.who.Principal))
		if draw != 0 {
			p.lingers = ld.lingeringOn(draw, p.pool)
			return
		}
		if at := slices.IndexFunc(earlier, func(e plan) bool { return e.draw.pool == payer }); at >= 0 {
			p.draw.freed = ld.lingeringOn(earlier[at].draw.takesOver, p.pool)
			return
		}
	}
	for _, payer := range payers {
		for _, slot := range ld.lingering.of(payer, req.who.Principal) {
			if draw := ld.drawOf(ld.leases.At(slot).Charge); !slices.ContainsFunc(ld.leasesOn(draw), ld.inUse) {
				p.draw.takesOver, p.draw.freed = draw, ld.lingeringOn(draw, p.pool)
				return
			}
		}
	}
}

func (ld *Ledger) inUse(slot leaseSlot) bool { return !ld.lingers(slot) }

// leasesOn lists the leases that are paid for by the given license tokens or suite seats.
func (ld *Ledger) leasesOn(draw drawSlot) (slots []leaseSlot) {
	if draw != 0 {
		for _, charge := range ld.draws.At(draw).Charges {
			slots = append(slots, ld.members(charge)...)
		}
	}
	return slots
}

// lingeringOn looks among the leases that the given suite seats pay for, and returns one that is lingering in the given
// pool, or 0.
func (ld *Ledger) lingeringOn(draw drawSlot, pool poolSlot) leaseSlot {
	for _, slot := range ld.leasesOn(draw) {
		if ld.poolAt(slot) == pool && ld.lingers(slot) {
			return slot
		}
	}
	return 0
}

// reusedSeats returns how many shared or lingering seats were chosen for an item.
func (ld *Ledger) reusedSeats(p *plan) int {
	switch {
	case p.charge != 0:
		return len(ld.seats(p.charge))
	case p.lingers != 0:
		return ld.lingerSeats(p.lingers)
	case p.draw.freed != 0:
		return ld.lingerSeats(p.draw.freed)
	}
	return 0
}
