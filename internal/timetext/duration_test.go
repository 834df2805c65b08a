package timetext

import (
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

const day = 24 * time.Hour

func TestParseDurationAcceptsAllSupportedForms(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "0d": 0, "90s": 90 * time.Second, "1h30m": 90 * time.Minute, "1.5µs": 1500, "168h0m0s": 7 * day,
		"7d": 7 * day, "1d12h": 36 * time.Hour, "2w": 14 * day, "1w2d3h4m5s6ms": 9*day + 3*time.Hour + 4*time.Minute + 5006*time.Millisecond,
		"1.5d": 36 * time.Hour, ".5w": 84 * time.Hour, "0.1d": 144 * time.Minute, "-1d12h": -36 * time.Hour, "+1d": day,
		// These forms appear in license files, messages and the dashboard.
		"14 days": 14 * day, "1 day": day, "1 h 30 min": 90 * time.Minute, "3 d 4 h": 76 * time.Hour, "2 min 05 s": 125 * time.Second,
		" 7d\r\n": 7 * day, "14\u00a0days": 14 * day,
		"106751d23h47m16.854775807s": math.MaxInt64,
	} {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("%q = %v, %v; want %v", text, got, err, want)
		}
	}
}

func TestInvalidDurationsSayWhatIsAccepted(t *testing.T) {
	const example, tooLong = "such as 90s, 1h30m or 7d", "292 years"
	for text, want := range map[string]string{
		"": example, "-": example, "d": example, "soon": example, "1,5h": example, "1 5h": example, "1d-1h": example, "--1d": example,
		"-+1d": example, "1..5d": example, "1:30": example, "\xff": example,
		"30": "the unit is missing", "1h30": "the unit is missing", "1M": `unknown unit "M"`, "1y": `unknown unit "y"`,
		"106752d": tooLong, "15251w": tooLong, "106751d23h47m16.854775808s": tooLong, "99999999999999999999d": tooLong, "2562048h": tooLong,
		strings.Repeat("0", maxBytes) + "s": "longer than 128 bytes",
	} {
		if got, err := ParseDuration(text); err == nil || got != 0 || !strings.Contains(err.Error(), want) {
			t.Errorf("%q = %v, %v; want an error with %q", text, got, err, want)
		}
	}
	if _, err := ParseDuration(strings.Repeat("0", maxBytes-1) + "d"); err != nil {
		t.Errorf("at the length limit: %v", err)
	}
}

// The expected sum is computed without overflow, and many of the sums do not fit in a time.Duration.
func TestParseDurationSumsItsTermsOrReportsOverflow(t *testing.T) {
	names := []string{"w", "weeks", "d", "days", "h", "min", "m", "s", "ms", "ns"}
	lengths := []time.Duration{7 * day, 7 * day, day, day, time.Hour, time.Minute, time.Minute, time.Second, time.Millisecond, 1}
	r := rand.New(rand.NewPCG(1, 2))
	overflows := 0
	for range 5000 {
		text, sum := "", new(big.Int)
		for range 1 + r.IntN(4) {
			i := r.IntN(len(names))
			n := r.Uint64N(uint64(math.MaxInt64/lengths[i])) >> r.IntN(2)
			text += fmt.Sprint(n) + " "[:r.IntN(2)] + names[i] + " "[:r.IntN(2)]
			sum.Add(sum, new(big.Int).Mul(new(big.Int).SetUint64(n), big.NewInt(int64(lengths[i]))))
		}
		got, err := ParseDuration(text)
		if sum.IsInt64() != (err == nil) || err == nil && int64(got) != sum.Int64() {
			t.Fatalf("%q = %d, %v; the sum is %v ns", text, got, err, sum)
		}
		if err != nil {
			overflows++
		}
	}
	if overflows < 500 || overflows > 4500 {
		t.Errorf("%d of 5000 sums overflow, so one case is hardly tested", overflows)
	}
}

func FuzzParseDuration(f *testing.F) {
	for _, seed := range []string{"7d", "1w2d3h4m5.5s", "1 h 30 min", "-2562047h47m16.854775808s", "106751d23h47m16.854775807s", "1.µs", "\x1b[2J",
		"9223372036854775808ns9223372036854775808ns"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseDuration(text)
		if want, stdErr := time.ParseDuration(text); stdErr == nil && len(text) <= maxBytes && (err != nil || got != want) {
			t.Fatalf("%q = %v, %v; the standard library reads %v", text, got, err, want)
		}
		if err != nil {
			checkMessage(t, err)
			return
		}
		if got < 0 && !strings.Contains(text, "-") {
			t.Errorf("%q overflows to %v", text, got)
		}
		if again, err := ParseDuration(got.String()); err != nil || again != got {
			t.Errorf("%q is printed as %v, which reads as %v, %v", text, got, again, err)
		}
	})
}

func checkMessage(t *testing.T, err error) {
	t.Helper()
	if text := err.Error(); strings.ContainsAny(text, "\r\n\x1b\x00") || len(text) > 700 {
		t.Errorf("the message is not one short line: %q", text)
	}
}
