package lease

import (
	"maps"
	"slices"
)

// Whatever changes the seats, caps or claims of a feature marks the feature. At the end of the command, serveQueue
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
	switch {
	case pool == 0 || ld.queue.empty():
	case ld.applies(waitlistsPerFeature):
		ld.markFeature(ld.pools.At(pool).feature(), false)
	default:
		ld.markPoolV5(markOf(pool))
	}
}

// markAfterReturn schedules a retry after a seat of a pool was released.
func (ld *Ledger) markAfterReturn(pool poolSlot) {
	ld.markForService(pool)
	if !ld.applies(waitlistsPerFeature) {
		ld.markCappedVersionsV5(pool)
	}
}

// markAfterTaking schedules a retry after seats of a pool were granted or booked. That can serve a waiter, because
// earlier waiters may have lost their claims to a limit, or because the waiter can now share the seats.
func (ld *Ledger) markAfterTaking(pool poolSlot) {
	if pool != 0 && !ld.queue.empty() && ld.applies(waitlistsPerFeature) {
		p := ld.pools.At(pool)
		ld.markFeature(p.feature(), p.Share.Total > 0)
	}
}

// markWaitlistsOf schedules a retry of the waiters on every waitlist that a queue entry is on.
func (ld *Ledger) markWaitlistsOf(slot entrySlot) {
	if !ld.applies(waitlistsPerFeature) {
		ld.markWaitlistsOfV5(slot)
		return
	}
	for _, l := range ld.queue.waiters[slot].lists {
		ld.markFeature(l.key(), false)
	}
}

// reviewDeadlines rechecks waiting requests when a lease gains or loses a fixed end time, for example by being
// borrowed. If the seats now stay in use past a request's deadline, the request may be impossible to serve. An
// impossible request must stop blocking free seats.
func (ld *Ledger) reviewDeadlines(pool poolSlot, pin *Pin) {
	if pool == 0 || ld.queue.empty() || !ld.applies(waitersCanBeOvertaken) {
		return
	}
	if pin == nil || pin.Kind == PinOffered || pin.Kind == PinExternalJob {
		return
	}
	if !ld.applies(waitlistsPerFeature) {
		ld.reviewDeadlinesV5(pool, pin)
		return
	}
	k := ld.pools.At(pool).feature()
	if l := ld.queue.waitlistOf(k); l != nil {
		ld.markFeature(k, slices.ContainsFunc(l.wants, func(x want) bool { return x.by.at < pin.End }))
	}
}

// reviewJob reviews the waiting checkouts that name a booking, after the booking has changed or ended.
func (ld *Ledger) reviewJob(k bookingKey) {
	if !ld.applies(waitlistsPerFeature) {
		return
	}
	for slot := range ld.queue.ofJob[k] { // the order does not affect the result
		ld.markWaiter(ld.queue.waiters[slot], true)
	}
}

// markAfterFences reviews the waiters of the features whose fences have ended since the given time.
func (ld *Ledger) markAfterFences(since Time) {
	if ld.queue.empty() || !ld.applies(waitlistsPerFeature) {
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
	if !ld.applies(waitlistsPerFeature) {
		return
	}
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
func (ld *Ledger) reviewQueueOf(tenant string) {
	if !ld.applies(waitlistsPerFeature) {
		ld.rebuildWaitlistsV5(tenant)
		return
	}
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
