package lease

import "fmt"

// deny responds to a refused checkout. If the request has a sequence number, the refusal is stored, so that a
// late duplicate cannot take a seat without the client's knowledge. A temporary refusal is not stored if the
// client will retry the request (Tentative or Wait).
func (b *Ledger) deny(req *request, plans []plan, refusal *Refusal) Reply {
	if (req.Tentative || req.Wait > 0) && !refusal.Final {
		return Reply{Refusal: refusal}
	}
	slot := req.slot
	if place := b.placeFor(slot, req); place != 0 {
		b.endPlace(place, refusal.Reason)
		defer b.dropEphemeral(slot)
	}
	if req.Session.Seq != 0 {
		if slot == 0 {
			if full := b.refuseUnleased(req.Tenant); full != nil {
				return Reply{Refusal: full}
			}
			slot = b.openSession(req)
		}
		b.storeResult(slot, req.Session.Seq, Done{Kind: DoneCheckout, Refusal: refusal})
	}
	b.recordDenials(req, plans, refusal)
	return Reply{Refusal: refusal}
}

// recordDenials emits a Denied event for each item that a partial checkout did not get, or for the item that
// made a whole checkout fail.
func (b *Ledger) recordDenials(req *request, plans []plan, refusal *Refusal) {
	item := req.Items[0] // used if the refusal is not about a particular item
	recorded := false
	for _, p := range plans {
		switch {
		case p.refusal == nil:
		case req.Partial:
			b.recordDenial(req, p.item, p.refusal)
			recorded = true
		case p.refusal == refusal:
			item = p.item
		}
	}
	if refusal != nil && !recorded {
		b.recordDenial(req, item, refusal)
	}
}

func (b *Ledger) recordDenial(req *request, item Item, refusal *Refusal) {
	if refusal.Reason == BookingUnknown && b.corrects(unknownBookingNotRecorded) {
		return
	}
	reason := refusal.Reason
	if reason == NoSeats && len(b.mirrors) > 0 {
		if pools, _ := b.fittingPools(req.Tenant, item); b.refuseStale(pools) != nil {
			reason = StaleReport
		}
	}
	b.events = append(b.events, Event{
		Kind: Denied, At: b.Now(), Date: b.Calendar(), Tenant: req.Tenant, Session: req.Session.ID, Principal: req.who.Principal,
		Feature: item.Feature, Version: item.Version, Count: item.Count, Vendor: b.deniedVendor(req.Tenant, item),
		Reason: reason, Final: refusal.Final, InstanceID: req.InstanceID, Wait: min(req.Wait, MaxWait), Payment: b.lackingPayment(req.Tenant, item),
		External: b.sourceOfFeature(req.Tenant, item.Feature),
	})
}

// refusalIfAllRefused returns a refusal if a partial checkout gets none of its items. The result is the first temporary
// refusal, or the first refusal if all are final.
func refusalIfAllRefused(plans []plan) *Refusal {
	var first *Refusal
	for i := range plans {
		switch r := plans[i].refusal; {
		case r == nil:
			return nil
		case first == nil, first.Final && !r.Final:
			first = r
		}
	}
	return first
}

// preferTemporary returns the temporary one of two refusals. If both are temporary or both are final, the old refusal
// is returned. A nil refusal is ignored.
func preferTemporary(old, next *Refusal) *Refusal {
	if old == nil || next != nil && old.Final && !next.Final {
		return next
	}
	return old
}

// usageText returns the part of a refusal message that says how many seats and license tokens are in use.
func (b *Ledger) usageText(req *request, pools []uint32) string {
	used, total, booked, claimed, waiting := 0, 0, 0, 0, 0
	paid := ""
	for _, i := range pools {
		p := b.pools.At(i)
		used += int(p.Charged)
		total = min(total+b.state[i].total, MaxSeats)
		booked, claimed, waiting = booked+b.booked(i), claimed+b.heldForWaiters(i, req), max(waiting, b.waiting(i))
		if p.Draw.Of != "" && paid == "" {
			paid = b.paymentText(req, p)
		}
	}
	text := fmt.Sprintf("%d of %d in use", used, total) + b.heldBackText(pools)
	if claimed > 0 {
		text += fmt.Sprintf(", %d held for earlier requests", claimed)
	}
	if waiting > 0 {
		text += fmt.Sprintf(", %s in the queue", countText(waiting, "request"))
	}
	if booked > 0 {
		text += fmt.Sprintf(", %d booked", booked)
	}
	return text + paid
}

// paymentText returns the part of a refusal message that says what a seat costs and how many license tokens or suite
// seats are free.
func (b *Ledger) paymentText(req *request, p *PoolRecord) string {
	total, free, claimed := 0, 0, 0
	for _, i := range b.payers(p) {
		total, free, claimed = total+b.state[i].total, free+b.freeSeats(i), claimed+b.heldForWaiters(i, req)
	}
	text := fmt.Sprintf("; %s, which has %d of %d free", p.Draw.costText(), free, total)
	if claimed > 0 {
		text += fmt.Sprintf(", with %d held for earlier requests", claimed)
	}
	return text
}

func (d *Draw) costText() string {
	if d.Suite {
		return "it needs a seat of the suite " + d.Of
	}
	return fmt.Sprintf("a seat costs %s from %s", countText(d.Cost, "license token"), d.Of)
}

// heldForWaiters returns how many free seats of a pool a request cannot have because earlier requests are waiting for
// them. The number of seats held for waiting requests may be out of date, and building a message must not update the
// ledger. heldForWaiters returns 0 if the number is out of date. The number is always up to date if waiting requests
// caused the refusal.
func (b *Ledger) heldForWaiters(pool uint32, req *request) int {
	if b.waiting(pool) == 0 || b.unbooked(pool) == 0 || len(b.queue.changed) > 0 || b.limitedByPayer(pool) {
		return 0
	}
	claimed, _ := b.claimsAhead(pool, req)
	return min(claimed, b.unbooked(pool)-b.keptByReservations(pool))
}

// heldBackText returns the part of a refusal message that says how many seats are unavailable because leases from an
// earlier license are still in use.
func (b *Ledger) heldBackText(pools []uint32) string {
	n := 0
	for _, i := range pools {
		n += b.state[i].heldBack
	}
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(", %d held back for seats still in use under an earlier license", n)
}
