package timetext

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"
)

const timeSyntax = "use a date (2026-12-25), a date and time (2026-12-25 12:00:00) or RFC 3339 (2026-12-25T12:00:00Z)"

// A layout is one accepted form of a time.
type layout struct {
	format string
	clock  bool // the form has a time of day
	zone   bool // the form names its time zone
}

// layouts has no form with slashes, because 01/02/2026 is January in some countries and February in others.
var layouts = func() []layout {
	list := []layout{{format: "20060102T150405Z", clock: true, zone: true}} // in the names of backup files
	for _, date := range []string{time.DateOnly, "2-Jan-2006"} {
		list = append(list, layout{format: date})
		for _, clock := range []string{" 15:04:05", "T15:04:05", " 15:04", "T15:04"} {
			list = append(list, layout{format: date + clock, clock: true})
			for _, zone := range []string{"Z07:00", " Z07:00", "Z0700", " Z0700", " UTC"} {
				list = append(list, layout{format: date + clock + zone, clock: true, zone: true})
			}
		}
	}
	return list
}()

// ParseTime parses an RFC 3339 time, a date such as "2026-12-25" or "25-dec-2026", or a date and a time of day such as
// "2026-12-25 12:00:00". Seconds are optional, and the time may end with "Z", "UTC" or an offset from UTC. If s names
// no time zone, it is a time in loc, or in UTC if loc is nil. A date alone means the first instant of that day.
//
// A time of day that loc skips for daylight saving time is an error. A time of day that occurs twice in loc means the
// first occurrence.
func ParseTime(s string, loc *time.Location) (time.Time, error) {
	invalid := func(format string, args ...any) (time.Time, error) {
		return time.Time{}, fmt.Errorf("%.40q is not a valid time: %s", s, fmt.Sprintf(format, args...))
	}
	if len(s) > maxBytes {
		return invalid("it is longer than %d bytes; %s", maxBytes, timeSyntax)
	}
	text := strings.ToUpper(strings.Join(strings.Fields(s), " ")) // RFC 3339 also allows "t" and "z"
	cause := ""
	for _, l := range layouts {
		t, err := time.ParseInLocation(l.format, text, time.UTC)
		if wrong, ok := errors.AsType[*time.ParseError](err); ok && strings.HasSuffix(wrong.Message, " out of range") {
			cause = cmp.Or(cause, strings.TrimPrefix(wrong.Message, ": ")+"; ")
		}
		switch {
		case err != nil:
			continue
		case l.zone:
			return t, nil
		}
		local, exists := firstInstant(t, cmp.Or(loc, time.UTC))
		if !exists && l.clock {
			return invalid("the clocks skip it when daylight saving time begins; choose another time, or add an offset such as +01:00")
		}
		return local, nil
	}
	return invalid("%s%s", cause, timeSyntax)
}

// firstInstant returns the first instant at which the clocks in loc show the date and time that wall has in UTC. If
// the clocks skip that time, it returns the instant at which they jump, and false.
func firstInstant(wall time.Time, loc *time.Location) (t time.Time, exists bool) {
	// The offset that applies is either the one of the day before or the one of the day after.
	before := wall.Add(-24 * time.Hour).In(loc)
	after := wall.Add(24 * time.Hour).In(loc)
	for _, near := range []time.Time{before, after} {
		_, offset := near.Zone()
		t = wall.Add(-time.Duration(offset) * time.Second).In(loc)
		if _, actual := t.Zone(); actual == offset {
			return t, true
		}
	}
	_, jump := before.ZoneBounds()
	return jump, false
}
