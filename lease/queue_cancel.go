package lease

// CancelWaiter removes a request from the wait queue on behalf of an operator. If Tenant is set, the request
// must belong to that tenant.
type CancelWaiter struct {
	Tenant string
	Handle Handle
	By     string // who asked, for the audit trail
}

func (CancelWaiter) isCommand() {}

// cancelWaiter applies a CancelWaiter command. A waiting client keeps repeating its checkout, and would rejoin the
// queue if its entry were deleted. The cancelled entry therefore stays until the client has been refused, but the
// entry no longer blocks any seats.
func (b *Ledger) cancelWaiter(c CancelWaiter) Reply {
	shown, found := b.QueueEntryByHandle(c.Tenant, c.Handle)
	if !found {
		return Reply{Refusal: refuse(Invalid, "no waiting request has the handle %d; `seatkeeper queue` lists the requests that are waiting", c.Handle)}
	}
	slot := b.queue.named[c.Handle]
	p := *b.placeAt(slot)
	if p.Books != "" {
		b.denyPlace(slot, NoSeats)
		b.dropEphemeral(p.Session)
		return Reply{Place: &shown}
	}
	b.events = append(b.events, b.placeEvent(Dequeued, slot, NoSeats), b.placeEvent(Denied, slot, NoSeats))
	b.leaveWaitlists(slot, true)
	p.Cancelled, p.Aside, p.Cap, p.Until = true, true, 0, b.Now().Add(p.Profile.Lifespan)
	b.setPlace(slot, p)
	b.queue.cancelled++
	b.queue.due.Remove(slot)
	b.queue.due.Push(slot, b.placeDue(slot))
	b.countHoldings(p.Session)
	return Reply{Place: &shown}
}

// refuseCancelled refuses a repeated request after an operator has cancelled its queue entry. While the SDK waits, it
// sends requests without a sequence number. The SDK's final request has a sequence number, and only that request
// removes the cancelled entry.
func (b *Ledger) refuseCancelled(req *request) *Refusal {
	slot := b.placeFor(req.slot, req)
	if slot == 0 || !b.placeAt(slot).Cancelled || req.Wait == 0 {
		return nil
	}
	r := refuse(NoSeats, "feature %s: an operator removed this request from the queue", req.Items[b.placeAt(slot).Short].Feature)
	r.Final = true
	if req.Session.Seq != 0 || req.Ephemeral {
		b.endPlace(slot, NoSeats)
		b.storeResult(req.slot, req.Session.Seq, Done{Kind: DoneCheckout, Refusal: r})
		b.dropEphemeral(req.slot)
	}
	return r
}
