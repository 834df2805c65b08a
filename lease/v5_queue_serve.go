package lease

import (
	"container/heap"
	"maps"
	"math"
	"slices"
)

// This file serves the wait queue in log version 5. Earlier versions use its marks too.

// serveWorkV5 limits how many waiting items one command tries to grant. The next command, of any tenant, continues where
// the previous one stopped.
const serveWorkV5 = 2048

func (ld *Ledger) serveEntryV5(index uint64, slot entrySlot) bool {
	req := ld.requestOf(slot)
	return ld.serveEntry(index, slot, &req)
}

func (w *poolWaitlistsV5) serve(ld *Ledger, index uint64) {
	ld.serveQueueV5(index)
	w.deferMarked(ld)
}

func (*poolWaitlistsV5) deferMarked(ld *Ledger) { ld.queue.marks = nil }

func (*poolWaitlistsV5) discardMarks(ld *Ledger) {
	ld.toServe = nil
	ld.ServedTo = Turn{}
}

func (*poolWaitlistsV5) loadMarks(l *Loader, marks []uint32) {
	ld := l.ledger
	ld.toServe = append(ld.toServe, convertSlots[queueMark](marks)...)
	if len(ld.toServe) > maxClusterEntries*MaxItems {
		l.fail("too many pools (%d) have waiting requests that are scheduled for a retry", len(ld.toServe))
	}
}

// serveQueueV5 grants free seats to waiting requests in the pools that recent commands have affected. One command does
// only a limited amount of this work (serveWorkV5). The next command continues where the previous one stopped.
func (ld *Ledger) serveQueueV5(index uint64) {
	if !ld.applies(queueHasOneOrder) {
		ld.serveQueueV4(index)
		return
	}
	ld.updateClaims()
	for work := serveWorkV5; len(ld.toServe) > 0 && work > 0; {
		if at := slices.Index(ld.toServe, unfitEntries); at >= 0 {
			ld.toServe = slices.Delete(slices.Clone(ld.toServe), at, at+1)
			ld.serveUnfit(index)
			continue
		}
		work = ld.newRound().serve(index, work)
	}
}

// serveUnfit removes the queue entries that no license can serve any longer. It also removes entries whose session
// already holds everything that they request.
func (ld *Ledger) serveUnfit(index uint64) {
	slots := slices.Sorted(maps.Keys(ld.waitlistsV5().unfit))
	if ld.applies(queueHasOneOrder) {
		slices.SortFunc(slots, func(x, y entrySlot) int { return compareEntries(ld.entryAt(x), ld.entryAt(y)) })
	}
	for _, slot := range slots {
		if ld.waitlistsV5().unfit[slot] { // this entry may have been removed together with an earlier one
			ld.serveEntryV5(index, slot)
		}
	}
}

// When a command may have freed seats, it adds the affected waitlists to a to-do list (toServe). Each element of this
// list is called a mark. serveQueueV5 may leave marks for the next command, so the list is part of the replicated
// state.

// queueMark is an element of toServe. It is a pool's slot, which may be combined with the flags below.
type queueMark uint32

func markOf(pool poolSlot) queueMark { return queueMark(pool) }

func (m queueMark) pool() poolSlot { return poolSlot(m &^ (reviewMark | resumeMark)) }

const (
	// reviewMark requests a retry of every waiter of the pool, because the reason why each one waits may have changed.
	reviewMark queueMark = 1 << 31
	// resumeMark means that a command stopped partway through the waitlist. The next command continues after the
	// waiter that Header.ServedTo names.
	resumeMark queueMark = 1 << 30
)

// unfitEntries is a special value in toServe. It schedules the removal of the queue entries that no pool can serve; see
// poolWaitlistsV5.unfit.
const unfitEntries queueMark = 0

// markForReviewOf schedules every waiter of a pool to be tried again.
func (ld *Ledger) markForReviewOf(pool poolSlot) { ld.markPoolV5(markOf(pool) | reviewMark) }

