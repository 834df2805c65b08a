package lease

import (
	"container/heap"
	"maps"
	"math"
	"slices"
	"time"
)

// This file serves waiting requests. At the end of each command, serveQueue goes through the waitlists that the command
// has marked, and serveEntry grants the seats to each waiter that can now have them.

// serveQueue grants free seats to waiting requests in the pools that recent commands have affected. One command does
// only a limited amount of this work (serveWork). The next command continues where the previous one stopped.
func (ld *Ledger) serveQueue(index uint64) {
	if !ld.applies(queueHasOneOrder) {
		ld.serveQueueV4(index)
		return
	}
	ld.updateClaims()
	for work := serveWork; len(ld.toServe) > 0 && work > 0; {
		if at := slices.Index(ld.toServe, unfitEntries); at >= 0 {
			ld.toServe = slices.Delete(slices.Clone(ld.toServe), at, at+1)
			ld.serveUnfit(index)
			continue
		}
		work = ld.newRound().serve(index, work)
	}
}

// serveEntry grants all items of a queue entry if they are available now. It reports whether the entry was
// removed or is now waiting for a different item.
func (ld *Ledger) serveEntry(index uint64, slot entrySlot) bool {
	p := *ld.entryAt(slot)
	if ld.entryDue(slot) <= ld.Now() {
		ld.expireEntry(slot)
		return true
	}
	if p.Books != "" {
		return ld.serveBooking(slot)
	}
	req := ld.newRequest(&Checkout{
		Tenant: ld.owner(p.session()).tenant(), Session: SessionRef{ID: ld.sessions.At(p.session()).ID},
		Items: p.Items, Booking: p.Booking,
	}, p.session())
	plans, refusal := ld.planCheckout(&req, nil)
	if refusal == nil {
		ld.offer(index, &req, plans, p.wait())
		ld.endEntry(slot, "")
		ld.updateClaims()
		return true
	}
	_, why := ld.whyWaits(&req, plans, refusal)
	return ld.refuseEntry(slot, &req, why)
}

// refuseEntry records why a queue entry cannot be served, and removes the entry if waiting cannot help. It reports
// whether the entry was removed or is now waiting for a different item.
func (ld *Ledger) refuseEntry(slot entrySlot, req *request, why waitReason) bool {
	old := *ld.entryAt(slot)
	p := old
	if why.Final {
		p.Short = why.item
		ld.setEntry(slot, p) // the Denied event must name the item that was refused
		ld.denyEntry(slot, why.Reason)
		ld.dropEphemeral(p.session())
		return true
	}
	ld.decideClaims(&p, req, why)
	if p.Aside && !ld.applies(waitersCanBeOvertaken) {
		p.Short = old.Short
	}
	if p.Short == old.Short && p.Aside == old.Aside && p.Cap == old.Cap {
		return false
	}
	ld.setEntry(slot, p)
	ld.enterWaitlists(slot)
	if ld.claimsLess(&old, &p) {
		ld.markWaitlistsOf(slot)
	}
	return p.Short != old.Short
}

// yieldEntry lets other requests overtake a queued request. It is used when the request is blocked by a limit, such as
// a MAX rule, rather than by a lack of seats.
func (ld *Ledger) yieldEntry(req *request) {
	slot := ld.entryFor(req.slot, req)
	if slot == 0 || ld.entryAt(slot).Aside {
		return
	}
	p := *ld.entryAt(slot)
	p.Aside = true
	ld.setEntry(slot, p)
	ld.enterWaitlists(slot)
	ld.markWaitlistsOf(slot)
}

// serveUnfit removes the queue entries that no license can serve any longer. It also removes entries whose session
// already holds everything that they request.
func (ld *Ledger) serveUnfit(index uint64) {
	slots := slices.Sorted(maps.Keys(ld.queue.unfit))
	if ld.applies(queueHasOneOrder) {
		slices.SortFunc(slots, func(x, y entrySlot) int { return compareEntries(ld.entryAt(x), ld.entryAt(y)) })
	}
	for _, slot := range slots {
		if ld.queue.unfit[slot] { // this entry may have been removed together with an earlier one
			ld.serveEntry(index, slot)
		}
	}
}

