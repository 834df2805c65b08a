package lease

import (
	"fmt"
	"iter"
	"maps"
	"slices"
)

// Before log version 6, each pool has its own waitlist. A queue entry is on the waitlist of every pool that could serve
// it, whatever the policy says.

// queueIndexV5 holds the waitlists. It is empty from log version 6.
type queueIndexV5 struct {
	// claims lists the requests that wait for each pool, in queue order. poolsOf lists the pools that each entry waits for.
	claims  map[poolSlot][]claimV5
	poolsOf map[entrySlot][]poolSlot
	// The "unfit" set holds the queue entries that no pool can serve. Such an entry requests more seats than any
	// license provides, or its session already holds everything that it requests.
	unfit map[entrySlot]bool
}

func newQueueIndexV5() queueIndexV5 {
	return queueIndexV5{claims: map[poolSlot][]claimV5{}, poolsOf: map[entrySlot][]poolSlot{}, unfit: map[entrySlot]bool{}}
}

// claimV5 is one element of a waitlist.
type claimV5 struct {
	claim
	// The retry flag is true if the entry should be tried again when seats of this pool become free. The flag is set
	// if the entry's last attempt failed in this pool, or if the entry has let others overtake it.
	retry bool
	// The capped flag is true if a MAX rule that applies to this pool blocks the entry.
	capped bool
}

func compareToTurn(x claimV5, turn claim) int { return compareClaims(x.claim, turn) }

func (ld *Ledger) eachClaimV5(pool poolSlot, before claim, yield func(claim) bool) {
	for _, x := range ld.queue.v5.claims[pool] {
		if compareClaims(x.claim, before) >= 0 {
			return
		}
		if !x.aside && ld.inReach(pool, &x.claim) && !yield(x.claim) {
			return
		}
	}
}

func (ld *Ledger) crowdedFeatureV5(req *request, limit int) string {
	for _, it := range req.Items {
		for pool := range ld.claimsOfV5(req.Tenant, it, req.books != nil) {
			if ld.waiting(pool) >= limit {
				return ld.pools.At(pool).Feature
			}
		}
	}
	return ""
}

// overdueEntryV5 returns the first expired queue entry that waits for one of the pools and belongs to another session.
func (ld *Ledger) overdueEntryV5(pools []poolSlot, asks SessionID) entrySlot {
	for _, pool := range pools {
		for _, x := range ld.queue.v5.claims[pool] {
			if ld.entryDue(x.entry) <= ld.Now() && ld.sessions.At(ld.entryAt(x.entry).session()).ID != asks {
				return x.entry
			}
		}
	}
	return 0
}

// enterWaitlistsV5 adds a queue entry to the waitlist of every pool that could serve it. The entry is first removed from
// any waitlists that it is already on.
func (ld *Ledger) enterWaitlistsV5(slot entrySlot) {
	ld.leaveWaitlistsV5(slot, false)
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
		for pool, need := range ld.claimsOfV5(tenant, it, p.Books != "") {
			none = false
			x := claimV5{
				claim: claim{priority: p.Priority, ticket: p.Ticket, entry: slot, need: need, aside: p.Aside, by: ld.deadlineOfEntry(p)},
				retry: n == p.Short || p.Aside && p.Cap == 0,
			}
			if n == p.Short {
				ld.claimCapV5(p, pool, &x)
			}
			l := ld.queue.v5.claims[pool]
			at, found := slices.BinarySearchFunc(l, x.claim, compareToTurn)
			if found { // two items of the entry match this pool
				l[at].need += x.need
				l[at].retry = l[at].retry || x.retry
				l[at].capped = l[at].capped || x.capped
				continue
			}
			ld.queue.v5.claims[pool] = slices.Insert(l, at, x)
			ld.queue.v5.poolsOf[slot] = append(ld.queue.v5.poolsOf[slot], pool)
		}
		unfit = unfit || none
	}
	if unfit || len(ld.queue.v5.poolsOf[slot]) == 0 {
		ld.queue.v5.unfit[slot] = true
	}
}

// claimCapV5 adds a queue entry to the waiters for its MAX rule, if that rule applies to the
// pool.
func (ld *Ledger) claimCapV5(p *QueueRecord, pool poolSlot, x *claimV5) {
	if p.Cap == 0 || !ld.rulesOf(pool).hasCap(p.Cap-1) {
		return
	}
	who := ld.principalOf(p.session())
	key := capKey{ld.pools.At(pool).feature(), ld.rulesOf(pool).capShareOf(p.Cap-1, &who)}
	if claimed, found := ld.queue.capOf[x.entry]; found {
		x.capped = claimed == key
		return
	}
	x.capped = true
	ld.queue.addCapWaiter(key, x.claim)
}

