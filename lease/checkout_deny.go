package lease

import "fmt"

// deny responds to a refused checkout. If the request has a sequence number, the refusal is stored, so that a
// late duplicate cannot take a seat without the client's knowledge. A temporary refusal is not stored if the
// client will retry the request (Tentative or Wait).
func (b *Book) deny(req *request, plans []plan, refusal *Refusal) Reply {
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
func (b *Book) recordDenials(req *request, plans []plan, refusal *Refusal) {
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

// recordDenial emits one Denied event.
func (b *Book) recordDenial(req *request, item Item, refusal *Refusal) {
	if refusal.Reason == BookingUnknown && b.corrects(unknownBookingNotRecorded) {
		return
	}
	b.events = append(b.events, Event{
		Kind: Denied, At: b.Now(), Date: b.Calendar(), Tenant: req.Tenant, Session: req.Session.ID, Principal: req.who.Principal,
		Feature: item.Feature, Version: item.Version, Count: item.Count, Vendor: b.vendorOf(req.Tenant, item.Feature),
		Reason: refusal.Reason, Final: refusal.Final,
	})
}

// vendorOf returns the vendor of the feature's first pool, or "" if the tenant does not have the feature.
func (b *Book) vendorOf(tenant, feature string) string {
	if pools := b.poolsByFeature[featureKey{tenant, feature}]; len(pools) > 0 {
		return b.pools.At(pools[0]).Vendor
	}
	return ""
}

// refusalIfAllRefused returns a refusal if a partial checkout gets none of its items. It picks the first
// temporary refusal, or the first refusal if all are final.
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

// preferTemporary returns next if only next is temporary or old is nil. Otherwise it returns old.
func preferTemporary(old, next *Refusal) *Refusal {
	if old == nil || next != nil && old.Final && !next.Final {
		return next
	}
	return old
}

// usageText describes, for a refusal message, how full the pools and their paying pools are.
func (b *Book) usageText(pools []uint32) string {
	used, total, booked, waiting := 0, 0, 0, 0
	paid := ""
	for _, i := range pools {
		p := b.pools.At(i)
		used += int(p.Charged)
		total = min(total+b.state[i].total, MaxSeats)
		booked, waiting = booked+b.booked(i), max(waiting, b.waiting(i))
		if p.Draw.Of == "" || paid != "" {
			continue
		}
		have, left := 0, 0
		for _, t := range b.payers(p) {
			have, left = have+b.state[t].total, left+b.freeSeats(t)
		}
		what := fmt.Sprintf("a seat costs %d of", p.Draw.Cost)
		if p.Draw.Suite {
			what = "it comes with the suite"
		}
		paid = fmt.Sprintf("; %s %s, of which %d of %d are free", what, p.Draw.Of, left, have)
	}
	if booked > 0 {
		paid = fmt.Sprintf(", %d booked", booked) + paid
	}
	if waiting > 0 {
		paid = fmt.Sprintf(", %d in the queue", waiting) + paid
	}
	paid = b.heldBackText(pools) + paid
	return fmt.Sprintf("%d of %d in use%s", used, total, paid)
}

// heldBackText describes, for a refusal message, how many seats are held back for leases from an earlier
// license.
func (b *Book) heldBackText(pools []uint32) string {
	n := 0
	for _, i := range pools {
		n += b.state[i].heldBack
	}
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(", %d held back for as many still out of an earlier licence", n)
}
