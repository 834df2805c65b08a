package lease

import (
	"fmt"
	"slices"
	"strings"
)

// Refused is an item that a partial checkout did not get, together with the reason.
type Refused struct {
	Item    Item
	Refusal *Refusal
}

// deny responds to a refused checkout. If the request has a sequence number, the refusal is stored, so that a
// late duplicate cannot take a seat without the client's knowledge. A temporary refusal is not stored if the
// client will retry the request (Tentative or Wait).
func (ld *Ledger) deny(req *request, plans []plan, refusal *Refusal) Reply {
	if (req.Tentative || req.Wait > 0) && !refusal.Final {
		return Reply{Refusal: refusal}
	}
	slot := req.slot
	if entry := ld.entryFor(slot, req); entry != 0 {
		ld.endEntry(entry, refusal.Reason)
		defer ld.dropEphemeral(slot)
	}
	if req.Session.Seq != 0 {
		if slot == 0 {
			if full := ld.refuseUnleased(req.Tenant); full != nil {
				return Reply{Refusal: full}
			}
			slot = ld.openSession(req)
		}
		ld.storeResult(slot, req.Session.Seq, Done{Kind: DoneCheckout, Refusal: refusal})
	}
	ld.recordDenials(req, plans, refusal)
	return Reply{Refusal: refusal}
}

// recordDenials emits a Denied event for each item that a partial checkout did not get, or for the item that
// made a whole checkout fail.
func (ld *Ledger) recordDenials(req *request, plans []plan, refusal *Refusal) {
	item := req.Items[0] // used if the refusal is not about a particular item
	recorded := false
	for _, p := range plans {
		switch {
		case p.refusal == nil:
		case req.Partial:
			ld.recordDenial(req, p.item, p.refusal)
			recorded = true
		case p.refusal == refusal:
			item = p.item
		}
	}
	if refusal != nil && !recorded {
		ld.recordDenial(req, item, refusal)
	}
}

