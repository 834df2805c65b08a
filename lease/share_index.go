package lease

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// shareIndex finds the share groups of a share key. Nearly every key has only one group, which is stored in a hash
// index. Some keys have many groups, for example thousands on a build server. The groups of such a key are kept in a
// heap, ordered by when each group has room for another session. The heap is updated lazily, so heartbeats do not need
// to modify it.
type shareIndex struct {
	charges table.Index[chargeSlot] // by share key
	draws   table.Index[drawSlot]   // the draws of suite seats, by holder
	// heaps has a heap for each share key with several groups. A heap identifies each group by its first seat number.
	heaps map[shareKey]*table.Due[uint32, Time]
	// positions has one table of heap positions for each pool. All heaps of a pool share its table.
	positions map[poolSlot]*table.Positions
	// jobs counts how many share groups a user has in each booking. Only pools that limit a user's total sessions are
	// counted. In the keys of the outer map, the job field is always 0.
	jobs map[shareKey]map[uint64]int
}

func newShareIndex() shareIndex {
	return shareIndex{
		charges:   table.NewIndex[chargeSlot](),
		draws:     table.NewIndex[drawSlot](),
		heaps:     map[shareKey]*table.Due[uint32, Time]{},
		positions: map[poolSlot]*table.Positions{},
		jobs:      map[shareKey]map[uint64]int{},
	}
}

// hasHeaps reports whether any share key has several groups.
func (x *shareIndex) hasHeaps() bool { return len(x.heaps) > 0 }

// firstOpen returns the group with the given share key that will be the first to have room for another session. It
// returns 0 if there is no such group.
func (ld *Ledger) firstOpen(k shareKey) seatGroup {
	c := ld.shareIndex.heaps[k]
	if c == nil {
		return ld.findOnly(k)
	}
	seat, some := c.Earliest(ld.Now(), ld.openFromSeat(k.pool))
	if !some {
		return 0
	}
	return ld.groupOn(k.pool, seat)
}

func (ld *Ledger) openFromSeat(pool poolSlot) func(seat uint32) Time {
	return func(seat uint32) Time {
		from, _ := ld.openFrom(pool, ld.groupOn(pool, seat))
		return from
	}
}

// eachGroupOf visits the groups of a share key in no particular order.
func (ld *Ledger) eachGroupOf(k shareKey, visit func(g seatGroup)) {
	c := ld.shareIndex.heaps[k]
	if c == nil {
		if g := ld.findOnly(k); g != 0 {
			visit(g)
		}
		return
	}
	for i := range c.Len() {
		visit(ld.groupOn(k.pool, c.SlotAt(i)))
	}
}

// findOnly returns the only group of a share key, or 0 if the key has no group or several.
func (ld *Ledger) findOnly(k shareKey) seatGroup {
	if !ld.pools.At(k.pool).Suite {
		return seatGroup(ld.findCharge(k))
	}
	if slot := ld.findDraw(holderKey{share: k}); slot != 0 {
		return groupOfDraw(slot)
	}
	return 0
}

func (ld *Ledger) addOnly(k shareKey, g seatGroup) {
	if slot := g.draw(); slot != 0 {
		ld.shareIndex.draws.Add(ld.holderHash(holderKey{share: k}), slot, ld.drawHash)
	} else {
		ld.shareIndex.charges.Add(ld.shareHash(k), g.charge(), ld.chargeHash)
	}
}

func (ld *Ledger) dropOnly(k shareKey, g seatGroup) {
	if slot := g.draw(); slot != 0 {
		ld.shareIndex.draws.Remove(ld.holderHash(holderKey{share: k}), slot)
	} else {
		ld.shareIndex.charges.Remove(ld.shareHash(k), g.charge())
	}
}

func (ld *Ledger) indexGroup(k shareKey, g seatGroup) {
	ld.countJobGroups(k, 1)
	ld.addGroup(k, g)
}

