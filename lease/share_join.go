package lease

import "slices"

// planSuiteSharing is like planSharing, but for a component of a suite. If the session shares a suite seat, the
// requested item reuses the component seats that are already checked out under that suite seat.
func (b *Ledger) planSuiteSharing(p *plan, session uint32, who Principal, earlier []plan) *Refusal {
	for _, payer := range b.payers(b.pools.At(p.pool)) {
		x, refusal := b.findDrawFor(payer, session, who, earlier)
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
			p.group, p.lingers = b.chargeOn(slot, p.pool, leaves)
		}
		if b.covered(x.group.draw(), payer, earlier) > 0 {
			break // this pool pays for the item
		}
	}
	return nil
}

// chargeOn finds component seats that another session can share, among those checked out under the given suite seats.
// The "leaves" argument is a lease whose session is about to be replaced, or 0. That session does not count toward the
// sharing limit. The second result is a lingering lease that must end to make room, or 0.
func (b *Ledger) chargeOn(draw, pool, leaves uint32) (charge, lingers uint32) {
	most := b.pools.At(pool).Share.MaxSessions
	for _, g := range b.draws.At(draw).Charges {
		if x := b.groups.At(g); x.Pool != pool || !x.Shared {
			continue
		}
		n, idle := 0, uint32(0)
		for _, m := range b.members(g) {
			switch {
			case b.replaced(m), leaves != 0 && b.pinAt(m) == nil && b.leases.At(m).Session == b.leases.At(leaves).Session:
				continue
			case b.lingers(m):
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
func (b *Ledger) findDrawFor(pool, session uint32, who Principal, earlier []plan) (opening, *Refusal) {
	by := b.pools.At(pool).Share.By
	if b.corrects(nextSeat) && b.shares(by, who) {
		if slot := b.drawHeld(pool, session); slot != 0 {
			return opening{group: groupOfDraw(slot)}, nil
		}
		for i := range earlier {
			if d := &earlier[i].draw; d.pool == pool && d.slot != 0 {
				return opening{group: groupOfDraw(d.slot)}, nil
			} else if d.pool == pool {
				return opening{}, nil // the earlier item takes the suite seat
			}
		}
		return b.findOpening(shareKeyOf(pool, by, who), who)
	}
	slot := b.findDraw(b.holderKeyOf(pool, session, who))
	if slot == 0 {
		return opening{}, nil
	}
	x := opening{group: groupOfDraw(slot)}
	if b.drawFullV1(slot, session) {
		return x, sharedSeatFull
	}
	return x, nil
}

// drawHeld returns the suite seats that a session is using in the given pool, or 0 if there are none.
func (b *Ledger) drawHeld(pool, session uint32) (slot uint32) {
	if session == 0 {
		return 0
	}
	b.eachLeaseOf(b.sessions.At(session), func(m uint32, l *leaseRow) {
		if d := b.drawOf[l.Group]; d != 0 && b.draws.At(d).Pool == pool && !b.lingers(m) && !b.replaced(m) {
			slot = d
		}
	})
	return slot
}

// canShare reports whether a session can share seats that are already in use. For a suite component, it looks at the
// suite's seats.
func (b *Ledger) canShare(pool, session uint32, who Principal) bool {
	p, suites := b.pools.At(pool), []uint32{pool}
	switch {
	case p.Draw.Suite:
		suites = b.payers(p)
	case !p.Suite:
		x, _ := b.findOpening(shareKeyOf(pool, p.Share.By, who), who)
		return x.group != 0
	}
	return slices.ContainsFunc(suites, func(i uint32) bool {
		x, _ := b.findDrawFor(i, session, who, nil)
		return x.group != 0
	})
}
