package lease

import (
	"time"
)

// This file serves one waiting request. queue_marks.go and queue_retry.go decide when a request is tried.

// requestOf returns the checkout or booking that a queue entry waits for. Nobody reads the messages of its refusals.
func (ld *Ledger) requestOf(slot entrySlot) (req request) {
	p := ld.entryAt(slot)
	if p.Books != "" {
		c := ld.bookingAskedBy(slot, ld.entryDue(slot).Sub(ld.Now()))
		req = ld.bookingRequest(&c, slot)
	} else {
		req = ld.newRequest(&Checkout{
			Tenant: ld.owner(p.session()).tenant(), Session: SessionRef{ID: ld.sessions.At(p.session()).ID},
			Items: p.Items, Booking: p.Booking,
		}, p.session())
	}
	req.quiet = true
	return req
}

// serveEntry grants all items of a queue entry if they are available now. It reports whether the entry was
// removed or is now waiting for a different item.
func (ld *Ledger) serveEntry(index uint64, slot entrySlot, req *request) bool {
	p := *ld.entryAt(slot)
	if ld.entryDue(slot) <= ld.Now() {
		ld.expireEntry(slot)
		return true
	}
	if p.Books != "" {
		return ld.serveBooking(slot, req)
	}
	plans, refusal := ld.planCheckout(req, nil)
	if refusal == nil {
		ld.offer(index, req, plans, p.wait())
		ld.endEntry(slot, "")
		ld.updateClaims()
		return true
	}
	_, why := ld.whyWaits(req, plans, refusal)
	return ld.refuseEntry(slot, req, why)
}

// refuseEntry records why a queue entry cannot be served, and removes the entry if waiting cannot help. It reports
// whether the entry was removed or is now waiting for a different item.
func (ld *Ledger) refuseEntry(slot entrySlot, req *request, why waitReason) bool {
	old := *ld.entryAt(slot)
	p := old
	if why.Final {
		p.Short = why.item
		ld.setEntry(slot, p) // the Denied event must name the item that was refused
		ld.denyEntry(slot, why.Refusal)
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
	ld.waitlists.enter(ld, slot)
	if claimsLess(&old, &p) {
		ld.waitlists.markListsOf(ld, slot)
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
	ld.waitlists.enter(ld, slot)
	ld.waitlists.markListsOf(ld, slot)
}

// reuses reports whether a session could get a seat of the pool that is already in use. The session could share the
// seat, or take over a seat that is lingering for the same user and host.
func (ld *Ledger) reuses(pool poolSlot, session sessionSlot) bool {
	who := ld.principalOf(session)
	if ld.shares(ld.pools.At(pool).Share.By, who) && ld.canShare(pool, session, who) {
		return true
	}
	return len(ld.lingeringOf(pool, who)) > 0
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
