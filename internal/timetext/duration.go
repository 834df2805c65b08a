package timetext

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"
)

const durationSyntax = "use numbers with the units w, d, h, m, s or ms, such as 90s, 1h30m or 7d"

// A unit is a multiple of a unit that time.ParseDuration knows.
type unit struct {
	base   string
	factor time.Duration
}

// Months and years are not units, because their length varies. Units are case-sensitive, so that "1M" is not
// silently read as one minute.
var units = map[string]unit{
	"w": {"h", 7 * 24}, "week": {"h", 7 * 24}, "weeks": {"h", 7 * 24},
	"d": {"h", 24}, "day": {"h", 24}, "days": {"h", 24},
	"h": {"h", 1}, "hour": {"h", 1}, "hours": {"h", 1},
	"m": {"m", 1}, "min": {"m", 1}, "minute": {"m", 1}, "minutes": {"m", 1},
	"s": {"s", 1}, "sec": {"s", 1}, "second": {"s", 1}, "seconds": {"s", 1},
	"ms": {"ms", 1}, "us": {"us", 1}, "\u00b5s": {"us", 1}, "\u03bcs": {"us", 1}, "ns": {"ns", 1},
}

// term matches one number and its unit at the start of a text.
var term = regexp.MustCompile(`^(\d+\.?\d*|\.\d+) ?(\pL*) ?`)

// ParseDuration parses a sum of numbers with units, such as "90s", "1h30m", "1d12h", "2w", "14 days" or "1 h 30 min".
// A day is always 24 hours. ParseDuration accepts everything that time.ParseDuration accepts, including negative
// durations, up to a length of 128 bytes.
func ParseDuration(s string) (time.Duration, error) {
	invalid := func(format string, args ...any) (time.Duration, error) {
		return 0, fmt.Errorf("%.40q is not a valid duration: %s", s, fmt.Sprintf(format, args...))
	}
	if len(s) > maxBytes {
		return invalid("it is longer than %d bytes; %s", maxBytes, durationSyntax)
	}
	text := strings.Join(strings.Fields(s), " ")
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	rest, negative := strings.CutPrefix(text, "-")
	if !negative {
		rest = strings.TrimPrefix(rest, "+")
	}
	var sum time.Duration
	for more := true; more; more = rest != "" {
		m := term.FindStringSubmatch(rest)
		if m == nil {
			return invalid("%s", durationSyntax)
		}
		rest = rest[len(m[0]):]
		u, known := units[m[2]]
		switch {
		case m[2] == "" && rest == "":
			return invalid("the unit is missing; %s", durationSyntax)
		case m[2] == "":
			return invalid("%s", durationSyntax)
		case !known:
			return invalid("unknown unit %.12q; %s", m[2], durationSyntax)
		}
		d, err := time.ParseDuration(m[1] + u.base) // the syntax is valid, so the only possible error is an overflow
		if err != nil || d > (math.MaxInt64-sum)/u.factor {
			return invalid("it is longer than the maximum of 106751d (292 years)")
		}
		sum += d * u.factor
	}
	if negative {
		return -sum, nil
	}
	return sum, nil
}

// FormatDuration omits trailing zero units, so that 1h0m0s becomes 1h. It never uses days, because earlier releases must
// be able to read the policies that contain the result.
func FormatDuration(d time.Duration) string { return zeroUnits.Replace(d.String()) }

var zeroUnits = strings.NewReplacer("h0m0s", "h", "m0s", "m")
