package cli

import "testing"

func TestRangesCollapsesConsecutiveSeatNumbers(t *testing.T) {
	for want, list := range map[string][]int32{"": nil, "7": {7}, "1-2": {2, 1}, "1-3,7,9-10": {1, 2, 3, 7, 10, 9}} {
		if got := Ranges(list); got != want {
			t.Errorf("%v: %q, want %q", list, got, want)
		}
	}
}

func TestPluralUsesTheSingularOnlyForOne(t *testing.T) {
	for n, want := range []string{"0 seats", "1 seat", "2 seats"} {
		if got := Plural(n, "seat"); got != want {
			t.Errorf("Plural(%d) = %q, want %q", n, got, want)
		}
	}
}
