package lease

import (
	"encoding/binary"
	"hash/maphash"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// Nearly all share keys have one group of seats, which an index finds: groupByShare, or drawByHolder
// for suites. A key with several, perhaps thousands for a build server, has a crowd: a heap of its
// groups by when each has an opening. The heap is lazy like the due index, so heartbeats do not
// touch it.

// crowds are the heaps of share keys that have several groups, each by its first seat.
type crowds struct {
	of map[shareKey]*table.Due[Time]
	// seats holds by pool the positions that its heaps share.
	seats map[uint32]*table.Positions
	// jobs counts a principal's groups by booking, in pools that limit its total sessions. The keys have
	// no job.
	jobs map[shareKey]map[uint64]int
}

// firstOpen returns the group of a share key with the earliest opening; 0: there is none.
func (b *Book) firstOpen(k shareKey) seatGroup {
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

func (b *Book) openFromSeat(pool uint32) func(seat uint32) Time {
	return func(seat uint32) Time {
		from, _ := b.openFrom(pool, b.groupOn(pool, seat))
		return from
	}
}

// eachGroupOf visits the groups of a share key in no order that means anything.
func (b *Book) eachGroupOf(k shareKey, visit func(g seatGroup)) {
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

// findOnly finds the group of a share key that has one; 0: it has none, or several.
func (b *Book) findOnly(k shareKey) seatGroup {
	if !b.pools.At(k.pool).Suite {
		return seatGroup(b.findGroup(k))
	}
	if slot := b.findDraw(holderKey{share: k}); slot != 0 {
		return groupOfDraw(slot)
	}
	return 0
}

// addOnly indexes the only group of a share key.
func (b *Book) addOnly(k shareKey, g seatGroup) {
	if slot := g.draw(); slot != 0 {
		b.drawByHolder.Add(b.holderHash(holderKey{share: k}), slot, b.drawHash)
	} else {
		b.groupByShare.Add(b.shareHash(k), uint32(g), b.groupHash)
	}
}

func (b *Book) dropOnly(k shareKey, g seatGroup) {
	if slot := g.draw(); slot != 0 {
		b.drawByHolder.Remove(b.holderHash(holderKey{share: k}), slot)
	} else {
		b.groupByShare.Remove(b.shareHash(k), uint32(g))
	}
}

// indexGroup makes a new group findable by its share key.
func (b *Book) indexGroup(k shareKey, g seatGroup) {
	b.countJobGroups(k, 1)
	b.addGroup(k, g)
}

func (b *Book) countJobGroups(k shareKey, n int) {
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

func (b *Book) countAllJobGroups() {
	b.bookedLeases.All(func(slot uint32, x *BookedLease) bool {
		if l := b.leases.At(slot); x.Number != 0 && l != nil && !l.free() && b.groups.At(l.Group).Shared && b.members(l.Group)[0] == slot {
			b.countJobGroups(b.shareKeyAt(l.Group), 1)
		}
		return true
	})
}

// eachOtherJob visits the keys under which the principal of k has seats of other bookings, or seats
// outside of any booking.
func (b *Book) eachOtherJob(k shareKey, visit func(other shareKey)) {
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

func (b *Book) addGroup(k shareKey, g seatGroup) {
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

// unindexGroup forgets a group that ends; seat was its first.
func (b *Book) unindexGroup(k shareKey, g seatGroup, seat uint32) {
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

// reindexGroup updates a group's key in its heap after its leases or seats have changed. The group
// may have ended.
func (b *Book) reindexGroup(g seatGroup) {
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
	if seat := b.seatsAt(g)[0]; c != nil && c.Has(seat) { // an unshared charge is not among them
		from, _ := b.openFrom(pool, g)
		c.Move(seat, from)
	}
}

// crowdsAnEntry is how many heaps one entry corrects keys in.
const crowdsAnEntry = 32

// correctCrowdKeys corrects a bounded number of keys that claim an opening too early.
func (b *Book) correctCrowdKeys() {
	heaps, left := crowdsAnEntry, correctStep
	for k, c := range b.crowds.of { // whichever: no answer depends on it
		if left = c.CorrectKeys(b.Now(), left, b.openFromSeat(k.pool)); left == 0 || heaps == 0 {
			return
		}
		heaps--
	}
}

// sharedByDraw reports whether a pool is a suite's component, whose charges are shared and found
// through the draw that pays for them.
func (b *Book) sharedByDraw(pool uint32) bool {
	return b.pools.At(pool).Draw.Suite && b.corrects(nextSeat)
}

// groupIndexed says whether a group is found by its share key, and not too late.
func (b *Book) groupIndexed(k shareKey, g seatGroup) bool {
	c := b.crowds.of[k]
	if c == nil {
		return b.findOnly(k) == g
	}
	from, _ := b.openFrom(k.pool, g)
	key, found := c.KeyOf(b.seatsAt(g)[0])
	return c.Len() > 1 && found && key <= from
}

func (b *Book) drawIndexed(k holderKey, slot uint32) bool {
	if k.session != 0 {
		return b.findDraw(k) == slot
	}
	return b.groupIndexed(k.share, groupOfDraw(slot))
}

// findGroup gives the slot of the charge that the masked principal shares; 0: none.
func (b *Book) findGroup(k shareKey) uint32 {
	return b.groupByShare.Find(b.shareHash(k), func(slot uint32) bool { return b.shareKeyAt(slot) == k })
}

// shareKeyAt is the key of a shared charge. Its members agree on it.
func (b *Book) shareKeyAt(slot uint32) shareKey {
	return b.shareKeyOfLease(b.groups.At(slot).Pool, b.members(slot)[0])
}

// shareKeyOfLease is the key of a lease in its own pool or in the suite that pays for it.
func (b *Book) shareKeyOfLease(pool, lease uint32) shareKey {
	k := shareKeyOf(pool, b.pools.At(pool).Share.By, b.principalOf(b.leases.At(lease).Session))
	k.job = b.bookedLease(lease).Number
	return k
}

func (b *Book) groupHash(slot uint32) uint64 { return b.shareHash(b.shareKeyAt(slot)) }

func (b *Book) shareHash(k shareKey) uint64 {
	var buf [128]byte // enough for usual names; it is cleared at each call
	key := binary.AppendUvarint(binary.LittleEndian.AppendUint32(buf[:0], k.pool), k.job)
	for _, field := range [...]string{k.user, k.host, k.display, k.vendor} {
		key = append(append(key, field...), ownerEnd...)
	}
	return maphash.Bytes(b.groupByShare.Seed(), key)
}
