package lease

import "fmt"

// checkDraws verifies that every seat with a cost is paid for, and that a suite seat covers only one
// holder.
func (ld *Ledger) checkDraws() (err error) {
	paid := 0
	ld.eachDraw(func(i drawSlot, d *drawRow) bool {
		p := ld.pools.At(d.Pool)
		if p == nil || p.Feature == "" || len(d.Charges) == 0 {
			err = fmt.Errorf("record %d of spent license tokens names no pool or pays for no seat", i)
			return false
		}
		var key holderKey
		for n, g := range d.Charges {
			paid++
			of := ld.pools.At(ld.charges.At(g).Pool)
			if ld.drawOf(g) != i || !of.paidBy(p) || !p.Suite && n > 0 {
				err = fmt.Errorf("license token allocation %d cannot pay for seat allocation %d", i, g)
				return false
			}
			for _, m := range ld.members(g) {
				session := ld.leases.At(m).Session
				k := ld.holderKeyOf(d.Pool, session, ld.principalOf(session))
				if p.Suite && key != (holderKey{}) && k != key {
					err = fmt.Errorf("suite %s: one seat covers different holders", p.Feature)
				}
				key = k
			}
		}
		if p.Suite && !ld.drawIndexed(key, i) {
			err = fmt.Errorf("record %d of spent license tokens is missing from the index", i)
		}
		if need := ld.drawNeed(d); need != len(d.Seats) {
			err = fmt.Errorf("feature %s: a license token allocation has a size of %d, but needs %d", p.Feature, len(d.Seats), need)
		}
		for _, n := range d.Seats {
			if seat := p.Seats.At(n); seat == nil || seat.group() != groupOfDraw(i) {
				err = fmt.Errorf("feature %s: seat %d does not point to the license token allocation that holds it", p.Feature, n)
			}
		}
		return err == nil
	})
	if err != nil {
		return err
	}
	ld.eachCharge(func(i chargeSlot, g *chargeRow) bool {
		if ld.pools.At(g.Pool).Draw.Of != "" {
			paid--
			if ld.drawOf(i) == 0 {
				err = fmt.Errorf("seat allocation %d is not paid for", i)
			}
		}
		return err == nil
	})
	if err == nil && (paid != 0 || len(ld.drawIndex.ofCharge) != 0 && ld.drawIndex.slots.Unused()) {
		err = fmt.Errorf("the number of seat allocations that license token allocations pay for is off by %d", paid)
	}
	return err
}

// Draws calls yield for each payment of license tokens or suite seats, in slot order.
func (f *View) Draws(yield func(slot uint32, d *DrawRecord) bool) {
	var x DrawRecord
	f.t.eachDraw(func(slot drawSlot, d *drawRow) bool {
		x = DrawRecord{Pool: uint32(d.Pool), Seats: d.Seats, Charges: convertSlots[uint32](d.Charges)}
		return yield(uint32(slot), &x)
	})
}

// Draw adds a payment of license tokens or suite seats at the given slot. The pools, groups and leases that it refers
// to may be added in any order.
func (l *Loader) Draw(slot uint32, d DrawRecord) {
	to := l.ledger.draws.Edit(l.ledger.gen, drawSlot(slot))
	l.fresh("license token allocation", slot, d.Pool != 0, to.Pool == 0)
	if len(d.Charges) > MaxLeasesPerSession*maxMembers || len(d.Seats) > MaxSeatNumber {
		l.fail("license token allocation %d is too large (seat allocations: %d, tokens: %d)", slot, len(d.Charges), len(d.Seats))
		return
	}
	*to = drawRow{Pool: poolSlot(d.Pool), Seats: d.Seats, Charges: convertSlots[chargeSlot](d.Charges)}
}

// checkDraws verifies that every DrawRecord refers only to pools and groups of seats that exist.
func (l *Loader) checkDraws() {
	seen := map[chargeSlot]bool{}
	l.ledger.eachDraw(func(i drawSlot, d *drawRow) bool {
		if p := l.ledger.pools.At(d.Pool); p == nil || p.Feature == "" || len(d.Charges) == 0 {
			l.fail("record %d of spent license tokens names no pool or pays for no seat", i)
			return false
		}
		for _, g := range d.Charges {
			if x := l.ledger.charges.At(g); x == nil || x.Pool == 0 || seen[g] || l.ledger.pools.At(x.Pool).Draw.Of == "" {
				l.fail("license token allocation %d pays for seat allocation %d, which does not exist, costs nothing or is already paid for", i, g)
			}
			seen[g] = true
		}
		return l.err == nil
	})
}

// possible reports whether a valid license could specify this cost.
func (d *Draw) possible() bool {
	if d.Of == "" {
		return *d == Draw{}
	}
	return d.Cost >= 1 && d.Cost <= MaxCost && d.Per >= 1 && d.Per <= MaxCount
}