// When a command may have freed seats, it adds the affected waitlists to a to-do list (toServe). Each element of this
// list is called a mark. serveQueue may leave marks for the next command, so the list is part of the replicated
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
			marked[mark] = true
			ld.toServe = append(ld.toServe, mark)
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
	if pool == 0 || ld.queue.empty() || !ld.applies(waitersCanBeOvertaken) {
		return
	}
	if pin == nil || pin.Kind == PinOffered || pin.Kind == PinExternalJob {
		return
	}
	for _, i := range ld.poolIndex.ofFeature(ld.pools.At(pool).feature()) {
		l := ld.queue.waitlists[i]
		if l != nil && slices.ContainsFunc(l.claims, func(x claim) bool { return x.by.at < pin.End }) {
			ld.markForReviewOf(i)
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
	pools := slices.Clone(ld.queue.poolsOf[entry])
	free := make([]int, len(pools))
	for i, pool := range pools {
		free[i] = ld.freeSeats(pool)
	}
	ld.serveEntry(index, entry)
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
	for _, pool := range ld.queue.poolsOf[entry] {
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
	l := ld.queue.waitlists[pool]
	if l == nil {
		return claim{}, false
	}
	start, found := slices.BinarySearchFunc(l.claims, after, compareClaims)
	if found {
		start++
	}
	if review && start < len(l.claims) {
		return l.claims[start], true
	}
	kept := ld.keptByReservations(pool) + ld.booking.booked(pool)
	free := ld.freeSeats(pool) - kept
	reusable := !ld.lingering.empty() || ld.pools.At(pool).Share.By != 0
	unclaimed := free
	mayTakeFree := func(p *QueueRecord) bool {
		mayOvertake := free > 0 && ld.queue.holdings[p.session()] != nil
		return unclaimed > 0 || mayOvertake
	}
	worthTrying := func(x *claim) bool {
		p := ld.entryAt(x.entry)
		switch {
		case !x.retry:
			return false
		case p.Booking != "":
			return true
		case x.capped && ld.capMayAdmit(pool, x):
			return true
		case !x.capped && mayTakeFree(p) && ld.inReach(pool, x):
			return true
		}
		if kept > 0 && ld.keepsFor(pool, x.entry) {
			return true
		}
		return reusable && p.Books == "" && ld.reuses(pool, p.session())
	}
	count := func(x *claim) {
		if unclaimed > 0 && ld.claimCounts(pool, x) {
			unclaimed -= x.need
		}
	}
	for i := 0; i < start && unclaimed > 0; i++ {
		count(&l.claims[i])
	}
	for i := start; i < len(l.claims); i++ {
		if worthTrying(&l.claims[i]) {
			return l.claims[i], true
		}
		count(&l.claims[i])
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

// reuses reports whether a session could get a seat of the pool that is already in use. The session could share the
// seat, or take over a seat that is lingering for the same user and host.
func (ld *Ledger) reuses(pool poolSlot, session sessionSlot) bool {
	who := ld.principalOf(session)
	switch p := ld.pools.At(pool); {
	case !ld.shares(p.Share.By, who):
	case ld.applies(nextSeat):
		if ld.canShare(pool, session, who) {
			return true
		}
	case p.Suite: // a suite's seats are recorded in a draw instead of a charge
		d := ld.findDraw(ld.holderKeyOf(pool, 0, who))
		return d != 0 && !ld.drawFullV1(d, 0)
	default:
		if ch := ld.findCharge(shareKeyOf(pool, p.Share.By, who)); ch != 0 && (len(ld.members(ch)) < p.Share.MaxSessions || ld.lingeringMember(ch) != 0) {
			return true
		}
	}
	if !ld.applies(lingeringPaymentsAreReused) {
		return ld.lingeringForV4(pool, who) != 0
	}
	return len(ld.lingering.of(pool, who)) > 0
}

// A lease that is granted from the queue is called an offer, and expires one TTL after the grant. An offer becomes an
// ordinary lease when the client renews its session or repeats the checkout. If an offer expires, the seats go to the
// next waiter. An offer does not extend the client's session or the session's other leases.

// PinOffered marks a lease that was granted from the queue and that its client has not accepted yet.
const PinOffered PinKind = 60

// offer grants the items of a queue entry. The new leases expire after one TTL unless the client accepts them.
func (ld *Ledger) offer(index uint64, req *request, plans []plan, wait time.Duration) {
	for i := range plans {
		if plans[i].held != 0 {
			continue
		}
		slot := ld.grant(index, req.slot, req.who, &plans[i], wait)
		ld.pin(slot, Pin{Kind: PinOffered, End: ld.Now().Add(ld.profileOf(slot).Lifespan)})
	}
}

func (ld *Ledger) acceptOffer(slot leaseSlot) {
	if p := ld.pinAt(slot); p != nil && p.Kind == PinOffered {
		ld.unpin(slot)
	}
}

// offersOf lists the leases that a session was granted from the queue but has not accepted yet.
func (ld *Ledger) offersOf(s *sessionRow) (slots []leaseSlot) {
	if ld.pinned.offerCount() == 0 {
		return nil
	}
	ld.eachLeaseOf(s, func(slot leaseSlot, _ *leaseRow) {
		if p := ld.pinAt(slot); p != nil && p.Kind == PinOffered {
			slots = append(slots, slot)
		}
	})
	return slots
}

// acceptOffersOf accepts all leases that a session was granted from the queue. Call it only if the response lists the
// session's leases, so that the client learns about them.
func (ld *Ledger) acceptOffersOf(s *sessionRow) {
	for _, slot := range ld.offersOf(s) {
		ld.acceptOffer(slot)
	}
}

// acceptAllOffers runs after a restore, and treats every lease that was granted from the queue as accepted. A client
// may have accepted its lease after the backup was taken.
func (ld *Ledger) acceptAllOffers() {
	var offered []leaseSlot
	ld.pins.All(func(i leaseSlot, p **Pin) bool {
		if *p != nil && (*p).Kind == PinOffered {
			offered = append(offered, i)
		}
		return true
	})
	for _, slot := range offered {
		ld.unpin(slot)
	}
}
