package lease

import (
	"maps"
	"slices"
)

// Whatever changes the seats, caps or claims of a feature marks the feature. At the end of the command, serve
// schedules a retry of every waiter of a marked feature. A mark that asks for a review also makes each waiter check
// again whether it should keep its claims, which costs more.

// mark names a feature whose waiters must be tried again, or a single waiter.
type mark struct {
	featureKey
	waiter *waiter
	review bool
}

func (q *queueIndex) add(m mark) { q.marks = append(q.marks, m) }

// markFeature marks a feature and the license tokens or suites that it costs, because a waiter claims those only while
// it may use the feature.
func (ld *Ledger) markFeature(k featureKey, review bool) {
	l := ld.queue.waitlistOf(k)
	if l == nil || len(l.wants) == 0 {
		return
	}
	ld.queue.add(mark{featureKey: k, review: review})
	for _, payer := range l.payers {
		ld.queue.add(mark{featureKey: featureKey{k.tenant, payer}})
	}
}

func (ld *Ledger) markWaiter(w *waiter, review bool) {
	ld.queue.add(mark{featureKey: featureKey{tenant: w.queue.tenant}, waiter: w, review: review})
}

// markForService schedules a retry of the waiters that could use a pool, because seats may have become available. The
// pool may be 0.
func (ld *Ledger) markForService(pool poolSlot) {
	if pool != 0 && !ld.queue.empty() {
		ld.waitlists.markPool(ld, pool, false)
	}
}

// markPoolForReview is like markForService, but each waiter also checks again whether it should keep its claims.
func (ld *Ledger) markPoolForReview(pool poolSlot) {
	if pool != 0 && !ld.queue.empty() {
		ld.markFeature(ld.pools.At(pool).feature(), true)
	}
}

// markAfterReturn schedules a retry after a seat of a pool was released. The pool may be 0.
func (ld *Ledger) markAfterReturn(pool poolSlot) {
	if pool != 0 && !ld.queue.empty() {
		ld.waitlists.markPool(ld, pool, true)
	}
}

func (featureWaitlists) markPool(ld *Ledger, pool poolSlot, _ bool) {
	ld.markFeature(ld.pools.At(pool).feature(), false)
}

// markUnbooked schedules a retry after a booking has stopped holding the seats of an item.
func (featureWaitlists) markUnbooked(ld *Ledger, line BookedLine) {
	ld.markForService(line.pool())
	ld.markForService(line.payer())
	ld.markOtherVersions(line.pool())
	ld.markOtherVersions(line.payer())
}

// markAfterTaking schedules a retry after seats of a pool were granted or booked. That can serve a waiter, because
// earlier waiters may have lost their claims to a limit, or because the waiter can now share the seats.
func (ld *Ledger) markAfterTaking(pool poolSlot) {
	if pool != 0 && !ld.queue.empty() {
		p := ld.pools.At(pool)
		ld.markFeature(p.feature(), p.Share.Total > 0)
	}
}

// markListsOf schedules a retry of the waiters on every waitlist that a queue entry is on.
func (featureWaitlists) markListsOf(ld *Ledger, slot entrySlot) {
	for _, l := range ld.queue.waiters[slot].lists {
		ld.markFeature(l.key(), false)
	}
}

// markShortened runs after the deadline of a queue entry has moved closer. The entry loses its claims if it can no longer
// be served in time.
func (f featureWaitlists) markShortened(ld *Ledger, slot entrySlot) { f.markListsOf(ld, slot) }

// reviewEntry reviews a waiter whose session has gained or lost leases.
func (featureWaitlists) reviewEntry(ld *Ledger, slot entrySlot) {
	ld.markWaiter(ld.queue.waiters[slot], true)
}

// reviewDeadlines rechecks waiting requests when a lease gains or loses a fixed end time, for example by being
// borrowed. If the seats now stay in use past a request's deadline, the request may be impossible to serve. An
// impossible request must stop blocking free seats.
func (ld *Ledger) reviewDeadlines(pool poolSlot, pin *Pin) {
	if pool == 0 || ld.queue.empty() || pin == nil || pin.Kind == PinOffered || pin.Kind == PinExternalJob {
		return
	}
	ld.waitlists.reviewDeadlines(ld, pool, pin.End)
}

func (featureWaitlists) reviewDeadlines(ld *Ledger, pool poolSlot, end Time) {
	k := ld.pools.At(pool).feature()
	if l := ld.queue.waitlistOf(k); l != nil {
		ld.markFeature(k, slices.ContainsFunc(l.wants, func(x want) bool { return x.by.at < end }))
	}
}

// reviewJob reviews the waiting checkouts that name a booking, after the booking has changed or ended.
func (ld *Ledger) reviewJob(k bookingKey) {
	for slot := range ld.queue.ofJob[k] { // the order does not affect the result
		ld.markWaiter(ld.queue.waiters[slot], true)
	}
}

// markAfterFences reviews the waiters of the features whose fences have ended since the given time.
func (ld *Ledger) markAfterFences(since Time) {
	if ld.queue.empty() {
		return
	}
	ended := func(until Time) bool { return since < until && until <= ld.Now() }
	if ended(ld.FenceUntil) {
		ld.reviewWaiters("")
	}
	for _, f := range ld.fences {
		if ended(f.Until) {
			ld.markFeature(f.key(), true)
		}
	}
}

// reviewWaiters reviews all waiters of a tenant. An empty tenant means all tenants.
func (ld *Ledger) reviewWaiters(tenant string) {
	tenants := []string{tenant}
	if tenant == "" {
		tenants = slices.Collect(maps.Keys(ld.queue.tenants))
	}
	for _, name := range tenants { // the order does not affect the result
		for slot := range ld.queue.ofTenant[name] {
			ld.markWaiter(ld.queue.waiters[slot], true)
		}
	}
}

// reviewQueueOf runs after the licenses, policy or mirrored pools of a tenant have changed. It only updates the indexes
// and marks the waiters, so that planning them again counts toward the limit on queue work.
func (ld *Ledger) reviewQueueOf(tenant string) { ld.waitlists.reviewTenant(ld, tenant) }

func (featureWaitlists) reviewTenant(ld *Ledger, tenant string) {
	t := ld.queue.tenants[tenant]
	if t == nil {
		return
	}
	ld.updatePayers(t)
	for slot := range ld.queue.ofTenant[tenant] { // the order does not affect the result
		ld.claimCap(ld.queue.waiters[slot])
	}
	ld.reviewWaiters(tenant)
}
