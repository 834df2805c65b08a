package lease

// CancelWaiter removes a request from the queue for an operator. A Tenant other than "" must be that of
// the request.
type CancelWaiter struct {
	Tenant string
	Handle Handle
	By     string // who asked, for the audit trail
}

func (CancelWaiter) isCommand() {}

// cancelWaiter ends the wait of a place. Waiting clients repeat their requests, so the place of a
// checkout is kept without claims until its client has been refused.
func (b *Book) cancelWaiter(c CancelWaiter) Reply {
	shown, found := b.PlaceNamed(c.Tenant, c.Handle)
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

// refuseCancelled refuses a request that wants to keep a cancelled place. The SDK waits with unnumbered
// requests and then asks with a numbered one, so only that one ends the place.
func (b *Book) refuseCancelled(req *request) *Refusal {
	slot := b.placeFor(req.slot, req)
	if slot == 0 || !b.placeAt(slot).Cancelled || req.Wait == 0 {
		return nil
	}
	r := refuse(NoSeats, "feature %s: an operator removed this request from the queue", req.Items[b.placeAt(slot).Short].Feature)
	r.Final = true
	if req.Session.Seq != 0 || req.Ephemeral {
		b.endPlace(slot, NoSeats)
		b.rememberAnswer(req.slot, req.Session.Seq, Done{Kind: DoneCheckout, Refusal: r})
		b.dropEphemeral(req.slot)
	}
	return r
}
