package lease

import "slices"

// This file decides who is tried again when a request leaves the queue without being served. Its claims pass to the waiters behind
// it, and nothing else changes. Retrying all waiters instead would make the cost of a crowd that gives up grow with the square of
// its size.

// maxHeirs limits the search for the waiters that take over a claim. If there are more, the whole waitlist is tried again.
const maxHeirs = 32

// depart removes a queue entry that was not served from all waitlists, and marks the waiters that its claims may have held back.
func (ld *Ledger) depart(slot entrySlot) {
	if !ld.applies(departuresMarkTheirHeirs) {
		ld.waitlists.leave(ld, slot, true)
		return
	}
	ld.updateClaims() // the search for heirs would otherwise do that, and put the entry back on its waitlists
	w := ld.queue.waiters[slot]
	var claimed []*waitlist
	if !w.aside {
		claimed = append(claimed, w.lists...)
	}
	key, capped := ld.queue.capOf[slot]
	ld.waitlists.leave(ld, slot, false)
	for _, l := range claimed {
		ld.markHeirsOfSeats(l, w.claim)
	}
	if capped {
		ld.markHeirOfCap(key)
	}
}

// markHeirsOfSeats marks the waiters from a position on that can get more free seats of a feature than before. Once the claims
// cover all seats that can be claimed, nothing has changed for the waiters behind them.
func (ld *Ledger) markHeirsOfSeats(l *waitlist, gone claim) {
	var scan claimScan
	defer func() { ld.entryWork.spent += scan.work }()
	from, to := l.before(gone), 0
	for _, pool := range ld.poolIndex.ofFeature(l.key()) {
		unclaimed := ld.unbooked(pool) - ld.keptByReservations(pool)
		if unclaimed <= 0 {
			continue
		}
		if ld.queueWorkLimit(l.queue) > scan.work {
			claims := 0
			ld.eachClaim(pool, endOfQueue, &scan, func(x claim) bool {
				unclaimed -= x.need
				_, end := l.wantsOf(ld.queue.waiters[x.entry])
				to = max(to, end)
				claims++
				return unclaimed > 0 && claims < maxHeirs
			})
		}
		if unclaimed > 0 {
			ld.markFeature(l.key(), false)
			return
		}
	}
	if to == 0 {
		return
	}
	for at, x := range l.wants[from:] {
		// A session that holds seats may overtake some of the claims; see stalledBy.
		if from+at < to || len(ld.queue.holdings[ld.entryAt(x.entry).session()]) > 0 {
			ld.markWaiter(x.waiter, false)
		} else if len(ld.queue.holdings) == 0 {
			break
		}
	}
}

// markHeirOfCap marks the next waiter for a MAX limit. If that waiter claims all the room under the limit, nothing has changed for
// those behind it.
func (ld *Ledger) markHeirOfCap(key capKey) {
	rest := ld.queue.capWaiters[key]
	if len(rest) == 0 {
		return
	}
	leavesRoom := func(pool poolSlot) bool {
		rules := ld.rulesOf(pool)
		return rules.hasCap(key.rule) && rules.capRoom(key.capShare) > rest[0].need
	}
	l := ld.queue.waitlistOf(key.featureKey)
	if l == nil || len(l.holders) > 0 || slices.ContainsFunc(ld.poolIndex.ofFeature(key.featureKey), leavesRoom) { // holders may overtake
		ld.waitlists.markListsOf(ld, rest[0].entry)
		return
	}
	ld.markWaiter(ld.queue.waiters[rest[0].entry], false)
}
