package lease

import (
	"slices"
	"time"
)

// The cluster cannot tell wrong clocks at startup from a long outage, so it accepts their date. It remembers such a jump,
// so that an administrator can undo it.

// recentJump is how long a jump is treated as possibly wrong, in cluster time.
const recentJump = 30 * 24 * time.Hour

// Jump is a large jump forward that the calendar has made. It is zero if there is none.
type Jump struct {
	From Date // the date before the jump
	At   Time
}

// Jumps holds the latest jump and the recent ones before it, oldest first.
type Jumps [4]Jump

// dateWithout returns the date that the calendar would have if it had followed cluster time instead of a jump.
func (h *Header) dateWithout(j Jump) Date { return j.From + millis(h.Now.Sub(j.At)) }

func (h *Header) recentJumps() []Jump {
	return slices.DeleteFunc(slices.Clone(h.Jumps[:]), func(j Jump) bool { return j.From == 0 || h.Now.Sub(j.At) > recentJump })
}

// SettledDate returns the date without any recent jump. Use it to decide whether something is old enough to be deleted.
func (h *Header) SettledDate() Date {
	if h.Jumps[0].From == 0 {
		return h.Calendar
	}
	if recent := h.recentJumps(); len(recent) > 0 {
		return min(h.Calendar, h.dateWithout(recent[0]))
	}
	return h.Calendar
}

// noteJump runs before the calendar jumps forward to a date.
func (ld *Ledger) noteJump(to Date) {
	if !ld.applies(jumpsCanBeUndone) || to-ld.Calendar() <= millis(LargeJump) || ld.Calendar() == 0 {
		return
	}
	list := append(ld.recentJumps(), Jump{ld.Calendar(), ld.Now()})
	if len(list) > len(ld.Jumps) {
		list = slices.Delete(list, 1, 2) // keep the oldest, which undoes all others
	}
	ld.Jumps = Jumps{}
	copy(ld.Jumps[:], list)
}

// Rewind describes the last time that the calendar was set back. The usage history uses it to correct its records.
type Rewind struct {
	// Count is how often the calendar has been set back.
	Count uint32
	// The dates after Kept were wrong, and have moved back by Shift.
	Kept, Shift Date
}

// Correct returns the date that replaces a date from before the rewind.
func (r Rewind) Correct(date Date) Date {
	if date <= r.Kept {
		return date
	}
	return max(r.Kept, date-r.Shift)
}

// rewindCalendar takes the calendar back toward a date. It undoes as few jumps as it must.
func (ld *Ledger) rewindCalendar(date Date) *Refusal {
	kept := Date(1)
	if ld.Grants > 0 { // otherwise no license has been used, and even the cluster's first date may be wrong
		at := ld.jumpToUndo(date)
		if at < 0 || ld.dateWithout(ld.Jumps[at]) >= ld.Calendar() {
			return refuse(Invalid, "the cluster's date is %s, and it has made no jump of more than a day that could be undone; it stays until the clocks reach it", dayText(ld.Calendar()))
		}
		jump := ld.Jumps[at]
		kept = jump.From
		date = max(date, ld.dateWithout(jump))
		clear(ld.Jumps[at:])
		if date-ld.dateWithout(jump) > millis(LargeJump) { // the rest of the jump may be wrong too
			ld.Jumps[at] = jump
		}
	} else {
		ld.Jumps = Jumps{}
	}
	ld.Rewind = Rewind{ld.Rewind.Count + 1, kept, ld.Calendar() - date}
	ld.setCalendar(date)
	ld.correctDates(ld.Rewind)
	ld.datesChanged(ld.tenantsMatching(""))
	return nil
}

// jumpToUndo returns the index of the latest jump whose undoing reaches a date, or else that of the oldest jump. The result
// is -1 if there is no jump.
func (ld *Ledger) jumpToUndo(date Date) int {
	found := -1
	for at, j := range ld.Jumps {
		if j.From != 0 && (at == 0 || ld.dateWithout(j) <= date+millis(CalendarSlack)) {
			found = at
		}
	}
	return found
}

// correctDates moves the dates on which leases, queue entries, bookings and prices began, and on which bookings ended.
func (ld *Ledger) correctDates(r Rewind) {
	ld.correctTimelines(r)
	for slot, l := range ld.eachLease {
		if l.Since > r.Kept {
			ld.leases.Edit(ld.gen, slot).Since = r.Correct(l.Since)
		}
	}
	for slot, old := range ld.eachEntry {
		p := *old
		p.JoinedDate = r.Correct(p.JoinedDate)
		ld.setEntry(slot, p)
	}
	for slot, old := range ld.eachBooking {
		x := *old
		x.MadeDate = r.Correct(x.MadeDate)
		*ld.bookings.Edit(ld.gen, slot) = &x
	}
	for slot, x := range ld.eachBookedLease {
		if x.Ended > r.Kept {
			ld.bookedLeases.Edit(ld.gen, slot).Ended = r.Correct(x.Ended)
		}
	}
}

// resumeCalendar chooses the calendar after a restore. The ledger holds the backup, old is the ledger that it replaces, and
// now is the cluster time after the restore.
func (ld *Ledger) resumeCalendar(old *Ledger, known bool, now Time) {
	date := max(ld.Calendar(), old.Calendar())
	switch {
	case known:
		if ld.Rewind.Count < old.Rewind.Count { // the backup may have a date that has been set back
			date = old.Calendar()
			ld.correctDates(Rewind{Kept: date, Shift: ld.Calendar()})
		}
		ld.Jumps = old.Jumps
	default:
		ld.noteJump(date) // the clocks of the new cluster may be wrong
		for at := range ld.Jumps {
			if ld.Jumps[at].From != 0 {
				ld.Jumps[at].At += now - ld.Now()
			}
		}
	}
	if ld.Rewind.Count < old.Rewind.Count {
		ld.Rewind = old.Rewind
	}
	if old.Now() >= ld.Now() { // otherwise the backup's cluster time is later, and is kept
		ld.Header.Calendar = old.Calendar()
		ld.Anchor = old.Anchor
		ld.AnchorTime = old.AnchorTime
		ld.HeldSince = old.HeldSince
		ld.Disputed = old.Disputed
	}
	ld.Header.Now = now
	if ld.Calendar() < date { // the date and the cluster time come from different ledgers, so link them again
		ld.setCalendar(date)
	}
}
