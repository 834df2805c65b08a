package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// This file makes the calendar of seats. The ledger counts the seats with and without a license on each date on which a license
// line starts or ends, and the calendar lists where the counts differ.

// Limits on the dates for which a group of linked features is counted. They keep the product of dates and license lines small.
const (
	maxCalendarDates = 50
	minCalendarDates = 5
	maxCalendarWork  = 100_000
)

// EditionChange is a row of the calendar. It gives the seats of one edition of a feature or suite from a date on.
type EditionChange struct {
	Feature, Variant string
	Suite            bool
	// From is 0 for today, and Zone is its UTC offset in minutes.
	From Date
	Zone int
	// Before describes today. Without and After describe the date From, without and with the license.
	Before, Without, After EditionSeats
	InUse                  int
	// Loses is true if some requests find fewer seats with the license than without it, or if it fails to renew seats and
	// there are none without it.
	Loses bool
	// Omitted is true if the edition expires together with seats that the license renews, and no seat of it remains.
	Omitted bool
}

// Changes returns the calendar of what a license changes. The editions that lose seats come first, and each has its rows in
// the order of their dates.
func (v *View) Changes(x *License) []EditionChange {
	whole, names := v.wholePreview(x)
	if whole == nil {
		return nil
	}
	c := v.calendarOf(whole, names)
	return slices.Concat(c.losing, c.others)
}

// seatCalendar holds the rows of a calendar, and what its warnings need.
type seatCalendar struct {
	losing, others []EditionChange
	inUse          map[editionKey]int
	tokens         map[string]bool // the features that are license tokens
	renewed        map[Date]bool   // when the seats expire that the license is meant to renew
	takeovers      map[Date]bool   // when their grace days end
	omitted        map[editionKey]End
	firstLines     map[editionKey]Entitlement
	losses         map[string][]namedLoss // by the start of their warning, which sorts like the date
	faults         []string               // of the renewal
	cutShort       []string               // the editions that have more dates than were counted
}

type namedLoss struct {
	text  string
	share float64 // of the seats
}

// period holds the seats from one date until the next.
type period struct {
	calendarDate
	without, with map[editionKey]EditionSeats
	cutShort      bool // later dates exist, but were not counted
}

// periods begins with today.
type periods []period

// on returns the period that has a date, or today's if the date has passed.
func (list periods) on(date Date) *period {
	next, _ := slices.BinarySearchFunc(list, date+1, func(p period, at Date) int { return cmp.Compare(p.at, at) })
	return &list[max(0, next-1)]
}

func (v *View) calendarOf(whole *preview, changed map[string]bool) *seatCalendar {
	x := whole.license
	c := &seatCalendar{inUse: map[editionKey]int{}, tokens: map[string]bool{}, firstLines: x.firstLines(), losses: map[string][]namedLoss{}}
	c.renewed, c.takeovers = whole.renewedDates()
	for _, i := range v.pools.Of(x.Tenant) {
		p := v.t.pools.At(i)
		c.inUse[p.edition()] += int(p.Charged)
		if p.Vendor == x.Vendor && p.Draw.costsTokens() {
			c.tokens[p.Draw.Of] = true
		}
	}
	c.omitted = whole.omittedEditions(c.renewed)
	names := maps.Clone(changed)
	for k := range c.omitted {
		names[k.feature] = true
	}

	groups, lines := whole.split(names)
	limit := min(max(maxCalendarWork/max(1, lines), minCalendarDates), maxCalendarDates)
	counted := map[editionKey]periods{}
	for _, g := range groups {
		list := g.periods(limit)
		for _, side := range [...]map[editionKey]EditionSeats{list[0].without, list[0].with} { // these include the pools without seats
			for k := range side {
				counted[k] = list
			}
		}
	}
	byName := func(x, y editionKey) int {
		return cmp.Or(strings.Compare(x.feature, y.feature), strings.Compare(x.variant, y.variant), compareBool(x.suite, y.suite))
	}
	for _, k := range slices.SortedFunc(maps.Keys(counted), byName) {
		c.addEdition(k, counted[k])
	}
	return c
}

