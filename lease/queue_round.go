package lease

import (
	"container/heap"
	"math"
	"slices"
)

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
		r.after, ld.ServedTo = claim{priority: ld.ServedTo.Priority, ticket: ld.ServedTo.Ticket}, Turn{}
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
			work, r.after = work-ld.workToTry(x.entry), x.claim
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
	r.ld.toServe, r.ld.ServedTo = append(r.ld.toServe, r.later.list...), Turn{r.after.priority, r.after.ticket}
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
		s.has[mark], s.list = true, append(s.list, mark)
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
