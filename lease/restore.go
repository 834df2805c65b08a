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
func (b *Ledger) Resume(old *Ledger, known bool) {
	b.resumeTrust(old, known)
	b.resume(old, known && old.Now() >= b.Now(), 0)
}

// resume implements Resume and Recover. The last argument is the minimum time to block checkouts, or 0 for the default
// (unknownFence).
func (b *Ledger) resume(old *Ledger, known bool, chosen time.Duration) {
	fence := max(0, b.FenceUntil.Sub(b.Now()), old.FenceUntil.Sub(old.Now()), chosen)
	if !known && chosen == 0 {
		fence = max(fence, unknownFence)
	}
	times := leaseTimes{}
	if b.legacy() {
		fence = max(fence, b.longestLeaseTime(), old.longestLeaseTime())
	} else {
		times.coverLedger(b)
		times.coverLedger(old)
	}
	was, date := b.Now(), b.Header.Calendar
	if old.Now() >= b.Now() { // otherwise the backup's cluster time is later, and is kept
		h := &old.Header
		b.Header.Now, b.Anchor, b.AnchorTime, b.HeldSince = h.Now, h.Anchor, h.AnchorTime, h.HeldSince
		b.Header.Calendar = h.Calendar
	}
	if date = max(date, old.Header.Calendar); b.Header.Calendar < date { // the date and the cluster time come from different ledgers, so link them again
		b.Header.Calendar, b.Anchor, b.AnchorTime, b.HeldSince = date, date, b.Now(), 0
	}
	b.emptyQueue()
	b.recount()
	b.startFences(times, fence)
	if b.UnknownSince = old.UnknownSince; !known && chosen == 0 && !b.legacy() {
		b.UnknownSince = max(b.Now(), 1)
	}
	b.High = max(b.High, b.Floor, old.High, old.Floor) + generation
	b.Floor = b.High
	b.Grants = max(b.Grants, old.Grants) + restoreGrantsGap
	b.Places, b.Bookings = max(b.Places, old.Places), max(b.Bookings, old.Bookings)
	if known {
		b.keepPins(old)
		b.dropEnded(old)
	} else {
		b.movePins(b.Now() - was)
		b.moveNotes(b.Now() - was)
	}
	b.eachSession(func(slot uint32, _ *sessionRow) bool {
		b.heartbeat(b.sessions.Edit(b.gen, slot))
		return true
	})
	b.keepKeys(old, known)
	b.offerClusterKey(old.clusterSeed) // prefer the backup's key, because its licenses are bound to it
	b.restoreBorrowed(old, b.Now()-old.Now(), known && !b.legacy())
	if !b.legacy() {
		b.restoreBookings(old, known, b.Now()-was)
	}
	b.acceptAllOffers()
	b.suspendMirrors()
	old.endMissing(b)
	b.settleReservations()
	old.settleReservations()
}

// Recover prepares the ledger of a surviving node for use after the cluster has lost its quorum. The lost nodes may
// have committed later entries, so this ledger is treated like a backup of unknown age. All sessions are renewed, the
// counters for fencing tokens and lease IDs jump ahead, and checkouts are blocked for a while.
//
// The argument is the minimum time to block checkouts. Each feature is also blocked for at least its longest TTL plus
// grace period. If the argument is 0, the minimum is the default TTL plus grace period. This default protects leases
// on licenses that only the lost nodes knew about.
func (b *Ledger) Recover(fence time.Duration) { b.resume(NewLedger(), false, max(0, fence)) }

// restoreBookings updates the bookings in a restored backup. If the cluster still has its state from just before the
// restore, the bookings of that state replace the backup's bookings. Otherwise each booking's expiry is shifted by the
// change in cluster time, so that no booking expires early.
func (b *Ledger) restoreBookings(later *Ledger, known bool, moved Time) {
	(&View{b.tables}).Bookings(func(slot uint32, r *BookingRecord) bool {
		switch now := later.bookingAt(later.booking.byID[featureKey{r.Tenant, r.ID}]); {
		case !known:
			b.setBookingEnd(slot, r.Until+moved)
		case now == nil || now.Number != r.Number:
			b.endBooking(slot)
		default:
			b.setBookingEnd(slot, now.Until)
		}
		return true
	})
	if known {
		b.copyBookings(later)
	}
	b.rebook()
}

