package lease_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestPoolListsUpcomingExpiriesExceptForRenewedSeats(t *testing.T) {
	type lines = []lease.Entitlement
	on := func(days int) lease.Date { // returns the date that many days from today, or no date for 0
		if days == 0 {
			return 0
		}
		return lease.DateOf(startDate.Time().Add(time.Duration(days) * day))
	}
	cad := func(version string, count, start, expiry int, changes ...func(*lease.Entitlement)) lease.Entitlement {
		e := lease.Entitlement{Feature: "cad", Version: version, Count: count, Terms: lease.Terms{Uncounted: count == 0}, Start: on(start), Expiry: on(expiry), Issued: on(-400)}
		for _, change := range changes {
			change(&e)
		}
		return e
	}
	fresh := func(e *lease.Entitlement) { e.Issued = on(-1) }
	grace := func(e *lease.Entitlement) { e.GraceDays = 14 }
	supersedes := func(e *lease.Entitlement) { e.Supersedes = []string{"cad"} }
	packaged := func(e *lease.Entitlement) {
		e.Feature, e.Package.Components = "office", []lease.Component{component("cad", 2)}
	}
	suite := func(e *lease.Entitlement) { e.Package.Suite = true }
	priced := func(e *lease.Entitlement) { e.Draw = lease.Draw{Of: "units", Cost: 5, Per: 1} }
	for _, c := range []struct {
		name  string
		lines lines
		want  string // each expiry as VERSION:SEATS@DAY, followed by the kinds of the raised alarms
	}{
		{"permanent", lines{cad("1", 5, 0, 0)}, ""},
		{"two purchases", lines{cad("1", 5, -362, 3), cad("1", 5, -100, 265)}, "1:5@3 1:5@265"},
		{"two purchases in one new file", lines{cad("1", 5, 0, 3, fresh), cad("1", 5, 0, 368, fresh)}, "1:5@3 1:5@368"},
		{"two entries that expire on the same day", lines{cad("1", 5, -9, 3), cad("1", 2, -5, 3)}, "1:7@3"},
		{"renewed from the next day", lines{cad("1", 5, 0, 3), cad("1", 5, 3, 368)}, "1:5@368"},
		{"renewed with overlap", lines{cad("1", 5, 0, 3), cad("1", 5, -20, 368)}, "1:5@368"},
		{"renewed without a start", lines{cad("1", 5, 0, 3), cad("1", 5, 0, 0, fresh)}, ""},
		{"renewed in part", lines{cad("1", 5, 0, 3), cad("1", 3, 3, 0)}, "1:2@3"},
		{"renewed after a gap", lines{cad("1", 5, 0, 3), cad("1", 5, 4, 0)}, "1:5@3"},
		{"renewed by a higher version", lines{cad("1", 5, 0, 3), cad("2", 5, -5, 368)}, "2:5@368"},
		{"followed by a lower version", lines{cad("2", 5, 0, 3), cad("1", 5, 3, 0)}, "2:5@3"},
		{"followed by a package", lines{cad("1", 5, 0, 3), cad("1", 2, 3, 0, packaged)}, "1:5@3"},
		{"to be superseded by a package", lines{cad("1", 5, 0, 3), cad("1", 2, 3, 0, packaged, fresh, supersedes)}, "1:1@3"},
		{"a package renewed by the same package", lines{cad("1", 3, 0, 3, packaged), cad("1", 2, 3, 0, packaged)}, "1:2@3"},
		{"a price in license tokens is issued again", lines{cad("1", 10, 0, 5), cad("1", 0, 0, 0, fresh, priced)}, "1:10@5"},
		{"in grace beside a new suite", lines{cad("1", 3, 0, -3, grace), cad("1", 3, -1, 0, packaged, suite)}, "1:3@-3 grace"},
		{"one renewal for two lines", lines{cad("1", 5, 0, -10), cad("1", 5, 0, 20), cad("1", 5, -10, 0)}, "1:5@20"},
		{"an uncounted line stays", lines{cad("1", 5, 0, 3), cad("1", 0, 0, 0)}, ""},
		{"expired", lines{cad("1", 9, 0, -300), cad("1", 5, 0, -3)}, "1:5@-3"},
		{"expired, but covered by a higher version", lines{cad("1", 5, 0, -300), cad("2", 1, -100, 0)}, ""},
		{"in grace", lines{cad("1", 5, 0, -3, grace)}, "1:5@-3 grace"},
		{"renewed within its grace", lines{cad("1", 5, 0, -3, grace), cad("1", 5, 2, 0)}, ""},
		{"superseded", lines{cad("1", 5, 0, 3), cad("1", 2, 0, 0, fresh, supersedes)}, ""},
		{"to be superseded by fewer", lines{cad("1", 5, 0, 0), cad("1", 2, 9, 0, fresh, supersedes)}, "1:3@9"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			for i, e := range c.lines {
				w.must(lease.InstallLicense{License: license(fmt.Sprint("L-", i), e)})
			}
			var got []string
			for _, p := range w.Pools("") {
				for _, e := range p.Ends {
					got = append(got, fmt.Sprintf("%s:%d@%d", p.Version, e.Seats, e.At.Time().Sub(startDate.Time())/day))
				}
			}
			for _, a := range w.Raised("") {
				got = append(got, a.Kind)
			}
			w.equal("ends", strings.Join(got, " "), c.want)
		})
	}
}
