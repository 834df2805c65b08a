package lease

import (
	"cmp"
	"maps"
	"slices"
)

func (ld *Ledger) rebook() {
	if !ld.applies(bookingsFollowLicenses) {
		ld.rebookV4()
		return
	}
	for _, tenant := range slices.Sorted(maps.Keys(ld.booking.ofTenant)) {
		ld.rebookTenant(tenant)
	}
}

// rebookTenant moves a tenant's bookings out of pools that no longer have enough seats. The move is needed because a
// new license may provide the same feature in a different pool. A running job keeps its leases in the old pool. When
// those leases end, the booking gets the same number of seats in the new pool.
func (ld *Ledger) rebookTenant(tenant string) {
	for _, slot := range ld.bookingsOf(tenant) {
		for k, line := range ld.bookingAt(slot).Lines {
			if ld.lostLicense(line) || ld.overbooked(line.pool()) || ld.overbooked(line.payer()) {
				ld.moveLine(slot, k)
			}
		}
	}
}

func (ld *Ledger) lostLicense(l BookedLine) bool {
	return !ld.poolIndex.valid(l.pool()) || l.payer() != 0 && !ld.poolIndex.valid(l.payer())
}

func (ld *Ledger) overbooked(pool poolSlot) bool {
	return pool != 0 && ld.booking.booked(pool) > ld.freeSeats(pool)
}

func (ld *Ledger) moveLine(slot bookingSlot, k int) {
	record := *ld.bookingAt(slot)
	record.Lines = slices.Clone(record.Lines) // read-only copies of the ledger share the old slice
	line := &record.Lines[k]
	ld.postBookedLine(&record, line, -1)
	ld.markAfterReturn(line.pool())
	ld.markAfterReturn(line.payer())
	line.moveTo(ld.poolForLine(&record, *line))
	ld.postBookedLine(&record, line, 1)
	*ld.bookings.Edit(ld.gen, slot) = &record
}

// poolForLine chooses the pool for one item of a booking, and the pool of license tokens that pays for the item. The
// caller must first subtract the item's seats from the counters. If the item's license is gone and no pool has room,
// the item is still assigned to a pool. The booking then gets the next seats that become free in that pool.
func (ld *Ledger) poolForLine(r *BookingRecord, line BookedLine) (pool, payer poolSlot) {
	pools, _ := ld.bookable(r.Tenant, line.Item)
	// A new pool may be withholding seats because the job still has leases under the old license. Prefer that pool if
	// it has the same vendor, because its seats become free when the job's leases end.
	rank := func(i poolSlot) int {
		switch {
		case line.Item.Count > ld.largestCheckout(i):
			return 3
		case ld.pools.At(i).Vendor != ld.pools.At(line.pool()).Vendor:
			return 2
		case line.Used > 0 && ld.poolIndex.heldBack(i) == 0:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(pools, func(x, y poolSlot) int { return cmp.Compare(rank(x), rank(y)) })
	req := ld.newRequest(&Checkout{Tenant: r.Tenant, Principal: r.booker()}, 0)
	req.books, req.moves = &MakeBooking{}, true
	unused := line.Item
	unused.Count -= line.Used
	for _, i := range pools {
		if p := (plan{item: unused, pool: i}); ld.planInPool(&p, &req, nil).Refusal == nil {
			return i, p.draw.pool
		}
	}
	if len(pools) == 0 || !ld.lostLicense(line) {
		return line.pool(), line.payer()
	}
	if p := ld.pools.At(pools[0]); p.Draw.Of != "" {
		payer = ld.acceptedPayers(p, line.Item.Accept)[0]
	}
	return pools[0], payer
}
