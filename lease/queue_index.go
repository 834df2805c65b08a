package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// queueIndex holds the data that is derived from the queue entries.
type queueIndex struct {
	slots table.Numbers[entrySlot]
	due   table.Due[entrySlot, Time]
	n     int
	// ofSession lists the queue entries of each session, oldest first. No result depends on the iteration order of
	// the maps in this index.
	ofSession map[sessionSlot][]entrySlot
	waiters   map[entrySlot]*waiter
	// tenants holds each tenant that has queue entries, and backlog those of them that have deferred retries.
	tenants, backlog map[string]*tenantQueue
	// marks lists what the current command has marked. It is empty between commands.
	marks []mark
	// byHandle finds a queue entry by its handle.
	byHandle map[Handle]entrySlot
	// ofBooking indexes the entries of waiting bookings by tenant and booking ID.
	ofBooking map[bookingKey]entrySlot
	// ofJob holds the waiting checkouts that name each booking.
	ofJob map[bookingKey]map[entrySlot]bool
	// The "changed" list holds the sessions that gained or lost leases, and whose waitlist entries must be recomputed.
	changed []sessionSlot
	// ofTenant holds all queue entries of each tenant. bookingsOfTenant holds only each tenant's waiting bookings.
	ofTenant, bookingsOfTenant slotsByTenant[entrySlot]
	cancelled                  int // the number of cancelled queue entries, which are included in n
	// capWaiters lists the requests that wait for each MAX limit, in queue order. capOf maps each queue entry to the
	// MAX limit that blocks it.
	capWaiters map[capKey][]claim
	capOf      map[entrySlot]capKey
	// heldByWaiters counts the seats of each pool that waiting sessions already hold. The holdings map breaks these
	// counts down by session.
	heldByWaiters map[poolSlot]int
	holdings      map[sessionSlot]map[poolSlot]int
	// heldLists lists the waitlists that have each session as a holder.
	heldLists map[sessionSlot][]*waitlist
}

// name adds a queue entry to the index by handle, if it has a handle.
func (q *queueIndex) name(h Handle, entry entrySlot) {
	if h != 0 {
		q.byHandle[h] = entry
	}
}

// len returns the number of queue entries, including cancelled ones.
func (q *queueIndex) len() int { return q.n }

func (q *queueIndex) empty() bool { return q.n == 0 }

// claimsOutdated reports whether updateClaims has work to do.
func (q *queueIndex) claimsOutdated() bool { return len(q.changed) > 0 }

// marked reports whether the current command has given the queue work to do.
func (q *queueIndex) marked() bool { return len(q.marks) > 0 || q.claimsOutdated() }

// withHandle returns the queue entry that has a handle, or 0.
func (q *queueIndex) withHandle(h Handle) entrySlot { return q.byHandle[h] }

// firstEntryOf returns the oldest queue entry of a session, or 0.
func (q *queueIndex) firstEntryOf(session sessionSlot) entrySlot {
	if entries := q.ofSession[session]; len(entries) > 0 {
		return entries[0]
	}
	return 0
}

// waitingBooking returns the queue entry of a waiting booking, or 0.
func (q *queueIndex) waitingBooking(k bookingKey) entrySlot { return q.ofBooking[k] }

// waitingBookings returns the number of waiting bookings of all tenants.
func (q *queueIndex) waitingBookings() int { return len(q.ofBooking) }

// waitingBookingsOf returns the number of a tenant's waiting bookings.
func (q *queueIndex) waitingBookingsOf(tenant string) int { return len(q.bookingsOfTenant[tenant]) }

// byDeadline returns the index of the times at which queue entries expire.
func (q *queueIndex) byDeadline() *table.Due[entrySlot, Time] { return &q.due }

func newQueueIndex() queueIndex {
	return queueIndex{
		ofSession:        map[sessionSlot][]entrySlot{},
		waiters:          map[entrySlot]*waiter{},
		tenants:          map[string]*tenantQueue{},
		backlog:          map[string]*tenantQueue{},
		byHandle:         map[Handle]entrySlot{},
		ofBooking:        map[bookingKey]entrySlot{},
		ofJob:            map[bookingKey]map[entrySlot]bool{},
		ofTenant:         slotsByTenant[entrySlot]{},
		bookingsOfTenant: slotsByTenant[entrySlot]{},
		capWaiters:       map[capKey][]claim{},
		capOf:            map[entrySlot]capKey{},
		heldByWaiters:    map[poolSlot]int{},
		holdings:         map[sessionSlot]map[poolSlot]int{},
		heldLists:        map[sessionSlot][]*waitlist{},
	}
}

