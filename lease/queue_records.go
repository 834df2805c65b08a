package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// This file saves, loads and checks the wait queue.

// Left is the reason in a Dequeued event if the client left the queue or its session ended.
const Left Reason = "left"

// reindexQueue rebuilds the indexes of queue entries. The waitlists are rebuilt later, because they depend on
// the pool totals.
func (ld *Ledger) reindexQueue() {
	ld.queue = newQueueIndex()
	ld.entries.All(func(i entrySlot, p **QueueRecord) bool {
		if *p != nil {
			ld.queue.slots.MarkTaken(i)
			ld.indexEntry(i, *p)
			ld.queue.due.Push(i, ld.entryDue(i))
		}
		return true
	})
	for _, of := range ld.queue.ofSession {
		slices.SortFunc(of, func(x, y entrySlot) int { return cmp.Compare(ld.entryAt(x).Ticket, ld.entryAt(y).Ticket) })
	}
}

func (ld *Ledger) indexEntry(slot entrySlot, p *QueueRecord) {
	q, tenant := &ld.queue, ld.owner(p.session()).tenant()
	q.n++
	q.name(p.Handle, slot)
	q.ofSession[p.session()] = append(q.ofSession[p.session()], slot)
	q.ofTenant.add(tenant, slot)
	if p.Books != "" {
		q.ofBooking[ld.bookingKeyOf(p)] = slot
		q.bookingsOfTenant.add(tenant, slot)
	}
	if p.Cancelled {
		q.cancelled++
	}
}

// emptyQueue removes all queue entries from a ledger that was loaded from a backup. Waiting clients will repeat their
// requests. emptyQueue emits no events, because the ledger from before the restore reports the removal of its queue
// entries.
func (ld *Ledger) emptyQueue() {
	events := ld.events
	ld.endAllEntries()
	ld.toServe, ld.ServedTo, ld.events = nil, Turn{}, events
}

func (ld *Ledger) endAllEntries() {
	ld.entries.All(func(i entrySlot, p **QueueRecord) bool {
		if *p != nil {
			ld.endEntry(i, Left)
		}
		return true
	})
}

// acceptAllOffers runs after a restore, and treats every lease that was granted from the queue as accepted. A client
// may have accepted its lease after the backup was taken.
func (ld *Ledger) acceptAllOffers() {
	var offered []leaseSlot
	ld.pins.All(func(i leaseSlot, p **Pin) bool {
		if *p != nil && (*p).Kind == PinOffered {
			offered = append(offered, i)
		}
		return true
	})
	for _, slot := range offered {
		ld.unpin(slot)
	}
}

// QueueMarks returns the pools whose waitlists the next command must serve.
func (f *View) QueueMarks() []uint32 { return convertSlots[uint32](f.t.toServe) }

// QueueEntries calls yield for each queue entry in slot order.
func (f *View) QueueEntries(yield func(slot uint32, r *QueueRecord) bool) {
	f.t.eachEntry(untyped[entrySlot](yield))
}

func (t *tables) eachEntry(yield func(slot entrySlot, r *QueueRecord) bool) {
	t.entries.All(func(i entrySlot, p **QueueRecord) bool { return *p == nil || yield(i, *p) })
}

// QueueMarks sets the pools whose waitlists the next command must serve.
func (l *Loader) QueueMarks(marks []uint32) { l.ledger.toServe = convertSlots[queueMark](marks) }

// QueueEntry loads a queue entry into the given table row.
func (l *Loader) QueueEntry(row uint32, r QueueRecord) {
	slot := entrySlot(row)
	l.fresh("queue entry", row, r.Ticket != 0, l.ledger.entryAt(slot) == nil)
	l.ledger.setEntry(slot, r)
}

func (l *Loader) checkQueue() {
	ld := l.ledger
	if len(ld.toServe) > maxClusterEntries*MaxItems {
		l.fail("too many pools (%d) have waiting requests that are scheduled for a retry", len(ld.toServe))
	}
	tickets := map[uint64]bool{}
	ld.eachEntry(func(i entrySlot, p *QueueRecord) bool {
		s := ld.sessions.At(p.session())
		switch {
		case s == nil || s.ID.IsZero() || s.closed():
			l.fail("queue entry %d has no session", i)
		case len(p.Items) < 1 || len(p.Items) > MaxItems || p.Short < 0 || p.Short >= len(p.Items) || p.Priority < -MaxPriority || p.Priority > MaxPriority:
			l.fail("queue entry %d is in an invalid state", i)
		case p.Ticket > ld.Places || tickets[p.Ticket]:
			l.fail("queue entry %d has a duplicate or out-of-range ticket number", i)
		case (p.Handle != 0) != ld.applies(handleSequence):
			l.fail("queue entry %d must have a handle from log version 2 on, and none before", i)
		case p.Until < 0 || p.Profile.Lifespan < 0 || p.Profile.Lifespan > MaxTTL || p.Profile.Grace < 0 || p.Profile.Grace > MaxGrace:
			l.fail("queue entry %d has an invalid deadline or profile", i)
		}
		for _, it := range p.Items {
			if checkItem(it) != nil {
				l.fail("queue entry %d has an invalid item", i)
			}
		}
		tickets[p.Ticket] = true
		return l.err == nil
	})
}

