package lease

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// pinnedSeats counts the seats of a pool that cannot be freed before a known time, such as borrowed and lingering
// seats. The counts include license tokens and suite seats that pay for borrowed or lingering leases.
type pinnedSeats struct {
	// borrowedUntil counts borrowed seats by the expiry date in their borrow tokens. The other two counters use the
	// cluster time at which the seats become free.
	borrowedUntil table.Sums[int64]
	borrowed, all table.Sums[int64]
	groups        map[seatGroup]bool
	// borrowedCharges counts the borrowed seats, without license tokens or suite seats that pay for other features.
	// Only log versions 1 to 4 use this count.
	borrowedCharges int
}

// pinIndex counts the seats of pinned leases.
type pinIndex struct {
	byPool map[poolSlot]*pinnedSeats // only for pools that have such seats
	offers int                       // leases that were granted from the queue but not yet accepted
}

// empty reports whether no seat of any pool stays in use until a fixed time.
func (x *pinIndex) empty() bool { return len(x.byPool) == 0 }

// has reports whether some seats of a pool stay in use until a fixed time.
func (x *pinIndex) has(pool poolSlot) bool { return x.byPool[pool] != nil }

// offerCount returns the number of leases that were granted from the queue but not yet accepted.
func (x *pinIndex) offerCount() int { return x.offers }

// seatsPast returns how many seats of a pool cannot become free by a deadline.
func (x *pinIndex) seatsPast(pool poolSlot, by deadline) int {
	switch p := x.byPool[pool]; {
	case p == nil || by.at == 0:
		return 0
	case by.rolling:
		return p.borrowed.After(int64(by.at))
	default:
		return p.all.After(int64(by.at))
	}
}

// groupsIn yields the charges and draws that have pinned seats of a pool, in no particular order. The pool must have some.
func (x *pinIndex) groupsIn(pool poolSlot) iter.Seq[seatGroup] {
	return maps.Keys(x.byPool[pool].groups)
}

// pinEnd is a filter for leases that end at a fixed time. The function returns a lease's end time and whether to count
// the lease.
type pinEnd func(p *Pin) (end int64, counted bool)

func borrowedUntil(p *Pin) (int64, bool) { return int64(p.Until), p.Kind == PinBorrowed }

// A direct checkout on a third-party server counts like a borrowed seat that is never returned.
func borrowedEnd(p *Pin) (int64, bool) {
	return int64(p.End), p.Kind == PinBorrowed || p.Kind == PinExternal
}

func fixedEnd(p *Pin) (int64, bool) {
	return int64(p.End), p.Kind != PinOffered && p.Kind != PinExternalJob
}

// pinnedStep is a number of seats that stay in use until a fixed time.
type pinnedStep struct {
	end   int64
	seats int
}

// pinnedSteps lists the fixed times at which a group's seats become free, latest first, with the number of seats for
// each time. A seat that several leases share counts once.
func (ld *Ledger) pinnedSteps(g seatGroup, endOf pinEnd) (steps []pinnedStep) {
	if g == 0 {
		return nil
	}
	charges := []chargeSlot{g.charge()}
	if g.draw() != 0 {
		charges = ld.draws.At(g.draw()).Charges
	}
	for _, charge := range charges {
		for _, slot := range ld.members(charge) {
			p := ld.pinAt(slot)
			if p == nil {
				continue
			}
			if end, counted := endOf(p); counted {
				seats := int(ld.leases.At(slot).Count)
				if g.draw() != 0 {
					seats = ld.costOf(slot)
				}
				steps = append(steps, pinnedStep{end, seats})
			}
		}
	}
	slices.SortFunc(steps, func(x, y pinnedStep) int { return cmp.Compare(y.end, x.end) })
	covered := 0
	for i := range steps {
		steps[i].seats = max(0, steps[i].seats-covered)
		covered += steps[i].seats
	}
	return slices.DeleteFunc(steps, func(step pinnedStep) bool { return step.seats == 0 })
}

