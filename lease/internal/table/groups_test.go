package table

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestGroupsAndTheirSnapshotsBehaveLikeMaps(t *testing.T) {
	type state struct {
		groups Groups[int]
		model  map[string][]int
	}
	rnd := rand.New(rand.NewPCG(1, 2))
	states := []state{{model: map[string][]int{}}}
	for range 1000 {
		last := states[len(states)-1]
		next := state{last.groups, maps.Clone(last.model)}
		name := fmt.Sprint(rnd.IntN(30))
		items := rnd.Perm(rnd.IntN(3))
		next.groups.Set(name, items)
		next.model[name] = items
		if len(items) == 0 {
			delete(next.model, name)
		}
		states = append(states, next)
	}
	for i, s := range states {
		var all []int
		for _, name := range slices.Sorted(maps.Keys(s.model)) {
			all = append(all, s.model[name]...)
			if got := s.groups.Of(name); !slices.Equal(got, s.model[name]) {
				t.Fatalf("state %d: %s has %v, want %v", i, name, got, s.model[name])
			}
		}
		if got := slices.Collect(s.groups.All); !slices.Equal(got, all) || s.groups.Len() != len(all) {
			t.Fatalf("state %d: got %v with length %d, want %v", i, got, s.groups.Len(), all)
		}
		if len(all) > 0 && s.groups.Last() != all[len(all)-1] {
			t.Fatalf("state %d: the last item of %v is not %d", i, all, s.groups.Last())
		}
		earlier := states[max(0, i-rnd.IntN(4))]
		got := s.groups.Differs(earlier.groups, func(a, b []int) bool { return !slices.Equal(a, b) })
		if want := !maps.EqualFunc(s.model, earlier.model, slices.Equal); got != want {
			t.Fatalf("state %d: Differs is %t for %v and %v", i, got, s.model, earlier.model)
		}
	}
}

func TestComparingTwoSnapshotsOfGroupsSkipsWhatTheyShare(t *testing.T) {
	const names = 20_000
	var before Groups[int]
	for n := range names {
		before.Set(fmt.Sprint(n), []int{n})
	}
	after := before
	after.Set("5000x", []int{0})
	compared := 0
	after.Differs(before, func(_, _ []int) bool {
		compared++
		return false
	})
	if compared == 0 || compared > names/100 {
		t.Errorf("%d of %d lists were compared after one change", compared, names)
	}
}
