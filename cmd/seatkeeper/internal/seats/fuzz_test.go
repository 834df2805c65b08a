package seats_test

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seats"
	"github.com/seatkeeper/seatkeeper/lease"
)

// FuzzItemWords checks that ParseItems returns an error or valid items for any comma-separated FEATURE[:VERSION] arguments.
func FuzzItemWords(f *testing.F) {
	for _, s := range []string{"cad", "cad:2026.0,mesh", ":", "a:,b", ",", "cad:1:2"} {
		f.Add(s, 1)
	}
	f.Fuzz(func(t *testing.T, words string, count int) {
		items, err := seats.ParseItems(strings.Split(words, " "), count)
		if err != nil {
			return
		}
		if len(items) == 0 || len(items) > lease.MaxItems {
			t.Errorf("%q: %d items", words, len(items))
		}
		for _, it := range items {
			if it.Feature == "" || len(it.Feature) > lease.MaxNameLen || it.Count < 1 {
				t.Errorf("%q: %v", words, it)
			}
		}
	})
}