// outdateClaims records that the leases of a session have changed. Later, updateClaims recomputes how many seats the
// session's queue entries still need. Deferring this work means that it is done only once per command.
func (ld *Ledger) outdateClaims(session sessionSlot) {
	if len(ld.queue.ofSession[session]) > 0 && !slices.Contains(ld.queue.changed, session) {
		ld.queue.changed = append(ld.queue.changed, session)
	}
}

// updateClaims recomputes how many seats each queue entry still needs after its session's leases have changed. Call it
// before reading the waitlists.
func (ld *Ledger) updateClaims() {
	if len(ld.queue.changed) == 0 {
		return // read-only queries also call this method, and they must not write
	}
	for _, session := range ld.queue.changed {
		for _, slot := range ld.queue.ofSession[session] {
			ld.waitlists.markListsOf(ld, slot)
			ld.advanceShortItem(slot)
			ld.waitlists.enter(ld, slot)
			ld.waitlists.markListsOf(ld, slot)
			ld.waitlists.reviewEntry(ld, slot)
		}
	}
	ld.queue.changed = nil
}

// advanceShortItem handles a session that waited for an item but got it through another request. The session's queue
// entry then starts to wait for its next missing item. Without this step, the entry would never be retried and would
// block free seats.
func (ld *Ledger) advanceShortItem(slot entrySlot) {
	p := *ld.entryAt(slot)
	s := ld.sessions.At(p.session())
	lacks := func(it Item) bool { return ld.heldBy(s, it) == 0 }
	if lacks(p.Items[p.Short]) {
		return
	}
	if i := slices.IndexFunc(p.Items, lacks); i >= 0 {
		p.Short = i
		p.Cap = 0
		ld.setEntry(slot, p)
	}
}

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
	q := &ld.queue
	tenant := ld.owner(p.session()).tenant()
	q.n++
	q.name(p.Handle, slot)
	q.ofSession[p.session()] = append(q.ofSession[p.session()], slot)
	q.ofTenant.add(tenant, slot)
	q.addWaiter(tenant, slot, p)
	if p.Books != "" {
		q.ofBooking[ld.bookingKeyOf(p)] = slot
		q.bookingsOfTenant.add(tenant, slot)
	}
	if p.Booking != "" {
		q.indexJob(bookingKey{tenant, p.Booking}, slot)
	}
	if p.Cancelled {
		q.cancelled++
	}
}

func (q *queueIndex) indexJob(k bookingKey, slot entrySlot) {
	if q.ofJob[k] == nil {
		q.ofJob[k] = map[entrySlot]bool{}
	}
	q.ofJob[k][slot] = true
}

func (q *queueIndex) unindexJob(k bookingKey, slot entrySlot) {
	delete(q.ofJob[k], slot)
	if len(q.ofJob[k]) == 0 {
		delete(q.ofJob, k)
	}
}

// checkQueue verifies that the queue entries are consistent with the indexes and counters.
func (ld *Ledger) checkQueue() (err error) {
	n := 0
	offers := 0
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
		case p.Books != "" && !ld.onlyWaits(p.session()):
			err = fmt.Errorf("waiting booking %s uses a client's session", p.Books)
		}
		return err == nil
	})
	for k, slot := range ld.queue.ofBooking {
		if p := ld.entryAt(slot); err == nil && (p == nil || ld.bookingKeyOf(p) != k) {
			err = fmt.Errorf("waiting booking %s has no queue entry", k.id)
		}
	}
	ld.pins.All(func(_ leaseSlot, p **Pin) bool {
		if *p != nil && (*p).Kind == PinOffered {
			offers++
		}
		return true
	})
	countersMatch := n == ld.queue.n && offers == ld.pinned.offerCount()
	if err == nil && (!countersMatch || n > maxClusterEntries) {
		err = fmt.Errorf("the queue's counters are wrong (entries: %d, counted: %d; grants not yet accepted: %d, counted: %d)", n, ld.queue.n, offers, ld.pinned.offerCount())
	}
	return err
}

// checkHoldings verifies the count of seats that waiting sessions hold.
func (ld *Ledger) checkHoldings() error {
	fresh := *ld
	fresh.queue.heldByWaiters = map[poolSlot]int{}
	fresh.queue.holdings = map[sessionSlot]map[poolSlot]int{}
	for session := range ld.queue.ofSession {
		fresh.recountHoldings(session)
	}
	if !maps.Equal(fresh.queue.heldByWaiters, ld.queue.heldByWaiters) {
		return fmt.Errorf("waiting sessions hold %v seats, but %v are counted", fresh.queue.heldByWaiters, ld.queue.heldByWaiters)
	}
	return nil
}

// onlyWaits reports whether a session exists only for one queue entry, like the session of a waiting booking.
func (ld *Ledger) onlyWaits(session sessionSlot) bool {
	s := ld.sessions.At(session)
	return s.ephemeral() && s.Leases == 0 && len(ld.queue.ofSession[session]) <= 1
}
