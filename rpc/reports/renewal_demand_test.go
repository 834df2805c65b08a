package reports

import (
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// eachArrival calls visit for some people who arrive one minute apart on every day of February.
func eachArrival(people int, visit func(i int, user string, at lease.Date)) {
	for day := february; day < march; day += history.Day {
		for i := range people {
			visit(i, fmt.Sprint("user", i), day+9*hour+lease.Date(i)*minute)
		}
	}
}

func (s *site) buy(feature, server string, seats int64) {
	change := lease.ProductChange{Vendor: "acme", Server: server, Name: feature, Features: []string{feature}, Seats: &seats, Cents: new(int64(100_00))}
	if refusal := s.Apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: []lease.ProductChange{change}}).Refusal; refusal != nil {
		s.t.Fatal(refusal)
	}
}

func TestRequestAlongASearchPathCountsOnlyOnTheServerWhereItEnds(t *testing.T) {
	for name, c := range map[string]struct {
		lag     lease.Date
		seats   int
		denials int
	}{
		"the second server grants it":           {second, 16, 0},
		"the second server's clock is behind":   {-2 * second, 16, 0},
		"the second server also denies someone": {second, 5, 28},
	} {
		t.Run(name, func(t *testing.T) {
			s := newEmptySite(t)
			one, two := s.unmirrored("acme", "first"), s.unmirrored("acme", "second")
			eachArrival(10, func(i int, user string, at lease.Date) {
				switch {
				case i < 4:
					one.use("cfd", user, at, 8*hour)
				case i < 4+c.seats:
					one.deny("cfd", user, at)
					two.use("cfd", user, at+c.lag, 8*hour)
				default:
					one.deny("cfd", user, at)
					two.deny("cfd", user, at+c.lag)
				}
			})
			s.importFebruary(one)
			s.importFebruary(two)
			s.buy("cfd", "first", 4)
			s.buy("cfd", "second", int64(c.seats))
			s.eachSource(func() {
				first := s.row(inFebruary(&pb.RenewalRequest{Server: "first"}))
				s.want("0 4 0", first.Denials, first.GetRecommended(), first.GetAnnualSaving())
				next := s.row(inFebruary(&pb.RenewalRequest{Server: "second"}))
				s.want(fmt.Sprint(c.denials, 6, 100*(c.seats-6)), next.Denials, next.GetRecommended(), next.GetAnnualSaving())
				s.want("10", s.plan(&pb.PlanRequest{Feature: "cfd"}).Recommended)
				p := s.plan(&pb.PlanRequest{Feature: "cfd", Server: "first"})
				s.want("4 112 0", p.Recommended, p.Requests, p.TrueDenials)
			})
		})
	}
}

func TestDenialCountsIfTheNextServerLacksTheFeature(t *testing.T) {
	s := newEmptySite(t)
	one, two := s.unmirrored("acme", "first"), s.unmirrored("acme", "second")
	one.everyDay("cfd", 4, 8*hour)
	eachArrival(1, func(_ int, _ string, at lease.Date) {
		one.deny("cfd", "ann", at)
		two.add(lease.Event{Kind: lease.Denied, Reason: lease.NoFeature, Final: true, Date: at + second}, "cfd", "ann")
	})
	s.importFebruary(one)
	s.importFebruary(two)
	row := s.row(inFebruary(&pb.RenewalRequest{Server: "first"}))
	s.want("28 5", row.Denials, row.GetRecommended())
}

func TestRequestThatFallsBackToAnotherFeatureCountsOnlyThere(t *testing.T) {
	for name, c := range map[string]struct {
		after, length lease.Date
		want          string
	}{
		"a fallback":                   {second, 8 * hour, "0 4"},
		"other work a minute later":    {minute, 8 * hour, "168 10"},
		"a program that exits at once": {0, 2 * second, "168 10"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newEmptySite(t)
			l := s.unmirrored("acme", "lic")
			eachArrival(10, func(i int, user string, at lease.Date) {
				if i < 4 {
					l.use("std", user, at, 8*hour)
					return
				}
				l.deny("std", user, at-1)
				l.use("pro", user, at+c.after, c.length)
			})
			s.importFebruary(l)
			s.eachSource(func() {
				row := s.row(inFebruary(&pb.RenewalRequest{Feature: "std"}))
				s.want(c.want, row.Denials, row.GetRecommended())
				p := s.plan(&pb.PlanRequest{Feature: "std"})
				s.want(c.want, p.TrueDenials, p.Recommended)
			})
		})
	}
}

