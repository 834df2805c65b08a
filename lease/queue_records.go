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
func (b *Ledger) reindexQueue() {
	b.queue, b.offers = newQueueState(), 0
	b.places.All(func(i uint32, p **QueueRecord) bool {
		if *p != nil {
			b.queue.slots.MarkTaken(i)
			b.indexPlace(i, *p)
			b.queue.due.Push(i, b.placeDue(i))
		}
		return true
	})
	for _, of := range b.queue.of {
		slices.SortFunc(of, func(x, y uint32) int { return cmp.Compare(b.placeAt(x).Ticket, b.placeAt(y).Ticket) })
	}
	b.pins.All(func(_ uint32, p **Pin) bool {
		if *p != nil && (*p).Kind == PinOffered {
			b.offers++
		}
		return true
	})
}

func (b *Ledger) indexPlace(slot uint32, p *QueueRecord) {
	q, tenant := &b.queue, b.owner(p.Session).tenant()
	q.n++
	q.name(p.Handle, slot)
	q.of[p.Session] = append(q.of[p.Session], slot)
	q.ofTenant.add(tenant, slot)
	if p.Books != "" {
		q.ofBooking[b.bookingKeyOf(p)] = slot
		q.bookingsOfTenant.add(tenant, slot)
	}
	if p.Cancelled {
		q.cancelled++
	}
}

// emptyQueue removes all queue entries from a ledger that was loaded from a backup. Waiting clients will repeat their
// requests. emptyQueue emits no events, because the ledger from before the restore reports the removal of its queue
// entries.
func (b *Ledger) emptyQueue() {
	events := b.events
	b.endAllPlaces()
	b.toServe, b.ServedTo, b.events = nil, Turn{}, events
}

func (b *Ledger) endAllPlaces() {
	b.places.All(func(i uint32, p **QueueRecord) bool {
		if *p != nil {
			b.endPlace(i, Left)
		}
		return true
	})
}

// acceptAllOffers runs after a restore, and treats every lease that was granted from the queue as accepted. A client
// may have accepted its lease after the backup was taken.
func (b *Ledger) acceptAllOffers() {
	var offered []uint32
	b.pins.All(func(i uint32, p **Pin) bool {
		if *p != nil && (*p).Kind == PinOffered {
			offered = append(offered, i)
		}
		return true
	})
	for _, slot := range offered {
		b.unpin(slot)
	}
}

// QueueMarks returns the pools whose waitlists the next command must serve.
func (f *View) QueueMarks() []uint32 { return f.t.toServe }

// QueueEntries calls yield for each queue entry in slot order.
func (f *View) QueueEntries(yield func(slot uint32, r *QueueRecord) bool) {
	f.t.places.All(func(i uint32, p **QueueRecord) bool { return *p == nil || yield(i, *p) })
}

// QueueMarks sets the pools whose waitlists the next command must serve.
func (l *Loader) QueueMarks(pools []uint32) { l.b.toServe = slices.Clone(pools) }

// QueueEntry loads a queue entry into the given table row.
func (l *Loader) QueueEntry(slot uint32, r QueueRecord) {
	l.fresh("queue entry", slot, r.Ticket != 0, l.b.placeAt(slot) == nil)
	l.b.setPlace(slot, r)
}

