package lease

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// Every lease belongs to one charge, and the charge holds the seats. Leases that share seats belong to the same charge.

// maxMembers bounds the leases that share one charge. The limit is one more than the maximum number of sharing
// sessions, because a new session joins before the session that it replaces is removed.
const maxMembers = MaxShareSessions + 1

// ChargeRecord describes a charge, which holds the seats of one lease or of several that share them. The charge has as
// many seats as its largest lease requested.
type ChargeRecord struct {
	Pool    uint32 // zero if the slot is free
	Seats   []uint32
	Members [maxMembers]uint32 // lease slots
	N       uint8
	Shared  bool
	// Excess is 0 unless the license no longer covers the seats. A lower value means that they are kept sooner.
	Excess uint8
	// Overdraft is true if a seat was granted beyond the licensed count.
	Overdraft bool
}

// chargeRow is the stored form of a ChargeRecord and takes 16 bytes. Nearly all charges have one lease and one seat.
// Larger charges store their leases and seats in a largeCharge.
type chargeRow struct {
	Pool      poolSlot // zero if the slot is free
	member    [1]leaseSlot
	seat      [1]uint32
	Shared    bool
	excess    keepRank
	overdraft bool
	many      bool // the members and seats are stored in largeCharges
}

// largeCharge holds the leases and seats of a charge that has several leases or several seats. It is immutable.
type largeCharge struct {
	members []leaseSlot
	seats   []uint32
}

// members returns the slots of the leases that share a charge. The caller must not modify the result, or keep it after
// the charge changes. The same restrictions apply to the result of the seats method.
func (t *tables) members(slot chargeSlot) []leaseSlot {
	switch ch := t.charges.At(slot); {
	case ch.many:
		return (*t.largeCharges.At(slot)).members
	case ch.member[0] == 0:
		return nil
	default:
		return ch.member[:]
	}
}

func (t *tables) seats(slot chargeSlot) []uint32 {
	switch ch := t.charges.At(slot); {
	case ch.many:
		return (*t.largeCharges.At(slot)).seats
	case ch.seat[0] == 0:
		return nil
	default:
		return ch.seat[:]
	}
}

// setCharge replaces the leases and seat numbers of a charge. It copies both slices.
func (ld *Ledger) setCharge(slot chargeSlot, members []leaseSlot, seats []uint32) {
	var m [1]leaseSlot
	var s [1]uint32
	copy(m[:], members)
	copy(s[:], seats)
	many := len(members) > 1 || len(seats) > 1
	ch := ld.charges.Edit(ld.gen, slot)
	switch {
	case many:
		*ld.largeCharges.Edit(ld.gen, slot) = &largeCharge{slices.Clone(members), slices.Clone(seats)}
	case ch.many:
		*ld.largeCharges.Edit(ld.gen, slot) = nil
	}
	ch.member = m
	ch.seat = s
	ch.many = many
}

func (ld *Ledger) addMember(slot chargeSlot, member leaseSlot) {
	if old := ld.members(slot); len(old) > 0 || ld.charges.At(slot).many {
		ld.setCharge(slot, append(slices.Clone(old), member), ld.seats(slot))
		return
	}
	ld.charges.Edit(ld.gen, slot).member[0] = member
}

func (ld *Ledger) removeMember(slot chargeSlot, member leaseSlot) {
	if ch := ld.charges.Edit(ld.gen, slot); !ch.many {
		ch.member = [1]leaseSlot{} // it was the only member
		return
	}
	left := slices.DeleteFunc(slices.Clone(ld.members(slot)), func(m leaseSlot) bool { return m == member })
	ld.setCharge(slot, left, ld.seats(slot))
}

func (t *tables) chargeRecord(slot chargeSlot, ch *chargeRow) ChargeRecord {
	members := t.members(slot)
	x := ChargeRecord{Pool: uint32(ch.Pool), Shared: ch.Shared, Excess: uint8(ch.excess), Overdraft: ch.overdraft, Seats: t.seats(slot), N: uint8(len(members))}
	for i, m := range members {
		x.Members[i] = uint32(m)
	}
	return x
}

func (ld *Ledger) putCharge(slot chargeSlot, x *ChargeRecord) {
	*ld.charges.Edit(ld.gen, slot) = chargeRow{Pool: poolSlot(x.Pool), Shared: x.Shared, excess: keepRank(x.Excess), overdraft: x.Overdraft}
	var members [maxMembers]leaseSlot
	for i, m := range x.Members {
		members[i] = leaseSlot(m)
	}
	ld.setCharge(slot, members[:x.N], x.Seats)
}

// newCharge creates a charge that has no seats and no leases yet.
func (ld *Ledger) newCharge(pool poolSlot, shared bool) chargeSlot {
	slot := ld.chargeSlots.Take()
	*ld.charges.Edit(ld.gen, slot) = chargeRow{Pool: pool, Shared: shared}
	return slot
}

// chargeSeats adds the n lowest-numbered free seats to a charge.
func (ld *Ledger) chargeSeats(charge chargeSlot, n int) {
	if n == 0 {
		return
	}
	pool := ld.charges.At(charge).Pool
	seats := append(make([]uint32, 0, len(ld.seats(charge))+n), ld.seats(charge)...)
	seats = ld.takeSeats(seats, pool, n, seatGroup(charge))
	ld.setCharge(charge, ld.members(charge), seats)
	ld.updateHeldBack(pool)
}

// shrinkCharge runs after a lease has left a charge. It frees the seats that the remaining leases do not need, and
// removes the charge if no leases remain. The last two arguments are the holder and the booking number of the lease
// that left.
func (ld *Ledger) shrinkCharge(charge chargeSlot, who Principal, job uint64) {
	ch := ld.charges.Edit(ld.gen, charge)
	first := ld.seats(charge)[0]
	need := ld.need(charge)
	ld.returnSeats(ch.Pool, ld.seats(charge)[need:])
	ld.setCharge(charge, ld.members(charge), ld.seats(charge)[:need])
	ld.updateHeldBack(ch.Pool)
	if len(ld.members(charge)) > 0 {
		return
	}
	if ch.Shared && !ld.sharedByDraw(ch.Pool) {
		k := ld.shareKeyOf(ch.Pool, ld.pools.At(ch.Pool).Share.By, who)
		k.job = job
		ld.unindexGroup(k, seatGroup(charge), first)
	}
	*ch = chargeRow{}
	ld.chargeSlots.Put(charge)
}

// need returns how many seats a charge needs, which is the seat count of the largest lease.
func (ld *Ledger) need(charge chargeSlot) (n int) {
	for _, m := range ld.members(charge) {
		n = max(n, int(ld.leases.At(m).Count))
	}
	return n
}

// eachChargeIn visits each charge that holds seats of a pool, in no particular order.
func (ld *Ledger) eachChargeIn(pool poolSlot, visit func(charge chargeSlot)) {
	for slot := range ld.leaseIndex.inPool(pool) {
		if charge := ld.leases.At(slot).Charge; ld.members(charge)[0] == slot {
			visit(charge)
		}
	}
}

func (ld *Ledger) indexCharges() {
	ld.chargeSlots = table.Numbers[chargeSlot]{}
	ld.eachCharge(func(slot chargeSlot, _ *chargeRow) bool {
		ld.chargeSlots.MarkTaken(slot)
		return true
	})
}