// split returns a preview for each group of linked features of the vendor that has one of the names, so that each group is
// counted only on its own dates. It also returns the number of their license lines on the larger side.
func (p *preview) split(names map[string]bool) (groups []*preview, lines int) {
	groupOf := map[string]*preview{}
	for name := range names { // the groups are independent, so the map order does not matter
		if groupOf[name] == nil {
			g := &preview{license: p.license, before: previewSide{Header: p.before.Header}, after: previewSide{Header: p.after.Header}}
			groups = append(groups, g)
			for linked := range p.linkedTo(map[string]bool{name: true}) {
				groupOf[linked] = g
			}
		}
	}
	deal := func(side func(*preview) *previewSide) (lines int) {
		for _, x := range side(p).licenses {
			parts := map[*preview]*License{}
			for i := range x.Entitlements {
				g := groupOf[x.Entitlements[i].Feature]
				if g == nil || x.Vendor != p.license.Vendor {
					continue
				}
				if parts[g] == nil {
					parts[g] = new(*x)
					parts[g].Entitlements = nil
					side(g).licenses = append(side(g).licenses, parts[g])
				}
				parts[g].Entitlements = append(parts[g].Entitlements, x.Entitlements[i])
				lines += x.Entitlements[i].expandedLines()
			}
		}
		for _, c := range side(p).cutoffs {
			if g := groupOf[c.Name]; g != nil && c.Kind == FinalSupersession && c.Vendor == p.license.Vendor {
				side(g).cutoffs = append(side(g).cutoffs, c)
			}
		}
		return lines
	}
	return groups, max(deal(func(g *preview) *previewSide { return &g.before }), deal(func(g *preview) *previewSide { return &g.after }))
}

// periods counts both sides for today, and for the dates on which the ledger would count again, up to a limit.
func (p *preview) periods(limit int) (list periods) {
	tenant := p.license.Tenant
	zones := map[Date]int{}
	for _, x := range slices.Concat(p.before.licenses, p.after.licenses) {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			zones[e.Start], zones[e.Expiry], zones[e.GraceEnd()] = e.Zone, e.Zone, e.Zone
		}
	}
	date := p.before.Calendar
	without, with := p.count(&p.before, date), p.count(&p.after, date)
	for {
		list = append(list, period{calendarDate{date, zones[date]}, without.editionsOf(tenant), with.editionsOf(tenant), false})
		date = earlierDate(without.nextCount(tenant), with.nextCount(tenant))
		if date == 0 || len(list) == limit {
			list[len(list)-1].cutShort = date != 0
			return list
		}
		without.countOn(tenant, date)
		with.countOn(tenant, date)
	}
}

// nextCount returns the next date on which the seats of a tenant can change, or 0 if there is none.
func (ld *Ledger) nextCount(tenant string) Date {
	if !ld.poolIndex.hasPools(tenant) {
		return 0
	}
	return ld.poolIndex.catalogs[tenant].nextDate
}

