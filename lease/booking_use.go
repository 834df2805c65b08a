package lease

import (
	"cmp"
	"slices"
)

// This file tracks how a job's leases take seats from its booking and return them.

// bookingOf returns the slot of the booking that a checkout refers to. The checkout is refused if the booking does not
// exist or is for another user, host or project.
func (ld *Ledger) bookingOf(req *request) (slot bookingSlot, refusal *Refusal) {
	if req.Booking == "" {
		return 0, nil
	}
	slot = ld.booking.byID[bookingKey{req.Tenant, req.Booking}]
	if slot == 0 || ld.bookingAt(slot).Until <= ld.Now() {
		return 0, unknownBooking(req.Booking)
	}
	only := ld.bookingAt(slot).Only
	for _, f := range [...]struct{ what, want, have string }{
		{"user", only.User, req.who.User}, {"host", only.Host, req.who.Host}, {"project", only.Project, req.who.Project},
	} {
		if f.want != "" && f.want != f.have {
			return 0, refuse(Forbidden, "booking %s is for %s %s, not for %q", req.Booking, f.what, f.want, f.have)
		}
	}
	return slot, nil
}

// bookerOf returns the user, host and project that the request's booking was made for.
func (ld *Ledger) bookerOf(req *request) matched {
	slot, _ := ld.bookingOf(req)
	if slot == 0 {
		return req.who
	}
	return ld.match(req.Tenant, ld.bookingAt(slot).booker())
}

// bookedIn finds unused seats of a pool in the request's booking. The Seats field of the result is how many booked
// seats the request's earlier items leave over, or 0 if there are none.
func (ld *Ledger) bookedIn(pool poolSlot, req *request, earlier []plan) BookedLease {
	slot, _ := ld.bookingOf(req)
	if slot == 0 {
		return BookedLease{}
	}
	r := ld.bookingAt(slot)
	for n, l := range r.Lines {
		left := l.Item.Count - l.Used
		for i := 0; l.pool() == pool && i < len(earlier); i++ {
			if earlier[i].booked.Line == uint32(n) {
				left -= earlier[i].taken
			}
		}
		if l.pool() == pool && left > 0 {
			return BookedLease{Booking: uint32(slot), Number: r.Number, Line: uint32(n), Seats: uint32(left)}
		}
	}
	return BookedLease{}
}

// bookedFor finds unused seats of a pool in the request's booking. If there are none, bookedFor looks for booked
// license tokens that can pay for seats of the pool.
func (ld *Ledger) bookedFor(pool poolSlot, a Accept, req *request, earlier []plan) BookedLease {
	if req.Booking == "" {
		return BookedLease{}
	}
	line := ld.bookedIn(pool, req, earlier)
	if p := ld.pools.At(pool); line.Seats == 0 && p.Draw.Of != "" && !p.Draw.Suite && ld.applies(bookedTokensPay) {
		for _, payer := range ld.acceptedPayers(p, a) {
			if line = ld.bookedIn(payer, req, earlier); line.Seats > 0 {
				break
			}
		}
	}
	return line
}

// bookedFirst sorts the pools so that those with seats booked for the request come first.
func (ld *Ledger) bookedFirst(pools []poolSlot, a Accept, req *request) []poolSlot {
	slices.SortStableFunc(pools, func(x, y poolSlot) int {
		return int(min(1, ld.bookedFor(y, a, req, nil).Seats)) - int(min(1, ld.bookedFor(x, a, req, nil).Seats))
	})
	return pools
}

// planBooked works out how an item uses the request's booking. If the item reuses shared or lingering seats, planBooked
// records which of them are already booked. The first result is how many more seats the item may take from the booking.
// The second result is true if the booking holds license tokens instead of seats.
func (ld *Ledger) planBooked(p *plan, offered BookedLease) (left int, tokens bool) {
	switch {
	case p.charge != 0:
		p.booked = ld.bookedOfCharge(p.charge)
	case p.lingers != 0 && ld.bookedPart(p.lingers).Number != 0:
		p.booked = ld.bookedPart(p.lingers)
	case offered.Seats > 0:
		p.booked = offered
		p.booked.Seats = 0
	}
	if p.booked.Number == offered.Number && p.booked.Line == offered.Line {
		left = int(offered.Seats)
	}
	line := ld.bookedLine(p.booked)
	return left, line != nil && ld.paysInTokens(line, p.pool)
}

// takeBooked takes as many of an item's new seats as possible from the booking, and returns how many
// it took. Seats that replace a lingering lease also come from the booking.
func (p *plan) takeBooked(left int, u usage) int {
	have := int(p.booked.Seats)
	if p.taken = min(left, u.seats); p.charge == 0 {
		p.taken = min(left, max(0, u.seats+u.reused-have))
	}
	p.booked.Seats = uint32(min(have+p.taken, u.seats+u.reused))
	return min(p.taken, u.seats)
}