func seatsAfter(steps []pinnedStep, t int64) (seats int) {
	for _, step := range steps {
		if step.end > t {
			seats += step.seats
		}
	}
	return seats
}

// postPins adds the seats of a group that stay in use until a fixed time to the counters (sign 1), or subtracts them
// (sign -1). The license tokens or suite seats that pay for the group are counted too. Only setPin needs to call
// postPins, because a lease never has a fixed end time when it joins or leaves a group.
func (ld *Ledger) postPins(charge chargeSlot, sign int) {
	ld.postPinsOf(ld.charges.At(charge).Pool, seatGroup(charge), sign)
	if draw := ld.drawOf(charge); draw != 0 {
		ld.postPinsOf(ld.draws.At(draw).Pool, groupOfDraw(draw), sign)
	}
}

func (ld *Ledger) postPinsOf(pool poolSlot, g seatGroup, sign int) {
	all := ld.pinnedSteps(g, fixedEnd)
	if len(all) == 0 {
		return
	}
	p := ld.pinned.byPool[pool]
	if p == nil {
		p = &pinnedSeats{groups: map[seatGroup]bool{}}
		ld.pinned.byPool[pool] = p
	}
	for _, step := range all {
		p.all.Add(step.end, sign*step.seats)
	}
	for _, step := range ld.pinnedSteps(g, borrowedUntil) {
		p.borrowedUntil.Add(step.end, sign*step.seats)
	}
	for _, step := range ld.pinnedSteps(g, borrowedEnd) {
		if p.borrowed.Add(step.end, sign*step.seats); g.draw() == 0 {
			p.borrowedCharges += sign * step.seats
		}
	}
	if sign > 0 {
		p.groups[g] = true
	} else if delete(p.groups, g); len(p.groups) == 0 {
		delete(ld.pinned.byPool, pool)
	}
}

// borrowedAt returns how many seats of a pool are still borrowed on a date.
func (x *pinIndex) borrowedAt(pool poolSlot, date Date) int {
	if p := x.byPool[pool]; p != nil {
		return p.borrowedUntil.After(int64(date))
	}
	return 0
}

// indexPins rebuilds the counters of seats that stay in use until a fixed time.
func (ld *Ledger) indexPins() {
	ld.pinned = pinIndex{byPool: map[poolSlot]*pinnedSeats{}}
	ld.pins.All(func(slot leaseSlot, pin **Pin) bool {
		if *pin == nil {
			return true
		}
		if (*pin).Kind == PinOffered {
			ld.pinned.offers++
		}
		post := func(pool poolSlot, g seatGroup) {
			if p := ld.pinned.byPool[pool]; p == nil || !p.groups[g] {
				ld.postPinsOf(pool, g, 1)
			}
		}
		charge := ld.leases.At(slot).Charge
		post(ld.poolAt(slot), seatGroup(charge))
		if draw := ld.drawOf(charge); draw != 0 {
			post(ld.draws.At(draw).Pool, groupOfDraw(draw))
		}
		return true
	})
}

// checkPinned verifies the counters of pinned seats and the index of lingering leases, by rebuilding them.
func (ld *Ledger) checkPinned() error {
	fresh := *ld
	fresh.indexPins()
	same := func(x, y *pinnedSeats) bool {
		sameSums := x.all.Equal(&y.all) && x.borrowed.Equal(&y.borrowed) && x.borrowedUntil.Equal(&y.borrowedUntil)
		return sameSums && x.borrowedCharges == y.borrowedCharges && maps.Equal(x.groups, y.groups)
	}
	if !maps.EqualFunc(ld.pinned.byPool, fresh.pinned.byPool, same) {
		return errors.New("the counters of borrowed and lingering seats do not match the leases")
	}
	fresh.reindexLingering()
	if !maps.EqualFunc(ld.lingering, fresh.lingering, slices.Equal) {
		return fmt.Errorf("the index of lingering leases is wrong (principals: %d expected, %d indexed)", len(fresh.lingering), len(ld.lingering))
	}
	return nil
}
