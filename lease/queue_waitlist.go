package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unique"
)

// Each feature that somebody waits for has one waitlist. A waitlist records what its waiters want, but not which pools
// could serve them. Its size therefore does not depend on the number of pools, and it stays valid when licenses or the
// policy change. queue_scan.go works out the claims on a pool when they are needed.

// waitlists records who waits for which seats, and schedules the retries. featureWaitlists implements it.
//
// An argument of an interface method escapes to the heap, so no method takes a request or a closure.
type waitlists interface {
	enter(ld *Ledger, slot entrySlot)
	leave(ld *Ledger, slot entrySlot, mark bool)
	countHoldings(ld *Ledger, session sessionSlot)
	rebuild(ld *Ledger)
	check(ld *Ledger) error

	position(ld *Ledger, slot entrySlot) int
	waiting(ld *Ledger, pool poolSlot) int
	hasWaiters(ld *Ledger, pool poolSlot) bool
	crowdedFeature(ld *Ledger, tenant string, d demand, limit int) string
	addWaitersFrom(ld *Ledger, set map[entrySlot]bool, pool poolSlot, from claim)
	overdueEntry(ld *Ledger, pools []poolSlot, session SessionID, own entrySlot) entrySlot

	markPool(ld *Ledger, pool poolSlot, released bool)
	markUnbooked(ld *Ledger, line BookedLine)
	markListsOf(ld *Ledger, slot entrySlot)
	markShortened(ld *Ledger, slot entrySlot)
	reviewEntry(ld *Ledger, slot entrySlot)
	reviewDeadlines(ld *Ledger, pool poolSlot, end Time)
	reviewCap(ld *Ledger, pool poolSlot, limit capRemainder)
	reviewTenant(ld *Ledger, tenant string)

	serve(ld *Ledger, index uint64)
	deferMarked(ld *Ledger)
	discardMarks(ld *Ledger)
	loadMarks(l *Loader, marks []uint32)
}

// featureWaitlists keeps one waitlist for each feature. Its data is in the queueIndex.
type featureWaitlists struct{}

// tenantQueue holds the waitlists of one tenant, and its waiters that must be tried again.
type tenantQueue struct {
	tenant    string
	waitlists map[string]*waitlist // by feature
	// round and nextRound hold the waiters that are scheduled for a retry; see queue_retry.go. They may also hold
	// waiters that have left the queue, which scheduled does not count.
	round, nextRound []*waiter
	scheduled        int
	// unsorted is true if waiters were appended to round since it was last sorted.
	unsorted bool
}

// waiter holds the derived data of one queue entry.
type waiter struct {
	claim // its need is 0, because that depends on the pool
	queue *tenantQueue
	lists []*waitlist
	left  bool // the entry has ended
}

// waitlist lists the items that wait for the seats of a feature, or that may be paid with them.
type waitlist struct {
	queue   *tenantQueue
	feature string
	wants   []want // in queue order
	// holders has the waiting sessions that hold seats of the feature. Their right to overtake depends on this waitlist.
	holders map[sessionSlot]bool
	// payers names the license tokens and suites that the feature's pools cost. An item is on their waitlists too.
	payers []string
	// irregular counts the wants that cannot be counted without looking at them; see isRegular.
	irregular int
	accept    Accept // of the first want
}

// want is one item of a waiter that its session does not hold.
type want struct {
	*waiter
	demand  unique.Handle[demand]
	regular bool
}

// demand is everything that decides which pools fit an item.
type demand struct {
	Item
	books bool
}

func (l *waitlist) key() featureKey { return featureKey{l.queue.tenant, l.feature} }

// isRegular reports whether an item asks for the feature itself, and accepts the same licenses as the list's first item.
func (l *waitlist) isRegular(it Item) bool { return it.Feature == l.feature && it.Accept == l.accept }

// before returns the number of wants that come before a position in the queue.
func (l *waitlist) before(turn claim) int {
	at, _ := slices.BinarySearchFunc(l.wants, turn, func(x want, turn claim) int { return compareClaims(x.claim, turn) })
	return at
}

