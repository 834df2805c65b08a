package lease

import (
	"cmp"
	"maps"
	"slices"
)

func (b *Ledger) rebook() {
	if b.legacy() {
		b.rebookV4()
		return
	}
	for _, tenant := range slices.Sorted(maps.Keys(b.booking.ofTenant)) {
		b.rebookTenant(tenant)
	}
}

// rebookTenant moves a tenant's bookings out of pools that no longer have enough seats. The move is needed because a
// new license may provide the same feature in a different pool. A running job keeps its leases in the old pool. When
// those leases end, the booking gets the same number of seats in the new pool.
func (b *Ledger) rebookTenant(tenant string) {
	for _, slot := range b.bookingsOf(tenant) {
		for k, line := range b.bookingAt(slot).Lines {
			if b.lostLicense(line) || b.overbooked(line.Pool) || b.overbooked(line.Payer) {
				b.moveLine(slot, k)
			}
		}
	}
}

func (b *Ledger) lostLicense(l BookedLine) bool {
	return !b.state[l.Pool].valid || l.Payer != 0 && !b.state[l.Payer].valid
}

func (b *Ledger) overbooked(pool uint32) bool { return pool != 0 && b.booked(pool) > b.freeSeats(pool) }

func (b *Ledger) moveLine(slot uint32, k int) {
	record := *b.bookingAt(slot)
	record.Lines = slices.Clone(record.Lines) // read-only copies of the ledger share the old slice
	line := &record.Lines[k]
	b.postBookedLine(&record, line, -1)
	b.markAfterReturn(line.Pool)
	b.markAfterReturn(line.Payer)
	line.Pool, line.Payer = b.poolForLine(&record, *line)
	b.postBookedLine(&record, line, 1)
	*b.bookings.Edit(b.gen, slot) = &record
}

// poolForLine chooses the pool for one item of a booking, and the pool of license tokens that pays for the item. The
// caller must first subtract the item's seats from the counters. If the item's license is gone and no pool has room,
// the item is still assigned to a pool. The booking then gets the next seats that become free in that pool.
func (b *Ledger) poolForLine(r *BookingRecord, line BookedLine) (pool, payer uint32) {
	pools, _ := b.bookable(r.Tenant, line.Item)
	// A new pool may be withholding seats because the job still has leases under the old license. Prefer that pool if
	// it has the same vendor, because its seats become free when the job's leases end.
	rank := func(i uint32) int {
		switch {
		case line.Item.Count > b.largestCheckout(i):
			return 3
		case b.pools.At(i).Vendor != b.pools.At(line.Pool).Vendor:
			return 2
		case line.Used > 0 && b.state[i].heldBack == 0:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(pools, func(x, y uint32) int { return cmp.Compare(rank(x), rank(y)) })
	req := b.newRequest(&Checkout{Tenant: r.Tenant, Principal: r.booker()}, 0)
	req.books, req.moves = &MakeBooking{}, true
	unused := line.Item
	unused.Count -= line.Used
	for _, i := range pools {
		if p := (plan{item: unused, pool: i}); b.planInPool(&p, &req, nil).Refusal == nil {
			return i, p.draw.pool
		}
	}
	if len(pools) == 0 || !b.lostLicense(line) {
		return line.Pool, line.Payer
	}
	if p := b.pools.At(pools[0]); p.Draw.Of != "" {
		payer = b.acceptedPayers(p, line.Item.Accept)[0]
	}
	return pools[0], payer
}
