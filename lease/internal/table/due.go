package table

import "math"

// Due orders slots by the time at which they fall due. The heap is lazy: a key may be too early,
// never too late, and is corrected when it reaches the top. So a heartbeat, which only postpones,
// costs nothing here. Methods learn the real time of a slot from trueKey. The zero value is empty.
type Due[T ~int64] struct {
	n int
	// keys and slots are the heap, in two lists because a struct of both would be padded.
	keys  list[T]
	slots list[uint32]
	// pos may be shared; see NewDue.
	pos *Positions
}

// Positions holds for each slot its position in a heap plus one; 0 means that it is in none.
type Positions = list[uint32]

// NewDue returns an empty heap that shares pos with others, which saves each a list as long as
// the highest slot. A slot may be in only one of them.
func NewDue[T ~int64](pos *Positions) *Due[T] { return &Due[T]{pos: pos} }

// Len is the number of slots in the heap.
func (d *Due[T]) Len() int { return d.n }

// SlotAt returns the slot at position i, which is below Len. The order may differ between replicas.
func (d *Due[T]) SlotAt(i int) uint32 { return d.entry(i).slot }

// Has reports whether a slot is in this heap, or in one that shares its positions.
func (d *Due[T]) Has(slot uint32) bool { return d.position(slot) >= 0 }

// KeyOf returns the key that a slot has in this heap.
func (d *Due[T]) KeyOf(slot uint32) (key T, ok bool) {
	i := d.position(slot)
	if i < 0 || i >= d.n || d.entry(i).slot != slot {
		return 0, false
	}
	return d.entry(i).key, true
}

type dueEntry[T ~int64] struct {
	key  T
	slot uint32
}

func (e dueEntry[T]) before(f dueEntry[T]) bool {
	return e.key < f.key || e.key == f.key && e.slot < f.slot
}

func (d *Due[T]) entry(i int) dueEntry[T] {
	return dueEntry[T]{*d.keys.at(uint32(i)), *d.slots.at(uint32(i))}
}

func (d *Due[T]) set(i int, e dueEntry[T]) {
	*d.keys.at(uint32(i)), *d.slots.at(uint32(i)) = e.key, e.slot
	*d.pos.at(e.slot) = uint32(i + 1)
}

// position is where in the heap a slot stands; -1 if it is not there.
func (d *Due[T]) position(slot uint32) int {
	if !d.pos.has(slot) {
		return -1
	}
	return int(*d.pos.at(slot)) - 1
}

// Push adds a slot that is not in the heap.
func (d *Due[T]) Push(slot uint32, key T) {
	if d.pos == nil {
		d.pos = new(Positions)
	}
	d.pos.grow(slot)
	d.keys.grow(uint32(d.n))
	d.slots.grow(uint32(d.n))
	d.set(d.n, dueEntry[T]{key, slot})
	d.n++
	d.up(d.n - 1)
}

// Remove takes a slot out, if it is there.
func (d *Due[T]) Remove(slot uint32) {
	i := d.position(slot)
	if i < 0 {
		return
	}
	*d.pos.at(slot) = 0
	d.n--
	if i == d.n {
		return
	}
	d.set(i, d.entry(d.n))
	d.down(d.up(i))
}

// hasten moves a slot that is there to an earlier key, if the key is earlier.
func (d *Due[T]) hasten(slot uint32, key T) {
	if i := d.position(slot); key < *d.keys.at(uint32(i)) {
		*d.keys.at(uint32(i)) = key
		d.up(i)
	}
}

// Move gives a slot that is there another key.
func (d *Due[T]) Move(slot uint32, key T) {
	i := d.position(slot)
	*d.keys.at(uint32(i)) = key
	d.down(d.up(i))
}

// Top gives the earliest slot whose true key is at most t, correcting the keys that
// looked so and were not.
func (d *Due[T]) Top(t T, trueKey func(slot uint32) T) (slot uint32, ok bool) {
	d.CorrectKeys(t, d.n, trueKey)
	if d.n == 0 || *d.keys.at(0) > t {
		return 0, false
	}
	return *d.slots.at(0), true
}

// Earliest returns what Top returns and corrects nothing, so readers may call it. It visits only
// entries whose keys come before the result.
func (d *Due[T]) Earliest(t T, trueKey func(slot uint32) T) (slot uint32, ok bool) {
	best := dueEntry[T]{t, math.MaxUint32}
	var from func(i int)
	from = func(i int) {
		if i >= d.n || !d.entry(i).before(best) {
			return
		}
		s := *d.slots.at(uint32(i))
		if e := (dueEntry[T]{trueKey(s), s}); e.before(best) {
			best, ok = e, true
		}
		from(2*i + 1)
		from(2*i + 2)
	}
	from(0)
	return best.slot, ok
}

// CorrectKeys corrects up to n keys that come first and look due at t, until one really is.
// It says how many of the n are left.
func (d *Due[T]) CorrectKeys(t T, n int, trueKey func(slot uint32) T) int {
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

// DueBy gives slots whose true key is at most t, at most limit of them. It corrects the
// keys that looked due and were not, at most corrections of them: done is false if there
// may be more, and then slots may be too few.
func (d *Due[T]) DueBy(t T, limit, corrections int, trueKey func(slot uint32) T) (slots []uint32, done bool) {
	slots, corrected := d.findDue(t, limit, corrections, trueKey)
	return slots, len(slots) == limit || corrected < corrections
}

// findDue is DueBy, and returns how many keys it corrected.
func (d *Due[T]) findDue(t T, limit, corrections int, trueKey func(slot uint32) T) (slots []uint32, corrected int) {
	var early []uint32
	d.Walk(t, func(slot uint32) bool {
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

// Walk visits the slots whose key is at most t, in no order that means anything.
func (d *Due[T]) Walk(t T, visit func(slot uint32) bool) {
	goOn := true
	var from func(i int)
	from = func(i int) {
		if !goOn || i >= d.n || *d.keys.at(uint32(i)) > t {
			return
		}
		goOn = visit(*d.slots.at(uint32(i)))
		from(2*i + 1)
		from(2*i + 2)
	}
	from(0)
}

func (d *Due[T]) up(i int) int {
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

func (d *Due[T]) down(i int) {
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
