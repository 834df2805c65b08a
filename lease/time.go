package lease

import (
	"math"
	"time"
)

// Time is cluster time, in nanoseconds since the cluster's first log entry. All lease deadlines use
// it. Cluster time deliberately cannot be converted to a calendar date, because it stops during an
// outage and never catches up.
type Time int64

// Never is later than any Time that a cluster can reach.
const Never = Time(math.MaxInt64)

// Add returns t+d. It returns Never if the sum would overflow.
func (t Time) Add(d time.Duration) Time {
	if d > 0 && int64(t) > math.MaxInt64-int64(d) {
		return Never
	}
	return t + Time(d)
}

// Sub returns the duration t-u.
func (t Time) Sub(u Time) time.Duration { return time.Duration(t - u) }

// Calendar is a date and time in Unix milliseconds. It is used for license dates and for times that are shown
// to people, but never for lease deadlines. Zero means no date.
type Calendar int64

// CalendarOf converts a wall-clock time to a Calendar.
func CalendarOf(t time.Time) Calendar { return Calendar(t.UnixMilli()) }

// Time returns the date as a time.Time in UTC.
func (c Calendar) Time() time.Time { return time.UnixMilli(int64(c)).UTC() }

// Advance moves cluster time forward to t, and never moves it back. wall is the leader's wall clock, which the
// license calendar follows if it is plausible.
func (b *Book) Advance(t Time, wall Calendar) {
	passed := max(0, t.Sub(b.Now()))
	b.Header.Now = max(b.Header.Now, t)
	b.dueLeases.CorrectKeys(b.Now(), correctStep, b.leaseDue)
	b.dueSessions.CorrectKeys(b.Now(), correctStep, b.sessionDue)
	b.correctShareHeapKeys()
	b.advanceCalendar(passed, wall)
	if b.nextDate != 0 && b.Header.Calendar >= b.nextDate {
		b.recountDueTenants()
	}
	if len(b.fences) > 0 && b.Now() >= b.lastFenceEnd {
		b.setFences(nil)
	}
}

// Limits of the license calendar.
const (
	// CalendarSlack is how far the wall clock may get ahead of the date that cluster time predicts. It allows
	// for short outages and clock corrections.
	CalendarSlack = 5 * time.Minute
	// CalendarHold is how long, in cluster time, the calendar waits before it follows a wall clock that is
	// more than CalendarSlack ahead. The delay gives an operator time to see the alarm.
	CalendarHold = time.Hour
	// calendarDrift lets the wall clock run permanently faster than cluster time by one part in 100.
	// Cluster time is deliberately slow, because of its safety margin and the time lost at each leader
	// change. Without this allowance, the drift would use up CalendarSlack in two days and raise the
	// alarm.
	calendarDrift = 100
	// calendarStep is how often, in cluster time, Header.Anchor is adjusted for that drift.
	calendarStep = time.Minute
)

// advanceCalendar makes the license calendar follow the wall clock while that clock is plausible. The
// calendar never goes back, so setting a clock back cannot revive an expired license. A jump forward
// is delayed for a while, so that one wrong clock cannot expire all licenses.
func (b *Book) advanceCalendar(passed time.Duration, wall Calendar) {
	h := &b.Header
	if h.Calendar == 0 {
		if wall > h.Calendar {
			h.Calendar, h.Anchor, h.AnchorTime = wall, wall, h.Now
		}
		return
	}
	plausible := h.Anchor + Calendar((h.Now.Sub(h.AnchorTime)+CalendarSlack)/time.Millisecond)
	switch {
	case wall <= plausible:
		h.HeldSince = 0
		h.Calendar = max(h.Calendar, wall)
		h.followDrift(wall)
	case h.HeldSince == 0:
		h.HeldSince = max(h.Now, 1)
		fallthrough
	default:
		// While the jump is delayed, advance the calendar at the rate of cluster time.
		ms := Calendar(h.Now/Time(time.Millisecond)) - Calendar((h.Now-Time(passed))/Time(time.Millisecond))
		h.Calendar = max(h.Calendar, min(h.Calendar+ms, plausible))
		if h.Now.Sub(h.HeldSince) >= CalendarHold {
			h.Calendar, h.Anchor, h.AnchorTime, h.HeldSince = wall, wall, h.Now, 0
		}
	}
}

// acceptAgreedDate accepts a jump of the calendar that was being delayed. One clock may be wrong, but
// if a quorum of nodes agrees on the date, the jump means that the cluster was shut down for that
// long.
func (b *Book) acceptAgreedDate(date Calendar) {
	if b.HeldSince == 0 || date <= b.Header.Calendar {
		return
	}
	b.Anchor, b.AnchorTime = date, b.Now()
	b.Advance(b.Now(), date)
}

// followDrift moves Header.Anchor toward a plausible wall clock that runs slightly faster than cluster time.
// Each step is bounded, so many small jumps cannot add up to more than calendarDrift allows.
func (h *Header) followDrift(wall Calendar) {
	elapsed := h.Now.Sub(h.AnchorTime)
	if elapsed < calendarStep {
		return
	}
	expected := h.Anchor + Calendar(elapsed/time.Millisecond)
	ahead := min(wall-expected, Calendar(elapsed/calendarDrift/time.Millisecond))
	h.Anchor, h.AnchorTime = expected+max(0, ahead), h.AnchorTime.Add(elapsed.Truncate(time.Millisecond))
}
