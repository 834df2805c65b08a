package lease

import (
	"fmt"
	"iter"
	"maps"
	"slices"
)

// Before log version 6, each pool has its own waitlist. A queue entry is on the waitlist of every pool that could serve
// it, whatever the policy says.

// poolWaitlistsV5 implements waitlists before log version 6. It creates no waitlist of a feature, so markFeature has no
// effect, and it discards the marks of markWaiter. Its own marks are in toServe.
type poolWaitlistsV5 struct {
	// claims lists the requests that wait for each pool, in queue order. poolsOf lists the pools that each entry waits for.
	claims  map[poolSlot][]claimV5
	poolsOf map[entrySlot][]poolSlot
	// The "unfit" set holds the queue entries that no pool can serve. Such an entry requests more seats than any
	// license provides, or its session already holds everything that it requests.
	unfit map[entrySlot]bool
}

func newPoolWaitlistsV5() *poolWaitlistsV5 {
	return &poolWaitlistsV5{claims: map[poolSlot][]claimV5{}, poolsOf: map[entrySlot][]poolSlot{}, unfit: map[entrySlot]bool{}}
}

func (ld *Ledger) waitlistsV5() *poolWaitlistsV5 { return ld.waitlists.(*poolWaitlistsV5) }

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

func (w *poolWaitlistsV5) eachClaim(ld *Ledger, pool poolSlot, before claim, yield func(claim) bool) {
	for _, x := range w.claims[pool] {
		if compareClaims(x.claim, before) >= 0 {
			return
		}
		if !x.aside && ld.inReach(pool, &x.claim) && !yield(x.claim) {
			return
		}
	}
}

func (w *poolWaitlistsV5) addWaitersFrom(_ *Ledger, set map[entrySlot]bool, pool poolSlot, from claim) {
	for _, x := range w.claims[pool] {
		if compareClaims(x.claim, from) >= 0 {
			set[x.entry] = true
		}
	}
}

func (w *poolWaitlistsV5) waiting(_ *Ledger, pool poolSlot) int     { return len(w.claims[pool]) }
func (w *poolWaitlistsV5) hasWaiters(_ *Ledger, pool poolSlot) bool { return w.claims[pool] != nil }

func (w *poolWaitlistsV5) crowdedFeature(ld *Ledger, tenant string, d demand, limit int) string {
	for pool := range w.needsOf(ld, tenant, d.Item, d.books) {
		if len(w.claims[pool]) >= limit {
			return ld.pools.At(pool).Feature
		}
	}
	return ""
}

func (*poolWaitlistsV5) countHoldings(ld *Ledger, session sessionSlot) {
	if ld.applies(waitersCanBeOvertaken) {
		ld.recountHoldings(session)
	}
}

// overdueEntry returns the first expired queue entry that waits for one of the pools and belongs to another session.
func (w *poolWaitlistsV5) overdueEntry(ld *Ledger, pools []poolSlot, asks SessionID, _ entrySlot) entrySlot {
	for _, pool := range pools {
		for _, x := range w.claims[pool] {
			if ld.entryDue(x.entry) <= ld.Now() && ld.sessions.At(ld.entryAt(x.entry).session()).ID != asks {
				return x.entry
			}
		}
	}
	return 0
}

