package lease

import (
	"cmp"
	"slices"
	"time"
)

// Limits of timelines.
const (
	// MaxDates limits the entries of one timeline.
	MaxDates = 120
	// MaxAllDates limits the entries of all prices and products together, which then add at most 6 MiB to a snapshot.
	MaxAllDates = 262_144
	// lastDate is the end of the year 9999.
	lastDate Date = 253_402_300_799_999
)

// NoPrice is the value of a price's timeline from the date on which the price was ended. It is never the oldest value.
const NoPrice = -1

// Dated is a value that is in force from a date on.
type Dated struct {
	// From is 0 if the value was set before log version 6.
	From  Date
	Value int64
	// Explicit is true if the administrator entered the date. Otherwise, it came from the cluster's calendar.
	Explicit bool
}

// Timeline is the history of a price or a seat count, oldest first. The oldest value also applies to all earlier time.
// A timeline is never modified, so copies may share it.
type Timeline []Dated

// Before returns the entry that was in force just before a date. The result is false if the timeline is empty.
func (t Timeline) Before(date Date) (Dated, bool) {
	if len(t) == 0 {
		return Dated{}, false
	}
	return t[max(t.countBefore(date)-1, 0)], true
}

func (t Timeline) countBefore(date Date) int {
	n, _ := slices.BinarySearchFunc(t, date, func(d Dated, date Date) int { return cmp.Compare(d.From, date) })
	return n
}

// changeTimeline is like Timeline.with, but a change on the day of the oldest entry corrects that entry.
func (ld *Ledger) changeTimeline(t Timeline, value int64, from Date) Timeline {
	now := ld.Calendar()
	if last := len(t) - 1; last > 0 && from == 0 && t[last].Value == NoPrice && sameDay(t[last].From, now) {
		t = t[:last] // a price that returns on the same day was only changed
	}
	firstDay := t.countBefore(now+1) == 1 && !t[0].Explicit && t[0].From/msPerDay == now/msPerDay
	if from == 0 && firstDay && ld.applies(firstPriceCanBeCorrected) {
		return joinEntries(Timeline{{From: t[0].From, Value: value}}, t[1:])
	}
	return t.with(value, from, now)
}

// with returns the timeline after a change. If from is 0, the change takes effect now, and future entries remain.
// Otherwise, it replaces the entries from that date on.
func (t Timeline) with(value int64, from, now Date) Timeline {
	if from != 0 {
		earlier := t[:t.countBefore(from)]
		if len(earlier) == 0 && len(t) > 0 && !t[0].Explicit { // the oldest value has also applied before the start date
			earlier = Timeline{{From: from - 1, Value: t[0].Value}}
		}
		return joinEntries(earlier, Timeline{{From: from, Value: value, Explicit: true}})
	}
	past := t[:t.countBefore(now+1)]
	future := t[len(past):]
	if last := len(past) - 1; last >= 0 {
		// The oldest entry stays, because it also applies to the closed months before its date.
		previous := past[last]
		replaceable := last > 0 && !previous.Explicit && sameDay(previous.From, now)
		if previous.From == now || replaceable {
			previous.Value = value
			return joinEntries(past[:last], Timeline{previous}, future)
		}
	}
	return joinEntries(past, Timeline{{From: now, Value: value}}, future)
}

// endedWith returns a timeline that has a last value from now on. The timeline must not be empty.
func (t Timeline) endedWith(value int64, now Date) Timeline {
	past := t[:t.countBefore(now)]
	if len(past) == 0 { // the oldest value has also applied before its date
		past = Timeline{{From: now - 1, Value: t[0].Value}}
	}
	return joinEntries(past, Timeline{{From: now, Value: value}})
}

// joinEntries concatenates timelines, and omits the entries that repeat the previous value.
func joinEntries(parts ...Timeline) Timeline {
	return slices.CompactFunc(slices.Concat(parts...), func(a, b Dated) bool { return a.Value == b.Value })
}

// sameDay reports whether two dates are on the same day in UTC, and in the same month in every time zone.
func sameDay(a, b Date) bool {
	unit := Date(msPerDay)
	if day := a.Time(); day.Day() == 1 || day.AddDate(0, 0, 1).Day() == 1 {
		unit = millis(15 * time.Minute) // the offset of every time zone is a multiple of this
	}
	return a/unit == b/unit
}

// corrected returns the timeline after the calendar has been set back to now. Explicit dates do not move.
func (t Timeline) corrected(r Rewind, now Date) Timeline {
	// A cluster that has granted no seat keeps no date, but its earlier prices were probably set under a correct clock.
	kept := r.Kept
	if kept <= 1 {
		kept = now
	}
	moved := slices.Clone(t)
	for i, d := range moved {
		if !d.Explicit && d.From > kept {
			moved[i].From = r.Correct(d.From)
		}
	}
	slices.SortStableFunc(moved, func(a, b Dated) int { return cmp.Compare(a.From, b.From) })
	var distinct Timeline
	for i, d := range moved {
		if i == len(moved)-1 || moved[i+1].From != d.From {
			distinct = append(distinct, d)
		}
	}
	return joinEntries(distinct)
}

// correctTimelines moves the dates that prices and products took from a wrong calendar.
func (ld *Ledger) correctTimelines(r Rewind) {
	ld.prices = slices.Clone(ld.prices)
	for i, old := range ld.prices {
		p := *old
		p.History = p.History.corrected(r, ld.Calendar())
		ld.prices[i] = &p
	}
	ld.products = slices.Clone(ld.products)
	for i, old := range ld.products {
		p := *old
		p.Seats = p.Seats.corrected(r, ld.Calendar())
		p.Price = p.Price.corrected(r, ld.Calendar())
		p.Ended = p.Ended.corrected(r, ld.Calendar())
		ld.products[i] = &p
	}
}

func (t Timeline) sorted() bool {
	for i := 1; i < len(t); i++ {
		if t[i-1].From >= t[i].From {
			return false
		}
	}
	return true
}

func checkDate(what string, date Date) *Refusal {
	if !between(date, 0, lastDate) {
		return refuse(Invalid, "%s must be in the years 1970 to 9999", what)
	}
	return nil
}

// checkTimelines refuses prices and products that have too many dates.
func checkTimelines(prices []*Price, products []*Product) *Refusal {
	const tooLong = "%s has reached the limit of %d dates; enter a start date to replace the later ones, or erase it first"
	for _, p := range prices {
		if len(p.History) > MaxDates {
			return refuse(Invalid, tooLong, "the price of "+p.Feature, MaxDates)
		}
	}
	for _, p := range products {
		if max(len(p.Seats), len(p.Price), len(p.Ended)) > MaxDates {
			return refuse(Invalid, tooLong, "the product "+p.Name, MaxDates)
		}
	}
	if countDates(prices, products) > MaxAllDates {
		return refuse(Invalid, "the limit of %d dates for all prices and products has been reached; erase a price or a product first", MaxAllDates)
	}
	return nil
}

func countDates(prices []*Price, products []*Product) (total int) {
	for _, p := range prices {
		total += len(p.History)
	}
	for _, p := range products {
		total += len(p.Seats) + len(p.Price) + len(p.Ended)
	}
	return total
}
