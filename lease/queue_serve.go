package lease

import (
	"maps"
	"slices"
	"time"
)

// nextToTry returns the next waiter for a pool that is worth retrying. A waiter is worth retrying if it might get its
// seats now, or might have to let others overtake it. Skipping the other waiters is only an optimization, and the
// admit method makes the actual decision.
func (b *Ledger) nextToTry(pool uint32, after claim, review bool) (claim, bool) {
	l := b.queue.waitlists[pool]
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
	kept := b.keptByReservations(pool) + b.booked(pool)
	free := b.freeSeats(pool) - kept
	reusable := len(b.compiled.lingering) > 0 || b.pools.At(pool).Share.By != 0
	unclaimed := free
	worthTrying := func(x *claim) bool {
		p := b.placeAt(x.place)
		switch {
		case !x.retry:
			return false
		case p.Booking != "":
			return true
		case x.capped && b.capMayAdmit(pool, x):
			return true
		case !x.capped && (unclaimed > 0 || free > 0 && b.queue.holdings[p.Session] != nil) && b.inReach(pool, x):
			return true
		}
		return kept > 0 && b.keepsFor(pool, x.place) || reusable && p.Books == "" && b.reuses(pool, p.Session)
	}
	count := func(x *claim) {
		if unclaimed > 0 && b.claimCounts(pool, x) {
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

// serveUnfit removes the queue entries that no license can serve any longer. It also removes entries whose session
// already holds everything that they request.
func (b *Ledger) serveUnfit(index uint64) {
	slots := slices.Sorted(maps.Keys(b.queue.unfit))
	if !b.legacy() {
		slices.SortFunc(slots, func(x, y uint32) int { return comparePlaces(b.placeAt(x), b.placeAt(y)) })
	}
	for _, slot := range slots {
		if b.queue.unfit[slot] { // this entry may have been removed together with an earlier one
			b.servePlace(index, slot)
		}
	}
}

// keepsFor reports whether a booking or reservation may be holding seats of the pool for a queue entry.
func (b *Ledger) keepsFor(pool, place uint32) bool {
	p := b.placeAt(place)
	if p.Booking != "" && b.booked(pool) > 0 {
		return true
	}
	if b.ownExternal(pool, b.principalOf(p.Session), b.keptByMirror(pool)) > 0 {
		return true
	}
	x, is := b.rulesForSession(pool, p.Session)
	if x == nil || x.shortfall() == 0 {
		return false
	}
	c := x.classOf(is)
	return !c.empty()
}

// reuses reports whether a session could get a seat of the pool that is already in use. The session could share the
// seat, or take over a seat that is lingering for the same user and host.
func (b *Ledger) reuses(pool, session uint32) bool {
	who := b.principalOf(session)
	switch p := b.pools.At(pool); {
	case !b.shares(p.Share.By, who):
	case b.corrects(nextSeat):
		if b.canShare(pool, session, who) {
			return true
		}
	case p.Suite: // a suite's seats are recorded in a DrawRecord instead of a ChargeRecord
		d := b.findDraw(b.holderKeyOf(pool, 0, who))
		return d != 0 && !b.drawFullV1(d, 0)
	default:
		if g := b.findGroup(shareKeyOf(pool, p.Share.By, who)); g != 0 && (len(b.members(g)) < p.Share.MaxSessions || b.lingeringMember(g) != 0) {
			return true
		}
	}
	if b.legacy() {
		return b.lingeringForV4(pool, who) != 0
	}
	return len(b.compiled.lingering[lingerKey{pool, who}]) > 0
}

// servePlace grants all items of a queue entry if they are available now. It reports whether the entry was
// removed or is now waiting for a different item.
func (b *Ledger) servePlace(index uint64, slot uint32) bool {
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
		b.offer(index, &req, plans, p.wait())
		b.endPlace(slot, "")
		b.updateClaims()
		return true
	}
	_, why := b.whyWaits(&req, plans, refusal)
	return b.refusePlace(slot, &req, why)
}

// refusePlace records why a queue entry cannot be served, and removes the entry if waiting cannot help. It reports
// whether the entry was removed or is now waiting for a different item.
func (b *Ledger) refusePlace(slot uint32, req *request, why waitReason) bool {
	old := *b.placeAt(slot)
	p := old
	if why.Final {
		p.Short = why.item
		b.setPlace(slot, p) // the Denied event must name the item that was refused
		b.denyPlace(slot, why.Reason)
		b.dropEphemeral(p.Session)
		return true
	}
	if b.decideClaims(&p, req, why); p.Aside && b.legacy() {
		p.Short = old.Short
	}
	if p.Short == old.Short && p.Aside == old.Aside && p.Cap == old.Cap {
		return false
	}
	b.setPlace(slot, p)
	b.enterWaitlists(slot)
	if b.claimsLess(&old, &p) {
		b.markWaitlistsOf(slot)
	}
	return p.Short != old.Short
}

// yieldPlace lets other requests overtake a queued request. It is used when the request is blocked by a limit, such as
// a MAX rule, rather than by a lack of seats.
func (b *Ledger) yieldPlace(req *request) {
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

// A lease that is granted from the queue is called an offer, and expires one TTL after the grant. An offer becomes an
// ordinary lease when the client renews its session or repeats the checkout. If an offer expires, the seats go to the
// next waiter. An offer does not extend the client's session or the session's other leases.

// PinOffered marks a lease that was granted from the queue and that its client has not accepted yet.
const PinOffered PinKind = 60

// offer grants the items of a queue entry. The new leases expire after one TTL unless the client accepts them.
func (b *Ledger) offer(index uint64, req *request, plans []plan, wait time.Duration) {
	for i := range plans {
		if plans[i].held != 0 {
			continue
		}
		slot := b.grant(index, req.slot, req.who, &plans[i], wait)
		b.pin(slot, Pin{Kind: PinOffered, End: b.Now().Add(b.profileOf(slot).Lifespan)})
	}
}

func (b *Ledger) acceptOffer(slot uint32) {
	if p := b.pinAt(slot); p != nil && p.Kind == PinOffered {
		b.unpin(slot)
	}
}

// offersOf lists the leases that a session was granted from the queue but has not accepted yet.
func (b *Ledger) offersOf(s *sessionRow) (slots []uint32) {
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

// acceptOffersOf accepts all leases that a session was granted from the queue. Call it only if the response lists the
// session's leases, so that the client learns about them.
func (b *Ledger) acceptOffersOf(s *sessionRow) {
	for _, slot := range b.offersOf(s) {
		b.acceptOffer(slot)
	}
}
