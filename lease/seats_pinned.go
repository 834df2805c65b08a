package lease

import (
	"fmt"
)

// A pinned lease ends at a fixed time. Heartbeats do not extend a pinned lease, and closing its session does not end
// it. The session's record is kept for as long as the lease exists, because the record says who holds the lease.
// Clients cannot use a closed session, even while its record is kept.
//
// The fixed end times (pins) are stored in a separate table, so that ordinary leases need no extra memory.

// PinKind is the reason why a lease has a fixed end time.
type PinKind uint8

// These are the reasons why a lease can have a fixed end time.
const (
	// PinBorrowed marks a borrowed lease. The holder of the borrow token may use the seats offline until the borrow
	// period ends.
	PinBorrowed PinKind = iota + 1
	// PinLingering marks a lease that was checked in but whose seats stay in use for the linger time.
	PinLingering
	// PinReplaced marks a lease that lost its shared seat to another session after its heartbeats stopped. The old
	// holder may still be using the seat until the lease's grace period ends.
	PinReplaced
	// PinKilled marks a lease that an operator killed, but whose seats stay in use for a while because the
	// license requires it. Nobody can reuse the seats, because the old holder may still be running.
	PinKilled
)

// Pin records that a lease ends at a fixed time, and why.
type Pin struct {
	Kind PinKind
	// End is the cluster time at which the lease's seats become free.
	End Time
	// Until is the expiry date in the borrow token, or 0 if the lease is not borrowed.
	Until Date
	// Revoked is true if the borrowed lease was revoked. An offline borrower may not know about the revocation, so the
	// seats stay in use (quarantined) until the End time.
	Revoked bool
}

// PinRecord stores a lease's fixed end time in a snapshot.
type PinRecord struct {
	Slot uint32 // the lease's slot
	Pin
}

// pinAt returns the fixed end time of a lease, or nil for an ordinary lease.
func (t *tables) pinAt(slot leaseSlot) *Pin {
	if p := t.pins.At(slot); p != nil {
		return *p
	}
	return nil
}

// pin gives a live lease a fixed end time, replacing any previous one.
func (ld *Ledger) pin(slot leaseSlot, p Pin) {
	ld.forgetPin(slot)
	kept := p
	ld.setPin(slot, &kept)
	if p.Kind == PinLingering {
		ld.indexLingering(slot)
		ld.markForService(ld.poolAt(slot)) // a waiting request from the same user and host can reuse the seat
		if ld.sharedByDraw(ld.poolAt(slot)) {
			ld.markForService(ld.payerOf(ld.leases.At(slot).Charge)) // another session can now share the suite seat
		}
	}
	if p.Kind != PinOffered && ld.applies(waitersCanBeOvertaken) { // the session can no longer free these seats by checking in
		ld.markAfterReturn(ld.poolAt(slot))
		ld.markAfterReturn(ld.payerOf(ld.leases.At(slot).Charge))
	}
	ld.reindexDue(slot)
	ld.outdateClaims(ld.leases.At(slot).Session)
}

// unpin removes the fixed end time of a lease, so that heartbeats extend the lease again.
func (ld *Ledger) unpin(slot leaseSlot) {
	ld.forgetPin(slot)
	ld.reindexDue(slot)
	ld.countHoldings(ld.leases.At(slot).Session)
}

func (ld *Ledger) forgetPin(slot leaseSlot) {
	ld.unindexLingering(slot)
	if ld.pinAt(slot) != nil {
		ld.setPin(slot, nil)
	}
}

// setPin replaces the fixed end time of a lease, and updates the counters that depend on it.
func (ld *Ledger) setPin(slot leaseSlot, p *Pin) {
	charge, was := ld.leases.At(slot).Charge, ld.pinAt(slot)
	ld.postPins(charge, -1)
	*ld.pins.Edit(ld.gen, slot) = p
	ld.postPins(charge, 1)
	for _, pool := range [...]poolSlot{ld.poolAt(slot), ld.payerOf(charge)} {
		ld.reviewDeadlines(pool, was)
		ld.reviewDeadlines(pool, p)
	}
	if was != nil && was.Kind == PinOffered {
		ld.pinned.offers--
	}
	if p != nil && p.Kind == PinOffered {
		ld.pinned.offers++
	}
}