// wantsOf returns the range of a waiter's wants.
func (l *waitlist) wantsOf(w *waiter) (from, to int) {
	from = l.before(w.claim)
	for to = from; to < len(l.wants) && l.wants[to].waiter == w; {
		to++
	}
	return from, to
}

// countWaiters counts the waiters among the first n wants that have a want which satisfies a condition.
func (l *waitlist) countWaiters(n int, matches func(demand) bool) (count int) {
	var counted *waiter
	var last unique.Handle[demand]
	match := false
	for _, x := range l.wants[:n] {
		if x.demand != last {
			last = x.demand
			match = matches(x.demand.Value())
		}
		if match && x.waiter != counted {
			counted = x.waiter
			count++
		}
	}
	return count
}

// waitlistOf returns the waitlist of a feature, or nil.
func (q *queueIndex) waitlistOf(k featureKey) *waitlist {
	if t := q.tenants[k.tenant]; t != nil {
		return t.waitlists[k.feature]
	}
	return nil
}

func (ld *Ledger) ensureWaitlist(t *tenantQueue, feature string) *waitlist {
	l := t.waitlists[feature]
	if l == nil {
		l = &waitlist{queue: t, feature: feature, payers: ld.payerNames(featureKey{t.tenant, feature})}
		t.waitlists[feature] = l
	}
	return l
}

func (l *waitlist) dropIfUnused() {
	if len(l.wants) == 0 && len(l.holders) == 0 {
		delete(l.queue.waitlists, l.feature)
	}
}

// payerNames returns the sorted names of the license tokens and suites that the valid pools of a feature cost.
func (ld *Ledger) payerNames(k featureKey) (names []string) {
	for _, i := range ld.poolIndex.ofFeature(k) {
		if of := ld.pools.At(i).Draw.Of; of != "" && of != k.feature && ld.poolIndex.valid(i) {
			names = append(names, of)
		}
	}
	slices.Sort(names)
	return slices.Clone(slices.Compact(names))
}

// updatePayers moves the waiters of each feature that now costs other license tokens or suites to their waitlists.
func (ld *Ledger) updatePayers(t *tenantQueue) {
	moved := map[*waiter]bool{}
	for _, l := range t.waitlists { // the order does not affect the result
		payers := ld.payerNames(l.key())
		if slices.Equal(payers, l.payers) {
			continue
		}
		l.payers = payers
		for _, x := range l.wants {
			moved[x.waiter] = true
		}
	}
	for _, w := range slices.SortedFunc(maps.Keys(moved), compareWaiters) {
		ld.waitlists.enter(ld, w.entry)
	}
}

// addWaiter creates the derived data of a new queue entry.
func (q *queueIndex) addWaiter(tenant string, slot entrySlot, p *QueueRecord) {
	t := q.tenants[tenant]
	if t == nil {
		t = &tenantQueue{tenant: tenant, waitlists: map[string]*waitlist{}}
		q.tenants[tenant] = t
	}
	q.waiters[slot] = &waiter{claim: claim{priority: p.Priority, ticket: p.Ticket, entry: slot}, queue: t}
}

// removeWaiter discards the derived data of a queue entry that has left its waitlists.
func (ld *Ledger) removeWaiter(slot entrySlot) {
	w := ld.queue.waiters[slot]
	ld.setRetry(w, 0)
	w.left = true
	delete(ld.queue.waiters, slot)
	if len(ld.queue.ofTenant[w.queue.tenant]) == 0 {
		delete(ld.queue.tenants, w.queue.tenant)
	}
}

