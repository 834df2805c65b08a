package lease

import (
	"encoding/binary"
	"hash/maphash"
	"slices"
)

// Some features are paid for with license tokens, and the components of a suite are paid for with suite seats. The code
// calls this payment a draw. License tokens and suite seats count as in use like any other seats, so their pool does
// not need to know what they pay for.

// DrawRecord holds the license tokens or suite seats that pay for one or more groups of seats.
type DrawRecord struct {
	Pool    uint32 // the paying pool; zero if the slot is free
	Seats   []uint32
	Charges []uint32 // the groups of seats that are paid for; only suite seats can pay for more than one group
}

// drawRow is the stored form of a DrawRecord.
type drawRow struct {
	Pool    poolSlot
	Seats   []uint32
	Charges []chargeSlot
}

// drawMark is set in SeatRecord.Group if the seat pays for another feature. When this bit is set, the other bits refer
// to a DrawRecord instead of a ChargeRecord.
const drawMark = 1 << 31

// cost returns how many license tokens or suite seats pay for n seats of the feature.
func (d *Draw) cost(n int) int { return (n*d.Cost + d.Per - 1) / d.Per }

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

// paidBy reports whether the pool q can pay for seats of the pool p. A component can be paid for only by the suite that
// it belongs to. The pool keys of a suite and its component are equal, except for the fields that Entitlement.part
// changes.
func (p *PoolRecord) paidBy(q *PoolRecord) bool {
	if !p.Draw.Suite {
		return q.Tenant == p.Tenant && q.Vendor == p.Vendor && q.Feature == p.Draw.Of && q.Draw.Of == "" && !q.Suite
	}
	suite := p.PoolKey
	suite.Feature, suite.Version = p.Draw.Of, p.Draw.Version
	suite.Suite, suite.Uncounted, suite.Draw = true, q.Uncounted, Draw{}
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
	return holderKey{share: shareKeyOf(pool, by, who)}
}

func (ld *Ledger) holderKeyAt(slot drawSlot) holderKey {
	d := ld.draws.At(slot)
	session := ld.leases.At(ld.members(d.Charges[0])[0]).Session
	return ld.holderKeyOf(d.Pool, session, ld.principalOf(session))
}

func (ld *Ledger) holderHash(k holderKey) uint64 {
	var buf [8 + 4*(MaxNameLen+1)]byte
	key := binary.LittleEndian.AppendUint32(buf[:0], uint32(k.share.pool))
	key = binary.LittleEndian.AppendUint32(key, uint32(k.session))
	for _, field := range [...]string{k.share.user, k.share.host, k.share.display, k.share.vendor} {
		key = append(append(key, field...), ownerEnd...)
	}
	return maphash.Bytes(ld.shareIndex.draws.Seed(), key)
}

func (ld *Ledger) drawHash(slot drawSlot) uint64 { return ld.holderHash(ld.holderKeyAt(slot)) }

// findDraw returns the record of the suite seats that a holder has, or 0 if the holder has none.
func (ld *Ledger) findDraw(k holderKey) drawSlot {
	return ld.shareIndex.draws.Find(ld.holderHash(k), func(slot drawSlot) bool { return ld.holderKeyAt(slot) == k })
}

func (t *tables) eachDraw(yield func(slot drawSlot, d *drawRow) bool) {
	t.draws.All(func(i drawSlot, d *drawRow) bool { return d.Pool == 0 || yield(i, d) })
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

// coveredFirst moves a pool to the front of the list if the user already holds a suite seat that pays for the item in
// that pool. The item then costs nothing extra.
func (ld *Ledger) coveredFirst(pools []poolSlot, it Item, req *request, earlier []plan) []poolSlot {
	at := slices.IndexFunc(pools, func(i poolSlot) bool {
		p := ld.pools.At(i)
		return p.Draw.Suite && slices.ContainsFunc(ld.payers(p), func(t poolSlot) bool {
			x, _ := ld.findDrawFor(t, req.slot, req.who.Principal, earlier)
			return ld.covered(x.group.draw(), t, earlier) >= p.Draw.cost(it.Count)
		})
	})
	if at > 0 {
		first := pools[at]
		copy(pools[1:], pools[:at])
		pools[0] = first
	}
	return pools
}

// payForCharge takes the license tokens or suite seats that pay for a group of seats. It creates,
// joins or enlarges a DrawRecord. The caller must already have added the new lease to the group.
func (ld *Ledger) payForCharge(charge chargeSlot, session sessionSlot, who matched, plan drawPlan) {
	suite := ld.pools.At(ld.charges.At(charge).Pool).Draw.Suite
	slot := ld.drawOf(charge)
	if slot == 0 && suite {
		slot = ld.drawToJoin(session, plan)
	}
	fresh := slot == 0
	if fresh {
		slot = ld.drawIndex.slots.Take()
		*ld.draws.Edit(ld.gen, slot) = drawRow{Pool: plan.pool}
	}
	ld.postDraw(slot, -1, who)
	d := ld.draws.Edit(ld.gen, slot)
	if !slices.Contains(d.Charges, charge) {
		d.Charges = append(slices.Clone(d.Charges), charge)
		ld.drawIndex.ofCharge[charge] = slot
	}
	ld.fitDraw(slot)
	ld.postDraw(slot, 1, who)
	if fresh && suite {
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

func (ld *Ledger) indexDraw(slot drawSlot) {
	if k := ld.holderKeyAt(slot); k.session != 0 {
		ld.shareIndex.draws.Add(ld.holderHash(k), slot, ld.drawHash)
	} else {
		ld.indexGroup(k.share, groupOfDraw(slot))
	}
}

func (ld *Ledger) unindexDraw(slot drawSlot, k holderKey) {
	if k.session != 0 {
		ld.shareIndex.draws.Remove(ld.holderHash(k), slot)
	} else {
		ld.unindexGroup(k.share, groupOfDraw(slot), ld.draws.At(slot).Seats[0])
	}
}

// shrinkDraw frees the license tokens or suite seats that a group of seats no longer needs. The DrawRecord is removed
// once it pays for nothing. Before calling shrinkDraw, subtract the payment with postDraw and remove the lease from its
// group. Free the lease's seats only after shrinkDraw returns.
func (ld *Ledger) shrinkDraw(charge chargeSlot, session sessionSlot, who matched) {
	slot := ld.drawOf(charge)
	if slot == 0 {
		return
	}
	d := ld.draws.Edit(ld.gen, slot)
	if len(ld.members(charge)) == 0 {
		d.Charges = slices.DeleteFunc(slices.Clone(d.Charges), func(g chargeSlot) bool { return g == charge })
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

// need returns how many seats a group of sharing leases needs, which is the seat count of the largest lease.
func (ld *Ledger) need(charge chargeSlot) (n int) {
	for _, m := range ld.members(charge) {
		n = max(n, int(ld.leases.At(m).Count))
	}
	return n
}

// drawNeed returns how many license tokens or suite seats are needed to pay for all leases of a DrawRecord.
func (ld *Ledger) drawNeed(d *drawRow) (n int) {
	for _, g := range d.Charges {
		n = max(n, ld.pools.At(ld.charges.At(g).Pool).Draw.cost(ld.need(g)))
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
		for _, g := range d.Charges {
			ld.drawIndex.ofCharge[g] = i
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

// payerOf returns the pool that pays for a group of seats, or 0 if the seats cost nothing.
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
