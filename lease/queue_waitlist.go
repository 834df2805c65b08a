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
	s, tenant := ld.sessions.At(p.session()), ld.owner(p.session()).tenant()
	if ld.countHoldings(p.session()); p.Cancelled {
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
			x := claim{priority: p.Priority, ticket: p.Ticket, entry: slot, need: need, retry: n == p.Short || p.Aside && p.Cap == 0, aside: p.Aside, by: ld.deadlineOfEntry(p)}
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

// poolsThatServe returns the pools that could serve an item. The "books" argument is true for a booking and false for
// a checkout.
func (ld *Ledger) poolsThatServe(tenant string, it Item, books bool) ([]poolSlot, *Refusal) {
	if books {
		return ld.bookable(tenant, it)
	}
	return ld.fittingPools(tenant, it)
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
		if l.claims = slices.Delete(l.claims, at, at+1); len(l.claims) == 0 {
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
		p.Short, p.Cap = i, 0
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

// waiting returns the number of requests that wait for a pool.
func (q *queueIndex) waiting(pool poolSlot) int { return len(q.claimsOn(pool)) }
