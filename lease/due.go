package lease

// profileOf returns the TTL and grace period of a lease. The durations come from the policy that applied when the lease
// was granted, or from the pool if the policy set none. The two durations never change, because a later policy must not
// end a lease earlier than its holder was promised.
func (b *Ledger) profileOf(slot uint32) Profile {
	if p := b.profiles.At(slot); p != nil && p.Lifespan > 0 {
		return *p
	}
	return b.pools.At(b.groups.At(b.leases.At(slot).Group).Pool).Profile
}

// deadlineOf returns when the TTL of a lease runs out and its grace period begins.
func (b *Ledger) deadlineOf(slot uint32) Time {
	return b.sessions.At(b.leases.At(slot).Session).Renewed.Add(b.profileOf(slot).Lifespan)
}

// leaseDue returns when a lease expires and may be reclaimed.
func (b *Ledger) leaseDue(slot uint32) Time {
	if p := b.pinAt(slot); p != nil {
		return p.End
	}
	return b.deadlineOf(slot).Add(b.profileOf(slot).Grace)
}

// sessionDue returns when a session without leases may be removed.
func (b *Ledger) sessionDue(slot uint32) Time {
	s := b.sessions.At(slot)
	span := b.spanOf(s)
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
func (b *Ledger) Due(limit int) []Command {
	for {
		if due, done := b.DueStep(limit); done {
			return due
		}
	}
}

// DueStep is like Due, but does a bounded amount of work. If done is false, DueStep has not finished looking for
// expired items, and the caller should call it again.
func (b *Ledger) DueStep(limit int) (due []Command, done bool) {
	leases, done := b.dueLeases.DueBy(b.Now(), limit, dueStep, b.leaseDue)
	for _, slot := range leases {
		l := b.leases.At(slot)
		due = append(due, Expire{Ref: Ref{l.id(slot), l.Token}, Rev: b.sessions.At(l.Session).Rev})
	}
	if !done || len(due) == limit {
		return due, done
	}
	sessions, done := b.dueSessions.DueBy(b.Now(), limit-len(due), dueStep, b.sessionDue)
	for _, slot := range sessions {
		s := b.sessions.At(slot)
		due = append(due, ExpireSession{ID: s.ID, Rev: s.Rev})
	}
	if !done || len(due) == limit {
		return due, done
	}
	return b.dueOthers(due, limit)
}

// dueOthers appends the commands for expired queue entries and bookings.
func (b *Ledger) dueOthers(due []Command, limit int) ([]Command, bool) {
	places, done := b.queue.due.DueBy(b.Now(), limit-len(due), dueStep, b.placeDue)
	for _, slot := range places {
		due = append(due, Dequeue{Slot: slot, Ticket: b.placeAt(slot).Ticket})
	}
	if !done || len(due) == limit {
		return due, done
	}
	bookings, done := b.booking.due.DueBy(b.Now(), limit-len(due), dueStep, b.bookingDue)
	for _, slot := range bookings {
		due = append(due, ExpireBooking{Slot: slot, Number: b.bookingAt(slot).Number})
	}
	return due, done
}
