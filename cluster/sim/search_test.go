package sim

import (
	"flag"
	"strings"
	"sync"
	"testing"
	"time"
)

// The mutation tests in tools/mutants use these flags to choose the simulations and invariants that should detect a mutant.
var (
	searchSeeds      = flag.Int("search-seeds", 2, "how many seeds the search tries")
	searchInvariants = flag.String("search-invariants", "", "space-separated invariants that the search looks for (default: all)")
	searchFaults     = flag.String("search-faults", "", "space-separated faults that the search injects (default: all)")
	searchRuled      = flag.Bool("search-ruled", false, "search in runs with policies, a queue, bookings and borrowing")
)

// TestSearchFindsNoViolation runs short simulations and stops at the first violation of
// one of the selected invariants.
func TestSearchFindsNoViolation(t *testing.T) {
	var once sync.Once
	runParallel(*searchSeeds, func(i int) bool {
		// Half of the simulations continue after their first violation, because a violation of an invariant that the flags select
		// may come later.
		seed := uint64(i) + 1
		r := simulate(t, Config{Seed: seed, Length: 5 * time.Minute, StopAtFirst: i%2 == 0, Ruled: *searchRuled,
			Faults: strings.Fields(*searchFaults), RaftTimeout: time.Duration(1+i%3) * time.Second})
		for _, v := range r.Violations {
			if selected(v) {
				once.Do(func() { t.Errorf("seed %d violates %s", seed, v) })
				return false
			}
		}
		return true
	})
}

func selected(violation string) bool {
	for invariant := range strings.FieldsSeq(*searchInvariants) {
		if strings.HasPrefix(violation, invariant) {
			return true
		}
	}
	return *searchInvariants == ""
}