// checkQueue verifies that the queue entries are consistent with the waitlists, indexes and counters.
func (ld *Ledger) checkQueue() (err error) {
	n, claims, offers := 0, 0, 0
	ld.entries.All(func(i entrySlot, r **QueueRecord) bool {
		if *r == nil {
			return true
		}
		n++
		p := *r
		key, indexed := ld.queue.due.KeyOf(i)
		s := ld.sessions.At(p.session())
		switch {
		case s == nil || s.ID.IsZero() || s.closed():
			err = fmt.Errorf("queue entry %d has no live session", p.Ticket)
		case p.Ticket > ld.Places || p.Joined > ld.Now():
			err = fmt.Errorf("queue entry %d has a ticket or join time in the future", p.Ticket)
		case !slices.Contains(ld.queue.ofSession[p.session()], i):
			err = fmt.Errorf("queue entry %d is missing from its session's list", p.Ticket)
		case p.Handle != 0 && (ld.queue.byHandle[p.Handle] != i || ld.leaseByHandle(p.Handle) != 0):
			err = fmt.Errorf("handle %d does not uniquely identify queue entry %d", p.Handle, p.Ticket)
		case !indexed || key > ld.entryDue(i):
			err = fmt.Errorf("queue entry %d is missing from the expiry index, or the index has too late a deadline for it", p.Ticket)
		case len(ld.queue.ofSession[p.session()]) > MaxQueueEntriesPerSession:
			err = fmt.Errorf("session %s has too many queue entries (%d)", s.ID, len(ld.queue.ofSession[p.session()]))
		case p.Books != "" && (ld.queue.ofBooking[ld.bookingKeyOf(p)] != i || ld.booking.find(ld.bookingKeyOf(p)) != 0):
			err = fmt.Errorf("booking %s does not uniquely identify queue entry %d", p.Books, p.Ticket)
		case p.Books != "" && (!s.ephemeral() || s.Leases > 0 || len(ld.queue.ofSession[p.session()]) > 1):
			err = fmt.Errorf("waiting booking %s uses a client's session", p.Books)
		case p.Cancelled:
		default:
			err = ld.checkClaims(i, p, s)
		}
		claims += len(ld.queue.poolsOf[i])
		return err == nil
	})
	for k, slot := range ld.queue.ofBooking {
		if p := ld.entryAt(slot); err == nil && (p == nil || ld.bookingKeyOf(p) != k) {
			err = fmt.Errorf("waiting booking %s has no queue entry", k.id)
		}
	}
	for _, l := range ld.queue.waitlists {
		claims -= len(l.claims)
		if err == nil && (len(l.claims) == 0 || !slices.IsSortedFunc(l.claims, compareClaims)) {
			err = fmt.Errorf("a pool's list of waiting requests must be sorted and not empty (length: %d)", len(l.claims))
		}
	}
	ld.pins.All(func(_ leaseSlot, p **Pin) bool {
		if *p != nil && (*p).Kind == PinOffered {
			offers++
		}
		return true
	})
	if err == nil {
		err = ld.checkHoldings()
	}
	if err == nil && (n != ld.queue.n || n > maxClusterEntries || claims != 0 || offers != ld.pinned.offerCount()) {
		err = fmt.Errorf("the queue's counters are wrong (entries: %d, counted: %d; waitlist items without an entry: %d; grants not yet accepted: %d, counted: %d)", n, ld.queue.n, -claims, offers, ld.pinned.offerCount())
	}
	return err
}

// checkHoldings verifies the count of seats that waiting sessions hold.
func (ld *Ledger) checkHoldings() error {
	fresh := *ld
	fresh.queue.heldByWaiters, fresh.queue.holdings = map[poolSlot]int{}, map[sessionSlot]map[poolSlot]int{}
	for session := range ld.queue.ofSession {
		fresh.countHoldings(session)
	}
	if !maps.Equal(fresh.queue.heldByWaiters, ld.queue.heldByWaiters) {
		return fmt.Errorf("waiting sessions hold %v seats, but %v are counted", fresh.queue.heldByWaiters, ld.queue.heldByWaiters)
	}
	return nil
}

// checkClaims verifies that a queue entry is on the waitlist of every pool that could serve it, and on no
// other.
func (ld *Ledger) checkClaims(slot entrySlot, p *QueueRecord, s *sessionRow) error {
	want, unfit := map[poolSlot]int{}, false
	for _, it := range p.Items {
		if ld.heldBy(s, it) != 0 {
			continue
		}
		none := true
		for pool, need := range ld.claimsOf(ld.owner(p.session()).tenant(), it, p.Books != "") {
			want[pool] += need
			none = false
		}
		unfit = unfit || none
	}
	if unfit = unfit || len(want) == 0; unfit != ld.queue.unfit[slot] {
		return fmt.Errorf("queue entry %d is indexed wrongly (servable: %v, indexed as servable: %v)", p.Ticket, !unfit, !ld.queue.unfit[slot])
	}
	for _, pool := range ld.queue.poolsOf[slot] {
		l := ld.queue.waitlists[pool]
		if l == nil || !slices.ContainsFunc(l.claims, func(x claim) bool { return x.ticket == p.Ticket && x.need == want[pool] && x.aside == p.Aside }) {
			return fmt.Errorf("queue entry %d needs seats (%d) from pool %d, but is not listed correctly among the requests that wait for that pool", p.Ticket, want[pool], pool)
		}
	}
	if len(want) != len(ld.queue.poolsOf[slot]) {
		return fmt.Errorf("queue entry %d is on the wrong number of waitlists (%d instead of %d)", p.Ticket, len(ld.queue.poolsOf[slot]), len(want))
	}
	return nil
}
