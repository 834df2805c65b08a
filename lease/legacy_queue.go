package lease

import (
	"math"
	"slices"
)

// This file serves the wait queue for log versions 1 to 4.

const (
	// serveTries bounds the unsuccessful attempts that one command makes on one waitlist. The remaining entries
	// are tried when their clients repeat their requests.
	serveTries  = 64
	serveWorkV4 = serveTries * MaxItems
)

func (b *Book) markAllForService() {
	if b.queue.n == 0 {
		return
	}
	all := []uint32{unfitPlaces}
	b.pools.All(func(i uint32, _ *PoolRecord) bool {
		if b.queue.waitlists[i] != nil {
			all = append(all, i)
		}
		return true
	})
	b.toServe = all
}

// serveQueueV4 grants free seats to waiting requests. Pools that one command does not reach are served
// by the next command. The first pool rotates with the log index, so that none starves.
func (b *Book) serveQueueV4(index uint64) {
	b.updateClaims()
	for left := serveWorkV4; len(b.toServe) > 0 && left > 0 && b.Now() >= b.FenceUntil; {
		list := slices.Sorted(slices.Values(b.toServe))
		b.toServe = nil
		first := int(index % uint64(len(list)))
		for _, pool := range slices.Concat(list[first:], list[:first]) {
			if pool == unfitPlaces {
				b.serveUnfit(index)
			} else {
				left = b.serveWaitlistV4(index, pool, left)
			}
		}
	}
}

// serveWaitlistV4 serves a waitlist in order. Once no seat is free, it serves only entries that need
// no free seat. It returns the remaining work budget; see serveWorkV4.
func (b *Book) serveWaitlistV4(index uint64, pool uint32, work int) int {
	last := claim{priority: math.MaxInt}
	for tries := 0; tries < serveTries; {
		l := b.queue.waitlists[pool]
		if l == nil {
			return work
		}
		kept := b.keptByReservations(pool) + b.booked(pool)
		free := b.freeSeats(pool) - kept
		at := -1
		for i, x := range l.claims {
			if free <= 0 && kept == 0 && len(b.compiled.lingering) == 0 && b.pools.At(pool).Share.By == 0 {
				return work
			}
			if x.retry && compareClaims(x, last) > 0 && (free > 0 || kept > 0 && b.keepsFor(pool, x.place) || b.reuses(pool, b.placeAt(x.place).Session)) {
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
			b.markForService(pool)
			return work
		}
		last = l.claims[at]
		work -= len(b.placeAt(last.place).Items)
		if !b.servePlace(index, last.place) {
			tries++
		}
	}
	return work
}

// claimsAheadV4 returns how many seats of the pool are claimed by waiters that the checkout must not
// delay. Those waiters are ahead of the checkout's queue entry. A checkout without an entry is placed
// according to its priority.
func (b *Book) claimsAheadV4(pool uint32, req *request) (seats, places int) {
	b.updateClaims()
	l := b.queue.waitlists[pool]
	if l == nil {
		return 0, 0
	}
	place := uint32(0)
	if session := b.findSession(req.Session.ID); session != 0 {
		place = b.placeFor(session, req)
	}
	own := claim{ticket: b.Places + 1}
	if place != 0 {
		p := b.placeAt(place)
		own.priority, own.ticket = p.Priority, p.Ticket
	} else {
		own.priority = b.priority(req.Tenant, req.who)
	}
	for i := range l.claims {
		if x := &l.claims[i]; compareClaims(*x, own) >= 0 {
			break
		} else if !x.aside {
			seats += x.need
			places++
		}
	}
	return seats, places
}

// decidingRefusalV4 plans the items after the first one that lacked seats. If a later item has a final
// refusal, the caller can report it without waiting for free seats. That item's plan is then the last
// one returned. A refusal that free seats would not resolve, such as a MAX limit, lets other requests
// overtake this one.
func (b *Book) decidingRefusalV4(req *request, plans []plan, first *Refusal) ([]plan, *Refusal) {
	decides, all := first, plans
	if !queueHelps(first) {
		return plans, first
	}
	for _, it := range req.Items[len(plans):] {
		p := b.planItemV4(req, it, all)
		b.forbidTogetherV4(req.who, all, &p)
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
