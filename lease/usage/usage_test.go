package usage_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

var launch = lease.CalendarOf(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))

// record is cad used by ann for minutes from and to after launch.
func record(user string, from, to int, count int, charge uint32) lease.UsageRecord {
	at := func(m int) (lease.Time, lease.Calendar) {
		return lease.Time(time.Duration(m) * time.Minute), launch + lease.Calendar(m)*60_000
	}
	r := lease.UsageRecord{Tenant: "default", Feature: "cad", Count: count, Principal: lease.Principal{User: user}, Charge: charge}
	r.Start, r.StartDate = at(from)
	r.End, r.EndDate = at(to)
	return r
}

func TestUsagePeaksCountAShareGroupOnce(t *testing.T) {
	records := []lease.UsageRecord{
		record("ann", 0, 10, 1, 1), record("ann", 5, 20, 3, 1), // one group, 3 seats from minute 5
		record("bob", 10, 15, 2, 2), record("bob", 20, 30, 2, 1), // the charge 1 is given again at minute 20
	}
	got := usage.SumBy(records, usage.ByFeature, 0, 0)
	want := usage.Sum{Tenant: "default", Feature: "cad", Checkouts: 4, Peak: 5, SeatMillis: (10 + 45 + 10 + 20) * 60_000, ChargedMillis: (5 + 45 + 10 + 20) * 60_000}
	if len(got) != 1 || got[0] != want {
		t.Errorf("by feature: %+v\nwant %+v", got, want)
	}
	byUser := usage.SumBy(records, usage.ByUser, 0, 0)
	if len(byUser) != 2 || byUser[0].Key != "ann" || byUser[0].Peak != 3 || byUser[1].Peak != 2 {
		t.Errorf("by user: %+v", byUser)
	}
	cut := usage.SumBy(records, usage.ByFeature, launch+12*60_000, launch+22*60_000)
	if len(cut) != 1 || cut[0].SeatMillis != (8*3+3*2+2*2)*60_000 || cut[0].Checkouts != 3 {
		t.Errorf("minutes 12 to 22: %+v", cut)
	}
}

func TestConcurrencyTellsEveryStep(t *testing.T) {
	records := []lease.UsageRecord{record("ann", 10, 40, 1, 1), record("ann", 12, 38, 1, 1), // one share group
		record("bob", 20, 25, 2, 2), record("kim", 20, 20, 9, 3)}
	got := usage.Concurrency(records, launch, launch+60*60_000, 15*time.Minute)
	want := []struct {
		peak int
		mean float64
	}{{1, 5. / 15}, {3, 1 + 10./15}, {1, 10. / 15}, {0, 0}}
	if len(got) != len(want) {
		t.Fatalf("%d points, want %d", len(got), len(want))
	}
	for i, w := range want {
		p := got[i]
		if p.Peak != w.peak || p.Mean < w.mean-1e-9 || p.Mean > w.mean+1e-9 || p.Start != launch+lease.Calendar(i)*15*60_000 {
			t.Errorf("step %d: %+v, want peak %d, mean %f", i, p, w.peak, w.mean)
		}
	}
}

// All nodes were off from 18:00 for 62 hours. The parts of a span add up to the whole.
func TestPartsOfASpanAddUpAcrossAnOutage(t *testing.T) {
	const hour = lease.Calendar(time.Hour / time.Millisecond)
	r := []lease.UsageRecord{{Tenant: "t", Feature: "cad", Count: 1, Charge: 1, Principal: lease.Principal{User: "ann"},
		Start: 0, End: lease.Time(5 * time.Minute), StartDate: 1000 * hour, EndDate: 1062 * hour}}
	sum := func(from, to lease.Calendar) time.Duration {
		return time.Duration(usage.SumBy(r, usage.ByUser, from, to)[0].SeatMillis) * time.Millisecond
	}
	all, june, july := sum(0, 0), sum(0, 1006*hour), sum(1006*hour, 0)
	if june+july != all {
		t.Errorf("all %v, june %v + july %v", all, june, july)
	}
}

func TestADenialServedSoonIsNoTrueDenial(t *testing.T) {
	ask := func(user string, session byte, minute int) *lease.Event {
		return &lease.Event{Tenant: "default", Feature: "cad", Session: lease.SessionID{session}, Principal: lease.Principal{User: user, Host: "h"},
			Date: launch + lease.Calendar(minute)*60_000}
	}
	final := ask("eve", 9, 0)
	final.Final = true
	other := ask("ann", 2, 5)
	other.Feature = "mesh"
	for _, c := range []struct {
		name    string
		denied  []*lease.Event
		granted *lease.Event
		want    int
	}{
		{"the same session", []*lease.Event{ask("", 1, 0), ask("", 1, 1)}, ask("", 1, 5), 2},
		{"another session of the same user and host", []*lease.Event{ask("ann", 1, 0)}, ask("ann", 2, 5), 1},
		{"somebody else", []*lease.Event{ask("bob", 1, 0)}, ask("ann", 2, 5), 0},
		{"two without a name", []*lease.Event{ask("", 1, 0)}, ask("", 2, 5), 0},
		{"another feature", []*lease.Event{ask("ann", 1, 0)}, other, 0},
		{"a final one", []*lease.Event{final}, ask("eve", 9, 5), 0},
		{"an hour later", []*lease.Event{ask("ann", 1, 0), ask("ann", 1, 30)}, ask("ann", 1, 61), 1},
	} {
		var u usage.Unserved
		for i, e := range c.denied {
			u.Denied(e, usage.DenialID{Index: uint64(i + 1)})
		}
		if got := u.Granted(c.granted); len(got) != c.want {
			t.Errorf("%s: %d denials served, want %d", c.name, len(got), c.want)
		}
		if got := u.Granted(c.granted); len(got) != 0 {
			t.Errorf("%s: served twice", c.name)
		}
	}
}

// Who wanted three seats and took one was denied three.
func TestAGrantServesWhoAskedForNoMore(t *testing.T) {
	var u usage.Unserved
	e := lease.Event{Tenant: "t", Feature: "cad", Count: 3, Principal: lease.Principal{User: "eve", Host: "h"}, Date: 1}
	u.Denied(&e, usage.DenialID{Index: 1})
	e.Count, e.Version = 1, "2"
	u.Denied(&e, usage.DenialID{Index: 2})
	for _, c := range []struct {
		count   int
		version string
		served  int
	}{{1, "1", 0}, {1, "2", 1}, {2, "2", 0}, {3, "1", 1}, {3, "2", 0}} {
		got := e
		got.Count, got.Version = c.count, c.version
		if served := u.Granted(&got); len(served) != c.served {
			t.Errorf("%d seats of version %s serve %v", c.count, c.version, served)
		}
	}
}
