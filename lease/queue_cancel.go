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
func (ld *Ledger) cancelWaiter(c CancelWaiter) Reply {
	shown, found := ld.QueueEntryByHandle(c.Tenant, c.Handle)
	if !found {
		return Reply{Refusal: refuse(Invalid, "no waiting request has the handle %d; `seatkeeper queue` lists the requests that are waiting", c.Handle)}
	}
	slot := ld.queue.byHandle[c.Handle]
	p := *ld.entryAt(slot)
	if p.Books != "" {
		ld.denyEntry(slot, NoSeats)
		ld.dropEphemeral(p.session())
		return Reply{Place: &shown}
	}
	ld.events = append(ld.events, ld.entryEvent(Dequeued, slot, NoSeats), ld.entryEvent(Denied, slot, NoSeats))
	ld.leaveWaitlists(slot, true)
	p.Cancelled, p.Aside, p.Cap, p.Until = true, true, 0, ld.Now().Add(p.Profile.Lifespan)
	ld.setEntry(slot, p)
	ld.queue.cancelled++
	ld.queue.due.Remove(slot)
	ld.queue.due.Push(slot, ld.entryDue(slot))
	ld.countHoldings(p.session())
	return Reply{Place: &shown}
}

// refuseCancelled refuses a repeated request after an operator has cancelled its queue entry. While the SDK waits, it
// sends requests without a sequence number. The SDK's final request has a sequence number, and only that request
// removes the cancelled entry.
func (ld *Ledger) refuseCancelled(req *request) *Refusal {
	slot := ld.entryFor(req.slot, req)
	if slot == 0 || !ld.entryAt(slot).Cancelled || req.Wait == 0 {
		return nil
	}
	r := refuse(NoSeats, "feature %s: an operator removed this request from the queue", req.Items[ld.entryAt(slot).Short].Feature)
	r.Final = true
	if req.Session.Seq != 0 || req.Ephemeral {
		ld.endEntry(slot, NoSeats)
		ld.storeResult(req.slot, req.Session.Seq, Done{Kind: DoneCheckout, Refusal: r})
		ld.dropEphemeral(req.slot)
	}
	return r
}
