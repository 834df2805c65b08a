package table

import (
	"math"
	"math/rand/v2"
	"testing"
)

// Each pool has its own heap of lease deadlines, so a heap with few deadlines must use little memory.
func TestExpiryIndexOfAPoolWithOneLeaseUsesLittleMemory(t *testing.T) {
	var d DueByPool[uint32, uint32, int64]
	d.Push(3, 1, 10)
	if n := len(d.heap(3).keys.chunks[0]); n > firstChunk {
		t.Errorf("room for %d keys", n)
	}
	for i := uint32(2); i < 3*chunkSize; i++ {
		d.Push(3, i, int64(2*i))
	}
	if slot, pool, ok := d.Top(10, []uint32{2, 3, 4}, func(uint32) int64 { return 10 }); slot != 1 || pool != 3 || !ok {
		t.Errorf("slot %d of pool %d, %v", slot, pool, ok)
	}
	for i := uint32(1); i < 3*chunkSize; i++ {
		d.Remove(3, i)
	}
	if d.n != 0 || d.heap(3) != nil || d.first.n != 0 {
		t.Errorf("something is left: %+v", d)
	}
}

// Earliest and Top both return the row with the earliest deadline, but only Top corrects outdated deadlines in the heap. If
// the heap's first deadline is up to date, Earliest looks up no other deadline.
func TestDeadlineHeapFindsTheEarliestDeadlineDespiteOutdatedEntries(t *testing.T) {
	rnd := rand.New(rand.NewPCG(8, 9))
	for range 200 {
		var d Due[uint32, int64]
		truth := map[uint32]int64{}
		looks := 0
		trueKey := func(slot uint32) int64 { looks++; return truth[slot] }
		for slot := range 1 + rnd.Uint32N(300) {
			key := int64(rnd.IntN(40))
			d.Push(slot+1, key)
			truth[slot+1] = key + int64(rnd.IntN(3)*rnd.IntN(40))
		}
		now := int64(rnd.IntN(60))
		want := dueEntry[uint32, int64]{math.MaxInt64, 0}
		for slot, key := range truth {
			if e := (dueEntry[uint32, int64]{key, slot}); key <= now && e.before(want) {
				want = e
			}
		}
		if slot, ok := d.Earliest(now, trueKey); slot != want.slot && ok || ok != (want.slot != 0) {
			t.Fatalf("at %d: slot %d, %v; want %v", now, slot, ok, want)
		}
		slot, ok := d.Top(now, trueKey)
		if looks = 0; ok {
			if again, _ := d.Earliest(now, trueKey); again != slot || looks != 1 {
				t.Fatalf("slot %d after %d key lookups, want %d", again, looks, slot)
			}
		}
	}
}
