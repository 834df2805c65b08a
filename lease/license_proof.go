package lease

import (
	"cmp"
	"slices"
)

// Origin describes the license that provides a pool's seats. The seats of a pool are interchangeable, so if
// several licenses provide them, Origin names the one that expires last. Only Attributes depends on the seat.
// After the pool's last license is removed or superseded, only Variant is set.
type Origin struct {
	Licence string
	// Customer defaults to the license's tenant if the license names no customer.
	Customer string
	Variant  string
	// End is when the license line expires, not counting grace days. 0 means never.
	End        Date
	Attributes Attributes
}

// EndsBefore reports whether the Origin is empty or expires before a date, where 0 means never.
func (o *Origin) EndsBefore(date Date) bool {
	expiresEarlier := o.End != 0 && (date == 0 || date > o.End)
	return o.Licence == "" || expiresEarlier
}

// Include updates the Origin to the given license line if that line expires later than the current one. An empty Origin
// is always updated.
func (o *Origin) Include(x *License, line *Entitlement) {
	if o.EndsBefore(line.Expiry) {
		*o = Origin{
			Licence:    x.ID,
			Customer:   cmp.Or(x.Customer, x.Tenant),
			Variant:    line.Variant,
			End:        line.Expiry,
			Attributes: AttributesOf(line.Attributes),
		}
	}
}

// Source is an entitlement that currently provides seats to a pool. Installed licenses are immutable, so
// callers may keep a Source.
type Source struct {
	License *License
	Serial  string
}

// Backing describes the licenses that provide a lease's seats in one pool.
type Backing struct {
	Feature, Version string
	Sources          []Source
	// Seats lists the lease's current seat numbers. They differ from those in an earlier response if the lease has moved to
	// another pool. The field is not set for license tokens and suite seats.
	Seats []int
	// Highest is the highest seat number that the lease uses.
	Highest int
	// LeftOver is true if the lease's highest seat number exceeds the number of licensed seats. The lease was then
	// granted at a time when more seats were licensed. InUse is the number of seats in use in the pool. It omits the
	// excess seats, unless the lease is on one of them.
	LeftOver bool
	InUse    int
	// Borrowed is set only for a borrowed lease. The first entry is the number of seats of the pool that are borrowed
	// now. Each further entry is for a date in the borrow period when a license line expires.
	Borrowed []BorrowedSeats
	// Renewals lists the pools that continue this one, if its own licenses have expired, or have been removed or
	// reduced. Only their Feature, Version and Sources are set.
	Renewals []Backing
}

// BorrowedSeats is the number of seats of a pool that are still borrowed on a date.
type BorrowedSeats struct {
	At    Date
	Seats int
}

// Backings returns the licenses that provide a lease's seats. If the lease costs license tokens or suite seats, a
// second element describes their licenses. The result is nil if the lease has ended.
func (ld *Ledger) Backings(ref Ref) []Backing {
	slot := ld.findLease(ref.ID)
	if slot == 0 || ld.leases.At(slot).Token != ref.Token {
		return nil
	}
	l := ld.leases.At(slot)
	list := []Backing{ld.backing(ld.poolAt(slot), ld.seats(l.Charge)[:l.Count], ld.pinAt(slot))}
	list[0].Seats = ld.seatsOfLease(l)
	if draw := ld.drawOf(l.Charge); draw != 0 {
		d := ld.draws.At(draw)
		list = append(list, ld.backing(d.Pool, d.Seats, ld.pinAt(slot)))
	}
	return list
}

func (ld *Ledger) backing(pool poolSlot, seats []uint32, pin *Pin) Backing {
	p := ld.pools.At(pool)
	highest := int(slices.Max(seats))
	x := Backing{Feature: p.Feature, Version: p.Version, Sources: ld.poolIndex.sources(pool), Borrowed: ld.borrowedDuring(pool, pin),
		Highest: highest, LeftOver: highest > ld.poolIndex.highestSeat(pool), InUse: int(p.Charged)}
	if !ld.isExcess(ld.groupOn(pool, seats[0])) {
		x.InUse = max(ld.keptSeats(pool), len(seats))
	}
	if x.LeftOver && ld.hasHadOtherSigners(pool) {
		// A forged license may have granted the seat. As a renewal, the pool's licenses keep a program running that has
		// already verified the seat, but no program can start on it.
		x.Renewals = []Backing{{Feature: p.Feature, Version: p.Version, Sources: x.Sources}}
		x.Sources = nil
	}
	if x.LeftOver || ld.lapsed(pool) {
		for _, i := range ld.continuing(pool, ld.poolIndex.ofFeature(p.feature())) { // the server alone decides which products cover a seat
			x.Renewals = append(x.Renewals, Backing{Feature: p.Feature, Version: ld.pools.At(i).Version, Sources: ld.poolIndex.sources(i)})
		}
	}
	return x
}

// provable reports whether the proof for a new lease on seats that are in use would pass verification.
func (ld *Ledger) provable(pool poolSlot, g seatGroup) bool {
	highest := ld.poolIndex.highestSeat(pool)
	licensed := highest
	if ld.applies(coveredIdleSeatsAreReused) && ld.rankOf(g) == rankIdle { // license tokens and suite seats have their own proof
		licensed = ld.capacity(pool)
	}
	return int(slices.Max(ld.seatsAt(g))) <= highest || ld.keptSeats(pool) <= licensed && !ld.hasHadOtherSigners(pool)
}

func (ld *Ledger) borrowedDuring(pool poolSlot, pin *Pin) []BorrowedSeats {
	if pin == nil || pin.Kind != PinBorrowed {
		return nil
	}
	list := []BorrowedSeats{{ld.Calendar(), ld.pinned.borrowedAt(pool, ld.Calendar())}}
	for _, end := range ld.poolIndex.expiryDates(nil, pool) {
		if end > list[len(list)-1].At && end < pin.Until {
			list = append(list, BorrowedSeats{end, ld.pinned.borrowedAt(pool, end)})
		}
	}
	return list
}
