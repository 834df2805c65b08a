package reports

import (
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestSavingNeedsTheReservationsOfTheServerInThePolicy(t *testing.T) {
	s := newEmptySite(t)
	boss := lease.Subject{Type: lease.SubjectUser, Name: "boss"}
	update := lease.UpdateMirror{Tenant: lease.DefaultTenant, Name: "eu", Complete: true}
	update.Claim = s.Apply(lease.ClaimMirror{Tenant: lease.DefaultTenant, Name: "eu", Process: "p", StaleAfter: time.Hour}).Claim
	// The owner uses all reserved seats of "filled". An RLM report has an empty reservation for a pool without any.
	for feature, reserved := range map[string]lease.ExternalReservation{"mesh": {For: boss, Seats: 4}, "filled": {For: boss}, "part": {Seats: 1}, "cad": {}, "draw": {}} {
		update.Pools = append(update.Pools, lease.ExternalChange{ExternalKey: lease.ExternalKey{Server: "27000@eu", Vendor: "acme", Feature: feature},
			ExternalFacts: lease.ExternalFacts{Total: 10, Reservations: []lease.ExternalReservation{reserved}}})
		s.price(feature, 100_00)
	}
	if refusal := s.Apply(update).Refusal; refusal != nil {
		t.Fatal(refusal)
	}
	s.Apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: []lease.ProductChange{{Vendor: "acme", Name: "Suite", Features: []string{"draw", "part"}}}})
	other := s.mirror("acme", "27000@us", map[string]int{"mesh": 10})
	for _, l := range []*debugLog{other, {Source: history.Source{Vendor: "acme", Mirror: "eu", Server: "27000@eu"}}} {
		l.everyDay("mesh", 4, 9*hour)
		if l != other {
			l.everyDay("draw", 5, 9*hour)
			l.everyDay("filled", 1, 9*hour)
			l.everyDay("part", 1, 9*hour)
		}
		s.importFebruary(l)
	}
	withheld := func() (names []string) {
		_, answer := s.renewal(&pb.RenewalRequest{})
		for _, row := range answer.Pools {
			if row.PaidBy == "" && row.AnnualSaving == nil {
				wantWarning(t, row.Warnings, "policy apply --from-options")
				names = append(names, row.Feature+strings.TrimPrefix(row.Server, "27000"))
			}
		}
		return names
	}
	reserve := func(vendor, feature string, seats int) lease.Rule {
		return lease.Rule{Kind: lease.RuleReserve, Vendor: vendor, Feature: feature, Who: boss, Seats: seats}
	}
	s.want("[filled@eu mesh@eu Suite@eu]", withheld())
	wantWarning(t, s.plan(&pb.PlanRequest{Feature: "mesh", Server: "eu"}).Warnings, "policy apply --from-options")
	s.applyRules(reserve("acme", "mesh", 3), reserve("zenith", "filled", 1), reserve("", "part", 1))
	s.want("[filled@eu mesh@eu]", withheld())
	s.applyRules(reserve("acme", "mesh", 4), reserve("acme", "filled", 1), reserve("", "part", 1))
	s.want("[]", withheld())
}

func TestFeatureThatAppearsOnAMirroredServerCountsFromThatDay(t *testing.T) {
	for _, logged := range []bool{false, true} {
		s := newEmptySite(t)
		s.Pass(0)
		s.store.Persist()
		x := &thirdPartyServer{tenant: lease.DefaultTenant, name: "lic", format: "lmstat -a -i", users: []int{1, 0}}
		claim := s.Apply(lease.ClaimMirror{Tenant: x.tenant, Name: x.name, Process: "p", StaleAfter: lease.MaxStaleAfter}).Claim
		for day := range uint64(campusDays) {
			if day == campusDays-4 {
				x.users = append(x.users, 0)
			}
			s.poll(x, claim, 2*day, 0)
			s.Pass(12 * time.Hour)
			s.poll(x, claim, 2*day+1, 0)
			s.Pass(12 * time.Hour)
		}
		s.store.Persist()
		if logged {
			s.importLogOf(x, x.source(), 5)
		}
		s.eachSource(func() {
			rows := s.rowsByFeature(&pb.RenewalRequest{})
			s.want("true true 4", rows["lic_1"].Recommended != nil, rows["lic_2"].Recommended == nil, rows["lic_2"].ObservedDays)
			wantWarning(t, rows["lic_2"].Warnings, "before 2026-04-17")
			s.want("true", rows["lic_2"].LowerBound != logged)
		})
	}
}

