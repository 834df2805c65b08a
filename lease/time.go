package lease

import (
	"math"
	"time"
)

// Time is cluster time, in nanoseconds since the cluster's first log entry. All lease deadlines are in cluster time.
// There is deliberately no conversion to a calendar date, because cluster time stops during an outage and never
// catches up.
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

// Date is a calendar date and time in Unix milliseconds. Dates are used for license dates and for display, but
// never for lease deadlines. Zero means no date.
type Date int64

// DateOf converts a wall-clock time to a Date.
func DateOf(t time.Time) Date { return Date(t.UnixMilli()) }

// Time returns the date as a time.Time in UTC.
func (c Date) Time() time.Time { return time.UnixMilli(int64(c)).UTC() }

// Advance moves cluster time forward to t, and never moves it back. The second argument is the leader's wall-clock
// time. If that time is plausible, it becomes the date that decides when licenses start and expire.
func (ld *Ledger) Advance(t Time, wall Date) {
	before := ld.Now()
	passed := max(0, t.Sub(ld.Now()))
	ld.Header.Now = max(ld.Header.Now, t)
	ld.leaseIndex.byDeadline().CorrectKeys(ld.Now(), correctStep, ld.leaseDue)
	ld.sessionIndex.byDeadline().CorrectKeys(ld.Now(), correctStep, ld.sessionDue)
	ld.correctShareHeapKeys()
	ld.advanceCalendar(passed, wall)
	ld.recountDueTenants()
	ld.noteStaleReports()
	ld.markAfterFences(before)
	ld.dropEndedFences()
	ld.deferMarked()
}

// These limits control how the cluster's calendar date follows the leader's wall clock.
const (
	// CalendarSlack is how far the wall clock may run ahead of the date expected from the elapsed cluster time. This
	// tolerance covers short outages and clock corrections.
	CalendarSlack = 5 * time.Minute
	// CalendarHold is how long the cluster waits before it accepts a wall clock that has jumped ahead by more than
	// CalendarSlack. The delay is measured in cluster time, and gives an operator time to see the alarm.
	CalendarHold = time.Hour
	// calendarDrift allows the wall clock to run 1% faster than cluster time indefinitely. Cluster time runs slightly
	// slow, because it has a safety margin and loses time at each leader change. Without this allowance, the two
	// clocks would differ by CalendarSlack within two days and raise a false alarm.
	calendarDrift = 100
	// calendarStep is how often, in cluster time, the expected date is corrected for clock drift.
	calendarStep = time.Minute
)

// advanceCalendar updates the cluster's calendar date from the wall clock, as long as the clock is plausible. The date
// never goes back, so setting a clock back cannot revive an expired license. A jump forward is delayed for a while, so
// that one wrong clock cannot expire all licenses.
func (ld *Ledger) advanceCalendar(passed time.Duration, wall Date) {
	h := &ld.Header
	if h.Calendar == 0 {
		if wall > h.Calendar {
			h.Calendar = wall
			h.Anchor = wall
			h.AnchorTime = h.Now
		}
		return
	}
	plausible := h.Anchor + Date((h.Now.Sub(h.AnchorTime)+CalendarSlack)/time.Millisecond)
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
		ms := Date(h.Now/Time(time.Millisecond)) - Date((h.Now-Time(passed))/Time(time.Millisecond))
		h.Calendar = max(h.Calendar, min(h.Calendar+ms, plausible))
		if h.Now.Sub(h.HeldSince) >= CalendarHold {
			h.Calendar = wall
			h.Anchor = wall
			h.AnchorTime = h.Now
			h.HeldSince = 0
		}
	}
}

// acceptAgreedDate immediately accepts a forward jump of the date that the cluster was delaying. One clock may be
// wrong, but if a quorum of nodes agrees on the new date, the cluster must have been shut down in the meantime.
func (ld *Ledger) acceptAgreedDate(date Date) {
	if ld.HeldSince == 0 || date <= ld.Header.Calendar {
		return
	}
	ld.Anchor = date
	ld.AnchorTime = ld.Now()
	ld.Advance(ld.Now(), date)
}

// followDrift corrects the expected date (Header.Anchor) when the wall clock runs slightly faster than cluster time.
// Each correction is limited, so many small clock jumps cannot add up to more than calendarDrift allows.
func (h *Header) followDrift(wall Date) {
	elapsed := h.Now.Sub(h.AnchorTime)
	if elapsed < calendarStep {
		return
	}
	expected := h.Anchor + Date(elapsed/time.Millisecond)
	ahead := min(wall-expected, Date(elapsed/calendarDrift/time.Millisecond))
	h.Anchor = expected + max(0, ahead)
	h.AnchorTime = h.AnchorTime.Add(elapsed.Truncate(time.Millisecond))
}

// Tick advances cluster time when there are no other commands, and continues the deferred work of the wait queue.
// Agreed, if set, is the current date according to a quorum of nodes. The ledger normally waits before it trusts a large
// jump of the wall clock, but accepts the date in Agreed immediately.
type Tick struct{ Agreed Date }

func (Tick) isCommand() {}