func (ld *Ledger) recordDenial(req *request, item Item, refusal *Refusal) {
	if refusal.Reason == BookingUnknown && ld.applies(unknownBookingNotRecorded) {
		return
	}
	reason := refusal.Reason
	if reason == NoSeats && len(ld.mirrors) > 0 {
		if pools, _ := ld.fittingPools(req.Tenant, item); ld.refuseStale(pools) != nil {
			reason = StaleReport
		}
	}
	booking := ""
	if req.books != nil {
		booking = ld.recordedBooking(req.books.ID)
	}
	ld.events = append(ld.events, Event{
		Booking: booking,
		Kind:    Denied, At: ld.Now(), Date: ld.Calendar(), Tenant: req.Tenant, Session: req.Session.ID, Principal: req.who.Principal,
		Feature: item.Feature, Version: item.Version, Variant: item.Accept.Variant, Count: item.Count, Vendor: ld.deniedVendor(req.Tenant, item),
		Reason: reason, Rule: refusal.Rule, Final: refusal.Final, InstanceID: req.InstanceID, Wait: min(req.Wait, MaxWait), Payment: ld.lackingPayment(req.Tenant, item),
		External: ld.sourceOfFeature(req.Tenant, item.Feature),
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
	if old == nil {
		return next
	}
	if next != nil && old.Final && !next.Final {
		return next
	}
	return old
}

// usageText returns the part of a refusal message that says how many seats and license tokens are in use.
func (ld *Ledger) usageText(req *request, count int, pools []poolSlot) string {
	used := 0
	total := 0
	booked := 0
	claimed := 0
	waiting := 0
	paid := ""
	for _, i := range pools {
		if ld.lacksPlace(i, req.who.Principal) {
			continue
		}
		p := ld.pools.At(i)
		used += int(p.Charged)
		total = min(total+ld.poolIndex.total(i), MaxSeats)
		booked += ld.booking.booked(i)
		claimed += ld.heldForWaiters(i, req)
		waiting = max(waiting, ld.waiting(i))
		if p.Draw.Of != "" && paid == "" {
			paid = ld.paymentText(req, count, p)
		}
	}
	text := fmt.Sprintf("%d of %d in use", used, total) + ld.heldBackText(pools)
	if claimed > 0 {
		text += fmt.Sprintf(", %d held for earlier requests", claimed)
	}
	if waiting > 0 {
		text += fmt.Sprintf(", %s in the queue", Plural(waiting, "request"))
	}
	if booked > 0 {
		text += fmt.Sprintf(", %d booked", booked)
	}
	return text + paid
}

// paymentText returns the part of a refusal message that says what a seat costs and how many license tokens or suite
// seats are free.
func (ld *Ledger) paymentText(req *request, count int, p *PoolRecord) string {
	total := 0
	free := 0
	most := 0
	claimed := 0
	for _, i := range ld.payers(p) {
		total += ld.poolIndex.total(i)
		free += ld.freeSeats(i)
		most = max(most, ld.freeSeats(i))
		claimed += ld.heldForWaiters(i, req)
	}
	text := fmt.Sprintf("; %s, which has %d of %d free", p.Draw.costText(), free, total)
	if claimed > 0 {
		text += fmt.Sprintf(", with %d held for earlier requests", claimed)
	}
	if cost := p.Draw.cost(count); most < cost && cost <= free {
		text += onePoolText(most)
	}
	return text
}

func onePoolText(most int) string {
	return fmt.Sprintf(", but at most %d in one pool, and a request cannot combine pools", most)
}

// licensedTokens returns how many license tokens can pay for a pool, in total and in their largest pool.
func (ld *Ledger) licensedTokens(p *PoolRecord) (total, most int) {
	for _, i := range ld.payers(p) {
		total += ld.poolIndex.total(i)
		most = max(most, ld.poolIndex.total(i))
	}
	return total, most
}

// unpaidText explains why the license tokens or the suite of a valid pool cannot pay for a single seat.
func (ld *Ledger) unpaidText(p *PoolRecord) string {
	price := fmt.Sprintf("feature %s: %s", p.Feature, p.Draw.costText())
	switch total, most := ld.licensedTokens(p); {
	case total == 0:
		return fmt.Sprintf("%s, which has no valid license; install a license for %s", price, p.Draw.Of)
	case total < p.Draw.Cost:
		return fmt.Sprintf("%s, which has only %d; install a license with more license tokens", price, total)
	default:
		return fmt.Sprintf("%s, which has %d%s; ask the vendor for license tokens with the same version and terms", price, total, onePoolText(most))
	}
}

// splitTokensText returns the part of a refusal message that says that the license tokens would pay for some seats if they
// were in one pool.
func (ld *Ledger) splitTokensText(pools []poolSlot, count int) string {
	at := slices.IndexFunc(pools, func(i poolSlot) bool { return ld.pools.At(i).Draw.costsTokens() })
	if at < 0 {
		return ""
	}
	p := ld.pools.At(pools[at])
	if total, most := ld.licensedTokens(p); most < p.Draw.cost(count) && p.Draw.cost(count) <= total {
		return ", because a request cannot combine the pools of " + p.Draw.Of
	}
	return ""
}

// nameVariant adds the variant that an item requests to the subject of its refusal, which may be nil. Otherwise the
// message would seem to contradict the free seats of other variants.
func (r *Refusal) nameVariant(it Item) {
	if r == nil || it.Accept.Variant == "" {
		return
	}
	if rest, ok := strings.CutPrefix(r.Message, "feature "+it.Feature+":"); ok {
		r.Message = "feature " + editionText(it.Feature, it.Accept.Variant) + ":" + rest
	}
}

// heldForWaiters returns how many free seats of a pool a request cannot have because earlier requests are waiting for
// them. The number of seats held for waiting requests may be out of date, and building a message must not update the
// ledger. heldForWaiters returns 0 if the number is out of date. The number is always up to date if waiting requests
// caused the refusal.
func (ld *Ledger) heldForWaiters(pool poolSlot, req *request) int {
	if ld.queue.empty() || ld.unbooked(pool) == 0 || ld.queue.claimsOutdated() || ld.limitedByPayer(pool) {
		return 0
	}
	claimed, _ := ld.claimsAhead(pool, req, ld.unbooked(pool))
	return min(claimed, ld.unbooked(pool)-ld.keptByReservations(pool))
}

// heldBackText returns the part of a refusal message that says how many seats are unavailable because leases from an
// earlier license are still in use.
func (ld *Ledger) heldBackText(pools []poolSlot) string {
	n := 0
	for _, i := range pools {
		n += ld.poolIndex.heldBack(i)
	}
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(", %d held back for seats still in use under an earlier license", n)
}

// obstacles collects the reasons why each pool refused an item.
type obstacles struct {
	policy, borrowing, sharing *Refusal
	full                       bool   // at least one pool has too few free seats
	most                       int    // the largest count that some pool could serve
	cap                        uint16 // the MAX rule behind the policy refusal; see denial.cap
}

func (met *obstacles) add(d denial) {
	met.most = max(met.most, d.most)
	switch d.Reason {
	case NoSeats:
		met.full = true
	case SessionsExceeded:
		met.sharing = d.Refusal
	case Invalid, BorrowOff, BorrowTooLong, BorrowNoneLeft:
		met.borrowing = milderBorrowRefusal(met.borrowing, d.Refusal)
	default:
		met.policy = preferTemporary(met.policy, d.Refusal)
		if met.policy == d.Refusal {
			met.cap = d.cap
		}
	}
}

// refuseItem chooses the refusal for an item that none of its pools can serve.
func (ld *Ledger) refuseItem(req *request, it Item, pools []poolSlot, met *obstacles) *Refusal {
	switch stale := ld.refuseStale(pools); {
	case met.policy != nil && !met.full && met.sharing == nil:
		return met.policy
	case met.sharing != nil && ld.applies(nextSeat):
		return met.sharing
	case met.sharing != nil:
		return refuse(SessionsExceeded, "feature %s: %s already has the maximum number of sessions that can share a seat; close one of them", it.Feature, req.who.User+"@"+req.who.Host)
	case stale != nil:
		return stale
	case req.quiet:
		return notFree
	case req.books != nil:
		return refuse(NoSeats, "feature %s: not enough free seats to book %d (%s); try again later", it.Feature, it.Count, ld.usageText(req, it.Count, pools))
	case met.most > 0:
		return refuse(NoSeats, "feature %s: requested %s, but only %d %s available (%s); request fewer, or try again later",
			it.Feature, seatsText(it.Count), met.most, isOrAre(met.most), ld.usageText(req, it.Count, pools))
	}
	return refuse(NoSeats, "feature %s: no free seat (%s); try again later", it.Feature, ld.usageText(req, it.Count, pools))
}