// The denials also prove that Ann's sessions do not share a seat.
func TestBurstOfAttemptsIsOneRequestHoweverManyLeasesItsUserHolds(t *testing.T) {
	s := newEmptySite(t)
	l := s.unmirrored("acme", "lic")
	eachArrival(5, func(i int, user string, at lease.Date) {
		if i < 3 {
			user = "ann"
		}
		l.use("base", user, at, 8*hour)
	})
	eachArrival(1, func(_ int, _ string, at lease.Date) {
		for n := range lease.Date(40) {
			l.deny("base", "ann", at+2*hour+100*n)
		}
	})
	s.importFebruary(l)
	s.buy("base", "", 5)
	s.eachSource(func() {
		row := s.row(inFebruary(&pb.RenewalRequest{}))
		s.want("28 6 6 45 -100", row.Denials, row.GetRecommended(), row.GetRecommendedLow(), row.GetRecommendedHigh(), row.GetAnnualSaving())
		wantWarning(t, row.Warnings, "6 if the repeated attempts from one user and host were retries, and 45 if they were separate jobs")
		p := s.plan(&pb.PlanRequest{Feature: "base"})
		s.want("28 6 45", p.TrueDenials, p.Recommended, p.RecommendedHigh)
		wantWarning(t, p.Warnings, "45 if they were separate jobs")
	})
}

func TestRoundsOfAttemptsAreOneRequest(t *testing.T) {
	s := newEmptySite(t)
	l := s.unmirrored("acme", "lic")
	eachArrival(5, func(i int, _ string, at lease.Date) { l.use("base", fmt.Sprint("user", i/4), at, 8*hour) })
	eachArrival(1, func(_ int, _ string, at lease.Date) {
		for n := range lease.Date(20 * 9) {
			l.deny("base", "user0", at+2*hour+n/9*91*second+n%9*200)
		}
	})
	s.importFebruary(l)
	s.eachSource(func() {
		row := s.row(inFebruary(&pb.RenewalRequest{}))
		s.want("28 6", row.Denials, row.GetRecommended())
	})
}

func TestProductHasTheWarningsOfTheFeatureThatDecidesItsSeats(t *testing.T) {
	s := newEmptySite(t)
	l := s.unmirrored("acme", "lic")
	for feature, sessions := range map[string]int{"base": 10, "draw": 6, "plot": 4} {
		eachArrival(sessions, func(i int, _ string, at lease.Date) { l.use(feature, fmt.Sprint("user", max(i, 1)), at, 8*hour) })
	}
	s.importFebruary(l)
	rows := s.buyAll(purchase("Suite", 20, 2000, "base", "draw", "plot"))
	s.want("[]", rows["draw"].Warnings)
	row := rows["Suite"]
	s.want("9 10 20000 1", row.GetRecommendedLow(), row.GetRecommended(), row.GetAnnualSaving(), len(row.Warnings))
	wantWarning(t, row.Warnings, "need for base")
}

func TestRowShowsBothNeedsUntilASharingRuleIsGiven(t *testing.T) {
	s := newEmptySite(t)
	l := s.unmirrored("acme", "lic")
	eachArrival(30, func(i int, _ string, at lease.Date) { l.use("calc", fmt.Sprint("user", i/6), at, 8*hour) })
	s.importFebruary(l)
	s.buy("calc", "", 50)
	s.eachSource(func() {
		row := s.row(inFebruary(&pb.RenewalRequest{}))
		s.want("5 30 2000", row.GetRecommendedLow(), row.GetRecommendedHigh(), row.GetAnnualSaving())
		p := s.plan(&pb.PlanRequest{Feature: "calc"})
		s.want("5 30", p.RecommendedLow, p.RecommendedHigh)
		for _, warnings := range [][]string{row.Warnings, p.Warnings} {
			wantWarning(t, warnings, "is 30 if each session takes a seat, and 5 if")
			wantWarning(t, warnings, "--share acme=user+host or --share acme=none")
		}
	})
	for sessionsPerSeat, want := range map[int]string{1: "30 30 2000 []", 6: "5 5 4500 []"} {
		for i := range l.records {
			l.records[i].Shareable, l.records[i].Charge = true, uint32(1+i/sessionsPerSeat)
		}
		s.importFebruary(l)
		row := s.row(inFebruary(&pb.RenewalRequest{}))
		s.want(want, row.GetRecommendedLow(), row.GetRecommended(), row.GetAnnualSaving(), row.Warnings)
	}
}

func TestRowIsALowerBoundOnlyIfANotablePartOfItsPeriodHasNoLog(t *testing.T) {
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"cad": 5})
	l.everyDay("cad", 2, 9*hour)
	s.importFebruary(l)
	s.Pass(time.Hour)
	s.want("false false", s.row(&pb.RenewalRequest{}).LowerBound, s.plan(&pb.PlanRequest{Feature: "cad"}).LowerBound)
	s.Pass(48 * time.Hour)
	s.want("true true", s.row(&pb.RenewalRequest{}).LowerBound, s.plan(&pb.PlanRequest{Feature: "cad"}).LowerBound)
}