// markPoolV5 adds a mark if its pool has waiters.
func (ld *Ledger) markPoolV5(mark queueMark) {
	if ld.waitlistsV5().claims[mark.pool()] != nil {
		ld.addMark(mark)
	}
}

func (ld *Ledger) addMark(mark queueMark) {
	if !slices.Contains(ld.toServe, mark) {
		ld.toServe = append(ld.toServe, mark)
	}
}

// markListsOf schedules a retry of the waiters in every pool that a queue entry waits for.
func (w *poolWaitlistsV5) markListsOf(ld *Ledger, slot entrySlot) {
	for _, pool := range w.poolsOf[slot] {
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
			marked[mark] = true
			ld.toServe = append(ld.toServe, mark)
		}
	}
	add(unfitEntries)
	for _, slot := range entries {
		for _, pool := range ld.waitlistsV5().poolsOf[slot] {
			add(markOf(pool) | reviewMark)
		}
	}
}

// A round is one pass over the waiters of all affected pools, in queue order across the pools. Waiters in different
// pools compete for MAX limits, reservations and license tokens. Serving one pool at a time could therefore let a
// later waiter overtake an earlier one.
type round struct {
	ld    *Ledger
	after claim // the waiter that was tried last
	// The "marks" set holds the waitlists that this round serves. The "later" set holds the waitlists that need
	// another round, because they were affected after this round began.
	marks, later markSet
	// The "next" map holds the next waiter to try on each waitlist. The "order" heap sorts those waiters, and may
	// contain outdated entries.
	next  map[queueMark]claim
	order candidates
}

func (ld *Ledger) newRound() *round {
	r := &round{ld: ld, after: claim{priority: math.MaxInt}, next: map[queueMark]claim{}}
	resumed := ld.toServe[0]&resumeMark != 0
	if resumed {
		r.after = claim{priority: ld.ServedTo.Priority, ticket: ld.ServedTo.Ticket}
		ld.ServedTo = Turn{}
	}
	for _, mark := range ld.toServe {
		if resumed && mark&resumeMark == 0 {
			r.later.add(mark)
		}
		r.include(mark &^ resumeMark)
	}
	ld.toServe = nil
	return r
}

// include adds a waitlist to the round, or updates its next waiter.
func (r *round) include(mark queueMark) {
	r.marks.add(mark)
	x, found := r.ld.nextToTry(mark.pool(), r.after, mark&reviewMark != 0)
	switch {
	case !found:
		delete(r.next, mark)
	case r.next[mark].ticket != x.ticket:
		r.next[mark] = x
		heap.Push(&r.order, candidate{x, mark})
	}
}

// serve runs the round until it is complete or the work budget is used up, and returns the remaining budget.
func (r *round) serve(index uint64, work int) int {
	ld := r.ld
	for len(r.order) > 0 {
		x := heap.Pop(&r.order).(candidate)
		if r.next[x.mark].ticket != x.ticket {
			continue
		}
		if p := ld.entryAt(x.entry); p != nil && p.Ticket == x.ticket && compareClaims(x.claim, r.after) > 0 {
			if work <= 0 {
				r.interrupt()
				return work
			}
			work -= ld.workToTry(x.entry)
			r.after = x.claim
			if freed := r.try(index, x.entry); freed { // start over, so that the earliest waiters get these seats
				ld.toServe = r.marks.list
				return work
			}
		}
		r.include(x.mark)
	}
	ld.toServe = r.later.list
	return work
}

// try serves one waiter if possible, and reports whether any seats became free as a result. Seats become free when the
// waiter takes over a lingering lease that has more seats than the waiter needs.
func (r *round) try(index uint64, entry entrySlot) (freed bool) {
	ld := r.ld
	pools := slices.Clone(ld.waitlistsV5().poolsOf[entry])
	free := make([]int, len(pools))
	for i, pool := range pools {
		free[i] = ld.freeSeats(pool)
	}
	ld.serveEntryV5(index, entry)
	for _, mark := range ld.toServe {
		r.later.add(mark)
		r.include(mark)
	}
	ld.toServe = nil
	for i, pool := range pools {
		freed = freed || ld.freeSeats(pool) > free[i]
	}
	return freed
}

