package table

import (
	"hash/maphash"
	"math/rand/v2"
	"testing"
	"unsafe"
)

// The index must agree with a map, both with a good hash function and with two bad ones. The first bad one maps all rows
// to a few positions. The second gives all hashes a common prefix that is longer than the 16 bits that the index stores.
func TestHashIndexBehavesLikeAGoMap(t *testing.T) {
	seed := maphash.MakeSeed()
	good := func(slot uint32) uint64 { return maphash.Comparable(seed, slot) }
	for name, hash := range map[string]func(slot uint32) uint64{
		"good":            good,
		"few positions":   func(slot uint32) uint64 { return good(slot) &^ 0xfc },
		"same first bits": func(slot uint32) uint64 { return good(slot)>>18 | 0xabcd<<48 },
	} {
		t.Run(name, func(t *testing.T) {
			x, in := NewIndex[uint32](), map[uint32]bool{}
			r := rand.New(rand.NewPCG(1, 2))
			const slots = 3000
			for step := range 30_000 {
				slot := 1 + r.Uint32N(slots)
				switch {
				case !in[slot] && (step < 8000 || r.IntN(2) == 0):
					x.Add(hash(slot), slot, hash)
					in[slot] = true
				case in[slot] && r.IntN(3) > 0:
					x.Remove(hash(slot), slot)
					delete(in, slot)
				}
				probe := 1 + r.Uint32N(slots)
				found := x.Find(hash(probe), func(s uint32) bool { return s == probe })
				if want := in[probe]; (found == probe) != want || !want && found != 0 || x.n != len(in) {
					t.Fatalf("step %d: slot %d found as %d, in it: %v; %d counted of %d", step, probe, found, want, x.n, len(in))
				}
			}
			for slot := range in {
				x.Remove(hash(slot), slot)
			}
			for i, table := range x.table {
				if *table != (indexTable{}) || x.used[i] != 0 {
					t.Fatal("removing all leaves something behind")
				}
			}
		})
	}
}

func TestHashIndexTableExactlyFillsAGoAllocatorSizeClass(t *testing.T) {
	if size := unsafe.Sizeof(indexTable{}); size != 1536 {
		t.Errorf("a table of the index has %d bytes, which is not an allocator size class", size)
	}
}
