package table

import "math"

// Due is a min-heap that orders table rows (slots) by deadline. The heap is updated lazily, so a stored deadline (key)
// may be earlier than the real deadline, but never later. An outdated key is corrected when it reaches the top of the
// heap. A heartbeat only postpones a deadline, so it does not need to update the heap. Methods take a trueKey callback
// that returns a row's real deadline. The zero value is an empty heap.
type Due[S Slot, T ~int64] struct {
	n int
	// The keys and slots lists together form the heap. They are separate because a list of structs would waste memory
	// on padding.
	keys  list[T]
	slots list[S]
	// The table of positions may be shared with other heaps; see NewDue.
	pos *Positions
}

// Positions maps each row number to its position in a heap plus one. The value 0 means that the row is not in any
// heap.
type Positions = list[uint32]

// NewDue returns an empty heap that shares a Positions table with other heaps. Sharing saves memory, because the table
// has an element for every row. A row may be in only one of the heaps that share the table.
func NewDue[S Slot, T ~int64](pos *Positions) *Due[S, T] { return &Due[S, T]{pos: pos} }

// Len is the number of slots in the heap.
func (d *Due[S, T]) Len() int { return d.n }

// SlotAt returns the row number at heap position i, which must be less than Len. The order may differ between
// replicas.
func (d *Due[S, T]) SlotAt(i int) S { return d.entry(i).slot }

// Has reports whether a row is in this heap, or in another heap that shares the same Positions table.
func (d *Due[S, T]) Has(slot S) bool { return d.position(slot) >= 0 }

// KeyOf returns the deadline that the heap has stored for a row.
func (d *Due[S, T]) KeyOf(slot S) (key T, ok bool) {
	i := d.position(slot)
	if i < 0 || i >= d.n || d.entry(i).slot != slot {
		return 0, false
	}
	return d.entry(i).key, true
}

type dueEntry[S Slot, T ~int64] struct {
	key  T
	slot S
}

func (e dueEntry[S, T]) before(f dueEntry[S, T]) bool {
	return e.key < f.key || e.key == f.key && e.slot < f.slot
}

func (d *Due[S, T]) entry(i int) dueEntry[S, T] {
	return dueEntry[S, T]{*d.keys.at(uint32(i)), *d.slots.at(uint32(i))}
}

func (d *Due[S, T]) set(i int, e dueEntry[S, T]) {
	*d.keys.at(uint32(i)) = e.key
	*d.slots.at(uint32(i)) = e.slot
	*d.pos.at(uint32(e.slot)) = uint32(i + 1)
}

// position returns the position of a slot in the heap, or -1 if it is absent.
func (d *Due[S, T]) position(slot S) int {
	if !d.pos.has(uint32(slot)) {
		return -1
	}
	return int(*d.pos.at(uint32(slot))) - 1
}

// Push adds a slot that is not in the heap.
func (d *Due[S, T]) Push(slot S, key T) {
	if d.pos == nil {
		d.pos = new(Positions)
	}
	d.pos.grow(uint32(slot))
	d.keys.grow(uint32(d.n))
	d.slots.grow(uint32(d.n))
	d.set(d.n, dueEntry[S, T]{key, slot})
	d.n++
	d.up(d.n - 1)
}

// Remove removes a slot if it is present.
func (d *Due[S, T]) Remove(slot S) {
	i := d.position(slot)
	if i < 0 {
		return
	}
	*d.pos.at(uint32(slot)) = 0
	d.n--
	if i == d.n {
		return
	}
	d.set(i, d.entry(d.n))
	d.down(d.up(i))
}

func (d *Due[S, T]) decreaseKey(slot S, key T) {
	if i := d.position(slot); key < *d.keys.at(uint32(i)) {
		*d.keys.at(uint32(i)) = key
		d.up(i)
	}
}

// Move changes the key of a slot in the heap.
func (d *Due[S, T]) Move(slot S, key T) {
	i := d.position(slot)
	*d.keys.at(uint32(i)) = key
	d.down(d.up(i))
}

