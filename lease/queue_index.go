package lease

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// queueIndex holds the data that is derived from the queue entries.
type queueIndex struct {
	slots table.Numbers[entrySlot]
	due   table.Due[entrySlot, Time]
	n     int
	// ofSession lists the queue entries of each session, oldest first. poolsOf lists the pools that each entry waits
	// for. The waitlists map is keyed by pool. No result depends on the iteration order of these maps.
	ofSession map[sessionSlot][]entrySlot
	poolsOf   map[entrySlot][]poolSlot
	waitlists map[poolSlot]*waitlist
	// byHandle finds a queue entry by its handle.
	byHandle map[Handle]entrySlot
	// ofBooking indexes the entries of waiting bookings by tenant and booking ID.
	ofBooking map[bookingKey]entrySlot
	// The "unfit" set holds the queue entries that no pool can serve. Such an entry requests more seats than any
	// license provides, or its session already holds everything that it requests.
	unfit map[entrySlot]bool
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

// claimsOn returns the claims on a pool in queue order. The caller must not change them.
func (q *queueIndex) claimsOn(pool poolSlot) []claim {
	if l := q.waitlists[pool]; l != nil {
		return l.claims
	}
	return nil
}

// claimsOutdated reports whether updateClaims has work to do.
func (q *queueIndex) claimsOutdated() bool { return len(q.changed) > 0 }

// withHandle returns the queue entry that has a handle, or 0.
func (q *queueIndex) withHandle(h Handle) entrySlot { return q.byHandle[h] }

// waitingBooking returns the queue entry of a waiting booking, or 0.
func (q *queueIndex) waitingBooking(k bookingKey) entrySlot { return q.ofBooking[k] }

// waitingBookings returns the number of waiting bookings of all tenants.
func (q *queueIndex) waitingBookings() int { return len(q.ofBooking) }

// waitingBookingsOf returns the number of a tenant's waiting bookings.
func (q *queueIndex) waitingBookingsOf(tenant string) int { return len(q.bookingsOfTenant[tenant]) }

// byDeadline returns the index of the times at which queue entries expire.
func (q *queueIndex) byDeadline() *table.Due[entrySlot, Time] { return &q.due }

// waiting returns the number of requests that wait for a pool.
func (q *queueIndex) waiting(pool poolSlot) int { return len(q.claimsOn(pool)) }

func newQueueIndex() queueIndex {
	return queueIndex{
		ofSession:        map[sessionSlot][]entrySlot{},
		poolsOf:          map[entrySlot][]poolSlot{},
		byHandle:         map[Handle]entrySlot{},
		ofBooking:        map[bookingKey]entrySlot{},
		unfit:            map[entrySlot]bool{},
		waitlists:        map[poolSlot]*waitlist{},
		ofTenant:         slotsByTenant[entrySlot]{},
		bookingsOfTenant: slotsByTenant[entrySlot]{},
		capWaiters:       map[capKey][]claim{},
		capOf:            map[entrySlot]capKey{},
		heldByWaiters:    map[poolSlot]int{},
		holdings:         map[sessionSlot]map[poolSlot]int{},
	}
}

// waitlist lists the requests that wait for one pool, in queue order. Waitlists are computed from the queue entries,
// the licenses and the leases of the waiting sessions.
type waitlist struct{ claims []claim }

// claim is the number of seats that one queue entry needs from one pool.
type claim struct {
	priority int
	ticket   uint64
	entry    entrySlot
	need     int
	// The retry flag is true if the entry should be tried again when seats of this pool become free. The flag is set
	// if the entry's last attempt failed in this pool, or if the entry has let others overtake it. The aside flag is a
	// copy of QueueRecord.Aside.
	retry, aside bool
	// The capped flag is true if a MAX rule that applies to this pool blocks the entry.
	capped bool
	by     deadline
}

func compareClaims(x, y claim) int {
	return cmp.Or(cmp.Compare(y.priority, x.priority), cmp.Compare(x.ticket, y.ticket))
}

// enterWaitlists adds a queue entry to the waitlist of every pool that could serve it. The entry is first removed from
// any waitlists that it is already on.
func (ld *Ledger) enterWaitlists(slot entrySlot) {
	ld.leaveWaitlists(slot, false)
	p := ld.entryAt(slot)
	s := ld.sessions.At(p.session())
	tenant := ld.owner(p.session()).tenant()
	ld.countHoldings(p.session())
	if p.Cancelled {
		return
	}
	unfit := false
	for n, it := range p.Items {
		if ld.heldBy(s, it) != 0 {
			continue
		}
		none := true
		for pool, need := range ld.claimsOf(tenant, it, p.Books != "") {
			none = false
			x := claim{
				priority: p.Priority,
				ticket:   p.Ticket,
				entry:    slot,
				need:     need,
				retry:    n == p.Short || p.Aside && p.Cap == 0,
				aside:    p.Aside,
				by:       ld.deadlineOfEntry(p),
			}
			if n == p.Short {
				ld.claimCap(p, pool, &x)
			}
			l := ld.queue.waitlists[pool]
			if l == nil {
				l = &waitlist{}
				ld.queue.waitlists[pool] = l
			}
			at, found := slices.BinarySearchFunc(l.claims, x, compareClaims)
			if found { // two items of the entry match this pool
				l.claims[at].need += x.need
				l.claims[at].retry = l.claims[at].retry || x.retry
				l.claims[at].capped = l.claims[at].capped || x.capped
				continue
			}
			l.claims = slices.Insert(l.claims, at, x)
			ld.queue.poolsOf[slot] = append(ld.queue.poolsOf[slot], pool)
		}
		unfit = unfit || none
	}
	if unfit || len(ld.queue.poolsOf[slot]) == 0 {
		ld.queue.unfit[slot] = true
	}
}

// claimsOf yields each pool that an item could take seats or license tokens from, and how many the item needs. Pools
// that are too small for the item are skipped, so that their free seats stay available to other requests.
func (ld *Ledger) claimsOf(tenant string, it Item, books bool) iter.Seq2[poolSlot, int] {
	return func(yield func(pool poolSlot, need int) bool) {
		pools, _ := ld.poolsThatServe(tenant, it, books)
		for _, i := range pools {
			if it.Count > ld.largestCheckout(i) {
				continue
			}
			if !yield(i, it.Count) {
				return
			}
			p := ld.pools.At(i)
			if p.Draw.Of == "" {
				continue
			}
			for _, payer := range ld.acceptedPayers(p, it.Accept) {
				if cost := p.Draw.cost(it.Count); cost <= ld.largestCheckout(payer) && !yield(payer, cost) {
					return
				}
			}
		}
	}
}

// leaveWaitlists removes a queue entry from all waitlists. If mark is true, it also schedules a retry of the remaining
// waiters on those lists.
func (ld *Ledger) leaveWaitlists(slot entrySlot, mark bool) {
	p := ld.entryAt(slot)
	for _, pool := range ld.queue.poolsOf[slot] {
		l := ld.queue.waitlists[pool]
		at, _ := slices.BinarySearchFunc(l.claims, claim{priority: p.Priority, ticket: p.Ticket}, compareClaims)
		l.claims = slices.Delete(l.claims, at, at+1)
		if len(l.claims) == 0 {
			delete(ld.queue.waitlists, pool)
		} else if mark {
			ld.markForService(pool)
		}
	}
	ld.unclaimCap(slot, mark)
	delete(ld.queue.poolsOf, slot)
	delete(ld.queue.unfit, slot)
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
			ld.markWaitlistsOf(slot)
			ld.advanceShortItem(slot)
			ld.enterWaitlists(slot)
			ld.markWaitlistsOf(slot)
			if ld.queue.unfit[slot] && len(ld.queue.poolsOf[slot]) == 0 {
				ld.addMark(unfitEntries)
			}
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

func (ld *Ledger) rebuildWaitlists() {
	for _, tenant := range slices.Sorted(maps.Keys(ld.queue.ofTenant)) {
		ld.rebuildWaitlistsOf(tenant)
	}
	if !ld.applies(queueHasOneOrder) {
		ld.markAllForService()
	}
}

// rebuildWaitlistsOf rebuilds a tenant's waitlists after its seat counts or policy have changed. It also schedules a
// retry of all the tenant's queue entries. Before log version 5, the caller must schedule the retry by calling
// markAllForService.
func (ld *Ledger) rebuildWaitlistsOf(tenant string) {
	q := &ld.queue
	slots := slices.SortedFunc(maps.Keys(q.ofTenant[tenant]), func(x, y entrySlot) int { return compareEntries(ld.entryAt(x), ld.entryAt(y)) })
	for _, slot := range slots {
		for _, pool := range q.poolsOf[slot] {
			delete(q.waitlists, pool)
		}
		delete(q.capWaiters, q.capOf[slot])
		delete(q.capOf, slot)
		delete(q.poolsOf, slot)
	}
	for _, slot := range slots { // going in queue order means that every insertion is an append
		ld.enterWaitlists(slot)
	}
	if ld.applies(queueHasOneOrder) {
		ld.markForReview(slots)
	}
}

// position returns the position of a queue entry, starting at 1. If the entry is on several waitlists, the result is
// the highest of its positions.
func (ld *Ledger) position(slot entrySlot) int {
	p := ld.entryAt(slot)
	most := 0
	for _, pool := range ld.queue.poolsOf[slot] {
		at, _ := slices.BinarySearchFunc(ld.queue.waitlists[pool].claims, claim{priority: p.Priority, ticket: p.Ticket}, compareClaims)
		most = max(most, at)
	}
	return most + 1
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
	if p.Books != "" {
		q.ofBooking[ld.bookingKeyOf(p)] = slot
		q.bookingsOfTenant.add(tenant, slot)
	}
	if p.Cancelled {
		q.cancelled++
	}
}

// checkQueue verifies that the queue entries are consistent with the waitlists, indexes and counters.
func (ld *Ledger) checkQueue() (err error) {
	n := 0
	claims := 0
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
	countersMatch := n == ld.queue.n && claims == 0 && offers == ld.pinned.offerCount()
	if err == nil && (!countersMatch || n > maxClusterEntries) {
		err = fmt.Errorf("the queue's counters are wrong (entries: %d, counted: %d; waitlist items without an entry: %d; grants not yet accepted: %d, counted: %d)", n, ld.queue.n, -claims, offers, ld.pinned.offerCount())
	}
	return err
}

// checkHoldings verifies the count of seats that waiting sessions hold.
func (ld *Ledger) checkHoldings() error {
	fresh := *ld
	fresh.queue.heldByWaiters = map[poolSlot]int{}
	fresh.queue.holdings = map[sessionSlot]map[poolSlot]int{}
	for session := range ld.queue.ofSession {
		fresh.countHoldings(session)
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

// checkClaims verifies that a queue entry is on the waitlist of every pool that could serve it, and on no
// other.
func (ld *Ledger) checkClaims(slot entrySlot, p *QueueRecord, s *sessionRow) error {
	want := map[poolSlot]int{}
	unfit := false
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
	unfit = unfit || len(want) == 0
	if unfit != ld.queue.unfit[slot] {
		return fmt.Errorf("queue entry %d is indexed wrongly (servable: %v, indexed as servable: %v)", p.Ticket, !unfit, !ld.queue.unfit[slot])
	}
	for _, pool := range ld.queue.poolsOf[slot] {
		right := func(x claim) bool { return x.ticket == p.Ticket && x.need == want[pool] && x.aside == p.Aside }
		if !slices.ContainsFunc(ld.queue.claimsOn(pool), right) {
			return fmt.Errorf("queue entry %d needs seats (%d) from pool %d, but is not listed correctly among the requests that wait for that pool", p.Ticket, want[pool], pool)
		}
	}
	if len(want) != len(ld.queue.poolsOf[slot]) {
		return fmt.Errorf("queue entry %d is on the wrong number of waitlists (%d instead of %d)", p.Ticket, len(ld.queue.poolsOf[slot]), len(want))
	}
	return nil
}
