package lease

import (
	"cmp"
	"slices"
)

// This file tracks how a job's leases take seats from its booking and return them.

// bookingOf returns the slot of the booking that a checkout refers to. The checkout is refused if the booking does not
// exist or is for another user, host or project.
func (b *Ledger) bookingOf(req *request) (slot uint32, refusal *Refusal) {
	if req.Booking == "" {
		return 0, nil
	}
	slot = b.booking.byID[featureKey{req.Tenant, req.Booking}]
	if slot == 0 || b.bookingAt(slot).Until <= b.Now() {
		return 0, unknownBooking(req.Booking)
	}
	only := b.bookingAt(slot).Only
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
func (b *Ledger) bookerOf(req *request) matched {
	slot, _ := b.bookingOf(req)
	if slot == 0 {
		return req.who
	}
	return b.match(req.Tenant, b.bookingAt(slot).booker())
}

// bookedIn finds unused seats of a pool in the request's booking. The Seats field of the result is how many booked
// seats the request's earlier items leave over, or 0 if there are none.
func (b *Ledger) bookedIn(pool uint32, req *request, earlier []plan) BookedLease {
	slot, _ := b.bookingOf(req)
	if slot == 0 {
		return BookedLease{}
	}
	r := b.bookingAt(slot)
	for n, l := range r.Lines {
		left := l.Item.Count - l.Used
		for i := 0; l.Pool == pool && i < len(earlier); i++ {
			if earlier[i].booked.Line == uint32(n) {
				left -= earlier[i].taken
			}
		}
		if l.Pool == pool && left > 0 {
			return BookedLease{Booking: slot, Number: r.Number, Line: uint32(n), Seats: uint32(left)}
		}
	}
	return BookedLease{}
}

// bookedFor finds unused seats of a pool in the request's booking. If there are none, bookedFor looks for booked
// license tokens that can pay for seats of the pool.
func (b *Ledger) bookedFor(pool uint32, a Accept, req *request, earlier []plan) BookedLease {
	if req.Booking == "" {
		return BookedLease{}
	}
	line := b.bookedIn(pool, req, earlier)
	if p := b.pools.At(pool); line.Seats == 0 && p.Draw.Of != "" && !p.Draw.Suite && !b.legacy() {
		for _, payer := range b.acceptedPayers(p, a) {
			if line = b.bookedIn(payer, req, earlier); line.Seats > 0 {
				break
			}
		}
	}
	return line
}

// bookedFirst sorts the pools so that those with seats booked for the request come first.
func (b *Ledger) bookedFirst(pools []uint32, a Accept, req *request) []uint32 {
	slices.SortStableFunc(pools, func(x, y uint32) int {
		return int(min(1, b.bookedFor(y, a, req, nil).Seats)) - int(min(1, b.bookedFor(x, a, req, nil).Seats))
	})
	return pools
}

// planBooked works out how an item uses the request's booking. If the item reuses shared or lingering seats, planBooked
// records which of them are already booked. The first result is how many more seats the item may take from the booking.
// The second result is true if the booking holds license tokens instead of seats.
func (b *Ledger) planBooked(p *plan, offered BookedLease) (left int, tokens bool) {
	switch {
	case p.group != 0:
		p.booked = b.bookedOfCharge(p.group)
	case p.lingers != 0 && b.bookedPart(p.lingers).Number != 0:
		p.booked = b.bookedPart(p.lingers)
	case offered.Seats > 0:
		p.booked = offered
		p.booked.Seats = 0
	}
	if p.booked.Number == offered.Number && p.booked.Line == offered.Line {
		left = int(offered.Seats)
	}
	line := b.bookedLine(p.booked)
	return left, line != nil && b.paysInTokens(line, p.pool)
}

// takeBooked takes as many of an item's new seats as possible from the booking, and returns how many
// it took. Seats that replace a lingering lease also come from the booking.
func (p *plan) takeBooked(left int, u usage) int {
	have := int(p.booked.Seats)
	if p.taken = min(left, u.seats); p.group == 0 {
		p.taken = min(left, max(0, u.seats+u.reused-have))
	}
	p.booked.Seats = uint32(min(have+p.taken, u.seats+u.reused))
	return min(p.taken, u.seats)
}

// paysInTokens reports whether an entry of a booking holds license tokens to pay for a pool's seats, instead of holding
// the seats.
func (b *Ledger) paysInTokens(line *BookedLine, pool uint32) bool {
	return line.Item.Feature != b.pools.At(pool).Feature
}

// bookedPayerOf returns the pool of the booked license tokens that pay for an item, or 0.
func (b *Ledger) bookedPayerOf(p *plan) uint32 {
	switch line := b.bookedLine(p.booked); {
	case line == nil:
	case b.paysInTokens(line, p.pool):
		return line.Pool
	case line.Payer != 0 && b.state[line.Payer].valid:
		return line.Payer
	}
	return 0
}

// bookedLine returns the booking item that a lease uses, or nil if its booking has ended.
func (b *Ledger) bookedLine(x BookedLease) *BookedLine {
	if r := b.bookingAt(x.Booking); r != nil && r.Number == x.Number {
		return &r.Lines[x.Line]
	}
	return nil
}

// bookedLease returns the booked seats that a lease uses, even if the booking has ended.
func (b *Ledger) bookedLease(slot uint32) BookedLease {
	if x := b.bookedLeases.At(slot); x != nil {
		return *x
	}
	return BookedLease{}
}

// bookedOfCharge returns the booked seats that are used by a group of leases that share seats.
func (b *Ledger) bookedOfCharge(charge uint32) (largest BookedLease) {
	for _, slot := range b.members(charge) {
		if x := b.bookedLease(slot); x.Seats > largest.Seats {
			largest = x
		}
	}
	return largest
}

// useBooked records that a lease uses booked seats. Call useBooked before adding the lease to its
// group of seats.
func (b *Ledger) useBooked(lease, charge uint32, x BookedLease) {
	*b.bookedLeases.Edit(b.gen, lease) = x
	b.moveBooked(x, max(0, int(x.Seats)-int(b.bookedOfCharge(charge).Seats)))
}

// returnBooked gives a lease's seats back to the booking that they came from. Call returnBooked after removing the
// lease from its group of seats.
func (b *Ledger) returnBooked(lease, charge uint32) {
	x := b.bookedLease(lease)
	if x.Number == 0 {
		return
	}
	*b.bookedLeases.Edit(b.gen, lease) = BookedLease{}
	b.moveBooked(x, -max(0, int(x.Seats)-int(b.bookedOfCharge(charge).Seats)))
	if line := b.bookedLine(x); line != nil && !b.legacy() { // the booking may have moved to another pool
		b.markForService(line.Pool)
	}
}

func (b *Ledger) moveBooked(x BookedLease, n int) {
	r := b.bookingAt(x.Booking)
	if r == nil || r.Number != x.Number {
		return
	}
	own := *r
	own.Lines = slices.Clone(r.Lines) // read-only copies of the ledger share the old slice
	l := &own.Lines[x.Line]
	b.postBookedLine(r, l, -1)
	l.Used += n
	b.postBookedLine(r, l, 1)
	if n < 0 && own.unused() && !b.legacy() {
		own.LastUsed = b.Now()
	}
	*b.bookings.Edit(b.gen, x.Booking) = &own
}

// bookedPart is like bookedLease, but returns the zero value if the booking has ended.
func (b *Ledger) bookedPart(lease uint32) BookedLease {
	if x := b.bookedLease(lease); b.bookedLine(x) != nil {
		return x
	}
	return BookedLease{}
}

// LeasesToTakeBack returns the leases that use a booking's seats and that the policy allows an operator to kill. Only
// leases that depend on heartbeats are included. A lease that remains after the job has finished belongs to a process
// that was killed before it could check in.
func (b *Ledger) LeasesToTakeBack(tenant, booking string) (refs []Ref) {
	own := b.booking.byID[featureKey{cmp.Or(tenant, DefaultTenant), booking}]
	if own == 0 {
		return nil
	}
	b.bookedLeases.All(func(slot uint32, _ *BookedLease) bool {
		if b.bookedPart(slot).Booking == own && b.pinAt(slot) == nil && b.killRefused(slot) == nil {
			l := b.leases.At(slot)
			refs = append(refs, Ref{l.id(slot), l.Token})
		}
		return true
	})
	return refs
}
