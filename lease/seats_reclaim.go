package lease

import (
	"slices"
	"time"
)

// Before seats are denied, what nobody renewed comes back: of the pools that may help the
// request, longest due first and no more than it needs. What is due in other pools is left
// to the entries of the leader, or one denial would pay for everything that fell due.

const (
	// maxReclaim bounds what one command reclaims, counted in items planned anew: some
	// milliseconds, in which nothing else is applied. Beyond it the request is not denied
	// but asked to come back; what it reclaimed stays reclaimed.
	maxReclaim = 1024
	// reclaimRetry is when to ask again; other entries are applied in between.
	reclaimRetry = 50 * time.Millisecond
)

// stillDue is what is said to a request that is neither granted nor denied.
func stillDue() *Refusal {
	r := refuse(Overloaded, "more leases fell due at once than one request may reclaim; ask again")
	r.RetryAfter = reclaimRetry
	return r
}

// reclaimFor reclaims what is due, one by one, until enough says that it is enough: leases, then
// bookings that are over, then places in the queue. It is false if more may be due. What comes back,
// and in which order, depends on the records alone.
func (b *Book) reclaimFor(req *request, enough func() bool) (all bool) {
	pools := b.poolsToReclaim(req)
	for left := maxReclaim; left > 0; {
		slot, _, ok := b.dueLeases.Top(b.Now(), pools, b.leaseDue)
		gained := ok
		if ok {
			b.release(slot, b.dueReason(slot))
		} else {
			ended := b.endNextBooking()
			ok, gained = len(ended) > 0, slices.ContainsFunc(ended, func(i uint32) bool { return slices.Contains(pools, i) })
			if !ok {
				ok = b.endOverduePlace(pools, req.Session.ID)
				gained = ok
			}
		}
		switch {
		case !ok:
			return true
		case gained:
			left -= len(req.Items)
			if enough() {
				return true
			}
		default:
			left-- // the plan would come out the same
		}
	}
	return false
}

// endOverduePlace ends the first place on the waitlists of some pools whose time is over: it has
// no claim any more. One of the session that asks is not ended: it may be asking for it.
func (b *Book) endOverduePlace(pools []uint32, asks SessionID) bool {
	if _, due := b.queue.due.Top(b.Now(), b.placeDue); !due {
		return false
	}
	for _, pool := range pools {
		l := b.queue.waitlists[pool]
		if l == nil {
			continue
		}
		for _, x := range l.claims {
			if b.placeDue(x.place) <= b.Now() && b.sessions.At(b.placeAt(x.place).Session).ID != asks {
				b.expirePlace(x.place)
				return true
			}
		}
	}
	return false
}

// poolsToReclaim lists the pools whose seats may help a request when they come free: those of the
// features that it asks for, those that pay for these, and those that are paid by either.
func (b *Book) poolsToReclaim(req *request) (pools []uint32) {
	add := func(feature string) {
		k := featureKey{req.Tenant, feature}
		pools = append(append(pools, b.poolsByFeature[k]...), b.drawers[k]...)
	}
	for _, it := range req.Items {
		add(it.Feature)
		for _, i := range b.poolsByFeature[featureKey{req.Tenant, it.Feature}] {
			if of := b.pools.At(i).Draw.Of; of != "" {
				add(of)
			}
		}
	}
	slices.Sort(pools)
	return slices.Compact(pools)
}

// lacksSeats says whether reclaiming what is due may help.
func lacksSeats(plans []plan, refusal *Refusal) bool {
	for i := range plans {
		if r := plans[i].refusal; r != nil && reclaimHelps(r) {
			return true
		}
	}
	return refusal != nil && reclaimHelps(refusal)
}

// reclaimHelps says whether a refusal may be lifted by seats that come back.
func reclaimHelps(r *Refusal) bool {
	switch r.Reason {
	case NoSeats, SessionsExceeded, MaxReached, ReservedForOthers, BorrowNoneLeft:
		return !r.Final
	}
	return false
}