func (l *Loader) checkQueue() {
	b := l.b
	if len(b.toServe) > maxClusterPlaces*MaxItems {
		l.fail("too many pools (%d) have waiting requests that are scheduled for a retry", len(b.toServe))
	}
	tickets := map[uint64]bool{}
	(&View{b.tables}).QueueEntries(func(i uint32, p *QueueRecord) bool {
		s := b.sessions.At(p.Session)
		switch {
		case s == nil || s.ID.IsZero() || s.closed():
			l.fail("queue entry %d has no session", i)
		case len(p.Items) < 1 || len(p.Items) > MaxItems || p.Short < 0 || p.Short >= len(p.Items) || p.Priority < -MaxPriority || p.Priority > MaxPriority:
			l.fail("queue entry %d is in an invalid state", i)
		case p.Ticket > b.Places || tickets[p.Ticket]:
			l.fail("queue entry %d has a duplicate or out-of-range ticket number", i)
		case (p.Handle != 0) != b.corrects(handleSequence):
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
func (b *Ledger) checkQueue() (err error) {
	n, claims, offers := 0, 0, 0
	b.places.All(func(i uint32, r **QueueRecord) bool {
		if *r == nil {
			return true
		}
		n++
		p := *r
		key, indexed := b.queue.due.KeyOf(i)
		s := b.sessions.At(p.Session)
		switch {
		case s == nil || s.ID.IsZero() || s.closed():
			err = fmt.Errorf("queue entry %d has no live session", p.Ticket)
		case p.Ticket > b.Places || p.Joined > b.Now():
			err = fmt.Errorf("queue entry %d has a ticket or join time in the future", p.Ticket)
		case !slices.Contains(b.queue.of[p.Session], i):
			err = fmt.Errorf("queue entry %d is missing from its session's list", p.Ticket)
		case p.Handle != 0 && (b.queue.named[p.Handle] != i || b.leaseNamed(p.Handle) != 0):
			err = fmt.Errorf("handle %d does not uniquely identify queue entry %d", p.Handle, p.Ticket)
		case !indexed || key > b.placeDue(i):
			err = fmt.Errorf("queue entry %d is missing from the expiry index, or the index has too late a deadline for it", p.Ticket)
		case len(b.queue.of[p.Session]) > MaxQueueEntriesPerSession:
			err = fmt.Errorf("session %s has too many queue entries (%d)", s.ID, len(b.queue.of[p.Session]))
		case p.Books != "" && (b.queue.ofBooking[b.bookingKeyOf(p)] != i || b.booking.byID[b.bookingKeyOf(p)] != 0):
			err = fmt.Errorf("booking %s does not uniquely identify queue entry %d", p.Books, p.Ticket)
		case p.Books != "" && (!s.ephemeral() || s.Leases > 0 || len(b.queue.of[p.Session]) > 1):
			err = fmt.Errorf("waiting booking %s uses a client's session", p.Books)
		case p.Cancelled:
		default:
			err = b.checkClaims(i, p, s)
		}
		claims += len(b.queue.poolsOf[i])
		return err == nil
	})
	for k, slot := range b.queue.ofBooking {
		if p := b.placeAt(slot); err == nil && (p == nil || b.bookingKeyOf(p) != k) {
			err = fmt.Errorf("waiting booking %s has no queue entry", k.feature)
		}
	}
	for _, l := range b.queue.waitlists {
		claims -= len(l.claims)
		if err == nil && (len(l.claims) == 0 || !slices.IsSortedFunc(l.claims, compareClaims)) {
			err = fmt.Errorf("a pool's list of waiting requests must be sorted and not empty (length: %d)", len(l.claims))
		}
	}
	b.pins.All(func(_ uint32, p **Pin) bool {
		if *p != nil && (*p).Kind == PinOffered {
			offers++
		}
		return true
	})
	if err == nil {
		err = b.checkHoldings()
	}
	if err == nil && (n != b.queue.n || n > maxClusterPlaces || claims != 0 || offers != b.offers) {
		err = fmt.Errorf("the queue's counters are wrong (entries: %d, counted: %d; waitlist items without an entry: %d; grants not yet accepted: %d, counted: %d)", n, b.queue.n, -claims, offers, b.offers)
	}
	return err
}

// checkHoldings verifies the count of seats that waiting sessions hold.
func (b *Ledger) checkHoldings() error {
	fresh := *b
	fresh.queue.heldByWaiters, fresh.queue.holdings = map[uint32]int{}, map[uint32]map[uint32]int{}
	for session := range b.queue.of {
		fresh.countHoldings(session)
	}
	if !maps.Equal(fresh.queue.heldByWaiters, b.queue.heldByWaiters) {
		return fmt.Errorf("waiting sessions hold %v seats, but %v are counted", fresh.queue.heldByWaiters, b.queue.heldByWaiters)
	}
	return nil
}

// checkClaims verifies that a queue entry is on the waitlist of every pool that could serve it, and on no
// other.
func (b *Ledger) checkClaims(slot uint32, p *QueueRecord, s *sessionRow) error {
	want, unfit := map[uint32]int{}, false
	for _, it := range p.Items {
		if b.heldBy(s, it) != 0 {
			continue
		}
		none := true
		for pool, need := range b.claimsOf(b.owner(p.Session).tenant(), it, p.Books != "") {
			want[pool] += need
			none = false
		}
		unfit = unfit || none
	}
	if unfit = unfit || len(want) == 0; unfit != b.queue.unfit[slot] {
		return fmt.Errorf("queue entry %d is indexed wrongly (servable: %v, indexed as servable: %v)", p.Ticket, !unfit, !b.queue.unfit[slot])
	}
	for _, pool := range b.queue.poolsOf[slot] {
		l := b.queue.waitlists[pool]
		if l == nil || !slices.ContainsFunc(l.claims, func(x claim) bool { return x.ticket == p.Ticket && x.need == want[pool] && x.aside == p.Aside }) {
			return fmt.Errorf("queue entry %d needs seats (%d) from pool %d, but is not listed correctly among the requests that wait for that pool", p.Ticket, want[pool], pool)
		}
	}
	if len(want) != len(b.queue.poolsOf[slot]) {
		return fmt.Errorf("queue entry %d is on the wrong number of waitlists (%d instead of %d)", p.Ticket, len(b.queue.poolsOf[slot]), len(want))
	}
	return nil
}
