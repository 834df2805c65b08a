package lease

import (
	"slices"
	"time"
)

// These read-only queries let the API tell a caller how long seats will stay in use.

// LingerAfterKill returns how long the license would keep the seats of a lease in use if an operator killed it
// now. It returns 0 for a borrowed lease, which stays in use until its borrow period ends.
func (b *Ledger) LingerAfterKill(id ID) time.Duration {
	slot := b.findLease(id)
	if slot == 0 || b.legacy() {
		return 0
	}
	if pin := b.pinAt(slot); pin != nil && pin.Kind == PinBorrowed {
		return 0
	}
	return max(0, b.pinAfter(slot, killed, matched{}).End.Sub(b.Now()))
}

// BookingWait returns how long a checkout would have to wait for the existing leases on its booked seats to expire. The
// result assumes that none of the leases is renewed. BookingWait returns 0 if the booking could not serve the checkout
// even after those leases expire.
func (b *Ledger) BookingWait(c Checkout) time.Duration {
	if c.Booking == "" || b.legacy() {
		return 0
	}
	if c.Session.ID = (SessionID{1}); normalize(&c) != nil {
		return 0
	}
	req := b.newRequest(&c, 0)
	booking, _ := b.bookingOf(&req)
	if booking == 0 || slices.ContainsFunc(c.Items, func(it Item) bool { return !b.bookingCovers(b.bookingAt(booking), it) }) {
		return 0
	}
	end := b.Now()
	b.bookedLeases.All(func(slot uint32, _ *BookedLease) bool {
		if x := b.bookedPart(slot); x.Booking == booking {
			end = max(end, b.leaseDue(slot))
		}
		return true
	})
	return end.Sub(b.Now())
}

// bookingCovers reports whether a booking is large enough for an item, either in seats or in the license tokens
// that pay for them.
func (b *Ledger) bookingCovers(r *BookingRecord, it Item) bool {
	pools, _ := b.fittingPools(r.Tenant, it)
	for _, l := range r.Lines {
		for _, i := range pools {
			p := b.pools.At(i)
			if l.Pool == i && l.Item.Count >= it.Count ||
				p.Draw.Of != "" && !p.Draw.Suite && slices.Contains(b.payers(p), l.Pool) && l.Item.Count >= p.Draw.cost(it.Count) {
				return true
			}
		}
	}
	return false
}
