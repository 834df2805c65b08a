package lease

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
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
	// license requires it. The seats cannot be reused, because the old holder may still be running.
	PinKilled
	// PinIdle marks a lease that the idle timeout has reclaimed, and whose program has not confirmed the loss.
	PinIdle
	// PinRequeued is like PinKilled, for a lease whose program may wait for new seats.
	PinRequeued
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

// possible reports whether the ledger could have created this pin.
func (p *Pin) possible() bool {
	knownKind := between(p.Kind, PinBorrowed, PinRequeued) || p.Kind == PinOffered || p.external()
	validRevocation := !p.Revoked || p.Kind == PinBorrowed
	return knownKind && validRevocation && p.End >= 0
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
	ld.reviewExcess(ld.groupsOf(slot))
	ld.outdateClaims(ld.leases.At(slot).Session)
}

// unpin removes the fixed end time of a lease, so that heartbeats extend the lease again.
func (ld *Ledger) unpin(slot leaseSlot) {
	ld.forgetPin(slot)
	ld.reindexDue(slot)
	ld.waitlists.countHoldings(ld, ld.leases.At(slot).Session)
}

func (ld *Ledger) forgetPin(slot leaseSlot) {
	ld.unindexLingering(slot)
	if ld.pinAt(slot) != nil {
		ld.setPin(slot, nil)
	}
}

// setPin replaces the fixed end time of a lease, and updates the counters that depend on it.
func (ld *Ledger) setPin(slot leaseSlot, p *Pin) {
	charge := ld.leases.At(slot).Charge
	was := ld.pinAt(slot)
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
	if p != nil && p.Kind == PinBorrowed {
		return !p.Revoked
	}
	return p == nil || p.Kind == PinOffered
}

