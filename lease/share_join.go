package lease

import "slices"

// planSuiteSharing is like planSharing, but for a component of a suite. If the session shares a suite seat, the
// requested item reuses the component seats that are already checked out under that suite seat.
func (ld *Ledger) planSuiteSharing(p *plan, session sessionSlot, who Principal, earlier []plan) *Refusal {
	for _, payer := range ld.payers(ld.pools.At(p.pool)) {
		x, refusal := ld.findDrawFor(payer, session, who, earlier)
		if refusal != nil {
			return refusal
		}
		if slot := x.group.draw(); slot != 0 {
			leaves := x.replaces
			for i := range earlier {
				if earlier[i].draw.slot == slot {
					leaves = max(leaves, earlier[i].replaces)
				}
			}
			p.charge, p.lingers = ld.chargeOn(slot, p.pool, leaves)
		}
		if ld.covered(x.group.draw(), payer, earlier) > 0 {
			break // this pool pays for the item
		}
	}
	return nil
}

// chargeOn finds component seats that another session can share, among those checked out under the given suite seats.
// The "leaves" argument is a lease whose session is about to be replaced, or 0. That session does not count toward the
// sharing limit. The second result is a lingering lease that must end to make room, or 0.
func (ld *Ledger) chargeOn(draw drawSlot, pool poolSlot, leaves leaseSlot) (charge chargeSlot, lingers leaseSlot) {
	most := ld.pools.At(pool).Share.MaxSessions
	for _, g := range ld.draws.At(draw).Charges {
		if x := ld.charges.At(g); x.Pool != pool || !x.Shared {
			continue
		}
		n, idle := 0, leaseSlot(0)
		for _, m := range ld.members(g) {
			switch {
			case ld.replaced(m), leaves != 0 && ld.pinAt(m) == nil && ld.leases.At(m).Session == ld.leases.At(leaves).Session:
				continue
			case ld.lingers(m):
				idle = m
			}
			n++
		}
		if n < most {
			return g, 0
		}
		if idle != 0 && charge == 0 {
			charge, lingers = g, idle
		}
	}
	return charge, lingers
}

// findDrawFor finds the suite seats that a session already has or can share. It returns a zero value if the session
// needs new suite seats.
func (ld *Ledger) findDrawFor(pool poolSlot, session sessionSlot, who Principal, earlier []plan) (opening, *Refusal) {
	by := ld.pools.At(pool).Share.By
	if ld.applies(nextSeat) && ld.shares(by, who) {
		if slot := ld.drawHeld(pool, session); slot != 0 {
			return opening{group: groupOfDraw(slot)}, nil
		}
		for i := range earlier {
			if d := &earlier[i].draw; d.pool == pool && d.slot != 0 {
				return opening{group: groupOfDraw(d.slot)}, nil
			} else if d.pool == pool {
				return opening{}, nil // the earlier item takes the suite seat
			}
		}
		return ld.findOpening(shareKeyOf(pool, by, who), who)
	}
	slot := ld.findDraw(ld.holderKeyOf(pool, session, who))
	if slot == 0 {
		return opening{}, nil
	}
	x := opening{group: groupOfDraw(slot)}
	if ld.drawFullV1(slot, session) {
		return x, sharedSeatFull
	}
	return x, nil
}

// drawHeld returns the suite seats that a session is using in the given pool, or 0 if there are none.
func (ld *Ledger) drawHeld(pool poolSlot, session sessionSlot) (slot drawSlot) {
	if session == 0 {
		return 0
	}
	ld.eachLeaseOf(ld.sessions.At(session), func(m leaseSlot, l *leaseRow) {
		if d := ld.drawOf(l.Charge); d != 0 && ld.draws.At(d).Pool == pool && !ld.lingers(m) && !ld.replaced(m) {
			slot = d
		}
	})
	return slot
}

// canShare reports whether a session can share seats that are already in use. For a suite component, it looks at the
// suite's seats.
func (ld *Ledger) canShare(pool poolSlot, session sessionSlot, who Principal) bool {
	p, suites := ld.pools.At(pool), []poolSlot{pool}
	switch {
	case p.Draw.Suite:
		suites = ld.payers(p)
	case !p.Suite:
		x, _ := ld.findOpening(shareKeyOf(pool, p.Share.By, who), who)
		return x.group != 0
	}
	return slices.ContainsFunc(suites, func(i poolSlot) bool {
		x, _ := ld.findDrawFor(i, session, who, nil)
		return x.group != 0
	})
}