// Top returns the row with the earliest real deadline, if that deadline is no later than the time t. Top also corrects
// the outdated deadlines that it encounters.
func (d *Due[S, T]) Top(t T, trueKey func(slot S) T) (slot S, ok bool) {
	d.CorrectKeys(t, d.n, trueKey)
	if d.n == 0 || *d.keys.at(0) > t {
		return 0, false
	}
	return *d.slots.at(0), true
}

// Earliest returns the same row as Top but does not modify the heap, so read-only queries may call it. Earliest skips
// entries whose stored deadline is later than the best deadline found so far.
func (d *Due[S, T]) Earliest(t T, trueKey func(slot S) T) (slot S, ok bool) {
	best := dueEntry[S, T]{t, math.MaxUint32}
	var from func(i int)
	from = func(i int) {
		if i >= d.n || !d.entry(i).before(best) {
			return
		}
		s := *d.slots.at(uint32(i))
		if e := (dueEntry[S, T]{trueKey(s), s}); e.before(best) {
			best = e
			ok = true
		}
		from(2*i + 1)
		from(2*i + 2)
	}
	from(0)
	return best.slot, ok
}

// CorrectKeys updates up to n outdated deadlines at the top of the heap. It stops when the top deadline is already
// correct or is later than the time t. The result is n minus the number of updates.
func (d *Due[S, T]) CorrectKeys(t T, n int, trueKey func(slot S) T) int {
	for ; n > 0 && d.n > 0; n-- {
		e := d.entry(0)
		if e.key > t {
			return n
		}
		k := trueKey(e.slot)
		if k == e.key {
			return n
		}
		*d.keys.at(0) = k
		d.down(0)
	}
	return n
}

// DueBy returns the rows whose real deadline is no later than the time t, up to the given limit. The "corrections"
// argument limits how many outdated deadlines DueBy updates along the way. If DueBy stops because of this second
// limit, it returns false and the list may be incomplete.
func (d *Due[S, T]) DueBy(t T, limit, corrections int, trueKey func(slot S) T) (slots []S, done bool) {
	slots, corrected := d.findDue(t, limit, corrections, trueKey)
	return slots, len(slots) == limit || corrected < corrections
}

// findDue implements DueBy and also returns how many outdated deadlines it updated.
func (d *Due[S, T]) findDue(t T, limit, corrections int, trueKey func(slot S) T) (slots []S, corrected int) {
	var early []S
	d.Walk(t, func(slot S) bool {
		if trueKey(slot) <= t {
			slots = append(slots, slot)
		} else {
			early = append(early, slot)
		}
		return len(slots) < limit && len(early) < corrections
	})
	for _, slot := range early {
		i := d.position(slot)
		*d.keys.at(uint32(i)) = trueKey(slot)
		d.down(i)
	}
	return slots, len(early)
}

// Walk visits the rows whose stored deadline is no later than the time t, in no particular order.
func (d *Due[S, T]) Walk(t T, visit func(slot S) bool) {
	keepGoing := true
	var from func(i int)
	from = func(i int) {
		if !keepGoing || i >= d.n || *d.keys.at(uint32(i)) > t {
			return
		}
		keepGoing = visit(*d.slots.at(uint32(i)))
		from(2*i + 1)
		from(2*i + 2)
	}
	from(0)
}

func (d *Due[S, T]) up(i int) int {
	e := d.entry(i)
	for i > 0 {
		p := (i - 1) / 2
		if !e.before(d.entry(p)) {
			break
		}
		d.set(i, d.entry(p))
		i = p
	}
	d.set(i, e)
	return i
}

func (d *Due[S, T]) down(i int) {
	e := d.entry(i)
	for {
		c := 2*i + 1
		if c >= d.n {
			break
		}
		if c+1 < d.n && d.entry(c+1).before(d.entry(c)) {
			c++
		}
		if !d.entry(c).before(e) {
			break
		}
		d.set(i, d.entry(c))
		i = c
	}
	d.set(i, e)
}
