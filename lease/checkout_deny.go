package lease

import "fmt"

// deny answers a refusal. A numbered request is remembered as refused, so that a late
// duplicate of it takes nothing the client does not know of, unless the client asked
// to go on trying with it (Tentative).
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
		b.rememberAnswer(slot, req.Session.Seq, Done{Kind: DoneCheckout, Refusal: refusal})
	}
	b.recordDenials(req, plans, refusal)
	return Reply{Refusal: refusal}
}

// recordDenials emits a Denied event for each item that a partial checkout does not get, or for the
// item that made a whole checkout fail.
func (b *Book) recordDenials(req *request, plans []plan, refusal *Refusal) {
	item := req.Items[0] // of a refusal that is meant for the whole request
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
	if refusal.Reason == BookingUnknown && b.corrects(unknownBookingIsNoDenial) {
		return
	}
	b.events = append(b.events, Event{
		Kind: Denied, At: b.Now(), Date: b.Calendar(), Tenant: req.Tenant, Session: req.Session.ID, Principal: req.who.Principal,
		Feature: item.Feature, Version: item.Version, Count: item.Count, Vendor: b.vendorOf(req.Tenant, item.Feature),
		Reason: refusal.Reason, Final: refusal.Final,
	})
}

// vendorOf is the vendor of the feature's first pool; "" if the tenant has none.
func (b *Book) vendorOf(tenant, feature string) string {
	if pools := b.poolsByFeature[featureKey{tenant, feature}]; len(pools) > 0 {
		return b.pools.At(pools[0]).Vendor
	}
	return ""
}

// refusalIfAllRefused gives the refusal of a partial checkout that gets none of its items: that of
// the first one that may succeed later, else of the first.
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

// preferTemporary returns the refusal that waiting may lift, else the first.
func preferTemporary(old, next *Refusal) *Refusal {
	if old == nil || next != nil && old.Final && !next.Final {
		return next
	}
	return old
}

// usageText says for a refusal how full the pools are, and what pays for them.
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

// heldBackText says for a refusal how many seats are held back.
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
