package lease

import "encoding/binary"

// restoreBorrowed recreates the leases that were borrowed after the backup was taken. A borrow token is valid for
// days, so the cluster cannot simply block checkouts until the token expires. The leases are recreated even if the
// backup's licenses, policies or bookings would not allow them.
//
// The sameIDs argument is true if the backup is an earlier state of the ledger that it replaces. If so, each lease
// keeps its ID, so that the borrower can still return or renew it. If sameIDs is false, each lease gets a new ID and
// serves only to keep the seats in use. The "moved" argument is this ledger's cluster time minus the old ledger's
// cluster time.
func (ld *Ledger) restoreBorrowed(old *Ledger, moved Time, sameIDs bool) {
	var lent []leaseSlot
	old.pins.All(func(i leaseSlot, p **Pin) bool {
		if *p != nil && (*p).Kind == PinBorrowed && (*p).End > old.Now() {
			l := old.leases.At(i)
			if !ld.hasLease(Ref{l.id(i), l.Token}, old.sessions.At(l.Session).ID) {
				lent = append(lent, i)
			} else if q := ld.pinAt(i); q == nil || q.End < (*p).End+moved { // borrowed or extended after the backup
				longer := **p
				longer.End += moved
				ld.pin(i, longer)
			}
		}
		return true
	})
	var pools []poolSlot
	for _, slot := range lent {
		pools = append(pools, old.poolAt(slot), old.payerOf(old.leases.At(slot).Charge))
	}
	ld.restorePools(old, pools)
	if sameIDs {
		ld.copyBorrowed(old, lent)
		return
	}
	for _, slot := range lent {
		l := old.leases.At(slot)
		own := old.owner(l.Session)
		session := SessionRecord{Tenant: own.tenant(), Principal: own.principal(), InstanceID: own.instance(), Incarnation: 1,
			Lifespan: DefaultProfile.Lifespan, Grace: DefaultProfile.Grace, Closed: true}
		binary.BigEndian.PutUint64(session.ID[:], uint64(l.id(slot)))
		binary.BigEndian.PutUint64(session.ID[8:], uint64(l.Token))
		if ld.findSession(session.ID) == 0 {
			p := *old.pinAt(slot)
			p.End, p.Revoked = p.End+moved, true
			ld.pin(ld.regrantBorrowed(old, slot, ld.addSession(session)), p)
		}
	}
}

// copyBorrowed copies borrowed leases from the old ledger into the same table rows of the restored ledger. The row
// numbers must be given in ascending order. The rows are free, because dropEnded has already removed the leases that
// ended after the backup.
func (ld *Ledger) copyBorrowed(old *Ledger, slots []leaseSlot) {
	var skipped []leaseSlot
	for _, slot := range slots {
		was := old.leases.At(slot)
		record := old.sessionRecord(was.Session, old.sessions.At(was.Session))
		session := ld.findSession(record.ID)
		if session == 0 {
			session = ld.addSession(record)
		}
		skipped = append(skipped, ld.leaseIndex.freeSlots().SetAside([]leaseSlot{slot})...)
		events := len(ld.events)
		ld.regrantBorrowed(old, slot, session)
		ld.events = ld.events[:events] // the original checkout was already recorded

		l := ld.leases.Edit(ld.gen, slot)
		next := l.next()
		l.grantAndNext, l.Token, l.Granted, l.Since = was.grantAndNext, was.Token, was.Granted, was.Since
		l.setNext(next)
		if h := old.handleOf(slot); ld.leaseByHandle(h) == 0 {
			ld.freeHandle(slot)
			ld.setHandle(slot, h)
		}
		ld.setRequestedVersion(slot, old.requestedVersion(slot))
		ld.pin(slot, *old.pinAt(slot))
	}
	for _, slot := range skipped {
		ld.leaseIndex.freeSlots().Put(slot)
	}
}

// regrantBorrowed grants a session the same seats that a borrowed lease had before the restore. The usual checkout
// rules are skipped, because the borrower is already using the seats offline.
func (ld *Ledger) regrantBorrowed(old *Ledger, slot leaseSlot, session sessionSlot) (kept leaseSlot) {
	l := old.leases.At(slot)
	pool := ld.findPool(old.pools.At(old.poolAt(slot)).PoolKey)
	who := old.principalOf(l.Session)
	p := plan{item: Item{Feature: ld.pools.At(pool).Feature, Count: int(l.Count)}, pool: pool, seats: int(l.Count)}
	if rule := ld.pools.At(pool).Share; ld.applies(nextSeat) && ld.shares(rule.By, who) {
		p.charge = ld.shareOn(pool, old.seats(l.Charge)[0], who)
	} else if ld.shares(rule.By, who) {
		if p.charge = ld.findCharge(shareKeyOf(pool, rule.By, who)); p.charge != 0 && len(ld.members(p.charge)) >= rule.MaxSessions {
			p.charge, p.alone = 0, true // the shared seat is full, so the borrowed lease gets a separate seat
		}
	}
	if p.charge != 0 {
		p.seats = max(0, p.seats-len(ld.seats(p.charge)))
	}
	if payer := old.payerOf(l.Charge); payer != 0 {
		p.draw.pool = ld.findPool(old.pools.At(payer).PoolKey)
		if ld.sharedByDraw(pool) && ld.shares(ld.pools.At(pool).Share.By, who) {
			if x, full := ld.findDrawFor(p.draw.pool, session, who, nil); full == nil && x.replaces == 0 {
				p.draw.slot = x.group.draw()
			}
		}
	}
	seats := ld.poolIndex.seatNumbers(pool)
	others := seats.SetAside(old.seats(l.Charge)) // grant the same seat numbers that the borrower was given
	kept = ld.grant(0, session, ld.matchSession(session), &p, old.requestedWait(slot))
	for _, n := range others {
		seats.Put(n)
	}
	return kept
}

// shareOn returns the group of leases on a seat, if the given client can join the group. It returns 0 if the client
// cannot share the seat.
func (ld *Ledger) shareOn(pool poolSlot, seat uint32, who Principal) chargeSlot {
	g := ld.groupOn(pool, seat)
	if g == 0 || g.draw() != 0 || !ld.charges.At(g.charge()).Shared || ld.shareKeyAt(g.charge()) != shareKeyOf(pool, ld.pools.At(pool).Share.By, who) {
		return 0
	}
	if len(ld.sharers(nil, g)) >= ld.pools.At(pool).Share.MaxSessions {
		return 0
	}
	return g.charge()
}
