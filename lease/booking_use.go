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

// ownBooked is what the booking that a checkout names keeps in a pool for it.
func (b *Book) ownBooked(pool uint32, req *request) (x BookedLease) {
	slot, _ := b.bookingOf(req)
	if slot == 0 {
		return x
	}
	r := b.bookingAt(slot)
	for n, l := range r.Lines {
		if l.Pool == pool && l.Used < l.Item.Count {
			return BookedLease{Booking: slot, Number: r.Number, Line: uint32(n), Seats: uint32(l.Item.Count - l.Used)}
		}
	}
	return x
}

// bookedFirst puts the pools in which the checkout's booking keeps seats before others.
func (b *Book) bookedFirst(pools []uint32, req *request) []uint32 {
	slices.SortStableFunc(pools, func(x, y uint32) int {
		return int(min(1, b.ownBooked(y, req).Seats)) - int(min(1, b.ownBooked(x, req).Seats))
	})
	return pools
}

// useBooked records that a new lease has seats of a booking.
func (b *Book) useBooked(lease uint32, x BookedLease) {
	*b.bookedLeases.Edit(b.gen, lease) = x
	b.moveBooked(x, int(x.Seats))
}

// returnBooked gives the booking back what a lease had of it, if it is not over.
func (b *Book) returnBooked(lease uint32) {
	p := b.bookedLeases.At(lease)
	if p == nil || p.Number == 0 {
		return
	}
	x := *p
	*b.bookedLeases.Edit(b.gen, lease) = BookedLease{}
	b.moveBooked(x, -int(x.Seats))
}

func (b *Book) moveBooked(x BookedLease, n int) {
	r := b.bookingAt(x.Booking)
	if r == nil || r.Number != x.Number {
		return
	}
	own := *r
	own.Lines = slices.Clone(r.Lines) // replaced, never written into
	l := &own.Lines[x.Line]
	b.countBookedItem(l, -1)
	l.Used += n
	b.countBookedItem(l, 1)
	*b.bookings.Edit(b.gen, x.Booking) = &own
}

// bookedPart is what a lease has of a booking that is still there; zero: nothing.
func (b *Book) bookedPart(lease uint32) BookedLease {
	if x := b.bookedLeases.At(lease); x != nil && x.Number != 0 {
		if r := b.bookingAt(x.Booking); r != nil && r.Number == x.Number {
			return *x
		}
	}
	return BookedLease{}
}

// planBookedLingering chooses anew which of the principal's lingering leases a plan takes up. The
// seats of a booked one return to its booking, so only that job may have it, and it comes first.
func (b *Book) planBookedLingering(p *plan, req *request) {
	own, _ := b.bookingOf(req)
	p.lingers = 0
	for _, slot := range b.compiled.lingering[lingerKey{p.pool, req.who.Principal}] {
		switch x := b.bookedPart(slot); x.Booking {
		case 0:
			p.lingers = cmp.Or(p.lingers, slot)
		case own:
			x.Seats = min(x.Seats+p.booked.Seats, uint32(p.item.Count))
			p.lingers, p.booked = slot, x
			return
		}
	}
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
