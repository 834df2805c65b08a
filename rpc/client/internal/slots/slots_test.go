package slots

import (
	"errors"
	"testing"
)

func TestHolderWithAHighLimitLeavesTheLowSlotsFree(t *testing.T) {
	dir := t.TempDir()
	wide, narrow := &Set{Dir: dir}, &Set{Dir: dir}
	defer wide.Close()
	defer narrow.Close()
	for i, step := range []struct {
		set      *Set
		n, limit int
		want     error
	}{
		{wide, 2, 3, nil},
		{narrow, 2, 3, ErrInUse},
		{wide, 3, 3, nil}, // the failed attempt kept nothing
		{narrow, 1, 1, ErrInUse},
		{wide, 2, 3, nil},
		{narrow, 1, 1, nil},
		{wide, 1, 1, ErrInUse},
		{narrow, 2, 3, ErrInUse}, // the failed attempt released nothing
		{wide, 0, 0, nil},
		{narrow, 3, 3, nil},
	} {
		if err := step.set.Hold("cad", step.n, step.limit); !errors.Is(err, step.want) {
			t.Fatalf("step %d: got %v, want %v", i, err, step.want)
		}
	}
}
