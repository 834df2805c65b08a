package lease

import "fmt"

func (ld *Ledger) reindexBookings() {
	ld.booking = newBookingIndex()
	ld.bookings.All(func(i bookingSlot, r **BookingRecord) bool {
		if *r != nil {
			ld.booking.slots.MarkTaken(i)
			ld.indexBooking(i)
		}
		return true
	})
}

// Bookings calls yield for each booking in slot order.
func (f *View) Bookings(yield func(slot uint32, r *BookingRecord) bool) {
	f.t.eachBooking(untyped[bookingSlot](yield))
}

func (t *tables) eachBooking(yield func(slot bookingSlot, r *BookingRecord) bool) {
	t.bookings.All(func(i bookingSlot, p **BookingRecord) bool { return *p == nil || yield(i, *p) })
}

// BookedLeases calls yield for each lease that has seats of a booking, in slot order.
func (f *View) BookedLeases(yield func(slot uint32, r BookedLease) bool) {
	f.t.eachBookedLease(untyped[leaseSlot](yield))
}

func (t *tables) eachBookedLease(yield func(slot leaseSlot, r BookedLease) bool) {
	t.bookedLeases.All(func(i leaseSlot, x *BookedLease) bool { return x.Number == 0 || yield(i, *x) })
}

// Booking adds a booking at the given slot.
func (l *Loader) Booking(row uint32, r BookingRecord) {
	slot := bookingSlot(row)
	l.fresh("booking", row, r.Number != 0, l.ledger.bookingAt(slot) == nil)
	*l.ledger.bookings.Edit(l.ledger.gen, slot) = &r
}

// BookedLease records which booked seats the lease at the given slot uses.
func (l *Loader) BookedLease(slot uint32, r BookedLease) {
	to := l.ledger.bookedLeases.Edit(l.ledger.gen, leaseSlot(slot))
	l.fresh("booked lease", slot, r.Number != 0, to.Number == 0)
	*to = r
}

func (l *Loader) checkBookings() {
	ld := l.ledger
	names := map[bookingKey]bool{}
	ld.eachBooking(func(i bookingSlot, r *BookingRecord) bool {
		k := bookingKey{r.Tenant, r.ID}
		if names[k] || r.ID == "" || r.Number > ld.Bookings || len(r.Lines) < 1 || len(r.Lines) > MaxItems || r.Until < 0 {
			l.fail("booking %d is in an invalid state", i)
		}
		names[k] = true
		for _, x := range r.Lines {
			if p := ld.pools.At(x.pool()); p == nil || p.Feature == "" || checkItem(x.Item) != nil || x.Used < 0 || x.Used > x.Item.Count {
				l.fail("booking %d has an invalid item", i)
			} else if payer := ld.pools.At(x.payer()); x.payer() != 0 && (p.Draw.Of == "" || p.Draw.Suite || payer == nil || !p.paidBy(payer)) {
				l.fail("booking %d takes its license tokens from the wrong pool", i)
			}
		}
		return l.err == nil
	})
	ld.eachBookedLease(func(i leaseSlot, x BookedLease) bool {
		r := ld.bookingAt(x.booking())
		if r != nil && r.Number == x.Number && int(x.Line) >= len(r.Lines) {
			l.fail("lease slot %d refers to an item that its booking does not have", i)
		}
		return l.err == nil
	})
}

func (ld *Ledger) checkBookings() (err error) {
	used := map[uint64]map[uint32]int{}
	ld.bookedLeases.All(func(i leaseSlot, x *BookedLease) bool {
		if x.Number == 0 {
			return true
		}
		if l := ld.leases.At(i); l == nil || l.free() || x.Seats < 1 || int(x.Seats) > max(int(l.Count), ld.costOf(i)) {
			err = fmt.Errorf("slot %d has booked seats and no lease", i)
			return false
		}
		if used[x.Number] == nil {
			used[x.Number] = map[uint32]int{}
		}
		if charge := ld.leases.At(i).Charge; ld.members(charge)[0] == i {
			used[x.Number][x.Line] += int(ld.bookedOfCharge(charge).Seats)
		}
		return true
	})
	kept, n := map[poolSlot]int{}, 0
	ld.bookings.All(func(i bookingSlot, r **BookingRecord) bool {
		if *r == nil || err != nil {
			return err == nil
		}
		n++
		x := *r
		if ld.booking.byID[bookingKey{x.Tenant, x.ID}] != i || x.Number > ld.Bookings || !ld.booking.due.Has(i) {
			err = fmt.Errorf("booking %s cannot be found", x.ID)
		}
		for k, l := range x.Lines {
			kept[l.pool()] += l.Item.Count - l.Used
			if l.payer() != 0 {
				kept[l.payer()] += ld.pools.At(l.pool()).Draw.cost(l.Item.Count - l.Used)
			}
			if l.Used < 0 || l.Used > l.Item.Count || l.Used != used[x.Number][uint32(k)] {
				err = fmt.Errorf("booking %s: an item counts %d of %d seats as used, but its leases use %d", x.ID, l.Used, l.Item.Count, used[x.Number][uint32(k)])
			}
		}
		return err == nil
	})
	for pool, seats := range ld.booking.kept {
		if err == nil && seats != kept[pool] {
			err = fmt.Errorf("pool %d: counts of booked seats differ: %d in bookings, %d in the counter", pool, kept[pool], seats)
		}
	}
	if err == nil && n != len(ld.booking.byID) {
		err = fmt.Errorf("booking counts differ: %d in the table, %d in the index", n, len(ld.booking.byID))
	}
	return err
}
