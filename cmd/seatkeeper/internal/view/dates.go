package view

import (
	"strings"
	"time"
)

// Day returns the date of an RFC 3339 time, as it is written.
func Day(s string) string {
	date, _, _ := strings.Cut(s, "T")
	return date
}

// inZone parses an RFC 3339 time and converts it to the UTC offset tz. An empty tz means UTC.
func inZone(instant, tz string) (time.Time, error) {
	where := time.UTC
	if zone, err := time.Parse("-07:00", tz); err == nil {
		where = zone.Location()
	}
	t, err := time.Parse(time.RFC3339, instant)
	return t.In(where), err
}

// DayIn returns the date of an RFC 3339 time at the UTC offset tz. An empty tz means UTC.
func DayIn(instant, tz string) string {
	t, err := inZone(instant, tz)
	if err != nil {
		return instant
	}
	return t.Format(time.DateOnly)
}

// LastDay returns the last second in which a license is valid, which is one second before its expiry time.
func LastDay(instant, tz string) (time.Time, error) {
	t, err := inZone(instant, tz)
	return t.Add(-time.Second), err
}

// ExpiryOf converts a license's expiry time to the date of its last valid day.
func ExpiryOf(instant, tz string) string {
	if instant == "" {
		return "never"
	}
	t, err := LastDay(instant, tz)
	if err != nil {
		return instant
	}
	return t.Format(time.DateOnly)
}