// copyBookings adds the bookings that were made after the backup. The restore loses the leases of the booked jobs, so
// all seats of these bookings start out unused.
func (b *Ledger) copyBookings(later *Ledger) {
	var missing []BookingRecord
	var pools []uint32
	(&View{later.tables}).Bookings(func(_ uint32, r *BookingRecord) bool {
		if b.booking.byID[featureKey{r.Tenant, r.ID}] == 0 {
			missing = append(missing, *r)
			for _, l := range r.Lines {
				pools = append(pools, l.Pool, l.Payer)
			}
		}
		return true
	})
	b.restorePools(later, pools)
	for _, r := range missing {
		r.Lines = slices.Clone(r.Lines)
		for k, l := range r.Lines {
			r.Lines[k] = BookedLine{Item: l.Item, Pool: b.samePool(later, l.Pool), Payer: b.samePool(later, l.Payer)}
		}
		slot := b.booking.slots.Take()
		*b.bookings.Edit(b.gen, slot) = &r
		b.indexBooking(slot)
	}
}

// restorePools copies the given pools from the ledger that is being replaced, if the backup lacks them. A backup lacks
// a pool if the pool's license was installed after the backup was taken.
func (b *Ledger) restorePools(old *Ledger, pools []uint32) {
	added := false
	for _, i := range pools {
		if i != 0 && b.ensurePool(old.pools.At(i).PoolKey) {
			added = true
		}
	}
	if added {
		b.recount()
	}
}

// samePool converts a pool's row number in another ledger to its row number in this ledger. It returns 0 if this
// ledger does not have the pool.
func (b *Ledger) samePool(other *Ledger, pool uint32) uint32 {
	if pool == 0 {
		return 0
	}
	return b.findPool(other.pools.At(pool).PoolKey)
}

func (b *Ledger) hasLease(ref Ref, id SessionID) bool {
	slot := b.findLease(ref.ID)
	return slot != 0 && b.leases.At(slot).Token == ref.Token && b.sessions.At(b.leases.At(slot).Session).ID == id
}

// dropEnded removes the leases and sessions that have ended since the backup was taken. It emits no events, because
// the cluster already reported the end of each lease.
func (b *Ledger) dropEnded(later *Ledger) {
	var leases, sessions []uint32
	b.eachLease(func(slot uint32, l *leaseRow) bool {
		if !later.hasLease(Ref{l.id(slot), l.Token}, b.sessions.At(l.Session).ID) {
			leases = append(leases, slot)
		}
		return true
	})
	for _, slot := range leases {
		b.release(slot, ReleasedNormal)
	}
	b.events = nil
	b.eachSession(func(slot uint32, _ *sessionRow) bool {
		sessions = append(sessions, slot)
		return true
	})
	for _, slot := range sessions {
		s := b.sessions.Edit(b.gen, slot)
		at := later.findSession(s.ID)
		if at == 0 {
			b.forgetSession(slot)
			continue
		}
		now := later.sessions.At(at)
		s.Incarnation, s.Seq = now.Incarnation, now.Seq
		b.setLastResult(slot, later.lastResult(at))
		if now.closed() && !s.closed() {
			b.closeSession(slot)
		}
	}
}

// endMissing runs on the ledger that a restore replaces. It ends all queue entries, and all leases that are missing
// from the restored ledger. Ending these leases ensures that their usage is recorded.
func (b *Ledger) endMissing(next *Ledger) {
	b.endAllPlaces()
	var gone []uint32
	b.eachLease(func(slot uint32, l *leaseRow) bool {
		if !next.hasLease(Ref{l.id(slot), l.Token}, b.sessions.At(l.Session).ID) {
			gone = append(gone, slot)
		}
		return true
	})
	for _, slot := range gone {
		b.release(slot, ReleasedByAdmin)
	}
}

// fence applies a Fence command. It blocks checkouts for as long as clients may hold leases that the ledger
// does not know about.
func (b *Ledger) fence() Reply {
	minimum, times := max(unknownFence, b.FenceUntil.Sub(b.Now())), leaseTimes{}
	if b.legacy() {
		minimum = max(minimum, b.longestLeaseTime())
	} else {
		times.coverLedger(b)
	}
	b.startFences(times, minimum)
	b.High = max(b.High, b.Floor) + generation
	b.Floor = b.High
	return Reply{}
}

// A restore adds the generation constant to the minimum fencing token, so that new tokens exceed all earlier ones. The
// constant is larger than the number of log entries that a cluster can write between a backup and its restore.
const generation = 1 << 32
