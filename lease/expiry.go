package lease

import (
	"slices"
	"time"
)

// Expire reclaims a lease whose grace period is over. The leader proposes the command, and the ledger checks the expiry
// again when applying it, so an early or outdated Expire has no effect.
type Expire struct {
	Ref
	// Rev is the session's revision, a counter that increases with every renewal, as the leader saw it when proposing
	// the command.
	Rev uint64
}

func (Expire) isCommand() {}

// ExpireSession removes a session that has no leases and has stopped sending heartbeats. The session is kept for the
// longest TTL and grace period of any lease that it had.
type ExpireSession struct {
	ID  SessionID
	Rev uint64
}

func (ExpireSession) isCommand() {}

// expire reclaims a lease whose grace period is over. The lease is kept if its session sent a heartbeat after the
// leader proposed the Expire command. Heartbeats do not protect a lease with a fixed end time, such as a borrowed
// lease, because a client could otherwise keep the seats forever.
func (ld *Ledger) expire(c Expire) Reply {
	slot := ld.findLease(c.ID)
	if slot == 0 {
		return Reply{Refusal: refuse(Fenced, "lease %d no longer exists", c.ID)}
	}
	l := ld.leases.At(slot)
	switch {
	case l.Token != c.Token:
		return Reply{Refusal: refuse(Fenced, "lease %d has fencing token %d, not %d", c.ID, l.Token, c.Token)}
	case ld.sessions.At(l.Session).Rev != c.Rev && ld.pinAt(slot) == nil:
		return Reply{Refusal: refuse(Fenced, "lease %d was renewed in the meantime", c.ID)}
	case ld.leaseDue(slot) > ld.Now():
		return Reply{Refusal: refuse(Fenced, "lease %d has not expired yet", c.ID)}
	}
	return Reply{Released: []Released{ld.endDue(slot)}}
}

func (ld *Ledger) expireSession(c ExpireSession) Reply {
	slot := ld.findSession(c.ID)
	if slot == 0 {
		return Reply{Refusal: refuse(SessionUnknown, "session %s no longer exists", c.ID)}
	}
	if s := ld.sessions.At(slot); s.Rev != c.Rev || s.Leases > 0 || ld.sessionDue(slot) > ld.Now() {
		return Reply{Refusal: refuse(Fenced, "session %s has not expired yet", c.ID)}
	}
	ld.forgetSession(slot)
	return Reply{}
}

// endDue ends a lease that has expired.
func (ld *Ledger) endDue(slot leaseSlot) Released {
	if ld.awaitsConfirmation(slot) {
		return ld.end(slot, idleConfirmed, ReleasedTimeout, ld.matchHolder(slot))
	}
	return ld.release(slot, ld.dueReason(slot))
}

// dueReason returns the release reason for a lease that has expired.
func (ld *Ledger) dueReason(slot leaseSlot) Release {
	p := ld.pinAt(slot)
	switch {
	case p == nil, p.Kind == PinReplaced:
		return ReleasedMissedHeartbeat
	case p.Kind == PinLingering:
		return ReleasedLingerOver
	case p.Kind == PinOffered:
		return ReleasedDequeued
	case p.Revoked, p.Kind == PinKilled:
		return ReleasedByAdmin
	case p.Kind == PinRequeued:
		return ReleasedRequeued
	}
	return ReleasedTimeout
}

// sessionDue returns when a session without leases may be removed.
func (ld *Ledger) sessionDue(slot sessionSlot) Time {
	s := ld.sessions.At(slot)
	span := ld.spanOf(s)
	return s.Renewed.Add(span.Lifespan).Add(span.Grace)
}

// Heartbeats do not update the index of expiry times, so outdated entries are corrected later. These constants limit
// how many entries are corrected in one step. correctStep equals the maximum number of commands in a log entry. A
// million leases need fewer than 1,000 corrections per second.
const (
	correctStep = 512
	// dueStep keeps each call to DueStep, which blocks other work on the ledger, down to a few milliseconds.
	dueStep = 2048
)