// addEdition adds the rows and the warnings of one edition.
func (c *seatCalendar) addEdition(k editionKey, list periods) {
	losses := make([]seatLoss, len(list))
	most := 0
	for i, p := range list {
		without, with := p.without[k], p.with[k]
		if losses[i] = lossOf(&without, &with); losses[i].seats() > most {
			most = losses[i].seats()
			c.addLoss(k, losses[i], p, i > 0)
		}
	}
	end, omitted := c.omitted[k]
	lapse := max(end.At, end.GraceEnd)
	if first, provided := c.firstLines[k]; provided && most == 0 {
		if text, date := c.renewalFault(k, &first, list); text != "" {
			c.faults = append(c.faults, text)
			lapse = cmp.Or(date, lapse)
		}
	}
	if last := list[len(list)-1]; last.cutShort {
		c.cutShort = append(c.cutShort, fmt.Sprintf("%s after %s", k.name(), last.calendarDate))
	}

	var rows []EditionChange
	var previous EditionChange
	for i, p := range list {
		row := EditionChange{Feature: k.feature, Variant: k.variant, Suite: k.suite, Before: list[0].without[k], Without: p.without[k], After: p.with[k],
			InUse: c.inUse[k], Loses: losses[i].seats() > 0}
		if i > 0 {
			row.From, row.Zone = p.at, p.zone
		}
		news := row.addsTo(&previous)
		replaces := i > 0 && c.takeovers[p.at] && !row.After.equal(&row.Without)
		shrinks := replaces && lossOf(&previous.Without, &row.After).seats() > 0
		news = news || shrinks || replaces && !maps.Equal(row.After.kinds, previous.After.kinds)
		previous = row
		// A renewal is measured against the expiring seats only if there are no others to compare it with.
		if row.Without.Seats == 0 && !row.Without.Uncounted {
			row.Loses = shrinks
			if lapse != 0 && list.on(lapse) == &list[i] && (!p.cutShort || p.at == lapse) {
				news, row.Loses, row.Omitted = true, true, omitted && row.After.Seats == 0
			}
		}
		if news {
			rows = append(rows, row)
		}
	}
	if slices.ContainsFunc(rows, func(row EditionChange) bool { return row.Loses }) {
		c.losing = append(c.losing, rows...)
	} else {
		c.others = append(c.others, rows...)
	}
}

// addsTo reports whether a row says more than that of the date before it. A row already says when its seats expire, so an
// expiry needs another one only if it causes a loss.
func (row *EditionChange) addsTo(previous *EditionChange) bool {
	switch {
	case row.After.equal(&row.Without):
		return previous.Loses && row.After.Seats > 0
	case previous.After.equal(&previous.Without), row.Loses && !previous.Loses:
		return true
	}
	sameEffect := maps.Equal(row.After.minus(&row.Without), previous.After.minus(&previous.Without))
	return !sameEffect && (row.Loses || !maps.Equal(row.After.kinds, previous.After.kinds))
}

func (c *seatCalendar) addLoss(k editionKey, loss seatLoss, p period, later bool) {
	text := fmt.Sprintf("%s from %s to %s", k.name(), countText(loss.was), c.seatsText(k, loss.now, loss.adjective))
	if loss.version != "" {
		text += " of version " + loss.version + " or higher"
	}
	if p.without[k].EndAtExpiry {
		text += " (end-at-expiry)"
	}
	prefix := ""
	if later {
		prefix = "on " + p.String() + ", "
	}
	c.losses[prefix] = append(c.losses[prefix], namedLoss{text, float64(loss.seats()) / float64(loss.was)})
}

// warnings sums up the rows that lose seats, for those who install or sign a license without looking at its calendar.
func (c *seatCalendar) warnings() (list []string) {
	for _, prefix := range slices.Sorted(maps.Keys(c.losses)) {
		losses := c.losses[prefix]
		slices.SortStableFunc(losses, func(x, y namedLoss) int { return cmp.Compare(y.share, x.share) })
		var texts []string
		for _, loss := range losses[:min(len(losses), maxWarningsOfAKind)] {
			texts = append(texts, loss.text)
		}
		list = append(list, prefix+"this file reduces "+someOf(texts, len(losses))+checkTheOrder)
	}
	list = slices.Concat(firstWarnings(list, "this file also reduces seats on %s", "other date"),
		firstWarnings(c.faults, "this file also fails to renew seats of %s", "other feature"), omissionWarnings(c.omitted))
	if len(c.cutShort) > 0 {
		list = append(list, "the licenses have too many dates, so the preview does not compare "+nameList(c.cutShort))
	}
	return list
}

func (c *seatCalendar) unit(k editionKey) string {
	if c.tokens[k.feature] && !k.suite {
		return "license token"
	}
	return "seat"
}

func (c *seatCalendar) seatsText(k editionKey, n int, adjective string) string {
	if n >= MaxSeats {
		return "the unlimited " + c.unit(k) + "s"
	}
	return Plural(n, adjective+c.unit(k))
}

func countText(seats int) string {
	if seats >= MaxSeats {
		return "unlimited"
	}
	return strconv.Itoa(seats)
}
