package reports

import (
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// calendarUnit returns the start of the day, week or month that follows the one containing a local time.
type calendarUnit func(time.Time) time.Time

var calendarUnits = map[string]calendarUnit{
	"day": func(t time.Time) time.Time { return startOfDay(t.Year(), t.Month(), t.Day()+1, t.Location()) },
	"week": func(t time.Time) time.Time {
		return startOfDay(t.Year(), t.Month(), t.Day()+7-daysSinceMonday(t), t.Location())
	},
	"month": func(t time.Time) time.Time { return startOfDay(t.Year(), t.Month()+1, 1, t.Location()) },
}

func daysSinceMonday(t time.Time) int { return (int(t.Weekday()) + 6) % 7 }

// startOfDay returns the first instant of a local day. In some zones, daylight saving time skips or repeats midnight.
func startOfDay(year int, month time.Month, day int, zone *time.Location) time.Time {
	noon := time.Date(year, month, day, 12, 0, 0, 0, zone)
	start := time.Date(year, month, day, 0, 0, 0, 0, zone)
	for start.Day() != noon.Day() && start.Before(noon) {
		start = start.Add(15 * time.Minute)
	}
	for start.Add(-15*time.Minute).Day() == noon.Day() {
		start = start.Add(-15 * time.Minute)
	}
	return start
}

// edges returns the start and the end of a period, and the starts of the units between them. It returns nil if there
// would be more than the given number of steps.
func (next calendarUnit) edges(from, to lease.Date, zone *time.Location, limit int) []lease.Date {
	var edges []lease.Date
	for date := from; date < to; date = max(lease.DateOf(next(date.Time().In(zone))), date+1) {
		edges = append(edges, date)
		if len(edges) > limit {
			return nil
		}
	}
	return append(edges, to)
}

func startOfMonth(date lease.Date, zone *time.Location) lease.Date {
	local := date.Time().In(zone)
	return lease.DateOf(startOfDay(local.Year(), local.Month(), 1, zone))
}
