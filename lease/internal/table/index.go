package table

import (
	"hash/maphash"
	"iter"
	"runtime"
)

// A row number (slot) has SlotBits bits. Row number 0 means "no row".
const (
	SlotBits = 24
	MaxSlot  = 1<<SlotBits - 1
)

// Index is a hash index that finds a row number (slot) from the hash of the row's key. The index needs only six bytes
// per row, whereas a Go map would store a second copy of each key. The index grows by one table of 256 cells at a
// time, so no single command has to rehash everything (extendible hashing; Fagin, Nievergelt, Pippenger and Strong,
// 1979).
//
// The hash seed is random in each process, because clients choose session IDs and could otherwise force collisions.
// The layout of the index therefore differs between replicas, and no result may depend on the layout. The index cannot
// be iterated, and is not stored in snapshots.
type Index[S Slot] struct {
	seed  maphash.Seed
	depth uint     // the number of leading hash bits that select an element of dir
	dir   []uint32 // indexes into table
	table []*indexTable
	used  []uint16 // number of cells in use in each table
	local []uint8  // number of leading bits that the hashes in each table share
	n     int
}

// indexTable is an open-addressing hash table. Each cell holds a row number and the last 8 bits of the row's hash, or
// 0 if the cell is empty. The 8 hash bits give the row's preferred (home) position in the table. The "marks" array
// holds the first 16 bits of each cell's hash. With these stored bits, the index can move cells without reading the
// rows, which avoids cache misses. The stored bits also let a lookup skip most rows that do not match.
type indexTable struct {
	cells [indexCells]uint32
	marks [indexCells]uint16
}

const (
	indexCells = 256
	// A table is split when indexFull of its cells are in use, because linear probing is slow in a fuller table.
	indexFull = indexCells * 7 / 8
	homeShift = SlotBits
	markBits  = 16
)

// NewIndex returns an empty index with a random seed.
func NewIndex[S Slot]() Index[S] {
	return Index[S]{
		seed: maphash.MakeSeed(), dir: []uint32{0}, table: []*indexTable{{}},
		used: []uint16{0}, local: []uint8{0},
	}
}

// Seed returns the seed that callers must use to hash keys for this index.
func (x *Index[S]) Seed() maphash.Seed { return x.seed }

// Len is the number of slots in the index.
func (x *Index[S]) Len() int { return x.n }

func (x *Index[S]) tableOf(h uint64) uint32 { return x.dir[h>>(64-x.depth)] }

// Find returns the row number with the given hash, or 0 if there is none. Find calls the callback to confirm that a
// candidate row has the right key.
func (x *Index[S]) Find(h uint64, same func(slot S) bool) S {
	t := x.table[x.tableOf(h)]
	home := uint8(h)
	mark := uint16(h >> (64 - markBits))
	for i := home; t.cells[i] != 0; i++ {
		if t.marks[i] == mark && uint8(t.cells[i]>>homeShift) == home && same(S(t.cells[i]&MaxSlot)) {
			return S(t.cells[i] & MaxSlot)
		}
	}
	return 0
}

// fillBatch is how many slots Fill adds at a time.
const fillBatch = 64

// Fill adds many rows at once. Rows whose key is already in the index are skipped, and their numbers are returned.
func (x *Index[S]) Fill(slots iter.Seq[S], hash func(slot S) uint64, same func(x, y S) bool) (duplicates []S) {
	some := make([]S, 0, fillBatch)
	for slot := range slots {
		some = append(some, slot)
		if len(some) == fillBatch {
			duplicates = append(duplicates, x.addAll(some, hash, same)...)
			some = some[:0]
		}
	}
	return append(duplicates, x.addAll(some, hash, same)...)
}

// addAll adds a batch of rows. It first reads the target cell of every row, so that the CPU can handle the cache
// misses in parallel.
func (x *Index[S]) addAll(slots []S, hash func(slot S) uint64, same func(x, y S) bool) (duplicates []S) {
	var hashes [fillBatch]uint64
	for i, slot := range slots {
		hashes[i] = hash(slot)
	}
	touched := uint8(0)
	for _, h := range hashes[:len(slots)] {
		t := x.table[x.tableOf(h)]
		touched |= uint8(t.cells[uint8(h)]) | uint8(t.marks[uint8(h)])
	}
	runtime.KeepAlive(touched) // stops the compiler from removing the reads above
	for i, slot := range slots {
		if x.Find(hashes[i], func(other S) bool { return same(slot, other) }) != 0 {
			duplicates = append(duplicates, slot)
			continue
		}
		x.Add(hashes[i], slot, hash)
	}
	return duplicates
}

// Add inserts a row that is not in the index yet. The callback must return the hash of any row that was added earlier.
func (x *Index[S]) Add(h uint64, slot S, hash func(slot S) uint64) {
	n := x.tableOf(h)
	for x.used[n] >= indexFull {
		x.split(n, h, hash)
		n = x.tableOf(h)
	}
	x.put(n, uint32(uint8(h))<<homeShift|uint32(slot), uint16(h>>(64-markBits)))
	x.n++
}

func (x *Index[S]) put(n, cell uint32, mark uint16) {
	t := x.table[n]
	i := uint8(cell >> homeShift)
	for t.cells[i] != 0 {
		i++
	}
	t.cells[i] = cell
	t.marks[i] = mark
	x.used[n]++
}

// split divides the cells of the full table n between that table and a new one. The argument h is any hash that maps
// to table n.
func (x *Index[S]) split(n uint32, h uint64, hash func(slot S) uint64) {
	if uint(x.local[n]) == x.depth {
		wide := make([]uint32, 2*len(x.dir))
		for i, t := range x.dir {
			wide[2*i] = t
			wide[2*i+1] = t
		}
		x.dir = wide
		x.depth++
	}
	old := *x.table[n]
	other := uint32(len(x.table))
	*x.table[n] = indexTable{}
	x.used[n] = 0
	x.local[n]++
	bit := 64 - uint(x.local[n]) // the hash bit that selects between the two tables
	x.table = append(x.table, &indexTable{})
	x.used = append(x.used, 0)
	x.local = append(x.local, x.local[n])
	// Point the upper half of the directory entries for table n at the new table.
	first := (h>>(bit+1)<<1 | 1) << bit >> (64 - x.depth)
	for i := range uint64(1) << (x.depth - uint(x.local[n])) {
		x.dir[first+i] = other
	}
	for i, cell := range old.cells {
		if cell == 0 {
			continue
		}
		first := uint64(old.marks[i]) << (64 - markBits)
		if bit < 64-markBits {
			first = hash(S(cell & MaxSlot))
		}
		to := n
		if first>>bit&1 == 1 {
			to = other
		}
		x.put(to, cell, old.marks[i])
	}
}

// Remove deletes a slot with hash h and shifts later cells back to close the gap.
func (x *Index[S]) Remove(h uint64, slot S) {
	n := x.tableOf(h)
	t := x.table[n]
	gap := uint8(h)
	for t.cells[gap]&MaxSlot != uint32(slot) {
		if t.cells[gap] == 0 {
			return
		}
		gap++
	}
	for i := gap + 1; t.cells[i] != 0; i++ {
		// A cell may move back into the gap unless its preferred position is after the gap.
		if home := uint8(t.cells[i] >> homeShift); i-home >= i-gap {
			t.cells[gap] = t.cells[i]
			t.marks[gap] = t.marks[i]
			gap = i
		}
	}
	t.cells[gap] = 0
	t.marks[gap] = 0
	x.used[n]--
	x.n--
}
