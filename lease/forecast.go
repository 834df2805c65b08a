package lease

import (
	"slices"
	"time"
)

// These read-only queries let the API tell a caller how long seats will stay in use.

// LingerAfterKill returns how long the license would keep the seats of a lease in use if an operator killed it
// now. It returns 0 for a borrowed lease, which stays in use until its borrow period ends.
func (ld *Ledger) LingerAfterKill(id ID) time.Duration {
	slot := ld.findLease(id)
	if slot == 0 || !ld.applies(licenseTermsBindEveryEnd) {
		return 0
	}
	if pin := ld.pinAt(slot); pin != nil && pin.Kind == PinBorrowed {
		return 0
	}
	return max(0, ld.pinAfter(slot, killed, matched{}).End.Sub(ld.Now()))
}

// BookingWait returns how long a checkout would have to wait for the existing leases on its booked seats to expire. The
// result assumes that none of the leases is renewed. BookingWait returns 0 if the booking could not serve the checkout
// even after those leases expire.
func (ld *Ledger) BookingWait(c Checkout) time.Duration {
	if c.Booking == "" || !ld.applies(jobsWaitInsideBookings) {
		return 0
	}
	if c.Session.ID = (SessionID{1}); normalize(&c) != nil {
		return 0
	}
	req := ld.newRequest(&c, 0)
	booking, _ := ld.bookingOf(&req)
	if booking == 0 || slices.ContainsFunc(c.Items, func(it Item) bool { return !ld.bookingCovers(ld.bookingAt(booking), it) }) {
		return 0
	}
	end := ld.Now()
	ld.bookedLeases.All(func(slot leaseSlot, _ *BookedLease) bool {
		if x := ld.bookedPart(slot); x.booking() == booking {
			end = max(end, ld.leaseDue(slot))
		}
		return true
	})
	return end.Sub(ld.Now())
}

// bookingCovers reports whether a booking is large enough for an item, either in seats or in the license tokens
// that pay for them.
func (ld *Ledger) bookingCovers(r *BookingRecord, it Item) bool {
	pools, _ := ld.fittingPools(r.Tenant, it)
	for _, l := range r.Lines {
		for _, i := range pools {
			p := ld.pools.At(i)
			if l.pool() == i && l.Item.Count >= it.Count ||
				p.Draw.Of != "" && !p.Draw.Suite && slices.Contains(ld.payers(p), l.pool()) && l.Item.Count >= p.Draw.cost(it.Count) {
				return true
			}
		}
	}
	return false
}
