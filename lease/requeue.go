package lease

import (
	"cmp"
	"slices"
)

// A Kill with Requeue frees seats for other requests, and lets their programs get them back from the queue. If the seats came from a
// booking, the booking gives them up, but remembers how many they were. The job's next checkout needs free seats like any other
// request, and those seats then belong to the booking again.

// refuseRequeue refuses to requeue a borrowed lease, whose holder may be offline.
func (ld *Ledger) refuseRequeue(slot leaseSlot) *Refusal {
	if pin := ld.pinAt(slot); pin == nil || pin.Kind != PinBorrowed {
		return nil
	}
	return refuse(Invalid, "nothing was requeued, because handle %d is a borrowed seat; select the other leases by their handles, or revoke it with `seatkeeper borrow revoke`", ld.handleOf(slot))
}

// changeLines stores a booking after a change of its items.
func (ld *Ledger) changeLines(slot bookingSlot, change func(lines []BookedLine)) {
	record := *ld.bookingAt(slot)
	record.Lines = slices.Clone(record.Lines) // views share the old slice
	change(record.Lines)
	ld.replaceBooking(slot, &record)
}

// giveUp takes unused seats out of a booking. A negative number puts them back.
func (l *BookedLine) giveUp(seats int) {
	l.Item.Count -= seats
	l.Requeued += seats
}

// requeueUnused makes a booking give up the seats that its job has not checked out.
func (ld *Ledger) requeueUnused(slot bookingSlot) {
	if slot == 0 || !slices.ContainsFunc(ld.bookingAt(slot).Lines, func(l BookedLine) bool { return l.Item.Count > l.Used }) {
		return
	}
	ld.changeLines(slot, func(lines []BookedLine) {
		for i := range lines {
			lines[i].giveUp(lines[i].Item.Count - lines[i].Used)
		}
	})
}

// rebookRequeued gives a booking the requeued seats that a new lease is about to take from it.
func (ld *Ledger) rebookRequeued(p *plan, charge chargeSlot) {
	line := ld.bookedLine(p.booked)
	if line == nil || line.Requeued == 0 {
		return
	}
	lacking := int(p.booked.Seats) - int(ld.bookedOfCharge(charge).Seats) - (line.Item.Count - line.Used)
	if lacking <= 0 {
		return
	}

	ld.changeLines(p.booked.booking(), func(lines []BookedLine) {
		l := &lines[p.booked.Line]
		if l.Item.Count == 0 && !ld.paysInTokens(l, p.pool) {
			l.moveTo(p.pool, p.draw.pool)
		}
		l.giveUp(-lacking)
	})
}

// requeuedElsewhere finds an item of the request's booking that has given up all its seats in another pool of a feature. The job
// takes whichever pool has a seat first.
func (ld *Ledger) requeuedElsewhere(pool poolSlot, req *request, earlier []plan) BookedLease {
	slot, _ := ld.bookingOf(req)
	if slot == 0 || ld.pools.At(pool).belongsToHolder() {
		return BookedLease{}
	}
	r := ld.bookingAt(slot)
	for n, l := range r.Lines {
		taken := slices.ContainsFunc(earlier, func(p plan) bool { return p.booked.Number == r.Number && p.booked.Line == uint32(n) })
		if l.Item.Count == 0 && l.Item.Feature == ld.pools.At(pool).Feature && !taken {
			return BookedLease{Booking: uint32(slot), Number: r.Number, Line: uint32(n), Seats: uint32(l.Requeued)}
		}
	}
	return BookedLease{}
}

// keptOf returns how many of the seats that a booking offers are set aside. The others were requeued.
func (ld *Ledger) keptOf(offered BookedLease) int {
	if line := ld.bookedLine(offered); line != nil {
		return max(0, int(offered.Seats)-line.Requeued)
	}
	return 0
}

// lacksRequeued reports whether a booking has given up seats that one of the items could use.
func (ld *Ledger) lacksRequeued(r *BookingRecord, items []Item) bool {
	return slices.ContainsFunc(r.Lines, func(l BookedLine) bool {
		return l.Requeued > 0 && slices.ContainsFunc(items, func(it Item) bool {
			pools, _ := ld.fittingPools(r.Tenant, it)
			paysWithLine := func(i poolSlot) bool { return ld.pools.At(i).Draw.Of == l.Item.Feature }
			return it.Feature == l.Item.Feature || slices.ContainsFunc(pools, paysWithLine)
		})
	})
}

// returns reports whether a request asks for seats that its job or its session has had to requeue.
func (ld *Ledger) returns(req *request) bool {
	if slot, _ := ld.bookingOf(req); slot != 0 && ld.lacksRequeued(ld.bookingAt(slot), req.Items) {
		return true
	}
	return req.slot != 0 && slices.ContainsFunc(ld.extra(req.slot).lost, func(x Lost) bool {
		return x.Reason == ReleasedRequeued && slices.ContainsFunc(req.Items, func(it Item) bool { return it.Feature == x.Feature })
	})
}

func (ld *Ledger) isRequeued(slot leaseSlot) bool {
	pin := ld.pinAt(slot)
	return pin != nil && pin.Kind == PinRequeued
}

// unlessRequeued drops an opening on a seat that only lingers after a requeue, if it was requeued from the session or the job that
// wants to share it. That program would otherwise get its seat back ahead of the queue.
func (ld *Ledger) unlessRequeued(x opening, session sessionSlot, job uint64) opening {
	if x.group == 0 {
		return x
	}
	var some [maxMembers]sharer
	own := false
	for _, y := range ld.sharers(some[:0], x.group) {
		if !ld.isRequeued(y.lease) {
			return x
		}
		own = own || job != 0 || y.session == session
	}
	if own {
		return opening{}
	}
	return x
}

// forgetRequeued runs when a session gets seats of a feature. Its next wait for them is a new demand.
func (ld *Ledger) forgetRequeued(session sessionSlot, feature string) {
	extra := ld.extra(session)
	regained := func(x Lost) bool { return x.Reason == ReleasedRequeued && x.Feature == feature }
	if !slices.ContainsFunc(extra.lost[:extra.told], regained) {
		return
	}
	told := slices.DeleteFunc(slices.Clone(extra.lost[:extra.told]), regained)
	ld.setLost(session, append(told, extra.lost[extra.told:]...), len(told))
}

// SessionsOfJob returns the sessions that have seats of a booking. It refuses a booking that does not exist.
func (ld *Ledger) SessionsOfJob(tenant, booking string) (sessions []SessionID, refusal *Refusal) {
	own := ld.booking.find(bookingKey{cmp.Or(tenant, DefaultTenant), booking})
	if own == 0 {
		return nil, unknownBooking(booking)
	}
	seen := map[sessionSlot]bool{}
	for _, slot := range ld.booking.leasesOf(ld.bookingAt(own).Number) {
		if session := ld.leases.At(slot).Session; !seen[session] && !ld.isExternal(slot) {
			seen[session] = true
			sessions = append(sessions, ld.sessions.At(session).ID)
		}
	}
	return sessions, nil
}
