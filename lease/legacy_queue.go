package lease

import (
	"math"
	"slices"
)

// This file serves the wait queue for log versions 1 to 4.

const (
	// serveTries limits how many waiting requests of one pool a command may try to serve without success. The other
	// waiting requests are tried when their clients repeat them.
	serveTries  = 64
	serveWorkV4 = serveTries * MaxItems
)

func (ld *Ledger) markAllForService() {
	if ld.queue.empty() {
		return
	}
	all := []queueMark{unfitEntries}
	ld.pools.All(func(i poolSlot, _ *PoolRecord) bool {
		if ld.queue.waitlists[i] != nil {
			all = append(all, markOf(i))
		}
		return true
	})
	ld.toServe = all
}

// serveQueueV4 grants free seats to waiting requests. If a command reaches its work limit, the next command serves the
// remaining pools. The log index decides which pool is served first, so that no pool is always left until last.
func (ld *Ledger) serveQueueV4(index uint64) {
	ld.updateClaims()
	for left := serveWorkV4; len(ld.toServe) > 0 && left > 0 && ld.Now() >= ld.FenceUntil; {
		list := slices.Sorted(slices.Values(ld.toServe))
		ld.toServe = nil
		first := int(index % uint64(len(list)))
		for _, mark := range slices.Concat(list[first:], list[:first]) {
			if mark == unfitEntries {
				ld.serveUnfit(index)
			} else {
				left = ld.serveWaitlistV4(index, mark.pool(), left)
			}
		}
	}
}

// serveWaitlistV4 serves the requests that wait for one pool, in order. Once no seat is free, the function serves only
// requests that can use shared, lingering, booked or reserved seats. The result is how much more work the command may
// do; see serveWorkV4.
func (ld *Ledger) serveWaitlistV4(index uint64, pool poolSlot, work int) int {
	last := claim{priority: math.MaxInt}
	for tries := 0; tries < serveTries; {
		l := ld.queue.waitlists[pool]
		if l == nil {
			return work
		}
		kept := ld.keptByReservations(pool) + ld.booking.booked(pool)
		free := ld.freeSeats(pool) - kept
		at := -1
		for i, x := range l.claims {
			if free <= 0 && kept == 0 && ld.lingering.empty() && ld.pools.At(pool).Share.By == 0 {
				return work
			}
			if x.retry && compareClaims(x, last) > 0 && (free > 0 || kept > 0 && ld.keepsFor(pool, x.entry) || ld.reuses(pool, ld.entryAt(x.entry).session())) {
				at = i
				break
			}
			if !x.aside {
				free -= x.need
			}
		}
		if at < 0 {
			return work
		}
		if work <= 0 {
			ld.markForService(pool)
			return work
		}
		last = l.claims[at]
		work -= len(ld.entryAt(last.entry).Items)
		if !ld.serveEntry(index, last.entry) {
			tries++
		}
	}
	return work
}

// claimsAheadV4 returns how many seats of a pool are needed by the requests that are ahead of a checkout in the queue.
// A new checkout counts as if it joined the queue at the position that its priority gives it.
func (ld *Ledger) claimsAheadV4(pool poolSlot, req *request) (seats, entries int) {
	ld.updateClaims()
	l := ld.queue.waitlists[pool]
	if l == nil {
		return 0, 0
	}
	entry := entrySlot(0)
	if session := ld.findSession(req.Session.ID); session != 0 {
		entry = ld.entryFor(session, req)
	}
	own := claim{ticket: ld.Places + 1}
	if entry != 0 {
		p := ld.entryAt(entry)
		own.priority, own.ticket = p.Priority, p.Ticket
	} else {
		own.priority = ld.priority(req.Tenant, req.who)
	}
	for i := range l.claims {
		if x := &l.claims[i]; compareClaims(*x, own) >= 0 {
			break
		} else if !x.aside {
			seats += x.need
			entries++
		}
	}
	return seats, entries
}

// decidingRefusalV4 checks the remaining items of a request after one item found too few free seats. If a later item
// can never be granted, the caller can refuse the request without waiting for seats. The returned list then ends with
// the item that can never be granted. If a later item is blocked by something other than a lack of seats, such as a MAX
// limit, other requests may overtake this request.
func (ld *Ledger) decidingRefusalV4(req *request, plans []plan, first *Refusal) ([]plan, *Refusal) {
	decides, all := first, plans
	if !queueHelps(first) {
		return plans, first
	}
	for _, it := range req.Items[len(plans):] {
		p := ld.planItemV4(req, it, all)
		ld.forbidTogetherV4(req.who, all, &p)
		all = append(all, p)
		r := p.refusal
		if r == nil {
			continue
		}
		if r.Final {
			return all, r
		}
		if !queueHelps(r) {
			decides = r
		}
		last := &all[len(all)-1]
		last.seats, last.draw, last.booked = 0, drawPlan{}, BookedLease{}
	}
	return plans, decides
}
