package lease

import (
	"math"
	"time"
)

// Time is cluster time: nanoseconds since the cluster's first entry. It is the
// only clock the rules know. It is not a calendar date, and no conversion to one
// exists on purpose: lost time (an outage) is missing from it permanently.
type Time int64

// Never is later than every Time a cluster can reach.
const Never = Time(math.MaxInt64)

// Add returns t+d, held at Never instead of wrapping round.
func (t Time) Add(d time.Duration) Time {
	if d > 0 && int64(t) > math.MaxInt64-int64(d) {
		return Never
	}
	return t + Time(d)
}

// Sub returns the span from u to t.
func (t Time) Sub(u Time) time.Duration { return time.Duration(t - u) }

// Calendar is a calendar date and time in Unix milliseconds, UTC. It is used for
// licence dates and for what people read ("since 14:03"), never for a deadline.
// Zero means "no date".
type Calendar int64

// CalendarOf converts a wall-clock reading.
func CalendarOf(t time.Time) Calendar { return Calendar(t.UnixMilli()) }

// Time gives the date in UTC for printing.
func (c Calendar) Time() time.Time { return time.UnixMilli(int64(c)).UTC() }

// Advance lets time pass to t, never back, and offers the proposer's wall clock.
func (b *Book) Advance(t Time, wall Calendar) {
	passed := max(0, t.Sub(b.Now()))
	b.Header.Now = max(b.Header.Now, t)
	b.dueLeases.CorrectKeys(b.Now(), correctStep, b.leaseDue)
	b.dueSessions.CorrectKeys(b.Now(), correctStep, b.sessionDue)
	b.correctCrowdKeys()
	b.advanceCalendar(passed, wall)
	if b.nextDate != 0 && b.Header.Calendar >= b.nextDate {
		b.recountDueTenants()
	}
	if len(b.fences) > 0 && b.Now() >= b.lastFenceEnd {
		b.setFences(nil)
	}
}

// Limits of the licence calendar.
const (
	// CalendarSlack is how far a wall clock may run ahead of cluster time since the last
	// accepted date: time lost in outages, and clock corrections.
	CalendarSlack = 5 * time.Minute
	// CalendarHold is how long, in cluster time, a wall clock must stay ahead before the
	// calendar follows it: long enough for an operator to see the alarm.
	CalendarHold = time.Hour
	// calendarDrift is how much faster than cluster time (one part in so many) a wall clock may run
	// permanently. Cluster time is slow on purpose, by its margin and by each change of leader; that
	// alone would use up the slack in two days and raise the alarm.
	calendarDrift = 100
	// calendarStep is how often, in cluster time, the anchor follows such a drift.
	calendarStep = time.Minute
)

// advanceCalendar follows the wall clock while it is believable. It never goes back, so
// winding a clock back never revives a licence; a jump ahead is held, so one wrong clock
// does not end all licences.
func (b *Book) advanceCalendar(passed time.Duration, wall Calendar) {
	h := &b.Header
	if h.Calendar == 0 {
		if wall > h.Calendar {
			h.Calendar, h.Anchor, h.AnchorTime = wall, wall, h.Now
		}
		return
	}
	believable := h.Anchor + Calendar((h.Now.Sub(h.AnchorTime)+CalendarSlack)/time.Millisecond)
	switch {
	case wall <= believable:
		h.HeldSince = 0
		h.Calendar = max(h.Calendar, wall)
		h.followDrift(wall)
	case h.HeldSince == 0:
		h.HeldSince = max(h.Now, 1)
		fallthrough
	default:
		// Cluster time is the best guess at how much of the jump is real.
		ms := Calendar(h.Now/Time(time.Millisecond)) - Calendar((h.Now-Time(passed))/Time(time.Millisecond))
		h.Calendar = max(h.Calendar, min(h.Calendar+ms, believable))
		if h.Now.Sub(h.HeldSince) >= CalendarHold {
			h.Calendar, h.Anchor, h.AnchorTime, h.HeldSince = wall, wall, h.Now, 0
		}
	}
}

// acceptAgreedDate ends the hold on a jump of the calendar. One clock may be wrong, but a date that
// a majority agrees on means that the cluster was off.
func (b *Book) acceptAgreedDate(date Calendar) {
	if b.HeldSince == 0 || date <= b.Header.Calendar {
		return
	}
	b.Anchor, b.AnchorTime = date, b.Now()
	b.Advance(b.Now(), date)
}

// followDrift moves the anchor towards an accepted wall clock that runs a little faster
// than cluster time. What it gives per step is bounded, so many small jumps come to no
// more than the drift.
func (h *Header) followDrift(wall Calendar) {
	elapsed := h.Now.Sub(h.AnchorTime)
	if elapsed < calendarStep {
		return
	}
	expected := h.Anchor + Calendar(elapsed/time.Millisecond)
	ahead := min(wall-expected, Calendar(elapsed/calendarDrift/time.Millisecond))
	h.Anchor, h.AnchorTime = expected+max(0, ahead), h.AnchorTime.Add(elapsed.Truncate(time.Millisecond))
}
