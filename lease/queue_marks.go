package lease

import "slices"

// When a command may have freed seats, it adds the affected waitlists to a to-do list (toServe). Each element of this
// list is called a mark. serveQueue works through the list before the command returns. The list is part of the
// replicated state, because a snapshot may be taken while the list still has elements.

// Each element of toServe is a pool's row number, which may be combined with the flags below.
const (
	// reviewMark requests a retry of every waiter of the pool, because the reason why each one waits may have changed.
	reviewMark = 1 << 31
	// resumeMark means that a command stopped partway through the waitlist. The next command continues after the
	// waiter that Header.ServedTo names.
	resumeMark = 1 << 30
)

// unfitPlaces is a special value in toServe. It schedules the removal of the queue entries that no pool can serve; see
// queueState.unfit.
const unfitPlaces = 0

// markForService schedules a retry of a pool's waiters, because seats may have become available.
func (b *Ledger) markForService(pool uint32) {
	if pool != 0 && b.queue.n > 0 && b.queue.waitlists[pool] != nil {
		b.addMark(pool)
	}
}

// markForReviewOf schedules every waiter of a pool to be tried again.
func (b *Ledger) markForReviewOf(pool uint32) {
	if b.queue.waitlists[pool] != nil {
		b.addMark(pool | reviewMark)
	}
}

func (b *Ledger) addMark(mark uint32) {
	if !slices.Contains(b.toServe, mark) {
		b.toServe = append(b.toServe, mark)
	}
}

// markAfterReturn schedules a retry of a pool's waiters after a seat of the pool was released. A MAX rule counts all
// versions of a feature together. If a MAX rule applies, the waiters for the feature's other versions are therefore
// retried too.
func (b *Ledger) markAfterReturn(pool uint32) {
	b.markForService(pool)
	if x := b.rulesOf(pool); b.queue.n > 0 && x != nil && len(x.rules[RuleMax]) > 0 {
		p := b.pools.At(pool)
		for _, i := range b.poolsByFeature[p.feature()] {
			b.markForService(i)
		}
	}
}

// markWaitlistsOf schedules a retry of the waiters in every pool that a queue entry waits for.
func (b *Ledger) markWaitlistsOf(slot uint32) {
	for _, pool := range b.queue.poolsOf[slot] {
		b.markForService(pool)
	}
}

// markForReview schedules a retry of the given queue entries, and of all other entries on the same waitlists.
func (b *Ledger) markForReview(places []uint32) {
	if len(places) == 0 {
		return
	}
	marked := map[uint32]bool{}
	for _, mark := range b.toServe {
		marked[mark] = true
	}
	add := func(mark uint32) {
		if !marked[mark] {
			marked[mark], b.toServe = true, append(b.toServe, mark)
		}
	}
	add(unfitPlaces)
	for _, slot := range places {
		for _, pool := range b.queue.poolsOf[slot] {
			add(pool | reviewMark)
		}
	}
}

// reviewDeadlines rechecks waiting requests when a lease gains or loses a fixed end time, for example by being
// borrowed. If the seats now stay in use past a request's deadline, the request may be impossible to serve. An
// impossible request must stop blocking free seats.
func (b *Ledger) reviewDeadlines(pool uint32, pin *Pin) {
	if pool == 0 || pin == nil || pin.Kind == PinOffered || pin.Kind == PinExternalJob || b.queue.n == 0 || b.legacy() {
		return
	}
	for _, i := range b.poolsByFeature[b.pools.At(pool).feature()] {
		l := b.queue.waitlists[i]
		if l != nil && slices.ContainsFunc(l.claims, func(x claim) bool { return x.by.at < pin.End }) {
			b.markForReviewOf(i)
		}
	}
}
