package lease

import (
	"cmp"
	"errors"
	"maps"
	"slices"
)

// The index of excess seats is derived from the rank that is stored with each charge and draw.

// excessSeat is a charge or draw that is not kept.
type excessSeat struct {
	rank  keepRank
	first uint32 // its first seat number
	group seatGroup
}

func compareExcess(x, y excessSeat) int {
	return cmp.Or(cmp.Compare(x.rank, y.rank), cmp.Compare(x.first, y.first))
}

// poolExcess describes the seats of one pool that are not kept.
type poolExcess struct {
	seats, idle int          // all of those seats, and the idle ones among them
	inUse       []excessSeat // the others, sorted
}

// excessIndex holds the data that is derived from the stored ranks.
type excessIndex struct {
	byPool map[poolSlot]*poolExcess // only for pools that have seats that are not kept
	// idled lists the seats that have become idle during the current command.
	idled []groupInPool
	// unsettled lists one pool of each family in which the current command may have made room.
	unsettled []poolSlot
	// reusing is true while a grant frees the lingering seats that it takes again. Their family only seems to have room.
	reusing bool
}

// hasIdle reports whether a pool has idle seats that are not kept.
func (x *excessIndex) hasIdle(pool poolSlot) bool {
	return x.byPool[pool] != nil && x.byPool[pool].idle > 0
}

func (ld *Ledger) storedRank(g seatGroup) keepRank {
	if draw := g.draw(); draw != 0 {
		return ld.draws.At(draw).excess
	}
	return ld.charges.At(g.charge()).excess
}

func (ld *Ledger) storeRank(g seatGroup, rank keepRank) {
	if draw := g.draw(); draw != 0 {
		ld.draws.Edit(ld.gen, draw).excess = rank
	} else {
		ld.charges.Edit(ld.gen, g.charge()).excess = rank
	}
}

// setRank changes the stored rank of one charge or draw.
func (ld *Ledger) setRank(g seatGroup, rank keepRank) {
	if ld.storedRank(g) == rank {
		return
	}
	ld.unlistExcess(g)
	ld.storeRank(g, rank)
	if rank != rankKept {
		pool := ld.poolOfGroup(g)
		ld.countExcess(pool, rank, len(ld.seatsAt(g)))
		if x := ld.excess.byPool[pool]; rank != rankIdle {
			at, _ := slices.BinarySearchFunc(x.inUse, ld.excessSeatOf(g), compareExcess)
			x.inUse = slices.Insert(x.inUse, at, ld.excessSeatOf(g))
		}
	}
	ld.reindexGroup(g)
}

// changeRanks gives each excess seat of a pool another rank, which must also be that of an excess seat.
func (ld *Ledger) changeRanks(pool poolSlot, rank func(excessSeat) keepRank) {
	x := ld.excess.byPool[pool]
	if x == nil {
		return
	}
	for i, s := range x.inUse {
		if next := rank(s); next != s.rank {
			x.inUse[i].rank = next
			ld.storeRank(s.group, next)
		}
	}
	slices.SortFunc(x.inUse, compareExcess)
}

func (ld *Ledger) excessSeatOf(g seatGroup) excessSeat {
	return excessSeat{ld.storedRank(g), ld.seatsAt(g)[0], g}
}

// listExcess adds a charge or draw that is not kept to the index. The caller must then sort the pool's list.
func (ld *Ledger) listExcess(g seatGroup) {
	pool := ld.poolOfGroup(g)
	ld.countExcess(pool, ld.storedRank(g), len(ld.seatsAt(g)))
	if x := ld.excess.byPool[pool]; ld.isExcess(g) {
		x.inUse = append(x.inUse, ld.excessSeatOf(g))
	}
}

// unlistExcess removes a charge or draw from the index, if it is listed.
func (ld *Ledger) unlistExcess(g seatGroup) {
	if ld.storedRank(g) == rankKept {
		return
	}
	pool := ld.poolOfGroup(g)
	if x := ld.excess.byPool[pool]; ld.isExcess(g) {
		at, _ := slices.BinarySearchFunc(x.inUse, ld.excessSeatOf(g), compareExcess)
		x.inUse = slices.Delete(x.inUse, at, at+1)
	}
	ld.countExcess(pool, ld.storedRank(g), -len(ld.seatsAt(g)))
}

// resizeExcess runs before a charge or draw gains or loses seats.
func (ld *Ledger) resizeExcess(g seatGroup, more int) {
	switch rank := ld.storedRank(g); {
	case rank == rankKept:
	case len(ld.seatsAt(g))+more == 0:
		ld.unlistExcess(g)
	default:
		ld.countExcess(ld.poolOfGroup(g), rank, more)
	}
}

func (ld *Ledger) countExcess(pool poolSlot, rank keepRank, more int) {
	x := ld.excess.byPool[pool]
	if x == nil {
		x = &poolExcess{}
		ld.excess.byPool[pool] = x
	}
	x.seats += more
	if rank == rankIdle {
		x.idle += more
	}
	if x.seats == 0 {
		delete(ld.excess.byPool, pool)
	}
}

func (ld *Ledger) indexExcess() {
	ld.excess = excessIndex{byPool: map[poolSlot]*poolExcess{}}
	list := func(g seatGroup) bool {
		if ld.storedRank(g) != rankKept && len(ld.seatsAt(g)) > 0 {
			ld.listExcess(g)
		}
		return true
	}
	ld.eachCharge(func(slot chargeSlot, _ *chargeRow) bool { return list(seatGroup(slot)) })
	ld.eachDraw(func(slot drawSlot, _ *drawRow) bool { return list(groupOfDraw(slot)) })
	for _, x := range ld.excess.byPool {
		slices.SortFunc(x.inUse, compareExcess)
	}
}

// checkExcess verifies the index of excess seats by rebuilding it.
func (ld *Ledger) checkExcess() error {
	fresh := *ld
	fresh.indexExcess()
	same := func(x, y *poolExcess) bool {
		return x.seats == y.seats && x.idle == y.idle && slices.Equal(x.inUse, y.inUse)
	}
	if !maps.EqualFunc(ld.excess.byPool, fresh.excess.byPool, same) {
		return errors.New("the index of excess seats does not match the seats")
	}
	return nil
}
