package lease

import "slices"

// A command marks the waitlists that it may have affected, and serveQueue serves them before the command
// returns. The marks are part of the replicated state, because a snapshot may be taken before all marked
// waitlists have been served.

// A mark in toServe is the slot of a pool, optionally combined with these flags.
const (
	// reviewMark means that every waiter must be tried again, because its claims may have to change.
	reviewMark = 1 << 31
	// resumeMark means that serving the waitlist was interrupted, and continues after Header.ServedTo.
	resumeMark = 1 << 30
)

// unfitPlaces is the mark for the queue entries that no pool can serve; see queueState.unfit.
const unfitPlaces = 0

// markForService records that seats of a pool may have become available to its waitlist.
func (b *Book) markForService(pool uint32) {
	if pool != 0 && b.queue.n > 0 && b.queue.waitlists[pool] != nil {
		b.addMark(pool)
	}
}

// markForReviewOf marks a pool so that every one of its waiters is tried again.
func (b *Book) markForReviewOf(pool uint32) {
	if b.queue.waitlists[pool] != nil {
		b.addMark(pool | reviewMark)
	}
}

func (b *Book) addMark(mark uint32) {
	if !slices.Contains(b.toServe, mark) {
		b.toServe = append(b.toServe, mark)
	}
}

// markAfterReturn marks a pool for service after one of its seats was released. A cap counts all versions of a
// feature together, so if the pool has a cap, the feature's other pools are marked too.
func (b *Book) markAfterReturn(pool uint32) {
	b.markForService(pool)
	if x := b.rulesOf(pool); b.queue.n > 0 && x != nil && len(x.rules[RuleMax]) > 0 {
		p := b.pools.At(pool)
		for _, i := range b.poolsByFeature[p.feature()] {
			b.markForService(i)
		}
	}
}

// markWaitlistsOf marks all pools that a queue entry waits for.
func (b *Book) markWaitlistsOf(slot uint32) {
	for _, pool := range b.queue.poolsOf[slot] {
		b.markForService(pool)
	}
}

// markForReview marks the waitlists of the given queue entries, so that each entry is tried again.
func (b *Book) markForReview(places []uint32) {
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

// reviewDeadlines rechecks the waiters that are affected when a lease is pinned or unpinned. Seats that are
// pinned beyond a waiter's deadline can make it impossible to serve, which changes what it may claim.
func (b *Book) reviewDeadlines(pool uint32, pin *Pin) {
	if pool == 0 || pin == nil || pin.Kind == PinOffered || b.queue.n == 0 || b.legacy() {
		return
	}
	for _, i := range b.poolsByFeature[b.pools.At(pool).feature()] {
		l := b.queue.waitlists[i]
		if l != nil && slices.ContainsFunc(l.claims, func(x claim) bool { return x.by.at < pin.End }) {
			b.markForReviewOf(i)
		}
	}
}
