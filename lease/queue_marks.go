package lease

import "slices"

// When a command may have freed seats, it adds the affected waitlists to a to-do list (toServe). Each element of this
// list is called a mark. serveQueue works through the list before the command returns. The list is part of the
// replicated state, because a snapshot may be taken while the list still has elements.

// queueMark is an element of toServe. It is a pool's slot, which may be combined with the flags below.
type queueMark uint32

func markOf(pool poolSlot) queueMark { return queueMark(pool) }
func (m queueMark) pool() poolSlot   { return poolSlot(m &^ (reviewMark | resumeMark)) }

const (
	// reviewMark requests a retry of every waiter of the pool, because the reason why each one waits may have changed.
	reviewMark queueMark = 1 << 31
	// resumeMark means that a command stopped partway through the waitlist. The next command continues after the
	// waiter that Header.ServedTo names.
	resumeMark queueMark = 1 << 30
)

// unfitEntries is a special value in toServe. It schedules the removal of the queue entries that no pool can serve; see
// queueIndex.unfit.
const unfitEntries queueMark = 0

// markForService schedules a retry of a pool's waiters, because seats may have become available.
func (ld *Ledger) markForService(pool poolSlot) {
	if pool != 0 && !ld.queue.empty() && ld.queue.waitlists[pool] != nil {
		ld.addMark(markOf(pool))
	}
}

// markForReviewOf schedules every waiter of a pool to be tried again.
func (ld *Ledger) markForReviewOf(pool poolSlot) {
	if ld.queue.waitlists[pool] != nil {
		ld.addMark(markOf(pool) | reviewMark)
	}
}

func (ld *Ledger) addMark(mark queueMark) {
	if !slices.Contains(ld.toServe, mark) {
		ld.toServe = append(ld.toServe, mark)
	}
}

// markAfterReturn schedules a retry of a pool's waiters after a seat of the pool was released. A MAX rule counts all
// versions of a feature together. If a MAX rule applies, the waiters for the feature's other versions are therefore
// retried too.
func (ld *Ledger) markAfterReturn(pool poolSlot) {
	ld.markForService(pool)
	if !ld.queue.empty() && ld.rulesOf(pool).hasCaps() {
		p := ld.pools.At(pool)
		for _, i := range ld.poolIndex.ofFeature(p.feature()) {
			ld.markForService(i)
		}
	}
}

// markWaitlistsOf schedules a retry of the waiters in every pool that a queue entry waits for.
func (ld *Ledger) markWaitlistsOf(slot entrySlot) {
	for _, pool := range ld.queue.poolsOf[slot] {
		ld.markForService(pool)
	}
}

// markForReview schedules a retry of the given queue entries, and of all other entries on the same waitlists.
func (ld *Ledger) markForReview(entries []entrySlot) {
	if len(entries) == 0 {
		return
	}
	marked := map[queueMark]bool{}
	for _, mark := range ld.toServe {
		marked[mark] = true
	}
	add := func(mark queueMark) {
		if !marked[mark] {
			marked[mark], ld.toServe = true, append(ld.toServe, mark)
		}
	}
	add(unfitEntries)
	for _, slot := range entries {
		for _, pool := range ld.queue.poolsOf[slot] {
			add(markOf(pool) | reviewMark)
		}
	}
}

// reviewDeadlines rechecks waiting requests when a lease gains or loses a fixed end time, for example by being
// borrowed. If the seats now stay in use past a request's deadline, the request may be impossible to serve. An
// impossible request must stop blocking free seats.
func (ld *Ledger) reviewDeadlines(pool poolSlot, pin *Pin) {
	if pool == 0 || pin == nil || pin.Kind == PinOffered || pin.Kind == PinExternalJob || ld.queue.empty() || !ld.applies(waitersCanBeOvertaken) {
		return
	}
	for _, i := range ld.poolIndex.ofFeature(ld.pools.At(pool).feature()) {
		l := ld.queue.waitlists[i]
		if l != nil && slices.ContainsFunc(l.claims, func(x claim) bool { return x.by.at < pin.End }) {
			ld.markForReviewOf(i)
		}
	}
}
