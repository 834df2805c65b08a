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
	ld.waitlists.deferMarked(ld)
}

// Tick advances cluster time when there are no other commands, and continues the deferred work of the wait queue.
// Agreed, if set, is the current date according to a quorum of nodes. The ledger normally waits before it trusts a large
// jump of the wall clock, but accepts the date in Agreed immediately.
type Tick struct{ Agreed Date }

func (Tick) isCommand() {}
