package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// This file describes the seats that a preview loses in the future, because they expire earlier or are not fully renewed.
// It sorts the dates of the license lines instead of counting the pools for each date, so it covers all dates.

// calendarDate is a date with the time zone in which the vendor wrote it.
type calendarDate struct {
	at   Date
	zone int
}

func (d calendarDate) String() string {
	return dayText(d.at + Date(d.zone)*Date(time.Minute.Milliseconds()))
}

// seatStep is a date on which a license line starts or ends, with the seats that this adds to each side of a preview.
type seatStep struct {
	calendarDate
	before, after int
}

// timeline holds the dates of a family.
type timeline struct {
	steps    []seatStep // sorted by date, and without grace days
	hasGrace bool
	// first is the line of the previewed license that starts first, if it has one.
	first *Entitlement
	// lastStart is the latest start of its lines.
	lastStart Date
	// endsBefore and endsAfter are the seats that expire without a renewal.
	endsBefore, endsAfter map[Date]End
}

// timelines returns the dates of all families, except suite components, which follow their suite. The arguments are today's counts.
func (p *preview) timelines(before, after *Ledger) (all map[familyKey]*timeline, order []familyKey) {
	all = map[familyKey]*timeline{}
	of := func(k familyKey) *timeline {
		if all[k] == nil {
			all[k] = &timeline{endsBefore: map[Date]End{}, endsAfter: map[Date]End{}}
			order = append(order, k)
		}
		return all[k]
	}
	for _, ld := range [...]*Ledger{before, after} {
		licenses := ld.licensesOf(p.license.Tenant)
		superseded := ld.superseded(p.license.Tenant, licenses)
		superseding := supersessionsIn(licenses, nil)
		step := func(at Date, zone, seats int) seatStep {
			if ld == before {
				return seatStep{calendarDate{at, zone}, seats, 0}
			}
			return seatStep{calendarDate{at, zone}, 0, seats}
		}
		for _, x := range licenses {
			for i := range x.Entitlements {
				e := &x.Entitlements[i]
				t := termOf(x, e, standing(x, e, superseded, ld.Calendar()), superseding)
				if t.standing == Superseded || t.end != 0 && t.end <= t.start {
					continue
				}
				e.eachLine(func(line *Entitlement, pkg string) {
					if line.Draw.Suite {
						return
					}
					seats := ld.termSeatsOf(t, x, e, line, pkg)
					tl := of(seats.key.family())
					tl.hasGrace = tl.hasGrace || e.GraceDays > 0
					tl.steps = append(tl.steps, step(t.start, e.Zone, seats.seats))
					if t.end != 0 {
						tl.steps = append(tl.steps, step(t.end, t.zone, -seats.seats))
					}
					if ld == after && compareLicenses(x, p.license) == 0 {
						tl.addOwn(*line)
					}
				})
			}
		}
		for _, i := range ld.poolsOf(p.license.Tenant) {
			if tl := all[ld.pools.At(i).family()]; tl != nil && ld == before {
				sumEnds(tl.endsBefore, ld.poolIndex.states[i].ends)
			} else if tl != nil {
				sumEnds(tl.endsAfter, ld.poolIndex.states[i].ends)
			}
		}
	}
	for _, tl := range all { // the families are independent, so the map order does not matter
		slices.SortStableFunc(tl.steps, func(x, y seatStep) int { return cmp.Compare(x.at, y.at) })
	}
	return all, order
}

// addOwn records a line of the previewed license.
func (tl *timeline) addOwn(line Entitlement) {
	if tl.first == nil || line.Start < tl.first.Start {
		tl.first = &line
	}
	tl.lastStart = max(tl.lastStart, line.Start)
}

func sumEnds(sums map[Date]End, ends []End) {
	for _, end := range ends {
		end.Seats += sums[end.At].Seats
		end.GraceEnd = max(end.GraceEnd, sums[end.At].GraceEnd)
		sums[end.At] = end
	}
}

// dateWarnings describes the first future loss of each product, if that is larger than the one in reported. The first three
// arguments are today's counts and their comparison.
func (p *preview) dateWarnings(before, after *Ledger, today *seatChange, reported map[familyKey]int) (list []string) {
	all, order := p.timelines(before, after)
	renewed := p.renewedDates()
	changes := map[string]*seatChange{} // by the text of their date, which sorts like the date
	for _, k := range order {
		tl := all[k]
		if loss, found := tl.firstLoss(after.Calendar(), reported[k]); found {
			date := loss.calendarDate.String()
			if tl.hasGrace {
				date += " (not counting grace days)"
			}
			if changes[date] == nil {
				changes[date] = &seatChange{before: map[familyKey]productSeats{}, after: map[familyKey]productSeats{}, tokens: today.tokens}
			}
			p.shrinking[k.editionKey] = true
			c := changes[date]
			c.order = append(c.order, k)
			c.before[k] = productSeats{signed: loss.before, uncounted: loss.before == MaxSeats}
			c.after[k] = productSeats{signed: loss.after}
		} else if tl.first != nil && k.payer == "" && reported[k] == 0 && today.after[k].inGrace >= today.before[k].inGrace {
			if text := cmp.Or(tl.renewalFault(k, today, after.Calendar()), tl.shortfall(k, today, after.Calendar(), renewed)); text != "" {
				p.shrinking[k.editionKey] = true
				list = append(list, text+checkTheOrder)
			}
		}
	}
	for _, date := range slices.Sorted(maps.Keys(changes)) {
		for _, text := range changes[date].warnings(reported) {
			list = append(list, "on "+date+", "+text)
		}
	}
	return list
}

