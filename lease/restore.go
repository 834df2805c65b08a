package lease

import (
	"encoding/binary"
	"slices"
	"time"
)

// A restore adds restoreGrantsGap to the counter that generates lease IDs. The gap prevents new IDs from colliding
// with IDs that were issued after the backup. The gap is larger than the number of leases that a cluster grants
// between a backup and its restore. The counter has 40 bits, which is enough for 4,000 restores.
const restoreGrantsGap = 1 << 28

// Resume prepares a ledger that was loaded from a backup to replace the current ledger:
//
//   - Cluster time and the date used for license expiry never go back, because each takes the later value of the two
//     ledgers.
//   - Every session in the backup is renewed, because its client may have sent heartbeats after the backup.
//   - Checkouts of each feature are blocked until all leases from before the restore could have expired (fence.go).
//   - Fencing tokens and lease IDs continue above the highest ones that either ledger issued.
//
// The "known" argument is true if the backup is an earlier state of the current ledger. If so, leases that have ended
// since the backup are not revived, because their seats may have new holders. Bookings, borrowed leases and the stored
// results of requests are then copied from the current ledger. If "known" is false, checkouts are blocked for at least
// the default TTL plus grace period, and leases that nobody renews expire as usual.
func (ld *Ledger) Resume(old *Ledger, known bool) {
	ld.resumeTrust(old, known)
	if known { // the usage history keeps the imports and removals since the backup
		ld.mergeLogImports(old.logImports)
	}
	ld.resume(old, known && old.Now() >= ld.Now(), 0)
}

// resume implements Resume and Recover. The last argument is the minimum time to block checkouts, or 0 for the default
// (unknownFence).
func (ld *Ledger) resume(old *Ledger, known bool, chosen time.Duration) {
	fence := max(0, ld.FenceUntil.Sub(ld.Now()), old.FenceUntil.Sub(old.Now()), chosen)
	if !known && chosen == 0 {
		fence = max(fence, unknownFence)
	}
	times, fence := ld.fenceTimes(fence, ld, old)
	was := ld.Now()
	ld.resumeCalendar(old, known, max(was, old.Now()))
	ld.emptyQueue()
	ld.recount()
	ld.startFences(times, fence)
	ld.ForgottenUntil = old.ForgottenUntil
	if !known && ld.applies(fencesStopResumption) {
		ld.ForgottenUntil = ld.Now().Add(ld.FenceLeft(""))
	}
	ld.LostSince = old.LostSince
	ld.UnknownSince = old.UnknownSince
	if !known && chosen == 0 && ld.applies(fencesPerFeature) {
		ld.UnknownSince = max(ld.Now(), 1)
	}
	ld.High = max(ld.High, ld.Floor, old.High, old.Floor) + generation
	ld.Floor = ld.High
	ld.Grants = max(ld.Grants, old.Grants) + restoreGrantsGap
	ld.Places = max(ld.Places, old.Places)
	ld.Bookings = max(ld.Bookings, old.Bookings)
	if known {
		ld.keepPins(old)
		ld.dropEnded(old)
	} else {
		ld.movePins(ld.Now() - was)
		ld.moveNotes(ld.Now() - was)
	}
	ld.eachSession(func(slot sessionSlot, _ *sessionRow) bool {
		ld.heartbeat(ld.sessions.Edit(ld.gen, slot))
		return true
	})
	ld.keepKeys(old, known)
	ld.offerClusterKey(old.clusterSeed) // prefer the backup's key, because its licenses are bound to it
	ld.restoreBorrowed(old, ld.Now()-old.Now(), known && ld.applies(restoreKeepsBorrowedIDs))
	if ld.applies(restoreKeepsBookings) {
		ld.restoreBookings(old, known, ld.Now()-was)
	}
	ld.acceptAllOffers()
	ld.suspendMirrors()
	old.endMissing(ld)
	ld.chooseAllExcess() // may end leases, which endMissing must not report a second time
	ld.settleReservations()
	old.settleReservations()
}

// Recover prepares the ledger of a surviving node for use after the cluster has lost its quorum. The lost nodes may
// have committed later entries, so this ledger is treated like a backup of unknown age. All sessions are renewed, the
// counters for fencing tokens and lease IDs jump ahead, and checkouts are blocked for a while.
//
// The argument is the minimum time to block checkouts. Each feature is also blocked for at least its longest TTL plus
// grace period. If the argument is 0, the minimum is the default TTL plus grace period. This default protects leases
// on licenses that only the lost nodes knew about.
func (ld *Ledger) Recover(fence time.Duration) { ld.resume(NewLedger(), false, max(0, fence)) }