// claimsOfV5 yields each pool that an item could take seats or license tokens from, and how many the item needs. Pools
// that are too small for the item are skipped, so that their free seats stay available to other requests.
func (ld *Ledger) claimsOfV5(tenant string, it Item, books bool) iter.Seq2[poolSlot, int] {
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

// leaveWaitlistsV5 removes a queue entry from all waitlists. If mark is true, it also schedules a retry of the remaining
// waiters on those lists.
func (ld *Ledger) leaveWaitlistsV5(slot entrySlot, mark bool) {
	p := ld.entryAt(slot)
	for _, pool := range ld.queue.v5.poolsOf[slot] {
		l := ld.queue.v5.claims[pool]
		at, _ := slices.BinarySearchFunc(l, claim{priority: p.Priority, ticket: p.Ticket}, compareToTurn)
		l = slices.Delete(l, at, at+1)
		ld.queue.v5.claims[pool] = l
		if len(l) == 0 {
			delete(ld.queue.v5.claims, pool)
		} else if mark {
			ld.markForService(pool)
		}
	}
	ld.unclaimCap(slot, mark)
	delete(ld.queue.v5.poolsOf, slot)
	delete(ld.queue.v5.unfit, slot)
}

// rebuildAllWaitlistsV5 rebuilds the waitlists of all tenants. It does nothing from log version 6.
func (ld *Ledger) rebuildAllWaitlistsV5() {
	if ld.applies(waitlistsPerFeature) {
		return
	}
	for _, tenant := range slices.Sorted(maps.Keys(ld.queue.ofTenant)) {
		ld.rebuildWaitlistsV5(tenant)
	}
	if !ld.applies(queueHasOneOrder) {
		ld.markAllForService()
	}
}

// rebuildWaitlistsV5 rebuilds a tenant's waitlists after its seat counts or policy have changed. It also schedules a
// retry of all the tenant's queue entries. Before log version 5, the caller must schedule the retry by calling
// markAllForService.
func (ld *Ledger) rebuildWaitlistsV5(tenant string) {
	q := &ld.queue
	slots := slices.SortedFunc(maps.Keys(q.ofTenant[tenant]), func(x, y entrySlot) int { return compareEntries(ld.entryAt(x), ld.entryAt(y)) })
	for _, slot := range slots {
		for _, pool := range q.v5.poolsOf[slot] {
			delete(q.v5.claims, pool)
		}
		delete(q.capWaiters, q.capOf[slot])
		delete(q.capOf, slot)
		delete(q.v5.poolsOf, slot)
	}
	for _, slot := range slots { // going in queue order means that every insertion is an append
		ld.enterWaitlistsV5(slot)
	}
	if ld.applies(queueHasOneOrder) {
		ld.markForReview(slots)
	}
}

// positionV5 returns the position of a queue entry, starting at 1. If the entry is on several waitlists, the result is
// the highest of its positions.
func (ld *Ledger) positionV5(slot entrySlot) int {
	p := ld.entryAt(slot)
	most := 0
	for _, pool := range ld.queue.v5.poolsOf[slot] {
		at, _ := slices.BinarySearchFunc(ld.queue.v5.claims[pool], claim{priority: p.Priority, ticket: p.Ticket}, compareToTurn)
		most = max(most, at)
	}
	return most + 1
}

// checkClaimsV5 verifies that a queue entry is on the waitlist of every pool that could serve it, and on no
// other.
func (ld *Ledger) checkClaimsV5(slot entrySlot, p *QueueRecord, s *sessionRow) error {
	want := map[poolSlot]int{}
	unfit := false
	for _, it := range p.Items {
		if ld.heldBy(s, it) != 0 {
			continue
		}
		none := true
		for pool, need := range ld.claimsOfV5(ld.owner(p.session()).tenant(), it, p.Books != "") {
			want[pool] += need
			none = false
		}
		unfit = unfit || none
	}
	unfit = unfit || len(want) == 0
	if unfit != ld.queue.v5.unfit[slot] {
		return fmt.Errorf("queue entry %d is indexed wrongly (servable: %v, indexed as servable: %v)", p.Ticket, !unfit, !ld.queue.v5.unfit[slot])
	}
	for _, pool := range ld.queue.v5.poolsOf[slot] {
		right := func(x claimV5) bool { return x.ticket == p.Ticket && x.need == want[pool] && x.aside == p.Aside }
		if !slices.ContainsFunc(ld.queue.v5.claims[pool], right) {
			return fmt.Errorf("queue entry %d needs seats (%d) from pool %d, but is not listed correctly among the requests that wait for that pool", p.Ticket, want[pool], pool)
		}
	}
	if len(want) != len(ld.queue.v5.poolsOf[slot]) {
		return fmt.Errorf("queue entry %d is on the wrong number of waitlists (%d instead of %d)", p.Ticket, len(ld.queue.v5.poolsOf[slot]), len(want))
	}
	return nil
}

// checkWaitlistsV5 verifies that the waitlists match the queue entries.
func (ld *Ledger) checkWaitlistsV5() error {
	claims := 0
	for slot, p := range ld.eachEntry {
		claims += len(ld.queue.v5.poolsOf[slot])
		if p.Cancelled {
			continue
		}
		if err := ld.checkClaimsV5(slot, p, ld.sessions.At(p.session())); err != nil {
			return err
		}
	}
	for _, l := range ld.queue.v5.claims {
		claims -= len(l)
		if len(l) == 0 || !slices.IsSortedFunc(l, func(x, y claimV5) int { return compareClaims(x.claim, y.claim) }) {
			return fmt.Errorf("a pool's list of waiting requests must be sorted and not empty (length: %d)", len(l))
		}
	}
	if claims != 0 {
		return fmt.Errorf("the waitlists have %d items without a queue entry", -claims)
	}
	return nil
}
