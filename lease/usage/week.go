package usage

import (
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Week holds the seats in use for each hour of the week, starting on Monday at 00:00.
type Week [7 * 24]struct {
	Mean float64
	Peak int
}

// HourOfWeek returns the index of a local time in a Week.
func HourOfWeek(t time.Time) int { return (int(t.Weekday())+6)%7*24 + t.Hour() }

// FoldWeek computes the mean and peak usage for each hour of the week, over all weeks in a time range. Hours are in
// the given time zone. Days before the first record are excluded, so that they do not lower the means.
func FoldWeek(records []lease.UsageRecord, from, to lease.Calendar, zone *time.Location) (week Week) {
	first := to
	sweep(records, ByFeature, from, to, func(_ sumKey, start, end lease.Calendar, charged int) {
		first = min(first, start)
		eachHour(start, end, zone, func(hour int, millis float64) {
			week[hour].Mean += float64(charged) * millis
			week[hour].Peak = max(week[hour].Peak, charged)
		})
	})
	year, month, day := first.Time().In(zone).Date()
	from = max(from, lease.CalendarOf(time.Date(year, month, day, 0, 0, 0, 0, zone)))
	var covered [len(week)]float64
	eachHour(from, to, zone, func(hour int, millis float64) { covered[hour] += millis })
	for hour := range week {
		week[hour].Mean /= max(covered[hour], 1)
	}
	return week
}

// eachHour splits a time range at the full hours of a time zone.
func eachHour(from, to lease.Calendar, zone *time.Location, visit func(hour int, millis float64)) {
	for from < to {
		t := from.Time().In(zone)
		past := time.Duration(t.Minute())*time.Minute + time.Duration(t.Second())*time.Second + time.Duration(t.Nanosecond())
		next := min(to, lease.CalendarOf(t.Add(time.Hour-past)))
		visit(HourOfWeek(t), float64(next-from))
		from = next
	}
}