// enter adds the items of a queue entry that its session does not hold to their waitlists. The entry is first
// removed from any waitlists that it is already on.
func (f featureWaitlists) enter(ld *Ledger, slot entrySlot) {
	f.leave(ld, slot, false)
	p := ld.entryAt(slot)
	f.countHoldings(ld, p.session())
	if p.Cancelled {
		return
	}
	w := ld.queue.waiters[slot]
	w.aside = p.Aside
	w.by = ld.deadlineOfEntry(p)
	for _, it := range p.Items {
		if ld.heldBy(ld.sessions.At(p.session()), it) != 0 {
			continue
		}
		d := demand{it, p.Books != ""}
		l := ld.ensureWaitlist(w.queue, it.Feature)
		l.add(w, d)
		for _, payer := range l.payers {
			ld.ensureWaitlist(w.queue, payer).add(w, d)
		}
	}
	ld.claimCap(w)
	for _, l := range w.lists {
		if len(l.holders) > 0 { // a new claim on their seats may let the holders overtake
			ld.markFeature(l.key(), false)
		}
	}
}

func (l *waitlist) add(w *waiter, d demand) {
	if len(l.wants) == 0 {
		l.accept = d.Accept
	}
	from, to := l.wantsOf(w)
	if from == to {
		w.lists = append(w.lists, l)
	}
	x := want{w, unique.Make(d), from == to && l.isRegular(d.Item)}
	if !x.regular {
		l.irregular++
	}
	l.wants = slices.Insert(l.wants, to, x)
}

// leave removes a queue entry from all waitlists. If mark is true, it also schedules a retry of the remaining
// waiters on those lists.
func (f featureWaitlists) leave(ld *Ledger, slot entrySlot, mark bool) {
	if mark {
		f.markListsOf(ld, slot)
	}
	w := ld.queue.waiters[slot]
	for _, l := range w.lists {
		from, to := l.wantsOf(w)
		for _, x := range l.wants[from:to] {
			if !x.regular {
				l.irregular--
			}
		}
		l.wants = slices.Delete(l.wants, from, to)
		l.dropIfUnused()
	}
	w.lists = w.lists[:0]
	w.aside = false
	w.by = deadline{}
	ld.unclaimCap(slot, mark)
}

// setHolder lists a waiting session as a holder of each feature in which it holds seats. The waiters of those features
// are marked, and so are the waiters of the features that it held before.
func (ld *Ledger) setHolder(session sessionSlot, held map[poolSlot]int) {
	for _, l := range ld.queue.heldLists[session] {
		delete(l.holders, session)
		ld.markFeature(l.key(), false)
		l.dropIfUnused()
	}
	var lists []*waitlist
	for pool := range held { // the order does not affect the result
		k := ld.pools.At(pool).feature()
		l := ld.ensureWaitlist(ld.queue.tenants[k.tenant], k.feature)
		if l.holders[session] {
			continue
		}
		if l.holders == nil {
			l.holders = map[sessionSlot]bool{}
		}
		l.holders[session] = true
		lists = append(lists, l)
		ld.markFeature(k, false)
	}
	ld.queue.heldLists[session] = lists
	if len(lists) == 0 {
		delete(ld.queue.heldLists, session)
	}
}

// rebuild fills the waitlists of a ledger that has been loaded. It marks no waiter.
func (f featureWaitlists) rebuild(ld *Ledger) {
	for _, w := range slices.SortedFunc(maps.Values(ld.queue.waiters), compareWaiters) { // every insertion is an append
		f.enter(ld, w.entry)
		ld.queue.marks = nil
	}
	ld.indexRetries()
}

func compareWaiters(x, y *waiter) int { return compareClaims(x.claim, y.claim) }

// position returns the position of a queue entry, starting at 1. It counts the earlier waiters for the same feature,
// except those that ask for another variant or vendor. If the entry is on several waitlists, the result is the highest of
// its positions.
func (featureWaitlists) position(ld *Ledger, slot entrySlot) int {
	w := ld.queue.waiters[slot]
	most := 0
	for _, l := range w.lists {
		ahead, to := l.wantsOf(w)
		if own := l.wants[ahead:to]; l.irregular > 0 {
			ahead = l.countWaiters(ahead, func(other demand) bool {
				return slices.ContainsFunc(own, func(x want) bool { return l.compete(x.demand.Value().Item, other.Item) })
			})
		}
		most = max(most, ahead)
	}
	return most + 1
}