// Due returns up to limit commands that remove expired leases, sessions, queue entries and bookings, in that
// order. A Tick follows if the wait queue has deferred work.
func (ld *Ledger) Due(limit int) []Command {
	for {
		if due, done := ld.DueStep(limit); done {
			return due
		}
	}
}

// DueStep is like Due, but does a bounded amount of work. If done is false, DueStep has not finished looking for
// expired items, and the caller should call it again.
func (ld *Ledger) DueStep(limit int) (due []Command, done bool) {
	leases, done := ld.leaseIndex.byDeadline().DueBy(ld.Now(), limit, dueStep, ld.leaseDue)
	for _, slot := range leases {
		l := ld.leases.At(slot)
		due = append(due, Expire{Ref: Ref{l.id(slot), l.Token}, Rev: ld.sessions.At(l.Session).Rev})
	}
	if !done || len(due) == limit {
		return due, done
	}
	sessions, done := ld.sessionIndex.byDeadline().DueBy(ld.Now(), limit-len(due), dueStep, ld.sessionDue)
	for _, slot := range sessions {
		s := ld.sessions.At(slot)
		due = append(due, ExpireSession{ID: s.ID, Rev: s.Rev})
	}
	if !done || len(due) == limit {
		return due, done
	}
	return ld.dueOthers(due, limit)
}

// dueOthers appends the commands for expired queue entries and bookings.
func (ld *Ledger) dueOthers(due []Command, limit int) ([]Command, bool) {
	entries, done := ld.queue.byDeadline().DueBy(ld.Now(), limit-len(due), dueStep, ld.entryDue)
	for _, slot := range entries {
		due = append(due, Dequeue{Slot: uint32(slot), Ticket: ld.entryAt(slot).Ticket})
	}
	if !done || len(due) == limit {
		return due, done
	}
	bookings, done := ld.booking.byDeadline().DueBy(ld.Now(), limit-len(due), dueStep, ld.bookingDue)
	for _, slot := range bookings {
		due = append(due, ExpireBooking{Slot: uint32(slot), Number: ld.bookingAt(slot).Number})
	}
	if ld.HasQueueBacklog() && len(due) < limit {
		due = append(due, Tick{})
	}
	return due, done
}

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
	r := refuse(Overloaded, "the server is still reclaiming expired leases; try again")
	r.RetryAfter = reclaimRetry
	return r
}

// reclaimFor removes expired records one at a time, until the callback reports that enough seats are free. Leases are
// removed first, then bookings, and then queue entries. The result is false if the request must be retried, because
// the work limit (maxReclaim) was reached first, or because the queue must be served first. The order depends only on the
// replicated state, so all replicas remove the same records.
func (ld *Ledger) reclaimFor(req *request, enough func() bool) (all bool) {
	pools := ld.poolsToReclaim(req)
	for left := maxReclaim; left > 0; {
		slot, _, ok := ld.leaseIndex.byDeadline().Top(ld.Now(), pools, ld.leaseDue)
		gained := ok
		if ok {
			ld.endDue(slot)
			ld.settleExcess() // the lease may have been the last running one on a lingering seat
		} else {
			ended := ld.endNextBooking()
			ok = len(ended) > 0
			gained = slices.ContainsFunc(ended, func(i poolSlot) bool { return slices.Contains(pools, i) })
			if !ok {
				ok = ld.endOverdueEntry(pools, req)
				gained = ok
			}
		}
		switch {
		case !ok:
			mayBeGranted := req.Partial && left < maxReclaim
			return !mayBeGranted || !ld.unblocksWaiter(req, pools)
		case gained:
			left -= len(req.Items)
			if enough() {
				return !ld.unblocksWaiter(req, pools)
			}
		default:
			left-- // the booking held seats in other pools, so retrying the request would not help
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
