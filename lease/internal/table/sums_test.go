package table

import (
	"math/rand/v2"
	"testing"
)

func TestRangeSumTreeGivesTheSameSumsAsScanningAMap(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	var sums Sums[int64]
	amounts := map[int64]int{}
	for range 5000 {
		key, n := rnd.Int64N(200), rnd.IntN(5)-2
		sums.Add(key, n)
		amounts[key] += n

		after, want := rnd.Int64N(202)-1, 0
		for key, n := range amounts {
			if key > after {
				want += n
			}
		}
		if got := sums.After(after); got != want {
			t.Fatalf("After(%d) = %d, want %d", after, got, want)
		}
	}
	var rebuilt Sums[int64]
	for key, n := range amounts {
		rebuilt.Add(key, n)
	}
	if !sums.Equal(&rebuilt) {
		t.Error("the same amounts in another order are not equal")
	}
	if rebuilt.Add(7, 1); sums.Equal(&rebuilt) {
		t.Error("different amounts are equal")
	}
}