// enter adds a queue entry to the waitlist of every pool that could serve it. The entry is first removed from
// any waitlists that it is already on.
func (w *poolWaitlistsV5) enter(ld *Ledger, slot entrySlot) {
	w.leave(ld, slot, false)
	p := ld.entryAt(slot)
	s := ld.sessions.At(p.session())
	tenant := ld.owner(p.session()).tenant()
	w.countHoldings(ld, p.session())
	if p.Cancelled {
		return
	}
	unfit := false
	for n, it := range p.Items {
		if ld.heldBy(s, it) != 0 {
			continue
		}
		none := true
		for pool, need := range w.needsOf(ld, tenant, it, p.Books != "") {
			none = false
			x := claimV5{
				claim: claim{priority: p.Priority, ticket: p.Ticket, entry: slot, need: need, aside: p.Aside, by: ld.deadlineOfEntry(p)},
				retry: n == p.Short || p.Aside && p.Cap == 0,
			}
			if n == p.Short {
				ld.claimCapV5(p, pool, &x)
			}
			l := w.claims[pool]
			at, found := slices.BinarySearchFunc(l, x.claim, compareToTurn)
			if found { // two items of the entry match this pool
				l[at].need += x.need
				l[at].retry = l[at].retry || x.retry
				l[at].capped = l[at].capped || x.capped
				continue
			}
			w.claims[pool] = slices.Insert(l, at, x)
			w.poolsOf[slot] = append(w.poolsOf[slot], pool)
		}
		unfit = unfit || none
	}
	if unfit || len(w.poolsOf[slot]) == 0 {
		w.unfit[slot] = true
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

// needsOf yields each pool that an item could take seats or license tokens from, and how many the item needs. Pools
// that are too small for the item are skipped, so that their free seats stay available to other requests.
func (*poolWaitlistsV5) needsOf(ld *Ledger, tenant string, it Item, books bool) iter.Seq2[poolSlot, int] {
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

// leave removes a queue entry from all waitlists. If mark is true, it also schedules a retry of the remaining
// waiters on those lists.
func (w *poolWaitlistsV5) leave(ld *Ledger, slot entrySlot, mark bool) {
	p := ld.entryAt(slot)
	for _, pool := range w.poolsOf[slot] {
		l := w.claims[pool]
		at, _ := slices.BinarySearchFunc(l, claim{priority: p.Priority, ticket: p.Ticket}, compareToTurn)
		l = slices.Delete(l, at, at+1)
		w.claims[pool] = l
		if len(l) == 0 {
			delete(w.claims, pool)
		} else if mark {
			ld.markForService(pool)
		}
	}
	ld.unclaimCap(slot, mark)
	delete(w.poolsOf, slot)
	delete(w.unfit, slot)
}

// rebuild fills the waitlists of a ledger that has been loaded. It must not cause waiting requests to be retried.
func (w *poolWaitlistsV5) rebuild(ld *Ledger) {
	toServe := ld.toServe
	w.rebuildAll(ld)
	ld.toServe = toServe
}

func (w *poolWaitlistsV5) reviewTenant(ld *Ledger, tenant string) {
	if ld.applies(changesStayInTenant) {
		w.rebuildTenant(ld, tenant)
	} else {
		w.rebuildAll(ld)
	}
}

// rebuildAll rebuilds the waitlists of all tenants.
func (w *poolWaitlistsV5) rebuildAll(ld *Ledger) {
	for _, tenant := range slices.Sorted(maps.Keys(ld.queue.ofTenant)) {
		w.rebuildTenant(ld, tenant)
	}
	if !ld.applies(queueHasOneOrder) {
		ld.markAllForService()
	}
}

// rebuildTenant rebuilds a tenant's waitlists after its seat counts or policy have changed. It also schedules a
// retry of all the tenant's queue entries. Before log version 5, the caller must schedule the retry by calling
// markAllForService.
func (w *poolWaitlistsV5) rebuildTenant(ld *Ledger, tenant string) {
	q := &ld.queue
	slots := slices.SortedFunc(maps.Keys(q.ofTenant[tenant]), func(x, y entrySlot) int { return compareEntries(ld.entryAt(x), ld.entryAt(y)) })
	for _, slot := range slots {
		for _, pool := range w.poolsOf[slot] {
			delete(w.claims, pool)
		}
		delete(q.capWaiters, q.capOf[slot])
		delete(q.capOf, slot)
		delete(w.poolsOf, slot)
	}
	for _, slot := range slots { // going in queue order means that every insertion is an append
		w.enter(ld, slot)
	}
	if ld.applies(queueHasOneOrder) {
		ld.markForReview(slots)
	}
}

// position returns the position of a queue entry, starting at 1. If the entry is on several waitlists, the result is
// the highest of its positions.
func (w *poolWaitlistsV5) position(ld *Ledger, slot entrySlot) int {
	p := ld.entryAt(slot)
	most := 0
	for _, pool := range w.poolsOf[slot] {
		at, _ := slices.BinarySearchFunc(w.claims[pool], claim{priority: p.Priority, ticket: p.Ticket}, compareToTurn)
		most = max(most, at)
	}
	return most + 1
}

// checkClaims verifies that a queue entry is on the waitlist of every pool that could serve it, and on no
// other.
func (w *poolWaitlistsV5) checkClaims(ld *Ledger, slot entrySlot, p *QueueRecord, s *sessionRow) error {
	want := map[poolSlot]int{}
	unfit := false
	for _, it := range p.Items {
		if ld.heldBy(s, it) != 0 {
			continue
		}
		none := true
		for pool, need := range w.needsOf(ld, ld.owner(p.session()).tenant(), it, p.Books != "") {
			want[pool] += need
			none = false
		}
		unfit = unfit || none
	}
	unfit = unfit || len(want) == 0
	if unfit != w.unfit[slot] {
		return fmt.Errorf("queue entry %d is indexed wrongly (servable: %v, indexed as servable: %v)", p.Ticket, !unfit, !w.unfit[slot])
	}
	for _, pool := range w.poolsOf[slot] {
		right := func(x claimV5) bool { return x.ticket == p.Ticket && x.need == want[pool] && x.aside == p.Aside }
		if !slices.ContainsFunc(w.claims[pool], right) {
			return fmt.Errorf("queue entry %d needs seats (%d) from pool %d, but is not listed correctly among the requests that wait for that pool", p.Ticket, want[pool], pool)
		}
	}
	if len(want) != len(w.poolsOf[slot]) {
		return fmt.Errorf("queue entry %d is on the wrong number of waitlists (%d instead of %d)", p.Ticket, len(w.poolsOf[slot]), len(want))
	}
	return nil
}

// check verifies that the waitlists match the queue entries.
func (w *poolWaitlistsV5) check(ld *Ledger) error {
	claims := 0
	for slot, p := range ld.eachEntry {
		claims += len(w.poolsOf[slot])
		if p.Cancelled {
			continue
		}
		if err := w.checkClaims(ld, slot, p, ld.sessions.At(p.session())); err != nil {
			return err
		}
	}
	for _, l := range w.claims {
		claims -= len(l)
		if len(l) == 0 || !slices.IsSortedFunc(l, func(x, y claimV5) int { return compareClaims(x.claim, y.claim) }) {
			return fmt.Errorf("a pool's list of waiting requests must be sorted and not empty (length: %d)", len(l))
		}
	}
	if claims != 0 {
		return fmt.Errorf("the waitlists have %d items without a queue entry", -claims)
	}
	if !ld.applies(waitersCanBeOvertaken) {
		return nil
	}
	return ld.checkHoldings()
}
