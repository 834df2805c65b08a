package report

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/lease"
)

// maxFailureLen bounds the text of a Failure in bytes.
const maxFailureLen = 256

var nameTooLong = fmt.Sprintf("the name of a feature or vendor can have at most %d bytes", lease.MaxNameLen)

func tooLong(name string) bool { return len(name) > lease.MaxNameLen }

// cut shortens valid UTF-8 to at most n bytes.
func cut(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n], "")
}

func cutName(s string) string { return cut(s, lease.MaxNameLen) }

// serverName shortens a name that is too long. The digest keeps it different from names that begin in the same way.
func serverName(s string) string {
	if !tooLong(s) {
		return s
	}
	suffix := "~" + digest(s)
	return cut(s, lease.MaxNameLen-len(suffix)) + suffix
}

func digest(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:8])
}

// number parses digits that a pattern has matched. An empty string is parsed as 0. The result is small enough for
// sums not to overflow. addPools applies the cluster's limit.
func number(digits string) int {
	n, _ := strconv.Atoi(digits) // on overflow, Atoi returns the largest int
	return min(n, math.MaxInt32)
}

// validVersion returns v if it is a decimal number, and otherwise the empty string.
func validVersion(v string) string {
	if lease.CheckVersion(v) != nil {
		return ""
	}
	return v
}

// versionKey returns the same text for all spellings of a valid version, such as 2, 2.0 and 02.00.
func versionKey(v string) string {
	if v == "" {
		return ""
	}
	whole, fraction, _ := strings.Cut(v, ".")
	return strings.TrimLeft(whole, "0") + "." + strings.TrimRight(fraction, "0")
}

func higher(a, b string) string {
	if a == "" || lease.CompareVersions(b, a) > 0 {
		return b
	}
	return a
}

// An expiry is the end of a license's last valid day. If it is known and at is zero, the license never expires.
type expiry struct {
	at    time.Time
	known bool
}

// In a date, the years 0 and 1900 mean that the license never expires.
var neverExpires = lazyregexp.New(`(?i)^(permanent|\d+-[a-z]{3}-(0+|1900)$)`)

func parseExpiry(s string, zone *time.Location) expiry {
	if neverExpires().MatchString(s) {
		return expiry{known: true}
	}
	for _, layout := range []string{"2-Jan-2006", "2006-1-2"} {
		if day, err := time.Parse(layout, s); err == nil && day.Year() > 1900 {
			if day.Year() == 9999 { // the next day may have no RFC 3339 form
				return expiry{known: true}
			}
			return expiry{time.Date(day.Year(), day.Month(), day.Day()+1, 0, 0, 0, 0, zone), true}
		}
	}
	return expiry{}
}

// compareEnds orders the ends of licenses. The zero time, which means never, comes last.
func compareEnds(a, b time.Time) int {
	if a.IsZero() || b.IsZero() {
		return b.Compare(a)
	}
	return a.Compare(b)
}

// parseTime parses a past time of the form "[Mon ]2/10[/2025] 9:25[:07]". It returns the zero time if s has another
// form. A missing year is the latest one in which the date is not after now and falls on the given weekday.
func parseTime(s string, now time.Time) time.Time {
	weekday, rest, _ := strings.Cut(s, " ")
	if strings.Contains(weekday, "/") {
		weekday, rest = "", s
	}
	if strings.Count(rest, ":") == 1 {
		rest += ":00"
	}
	if strings.Count(rest, "/") == 2 {
		t, _ := time.ParseInLocation("1/2/2006 15:04:05", rest, now.Location())
		return t
	}
	t, err := time.Parse("1/2 15:04:05", rest)
	if err != nil {
		return time.Time{}
	}
	_, err = time.Parse("Mon", weekday)
	anyDay := err != nil              // the weekday is missing, or in another language
	latest := now.Add(26 * time.Hour) // the server can be in another time zone
	// A date falls on the same weekday again after five years at the earliest.
	for year := latest.Year(); year > latest.Year()-5; year-- {
		at := time.Date(year, t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), 0, now.Location())
		if at.Month() == t.Month() && !at.After(latest) && (anyDay || strings.EqualFold(at.Weekday().String()[:3], weekday)) {
			return at
		}
	}
	return time.Time{}
}