func (ld *Ledger) countJobGroups(k shareKey, n int) {
	job := k.job
	if job == 0 || ld.pools.At(k.pool).Share.Total == 0 {
		return
	}
	k.job = 0
	if ld.shareIndex.jobs[k] == nil {
		ld.shareIndex.jobs[k] = map[uint64]int{}
	}
	jobs := ld.shareIndex.jobs[k]
	jobs[job] += n
	if jobs[job] == 0 {
		delete(jobs, job)
		if len(jobs) == 0 {
			delete(ld.shareIndex.jobs, k)
		}
	}
}

func (ld *Ledger) countAllJobGroups() {
	ld.bookedLeases.All(func(slot leaseSlot, x *BookedLease) bool {
		l := ld.leases.At(slot)
		if x.Number == 0 || l == nil || l.free() {
			return true
		}
		if ld.charges.At(l.Charge).Shared && ld.members(l.Charge)[0] == slot {
			ld.countJobGroups(ld.shareKeyAt(l.Charge), 1)
		}
		return true
	})
}

// eachOtherJob visits the share keys that the same user has in other jobs. A user has one key for each booking, and
// one key for seats outside any booking.
func (ld *Ledger) eachOtherJob(k shareKey, visit func(other shareKey)) {
	own := k.job
	k.job = 0
	if own != 0 {
		visit(k)
	}
	for job := range ld.shareIndex.jobs[k] {
		if other := k; job != own {
			other.job = job
			visit(other)
		}
	}
}

func (ld *Ledger) addGroup(k shareKey, g seatGroup) {
	c := ld.shareIndex.heaps[k]
	if c == nil {
		only := ld.findOnly(k)
		if only == 0 {
			ld.addOnly(k, g)
			return
		}
		ld.dropOnly(k, only)
		if ld.shareIndex.positions[k.pool] == nil {
			ld.shareIndex.positions[k.pool] = new(table.Positions)
		}
		c = table.NewDue[uint32, Time](ld.shareIndex.positions[k.pool])
		ld.shareIndex.heaps[k] = c
		from, _ := ld.openFrom(k.pool, only)
		c.Push(ld.seatsAt(only)[0], from)
	}
	from, _ := ld.openFrom(k.pool, g)
	c.Push(ld.seatsAt(g)[0], from)
}

// unindexGroup removes a share group from the index after its last lease has ended. The last argument is the group's
// first seat number.
func (ld *Ledger) unindexGroup(k shareKey, g seatGroup, seat uint32) {
	ld.countJobGroups(k, -1)
	c := ld.shareIndex.heaps[k]
	if c == nil {
		ld.dropOnly(k, g)
		return
	}
	c.Remove(seat)
	if c.Len() == 1 {
		last := c.SlotAt(0)
		c.Remove(last)
		delete(ld.shareIndex.heaps, k)
		ld.addOnly(k, ld.groupOn(k.pool, last))
	}
}

// reindexGroup updates a share group's position in its heap after the group's leases or seats have changed. Calling it
// for a group that no longer exists is safe.
func (ld *Ledger) reindexGroup(g seatGroup) {
	if len(ld.shareIndex.heaps) == 0 {
		return
	}
	pool := poolSlot(0)
	charge := g.charge()
	if slot := g.draw(); slot == 0 {
		pool = ld.charges.At(charge).Pool
	} else if d := ld.draws.At(slot); d.Pool != 0 {
		pool = d.Pool
		charge = d.Charges[0]
		if !ld.pools.At(pool).Suite { // sessions share the charge that license tokens pay for
			pool = ld.charges.At(charge).Pool
			g = seatGroup(charge)
		}
	}
	if pool == 0 || len(ld.seatsAt(g)) == 0 {
		return
	}
	c := ld.shareIndex.heaps[ld.shareKeyOfLease(pool, ld.members(charge)[0])]
	if seat := ld.seatsAt(g)[0]; c != nil && c.Has(seat) { // an unshared group is not in the heap
		from, _ := ld.openFrom(pool, g)
		c.Move(seat, from)
	}
}

// heapsPerEntry bounds how many heaps correctShareHeapKeys updates for one log entry.
const heapsPerEntry = 32

