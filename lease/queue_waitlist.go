package lease

import (
	"cmp"
	"iter"
	"maps"
	"slices"
)

// waitlist lists the requests that wait for one pool, in queue order. Waitlists are computed from the queue entries,
// the licenses and the leases of the waiting sessions.
type waitlist struct{ claims []claim }

// claim is the number of seats that one queue entry needs from one pool.
type claim struct {
	priority int
	ticket   uint64
	place    uint32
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
func (b *Ledger) enterWaitlists(slot uint32) {
	b.leaveWaitlists(slot, false)
	p := b.placeAt(slot)
	s, tenant := b.sessions.At(p.Session), b.owner(p.Session).tenant()
	if b.countHoldings(p.Session); p.Cancelled {
		return
	}
	unfit := false
	for n, it := range p.Items {
		if b.heldBy(s, it) != 0 {
			continue
		}
		none := true
		for pool, need := range b.claimsOf(tenant, it, p.Books != "") {
			none = false
			x := claim{priority: p.Priority, ticket: p.Ticket, place: slot, need: need, retry: n == p.Short || p.Aside && p.Cap == 0, aside: p.Aside, by: b.deadlineOfPlace(p)}
			if n == p.Short {
				b.claimCap(p, pool, &x)
			}
			l := b.queue.waitlists[pool]
			if l == nil {
				l = &waitlist{}
				b.queue.waitlists[pool] = l
			}
			at, found := slices.BinarySearchFunc(l.claims, x, compareClaims)
			if found { // two items of the entry match this pool
				l.claims[at].need += x.need
				l.claims[at].retry = l.claims[at].retry || x.retry
				l.claims[at].capped = l.claims[at].capped || x.capped
				continue
			}
			l.claims = slices.Insert(l.claims, at, x)
			b.queue.poolsOf[slot] = append(b.queue.poolsOf[slot], pool)
		}
		unfit = unfit || none
	}
	if unfit || len(b.queue.poolsOf[slot]) == 0 {
		b.queue.unfit[slot] = true
	}
}

// poolsThatServe returns the pools that could serve an item. The "books" argument is true for a booking and false for
// a checkout.
func (b *Ledger) poolsThatServe(tenant string, it Item, books bool) ([]uint32, *Refusal) {
	if books {
		return b.bookable(tenant, it)
	}
	return b.fittingPools(tenant, it)
}

// claimsOf yields each pool that an item could take seats or license tokens from, and how many the item needs. Pools
// that are too small for the item are skipped, so that their free seats stay available to other requests.
func (b *Ledger) claimsOf(tenant string, it Item, books bool) iter.Seq2[uint32, int] {
	return func(yield func(pool uint32, need int) bool) {
		pools, _ := b.poolsThatServe(tenant, it, books)
		for _, i := range pools {
			if it.Count > b.largestCheckout(i) {
				continue
			}
			if !yield(i, it.Count) {
				return
			}
			p := b.pools.At(i)
			if p.Draw.Of == "" {
				continue
			}
			for _, payer := range b.acceptedPayers(p, it.Accept) {
				if cost := p.Draw.cost(it.Count); cost <= b.largestCheckout(payer) && !yield(payer, cost) {
					return
				}
			}
		}
	}
}

// leaveWaitlists removes a queue entry from all waitlists. If mark is true, it also schedules a retry of the remaining
// waiters on those lists.
func (b *Ledger) leaveWaitlists(slot uint32, mark bool) {
	p := b.placeAt(slot)
	for _, pool := range b.queue.poolsOf[slot] {
		l := b.queue.waitlists[pool]
		at, _ := slices.BinarySearchFunc(l.claims, claim{priority: p.Priority, ticket: p.Ticket}, compareClaims)
		if l.claims = slices.Delete(l.claims, at, at+1); len(l.claims) == 0 {
			delete(b.queue.waitlists, pool)
		} else if mark {
			b.markForService(pool)
		}
	}
	b.unclaimCap(slot, mark)
	delete(b.queue.poolsOf, slot)
	delete(b.queue.unfit, slot)
}

// outdateClaims records that the leases of a session have changed. Later, updateClaims recomputes how many seats the
// session's queue entries still need. Deferring this work means that it is done only once per command.
func (b *Ledger) outdateClaims(session uint32) {
	if len(b.queue.of[session]) > 0 && !slices.Contains(b.queue.changed, session) {
		b.queue.changed = append(b.queue.changed, session)
	}
}

// updateClaims recomputes how many seats each queue entry still needs after its session's leases have changed. Call it
// before reading the waitlists.
func (b *Ledger) updateClaims() {
	if len(b.queue.changed) == 0 {
		return // read-only queries also call this method, and they must not write
	}
	for _, session := range b.queue.changed {
		for _, slot := range b.queue.of[session] {
			b.markWaitlistsOf(slot)
			b.advanceShortItem(slot)
			b.enterWaitlists(slot)
			b.markWaitlistsOf(slot)
			if b.queue.unfit[slot] && len(b.queue.poolsOf[slot]) == 0 {
				b.addMark(unfitPlaces)
			}
		}
	}
	b.queue.changed = nil
}

// advanceShortItem handles a session that waited for an item but got it through another request. The session's queue
// entry then starts to wait for its next missing item. Without this step, the entry would never be retried and would
// block free seats.
func (b *Ledger) advanceShortItem(slot uint32) {
	p := *b.placeAt(slot)
	s := b.sessions.At(p.Session)
	lacks := func(it Item) bool { return b.heldBy(s, it) == 0 }
	if lacks(p.Items[p.Short]) {
		return
	}
	if i := slices.IndexFunc(p.Items, lacks); i >= 0 {
		p.Short, p.Cap = i, 0
		b.setPlace(slot, p)
	}
}

func (b *Ledger) rebuildWaitlists() {
	for _, tenant := range slices.Sorted(maps.Keys(b.queue.ofTenant)) {
		b.rebuildWaitlistsOf(tenant)
	}
	if b.legacy() {
		b.markAllForService()
	}
}

// rebuildWaitlistsOf rebuilds a tenant's waitlists after its seat counts or policy have changed. It also schedules a
// retry of all the tenant's queue entries. Before log version 5, the caller must schedule the retry by calling
// markAllForService.
func (b *Ledger) rebuildWaitlistsOf(tenant string) {
	q := &b.queue
	slots := slices.SortedFunc(maps.Keys(q.ofTenant[tenant]), func(x, y uint32) int { return comparePlaces(b.placeAt(x), b.placeAt(y)) })
	for _, slot := range slots {
		for _, pool := range q.poolsOf[slot] {
			delete(q.waitlists, pool)
		}
		delete(q.capWaiters, q.capOf[slot])
		delete(q.capOf, slot)
		delete(q.poolsOf, slot)
	}
	for _, slot := range slots { // going in queue order means that every insertion is an append
		b.enterWaitlists(slot)
	}
	if !b.legacy() {
		b.markForReview(slots)
	}
}

// position returns the position of a queue entry, starting at 1. If the entry is on several waitlists, the result is
// the highest of its positions.
func (b *Ledger) position(slot uint32) int {
	p := b.placeAt(slot)
	most := 0
	for _, pool := range b.queue.poolsOf[slot] {
		at, _ := slices.BinarySearchFunc(b.queue.waitlists[pool].claims, claim{priority: p.Priority, ticket: p.Ticket}, compareClaims)
		most = max(most, at)
	}
	return most + 1
}

func (b *Ledger) waiting(pool uint32) int {
	if l := b.queue.waitlists[pool]; l != nil {
		return len(l.claims)
	}
	return 0
}
