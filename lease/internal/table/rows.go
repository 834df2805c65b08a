package table

// Slot is the type of a row number. Each table has its own, so that the compiler rejects a slot of another table.
type Slot interface{ ~uint32 }

// pageSize is the number of rows in a page. The first write to a page after a snapshot copies the whole page. Row
// sizes are chosen so that a page wastes no space in Go's memory allocator; see lease/DESIGN.md.
const pageSize = 64

// Rows is a paged, copy-on-write vector. A copy of the struct is a read-only snapshot, provided that all later
// writes to the original use a new generation number. Slices and pointers inside a row are shared with
// snapshots, so replace them instead of modifying their contents.
type Rows[S Slot, T any] struct {
	gen   uint64 // the copy-on-write generation that may modify the list of pages in place
	pages []*[pageSize]T
	// gens records the copy-on-write generation that created each page, and only the writer reads it. The generations
	// are stored outside the pages, because eight more bytes per page would make Go's allocator round up to a larger
	// size.
	gens []uint64
}

// At returns row i for reading, or nil if its page was never written.
func (v *Rows[S, T]) At(i S) *T {
	p := i / pageSize
	if int(p) >= len(v.pages) || v.pages[p] == nil {
		return nil
	}
	return &v.pages[p][i%pageSize]
}

// Edit returns row i for writing in the given copy-on-write generation.
func (v *Rows[S, T]) Edit(gen uint64, i S) *T {
	p := int(i / pageSize)
	if v.gen != gen {
		own := make([]*[pageSize]T, len(v.pages), max(cap(v.pages), p+1))
		copy(own, v.pages)
		v.pages = own
		v.gen = gen
	}
	for p >= len(v.pages) {
		v.pages = append(v.pages, nil)
		v.gens = append(v.gens, gen)
	}
	switch pg := v.pages[p]; {
	case pg == nil:
		v.pages[p] = new([pageSize]T)
		v.gens[p] = gen
	case v.gens[p] != gen:
		own := *pg
		v.pages[p] = &own
		v.gens[p] = gen
	}
	return &v.pages[p][i%pageSize]
}

// All calls yield for every row of every allocated page, in order, until yield returns false.
func (v *Rows[S, T]) All(yield func(i S, r *T) bool) { v.From(0, yield) }

// From is like All but starts at row i.
func (v *Rows[S, T]) From(i S, yield func(i S, r *T) bool) {
	k := int(i % pageSize)
	for p := int(i / pageSize); p < len(v.pages); p++ {
		for ; v.pages[p] != nil && k < pageSize; k++ {
			if !yield(S(p*pageSize+k), &v.pages[p][k]) {
				return
			}
		}
		k = 0
	}
}

// list is a vector that grows in chunks, so that existing elements are not copied. Only the first chunk starts small
// and is reallocated as it grows. A small first chunk saves memory, because every pool has lists and most pools have
// few leases.
type list[T any] struct{ chunks [][]T }

const (
	chunkSize  = 1024
	firstChunk = 8
)

func (l *list[T]) at(i uint32) *T { return &l.chunks[i/chunkSize][i%chunkSize] }

// grow extends the list so that element i exists.
func (l *list[T]) grow(i uint32) {
	if l.has(i) {
		return
	}
	if len(l.chunks) == 0 {
		l.chunks = [][]T{nil}
	}
	if had := len(l.chunks[0]); had < chunkSize {
		first := make([]T, min(chunkSize, max(firstChunk, 2*had, int(i)+1)))
		copy(first, l.chunks[0])
		l.chunks[0] = first
	}
	for int(i/chunkSize) >= len(l.chunks) {
		l.chunks = append(l.chunks, make([]T, chunkSize))
	}
}

func (l *list[T]) has(i uint32) bool {
	c := int(i / chunkSize)
	return l != nil && c < len(l.chunks) && int(i%chunkSize) < len(l.chunks[c])
}