// restoreBookings updates the bookings in a restored backup. If the cluster still has its state from just before the
// restore, the bookings of that state replace the backup's bookings. Otherwise each booking's expiry is shifted by the
// change in cluster time, so that no booking expires early. It emits no events, because endMissing reports the changes
// from the point of view of the replaced ledger.
func (ld *Ledger) restoreBookings(later *Ledger, known bool, moved Time) {
	events := ld.events
	ld.eachBooking(func(slot bookingSlot, r *BookingRecord) bool {
		switch now := later.bookingAt(later.booking.find(bookingKey{r.Tenant, r.ID})); {
		case !known:
			ld.setBookingEnd(slot, r.Until+moved)
		case now == nil || now.Number != r.Number:
			ld.endBooking(slot, ReleasedNormal)
			for _, lease := range ld.booking.leasesOf(r.Number) {
				ld.bookedLeases.Edit(ld.gen, lease).Ended = later.bookedLease(lease).Ended
			}
		case ld.applies(restoreKeepsShrunkBookings):
			ld.updateBooking(slot, later, now)
		default:
			ld.setBookingEnd(slot, now.Until)
		}
		return true
	})
	if known {
		ld.copyBookings(later)
	}
	ld.rebook()
	ld.events = events
}

// updateBooking replaces a booking of the backup with its later record. The used seats are still those of the restored
// leases. An item stays in the backup's pool if the backup has no license for the pool that the item has moved to.
func (ld *Ledger) updateBooking(slot bookingSlot, later *Ledger, now *BookingRecord) {
	record := *now
	record.Lines = slices.Clone(ld.bookingAt(slot).Lines)
	for k, l := range now.Lines {
		line := &record.Lines[k]
		line.Item, line.Requeued = l.Item, l.Requeued
		pool := ld.samePool(later, l.pool())
		payer := ld.samePool(later, l.payer())
		hasPools := pool != 0 && (payer != 0 || l.payer() == 0)
		if hasPools && !ld.lostLicense(BookedLine{Pool: uint32(pool), Payer: uint32(payer)}) {
			line.moveTo(pool, payer)
		}
	}
	ld.replaceBooking(slot, &record)
	ld.setBookingEnd(slot, now.Until)
}

// copyBookings adds the bookings that were made after the backup. The restore loses the leases of the booked jobs, so
// all seats of these bookings start out unused.
func (ld *Ledger) copyBookings(later *Ledger) {
	var missing []BookingRecord
	var pools []poolSlot
	later.eachBooking(func(_ bookingSlot, r *BookingRecord) bool {
		if ld.booking.find(bookingKey{r.Tenant, r.ID}) == 0 {
			missing = append(missing, *r)
			for _, l := range r.Lines {
				pools = append(pools, l.pool(), l.payer())
			}
		}
		return true
	})
	ld.restorePools(later, pools)
	for _, r := range missing {
		r.Lines = slices.Clone(r.Lines)
		for k, l := range r.Lines {
			r.Lines[k].Used = 0
			r.Lines[k].moveTo(ld.samePool(later, l.pool()), ld.samePool(later, l.payer()))
		}
		ld.storeBooking(&r)
	}
}

// restorePools copies the given pools from the ledger that is being replaced, if the backup lacks them. A backup lacks
// a pool if the pool's license was installed after the backup was taken.
func (ld *Ledger) restorePools(old *Ledger, pools []poolSlot) {
	added := false
	for _, i := range pools {
		if i != 0 && ld.ensurePool(old.pools.At(i).PoolKey) {
			added = true
		}
	}
	if added {
		ld.recount()
	}
}

// samePool converts a pool's slot in another ledger to its slot in this ledger. It returns 0 if this ledger does not
// have the pool.
func (ld *Ledger) samePool(other *Ledger, pool poolSlot) poolSlot {
	if pool == 0 {
		return 0
	}
	return ld.findPool(other.pools.At(pool).PoolKey)
}

// dropEnded removes the leases and sessions that have ended since the backup was taken. It emits no events, because
// the cluster already reported the end of each lease.
func (ld *Ledger) dropEnded(later *Ledger) {
	var leases []leaseSlot
	var sessions []sessionSlot
	ld.eachLease(func(slot leaseSlot, l *leaseRow) bool {
		if !later.hasLease(Ref{l.id(slot), l.Token}, ld.sessions.At(l.Session).ID) {
			leases = append(leases, slot)
		}
		return true
	})
	for _, slot := range leases {
		ld.release(slot, ReleasedNormal)
	}
	ld.events = nil
	ld.eachSession(func(slot sessionSlot, _ *sessionRow) bool {
		sessions = append(sessions, slot)
		return true
	})
	for _, slot := range sessions {
		s := ld.sessions.Edit(ld.gen, slot)
		at := later.findSession(s.ID)
		if at == 0 || ld.applies(restoreForgetsReopenedSessions) && ld.reopened(slot, later, at) {
			ld.forgetSession(slot)
			continue
		}
		now := later.sessions.At(at)
		s.Incarnation = now.Incarnation
		s.Seq = now.Seq
		ld.setLastResult(slot, later.lastResult(at))
		if now.closed() && !s.closed() {
			ld.closeSession(slot)
		}
	}
}

// reopened reports whether a session of the backup has expired, and a new session of the later ledger has its ID.
func (ld *Ledger) reopened(slot sessionSlot, later *Ledger, at sessionSlot) bool {
	was := ld.sessions.At(slot)
	now := later.sessions.At(at)
	differs := was.closed() && !now.closed() || was.Digest != now.Digest || ld.owner(slot) != later.owner(at)
	return differs && was.Leases == 0
}

