package proof

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Each test case is a sequence of responses from a cluster, in which only the last response contradicts the earlier ones.
func TestClientDetectsAClonedOrRolledBackCluster(t *testing.T) {
	for name, answers := range map[string][]Position{
		"rolled back":                              {{"h", 5, 50, "a"}, {"h", 5, 49, "a"}},
		"two copies from the same position":        {{"h", 5, 10, "a"}, {"h", 5, 90, "b"}},
		"a copy of a running cluster":              {{"h", 5, 50, "a"}, {"h", 40, 90, "b"}},
		"the original again after a running copy":  {{"h", 5, 10, "a"}, {"h", 40, 50, "b"}, {"h", 5, 90, "a"}},
		"the original again after a restored copy": {{"h", 5, 50, "a"}, {"i", 3, 9, "b"}, {}, {"h", 5, 90, "a"}},
	} {
		var m Mark
		for i, p := range answers {
			var err error
			if m, err = m.Next(m, p); (reasonOf(err) == lease.Forked) != (i == len(answers)-1) {
				t.Errorf("%s, response %d: %v", name, i, err)
			}
		}
	}
}

// A client must not mistake one cluster for a clone when leaders change, backups are restored, and responses arrive in any
// order and more than once.
func TestClientNeverMistakesASingleClusterForAClone(t *testing.T) {
	type answer struct {
		asked Mark
		at    Position
	}
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var m Mark
		var given []answer
		at := Position{"first", 1, 1, "a"}
		for step := range 500 {
			switch n := random.IntN(20); {
			case n == 0:
				at = Position{fmt.Sprint(step), 3, 3, "a"}
			case n < 3:
				at.Index++
				at.Epoch, at.Run = at.Index, fmt.Sprint(random.IntN(3))
			case n < 10 || len(given) == 0:
				at.Index += random.Uint64N(3)
				given = append(given[max(0, len(given)-8):], answer{m, at})
			default:
				a := given[random.IntN(len(given))]
				var err error
				if m, err = m.Next(a.asked, a.at); err != nil || len(m.Former) > maxFormer {
					t.Fatalf("seed %d, step %d: %+v at %+v: %v", seed, step, a, m, err)
				}
			}
		}
	}
}
