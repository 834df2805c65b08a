package lease

import (
	"cmp"
	"iter"
	"maps"
	"slices"
)

// waitlist holds the claims on the seats of one pool, in the order of service. It is derived from
// the places, the licences and what the sessions hold.
type waitlist struct{ claims []claim }

// claim is what one place asks of one pool.
type claim struct {
	priority int
	ticket   uint64
	place    uint32
	need     int
	// retry: the place is tried again when seats of this pool come free, because it last lacked them
	// or has yielded. On other waitlists it only claims.
	retry, aside bool
	// capped: the place waits for a cap that applies to this pool.
	capped bool
	by     deadline
}

func compareClaims(x, y claim) int {
	return cmp.Or(cmp.Compare(y.priority, x.priority), cmp.Compare(x.ticket, y.ticket))
}

// enterWaitlists puts a place on the waitlists of all pools that could serve it, in place of its old
// claims.
func (b *Book) enterWaitlists(slot uint32) {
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
			if found { // two items of the place fit this pool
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

// poolsThatServe lists the pools that could ever serve an item of a checkout, or of a booking.
func (b *Book) poolsThatServe(tenant string, it Item, books bool) ([]uint32, *Refusal) {
	if books {
		return b.bookable(tenant, it)
	}
	return b.fittingPools(tenant, it)
}

// claimsOf yields the pools that could serve an item or pay for it, with the seats that this takes.
// Pools that are too small are left out, so their free seats stay available to others.
func (b *Book) claimsOf(tenant string, it Item, books bool) iter.Seq2[uint32, int] {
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
			for _, payer := range b.payers(p) {
				if cost := p.Draw.cost(it.Count); cost <= b.largestCheckout(payer) && !yield(payer, cost) {
					return
				}
			}
		}
	}
}

// leaveWaitlists takes a place off all waitlists. With mark, they are marked for service.
func (b *Book) leaveWaitlists(slot uint32, mark bool) {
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

// outdateClaims records that the leases of a session have changed, so that updateClaims recomputes
// the claims of its places, once for a whole command.
func (b *Book) outdateClaims(session uint32) {
	if len(b.queue.of[session]) > 0 && !slices.Contains(b.queue.changed, session) {
		b.queue.changed = append(b.queue.changed, session)
	}
}

// updateClaims recomputes outdated claims. It must run before waitlists are read.
func (b *Book) updateClaims() {
	if len(b.queue.changed) == 0 {
		return // readers come here too, and must not write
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

// advanceShortItem moves a place on to the next item that it lacks, if its session got the current
// one by another request. Otherwise it would never be served again and would block what it claims.
func (b *Book) advanceShortItem(slot uint32) {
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

// rebuildWaitlists recomputes the claims of all tenants.
func (b *Book) rebuildWaitlists() {
	for _, tenant := range slices.Sorted(maps.Keys(b.queue.ofTenant)) {
		b.rebuildWaitlistsOf(tenant)
	}
	if b.legacy() {
		b.markAllForService()
	}
}

// rebuildWaitlistsOf recomputes the claims of a tenant after its totals or its policy have changed, and
// has all its places checked again. With the legacy rules the caller must call markAllForService.
func (b *Book) rebuildWaitlistsOf(tenant string) {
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
	for _, slot := range slots { // each goes to the end of its waitlists
		b.enterWaitlists(slot)
	}
	if !b.legacy() {
		b.markForReview(slots)
	}
}

// position is where a place stands in the longest of its waitlists, from 1.
func (b *Book) position(slot uint32) int {
	p := b.placeAt(slot)
	most := 0
	for _, pool := range b.queue.poolsOf[slot] {
		at, _ := slices.BinarySearchFunc(b.queue.waitlists[pool].claims, claim{priority: p.Priority, ticket: p.Ticket}, compareClaims)
		most = max(most, at)
	}
	return most + 1
}

// waiting counts the places on the waitlist of a pool.
func (b *Book) waiting(pool uint32) int {
	if l := b.queue.waitlists[pool]; l != nil {
		return len(l.claims)
	}
	return 0
}
