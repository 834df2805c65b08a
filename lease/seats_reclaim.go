package lease

import (
	"slices"
	"time"
)

// Before a request is denied for lack of seats, the ledger reclaims expired leases. The ledger
// reclaims only in pools that can help the request. It starts with the lease that expired first, and
// stops as soon as the request fits. The leader expires the leases of other pools separately, so that
// one request does not have to do all of that work.

const (
	// maxReclaim bounds how many items one command may plan again while it reclaims leases. A command
	// blocks all others, so the limit keeps it down to a few milliseconds. If the limit is reached, the
	// client is told to retry, and the leases reclaimed so far stay reclaimed.
	maxReclaim = 1024
	// reclaimRetry is how long the client should wait before retrying, so that other log entries can be
	// applied.
	reclaimRetry = 50 * time.Millisecond
)

// reclaimBacklog returns the refusal for a request that reached maxReclaim before it could be granted or denied.
func reclaimBacklog() *Refusal {
	r := refuse(Overloaded, "the server is still reclaiming a large number of expired leases; try again")
	r.RetryAfter = reclaimRetry
	return r
}

// reclaimFor removes expired leases, then expired bookings and then expired queue entries, one at a
// time, until the enough callback returns true. It returns false if it reached maxReclaim first. The
// order depends only on the replicated state, so all replicas remove the same records.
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
			left-- // the booking was in other pools, so planning again would not help
		}
	}
	return false
}

// endOverduePlace removes the first expired queue entry on the waitlists of the given pools, and reports
// whether it found one. It skips the entries of the requesting session, because the current request may be
// renewing one of them.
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

// poolsToReclaim returns the pools in which freeing seats may help a request. The result has the pools
// of the requested features, the pools that pay for those, and all other pools that any of them pays
// for.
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

// lacksSeats reports whether reclaiming expired leases may help a refused request or one of its items.
func lacksSeats(plans []plan, refusal *Refusal) bool {
	for i := range plans {
		if r := plans[i].refusal; r != nil && reclaimHelps(r) {
			return true
		}
	}
	return refusal != nil && reclaimHelps(refusal)
}

// reclaimHelps reports whether freeing seats may resolve a refusal.
func reclaimHelps(r *Refusal) bool {
	switch r.Reason {
	case NoSeats, SessionsExceeded, MaxReached, ReservedForOthers, BorrowNoneLeft:
		return !r.Final
	}
	return false
}