// compete reports whether two items on the list could get seats from the same pool.
func (l *waitlist) compete(x, y Item) bool {
	bothAskForSeats := x.Feature == l.feature && y.Feature == l.feature
	if a, b := x.Accept.Variant, y.Accept.Variant; bothAskForSeats && a != "" && b != "" && a != b {
		return false
	}
	for key := range strings.FieldsSeq(x.Accept.Keys) {
		if vendor, _, _ := strings.Cut(key, "+"); y.Accept.namesVendor(vendor) {
			return true
		}
	}
	return x.Accept.Keys == ""
}

// crowdedFeature returns a feature for which at least limit waiters compete with a request, or "" if there is none.
func (ld *Ledger) crowdedFeature(req *request, limit int) string {
	for _, it := range req.Items {
		if feature := ld.waitlists.crowdedFeature(ld, req.Tenant, demand{it, req.books != nil}, limit); feature != "" {
			return feature
		}
	}
	return ""
}

func (featureWaitlists) crowdedFeature(ld *Ledger, tenant string, d demand, limit int) string {
	for _, feature := range slices.Concat([]string{d.Feature}, ld.payerNames(featureKey{tenant, d.Feature})) {
		l := ld.queue.waitlistOf(featureKey{tenant, feature})
		if l == nil || len(l.wants) < limit {
			continue
		}
		if l.countWaiters(len(l.wants), func(other demand) bool { return l.compete(d.Item, other.Item) }) >= limit {
			return feature
		}
	}
	return ""
}

// hasWaiters reports whether any request is on the waitlist of a pool.
func (featureWaitlists) hasWaiters(ld *Ledger, pool poolSlot) bool {
	return ld.queue.waitlistOf(ld.pools.At(pool).feature()) != nil
}

// waiting returns the number of requests that wait for seats which a pool fits.
func (ld *Ledger) waiting(pool poolSlot) int { return ld.waitlists.waiting(ld, pool) }

func (featureWaitlists) waiting(ld *Ledger, pool poolSlot) int {
	l := ld.queue.waitlistOf(ld.pools.At(pool).feature())
	if l == nil {
		return 0
	}
	return l.countWaiters(len(l.wants), func(d demand) bool { return ld.mayDrawOn(pool, d) })
}

// check verifies that the waitlists are those that loading the queue entries would produce, and that no waiter
// could be served.
func (f featureWaitlists) check(ld *Ledger) error {
	if err := ld.checkHoldings(); err != nil || ld.queue.empty() {
		return err
	}
	fresh := *ld // the copy only reads the tables and rebuilds the derived data
	fresh.reindexQueue()
	f.rebuild(&fresh)
	if len(fresh.queue.tenants) != len(ld.queue.tenants) || len(fresh.queue.backlog) != len(ld.queue.backlog) {
		return fmt.Errorf("the queue has the wrong tenants")
	}
	for tenant, right := range fresh.queue.tenants {
		t := cmp.Or(ld.queue.tenants[tenant], &tenantQueue{})
		if !maps.EqualFunc(t.waitlists, right.waitlists, sameWaitlist) || t.scheduled != right.scheduled {
			return fmt.Errorf("the waitlists of tenant %s do not match its queue entries", tenant)
		}
	}
	if !maps.EqualFunc(fresh.queue.capWaiters, ld.queue.capWaiters, slices.Equal) {
		return fmt.Errorf("the lists of requests that wait for a MAX limit do not match the queue entries")
	}
	return ld.checkNoServableWaiter()
}

func sameWaitlist(a, b *waitlist) bool {
	sameWant := func(x, y want) bool { return x.claim == y.claim && x.demand == y.demand }
	return slices.EqualFunc(a.wants, b.wants, sameWant) && maps.Equal(a.holders, b.holders) && slices.Equal(a.payers, b.payers)
}
