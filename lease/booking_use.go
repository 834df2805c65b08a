package lease

import (
	"cmp"
	"slices"
)

// How the leases of a job take seats of its booking and give them back.

// bookingOf finds the booking that a checkout names, if its principal may use it.
func (b *Book) bookingOf(req *request) (slot uint32, refusal *Refusal) {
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

// bookerOf is the principal for whom the booking that a request names was made.
func (b *Book) bookerOf(req *request) matched {
	slot, _ := b.bookingOf(req)
	if slot == 0 {
		return req.who
	}
	return b.match(req.Tenant, b.bookingAt(slot).Only)
}

// bookedIn returns the line of a request's booking that has unused seats in a pool, with the number that
// earlier items leave. Seats is 0 if there is none.
func (b *Book) bookedIn(pool uint32, req *request, earlier []plan) BookedLease {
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

// bookedFor is bookedIn, or else the booked tokens that can pay for seats of the pool.
func (b *Book) bookedFor(pool uint32, req *request, earlier []plan) BookedLease {
	if req.Booking == "" {
		return BookedLease{}
	}
	line := b.bookedIn(pool, req, earlier)
	if p := b.pools.At(pool); line.Seats == 0 && p.Draw.Of != "" && !p.Draw.Suite && !b.legacy() {
		for _, payer := range b.payers(p) {
			if line = b.bookedIn(payer, req, earlier); line.Seats > 0 {
				break
			}
		}
	}
	return line
}

// bookedFirst puts the pools for which the checkout's booking has seats before others.
func (b *Book) bookedFirst(pools []uint32, req *request) []uint32 {
	slices.SortStableFunc(pools, func(x, y uint32) int {
		return int(min(1, b.bookedFor(y, req, nil).Seats)) - int(min(1, b.bookedFor(x, req, nil).Seats))
	})
	return pools
}

// planBooked sets p.booked to what the seats that a plan reuses already have of a booking. It returns how
// much more the plan may take from that line, and whether the line is of tokens.
func (b *Book) planBooked(p *plan, offered BookedLease) (left int, tokens bool) {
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

// takeBooked takes as much of a usage as possible from the plan's booking, and returns how many of its
// new seats that covers. Seats that replace a lingering lease come from the booking too.
func (p *plan) takeBooked(left int, u usage) int {
	have := int(p.booked.Seats)
	if p.taken = min(left, u.seats); p.group == 0 {
		p.taken = min(left, max(0, u.seats+u.reused-have))
	}
	p.booked.Seats = uint32(min(have+p.taken, u.seats+u.reused))
	return min(p.taken, u.seats)
}

// paysInTokens reports whether a line has booked the tokens that a pool's seats cost, not the seats.
func (b *Book) paysInTokens(line *BookedLine, pool uint32) bool {
	return line.Item.Feature != b.pools.At(pool).Feature
}

// bookedPayerOf is the pool in which a plan's booking keeps its tokens, or 0.
func (b *Book) bookedPayerOf(p *plan) uint32 {
	switch line := b.bookedLine(p.booked); {
	case line == nil:
	case b.paysInTokens(line, p.pool):
		return line.Pool
	case line.Payer != 0 && b.state[line.Payer].valid:
		return line.Payer
	}
	return 0
}

// bookedLine returns the line that x refers to, or nil if its booking has ended.
func (b *Book) bookedLine(x BookedLease) *BookedLine {
	if r := b.bookingAt(x.Booking); r != nil && r.Number == x.Number {
		return &r.Lines[x.Line]
	}
	return nil
}

// bookedLease is what a lease has of a booking, even one that has ended.
func (b *Book) bookedLease(slot uint32) BookedLease {
	if x := b.bookedLeases.At(slot); x != nil {
		return *x
	}
	return BookedLease{}
}

// bookedOfCharge is what the leases of a charge have of a booking together.
func (b *Book) bookedOfCharge(charge uint32) (largest BookedLease) {
	for _, slot := range b.members(charge) {
		if x := b.bookedLease(slot); x.Seats > largest.Seats {
			largest = x
		}
	}
	return largest
}

// useBooked records that a lease, which is about to join a charge, has seats of a booking.
func (b *Book) useBooked(lease, charge uint32, x BookedLease) {
	*b.bookedLeases.Edit(b.gen, lease) = x
	b.moveBooked(x, max(0, int(x.Seats)-int(b.bookedOfCharge(charge).Seats)))
}

// returnBooked gives a booking the seats that a lease has freed by leaving its charge.
func (b *Book) returnBooked(lease, charge uint32) {
	x := b.bookedLease(lease)
	if x.Number == 0 {
		return
	}
	*b.bookedLeases.Edit(b.gen, lease) = BookedLease{}
	b.moveBooked(x, -max(0, int(x.Seats)-int(b.bookedOfCharge(charge).Seats)))
	if line := b.bookedLine(x); line != nil && !b.legacy() { // the line may have moved to other pools
		b.markForService(line.Pool)
	}
}

func (b *Book) moveBooked(x BookedLease, n int) {
	r := b.bookingAt(x.Booking)
	if r == nil || r.Number != x.Number {
		return
	}
	own := *r
	own.Lines = slices.Clone(r.Lines) // replaced, never written into
	l := &own.Lines[x.Line]
	b.postBookedLine(r, l, -1)
	l.Used += n
	b.postBookedLine(r, l, 1)
	*b.bookings.Edit(b.gen, x.Booking) = &own
}

// bookedPart is what a lease has of a booking that has not ended.
func (b *Book) bookedPart(lease uint32) BookedLease {
	if x := b.bookedLease(lease); b.bookedLine(x) != nil {
		return x
	}
	return BookedLease{}
}

// LeasesToTakeBack lists the leases on the seats of a booking that wait for their holder's heartbeat
// and that the policy lets be killed. When the job is over, they are those of killed programs.
func (b *Book) LeasesToTakeBack(tenant, booking string) (refs []Ref) {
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
