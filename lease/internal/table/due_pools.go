package table

import "iter"

// DueByPool is the due index of all leases: a heap for each pool, and above them one of the
// pools by the earliest key of each. So a denial that asks what is due in its own pools
// does not look at what is due in others, however much that is.
type DueByPool[T ~int64] struct {
	n     int // leases in all heaps
	heaps []*Due[T]
	// first is lazy like the heaps: the key of a pool may be too early, never too late.
	first Due[T]
	// pos is that of all heaps: a lease is in one of them.
	pos *Positions
}

// Len is the number of slots in all heaps.
func (d *DueByPool[T]) Len() int { return d.n }

// heap is that of a pool; nil if the pool has no lease.
func (d *DueByPool[T]) heap(pool uint32) *Due[T] {
	if int(pool) >= len(d.heaps) {
		return nil
	}
	return d.heaps[pool]
}

// Push adds a slot to the heap of a pool.
func (d *DueByPool[T]) Push(pool, slot uint32, key T) {
	for int(pool) >= len(d.heaps) {
		d.heaps = append(d.heaps, nil)
	}
	h := d.heaps[pool]
	if h == nil {
		if d.pos == nil {
			d.pos = new(Positions)
		}
		h = NewDue[T](d.pos)
		d.heaps[pool] = h
	}
	h.Push(slot, key)
	d.n++
	if d.first.position(pool) < 0 {
		d.first.Push(pool, key)
	} else {
		d.first.hasten(pool, key)
	}
}

// Remove takes a slot out of the heap of a pool, if it is there.
func (d *DueByPool[T]) Remove(pool, slot uint32) {
	h := d.heap(pool)
	if h == nil || h.position(slot) < 0 {
		return
	}
	h.Remove(slot)
	d.n--
	if h.n == 0 {
		d.first.Remove(pool)
		d.heaps[pool] = nil
	}
}

// syncPool gives a pool the earliest key of its heap.
func (d *DueByPool[T]) syncPool(pool uint32) {
	d.first.Move(pool, *d.heaps[pool].keys.at(0))
}

// Top gives the lease that is due longest at t in some pools; of equal ones that with
// the lowest slot.
func (d *DueByPool[T]) Top(t T, pools []uint32, trueKey func(slot uint32) T) (slot, pool uint32, ok bool) {
	var best dueEntry[T]
	for _, p := range pools {
		h := d.heap(p)
		if h == nil || *h.keys.at(0) > t {
			continue
		}
		s, due := h.Top(t, trueKey)
		d.syncPool(p)
		if e := (dueEntry[T]{*h.keys.at(0), s}); due && (!ok || e.before(best)) {
			best, pool, ok = e, p, true
		}
	}
	return best.slot, pool, ok
}

// CorrectKeys corrects up to n keys that look due at t, until one really is.
func (d *DueByPool[T]) CorrectKeys(t T, n int, trueKey func(slot uint32) T) {
	for n > 0 && d.first.n > 0 {
		e := d.first.entry(0)
		if e.key > t {
			return
		}
		left := d.heaps[e.slot].CorrectKeys(t, n, trueKey)
		d.syncPool(e.slot)
		if left == n {
			if d.first.entry(0) == e {
				return // it really is due
			}
			left-- // correcting a pool counts as correcting a key
		}
		n = left
	}
}

// DueBy is Due.DueBy over all pools.
func (d *DueByPool[T]) DueBy(t T, limit, corrections int, trueKey func(slot uint32) T) (slots []uint32, done bool) {
	corrected := 0
	for _, pool := range d.poolsBy(t) {
		if len(slots) == limit || corrected == corrections {
			break
		}
		more, n := d.heaps[pool].findDue(t, limit-len(slots), corrections-corrected, trueKey)
		d.syncPool(pool)
		slots, corrected = append(slots, more...), corrected+n
	}
	return slots, len(slots) == limit || corrected < corrections
}

// Walk visits the leases whose key is at most t, in no order that means anything.
func (d *DueByPool[T]) Walk(t T, visit func(slot uint32) bool) {
	goOn := true
	for _, pool := range d.poolsBy(t) {
		d.heaps[pool].Walk(t, func(slot uint32) bool {
			goOn = visit(slot)
			return goOn
		})
		if !goOn {
			return
		}
	}
}

// poolsBy lists the pools that look as if something of theirs were due at t.
func (d *DueByPool[T]) poolsBy(t T) (pools []uint32) {
	d.first.Walk(t, func(pool uint32) bool {
		pools = append(pools, pool)
		return true
	})
	return pools
}

// KeyOf is the key under which a lease of a pool stands.
func (d *DueByPool[T]) KeyOf(pool, slot uint32) (T, bool) {
	h := d.heap(pool)
	if h == nil {
		return 0, false
	}
	if p := d.first.position(pool); p < 0 || d.first.entry(p).key > *h.keys.at(0) {
		return 0, false // the pool would be found too late, and the lease with it
	}
	return h.KeyOf(slot)
}

// SlotsOf yields the slots of one pool in no particular order. The heap must not change meanwhile.
func (d *DueByPool[T]) SlotsOf(pool uint32) iter.Seq[uint32] {
	return func(yield func(slot uint32) bool) {
		h := d.heap(pool)
		for i := 0; h != nil && i < h.Len() && yield(h.SlotAt(i)); i++ {
		}
	}
}

// WalkPool is Walk for the slots of one pool.
func (d *DueByPool[T]) WalkPool(pool uint32, t T, visit func(slot uint32) bool) {
	if h := d.heap(pool); h != nil {
		h.Walk(t, visit)
	}
}
