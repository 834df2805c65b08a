package lease

import (
	"maps"
	"math"
	"slices"
)

// markForService records that seats of a pool may have come free for its waitlist. The marks are
// part of the state, because a snapshot may be taken before they are served.
func (b *Book) markForService(pool uint32) {
	if pool != 0 && b.queue.n > 0 && b.queue.waitlists[pool] != nil && !slices.Contains(b.toServe, pool) {
		b.toServe = append(b.toServe, pool)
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

// unfitPlaces, among the marked pools, stands for the places that no pool can serve.
const unfitPlaces = 0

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

// serveQueue grants free seats to waiting places. Pools that one command does not get to stay
// marked; each command starts with a different pool, so none starves.
func (b *Book) serveQueue(index uint64) {
	b.updateClaims()
	for left := serveWork; len(b.toServe) > 0 && left > 0 && b.Now() >= b.FenceUntil; {
		list := slices.Sorted(slices.Values(b.toServe))
		b.toServe = nil
		first := int(index % uint64(len(list)))
		for _, pool := range slices.Concat(list[first:], list[:first]) {
			if pool == unfitPlaces {
				b.serveUnfit(index)
			} else {
				left = b.serveWaitlist(index, pool, left)
			}
		}
	}
}

// serveUnfit ends the places that no licence can serve any more, and those whose session has all
// their items by now.
func (b *Book) serveUnfit(index uint64) {
	for _, slot := range slices.Sorted(maps.Keys(b.queue.unfit)) {
		if b.queue.unfit[slot] { // it may have ended with another
			b.servePlace(index, slot)
		}
	}
}

// serveWaitlist serves a waitlist from its head until no free seat is left, then only places that
// need none. It returns what is left of work; see serveWork.
func (b *Book) serveWaitlist(index uint64, pool uint32, work int) int {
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

// keepsFor says whether seats of the pool may be kept for a place, by a booking or a reservation.
func (b *Book) keepsFor(pool, place uint32) bool {
	p := b.placeAt(place)
	if p.Booking != "" && b.booked(pool) > 0 {
		return true
	}
	x, is := b.rulesForSession(pool, p.Session)
	if x == nil || x.short == 0 {
		return false
	}
	c := x.classOf(is)
	return !c.empty()
}

// reuses says whether a session may have a seat of the pool that is charged already: one that
// lingers for its principal, or that it shares.
func (b *Book) reuses(pool, session uint32) bool {
	who := b.principalOf(session)
	switch p := b.pools.At(pool); {
	case !b.shares(p.Share.By, who):
	case b.corrects(nextSeat):
		if b.canShare(pool, session, who) {
			return true
		}
	case p.Suite: // it is charged by what it pays for
		d := b.findDraw(b.holderKeyOf(pool, 0, who))
		return d != 0 && !b.drawFullV1(d, 0)
	default:
		if g := b.findGroup(shareKeyOf(pool, p.Share.By, who)); g != 0 && (len(b.members(g)) < p.Share.MaxSessions || b.lingererIn(g) != 0) {
			return true
		}
	}
	return b.lingeringFor(pool, who) != 0
}

// servePlace grants a place all it asks for, if it can be had now. It says whether the place ended
// or moved.
func (b *Book) servePlace(index uint64, slot uint32) bool {
	p := *b.placeAt(slot)
	if b.placeDue(slot) <= b.Now() {
		b.expirePlace(slot)
		return true
	}
	if p.Books != "" {
		return b.serveBooking(slot)
	}
	req := b.newRequest(&Checkout{
		Tenant: b.owner(p.Session).tenant(), Session: SessionRef{ID: b.sessions.At(p.Session).ID},
		Items: p.Items, Booking: p.Booking,
	}, p.Session)
	plans, refusal := b.planCheckout(&req, nil)
	if refusal == nil {
		b.offer(index, &req, plans)
		b.endPlace(slot, "")
		b.updateClaims()
		return true
	}
	plans, refusal = b.decidingRefusal(&req, plans, refusal)
	return b.refusePlace(slot, &req, len(plans)-1, refusal)
}

// refusePlace records that item short of a place cannot be had, and ends the place if that is final.
// It says whether the place ended or moved.
func (b *Book) refusePlace(slot uint32, req *request, short int, refusal *Refusal) bool {
	old := *b.placeAt(slot)
	p := old
	if refusal.Final {
		p.Short = max(0, short)
		b.setPlace(slot, p) // what is denied is that item
		b.denyPlace(slot, refusal.Reason)
		b.dropEphemeral(p.Session)
		return true
	}
	p.Aside = !queueHelps(refusal) || !b.everServable(req)
	if !p.Aside {
		p.Short = short
	}
	if p.Short == old.Short && p.Aside == old.Aside {
		return false
	}
	b.setPlace(slot, p)
	b.enterWaitlists(slot)
	if p.Aside && !old.Aside {
		b.markWaitlistsOf(slot)
	}
	return p.Short != old.Short
}

// yieldPlace lets others pass the place of a request that is held up by a limit of its own and not
// by a lack of seats.
func (b *Book) yieldPlace(req *request) {
	slot := b.placeFor(req.slot, req)
	if slot == 0 || b.placeAt(slot).Aside {
		return
	}
	p := *b.placeAt(slot)
	p.Aside = true
	b.setPlace(slot, p)
	b.enterWaitlists(slot)
	b.markWaitlistsOf(slot)
}

// A lease granted from the queue waits for its client: it is pinned to one lifespan from
// the grant. When the client renews or asks for it, it becomes an ordinary lease; if it
// does not, the seats go to the next. The client's other leases and its session do not
// gain time by the grant.

// PinOffered: granted from the queue and not accepted yet.
const PinOffered PinKind = 60

// offer grants what a place asked for.
func (b *Book) offer(index uint64, req *request, plans []plan) {
	for i := range plans {
		if plans[i].held != 0 {
			continue
		}
		slot := b.grant(index, req.slot, req.who, &plans[i])
		b.pin(slot, Pin{Kind: PinOffered, End: b.Now().Add(b.profileOf(slot).Lifespan)})
	}
}

// acceptOffer turns a lease that was offered from the queue into an ordinary one.
func (b *Book) acceptOffer(slot uint32) {
	if p := b.pinAt(slot); p != nil && p.Kind == PinOffered {
		b.unpin(slot)
	}
}

// offersOf lists the leases of a session that were offered and not accepted.
func (b *Book) offersOf(s *sessionRow) (slots []uint32) {
	if b.offers == 0 {
		return nil
	}
	b.eachLeaseOf(s, func(slot uint32, _ *leaseRow) {
		if p := b.pinAt(slot); p != nil && p.Kind == PinOffered {
			slots = append(slots, slot)
		}
	})
	return slots
}

// acceptOffersOf accepts all offers to a session, whose client is about to see its leases.
func (b *Book) acceptOffersOf(s *sessionRow) {
	for _, slot := range b.offersOf(s) {
		b.acceptOffer(slot)
	}
}
