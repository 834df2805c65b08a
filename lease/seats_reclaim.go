package lease

import (
	"slices"
	"time"
)

// Before a request is denied for lack of seats, the ledger reclaims expired leases in the pools that the request could
// use. The ledger starts with the lease that expired first, and stops as soon as enough seats are free. The leader
// reclaims the expired leases of other pools separately, so that one request does not have to do all of the work.

const (
	// maxReclaim limits how many times one command retries a requested item while it reclaims expired leases. Commands
	// run one at a time, so each must finish within a few milliseconds. If the limit is reached, the client is told to
	// retry, and the seats reclaimed so far stay free.
	maxReclaim = 1024
	// reclaimRetry is how long the client should wait before retrying, so that other log entries can be
	// applied.
	reclaimRetry = 50 * time.Millisecond
)

func reclaimBacklog() *Refusal {
	r := refuse(Overloaded, "the server is still reclaiming a large number of expired leases; try again")
	r.RetryAfter = reclaimRetry
	return r
}

// reclaimFor removes expired records one at a time, until the callback reports that enough seats are free. Leases are
// removed first, then bookings, and then queue entries. The result is false if the work limit (maxReclaim) was reached
// first. The order depends only on the replicated state, so all replicas remove the same records.
func (ld *Ledger) reclaimFor(req *request, enough func() bool) (all bool) {
	pools := ld.poolsToReclaim(req)
	for left := maxReclaim; left > 0; {
		slot, _, ok := ld.leaseIndex.byDeadline().Top(ld.Now(), pools, ld.leaseDue)
		gained := ok
		if ok {
			ld.release(slot, ld.dueReason(slot))
		} else {
			ended := ld.endNextBooking()
			ok, gained = len(ended) > 0, slices.ContainsFunc(ended, func(i poolSlot) bool { return slices.Contains(pools, i) })
			if !ok {
				ok = ld.endOverdueEntry(pools, req.Session.ID)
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
			left-- // the booking held seats in other pools, so retrying the request would not help
		}
	}
	return false
}

// endOverdueEntry removes the first expired queue entry that waits for one of the given pools, and reports whether it
// found one. The requesting session's entries are skipped, because the current request may be renewing one of them.
func (ld *Ledger) endOverdueEntry(pools []poolSlot, asks SessionID) bool {
	if _, due := ld.queue.byDeadline().Top(ld.Now(), ld.entryDue); !due {
		return false
	}
	for _, pool := range pools {
		for _, x := range ld.queue.claimsOn(pool) {
			if ld.entryDue(x.entry) <= ld.Now() && ld.sessions.At(ld.entryAt(x.entry).session()).ID != asks {
				ld.expireEntry(x.entry)
				return true
			}
		}
	}
	return false
}

// poolsToReclaim returns the pools where freeing seats may help a request. The result includes the pools of the
// requested features, and the pools of any license tokens or suite seats that those features cost. The result also
// includes the pools of other features that spend seats from any of these pools.
func (ld *Ledger) poolsToReclaim(req *request) (pools []poolSlot) {
	add := func(feature string) {
		k := featureKey{req.Tenant, feature}
		pools = append(append(pools, ld.poolIndex.ofFeature(k)...), ld.poolIndex.paidFrom(k)...)
	}
	for _, it := range req.Items {
		add(it.Feature)
		for _, i := range ld.poolIndex.ofFeature(featureKey{req.Tenant, it.Feature}) {
			if of := ld.pools.At(i).Draw.Of; of != "" {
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