// reindexDue removes a lease from the expiry index and inserts it again. The index corrects itself only when a
// deadline moves later, but a new fixed end time can be earlier than the old deadline.
func (ld *Ledger) reindexDue(slot leaseSlot) {
	pool := ld.poolAt(slot)
	ld.leaseIndex.byDeadline().Remove(pool, slot)
	ld.leaseIndex.byDeadline().Push(pool, slot, ld.leaseDue(slot))
	ld.reindexGroup(ld.groupOf(slot))
}

// stillHeld reports whether a session may still use its lease. A lease is unusable once it has been checked in,
// killed, revoked or replaced on a shared seat.
func (ld *Ledger) stillHeld(slot leaseSlot) bool {
	p := ld.pinAt(slot)
	return p == nil || p.Kind == PinOffered || p.Kind == PinBorrowed && !p.Revoked
}

// allPinned reports whether all leases of a session have a fixed end time. If so, closing the session affects none of
// its leases.
func (ld *Ledger) allPinned(s *sessionRow) bool {
	pinned := true
	ld.eachLeaseOf(s, func(slot leaseSlot, _ *leaseRow) { pinned = pinned && ld.pinAt(slot) != nil })
	return pinned
}

func (ld *Ledger) stateOf(slot leaseSlot) State {
	if p := ld.pinAt(slot); p != nil {
		switch {
		case p.Kind == PinLingering, p.Kind == PinReplaced, p.Kind == PinKilled:
			return Lingering
		case p.Kind == PinOffered, p.external():
			return Active
		case p.Revoked:
			return Quarantined
		}
		return Borrowed
	}
	if ld.deadlineOf(slot) <= ld.Now() {
		return Expiring
	}
	return Active
}

// dueReason returns the release reason for a lease that has expired.
func (ld *Ledger) dueReason(slot leaseSlot) Release {
	p := ld.pinAt(slot)
	switch {
	case p == nil, p.Kind == PinReplaced:
		return ReleasedMissedHeartbeat
	case p.Kind == PinLingering:
		return ReleasedLingerOver
	case p.Kind == PinOffered:
		return ReleasedDequeued
	case p.Revoked, p.Kind == PinKilled:
		return ReleasedByAdmin
	}
	return ReleasedTimeout
}

// Pins calls yield for each lease that has a fixed end time, in table order.
func (f *View) Pins(yield func(r *PinRecord) bool) {
	f.t.pins.All(func(i leaseSlot, p **Pin) bool { return *p == nil || yield(&PinRecord{uint32(i), **p}) })
}

// Pin loads the fixed end time of a lease. The lease must already be loaded.
func (l *Loader) Pin(r PinRecord) {
	slot := leaseSlot(r.Slot)
	x := l.ledger.leases.At(slot)
	switch {
	case x == nil || x.free():
		l.fail("a fixed end time is stored for row %d of the lease table, but the row is empty", r.Slot)
	case l.ledger.pinAt(slot) != nil:
		l.fail("the lease in row %d has two fixed end times", r.Slot)
	case (r.Kind < PinBorrowed || r.Kind > PinKilled) && r.Kind != PinOffered && !r.external(), r.Revoked && r.Kind != PinBorrowed, r.End < 0:
		l.fail("the lease in row %d has an invalid record of its fixed end time", r.Slot)
	default:
		kept := r.Pin
		*l.ledger.pins.Edit(l.ledger.gen, slot) = &kept
	}
}

// checkPins verifies that every Pin belongs to a live lease, and that every lease of a closed session has a fixed end
// time.
func (ld *Ledger) checkPins() (err error) {
	ld.pins.All(func(i leaseSlot, p **Pin) bool {
		if l := ld.leases.At(i); *p != nil && (l == nil || l.free()) {
			err = fmt.Errorf("row %d of the lease table has a fixed end time but no lease", i)
		}
		return err == nil
	})
	ld.eachLease(func(i leaseSlot, l *leaseRow) bool {
		if err == nil && ld.sessions.At(l.Session).closed() && ld.pinAt(i) == nil {
			err = fmt.Errorf("lease %d belongs to a closed session but has no fixed end time", l.id(i))
		}
		return err == nil
	})
	return err
}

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

// movePins shifts the fixed end times of all leases when a restore changes the cluster time. Nobody knows how much
// real time has passed since the backup, so each lease keeps its full remaining time.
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
