package lease

import (
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// Some features are paid for with license tokens, and the components of a suite are paid for with suite seats. The code
// calls this payment a draw. License tokens and suite seats count as in use like any other seats, so their pool does
// not need to know what they pay for.

// Draw is the price of a feature in license tokens or suite seats. The Of field names the token pool or suite, which
// must belong to the same tenant and vendor. Cost is the number of tokens or suite seats to pay, and Per is how many
// seats of the feature they buy.
//
// With license tokens (Suite is false), each checkout pays separately unless it shares a seat. For example, with Cost 5
// and Per 1, a checkout of two seats takes ten tokens. With a suite, the same suite seats pay for all components that
// one session or share group holds. The component that needs the most suite seats determines how many are taken.
type Draw struct {
	Of        string
	Cost, Per int
	Suite     bool
	// Version is the version of the suite. It is empty for license tokens, because tokens of any version can
	// pay.
	Version string
}

func (d *Draw) costText() string {
	if d.Suite {
		return "it needs a seat of the suite " + d.Of
	}
	return fmt.Sprintf("a seat costs %s from %s", Plural(d.Cost, "license token"), d.Of)
}

// cost returns how many license tokens or suite seats pay for n seats of the feature.
func (d *Draw) cost(n int) int { return (n*d.Cost + d.Per - 1) / d.Per }

// costsTokens reports whether a seat costs license tokens, as opposed to a suite seat or nothing.
func (d *Draw) costsTokens() bool { return d.Of != "" && !d.Suite }

// possible reports whether a valid license could specify this cost.
func (d *Draw) possible() bool {
	if d.Of == "" {
		return *d == Draw{}
	}
	return d.Cost >= 1 && d.Cost <= MaxCost && d.Per >= 1 && d.Per <= MaxCount
}

// Drawn describes the license tokens or suite seats that pay for a lease. If two leases have the same Drawn.ID, the
// same tokens or suite seats pay for both.
type Drawn struct {
	ID               uint32
	Feature, Version string
	Seats            int
}

// drawIndex holds the data that is derived from the draws.
type drawIndex struct {
	slots    table.Numbers[drawSlot]
	ofCharge map[chargeSlot]drawSlot // never iterated
}

// drawOf returns the draw that pays for a charge, or 0 if its seats cost nothing.
func (ld *Ledger) drawOf(charge chargeSlot) drawSlot { return ld.drawIndex.ofCharge[charge] }

// DrawRecord holds the license tokens or suite seats that pay for one or more charges.
type DrawRecord struct {
	Pool      uint32 // the paying pool; zero if the slot is free
	Seats     []uint32
	Charges   []uint32 // the charges that are paid for; only suite seats can pay for more than one group
	Excess    uint8    // see ChargeRecord.Excess
	Overdraft bool     // see ChargeRecord.Overdraft
}

// drawRow is the stored form of a DrawRecord.
type drawRow struct {
	Pool      poolSlot
	Seats     []uint32
	Charges   []chargeSlot
	excess    keepRank
	overdraft bool
}

// drawMark is set in SeatRecord.Group if the seat pays for another feature. When this bit is set, the other bits refer
// to a draw instead of a charge.
const drawMark = 1 << 31

// payers returns the pools of license tokens or suite seats that can pay for a seat of the given pool. The pools are
// listed in order of preference, and all have a valid license.
func (ld *Ledger) payers(p *PoolRecord) (pools []poolSlot) {
	for _, i := range ld.poolIndex.ofFeature(featureKey{p.Tenant, p.Draw.Of}) {
		if ld.poolIndex.valid(i) && p.paidBy(ld.pools.At(i)) {
			pools = append(pools, i)
		}
	}
	return pools
}

// seatsOfSuiteHolders returns how many seats of a suite's component the suite seats in use could have. That exceeds the
// component's total if the suite was reduced, and the excess seats must not keep the others from using a component.
func (ld *Ledger) seatsOfSuiteHolders(pool poolSlot) (seats int) {
	p := ld.pools.At(pool)
	if !p.Draw.Suite || !ld.poolIndex.valid(pool) || !ld.applies(seatsFollowTheirProduct) {
		return 0
	}
	for _, i := range ld.poolIndex.ofFeature(featureKey{p.Tenant, p.Draw.Of}) {
		if suite := ld.pools.At(i); ld.overUse(i) > 0 && p.paidBy(suite) {
			seats += int(suite.Charged) * p.Draw.Per
		}
	}
	return min(seats, MaxSeatNumber)
}

// paidBy reports whether the pool q can pay for seats of the pool p. A component can be paid for only by the suite that
// it belongs to. The pool keys of a suite and its component are equal, except for the fields that Entitlement.part
// changes.
func (p *PoolRecord) paidBy(q *PoolRecord) bool {
	if !p.Draw.Suite {
		named := q.Tenant == p.Tenant && q.Vendor == p.Vendor && q.Feature == p.Draw.Of
		return named && q.Draw.Of == "" && !q.Suite
	}
	suite := p.PoolKey
	suite.Feature = p.Draw.Of
	suite.Version = p.Draw.Version
	suite.Suite = true
	suite.Uncounted = q.Uncounted
	suite.Draw = Draw{}
	return q.PoolKey == suite
}

// holderKey identifies the holder of a suite seat, which is either one session or a group of sessions that
// share it.
type holderKey struct {
	share   shareKey
	session sessionSlot // 0 if the seat is shared
}

func (ld *Ledger) holderKeyOf(pool poolSlot, session sessionSlot, who Principal) holderKey {
	by := ld.pools.At(pool).Share.By
	if !ld.shares(by, who) {
		return holderKey{shareKey{pool: pool}, session}
	}
	return holderKey{share: ld.shareKeyOf(pool, by, who)}
}

func (ld *Ledger) holderKeyAt(slot drawSlot) holderKey {
	d := ld.draws.At(slot)
	session := ld.leases.At(ld.members(d.Charges[0])[0]).Session
	return ld.holderKeyOf(d.Pool, session, ld.principalOf(session))
}

// covered returns how many suite seats the holder has, including those chosen for the request's earlier items.
func (ld *Ledger) covered(slot drawSlot, pool poolSlot, earlier []plan) (have int) {
	if slot != 0 {
		have = len(ld.draws.At(slot).Seats)
	}
	for i := range earlier {
		if earlier[i].draw.pool == pool && ld.pools.At(earlier[i].pool).Draw.Suite {
			have = max(have, earlier[i].draw.want)
		}
	}
	return have
}

// payForCharge takes the license tokens or suite seats that pay for a charge. It creates, joins or enlarges a draw. The
// caller must already have added the new lease to the charge.
func (ld *Ledger) payForCharge(charge chargeSlot, session sessionSlot, who matched, plan drawPlan) {
	suite := ld.pools.At(ld.charges.At(charge).Pool).Draw.Suite
	slot := ld.drawOf(charge)
	if slot == 0 && suite {
		slot = ld.drawToJoin(session, plan)
	}
	ld.payWith(charge, slot, plan.pool, who)
}

// payWith lets a draw pay for a charge. If the slot is 0, it creates a draw in the paying pool.
func (ld *Ledger) payWith(charge chargeSlot, slot drawSlot, payer poolSlot, who matched) {
	fresh := slot == 0
	if fresh {
		slot = ld.drawIndex.slots.Take()
		*ld.draws.Edit(ld.gen, slot) = drawRow{Pool: payer}
	}
	ld.postDraw(slot, -1, who)
	d := ld.draws.Edit(ld.gen, slot)
	if !slices.Contains(d.Charges, charge) {
		d.Charges = append(slices.Clone(d.Charges), charge)
		ld.drawIndex.ofCharge[charge] = slot
	}
	ld.fitDraw(slot)
	ld.postDraw(slot, 1, who)
	if fresh && ld.pools.At(payer).Suite {
		ld.indexDraw(slot)
	}
}

// drawToJoin returns suite seats that are already in use and can also pay for a session's new lease. The result is 0 if
// the lease needs new suite seats.
func (ld *Ledger) drawToJoin(session sessionSlot, plan drawPlan) drawSlot {
	who := ld.principalOf(session)
	switch {
	case plan.slot != 0:
		return plan.slot
	case ld.applies(nextSeat) && ld.shares(ld.pools.At(plan.pool).Share.By, who):
		return ld.drawHeld(plan.pool, session) // an earlier item of the request may have taken the suite seats
	}
	return ld.findDraw(ld.holderKeyOf(plan.pool, session, who))
}

// shrinkDraw frees the license tokens or suite seats that a charge no longer needs. The draw is removed once it pays
// for nothing. Before calling shrinkDraw, subtract the payment with postDraw and remove the lease from its charge. Free
// the lease's seats only after shrinkDraw returns.
func (ld *Ledger) shrinkDraw(charge chargeSlot, session sessionSlot, who matched) {
	ld.reduceDraw(charge, len(ld.members(charge)) == 0, session, who)
}

// reduceDraw implements shrinkDraw. If leaves is true, the draw no longer pays for the charge.
func (ld *Ledger) reduceDraw(charge chargeSlot, leaves bool, session sessionSlot, who matched) {
	slot := ld.drawOf(charge)
	if slot == 0 {
		return
	}
	d := ld.draws.Edit(ld.gen, slot)
	if leaves {
		d.Charges = slices.DeleteFunc(slices.Clone(d.Charges), func(ch chargeSlot) bool { return ch == charge })
		delete(ld.drawIndex.ofCharge, charge)
	}
	if len(d.Charges) == 0 && ld.pools.At(d.Pool).Suite {
		ld.unindexDraw(slot, ld.holderKeyOf(d.Pool, session, who.Principal))
	}
	ld.fitDraw(slot)
	ld.postDraw(slot, 1, who)
	if len(d.Charges) == 0 {
		*d = drawRow{}
		ld.drawIndex.slots.Put(slot)
	}
}

// drawNeed returns how many license tokens or suite seats are needed to pay for all leases of a draw.
func (ld *Ledger) drawNeed(d *drawRow) (n int) {
	for _, ch := range d.Charges {
		n = max(n, ld.pools.At(ld.charges.At(ch).Pool).Draw.cost(ld.need(ch)))
	}
	return n
}

// fitDraw takes or frees license tokens or suite seats until a payment has exactly as many as it needs.
func (ld *Ledger) fitDraw(slot drawSlot) {
	d := ld.draws.Edit(ld.gen, slot)
	need := ld.drawNeed(d)
	have := len(d.Seats)
	if need == have {
		return
	}
	seats := append(make([]uint32, 0, max(need, have)), d.Seats...)
	if need > have {
		seats = ld.takeSeats(seats, d.Pool, need-have, groupOfDraw(slot))
	} else {
		ld.returnSeats(d.Pool, seats[need:])
	}
	d.Seats = seats[:need]
	ld.updateHeldBack(d.Pool)
}

func (ld *Ledger) indexDraws() {
	ld.drawIndex = drawIndex{ofCharge: map[chargeSlot]drawSlot{}}
	ld.eachDraw(func(i drawSlot, d *drawRow) bool {
		ld.drawIndex.slots.MarkTaken(i)
		for _, ch := range d.Charges {
			ld.drawIndex.ofCharge[ch] = i
		}
		if ld.pools.At(d.Pool).Suite {
			ld.indexDraw(i)
		}
		return true
	})
}

// uncounted reports whether a pool has unlimited seats. A feature that costs license tokens or suite seats is unlimited
// only if those are unlimited too.
func (ld *Ledger) uncounted(p *PoolRecord) bool {
	if !p.Uncounted || p.Draw.Of == "" {
		return p.Uncounted
	}
	for _, i := range ld.payers(p) {
		if ld.pools.At(i).Uncounted {
			return true
		}
	}
	return false
}

// payerOf returns the pool that pays for a charge, or 0 if the seats cost nothing.
func (ld *Ledger) payerOf(charge chargeSlot) poolSlot {
	if slot := ld.drawOf(charge); slot != 0 {
		return ld.draws.At(slot).Pool
	}
	return 0
}

func (ld *Ledger) showDraw(slot drawSlot) *Drawn {
	if slot == 0 {
		return nil
	}
	d := ld.draws.At(slot)
	payer := ld.pools.At(d.Pool)
	return &Drawn{ID: uint32(slot), Feature: payer.Feature, Version: payer.Version, Seats: len(d.Seats)}
}

// costOf returns how many license tokens or suite seats a lease costs, or 0.
func (ld *Ledger) costOf(slot leaseSlot) int {
	if d := &ld.pools.At(ld.poolAt(slot)).Draw; d.Of != "" {
		return d.cost(int(ld.leases.At(slot).Count))
	}
	return 0
}

// eachDrawOf visits each draw that holds license tokens or suite seats of a tenant, in no particular order.
func (ld *Ledger) eachDrawOf(tenant string, visit func(draw drawSlot)) {
	for _, pool := range ld.poolsOf(tenant) {
		if ld.pools.At(pool).Draw.Of == "" {
			continue
		}
		ld.eachChargeIn(pool, func(charge chargeSlot) {
			if draw := ld.drawOf(charge); draw != 0 && ld.draws.At(draw).Charges[0] == charge {
				visit(draw)
			}
		})
	}
}

// leasesOn lists the leases that are paid for by the given license tokens or suite seats.
func (ld *Ledger) leasesOn(draw drawSlot) (slots []leaseSlot) {
	if draw != 0 {
		for _, charge := range ld.draws.At(draw).Charges {
			slots = append(slots, ld.members(charge)...)
		}
	}
	return slots
}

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
		for n, ch := range d.Charges {
			paid++
			of := ld.pools.At(ld.charges.At(ch).Pool)
			sharesTokens := !p.Suite && n > 0
			if ld.drawOf(ch) != i || !of.paidBy(p) || sharesTokens {
				err = fmt.Errorf("license token allocation %d cannot pay for seat allocation %d", i, ch)
				return false
			}
			for _, m := range ld.members(ch) {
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
	ld.eachCharge(func(i chargeSlot, ch *chargeRow) bool {
		if ld.pools.At(ch.Pool).Draw.Of != "" {
			paid--
			if ld.drawOf(i) == 0 {
				err = fmt.Errorf("seat allocation %d is not paid for", i)
			}
		}
		return err == nil
	})
	indexedWithoutDraws := len(ld.drawIndex.ofCharge) != 0 && ld.drawIndex.slots.Unused()
	if err == nil && (paid != 0 || indexedWithoutDraws) {
		err = fmt.Errorf("the number of seat allocations that license token allocations pay for is off by %d", paid)
	}
	return err
}
