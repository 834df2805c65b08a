package table

import "iter"

// DueByPool indexes all leases by deadline. It has one heap for each pool, and a top-level heap that orders the pools
// by their earliest deadline. A checkout can therefore find the expired leases in the pools that it needs, without
// scanning other pools.
type DueByPool[P, S Slot, T ~int64] struct {
	n     int // leases in all heaps
	heaps []*Due[S, T]
	// The "first" heap orders the pools by their earliest deadline. A pool's stored deadline may be too early, but
	// never too late.
	first Due[P, T]
	// pos is shared by all per-pool heaps, because each lease is in exactly one of them.
	pos *Positions
}

// Len is the number of slots in all heaps.
func (d *DueByPool[P, S, T]) Len() int { return d.n }

// heap returns the heap of a pool, or nil if the pool has no leases.
func (d *DueByPool[P, S, T]) heap(pool P) *Due[S, T] {
	if int(pool) >= len(d.heaps) {
		return nil
	}
	return d.heaps[pool]
}

// Push adds a slot to the heap of a pool.
func (d *DueByPool[P, S, T]) Push(pool P, slot S, key T) {
	for int(pool) >= len(d.heaps) {
		d.heaps = append(d.heaps, nil)
	}
	h := d.heaps[pool]
	if h == nil {
		if d.pos == nil {
			d.pos = new(Positions)
		}
		h = NewDue[S, T](d.pos)
		d.heaps[pool] = h
	}
	h.Push(slot, key)
	d.n++
	if d.first.position(pool) < 0 {
		d.first.Push(pool, key)
	} else {
		d.first.decreaseKey(pool, key)
	}
}

// Remove takes a slot out of the heap of a pool, if it is there.
func (d *DueByPool[P, S, T]) Remove(pool P, slot S) {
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

func (d *DueByPool[P, S, T]) syncPool(pool P) {
	d.first.Move(pool, *d.heaps[pool].keys.at(0))
}

// Top returns the lease in the given pools that is most overdue at the time t. Ties go to the
// lowest slot.
func (d *DueByPool[P, S, T]) Top(t T, pools []P, trueKey func(slot S) T) (slot S, pool P, ok bool) {
	var best dueEntry[S, T]
	for _, p := range pools {
		h := d.heap(p)
		if h == nil || *h.keys.at(0) > t {
			continue
		}
		s, due := h.Top(t, trueKey)
		d.syncPool(p)
		if e := (dueEntry[S, T]{*h.keys.at(0), s}); due && (!ok || e.before(best)) {
			best = e
			pool = p
			ok = true
		}
	}
	return best.slot, pool, ok
}

// CorrectKeys updates up to n outdated deadlines that are no later than the time t. It stops at the first lease whose
// real deadline has passed.
func (d *DueByPool[P, S, T]) CorrectKeys(t T, n int, trueKey func(slot S) T) {
	for n > 0 && d.first.n > 0 {
		e := d.first.entry(0)
		if e.key > t {
			return
		}
		left := d.heaps[e.slot].CorrectKeys(t, n, trueKey)
		d.syncPool(e.slot)
		if left == n {
			if d.first.entry(0) == e {
				return // the earliest lease is really due
			}
			left-- // updating a pool's position in the top-level heap also counts toward the limit
		}
		n = left
	}
}

// DueBy is like Due.DueBy, but covers the heaps of all pools.
func (d *DueByPool[P, S, T]) DueBy(t T, limit, corrections int, trueKey func(slot S) T) (slots []S, done bool) {
	corrected := 0
	for _, pool := range d.poolsBy(t) {
		if len(slots) == limit || corrected == corrections {
			break
		}
		more, n := d.heaps[pool].findDue(t, limit-len(slots), corrections-corrected, trueKey)
		d.syncPool(pool)
		slots = append(slots, more...)
		corrected += n
	}
	return slots, len(slots) == limit || corrected < corrections
}

// Walk visits the leases whose stored deadline is no later than the time t, in no particular order.
func (d *DueByPool[P, S, T]) Walk(t T, visit func(slot S) bool) {
	keepGoing := true
	for _, pool := range d.poolsBy(t) {
		d.heaps[pool].Walk(t, func(slot S) bool {
			keepGoing = visit(slot)
			return keepGoing
		})
		if !keepGoing {
			return
		}
	}
}

func (d *DueByPool[P, S, T]) poolsBy(t T) (pools []P) {
	d.first.Walk(t, func(pool P) bool {
		pools = append(pools, pool)
		return true
	})
	return pools
}

// KeyOf returns the deadline that a pool's heap has stored for a lease.
func (d *DueByPool[P, S, T]) KeyOf(pool P, slot S) (T, bool) {
	h := d.heap(pool)
	if h == nil {
		return 0, false
	}
	if p := d.first.position(pool); p < 0 || d.first.entry(p).key > *h.keys.at(0) {
		return 0, false // the top-level heap has too late a deadline for this pool, so the lease's expiry would be missed
	}
	return h.KeyOf(slot)
}

// SlotsOf yields the slots of one pool in no particular order. The heap must not change during the iteration.
func (d *DueByPool[P, S, T]) SlotsOf(pool P) iter.Seq[S] {
	return func(yield func(slot S) bool) {
		h := d.heap(pool)
		for i := 0; h != nil && i < h.Len() && yield(h.SlotAt(i)); i++ {
		}
	}
}

// WalkPool is like Walk, but visits only the slots of one pool.
func (d *DueByPool[P, S, T]) WalkPool(pool P, t T, visit func(slot S) bool) {
	if h := d.heap(pool); h != nil {
		h.Walk(t, visit)
	}
}
