package lease

// profileOf is how long a lease lives without a heartbeat: what the policy set when it was
// granted, else its pool's. It stays as it is for as long as the lease lives: a policy
// applied later must not end it earlier than its holder was told.
func (b *Book) profileOf(slot uint32) Profile {
	if p := b.profiles.At(slot); p != nil && p.Lifespan > 0 {
		return *p
	}
	return b.pools.At(b.groups.At(b.leases.At(slot).Group).Pool).Profile
}

// deadlineOf is when a lease turns expiring.
func (b *Book) deadlineOf(slot uint32) Time {
	return b.sessions.At(b.leases.At(slot).Session).Renewed.Add(b.profileOf(slot).Lifespan)
}

// leaseDue is when a lease may be reclaimed.
func (b *Book) leaseDue(slot uint32) Time {
	if p := b.pinAt(slot); p != nil {
		return p.End
	}
	return b.deadlineOf(slot).Add(b.profileOf(slot).Grace)
}

// sessionDue is when a session without leases may be forgotten.
func (b *Book) sessionDue(slot uint32) Time {
	s := b.sessions.At(slot)
	span := b.spanOf(s)
	return s.Renewed.Add(span.Lifespan).Add(span.Grace)
}

// How many keys of a due index are corrected at once. An entry has at most as many commands, and
// under 1,000 a second are enough for a million leases.
const (
	correctStep = 512
	// dueStep bounds how long DueStep keeps the ledger from other work: some milliseconds.
	dueStep = 2048
)

// Due returns up to limit commands (Expire, then ExpireSession) whose time has come.
func (b *Book) Due(limit int) []Command {
	for {
		if due, done := b.DueStep(limit); done {
			return due
		}
	}
}

// DueStep does what Due does, in short steps. If done is false it stopped early, with its
// indexes in order a bit further than before, and shall be asked again.
func (b *Book) DueStep(limit int) (due []Command, done bool) {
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

// dueOthers adds what else is due: places in the queue, bookings.
func (b *Book) dueOthers(due []Command, limit int) ([]Command, bool) {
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
