package lease

import (
	"maps"
	"slices"
	"time"
)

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
	worthTrying := func(x *claim) bool {
		p := ld.entryAt(x.entry)
		switch {
		case !x.retry:
			return false
		case p.Booking != "":
			return true
		case x.capped && ld.capMayAdmit(pool, x):
			return true
		case !x.capped && (unclaimed > 0 || free > 0 && ld.queue.holdings[p.session()] != nil) && ld.inReach(pool, x):
			return true
		}
		return kept > 0 && ld.keepsFor(pool, x.entry) || reusable && p.Books == "" && ld.reuses(pool, p.session())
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
	case p.Suite: // a suite's seats are recorded in a DrawRecord instead of a ChargeRecord
		d := ld.findDraw(ld.holderKeyOf(pool, 0, who))
		return d != 0 && !ld.drawFullV1(d, 0)
	default:
		if g := ld.findCharge(shareKeyOf(pool, p.Share.By, who)); g != 0 && (len(ld.members(g)) < p.Share.MaxSessions || ld.lingeringMember(g) != 0) {
			return true
		}
	}
	if !ld.applies(lingeringPaymentsAreReused) {
		return ld.lingeringForV4(pool, who) != 0
	}
	return len(ld.lingering.of(pool, who)) > 0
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
	if ld.decideClaims(&p, req, why); p.Aside && !ld.applies(waitersCanBeOvertaken) {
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
