package debuglog

import "time"

const (
	day = 24 * time.Hour
	// maxSilence is the longest time between two lines of a running server, which writes a TIMESTAMP line every six hours.
	maxSilence = 6*time.Hour + 15*time.Minute
	// jitter is how far the lines of different daemons can be out of order.
	jitter = time.Minute
	// maxSetBack is the largest backward step that is taken as a clock that was set back. A larger one means the next day.
	maxSetBack = 65 * time.Minute
)

// clock dates the lines of a log. Most lines have only a local time of day.
type clock struct {
	zone *time.Location
	now  time.Time // of the previous line
}

// advance returns the time of the next line.
func (c *clock) advance(l *line) time.Time {
	if !l.stamp.IsZero() {
		c.now = l.stamp
		return c.now
	}
	if !l.date.IsZero() {
		c.now = c.resolve(l.date.Add(l.clock))
		return c.now
	}
	y, m, d := c.now.In(c.zone).Date()
	local := time.Date(y, m, d, 0, 0, 0, 0, time.UTC).Add(l.clock)
	switch t := c.resolve(local); {
	case c.now.Sub(t) > maxSetBack:
		c.now = c.resolve(local.Add(day))
	case t.Sub(c.now) > day-jitter: // a late line from just before midnight
		c.now = c.resolve(local.Add(-day))
	default:
		c.now = t
	}
	return c.now
}

// local returns the local time of t as if it were UTC.
func (c *clock) local(t time.Time) time.Time {
	_, offset := t.In(c.zone).Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

// resolve converts a local time that is given as if it were UTC. When daylight saving time ends, an hour occurs twice. The
// result is then the first occurrence, unless the log has passed it.
func (c *clock) resolve(local time.Time) time.Time {
	offsetAt := func(t time.Time) time.Duration { return c.local(t).Sub(t) }
	before, after := offsetAt(local.Add(-day)), offsetAt(local.Add(day))
	early, late := local.Add(-before), local.Add(-after)
	if before != after && offsetAt(late) == after && (offsetAt(early) != before || c.now.Sub(early) > jitter) {
		return late
	}
	return early
}