// firstLoss returns the first future date on which more than the known number of seats are lost, with the totals on that date.
func (tl *timeline) firstLoss(today Date, known int) (loss seatStep, found bool) {
	was, now := 0, 0
	for i, s := range tl.steps {
		was += s.before
		now += s.after
		lastOfDate := i == len(tl.steps)-1 || tl.steps[i+1].at > s.at
		if lastOfDate && s.at > today && min(was, MaxSeats)-now > known {
			return seatStep{s.calendarDate, min(was, MaxSeats), now}, true
		}
	}
	return seatStep{}, false
}

// renewalFault describes how the license fails to renew expiring seats. It is empty for a complete renewal, and for a top-up.
func (tl *timeline) renewalFault(k familyKey, today *seatChange, now Date) string {
	start := tl.first.Start
	endingBefore, endingAfter := map[Date]int{}, map[Date]int{}
	others := 0 // the seats that remain when the license starts
	for _, s := range tl.steps {
		endingBefore[s.at] -= min(s.before, 0)
		endingAfter[s.at] -= min(s.after, 0)
		if s.at < start || s.at == start && s.after < 0 {
			others += s.after
		}
	}
	var last End // the last seats that expire before the license starts
	renews := false
	for _, at := range slices.Sorted(maps.Keys(tl.endsBefore)) {
		end := tl.endsAfter[at]
		expiring := endingAfter[at]
		renewed := expiring - end.Seats
		if renewed <= endingBefore[at]-tl.endsBefore[at].Seats {
			if at <= start {
				last = end
			}
			continue
		}
		renews = true
		// Seats that start before the last day of the expiring ones count as a renewal too, but may be meant as a top-up.
		if end.Seats > 0 && tl.lastStart >= at-msPerDay {
			return today.partialRenewalText(k, renewed, expiring, calendarDate{at - 1, end.Zone})
		}
	}
	// If other seats remain, only the same count suggests a renewal rather than a top-up.
	if renews || start <= now || last.Seats == 0 || others > 0 && tl.first.Count != last.Seats {
		return ""
	}
	seats := Plural(last.Seats, today.unit(k)) + " of " + k.name()
	if last.Seats >= MaxSeats {
		seats = "the unlimited seats of " + k.name()
	}
	if gone := max(last.At, last.GraceEnd); gone < start {
		return fmt.Sprintf("this file starts too late to renew %s, which are missing from %s until it starts on %s", seats, calendarDate{gone, last.Zone}, tl.first.startText())
	}
	if CompareVersions(tl.first.Version, today.before[k].highest) < 0 {
		return fmt.Sprintf("this file does not renew %s that expire on %s, because it has the lower version %s", seats, calendarDate{last.At - 1, last.Zone}, tl.first.Version)
	}
	return ""
}

// shortfall describes the first of some future dates on which fewer seats remain with the license than there were before it.
func (tl *timeline) shortfall(k familyKey, today *seatChange, now Date, dates map[Date]bool) string {
	was, will, expiring, starting := 0, 0, 0, 0
	for i, s := range tl.steps {
		was += s.before
		will += s.after
		expiring -= min(s.before, 0)
		starting += max(s.before, 0)
		if i < len(tl.steps)-1 && tl.steps[i+1].at == s.at {
			continue
		}
		missing := min(was+expiring-starting, MaxSeats) - will
		if dates[s.at] && s.at > now && s.at >= tl.first.Start && expiring > 0 && missing > 0 {
			return today.partialRenewalText(k, max(0, min(expiring, MaxSeats)-missing), expiring, calendarDate{s.at - 1, s.zone})
		}
		expiring = 0
		starting = 0
	}
	return ""
}

func (c *seatChange) partialRenewalText(k familyKey, renewed, expiring int, last calendarDate) string {
	count := strconv.Itoa(expiring)
	if expiring >= MaxSeats {
		count = "unlimited"
	}
	return fmt.Sprintf("with this file, the renewal covers only %d of the %s %ss of %s that expire on %s", renewed, count, c.unit(k), k.name(), last)
}