// correctShareHeapKeys updates a limited number of heap entries whose deadlines have been extended by heartbeats.
func (ld *Ledger) correctShareHeapKeys() {
	heaps := heapsPerEntry
	left := correctStep
	for k, c := range ld.shareIndex.heaps { // no result depends on the map order
		left = c.CorrectKeys(ld.Now(), left, ld.openFromSeat(k.pool))
		if left == 0 || heaps == 0 {
			return
		}
		heaps--
	}
}

// sharedByDraw reports whether a pool belongs to a suite component. For a component, sharing is decided on the suite's
// seats rather than on the component's seats.
func (ld *Ledger) sharedByDraw(pool poolSlot) bool {
	return ld.pools.At(pool).Draw.Suite && ld.applies(nextSeat)
}

// groupIndexed reports whether a share group is correctly indexed. If the group is in a heap, its stored time must not
// be later than the real time when a session can join.
func (ld *Ledger) groupIndexed(k shareKey, g seatGroup) bool {
	c := ld.shareIndex.heaps[k]
	if c == nil {
		return ld.findOnly(k) == g
	}
	from, _ := ld.openFrom(k.pool, g)
	key, found := c.KeyOf(ld.seatsAt(g)[0])
	return c.Len() > 1 && found && key <= from
}

func (ld *Ledger) drawIndexed(k holderKey, slot drawSlot) bool {
	if k.session != 0 {
		return ld.findDraw(k) == slot
	}
	return ld.groupIndexed(k.share, groupOfDraw(slot))
}

// findCharge returns the slot of the charge with the given share key. It returns 0 unless the key has exactly one.
func (ld *Ledger) findCharge(k shareKey) chargeSlot {
	return ld.shareIndex.charges.Find(ld.shareHash(k), func(slot chargeSlot) bool { return ld.shareKeyAt(slot) == k })
}

// shareKeyAt returns the share key of a shared charge. All leases of the charge have the same key.
func (ld *Ledger) shareKeyAt(slot chargeSlot) shareKey {
	return ld.shareKeyOfLease(ld.charges.At(slot).Pool, ld.members(slot)[0])
}

// shareKeyOfLease returns the share key of a lease in the given pool. For a suite component, the caller may pass the
// suite's pool instead of the component's pool.
func (ld *Ledger) shareKeyOfLease(pool poolSlot, lease leaseSlot) shareKey {
	k := ld.shareKeyOf(pool, ld.pools.At(pool).Share.By, ld.holderOf(lease))
	k.job = ld.bookedLease(lease).Number
	return k
}

func (ld *Ledger) chargeHash(slot chargeSlot) uint64 { return ld.shareHash(ld.shareKeyAt(slot)) }

func (ld *Ledger) shareHash(k shareKey) uint64 {
	var buf [128]byte // enough for typical names; a larger buffer would take longer to zero
	key := binary.AppendUvarint(binary.LittleEndian.AppendUint32(buf[:0], uint32(k.pool)), k.job)
	for _, field := range [...]string{k.user, k.host, k.display, k.vendor} {
		key = append(append(key, field...), ownerEnd...)
	}
	return maphash.Bytes(ld.shareIndex.charges.Seed(), key)
}

// indexSharedCharges adds all shared charges to an empty share index. In log version 1, it fails if two of them have
// the same share key.
func (ld *Ledger) indexSharedCharges() error {
	shared := func(yield func(slot chargeSlot) bool) {
		ld.eachCharge(func(i chargeSlot, ch *chargeRow) bool { return !ch.Shared || ld.sharedByDraw(ch.Pool) || yield(i) })
	}
	sameKey := func(x, y chargeSlot) bool { return ld.shareKeyAt(x) == ld.shareKeyAt(y) }
	duplicates := ld.shareIndex.charges.Fill(shared, ld.chargeHash, sameKey)
	if len(duplicates) > 0 && !ld.applies(nextSeat) {
		return fmt.Errorf("seat allocation %d has the same share key as another seat allocation", duplicates[0])
	}
	for _, duplicate := range duplicates {
		ld.addGroup(ld.shareKeyAt(duplicate), seatGroup(duplicate))
	}
	ld.countAllJobGroups()
	return nil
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
