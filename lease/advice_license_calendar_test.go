package lease_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

// calendarText has a line for each row, with its day, counted from the start of the test, and its seats without and with the file.
func calendarText(rows []lease.EditionChange) string {
	var lines []string
	for _, row := range rows {
		day := max(0, row.From-startDate) / (24 * 3600 * 1000)
		line := fmt.Sprint(row.Feature, " day ", int(day), ": ", row.Without.Versions, row.Without.ByVersion, " to ", row.After.Versions, row.After.ByVersion)
		if row.Loses {
			line += " loses"
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}

func TestCalendarHasARowForEachChange(t *testing.T) {
	cad := func(version string, start, expiry, count int) lease.Entitlement {
		e := inVersion(validBetween(start, expiry, feature("cad", count)), version)
		e.Serial = fmt.Sprint(version, "-", start, "-", expiry)
		return e
	}
	suite := func(start, expiry, cadSeats int) lease.Entitlement {
		e := inVersion(validBetween(start, expiry, bundle("studio", 5, true, component("cad", cadSeats), component("paint", 1))), "1")
		e.Serial = fmt.Sprint("studio-", start)
		return e
	}
	type lines = []lease.Entitlement
	for name, c := range map[string]struct {
		installed lines
		next      lease.License
		want      string
	}{
		"seats move to a lower version": {lines{cad("1", 0, 0, 2), cad("2", 0, 0, 8)}, newOrder("base", cad("1", 0, 0, 8), cad("2", 0, 0, 2)),
			"cad day 0: [1 2] [2 8] to [1 2] [8 2] loses"},
		"future seats get a lower version": {lines{cad("5", 30, 400, 10)}, newOrder("base", cad("4", 30, 400, 10)), "cad day 30: [5] [10] to [4] [10] loses"},
		"an earlier expiry": {lines{cad("1", 0, 400, 10)}, newOrder("base", cad("1", 0, 2, 10)),
			"cad day 0: [1] [10] to [1] [10]\ncad day 2: [1] [10] to [] [] loses"},
		"a contract of two years": {lines{feature("mesh", 1)}, newOrder("next", cad("1", 0, 365, 10), cad("1", 365, 730, 3)),
			"cad day 0: [] [] to [1] [10]\ncad day 365: [] [] to [1] [3]"},
		"a gap": {lines{cad("1", 0, 400, 10)}, newOrder("base", cad("1", 30, 400, 10)),
			"cad day 0: [1] [10] to [] [] loses\ncad day 30: [1] [10] to [1] [10]"},
		"a smaller renewal": {lines{cad("1", 0, 20, 10)}, newOrder("next", cad("2", 20, 385, 4)), "cad day 20: [] [] to [2] [4] loses"},
		"a renewal":         {lines{withTwoGraceWeeks(cad("1", 0, 20, 10))}, newOrder("next", cad("2", 20, 385, 10)), "cad day 20: [1] [10] to [2] [10]"},
		"more seats for a smaller renewal": {lines{cad("1", 0, 20, 10), cad("1", 20, 385, 6)}, newOrder("base", cad("1", 0, 20, 10), cad("1", 20, 385, 8)),
			"cad day 20: [1] [6] to [1] [8]"},
		"a top-up for a smaller renewal": {lines{cad("1", 0, 20, 10), cad("1", 20, 385, 6)}, newOrder("next", cad("2", 20, 385, 2)),
			"cad day 20: [1] [6] to [1 2] [6 2]"},
		"an early renewal with a lower version": {lines{cad("2", 0, 20, 10)}, newOrder("next", cad("1", 13, 385, 10)),
			"cad day 13: [2] [10] to [1 2] [10 10]\ncad day 20: [] [] to [1] [10] loses"},
		"a renewal of a suite with a smaller component": {lines{suite(0, 20, 2)}, newOrder("next", suite(20, 385, 1)),
			"cad day 20: [] [] to [1] [5] loses\npaint day 20: [] [] to [1] [5]\nstudio day 20: [] [] to [1] [5]"},
		"a top-up":       {lines{cad("1", 0, 200, 10)}, newOrder("next", cad("1", 0, 400, 2)), "cad day 0: [1] [10] to [1] [12]"},
		"the same seats": {lines{cad("1", 0, 200, 10)}, newOrder("base", cad("1", 0, 200, 10)), ""},
		"a higher version that expires first": {lines{cad("1", 0, 400, 2)}, newOrder("base", cad("2", 0, 30, 2)),
			"cad day 0: [1] [2] to [2] [2]\ncad day 30: [1] [2] to [] [] loses"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.replace(oldOrder("base", c.installed...))
			w.replace(ofZeta(license("rival", cad("9", 0, 10, 99))))
			w.must(install("lab", "L", cad("8", 0, 15, 77)))
			w.equal("calendar", calendarText(w.Freeze().Changes(&c.next)), c.want)
		})
	}
}

func TestCalendarSaysWhereItStops(t *testing.T) {
	var daily []lease.Entitlement
	for day := 1; day <= 80; day++ {
		e := validBetween(day, 0, feature("cad", 1))
		e.Serial = fmt.Sprint(day)
		daily = append(daily, e)
	}
	w := newWorld(t)
	next := newOrder("next", append(daily, validBetween(500, 0, feature("mesh", 1)))...)
	view := w.Freeze()
	rows := view.Changes(&next)
	w.equal("rows", len(rows), 49+1) // today is the first of the 50 dates of cad
	w.equal("the other feature", calendarText(rows[49:]), "mesh day 500: [] [] to [2026.0] [1]")
	w.equal("warnings", strings.Join(view.InstallWarnings(&next), "\n"), "the licenses have too many dates, so the preview does not compare cad after 2026-04-19")
}

func TestWarningNamesTheLargestLosses(t *testing.T) {
	var was, now []lease.Entitlement
	for i := range 8 {
		was = append(was, feature(fmt.Sprint("f", i), 100))
		now = append(now, feature(fmt.Sprint("f", i), 99))
	}
	w := newWorld(t)
	w.replace(oldOrder("base", was...))
	warnings := strings.Join(w.Freeze().InstallWarnings(new(newOrder("base", now[:7]...))), "\n")
	if !strings.Contains(warnings, "reduces f7 from 100 to 0 seats") {
		t.Error(warnings)
	}
}