// allPinned reports whether all leases of a session have a fixed end time. If so, closing the session affects none of
// its leases.
func (ld *Ledger) allPinned(s *sessionRow) bool {
	pinned := true
	ld.eachLeaseOf(s, func(slot leaseSlot, _ *leaseRow) { pinned = pinned && ld.pinAt(slot) != nil })
	return pinned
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

// pinnedSeats counts the seats of a pool that cannot be freed before a known time, such as borrowed and lingering
// seats. The counts include license tokens and suite seats that pay for borrowed or lingering leases.
type pinnedSeats struct {
	// borrowedUntil counts borrowed seats by the expiry date in their borrow tokens. The other two counters use the
	// cluster time at which the seats become free.
	borrowedUntil table.Sums[int64]
	borrowed, all table.Sums[int64]
	groups        map[seatGroup]bool
	// borrowedCharges counts the borrowed seats, without license tokens or suite seats that pay for other features.
	// Only log versions 1 to 4 use this count.
	borrowedCharges int
}

// pinIndex counts the seats of pinned leases.
type pinIndex struct {
	byPool map[poolSlot]*pinnedSeats // only for pools that have such seats
	offers int                       // leases that were granted from the queue but not yet accepted
}

// empty reports whether no seat of any pool stays in use until a fixed time.
func (x *pinIndex) empty() bool { return len(x.byPool) == 0 }

// has reports whether some seats of a pool stay in use until a fixed time.
func (x *pinIndex) has(pool poolSlot) bool { return x.byPool[pool] != nil }

// offerCount returns the number of leases that were granted from the queue but not yet accepted.
func (x *pinIndex) offerCount() int { return x.offers }

// seatsPast returns how many seats of a pool cannot become free by a deadline.
func (x *pinIndex) seatsPast(pool poolSlot, by deadline) int {
	switch p := x.byPool[pool]; {
	case p == nil || by.at == 0:
		return 0
	case by.rolling:
		return p.borrowed.After(int64(by.at))
	default:
		return p.all.After(int64(by.at))
	}
}

// groupsIn yields the charges and draws that have pinned seats of a pool, in no particular order. The pool must have some.
func (x *pinIndex) groupsIn(pool poolSlot) iter.Seq[seatGroup] {
	return maps.Keys(x.byPool[pool].groups)
}

// pinEnd is a filter for leases that end at a fixed time. The function returns a lease's end time and whether to count
// the lease.
type pinEnd func(p *Pin) (end int64, counted bool)

func borrowedUntil(p *Pin) (int64, bool) { return int64(p.Until), p.Kind == PinBorrowed }

// A direct checkout on a third-party server counts like a borrowed seat that is never returned.
func borrowedEnd(p *Pin) (int64, bool) {
	return int64(p.End), p.Kind == PinBorrowed || p.Kind == PinExternal
}

func fixedEnd(p *Pin) (int64, bool) {
	return int64(p.End), p.Kind != PinOffered && p.Kind != PinExternalJob && p.Kind != PinIdle
}

// pinnedStep is a number of seats that stay in use until a fixed time.
type pinnedStep struct {
	end   int64
	seats int
}

// pinnedSteps lists the fixed times at which the seats of a charge or draw become free, latest first, with the number
// of seats for each time. A seat that several leases share counts once.
func (ld *Ledger) pinnedSteps(g seatGroup, endOf pinEnd) (steps []pinnedStep) {
	if g == 0 {
		return nil
	}
	charges := []chargeSlot{g.charge()}
	if g.draw() != 0 {
		charges = ld.draws.At(g.draw()).Charges
	}
	for _, charge := range charges {
		for _, slot := range ld.members(charge) {
			p := ld.pinAt(slot)
			if p == nil {
				continue
			}
			if end, counted := endOf(p); counted {
				seats := int(ld.leases.At(slot).Count)
				if g.draw() != 0 {
					seats = ld.costOf(slot)
				}
				steps = append(steps, pinnedStep{end, seats})
			}
		}
	}
	slices.SortFunc(steps, func(x, y pinnedStep) int { return cmp.Compare(y.end, x.end) })
	covered := 0
	for i := range steps {
		steps[i].seats = max(0, steps[i].seats-covered)
		covered += steps[i].seats
	}
	return slices.DeleteFunc(steps, func(step pinnedStep) bool { return step.seats == 0 })
}

func seatsAfter(steps []pinnedStep, t int64) (seats int) {
	for _, step := range steps {
		if step.end > t {
			seats += step.seats
		}
	}
	return seats
}

// postPins adds the seats of a charge that stay in use until a fixed time to the counters (sign 1), or subtracts them
// (sign -1). The license tokens or suite seats that pay for the charge are counted too. Only setPin needs to call
// postPins, because a lease never has a fixed end time when it joins or leaves a charge.
func (ld *Ledger) postPins(charge chargeSlot, sign int) {
	ld.postPinsOf(ld.charges.At(charge).Pool, seatGroup(charge), sign)
	if draw := ld.drawOf(charge); draw != 0 {
		ld.postPinsOf(ld.draws.At(draw).Pool, groupOfDraw(draw), sign)
	}
}

func (ld *Ledger) postPinsOf(pool poolSlot, g seatGroup, sign int) {
	all := ld.pinnedSteps(g, fixedEnd)
	if len(all) == 0 {
		return
	}
	p := ld.pinned.byPool[pool]
	if p == nil {
		p = &pinnedSeats{groups: map[seatGroup]bool{}}
		ld.pinned.byPool[pool] = p
	}
	for _, step := range all {
		p.all.Add(step.end, sign*step.seats)
	}
	for _, step := range ld.pinnedSteps(g, borrowedUntil) {
		p.borrowedUntil.Add(step.end, sign*step.seats)
	}
	for _, step := range ld.pinnedSteps(g, borrowedEnd) {
		p.borrowed.Add(step.end, sign*step.seats)
		if g.draw() == 0 {
			p.borrowedCharges += sign * step.seats
		}
	}
	if sign > 0 {
		p.groups[g] = true
		return
	}
	delete(p.groups, g)
	if len(p.groups) == 0 {
		delete(ld.pinned.byPool, pool)
	}
}

// borrowedAt returns how many seats of a pool are still borrowed on a date.
func (x *pinIndex) borrowedAt(pool poolSlot, date Date) int {
	if p := x.byPool[pool]; p != nil {
		return p.borrowedUntil.After(int64(date))
	}
	return 0
}

// indexPins rebuilds the counters of seats that stay in use until a fixed time.
func (ld *Ledger) indexPins() {
	ld.pinned = pinIndex{byPool: map[poolSlot]*pinnedSeats{}}
	ld.pins.All(func(slot leaseSlot, pin **Pin) bool {
		if *pin == nil {
			return true
		}
		if (*pin).Kind == PinOffered {
			ld.pinned.offers++
		}
		post := func(pool poolSlot, g seatGroup) {
			if p := ld.pinned.byPool[pool]; p == nil || !p.groups[g] {
				ld.postPinsOf(pool, g, 1)
			}
		}
		charge := ld.leases.At(slot).Charge
		post(ld.poolAt(slot), seatGroup(charge))
		if draw := ld.drawOf(charge); draw != 0 {
			post(ld.draws.At(draw).Pool, groupOfDraw(draw))
		}
		return true
	})
}

// checkPinned verifies the counters of pinned seats and the index of lingering leases, by rebuilding them.
func (ld *Ledger) checkPinned() error {
	fresh := *ld
	fresh.indexPins()
	same := func(x, y *pinnedSeats) bool {
		sameSums := x.all.Equal(&y.all) && x.borrowed.Equal(&y.borrowed) && x.borrowedUntil.Equal(&y.borrowedUntil)
		return sameSums && x.borrowedCharges == y.borrowedCharges && maps.Equal(x.groups, y.groups)
	}
	if !maps.EqualFunc(ld.pinned.byPool, fresh.pinned.byPool, same) {
		return errors.New("the counters of borrowed and lingering seats do not match the leases")
	}
	fresh.reindexLingering()
	if !maps.EqualFunc(ld.lingering, fresh.lingering, slices.Equal) {
		return fmt.Errorf("the index of lingering leases is wrong (principals: %d expected, %d indexed)", len(fresh.lingering), len(ld.lingering))
	}
	return nil
}

// borrowedInPool returns how many seats of a pool are borrowed. License tokens and suite seats that pay for borrowed
// seats are not counted.
func (x *pinIndex) borrowedInPool(pool poolSlot) int {
	if p := x.byPool[pool]; p != nil {
		return p.borrowedCharges
	}
	return 0
}

// lingerKey identifies the pool of a lingering seat and the client that may reuse the seat.
type lingerKey struct {
	pool poolSlot
	who  Principal
}

// lingerIndex lists the lingering leases by the pool and the client that may reuse them.
type lingerIndex map[lingerKey][]leaseSlot

func (x lingerIndex) empty() bool { return len(x) == 0 }

// lingerKeysOf returns the index keys of a lingering lease. Every lease has a key for its pool. A lease of a suite
// component has a second key for the suite's pool.
func (ld *Ledger) lingerKeysOf(slot leaseSlot) []lingerKey {
	l := ld.leases.At(slot)
	keys := []lingerKey{{ld.poolAt(slot), ld.seatKeyOf(ld.holderOf(slot))}}
	if ld.pools.At(keys[0].pool).Draw.Suite && ld.applies(lingeringPaymentsAreReused) {
		keys = append(keys, lingerKey{ld.payerOf(l.Charge), keys[0].who})
	}
	return keys
}

// indexLingering adds a lease to the index of lingering leases. The index lists each client's leases from oldest to
// newest.
func (ld *Ledger) indexLingering(slot leaseSlot) {
	order := func(x, y leaseSlot) int { return cmp.Compare(ld.leases.At(x).id(x), ld.leases.At(y).id(y)) }
	if !ld.applies(oldestLingeringLeaseFirst) {
		order = cmp.Compare
	}
	for _, k := range ld.lingerKeysOf(slot) {
		at, _ := slices.BinarySearchFunc(ld.lingering[k], slot, order)
		ld.lingering[k] = slices.Insert(ld.lingering[k], at, slot)
	}
}

func (ld *Ledger) unindexLingering(slot leaseSlot) {
	if !ld.lingers(slot) {
		return
	}
	for _, k := range ld.lingerKeysOf(slot) {
		list := slices.DeleteFunc(ld.lingering[k], func(x leaseSlot) bool { return x == slot })
		ld.lingering[k] = list
		if len(list) == 0 {
			delete(ld.lingering, k)
		}
	}
}

func (ld *Ledger) reindexLingering() {
	ld.lingering = lingerIndex{}
	ld.pins.All(func(slot leaseSlot, p **Pin) bool {
		if *p != nil && (*p).Kind == PinLingering {
			ld.indexLingering(slot)
		}
		return true
	})
}

// lingeringMember returns a lingering lease among the leases that share a seat, or 0 if there is none. No program uses
// a lingering lease, so a new session can replace it when the shared seat is full.
func (ld *Ledger) lingeringMember(charge chargeSlot) leaseSlot {
	members := ld.members(charge)
	if i := slices.IndexFunc(members, ld.lingers); i >= 0 {
		return members[i]
	}
	return 0
}

// lingers reports whether a lease has been checked in but its seats are still held for the linger time.
func (ld *Ledger) lingers(slot leaseSlot) bool {
	p := ld.pinAt(slot)
	return p != nil && p.Kind == PinLingering
}

// lingerSeats returns how many seats become free for a request that reuses a lingering lease.
func (ld *Ledger) lingerSeats(slot leaseSlot) int {
	if len(ld.members(ld.leases.At(slot).Charge)) > 1 {
		return 0 // other leases share the seats, so the request joins them and no seat is freed
	}
	return len(ld.seats(ld.leases.At(slot).Charge))
}
