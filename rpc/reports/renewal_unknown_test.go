package reports

import (
	"fmt"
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
	wantWarning(t, answer.Notes, "floating seats")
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
	wantWarning(t, rows["idle"].Warnings, "because the policy reserves seats")
}

// mirrorReserving mirrors a server with 20 seats of "solver".
func (s *site) mirrorReserving(name string, reservations ...lease.ExternalReservation) *debugLog {
	update := lease.UpdateMirror{Tenant: lease.DefaultTenant, Name: name, Complete: true, Pools: []lease.ExternalChange{{
		ExternalKey:   lease.ExternalKey{Server: "27000@" + name, Vendor: "acme", Feature: "solver"},
		ExternalFacts: lease.ExternalFacts{Total: 20, Reservations: reservations}}}}
	update.Claim = s.Apply(lease.ClaimMirror{Tenant: lease.DefaultTenant, Name: name, Process: "p", StaleAfter: time.Hour}).Claim
	if refusal := s.Apply(update).Refusal; refusal != nil {
		s.t.Fatal(refusal)
	}
	s.store.Persist()
	return &debugLog{Source: history.Source{Vendor: "acme", Mirror: name, Server: "27000@" + name}}
}

func reserveSolver(user string, seats int) lease.Rule {
	return lease.Rule{Kind: lease.RuleReserve, Vendor: "acme", Feature: "solver", Who: lease.Subject{Type: lease.SubjectUser, Name: user}, Seats: seats}
}

func TestReservationCountsOnlyOnTheServersThatMayHaveIt(t *testing.T) {
	s := newEmptySite(t)
	boss, chief, unseen := reserveSolver("boss", 4), reserveSolver("chief", 2), reserveSolver("unseen", 1)
	for _, l := range []*debugLog{
		s.mirrorReserving("boss", lease.ExternalReservation{For: boss.Who, Seats: 4}),
		s.mirrorReserving("chief", lease.ExternalReservation{For: chief.Who, Seats: 2}),
		s.mirrorReserving("none"),
		s.mirrorReserving("ownerless", lease.ExternalReservation{Seats: 4}),
		s.unmirrored("acme", "27000@unmirrored"),
	} {
		l.everyDay("solver", 6, 9*hour)
		s.importFebruary(l)
	}
	s.applyRules(boss, chief, unseen)
	s.maintain()

	var got []string
	_, answer := s.renewal(inFebruary(&pb.RenewalRequest{}))
	for _, row := range answer.Pools {
		got = append(got, fmt.Sprint(strings.TrimPrefix(row.Server, "27000@"), " ", row.GetRecommended(), row.Warnings))
	}
	s.want("boss 11 []; chief 9 []; none 7 []; ownerless 13 []; unmirrored 13 []", strings.Join(got, "; "))
}

func TestReservationCountsForATenantThatHasOnlyLogs(t *testing.T) {
	s := newEmptySite(t)
	l := s.unmirrored("acme", "27000@lic")
	l.everyDay("solver", 6, 9*hour)
	s.importFebruary(l)
	s.applyRules(reserveSolver("boss", 4))
	s.want("10", s.row(&pb.RenewalRequest{}).GetRecommended())
}

// nodeWith returns another node that has fetched the site's history, and has applied its own retention.
func (s *site) nodeWith(retention history.Retention) *site {
	s.maintain()
	node := s.addNode(retention)
	s.Pass(0)
	node.fetch(s)
	node.maintain()
	return node
}

func TestRowSaysIfExpiredRecordsLeaveOutItsReservations(t *testing.T) {
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"solver": 20, "cad": 20, "draw": 20})
	l.everyDay("solver", 3, 9*hour)
	l.everyDay("cad", 3, 9*hour)
	l.everyDay("draw", 4, 9*hour)
	s.importFebruary(l)
	s.price("cad", 100_00)
	s.Apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: []lease.ProductChange{
		{Vendor: "acme", Name: "Suite", Features: []string{"solver", "draw"}, Cents: new(int64(100_00))}}})
	otherVendor := reserveSolver("boss", 2)
	otherVendor.Vendor = "zenith"
	otherVendor.Feature = "cad"
	s.applyRules(reserveSolver("boss", 2), otherVendor)

	rows := s.nodeWith(history.Retention{}).rowsByFeature(&pb.RenewalRequest{})
	s.want("5 1500 []", rows["Suite"].GetRecommended(), rows["Suite"].GetAnnualSaving(), rows["Suite"].Warnings)

	rows = s.nodeWith(history.Retention{RecordDays: 10}).rowsByFeature(&pb.RenewalRequest{})
	s.want("true 1700", rows["Suite"].AnnualSaving == nil, rows["cad"].GetAnnualSaving())
	wantWarning(t, rows["Suite"].Warnings, "leaves out its reservations before 2026-03-01")
}