// endMissing runs on the ledger that a restore replaces. It ends all queue entries, and all leases and bookings that are
// missing from the restored ledger. Ending them ensures that their usage is recorded.
func (ld *Ledger) endMissing(next *Ledger) {
	ld.endAllEntries()
	var gone []leaseSlot
	ld.eachLease(func(slot leaseSlot, l *leaseRow) bool {
		if !next.hasLease(Ref{l.id(slot), l.Token}, ld.sessions.At(l.Session).ID) {
			gone = append(gone, slot)
		}
		return true
	})
	for _, slot := range gone {
		ld.release(slot, ReleasedByAdmin)
	}
	for _, r := range ld.eachBooking {
		kept := next.bookingAt(next.booking.find(bookingKey{r.Tenant, r.ID}))
		if kept == nil || kept.Number != r.Number || kept.Made != r.Made {
			ld.recordEnd(r, ReleasedByAdmin)
		} else {
			ld.recordChanges(r, next, kept)
		}
	}
}

// A restore adds the generation constant to the minimum fencing token, so that new tokens exceed all earlier ones. The
// constant is larger than the number of log entries that a cluster can write between a backup and its restore.
const generation = 1 << 32

// Generation returns a number that increases with each restore or recovery. The number is derived from the minimum
// fencing token, which every restore or recovery raises.
func (ld *Ledger) Generation() uint64 { return uint64(ld.Floor) / generation }

// keepPins updates the fixed end times in a restored backup to their values from just before the restore. An offline
// borrower relies on the last expiry date that it was given. Leases that exist in only one of the two ledgers are
// skipped. Call keepPins before dropEnded.
func (ld *Ledger) keepPins(later *Ledger) {
	ld.eachLease(func(slot leaseSlot, l *leaseRow) bool {
		if !later.hasLease(Ref{l.id(slot), l.Token}, ld.sessions.At(l.Session).ID) {
			return true
		}
		switch p := later.pinAt(slot); {
		case p != nil:
			ld.pin(slot, *p)
		case ld.pinAt(slot) != nil:
			ld.unpin(slot)
		}
		return true
	})
}

// movePins shifts the fixed end times of all leases when a restore changes the cluster time. The real time that has
// passed since the backup is unknown, so each lease keeps its full remaining time.
func (ld *Ledger) movePins(by Time) {
	var slots []leaseSlot
	ld.pins.All(func(i leaseSlot, p **Pin) bool {
		if *p != nil && !(*p).external() {
			slots = append(slots, i)
		}
		return true
	})
	for _, slot := range slots {
		p := *ld.pinAt(slot)
		p.End += by
		ld.pin(slot, p)
	}
}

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
			Lifespan: DefaultProfile.Lifespan, Grace: DefaultProfile.Grace, Closed: true, UserVerified: old.principalOf(l.Session).guest}
		binary.BigEndian.PutUint64(session.ID[:], uint64(l.id(slot)))
		binary.BigEndian.PutUint64(session.ID[8:], uint64(l.Token))
		if ld.findSession(session.ID) == 0 {
			p := *old.pinAt(slot)
			p.End += moved
			p.Revoked = true
			ld.pin(ld.regrantBorrowed(old, slot, ld.addSession(session)), p)
		}
	}
}

// copyBorrowed copies borrowed leases from the old ledger into the same slots of the restored ledger. The slots must be
// given in ascending order. The rows are free, because dropEnded has already removed the leases that ended after the
// backup.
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
		l.grantAndNext = was.grantAndNext
		l.Token = was.Token
		l.Granted = was.Granted
		l.Since = was.Since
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
	who := old.holderOf(slot)
	p := plan{item: Item{Feature: ld.pools.At(pool).Feature, Count: int(l.Count)}, pool: pool, seats: int(l.Count)}
	if owner := old.jobOwnerOf(slot); owner != (JobOwner{}) {
		p.job = &requestJob{owner: owner, who: ld.match(ld.pools.At(pool).Tenant, who)}
	}
	switch {
	case !ld.shares(ld.pools.At(pool).Share.By, who):
	case !ld.applies(nextSeat):
		ld.shareRestoredV1(&p, who)
	default:
		p.charge = ld.shareOn(pool, old.seats(l.Charge)[0], who)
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

// shareOn returns the charge on a seat, if the given client can join it. It returns 0 if the client cannot share the
// seat.
func (ld *Ledger) shareOn(pool poolSlot, seat uint32, who Principal) chargeSlot {
	g := ld.groupOn(pool, seat)
	if g == 0 || g.draw() != 0 {
		return 0
	}
	if !ld.charges.At(g.charge()).Shared || ld.shareKeyAt(g.charge()) != ld.shareKeyOf(pool, ld.pools.At(pool).Share.By, who) || !ld.mayJoin(g, who) {
		return 0
	}
	if len(ld.sharers(nil, g)) >= ld.pools.At(pool).Share.MaxSessions {
		return 0
	}
	return g.charge()
}
