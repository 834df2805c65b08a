package lease

import (
	"encoding/binary"
	"hash/maphash"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// This file finds the groups of sessions that share seats, by share key (usually the user and host). Nearly every key
// has only one group, which is stored in a hash index (groupByShare, or drawByHolder for suites). Some keys have many
// groups, for example thousands on a build server. The groups of such a key are kept in a heap, ordered by when each
// group has room for another session. The heap is updated lazily, so heartbeats do not need to modify it.

// crowds holds one heap for each share key that has several groups of seats. A heap identifies each group by its first
// seat number.
type crowds struct {
	of map[shareKey]*table.Due[Time]
	// The "seats" map holds one table of heap positions for each pool. All heaps of a pool share its table.
	seats map[uint32]*table.Positions
	// The "jobs" map counts how many share groups a user has in each booking. Only pools that limit a user's total
	// sessions are counted. In the keys of the outer map, the job field is always 0.
	jobs map[shareKey]map[uint64]int
}

// firstOpen returns the group with the given share key that will be the first to have room for another session. It
// returns 0 if there is no such group.
func (b *Ledger) firstOpen(k shareKey) seatGroup {
	c := b.crowds.of[k]
	if c == nil {
		return b.findOnly(k)
	}
	seat, some := c.Earliest(b.Now(), b.openFromSeat(k.pool))
	if !some {
		return 0
	}
	return b.groupOn(k.pool, seat)
}

func (b *Ledger) openFromSeat(pool uint32) func(seat uint32) Time {
	return func(seat uint32) Time {
		from, _ := b.openFrom(pool, b.groupOn(pool, seat))
		return from
	}
}

// eachGroupOf visits the groups of a share key in no particular order.
func (b *Ledger) eachGroupOf(k shareKey, visit func(g seatGroup)) {
	c := b.crowds.of[k]
	if c == nil {
		if g := b.findOnly(k); g != 0 {
			visit(g)
		}
		return
	}
	for i := range c.Len() {
		visit(b.groupOn(k.pool, c.SlotAt(i)))
	}
}

// findOnly returns the only group of a share key, or 0 if the key has no group or several.
func (b *Ledger) findOnly(k shareKey) seatGroup {
	if !b.pools.At(k.pool).Suite {
		return seatGroup(b.findGroup(k))
	}
	if slot := b.findDraw(holderKey{share: k}); slot != 0 {
		return groupOfDraw(slot)
	}
	return 0
}

func (b *Ledger) addOnly(k shareKey, g seatGroup) {
	if slot := g.draw(); slot != 0 {
		b.drawByHolder.Add(b.holderHash(holderKey{share: k}), slot, b.drawHash)
	} else {
		b.groupByShare.Add(b.shareHash(k), uint32(g), b.groupHash)
	}
}

func (b *Ledger) dropOnly(k shareKey, g seatGroup) {
	if slot := g.draw(); slot != 0 {
		b.drawByHolder.Remove(b.holderHash(holderKey{share: k}), slot)
	} else {
		b.groupByShare.Remove(b.shareHash(k), uint32(g))
	}
}

func (b *Ledger) indexGroup(k shareKey, g seatGroup) {
	b.countJobGroups(k, 1)
	b.addGroup(k, g)
}

func (b *Ledger) countJobGroups(k shareKey, n int) {
	job := k.job
	if job == 0 || b.pools.At(k.pool).Share.Total == 0 {
		return
	}
	k.job = 0
	if b.crowds.jobs[k] == nil {
		b.crowds.jobs[k] = map[uint64]int{}
	}
	jobs := b.crowds.jobs[k]
	if jobs[job] += n; jobs[job] == 0 {
		if delete(jobs, job); len(jobs) == 0 {
			delete(b.crowds.jobs, k)
		}
	}
}

func (b *Ledger) countAllJobGroups() {
	b.bookedLeases.All(func(slot uint32, x *BookedLease) bool {
		if l := b.leases.At(slot); x.Number != 0 && l != nil && !l.free() && b.groups.At(l.Group).Shared && b.members(l.Group)[0] == slot {
			b.countJobGroups(b.shareKeyAt(l.Group), 1)
		}
		return true
	})
}

// eachOtherJob visits the share keys that the same user has in other jobs. A user has one key for each booking, and
// one key for seats outside any booking.
func (b *Ledger) eachOtherJob(k shareKey, visit func(other shareKey)) {
	own := k.job
	if k.job = 0; own != 0 {
		visit(k)
	}
	for job := range b.crowds.jobs[k] {
		if other := k; job != own {
			other.job = job
			visit(other)
		}
	}
}

func (b *Ledger) addGroup(k shareKey, g seatGroup) {
	c := b.crowds.of[k]
	if c == nil {
		only := b.findOnly(k)
		if only == 0 {
			b.addOnly(k, g)
			return
		}
		b.dropOnly(k, only)
		if b.crowds.seats[k.pool] == nil {
			b.crowds.seats[k.pool] = new(table.Positions)
		}
		c = table.NewDue[Time](b.crowds.seats[k.pool])
		b.crowds.of[k] = c
		from, _ := b.openFrom(k.pool, only)
		c.Push(b.seatsAt(only)[0], from)
	}
	from, _ := b.openFrom(k.pool, g)
	c.Push(b.seatsAt(g)[0], from)
}

// unindexGroup removes a share group from the index after its last lease has ended. The last argument is the group's
// first seat number.
func (b *Ledger) unindexGroup(k shareKey, g seatGroup, seat uint32) {
	b.countJobGroups(k, -1)
	c := b.crowds.of[k]
	if c == nil {
		b.dropOnly(k, g)
		return
	}
	if c.Remove(seat); c.Len() == 1 {
		last := c.SlotAt(0)
		c.Remove(last)
		delete(b.crowds.of, k)
		b.addOnly(k, b.groupOn(k.pool, last))
	}
}

// reindexGroup updates a share group's position in its heap after the group's leases or seats have changed. Calling it
// for a group that no longer exists is safe.
func (b *Ledger) reindexGroup(g seatGroup) {
	if len(b.crowds.of) == 0 {
		return
	}
	pool, charge := uint32(0), uint32(g)
	if slot := g.draw(); slot == 0 {
		pool = b.groups.At(charge).Pool
	} else if d := b.draws.At(slot); d.Pool != 0 {
		pool, charge = d.Pool, d.Charges[0]
	}
	if pool == 0 {
		return
	}
	c := b.crowds.of[b.shareKeyOfLease(pool, b.members(charge)[0])]
	if seat := b.seatsAt(g)[0]; c != nil && c.Has(seat) { // an unshared group is not in the heap
		from, _ := b.openFrom(pool, g)
		c.Move(seat, from)
	}
}

// heapsPerEntry bounds how many heaps correctShareHeapKeys updates for one log entry.
const heapsPerEntry = 32

// correctShareHeapKeys updates a limited number of heap entries whose deadlines have been extended by heartbeats.
func (b *Ledger) correctShareHeapKeys() {
	heaps, left := heapsPerEntry, correctStep
	for k, c := range b.crowds.of { // no result depends on the map order
		if left = c.CorrectKeys(b.Now(), left, b.openFromSeat(k.pool)); left == 0 || heaps == 0 {
			return
		}
		heaps--
	}
}

// sharedByDraw reports whether a pool belongs to a suite component. For a component, sharing is decided on the suite's
// seats rather than on the component's seats.
func (b *Ledger) sharedByDraw(pool uint32) bool {
	return b.pools.At(pool).Draw.Suite && b.corrects(nextSeat)
}

// groupIndexed reports whether a share group is correctly indexed. If the group is in a heap, its stored time must not
// be later than the real time when a session can join.
func (b *Ledger) groupIndexed(k shareKey, g seatGroup) bool {
	c := b.crowds.of[k]
	if c == nil {
		return b.findOnly(k) == g
	}
	from, _ := b.openFrom(k.pool, g)
	key, found := c.KeyOf(b.seatsAt(g)[0])
	return c.Len() > 1 && found && key <= from
}

func (b *Ledger) drawIndexed(k holderKey, slot uint32) bool {
	if k.session != 0 {
		return b.findDraw(k) == slot
	}
	return b.groupIndexed(k.share, groupOfDraw(slot))
}

// findGroup returns the row number of the group with the given share key. It returns 0 unless the key has exactly one
// group.
func (b *Ledger) findGroup(k shareKey) uint32 {
	return b.groupByShare.Find(b.shareHash(k), func(slot uint32) bool { return b.shareKeyAt(slot) == k })
}

// shareKeyAt returns the share key of a shared group of seats. All leases of the group have the
// same key.
func (b *Ledger) shareKeyAt(slot uint32) shareKey {
	return b.shareKeyOfLease(b.groups.At(slot).Pool, b.members(slot)[0])
}

// shareKeyOfLease returns the share key of a lease in the given pool. For a suite component, the caller may pass the
// suite's pool instead of the component's pool.
func (b *Ledger) shareKeyOfLease(pool, lease uint32) shareKey {
	k := shareKeyOf(pool, b.pools.At(pool).Share.By, b.principalOf(b.leases.At(lease).Session))
	k.job = b.bookedLease(lease).Number
	return k
}

func (b *Ledger) groupHash(slot uint32) uint64 { return b.shareHash(b.shareKeyAt(slot)) }

func (b *Ledger) shareHash(k shareKey) uint64 {
	var buf [128]byte // enough for typical names; a larger buffer would take longer to zero
	key := binary.AppendUvarint(binary.LittleEndian.AppendUint32(buf[:0], k.pool), k.job)
	for _, field := range [...]string{k.user, k.host, k.display, k.vendor} {
		key = append(append(key, field...), ownerEnd...)
	}
	return maphash.Bytes(b.groupByShare.Seed(), key)
}