func TestLogThatHasStoppedShowingCheckoutsGivesNoSaving(t *testing.T) {
	const lastDay = 17
	late := february + 25*history.Day
	for name, c := range map[string]struct {
		add     func(*debugLog)
		stopped bool
	}{
		"all seats are in use": {func(l *debugLog) { l.deny("cad", "new", late) }, true},
		"a checkout also stays open": {func(l *debugLog) {
			l.use("cad", "ann", february+lastDay*history.Day, 100*history.Day)
			l.deny("cad", "new", late)
		}, true},
		"nobody asks": {func(*debugLog) {}, false},
		"a program asks for a removed feature": {func(l *debugLog) {
			l.add(lease.Event{Kind: lease.Denied, Reason: lease.NoFeature, Date: late}, "old", "ann")
		}, false},
		"another feature has checkouts": {func(l *debugLog) {
			l.use("cam", "ann", late, hour)
			l.deny("cam", "new", late+minute)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newEmptySite(t)
			l := s.mirror("acme", "27000@lic", map[string]int{"cad": 25, "idle": 5})
			for day := range lease.Date(lastDay + 1) {
				l.use("cad", "bob", february+day*history.Day+9*hour, hour)
			}
			c.add(l)
			s.importRecords(l.Source, l.records, february-7*history.Day+hour, march)
			s.price("cad", 100_00)
			s.price("idle", 100_00)

			silence := stamp((february + (lastDay+1)*history.Day).Time()) + "/" + stamp(march.Time())
			for _, request := range []*pb.RenewalRequest{{}, {ExcludePeriods: []string{silence}}} {
				rows := s.rowsByFeature(request)
				for _, feature := range []string{"cad", "idle"} {
					s.want(fmt.Sprint(c.stopped), rows[feature].AnnualSaving == nil)
					if c.stopped {
						wantWarning(t, rows[feature].Warnings, "no checkout after 2026-02-18")
					}
				}
			}
			earlier := s.row(&pb.RenewalRequest{Feature: "cad", To: stamp((february + lastDay*history.Day).Time())})
			s.want("2400", earlier.GetAnnualSaving())
		})
	}
}

func TestStoppedLogIsFoundAfterItsLastCheckoutHasExpired(t *testing.T) {
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"cad": 25})
	l.everyDay("cad", 2, 9*hour)
	l.deny("cad", "new", lease.DateOf(sunday)-history.Day)
	s.importRecords(l.Source, l.records, february, lease.DateOf(sunday))
	wantWarning(t, s.nodeWith(history.Retention{RecordDays: 10}).row(&pb.RenewalRequest{}).Warnings, "no checkout after")
}

func TestMirrorShowsThatALogHasStoppedEvenWhileNoSeatIsInUse(t *testing.T) {
	start := lease.DateOf(sunday)
	for holder, stopped := range map[string]bool{"user0": false, "leaver": true} {
		x := &thirdPartyServer{tenant: lease.DefaultTenant, name: "lic", format: "lmstat -a -i", users: []int{1}}
		s := runCampus(t, []*thirdPartyServer{x})
		// The log has one checkout, which stays open. The mirror sees user0 during each day.
		l := &debugLog{Source: x.source()}
		l.use("lic_0", holder, start+hour, 100*history.Day)
		s.importRecords(l.Source, l.records, start, start+campusDays*history.Day)
		warnings := strings.Join(s.row(&pb.RenewalRequest{}).Warnings, " ")
		s.want(fmt.Sprint(stopped), strings.Contains(warnings, "no checkout after 2026-03-29"))
	}
}

func TestLogOfAStandbyHostHasNotStopped(t *testing.T) {
	s := newEmptySite(t)
	master := s.mirror("acme", "27000@lic", map[string]int{"cad": 25})
	standby := *master
	master.Host = "lic2"
	standby.Host = "lic1"
	master.everyDay("cad", 2, 9*hour)
	master.deny("cad", "new", march-history.Day)
	standby.use("cad", "ann", february+hour, hour)
	s.importFebruary(master)
	s.importFebruary(&standby)
	row := s.row(&pb.RenewalRequest{})
	s.want("28 []", row.ObservedDays, row.Warnings)
}