// interrupt saves the progress of the round in the ledger, so that the next command can continue it.
func (r *round) interrupt() {
	for _, mark := range r.marks.list {
		if _, unfinished := r.next[mark]; unfinished {
			r.ld.toServe = append(r.ld.toServe, mark|resumeMark)
		}
	}
	r.ld.toServe = append(r.ld.toServe, r.later.list...)
	r.ld.ServedTo = Turn{r.after.priority, r.after.ticket}
}

// workToTry estimates the CPU cost of trying to serve a queue entry. The cost is higher if a pool has overlapping
// reservations or thousands of MAX rules.
func (ld *Ledger) workToTry(entry entrySlot) int {
	perItem := 1
	for _, pool := range ld.waitlistsV5().poolsOf[entry] {
		if x := ld.rulesOf(pool); x != nil {
			perItem = max(perItem, x.costOfPlanning())
		}
	}
	return perItem * len(ld.entryAt(entry).Items)
}

// markSet is a set of waitlists to serve, kept in insertion order.
type markSet struct {
	list []queueMark
	has  map[queueMark]bool
}

func (s *markSet) add(mark queueMark) {
	if s.has == nil {
		s.has = map[queueMark]bool{}
	}
	if !s.has[mark] {
		s.has[mark] = true
		s.list = append(s.list, mark)
	}
}

// candidate is the next waiter to try on one waitlist.
type candidate struct {
	claim
	mark queueMark
}

// candidates is a heap that is sorted in queue order.
type candidates []candidate

func (c candidates) Len() int           { return len(c) }
func (c candidates) Less(i, j int) bool { return compareClaims(c[i].claim, c[j].claim) < 0 }
func (c candidates) Swap(i, j int)      { c[i], c[j] = c[j], c[i] }
func (c *candidates) Push(x any)        { *c = append(*c, x.(candidate)) }

func (c *candidates) Pop() any {
	last := (*c)[len(*c)-1]
	*c = (*c)[:len(*c)-1]
	return last
}

// nextToTry returns the next waiter for a pool that is worth retrying. A waiter is worth retrying if it might get its
// seats now, or might have to let others overtake it. Skipping the other waiters is only an optimization, and the
// admit method makes the actual decision.
func (ld *Ledger) nextToTry(pool poolSlot, after claim, review bool) (claim, bool) {
	l := ld.waitlistsV5().claims[pool]
	if l == nil {
		return claim{}, false
	}
	start, found := slices.BinarySearchFunc(l, after, compareToTurn)
	if found {
		start++
	}
	if review && start < len(l) {
		return l[start].claim, true
	}
	kept := ld.keptByReservations(pool) + ld.booking.booked(pool)
	free := ld.freeSeats(pool) - kept
	reusable := !ld.lingering.empty() || ld.pools.At(pool).Share.By != 0
	unclaimed := free
	mayTakeFree := func(p *QueueRecord) bool {
		mayOvertake := free > 0 && ld.queue.holdings[p.session()] != nil
		return unclaimed > 0 || mayOvertake
	}
	worthTrying := func(x *claimV5) bool {
		p := ld.entryAt(x.entry)
		switch {
		case !x.retry:
			return false
		case p.Booking != "":
			return true
		case x.capped && ld.capMayAdmit(pool, x):
			return true
		case !x.capped && mayTakeFree(p) && ld.inReach(pool, &x.claim):
			return true
		}
		if kept > 0 && ld.keepsFor(pool, x.entry) {
			return true
		}
		return reusable && p.Books == "" && ld.reuses(pool, p.session())
	}
	count := func(x *claimV5) {
		if unclaimed > 0 && !x.aside && ld.inReach(pool, &x.claim) {
			unclaimed -= x.need
		}
	}
	for i := 0; i < start && unclaimed > 0; i++ {
		count(&l[i])
	}
	for i := start; i < len(l); i++ {
		if worthTrying(&l[i]) {
			return l[i].claim, true
		}
		count(&l[i])
	}
	return claim{}, false
}