func TestFeatureThatWasBoughtLateHasNoCostBeforeItsServerHadIt(t *testing.T) {
	for name, asProduct := range map[string]bool{"a priced pool": false, "a product with entered seats": true} {
		t.Run(name, func(t *testing.T) {
			s := newEmptySite(t)
			l := s.mirror("acme", "27000@lic", map[string]int{"cad": 2, "idle": 1, "late": 10})
			l.everyDay("cad", 1, 9*hour)
			bought := march - 7*history.Day
			s.importRecords(l.Source, l.records, february, bought, "cad", "idle")
			s.importRecords(l.Source, l.records, bought, march, "cad", "idle", "late")
			s.price("cad", 1200_00)
			s.price("idle", 120_00)
			if asProduct {
				s.Apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: []lease.ProductChange{
					{Vendor: "acme", Name: "late", Features: []string{"late"}, Seats: new(int64(10)), Cents: new(int64(1200_00))}}})
			} else {
				s.price("late", 1200_00)
			}
			s.eachSource(func() {
				r := inFebruary(&pb.RenewalRequest{})
				s.want(`[2026-02 "" 260; 2026-02 "user0" 200;]`, s.costs(r)) // a month of idle, and a quarter of a month of late
				_, answer := s.renewal(r)
				wantWarning(t, answer.Notes, "late before 2026-02-22")
				r.To = stamp((february + 14*history.Day).Time())
				s.want(`[2026-02 "user0" 100; 2026-02 "" 5;]`, s.costs(r))
			})
		})
	}
}

func TestLogWithoutCheckoutsDoesNotCountIfAMirrorSeesOne(t *testing.T) {
	s := newEmptySite(t)
	s.Pass(0)
	s.store.Persist()
	x := &thirdPartyServer{tenant: lease.DefaultTenant, name: "lic", format: "lmstat -a -i", users: []int{3, 0}}
	claim := s.Apply(lease.ClaimMirror{Tenant: x.tenant, Name: x.name, Process: "p", StaleAfter: lease.MaxStaleAfter}).Claim
	s.poll(x, claim, 0, 9)
	s.Pass(time.Minute)
	s.store.Persist()
	now := lease.DateOf(s.Now())
	s.importRecords(x.source(), nil, now-28*history.Day, now, "lic_0", "lic_1")
	rows := s.rowsByFeature(&pb.RenewalRequest{})
	for _, feature := range []string{"lic_0", "lic_1"} {
		s.want("true", rows[feature].Recommended == nil)
		wantWarning(t, rows[feature].Warnings, "NOLOG")
	}
}

func TestRenewalReportStatesTheShareOfRequestsThatMayBeRefused(t *testing.T) {
	s := newSite(t, 5)
	s.Pass(fourWeeks)
	_, answer := s.renewal(&pb.RenewalRequest{})
	wantWarning(t, answer.Notes, "1% of the requests")
}

func TestLargeReservationIsNamedAsTheCauseOfAMissingSaving(t *testing.T) {
	s := newEmptySite(t)
	boss := lease.Subject{Type: lease.SubjectUser, Name: "boss"}
	update := lease.UpdateMirror{Tenant: lease.DefaultTenant, Name: "eu", Complete: true}
	update.Claim = s.Apply(lease.ClaimMirror{Tenant: lease.DefaultTenant, Name: "eu", Process: "p", StaleAfter: time.Hour}).Claim
	var rules []lease.Rule
	for _, feature := range []string{"cam", "idle"} {
		update.Pools = append(update.Pools, lease.ExternalChange{ExternalKey: lease.ExternalKey{Server: "27000@eu", Vendor: "acme", Feature: feature},
			ExternalFacts: lease.ExternalFacts{Total: 10, Reservations: []lease.ExternalReservation{{For: boss, Seats: 5}}}})
		rules = append(rules, lease.Rule{Kind: lease.RuleReserve, Feature: feature, Who: boss, Seats: 5})
		s.price(feature, 100_00)
	}
	s.Apply(update)
	s.applyRules(rules...)
	s.store.Persist()
	l := &debugLog{Source: history.Source{Vendor: "acme", Mirror: "eu", Server: "27000@eu"}}
	l.everyDay("cam", 2, 9*hour)
	s.importFebruary(l)
	rows := s.rowsByFeature(&pb.RenewalRequest{})
	s.want("7 true true", rows["cam"].GetRecommended(), rows["cam"].AnnualSaving == nil, rows["idle"].AnnualSaving == nil)
	wantWarning(t, rows["cam"].Warnings, "because the policy reserves seats")
	wantWarning(t, rows["idle"].Warnings, "Remove that reservation")
}
