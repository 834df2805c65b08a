package lease

// profileOf returns the TTL and grace period of a lease. The durations come from the policy that applied when the lease
// was granted, or from the pool if the policy set none. The two durations never change, because a later policy must not
// end a lease earlier than its holder was promised.
func (ld *Ledger) profileOf(slot leaseSlot) Profile {
	if p := ld.profiles.At(slot); p != nil && p.Lifespan > 0 {
		return *p
	}
	return ld.pools.At(ld.charges.At(ld.leases.At(slot).Charge).Pool).Profile
}

// deadlineOf returns when the TTL of a lease runs out and its grace period begins.
func (ld *Ledger) deadlineOf(slot leaseSlot) Time {
	return ld.sessions.At(ld.leases.At(slot).Session).Renewed.Add(ld.profileOf(slot).Lifespan)
}

// leaseDue returns when a lease expires and may be reclaimed.
func (ld *Ledger) leaseDue(slot leaseSlot) Time {
	if p := ld.pinAt(slot); p != nil {
		return p.End
	}
	return ld.deadlineOf(slot).Add(ld.profileOf(slot).Grace)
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
// order.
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
	return due, done
}