// keepsFor reports whether a booking or reservation may be holding seats of the pool for a queue entry.
func (ld *Ledger) keepsFor(pool poolSlot, entry entrySlot) bool {
	p := ld.entryAt(entry)
	if p.Booking != "" && ld.booking.booked(pool) > 0 {
		return true
	}
	if ld.ownExternal(pool, ld.principalOf(p.session()), ld.keptByMirror(pool)) > 0 {
		return true
	}
	x, is := ld.rulesForSession(pool, p.session())
	if x == nil || x.shortfall() == 0 {
		return false
	}
	c := x.classOf(is)
	return !c.empty()
}

// capMayAdmit reports whether a queue entry that a MAX limit has blocked is worth retrying now.
func (ld *Ledger) capMayAdmit(pool poolSlot, x *claimV5) bool {
	key := ld.queue.capOf[x.entry]
	if ld.rulesOf(pool).capRoom(key.capShare) <= 0 && !ld.pinned.has(pool) {
		return false
	}
	return ld.queue.capWaiters[key][0].entry == x.entry || ld.queue.holdings[ld.entryAt(x.entry).session()] != nil
}

// markPool marks a pool. After a release, it marks all pools of the feature if a MAX rule applies, because the rule counts
// them together.
func (*poolWaitlistsV5) markPool(ld *Ledger, pool poolSlot, released bool) {
	ld.markPoolV5(markOf(pool))
	if released && ld.rulesOf(pool).hasCaps() {
		for _, i := range ld.poolIndex.ofFeature(ld.pools.At(pool).feature()) {
			ld.markPoolV5(markOf(i))
		}
	}
}

func (*poolWaitlistsV5) markUnbooked(ld *Ledger, line BookedLine) {
	ld.markForService(line.pool())
	ld.markForService(line.payer())
	ld.markOtherVersions(line.pool())
	ld.markOtherVersions(line.payer())
	if ld.applies(bookingsCountTowardPolicy) || ld.queue.waitingBookings() > 0 { // the booked seats counted toward caps
		ld.markAfterReturn(line.pool())
		ld.markAfterReturn(line.payer())
	}
	if line.Used > 0 && !ld.lingering.empty() && ld.applies(lingeringPaymentsAreReused) { // users outside the job can now reuse the job's lingering seats
		ld.markForReviewOf(line.pool())
	}
}

func (w *poolWaitlistsV5) markShortened(ld *Ledger, slot entrySlot) {
	if ld.applies(waitersCanBeOvertaken) && !ld.pinned.empty() {
		w.markListsOf(ld, slot)
	}
}

func (w *poolWaitlistsV5) reviewEntry(ld *Ledger, slot entrySlot) {
	if w.unfit[slot] && len(w.poolsOf[slot]) == 0 {
		ld.addMark(unfitEntries)
	}
}

func (w *poolWaitlistsV5) reviewDeadlines(ld *Ledger, pool poolSlot, end Time) {
	if !ld.applies(waitersCanBeOvertaken) {
		return
	}
	for _, i := range ld.poolIndex.ofFeature(ld.pools.At(pool).feature()) {
		if slices.ContainsFunc(w.claims[i], func(x claimV5) bool { return x.by.at < end }) {
			ld.markForReviewOf(i)
		}
	}
}

// reviewCap reviews each pool of a feature under a MAX rule in which a waiter exceeds the limit.
func (w *poolWaitlistsV5) reviewCap(ld *Ledger, pool poolSlot, limit capRemainder) {
	if !ld.applies(capsHaveWaiters) {
		return
	}
	exceeds := func(x claimV5) bool { return limit.exceededBy(ld, x.claim) }
	for _, i := range ld.poolIndex.ofFeature(ld.pools.At(pool).feature()) {
		if ld.rulesOf(i).hasCap(limit.share.rule) && slices.ContainsFunc(w.claims[i], exceeds) {
			ld.markForReviewOf(i)
		}
	}
}
