package lease

import (
	"fmt"
)

// A pinned lease ends at a fixed time: no heartbeat moves it, and the end of its session
// does not end it. Its session's row stays for as long as it lives, because owner and
// share key stand there; if the session was closed nobody can act through it.
//
// Pins stand in a table of their own, so that ordinary leases pay nothing for them.

// PinKind says why a lease's end is fixed.
type PinKind uint8

// Kinds of pins.
const (
	// PinBorrowed: a holder believes in it offline, by a signed token, until its end.
	PinBorrowed PinKind = iota + 1
	// PinLingering: it was checked in, and its seats stay charged for a while.
	PinLingering
	// PinReplaced: its session fell silent, and another took its place on a shared seat. The old
	// holder may still use the seat until the end.
	PinReplaced
	// PinKilled: an operator reclaimed it, and the license keeps its seats in use for a while. Nobody can
	// reuse them, because the old holder may still be running.
	PinKilled
)

// Pin is the fixed end of a lease.
type Pin struct {
	Kind PinKind
	// End is when its seats come free, in cluster time.
	End Time
	// Until is the calendar date that its holder was told; 0: nobody was told one.
	Until Calendar
	// Revoked: the holder may not use it any more, but may not know; its seats stay
	// charged until End (quarantine).
	Revoked bool
}

// PinRecord is a Pin in a snapshot.
type PinRecord struct {
	Slot uint32 // of its lease
	Pin
}

// pinAt is the pin of a lease; nil if it has none.
func (t *tables) pinAt(slot uint32) *Pin {
	if p := t.pins.At(slot); p != nil {
		return *p
	}
	return nil
}

// pin fixes the end of a live lease, or fixes it anew.
func (b *Book) pin(slot uint32, p Pin) {
	b.forgetPin(slot)
	kept := p // only what is remembered goes to the heap
	b.setPin(slot, &kept)
	if p.Kind == PinLingering {
		b.indexLingering(slot)
		b.markForService(b.poolAt(slot)) // its principal may wait for one
		if b.sharedByDraw(b.poolAt(slot)) {
			b.markForService(b.payerOf(b.leases.At(slot).Group)) // and its session has a place less on the suite
		}
	}
	if p.Kind != PinOffered && !b.legacy() { // its session no longer counts as a holder that could return it
		b.markAfterReturn(b.poolAt(slot))
		b.markAfterReturn(b.payerOf(b.leases.At(slot).Group))
	}
	b.reindexDue(slot)
	b.outdateClaims(b.leases.At(slot).Session)
}

// unpin gives a lease back to the heartbeat of its session.
func (b *Book) unpin(slot uint32) {
	b.forgetPin(slot)
	b.reindexDue(slot)
	b.countHoldings(b.leases.At(slot).Session)
}

func (b *Book) forgetPin(slot uint32) {
	b.unindexLingering(slot)
	if b.pinAt(slot) != nil {
		b.setPin(slot, nil)
	}
}

// setPin replaces the pin of a lease, and updates the counters of offers and pinned seats.
func (b *Book) setPin(slot uint32, p *Pin) {
	charge, was := b.leases.At(slot).Group, b.pinAt(slot)
	b.postPins(charge, -1)
	*b.pins.Edit(b.gen, slot) = p
	b.postPins(charge, 1)
	for _, pool := range [...]uint32{b.poolAt(slot), b.payerOf(charge)} {
		b.reviewDeadlines(pool, was)
		b.reviewDeadlines(pool, p)
	}
	if was != nil && was.Kind == PinOffered {
		b.offers--
	}
	if p != nil && p.Kind == PinOffered {
		b.offers++
	}
}

// reindexDue inserts a lease into the due index again. A pin may bring its end forward, which the
// lazy index would not notice.
func (b *Book) reindexDue(slot uint32) {
	pool := b.poolAt(slot)
	b.dueLeases.Remove(pool, slot)
	b.dueLeases.Push(pool, slot, b.leaseDue(slot))
	b.reindexGroup(b.groupOf(slot))
}

