package lease_test

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestVersionsCompareAsDecimals(t *testing.T) {
	ordered := [][]string{{"", "0", "0.0", "00"}, {".05"}, {"0.5", ".5", "0.50"}, {"1", "1.0", "01.00"}, {"1.09"}, {"1.1", "1.10"}, {"1.9"}, {"2"}, {"10", "10.0"}, {"2026.0"}, {"2026.01"}}
	for i, as := range ordered {
		for j, bs := range ordered {
			for _, a := range as {
				for _, b := range bs {
					got := lease.CompareVersions(a, b)
					if (got < 0) != (i < j) || (got > 0) != (i > j) {
						t.Errorf("%q and %q: %d", a, b, got)
					}
				}
			}
		}
	}
}

func TestCheckVersionAcceptsOnlyDecimalNumbers(t *testing.T) {
	for v, ok := range map[string]bool{
		"": true, "1": true, "1.0": true, ".5": true, "2026.0": true, strings.Repeat("9", 20): true,
		".": false, "1.": false, "1.2.3": false, "v1": false, "1,0": false, "-1": false, "1e3": false, " 1": false, "١": false, strings.Repeat("9", 21): false,
	} {
		if err := lease.CheckVersion(v); (err == nil) != ok {
			t.Errorf("%q: %v", v, err)
		}
	}
}

// FuzzVersions checks that valid versions are totally ordered, and that leading and trailing zeros make no difference.
func FuzzVersions(f *testing.F) {
	for _, v := range [][3]string{{"1", "1.0", "01.00"}, {"2026.0", "1.10", "1.9"}, {".5", "0.5", ""}, {"1e3", "١", "-1"}} {
		f.Add(v[0], v[1], v[2])
	}
	f.Fuzz(func(t *testing.T, a, b, c string) {
		for _, v := range []string{a, b, c} {
			if lease.CheckVersion(v) != nil {
				return
			}
			more := "0" + v
			if strings.Contains(v, ".") {
				more += "0"
			}
			if v != "" && lease.CompareVersions(v, more) != 0 {
				t.Errorf("%q is not %q", v, more)
			}
		}
		ab, ba, bc, ac := lease.CompareVersions(a, b), lease.CompareVersions(b, a), lease.CompareVersions(b, c), lease.CompareVersions(a, c)
		if ab != -ba {
			t.Errorf("%q and %q: %d one way, %d the other", a, b, ab, ba)
		}
		if ab <= 0 && bc <= 0 && ac > 0 || ab == 0 && ac != bc {
			t.Errorf("%q, %q, %q are not ordered consistently: %d %d %d", a, b, c, ab, bc, ac)
		}
	})
}
