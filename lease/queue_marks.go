package lease

import "slices"

// A command flags (marks) the waitlists that it may have affected, and serveQueue serves those
// waitlists before the command returns. The marks are part of the replicated state, because a snapshot
// may be taken before all marked waitlists have been served.

// Each element of toServe is the slot of a pool, optionally combined with these
// flags.
const (
	// reviewMark means that every waiter must be tried again, because its claims may have to change.
	reviewMark = 1 << 31
	// resumeMark means that serving the waitlist was interrupted, and continues after Header.ServedTo.
	resumeMark = 1 << 30
)

// unfitPlaces is the element of toServe that stands for the queue entries that no pool can
// serve; see queueState.unfit.
const unfitPlaces = 0

// markForService records that seats of a pool may have become available to its waitlist.
func (b *Book) markForService(pool uint32) {
	if pool != 0 && b.queue.n > 0 && b.queue.waitlists[pool] != nil {
		b.addMark(pool)
	}
}

// markForReviewOf schedules every waiter of a pool to be tried again.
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

// markAfterReturn schedules a pool's waitlist to be served after one of its seats was released. A MAX
// rule counts all versions of a feature together, so if the pool has such a rule, the feature's other
// pools are scheduled too.
func (b *Book) markAfterReturn(pool uint32) {
	b.markForService(pool)
	if x := b.rulesOf(pool); b.queue.n > 0 && x != nil && len(x.rules[RuleMax]) > 0 {
		p := b.pools.At(pool)
		for _, i := range b.poolsByFeature[p.feature()] {
			b.markForService(i)
		}
	}
}

// markWaitlistsOf schedules all waitlists of a queue entry to be served.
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

// reviewDeadlines rechecks the waiters that are affected when a lease gains or loses a fixed end. If
// seats stay in use beyond a waiter's deadline, the waiter may become impossible to serve and must
// give up its claims.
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
