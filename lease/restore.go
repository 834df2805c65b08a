package lease

import (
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
	ld.resume(old, known && old.Now() >= ld.Now(), 0)
}

// resume implements Resume and Recover. The last argument is the minimum time to block checkouts, or 0 for the default
// (unknownFence).
func (ld *Ledger) resume(old *Ledger, known bool, chosen time.Duration) {
	fence := max(0, ld.FenceUntil.Sub(ld.Now()), old.FenceUntil.Sub(old.Now()), chosen)
	if !known && chosen == 0 {
		fence = max(fence, unknownFence)
	}
	times := leaseTimes{}
	if !ld.applies(fencesPerFeature) {
		fence = max(fence, ld.longestLeaseTime(), old.longestLeaseTime())
	} else {
		times.coverLedger(ld)
		times.coverLedger(old)
	}
	was, date := ld.Now(), ld.Header.Calendar
	if old.Now() >= ld.Now() { // otherwise the backup's cluster time is later, and is kept
		h := &old.Header
		ld.Header.Now, ld.Anchor, ld.AnchorTime, ld.HeldSince = h.Now, h.Anchor, h.AnchorTime, h.HeldSince
		ld.Header.Calendar = h.Calendar
	}
	if date = max(date, old.Header.Calendar); ld.Header.Calendar < date { // the date and the cluster time come from different ledgers, so link them again
		ld.Header.Calendar, ld.Anchor, ld.AnchorTime, ld.HeldSince = date, date, ld.Now(), 0
	}
	ld.emptyQueue()
	ld.recount()
	ld.startFences(times, fence)
	if ld.UnknownSince = old.UnknownSince; !known && chosen == 0 && ld.applies(fencesPerFeature) {
		ld.UnknownSince = max(ld.Now(), 1)
	}
	ld.High = max(ld.High, ld.Floor, old.High, old.Floor) + generation
	ld.Floor = ld.High
	ld.Grants = max(ld.Grants, old.Grants) + restoreGrantsGap
	ld.Places, ld.Bookings = max(ld.Places, old.Places), max(ld.Bookings, old.Bookings)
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
// change in cluster time, so that no booking expires early.
func (ld *Ledger) restoreBookings(later *Ledger, known bool, moved Time) {
	ld.eachBooking(func(slot bookingSlot, r *BookingRecord) bool {
		switch now := later.bookingAt(later.booking.find(bookingKey{r.Tenant, r.ID})); {
		case !known:
			ld.setBookingEnd(slot, r.Until+moved)
		case now == nil || now.Number != r.Number:
			ld.endBooking(slot)
		default:
			ld.setBookingEnd(slot, now.Until)
		}
		return true
	})
	if known {
		ld.copyBookings(later)
	}
	ld.rebook()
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
			r.Lines[k] = BookedLine{Item: l.Item, Pool: uint32(ld.samePool(later, l.pool())), Payer: uint32(ld.samePool(later, l.payer()))}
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

// samePool converts a pool's row number in another ledger to its row number in this ledger. It returns 0 if this
// ledger does not have the pool.
func (ld *Ledger) samePool(other *Ledger, pool poolSlot) poolSlot {
	if pool == 0 {
		return 0
	}
	return ld.findPool(other.pools.At(pool).PoolKey)
}

func (ld *Ledger) hasLease(ref Ref, id SessionID) bool {
	slot := ld.findLease(ref.ID)
	return slot != 0 && ld.leases.At(slot).Token == ref.Token && ld.sessions.At(ld.leases.At(slot).Session).ID == id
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
		if at == 0 {
			ld.forgetSession(slot)
			continue
		}
		now := later.sessions.At(at)
		s.Incarnation, s.Seq = now.Incarnation, now.Seq
		ld.setLastResult(slot, later.lastResult(at))
		if now.closed() && !s.closed() {
			ld.closeSession(slot)
		}
	}
}

// endMissing runs on the ledger that a restore replaces. It ends all queue entries, and all leases that are missing
// from the restored ledger. Ending these leases ensures that their usage is recorded.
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
}

// fence applies a Fence command. It blocks checkouts for as long as clients may hold leases that the ledger
// does not know about.
func (ld *Ledger) fence() Reply {
	minimum, times := max(unknownFence, ld.FenceUntil.Sub(ld.Now())), leaseTimes{}
	if !ld.applies(fencesPerFeature) {
		minimum = max(minimum, ld.longestLeaseTime())
	} else {
		times.coverLedger(ld)
	}
	ld.startFences(times, minimum)
	ld.High = max(ld.High, ld.Floor) + generation
	ld.Floor = ld.High
	return Reply{}
}

// A restore adds the generation constant to the minimum fencing token, so that new tokens exceed all earlier ones. The
// constant is larger than the number of log entries that a cluster can write between a backup and its restore.
const generation = 1 << 32