// paysInTokens reports whether an entry of a booking holds license tokens to pay for a pool's seats, instead of holding
// the seats.
func (ld *Ledger) paysInTokens(line *BookedLine, pool poolSlot) bool {
	return line.Item.Feature != ld.pools.At(pool).Feature
}

// bookedPayerOf returns the pool of the booked license tokens that pay for an item, or 0.
func (ld *Ledger) bookedPayerOf(p *plan) poolSlot {
	switch line := ld.bookedLine(p.booked); {
	case line == nil:
	case ld.paysInTokens(line, p.pool):
		return line.pool()
	case line.payer() != 0 && ld.poolIndex.valid(line.payer()):
		return line.payer()
	}
	return 0
}

// bookedLine returns the booking item that a lease uses, or nil if its booking has ended.
func (ld *Ledger) bookedLine(x BookedLease) *BookedLine {
	if r := ld.bookingAt(x.booking()); r != nil && r.Number == x.Number {
		return &r.Lines[x.Line]
	}
	return nil
}

// bookedLease returns the booked seats that a lease uses, even if the booking has ended.
func (ld *Ledger) bookedLease(slot leaseSlot) BookedLease {
	if x := ld.bookedLeases.At(slot); x != nil {
		return *x
	}
	return BookedLease{}
}

// bookedOfCharge returns the booked seats that are used by a group of leases that share seats.
func (ld *Ledger) bookedOfCharge(charge chargeSlot) (largest BookedLease) {
	for _, slot := range ld.members(charge) {
		if x := ld.bookedLease(slot); x.Seats > largest.Seats {
			largest = x
		}
	}
	return largest
}

// useBooked records that a lease uses booked seats. Call useBooked before adding the lease to its
// group of seats.
func (ld *Ledger) useBooked(lease leaseSlot, charge chargeSlot, x BookedLease) {
	*ld.bookedLeases.Edit(ld.gen, lease) = x
	ld.moveBooked(x, max(0, int(x.Seats)-int(ld.bookedOfCharge(charge).Seats)))
}

// returnBooked gives a lease's seats back to the booking that they came from. Call returnBooked after removing the
// lease from its group of seats.
func (ld *Ledger) returnBooked(lease leaseSlot, charge chargeSlot) {
	x := ld.bookedLease(lease)
	if x.Number == 0 {
		return
	}
	*ld.bookedLeases.Edit(ld.gen, lease) = BookedLease{}
	ld.moveBooked(x, -max(0, int(x.Seats)-int(ld.bookedOfCharge(charge).Seats)))
	if line := ld.bookedLine(x); line != nil && ld.applies(bookingsFollowLicenses) { // the booking may have moved to another pool
		ld.markForService(line.pool())
	}
}

func (ld *Ledger) moveBooked(x BookedLease, n int) {
	r := ld.bookingAt(x.booking())
	if r == nil || r.Number != x.Number {
		return
	}
	own := *r
	own.Lines = slices.Clone(r.Lines) // read-only copies of the ledger share the old slice
	l := &own.Lines[x.Line]
	ld.postBookedLine(r, l, -1)
	l.Used += n
	ld.postBookedLine(r, l, 1)
	if n < 0 && own.unused() && ld.applies(bookingUseIsKept) {
		own.LastUsed = ld.Now()
	}
	*ld.bookings.Edit(ld.gen, x.booking()) = &own
}

// bookedPart is like bookedLease, but returns the zero value if the booking has ended.
func (ld *Ledger) bookedPart(lease leaseSlot) BookedLease {
	if x := ld.bookedLease(lease); ld.bookedLine(x) != nil {
		return x
	}
	return BookedLease{}
}

// LeasesToTakeBack returns the leases that use a booking's seats and that the policy allows an operator to kill. Only
// leases that depend on heartbeats are included. A lease that remains after the job has finished belongs to a process
// that was killed before it could check in.
func (ld *Ledger) LeasesToTakeBack(tenant, booking string) (refs []Ref) {
	own := ld.booking.byID[bookingKey{cmp.Or(tenant, DefaultTenant), booking}]
	if own == 0 {
		return nil
	}
	ld.bookedLeases.All(func(slot leaseSlot, _ *BookedLease) bool {
		if ld.bookedPart(slot).booking() == own && ld.pinAt(slot) == nil && ld.killRefused(slot) == nil {
			l := ld.leases.At(slot)
			refs = append(refs, Ref{l.id(slot), l.Token})
		}
		return true
	})
	return refs
}
