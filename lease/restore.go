package lease

import (
	"slices"
	"time"
)

// grantsLift is how far a restore lifts the count of grants, and with it lease ids: more
// than are made between a backup and its restore where the ledger that was lost in
// between cannot say. The 40 bits of an id that count grants last for 4,000 restores.
const grantsLift = 1 << 28

// Resume makes b, which was loaded from a backup, the successor of old, the ledger that
// it replaces in one step of the log:
//
//   - time and calendar go on from the later of the two, never back;
//   - every session of the backup is renewed: its holder has heartbeat meanwhile, and was
//     promised a time that the backup does not know of;
//   - each feature is fenced until every lease that either ledger may have granted has expired
//     (fence.go);
//   - tokens and lease ids start above all that either gave.
//
// known says that old is where b's own cluster went since the backup. Then what has ended
// since does not come back: its seat may be somebody else's by now. Bookings and borrowed
// leases are those of old. Requests that were answered since stay answered. If it is not known, nobody can say, and the fence lasts
// for one term of the default profile at least; what nobody renews runs out.
func (b *Book) Resume(old *Book, known bool) { b.resume(old, known && old.Now() >= b.Now(), 0) }

// resume is Resume. A chosen fence other than 0 replaces unknownFence.
func (b *Book) resume(old *Book, known bool, chosen time.Duration) {
	fence := max(0, b.FenceUntil.Sub(b.Now()), old.FenceUntil.Sub(old.Now()), chosen)
	if !known && chosen == 0 {
		fence = max(fence, unknownFence)
	}
	times := leaseTimes{}
	if b.legacy() {
		fence = max(fence, b.longestTerm(), old.longestTerm())
	} else {
		times.coverLedger(b)
		times.coverLedger(old)
	}
	was, date := b.Now(), b.Header.Calendar
	if old.Now() >= b.Now() { // else b is of a cluster that got further: its own clock holds
		h := &old.Header
		b.Header.Now, b.Anchor, b.AnchorTime, b.HeldSince = h.Now, h.Anchor, h.AnchorTime, h.HeldSince
		b.Header.Calendar = h.Calendar
	}
	if date = max(date, old.Header.Calendar); b.Header.Calendar < date { // of the other ledger, whose anchor is of another time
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
	b.Grants = max(b.Grants, old.Grants) + grantsLift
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
	b.offerClusterKey(old.clusterSeed) // the backup's own comes first: its licences name it
	b.restoreBorrowed(old, b.Now()-old.Now(), known && !b.legacy())
	if !b.legacy() {
		b.restoreBookings(old, known, b.Now()-was)
	}
	b.acceptAllOffers()
	old.endMissing(b)
	b.settleReservations()
	old.settleReservations()
}

// Recover makes b, the ledger of one node that is left of a cluster that has lost its
// majority, one to go on with. It is the last known state of unknown age: the lost nodes may
// have acknowledged more. So it is treated like a backup of a cluster that nobody can ask:
// sessions get a whole term, tokens and lease ids are lifted, and checkouts wait. fence is
// for how long, but never less than the longest term that the ledger knows; 0 means that
// and one term of the default profile at least, for licences that the lost nodes may have
// known of.
func (b *Book) Recover(fence time.Duration) { b.resume(NewBook(), false, max(0, fence)) }

// restoreBookings replaces the bookings of the backup with those of the later ledger, if that is known.
// Otherwise it moves their ends with the clock, so that none ends early.
func (b *Book) restoreBookings(later *Book, known bool, moved Time) {
	(&Frozen{b.tables}).Bookings(func(slot uint32, r *BookingRecord) bool {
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

// copyBookings adds the bookings that were made after the backup. The leases of their jobs are lost, so
// all their seats are unused.
func (b *Book) copyBookings(later *Book) {
	var missing []BookingRecord
	var pools []uint32
	(&Frozen{later.tables}).Bookings(func(_ uint32, r *BookingRecord) bool {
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

// restorePools adds those of some pools of old that the backup lacks, because it is older than their
// license.
func (b *Book) restorePools(old *Book, pools []uint32) {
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

// samePool finds a pool of another ledger in this one.
func (b *Book) samePool(other *Book, pool uint32) uint32 {
	if pool == 0 {
		return 0
	}
	return b.findPool(other.pools.At(pool).PoolKey)
}

// hasLease says whether the ledger has this lease of this session.
func (b *Book) hasLease(ref Ref, id SessionID) bool {
	slot := b.findLease(ref.ID)
	return slot != 0 && b.leases.At(slot).Token == ref.Token && b.sessions.At(b.leases.At(slot).Session).ID == id
}

// dropEnded takes out what the later ledger knows to have ended. That was told and
// recorded when it happened.
func (b *Book) dropEnded(later *Book) {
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
		b.setLastAnswer(slot, later.lastAnswer(at))
		if now.closed() && !s.closed() {
			b.closeSession(slot)
		}
	}
}

// endMissing ends the places in the queue and the leases that the successor does not have, for
// the records.
func (b *Book) endMissing(next *Book) {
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

// fence starts the time after a restore in which leases may be held that the ledger
// does not know.
func (b *Book) fence() Reply {
	minimum, times := max(unknownFence, b.FenceUntil.Sub(b.Now())), leaseTimes{}
	if b.legacy() {
		minimum = max(minimum, b.longestTerm())
	} else {
		times.coverLedger(b)
	}
	b.startFences(times, minimum)
	b.High = max(b.High, b.Floor) + generation
	b.Floor = b.High
	return Reply{}
}

// generation is how far a restore lifts the tokens: more entries than a cluster can
// write between a backup and its restore.
const generation = 1 << 32