// stillHeld says whether its session still holds the lease: it does not hold what it has checked in,
// or what was revoked.
func (b *Book) stillHeld(slot uint32) bool {
	p := b.pinAt(slot)
	return p == nil || p.Kind == PinOffered || p.Kind == PinBorrowed && !p.Revoked
}

// holdsNone says whether a session has no leases but pinned ones, which its end does not
// touch.
func (b *Book) holdsNone(s *sessionRow) bool {
	pinned := true
	b.eachLeaseOf(s, func(slot uint32, _ *leaseRow) { pinned = pinned && b.pinAt(slot) != nil })
	return pinned
}

// stateOf derives the state of a live lease.
func (b *Book) stateOf(slot uint32) State {
	if p := b.pinAt(slot); p != nil {
		switch {
		case p.Kind == PinLingering, p.Kind == PinReplaced, p.Kind == PinKilled:
			return Lingering
		case p.Kind == PinOffered:
			return Active
		case p.Revoked:
			return Quarantined
		}
		return Borrowed
	}
	if b.deadlineOf(slot) <= b.Now() {
		return Expiring
	}
	return Active
}

// dueReason is why a lease ends that nobody gave back in time.
func (b *Book) dueReason(slot uint32) Release {
	p := b.pinAt(slot)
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

// Pins calls yield for each pinned lease in slot order.
func (f *Frozen) Pins(yield func(r *PinRecord) bool) {
	f.t.pins.All(func(i uint32, p **Pin) bool { return *p == nil || yield(&PinRecord{i, **p}) })
}

// Pin pins a lease that was given before.
func (l *Loader) Pin(r PinRecord) {
	x := l.b.leases.At(r.Slot)
	switch {
	case x == nil || x.free():
		l.fail("pin of lease slot %d, which is empty", r.Slot)
	case l.b.pinAt(r.Slot) != nil:
		l.fail("lease slot %d is pinned twice", r.Slot)
	case (r.Kind < PinBorrowed || r.Kind > PinKilled) && r.Kind != PinOffered, r.Revoked && r.Kind != PinBorrowed, r.End < 0:
		l.fail("lease slot %d has an impossible pin", r.Slot)
	default:
		kept := r.Pin
		*l.b.pins.Edit(l.b.gen, r.Slot) = &kept
	}
}

// checkPins requires every pin on a live lease, and every lease of a closed session pinned.
func (b *Book) checkPins() (err error) {
	b.pins.All(func(i uint32, p **Pin) bool {
		if l := b.leases.At(i); *p != nil && (l == nil || l.free()) {
			err = fmt.Errorf("slot %d is pinned and has no lease", i)
		}
		return err == nil
	})
	b.eachLease(func(i uint32, l *leaseRow) bool {
		if err == nil && b.sessions.At(l.Session).closed() && b.pinAt(i) == nil {
			err = fmt.Errorf("lease %d is of a closed session", l.id(i))
		}
		return err == nil
	})
	return err
}

// keepPins takes the pins over from the later ledger for the leases that both have: a
// holder offline believes what it was told last. Called before leases are dropped.
func (b *Book) keepPins(later *Book) {
	b.eachLease(func(slot uint32, l *leaseRow) bool {
		if !later.hasLease(Ref{l.id(slot), l.Token}, b.sessions.At(l.Session).ID) {
			return true
		}
		switch p := later.pinAt(slot); {
		case p != nil:
			b.pin(slot, *p)
		case b.pinAt(slot) != nil:
			b.unpin(slot)
		}
		return true
	})
}

// movePins moves the end of all pins by what the clock moved when the ledger became that
// of another cluster: nobody knows how much of that passed since, so none ends early.
func (b *Book) movePins(by Time) {
	var slots []uint32
	b.pins.All(func(i uint32, p **Pin) bool {
		if *p != nil {
			slots = append(slots, i)
		}
		return true
	})
	for _, slot := range slots {
		p := *b.pinAt(slot)
		p.End += by
		b.pin(slot, p)
	}
}
