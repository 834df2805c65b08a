package lease

import (
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// bookingIndex holds the data that is derived from the bookings.
type bookingIndex struct {
	slots table.Numbers[bookingSlot]
	byID  map[bookingKey]bookingSlot
	due   table.Due[bookingSlot, Time]
	kept  map[poolSlot]int // by pool: booked seats that are not checked out
	// ofTenant holds the slots of each tenant's bookings.
	ofTenant slotsByTenant[bookingSlot]
	// leases holds the leases that have seats of each booking, by the booking's number. The booking may have ended.
	leases map[uint64]map[leaseSlot]bool
	// digest is the sum of the hashes of all entries in all bookings.
	digest uint64
}

// find returns the slot of a booking, or 0. The booking may have expired.
func (x *bookingIndex) find(k bookingKey) bookingSlot { return x.byID[k] }

// all yields the bookings of a tenant in no particular order.
func (x *bookingIndex) all(tenant string) iter.Seq[bookingSlot] { return maps.Keys(x.ofTenant[tenant]) }

// keepsSeats reports whether any pool has booked seats that are not checked out.
func (x *bookingIndex) keepsSeats() bool { return len(x.kept) > 0 }

// byDeadline returns the index of the times at which bookings expire.
func (x *bookingIndex) byDeadline() *table.Due[bookingSlot, Time] { return &x.due }

// booked returns how many seats of a pool are booked but not checked out.
func (x *bookingIndex) booked(pool poolSlot) int {
	return x.kept[pool]
}

// leasesOf returns the leases that have seats of the booking with a given number, in slot order.
func (x *bookingIndex) leasesOf(number uint64) []leaseSlot {
	return slices.Sorted(maps.Keys(x.leases[number]))
}

func (x *bookingIndex) addLease(number uint64, slot leaseSlot) {
	if x.leases[number] == nil {
		x.leases[number] = map[leaseSlot]bool{}
	}
	x.leases[number][slot] = true
}

func (x *bookingIndex) removeLease(number uint64, slot leaseSlot) {
	delete(x.leases[number], slot)
	if len(x.leases[number]) == 0 {
		delete(x.leases, number)
	}
}

func newBookingIndex() bookingIndex {
	return bookingIndex{
		byID: map[bookingKey]bookingSlot{}, kept: map[poolSlot]int{}, ofTenant: slotsByTenant[bookingSlot]{},
		leases: map[uint64]map[leaseSlot]bool{},
	}
}

// bookingKey identifies a booking.
type bookingKey struct{ tenant, id string }

// storeBooking puts a booking in a free slot and counts its seats as booked.
func (ld *Ledger) storeBooking(r *BookingRecord) bookingSlot {
	slot := ld.booking.slots.Take()
	*ld.bookings.Edit(ld.gen, slot) = r
	ld.indexBooking(slot)
	return slot
}

// indexBooking adds a booking to the indexes and counts its seats as booked.
func (ld *Ledger) indexBooking(slot bookingSlot) {
	x := ld.bookingAt(slot)
	ld.booking.byID[bookingKey{x.Tenant, x.ID}] = slot
	ld.booking.due.Push(slot, x.Until)
	ld.booking.ofTenant.add(x.Tenant, slot)
	for k := range x.Lines {
		ld.postBookedLine(x, &x.Lines[k], 1)
	}
}

// postBookedLine adds the unused seats of one item of a booking to the counters (sign 1), or subtracts them (sign -1).
func (ld *Ledger) postBookedLine(r *BookingRecord, l *BookedLine, sign int) {
	for _, pool := range [...]poolSlot{l.pool(), l.payer()} {
		if pool == 0 {
			continue
		}
		ld.booking.kept[pool] += sign * ld.seatsKeptBy(l, pool)
		if ld.booking.kept[pool] == 0 {
			delete(ld.booking.kept, pool)
		}
	}
	ld.booking.digest += uint64(sign) * l.digest(r.Number)
	ld.postBooker(r, l, sign)
	ld.postMirrored(l.pool(), r.booker(), sign*(l.Item.Count-l.Used))
}

func (ld *Ledger) reindexBookings() {
	ld.booking = newBookingIndex()
	ld.bookings.All(func(i bookingSlot, r **BookingRecord) bool {
		if *r != nil {
			ld.booking.slots.MarkTaken(i)
			ld.indexBooking(i)
		}
		return true
	})
	for slot, x := range ld.eachBookedLease {
		ld.booking.addLease(x.Number, slot)
	}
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
		if !ld.booking.leases[x.Number][i] {
			err = fmt.Errorf("slot %d is missing from the leases of its booking", i)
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
	kept := map[poolSlot]int{}
	n := 0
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
