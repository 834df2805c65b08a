package lease

import "slices"

// A command marks the waitlists that it may have affected, and serveQueue serves them before the command
// returns. The marks are part of the state, because a snapshot may be taken before all are served.

// A mark in toServe is the slot of a pool, with these flags.
const (
	// reviewMark: try every waiter, because what it may claim has changed.
	reviewMark = 1 << 31
	// resumeMark: the waitlist belongs to an interrupted round, which continues after Header.ServedTo.
	resumeMark = 1 << 30
)

// unfitPlaces is the mark for the waiters that no pool can serve.
const unfitPlaces = 0

// markForService records that seats of a pool may have become available to its waitlist.
func (b *Book) markForService(pool uint32) {
	if pool != 0 && b.queue.n > 0 && b.queue.waitlists[pool] != nil {
		b.addMark(pool)
	}
}

// markForReviewOf has every waiter of a pool tried again.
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

// markAfterReturn marks a pool to which a seat came back. A cap counts all versions of a feature, so
// with one the other versions are marked too.
func (b *Book) markAfterReturn(pool uint32) {
	b.markForService(pool)
	if x := b.rulesOf(pool); b.queue.n > 0 && x != nil && len(x.rules[RuleMax]) > 0 {
		p := b.pools.At(pool)
		for _, i := range b.poolsByFeature[p.feature()] {
			b.markForService(i)
		}
	}
}

// markWaitlistsOf marks the pools for which a place waits.
func (b *Book) markWaitlistsOf(slot uint32) {
	for _, pool := range b.queue.poolsOf[slot] {
		b.markForService(pool)
	}
}

// markForReview marks the waitlists of some places, so that each of them is tried again.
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

// reviewDeadlines follows a change of a lease's pin. Seats that are pinned beyond a waiter's deadline
// decide whether it can still be served, and therefore what it claims.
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
