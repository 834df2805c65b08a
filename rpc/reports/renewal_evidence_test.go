package reports

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// These tests import debug logs of third-party license servers. The logs cover February 2026, before the cluster starts.
var (
	february = lease.DateOf(time.Date(2026, 2, 1, 0, 0, 0, 0, time.UTC))
	march    = february + 28*history.Day
)

func inFebruary(r *pb.RenewalRequest) *pb.RenewalRequest {
	r.From = stamp(february.Time())
	r.To = stamp(march.Time())
	return r
}

// debugLog collects the records of one third-party license server's debug log.
type debugLog struct {
	history.Source
	records  []lease.Event
	features []string
}

func (l *debugLog) add(e lease.Event, feature, user string) {
	e.Feature = feature
	e.Count = 1
	e.Principal = lease.Principal{User: user, Host: "desk"}
	l.records = append(l.records, e)
}

// use adds a checkout to the log. To make its start time unique, use delays it by one millisecond for each earlier record.
func (l *debugLog) use(feature, user string, from, length lease.Date) {
	l.add(lease.Event{Kind: lease.Ended, Release: lease.ReleasedNormal, StartDate: from + lease.Date(len(l.records)%900), Date: from + length}, feature, user)
}

func (l *debugLog) deny(feature, user string, at lease.Date) {
	l.add(lease.Event{Kind: lease.Denied, Reason: lease.NoSeats, Date: at}, feature, user)
}

// everyDay makes the given number of users each hold a seat for four hours on every day of February.
func (l *debugLog) everyDay(feature string, users int, from lease.Date) {
	for day := february; day < march; day += history.Day {
		for i := range users {
			l.use(feature, fmt.Sprint("user", i), day+from, 4*hour)
		}
	}
}

// mirror copies the seat counts of a third-party license server into the ledger, and returns an empty debug log for that
// server.
func (s *site) mirror(vendor, server string, seats map[string]int) *debugLog {
	name := strings.TrimPrefix(server, "27000@")
	claim := s.Apply(lease.ClaimMirror{Tenant: lease.DefaultTenant, Name: name, Process: "p", StaleAfter: time.Hour}).Claim
	update := lease.UpdateMirror{Tenant: lease.DefaultTenant, Name: name, Claim: claim, Complete: true}
	for feature, total := range seats {
		update.Pools = append(update.Pools, lease.ExternalChange{ExternalKey: lease.ExternalKey{Server: server, Vendor: vendor, Feature: feature},
			ExternalFacts: lease.ExternalFacts{Total: total}})
	}
	if refusal := s.Apply(update).Refusal; refusal != nil {
		s.t.Fatal(refusal)
	}
	s.store.Persist()
	return &debugLog{Source: history.Source{Vendor: vendor, Mirror: name, Server: server}}
}

// unmirrored returns an empty debug log for a third-party license server whose seat counts are not copied into the ledger.
func (s *site) unmirrored(vendor, server string) *debugLog {
	s.Pass(0)
	s.store.Persist()
	return &debugLog{Source: history.Source{Vendor: vendor, Server: server}}
}

func (s *site) importFebruary(l *debugLog) { s.importRecords(l.Source, l.records, february, march) }

// eachSource runs check twice: first on the individual usage records, and then on the stored daily summaries.
func (s *site) eachSource(check func()) {
	check()
	s.maintain()
	check()
}

func (s *site) row(r *pb.RenewalRequest) *pb.RenewalPool {
	s.t.Helper()
	_, answer := s.renewal(r)
	if len(answer.Pools) != 1 {
		s.t.Fatalf("want one row, got %v", answer.Pools)
	}
	return answer.Pools[0]
}

func wantWarning(t *testing.T, warnings []string, want string) {
	t.Helper()
	if !slices.ContainsFunc(warnings, func(text string) bool { return strings.Contains(text, want) }) {
		t.Errorf("no warning says %q: %q", want, warnings)
	}
}

func TestRepeatedDenialsOfARetryingProgramCountAsOneRequest(t *testing.T) {
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"draw": 2})
	l.everyDay("draw", 2, 9*hour)
	for i := range lease.Date(120) {
		l.deny("draw", "user0", february+10*history.Day+11*hour+i*second)
	}
	s.importFebruary(l)
	s.eachSource(func() {
		row := s.row(inFebruary(&pb.RenewalRequest{}))
		p := s.plan(&pb.PlanRequest{Feature: "draw", To: stamp(march.Time())})
		s.want("1 3 3", row.Denials, row.GetRecommended(), p.Recommended)
		s.want("3 3 28 0", row.GetRecommendedLow(), row.GetRecommendedHigh(), row.ObservedDays, len(row.Warnings))
	})
}

func TestDenialInAnImportedLogIsIgnoredIfTheUserImmediatelyGetsASeat(t *testing.T) {
	for _, held := range []int{1, 3} {
		s := newEmptySite(t)
		l := s.mirror("acme", "27000@lic", map[string]int{"view": 6})
		for day := february; day < march; day += history.Day {
			for i := range lease.Date(held) {
				l.use("view", "ann", day+(8+i)*hour, 6*hour)
			}
			l.deny("view", "ann", day+12*hour-1)
			l.use("view", "ann", day+12*hour, hour)
		}
		s.importFebruary(l)
		row := s.row(inFebruary(&pb.RenewalRequest{}))
		s.want(fmt.Sprint(0, held+1), row.Denials, row.GetRecommended())
	}
}

func TestRenewalReportCountsTheDaysOfUsageDataSeparatelyForEachPool(t *testing.T) {
	s := newEmptySite(t)
	month := s.mirror("acme", "27000@lic", map[string]int{"cad": 5, "idle": 5})
	month.everyDay("cad", 2, 9*hour)
	s.importFebruary(month)
	weekend := s.mirror("omega", "27000@other", map[string]int{"fea": 20, "post": 10})
	weekend.use("fea", "ann", february+hour, hour)
	s.importRecords(weekend.Source, weekend.records, february, february+2*history.Day)
	for _, feature := range []string{"fea", "post"} {
		s.Apply(lease.SetPrices{Tenant: lease.DefaultTenant, Changes: []lease.PriceChange{{PriceKey: lease.PriceKey{Vendor: "omega", Feature: feature}, Cents: 9000_00}}})
	}
	s.eachSource(func() {
		rows, _ := s.renewal(inFebruary(&pb.RenewalRequest{}))
		for _, row := range []*pb.RenewalPool{rows["omega/fea/"], rows["omega/post/"]} {
			s.want("true true true", row.Recommended == nil, row.AnnualSaving == nil, row.AnnualCost != nil)
			s.want("2 A recommendation needs 21 days of usage data, and the period has 2.", row.ObservedDays, row.NoRecommendation)
		}
		s.want("2 true", rows["acme/cad/"].GetRecommended(), rows["acme/idle/"].Recommended != nil)
		s.want(rows["omega/fea/"].NoRecommendation, s.plan(&pb.PlanRequest{Feature: "fea", To: stamp(march.Time())}).NoRecommendation)
	})
}

func TestRenewalReportCountsOnlyTheDaysOnWhichUsageWasBeingRecorded(t *testing.T) {
	s := newSite(t, 5)
	s.Pass(10 * 24 * time.Hour)
	s.Outage(15 * 24 * time.Hour)
	s.Pass(5 * 24 * time.Hour)
	s.license("new", "zenith", "fresh", "1.0", 5)
	s.Pass(7 * 24 * time.Hour)
	late := s.addNode(history.Retention{})
	s.Pass(24 * time.Hour)
	rows, _ := s.renewal(&pb.RenewalRequest{})
	s.want("true true", rows["acme/cad/1"].Recommended != nil, rows["zenith/fresh/1.0"].Recommended == nil)
	s.want("23 8", rows["acme/cad/1"].ObservedDays, rows["zenith/fresh/1.0"].ObservedDays)
	rows, _ = late.renewal(&pb.RenewalRequest{})
	s.want("true true", rows["acme/cad/1"].Recommended == nil, rows["acme/cad/1"].ObservedDays <= 1)
}

func TestRenewalReportHasARowForEachThirdPartyServer(t *testing.T) {
	s := newEmptySite(t)
	for server, from := range map[string]lease.Date{"27000@eu": 8 * hour, "27000@us": 15 * hour} {
		l := s.mirror("acme", server, map[string]int{"cad": 3})
		l.everyDay("cad", 3, from)
		s.importFebruary(l)
	}
	s.eachSource(func() {
		_, answer := s.renewal(inFebruary(&pb.RenewalRequest{}))
		s.want("2", len(answer.Pools))
		for _, row := range answer.Pools {
			s.want("3 3 3 112", row.Seats, row.Peak, row.GetRecommended(), int(row.GetHoursAtCapacity()+0.5))
		}
		s.want("6", s.plan(&pb.PlanRequest{Feature: "cad"}).Recommended)
		s.want("27000@us", s.row(inFebruary(&pb.RenewalRequest{Server: "us"})).Server)
		one := s.plan(&pb.PlanRequest{Feature: "cad", Server: "27000@eu"})
		s.want("3 3 84", one.Licensed, one.Recommended, one.Requests)
	})
}

func TestImportedLogsWithoutAServerAddressAreDistinguishedByHostName(t *testing.T) {
	s := newEmptySite(t)
	for host, users := range map[string]int{"eu": 2, "us": 3} {
		l := s.unmirrored("acme", "")
		l.Host = host
		l.everyDay("cad", users, 9*hour)
		s.importFebruary(l)
	}
	describe := func() (list []string) {
		_, answer := s.renewal(inFebruary(&pb.RenewalRequest{}))
		for _, row := range answer.Pools {
			list = append(list, fmt.Sprint(row.Server, " ", row.Seats, row.GetRecommended(), row.ObservedDays, ";"))
		}
		return list
	}
	s.eachSource(func() { s.want("[eu 0 2 28; us 0 3 28;]", describe()) })
	for _, server := range []string{"27000@eu", "27000@us", "27000@without-log"} {
		s.mirror("acme", server, map[string]int{"cad": 5})
	}
	s.want("[27000@eu 5 2 28; 27000@us 5 3 28; 27000@without-log 5 0 0;]", describe())
}

func TestCapacityPlanKeepsVendorsOfTheSameFeatureSeparate(t *testing.T) {
	s := newEmptySite(t)
	s.license("a", "acme", "hpc", "1.0", 2)
	l := s.mirror("zenith", "27000@lic", map[string]int{"hpc": 3})
	l.everyDay("hpc", 3, 9*hour)
	s.importFebruary(l)
	both := s.plan(&pb.PlanRequest{Feature: "hpc"})
	wantWarning(t, both.Notes, "0 for acme 1.0, 3 for zenith 27000@lic. The table shows what would happen if they were merged")
	one := s.plan(&pb.PlanRequest{Feature: "hpc", Vendor: "zenith"})
	s.want("3 3", one.Licensed, one.Recommended)
}

func TestRenewalReportHasARowForEachVariantOfAFeature(t *testing.T) {
	s := newEmptySite(t)
	install := func(version string) {
		l := lease.License{ID: "l", Vendor: "acme", Tenant: lease.DefaultTenant}
		for _, variant := range []string{"pro", "std"} {
			l.Entitlements = append(l.Entitlements, lease.Entitlement{Feature: "cad", Version: version, Serial: variant, Count: 5, Terms: lease.Terms{Variant: variant}})
		}
		s.Install(l)
	}
	install("1.0")
	for variant, users := range map[string]int{"pro": 7, "std": 1} {
		for i := range users {
			c := s.Checkout("cad", 1, lease.Principal{User: fmt.Sprint(variant, i)})
			c.Items[0].Accept.Variant = variant
			s.ApplyAfter(time.Second, c)
			defer s.Apply(simulated.CheckIn(c))
		}
	}
	s.Pass(fourWeeks)
	install("2.0")
	s.Pass(time.Hour)
	s.eachSource(func() {
		_, answer := s.renewal(&pb.RenewalRequest{})
		var got []string
		for _, row := range answer.Pools {
			got = append(got, fmt.Sprint(row.Version, " ", row.Seats, row.Peak, row.Denials, row.GetRecommended(), ";"))
		}
		s.want("[2.0 5 5 2 7; 2.0 5 1 0 1;]", got)
	})
}

func TestRenewalReportRecommendsNothingIfImportedUsageExceedsTheLicensedSeats(t *testing.T) {
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"calc": 2})
	l.everyDay("calc", 6, 9*hour)
	s.importFebruary(l)
	s.price("calc", 1200_00)
	row := s.row(inFebruary(&pb.RenewalRequest{}))
	s.want("6 true true", row.Peak, row.Recommended == nil, row.AnnualSaving == nil)
	wantWarning(t, row.Warnings, "The peak of 6 is above the 2 licensed seats")
	wantWarning(t, []string{row.NoRecommendation}, "--share")
	wantWarning(t, []string{row.NoRecommendation}, "after 2026-02-28")
}

func TestRenewalReportWarnsOfAUserWhoCausesMostDenialsAndCanExcludeThatUser(t *testing.T) {
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"sim": 6})
	l.everyDay("sim", 3, 9*hour)
	day := february + 10*history.Day
	for i := range lease.Date(300) {
		if i < 3 {
			l.use("sim", "robot", day+10*hour+i*10*second, 2*hour)
		} else {
			l.deny("sim", "robot", day+10*hour+i*10*second)
		}
	}
	s.importFebruary(l)
	s.price("sim", 100_00)
	s.eachSource(func() {
		row := s.row(inFebruary(&pb.RenewalRequest{}))
		s.want("true", row.AnnualSaving == nil)
		s.want("true true", row.GetRecommendedLow() <= 7, row.GetRecommendedHigh() > 290)
		wantWarning(t, row.Warnings, "several times the peak of 6")
		wantWarning(t, row.Warnings, `"robot" caused 297 of the 297 denials`)
		for days, r := range map[float64]*pb.RenewalRequest{
			28:   {ExcludeUsers: []string{"robot"}},
			27:   {ExcludePeriods: []string{stamp(day.Time()) + "/" + stamp((day + history.Day).Time())}},
			27.8: {ExcludePeriods: []string{stamp((day + 10*hour).Time()) + "/" + stamp((day + 13*hour).Time())}},
		} {
			row = s.row(inFebruary(r))
			s.want(fmt.Sprint(days, 3, 0, 3, 3, 300, 0), row.ObservedDays, row.Peak, row.Denials, row.GetRecommended(), row.GetRecommendedHigh(), row.GetAnnualSaving(), len(row.Warnings))
			p := s.plan(&pb.PlanRequest{Feature: "sim", To: r.To, ExcludeUsers: r.ExcludeUsers, ExcludePeriods: r.ExcludePeriods})
			s.want("3 0", p.RecommendedHigh, p.Recorded.Refused)
		}
	})
}

func TestReportsSayWhichExcludedUsersHaveNoRecords(t *testing.T) {
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"sim": 6})
	l.everyDay("sim", 3, 9*hour)
	l.use("sim", "robot", february+10*hour, hour)
	l.deny("sim", "script", february+history.Day+10*hour)
	s.importFebruary(l)
	s.eachSource(func() {
		r := inFebruary(&pb.RenewalRequest{ExcludeUsers: []string{"robot", "robto", "script"}})
		_, report := s.renewal(r)
		p := s.plan(&pb.PlanRequest{Feature: "sim", To: r.To, ExcludeUsers: r.ExcludeUsers})
		for _, notes := range [][]string{report.Notes, p.Notes} {
			wantWarning(t, notes, "leave out these users: robot, script.")
			wantWarning(t, notes, "no records in the report: robto.")
		}
	})
}

func TestRenewalReportRefusesInvalidExcludedUsersAndPeriods(t *testing.T) {
	s := newSite(t, 1)
	for _, r := range []*pb.RenewalRequest{
		{ExcludeUsers: []string{""}},
		{ExcludeUsers: slices.Repeat([]string{"ann"}, MaxExclusions+1)},
		{ExcludeUsers: []string{"ann"}, CostBy: "user"},
		{ExcludePeriods: []string{"2026-02-02T00:00:00Z"}},
		{ExcludePeriods: []string{"2026-02-02T00:00:00Z/2026-02-01T00:00:00Z"}},
	} {
		if _, err := s.api.Renewal(t.Context(), r); err == nil {
			t.Errorf("%v is accepted", r)
		}
	}
}

func TestRecommendedSeatCountCoversASeasonalPeak(t *testing.T) {
	if testing.Short() {
		t.Skip("needs more records than one replay holds")
	}
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"sim": 30})
	for day := february; day < february+5*history.Day; day += history.Day {
		for i := range 20 {
			l.use("sim", fmt.Sprint("user", i), day+9*hour, 4*hour)
		}
	}
	const quiet = plan.MaxRecords + 1000
	for i := range lease.Date(quiet) {
		l.use("sim", "ci", february+5*history.Day+i*(23*history.Day/quiet), 5*second)
	}
	s.importFebruary(l)
	s.maintain()
	p := s.plan(&pb.PlanRequest{Feature: "sim", Seats: []int32{10}})
	s.want("20 20", s.row(inFebruary(&pb.RenewalRequest{})).GetRecommended(), p.Recommended)
	s.want("50 0", p.Outcomes[0].Refused, p.Outcomes[len(p.Outcomes)-1].Refused)
}

func TestQueuedRequestsCountAsDemandEvenAcrossMidnight(t *testing.T) {
	s := newEmptySite(t)
	s.license("a", "acme", "solver", "1.0", 5)
	s.Pass(22*time.Hour + 30*time.Minute)
	var jobs []lease.Checkout
	for i := range 15 {
		c := s.Checkout("solver", 1, lease.Principal{User: "ci"})
		c.InstanceID = fmt.Sprint("job", i)
		c.Wait = lease.MaxWait
		s.Apply(c)
		jobs = append(jobs, c)
	}
	for running := range slices.Chunk(jobs, 5) {
		s.Pass(time.Hour)
		for _, c := range running {
			s.Apply(simulated.CheckIn(c))
		}
	}
	s.Pass(fourWeeks)
	s.eachSource(func() {
		row := s.row(&pb.RenewalRequest{})
		s.want("15 15", row.GetRecommended(), s.plan(&pb.PlanRequest{Feature: "solver"}).Recommended)
		s.want("10 15", row.Waits, row.HoursWaited)
	})
}

func TestSeatsSetAsideForAJobCountAsUsageInTheRenewalReport(t *testing.T) {
	s := newEmptySite(t)
	s.license("a", "acme", "mesh", "1.0", 2)
	for i := range 3 {
		s.ApplyAfter(time.Minute, lease.MakeBooking{Tenant: lease.DefaultTenant, ID: fmt.Sprint("job", i), For: 2 * time.Hour, Items: []lease.Item{{Feature: "mesh", Count: 1}}})
	}
	s.Pass(time.Hour)
	for i := range 2 {
		s.Apply(lease.CancelBooking{Tenant: lease.DefaultTenant, ID: fmt.Sprint("job", i)})
	}
	s.Pass(fourWeeks)
	row := s.row(&pb.RenewalRequest{})
	s.want("2 1 3", row.Peak, row.Denials, row.GetRecommended())
}

func TestRecommendedSeatCountIncludesIdleReservedSeats(t *testing.T) {
	for _, feature := range []string{"cad", "cad:pro"} {
		t.Run(feature, func(t *testing.T) {
			s := newEmptySite(t)
			s.license("a", "acme", feature, "1.0", 20)
			s.Apply(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Tenant: lease.DefaultTenant, Rules: []lease.Rule{
				{Kind: lease.RuleReserve, Feature: feature, Who: lease.Subject{Type: lease.SubjectUser, Name: "boss"}, Seats: 4},
				{Kind: lease.RuleReserve, Feature: "cad:lite", Who: lease.Subject{Type: lease.SubjectUser, Name: "boss"}, Seats: 9}}}})
			var releases []func()
			for _, user := range []string{"boss", "ann", "bob", "eve"} {
				s.Pass(time.Minute)
				releases = append(releases, s.hold(feature, user, ""))
			}
			s.Pass(time.Hour)
			for _, release := range releases {
				release()
			}
			s.Pass(fourWeeks)
			s.eachSource(func() {
				s.want("7 7", s.row(&pb.RenewalRequest{}).GetRecommended(), s.plan(&pb.PlanRequest{Feature: feature}).Recommended)
			})
		})
	}
}

func (s *site) costs(r *pb.RenewalRequest) (list []string) {
	r.CostBy = "user"
	_, answer := s.renewal(r)
	for _, c := range answer.Costs {
		list = append(list, fmt.Sprintf("%s %q %v;", c.Month, c.Key, c.Cost))
	}
	return list
}

func TestCostReportIncludesUnusedAndRarelyUsedPoolsOfThirdPartyServers(t *testing.T) {
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"idle": 10, "rare": 5})
	l.use("rare", "ann", february+20*history.Day, hour)
	s.importRecords(l.Source, l.records, february+8*hour, march)
	s.price("idle", 1200_00)
	s.price("rare", 1200_00)
	s.eachSource(func() {
		s.want(`[2026-02 "" 1000; 2026-02 "ann" 500;]`, s.costs(inFebruary(&pb.RenewalRequest{})))
	})
}

func TestCostOfALoggedMonthDoesNotDependOnWhereThePeriodBegins(t *testing.T) {
	s := newEmptySite(t)
	s.license("a", "acme", "cad", "1.0", 1)
	s.price("cad", 1200_00)
	l := s.unmirrored("acme", "")
	l.use("cad", "ann", february-2*history.Day, hour)
	l.use("cad", "ann", february+2*history.Day, hour)
	s.importRecords(l.Source, l.records, february-3*history.Day, march)
	s.eachSource(func() {
		s.want(`[2026-02 "ann" 100;]`, s.costs(inFebruary(&pb.RenewalRequest{})))
		s.want(`[2026-01 "ann" 100; 2026-02 "ann" 100;]`, s.costs(&pb.RenewalRequest{From: "2026-01-01T00:00:00Z", To: "2026-03-01T00:00:00Z"}))
	})
}

func TestNewPriceDoesNotChangeTheCostsOfAPastMonth(t *testing.T) {
	s := newEmptySite(t)
	s.license("a", "acme", "cad", "1.0", 1)
	s.price("cad", 1200_00)
	s.Pass(40 * 24 * time.Hour)
	s.price("cad", 2400_00)
	s.Pass(30 * 24 * time.Hour)
	s.want(`[2026-04 "" 100; 2026-05 "" 200;]`, s.costs(&pb.RenewalRequest{From: "2026-04-01T00:00:00Z", To: "2026-06-01T00:00:00Z"}))
	s.want("2400", s.row(&pb.RenewalRequest{}).GetAnnualCost())
}

func TestAddingAProductWithAPriceDoesNotChangeTheCostsOfPastMonths(t *testing.T) {
	s := newEmptySite(t)
	s.license("a", "acme", "cad", "1.0", 1)
	s.price("cad", 1200_00)
	s.Pass(40 * 24 * time.Hour)
	s.Apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: []lease.ProductChange{{Vendor: "acme", Name: "CAD", Features: []string{"cad"}, Cents: new(int64(2400_00))}}})
	s.Pass(30 * 24 * time.Hour)
	s.want(`[2026-04 "" 100; 2026-05 "" 200;]`, s.costs(&pb.RenewalRequest{From: "2026-04-01T00:00:00Z", To: "2026-06-01T00:00:00Z"}))
}

func TestRenewalReportSizesALicensePackageByTheUsageOfItsComponents(t *testing.T) {
	s := newEmptySite(t)
	s.Install(lease.License{ID: "l", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{
		{Feature: "office", Version: "1.0", Serial: "1", Count: 3,
			Package: lease.Package{Components: []lease.Component{{Feature: "write", Count: 2}, {Feature: "sheet", Count: 1}, {Feature: "mail", Count: 1}}}},
		{Feature: "mail", Version: "1.0", Serial: "2", Count: 4}}})
	s.price("office", 1200_00)
	s.price("mail", 120_00)
	s.Pass(4 * 24 * time.Hour)
	for range 3 {
		s.hold("write", "ann", "")
		s.hold("mail", "bob", "")
	}
	s.Pass(40 * 24 * time.Hour)
	rows, _ := s.renewal(&pb.RenewalRequest{})
	office, sheet, mail := rows["acme/office/1.0"], rows["acme/sheet/1.0"], rows["acme/mail/1.0"]
	s.want("3 2 2 1200", office.GetSeats(), office.GetPeak(), office.GetRecommended(), office.GetAnnualSaving())
	s.want("office true", sheet.PaidBy, sheet.Recommended == nil)
	s.want("4 1 480", mail.Seats, mail.GetRecommended(), mail.GetAnnualCost())
	s.want(`[2026-04 "bob" 190; 2026-04 "ann" 150;]`, s.costs(&pb.RenewalRequest{From: "2026-04-01T00:00:00Z", To: "2026-05-01T00:00:00Z"}))
	wantWarning(t, s.plan(&pb.PlanRequest{Feature: "write"}).Notes, "recommends 2 seats of office")
}

func TestRenewalReportNeedsOnlyImportedLogsAndAListOfPurchasedProducts(t *testing.T) {
	s := newEmptySite(t)
	for _, server := range []string{"27000@eu", "27000@us"} {
		l := s.unmirrored("adsk", server)
		l.everyDay("64300ACD_F", 4, 9*hour)
		l.everyDay("85730ACD_2012_0F", 3, 9*hour)
		l.everyDay("viewer", 1, 9*hour)
		s.importFebruary(l)
	}
	autoCAD := []string{"64300ACD_F", "85730ACD_2012_0F"}
	if refusal := s.Apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: []lease.ProductChange{
		{Vendor: "adsk", Server: "eu", Name: "AutoCAD 2012", Features: autoCAD, Seats: new(int64(10)), Cents: new(int64(1200_00)), Renewal: march},
		{Vendor: "adsk", Server: "us", Name: "AutoCAD 2012", Features: autoCAD, Seats: new(int64(4)), Cents: new(int64(1200_00))},
		{Vendor: "adsk", Server: "eu", Name: "Misspelled", Features: []string{"64300ACD"}, Seats: new(int64(1)), Cents: new(int64(120_00))},
		{Vendor: "adsk", Name: "viewer", Features: []string{"viewer"}, Seats: new(int64(5))},
	}}).Refusal; refusal != nil {
		t.Fatal(refusal)
	}
	_, answer := s.renewal(inFebruary(&pb.RenewalRequest{}))
	var got []string
	for _, row := range answer.Pools {
		if row.PaidBy == "" {
			got = append(got, fmt.Sprint(row.Feature, " ", row.Server, " ", row.Seats, row.GetRecommended(), row.GetAnnualSaving(), len(row.Warnings), ";"))
		}
	}
	s.want("[AutoCAD 2012 27000@eu 10 4 7200 0; AutoCAD 2012 27000@us 4 4 0 0; Misspelled eu 1 0 0 1; viewer 27000@eu 0 1 0 1; viewer 27000@us 0 1 0 1;]", got)
	s.want(`[2026-02 "user0" 400; 2026-02 "user1" 400; 2026-02 "user2" 400; 2026-02 "user3" 200; 2026-02 "" 10;]`, roundedCosts(s))
	p := s.plan(&pb.PlanRequest{Feature: "64300ACD_F", Server: "eu"})
	s.want("10 4", p.Licensed, p.Recommended)
}

func TestRenewalReportWarnsOfAMisspelledFeatureInAPurchasedProduct(t *testing.T) {
	s := newEmptySite(t)
	l := s.unmirrored("acme", "27000@lic")
	l.everyDay("draw", 2, 9*hour)
	l.everyDay("mesh", 7, 9*hour)
	s.importFebruary(l)
	for second, warnings := range map[string]int{"meshh": 1, "retired_feature": 0} {
		s.Apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: []lease.ProductChange{
			{Vendor: "acme", Name: "Suite", Features: []string{"draw", second}, Seats: new(int64(8)), Cents: new(int64(1200_00))}}})
		row := s.row(inFebruary(&pb.RenewalRequest{Feature: "Suite"}))
		s.want(fmt.Sprint(warnings, warnings > 0), len(row.Warnings), row.AnnualSaving == nil)
	}
}

func TestCostReportWarnsOfMissingData(t *testing.T) {
	s := newEmptySite(t)
	for _, server := range []string{"27000@eu", "27000@us"} {
		l := s.unmirrored("acme", server)
		l.everyDay("cad", 1, 9*hour)
		s.importFebruary(l)
	}
	s.Apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: []lease.ProductChange{
		{Vendor: "acme", Name: "CAD", Features: []string{"cad"}, Seats: new(int64(8)), Cents: new(int64(1200_00))},
		{Vendor: "omega", Name: "FEA", Features: []string{"fea"}, Seats: new(int64(1)), Cents: new(int64(1200_00))}}})
	_, answer := s.renewal(inFebruary(&pb.RenewalRequest{CostBy: "user"}))
	wantWarning(t, answer.Notes, "The costs leave out CAD")
	wantWarning(t, answer.Notes, "also includes the time for which a row has no usage data")
}

func TestRenewalReportWarnsOfAUserWhoKeepsRetryingDeniedCheckouts(t *testing.T) {
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"sim": 3})
	l.everyDay("sim", 3, 9*hour)
	for i := range lease.Date(200) {
		l.deny("sim", "robot", february+10*hour+i*25*second)
	}
	s.importFebruary(l)
	wantWarning(t, s.row(inFebruary(&pb.RenewalRequest{})).Warnings, `"robot"`)
}

// Each day, Bob retries for five hours until Ann checks in the only seat. The records of one day may end before he gets it,
// which can raise the high end of the range.
func TestRetriesOfOnePersonCountOnceAtAnyTimeOfDay(t *testing.T) {
	for _, start := range []lease.Date{8 * hour, 20*hour + 30*minute, 23 * hour} {
		s := newEmptySite(t)
		l := s.mirror("acme", "27000@lic", map[string]int{"cad": 1})
		for day := february; day < march-history.Day; day += history.Day {
			l.use("cad", "ann", day+start, 5*hour)
			for pause := minute; pause < 5*hour; pause += 5 * minute {
				l.deny("cad", "bob", day+start+pause)
			}
			l.use("cad", "bob", day+start+5*hour+minute, 5*hour)
		}
		s.importFebruary(l)
		s.eachSource(func() {
			row := s.row(inFebruary(&pb.RenewalRequest{}))
			s.want("2 2", row.GetRecommendedLow(), row.GetRecommended())
		})
	}
}

// For five hours, an account that never gets a seat is denied every five minutes. If each attempt is a separate job that lasts
// four hours like the recorded leases, 48 jobs run at once.
func TestRangeCoversJobsThatNeverGetASeatAtAnyTimeOfDay(t *testing.T) {
	const jobs = 48
	for _, start := range []lease.Date{8 * hour, 20 * hour, 23 * hour} {
		s := newEmptySite(t)
		l := s.mirror("acme", "27000@lic", map[string]int{"sim": 3})
		l.everyDay("sim", 3, 9*hour)
		for pause := lease.Date(0); pause < 5*hour; pause += 5 * minute {
			l.deny("sim", "robot", february+10*history.Day+start+pause)
		}
		s.importFebruary(l)
		s.eachSource(func() {
			if high := s.row(inFebruary(&pb.RenewalRequest{})).GetRecommendedHigh(); high < jobs-jobs/10 {
				t.Errorf("jobs from %d:00: the range ends at %d, want %d within 10%%", start/hour, high, jobs)
			}
		})
	}
}

// The nightly run of "ci" has 80 jobs. Fewer than 50 of them start on either side of midnight.
func TestNightlyRunAcrossMidnightDoesNotCountAsInteractiveUse(t *testing.T) {
	for _, denials := range []bool{false, true} {
		s := newEmptySite(t)
		l := s.mirror("acme", "27000@lic", map[string]int{"cad": 30})
		l.everyDay("cad", 3, 9*hour)
		for midnight := february + history.Day; midnight < march; midnight += 7 * history.Day {
			for i := range lease.Date(80) {
				l.use("cad", "ci", midnight+(i-40)*minute, 20*minute)
			}
			if denials {
				l.deny("cad", "ci", midnight-second)
			}
		}
		s.importFebruary(l)
		s.eachSource(func() {
			wantWarning(t, s.plan(&pb.PlanRequest{Feature: "cad", To: stamp(march.Time())}).Notes, "Interactive users need 3 seats")
		})
	}
}

func TestProductKeepsItsRowIfAllOfItsUseIsExcluded(t *testing.T) {
	s := newEmptySite(t)
	day := february + 10*history.Day
	for _, server := range []string{"27000@eu", "27000@us"} {
		l := s.unmirrored("acme", server)
		l.everyDay("draw", 2, 9*hour)
		if server == "27000@eu" {
			l.use("solve", "robot", day+hour, hour)
		}
		s.importFebruary(l)
	}
	s.Apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: []lease.ProductChange{
		{Vendor: "acme", Name: "Solver", Features: []string{"solve"}, Seats: new(int64(4)), Cents: new(int64(100_00))}}})
	s.eachSource(func() {
		for _, r := range []*pb.RenewalRequest{
			{ExcludeUsers: []string{"robot"}},
			{ExcludeUsers: []string{"robot"}, Server: "eu"},
			{ExcludePeriods: []string{stamp(day.Time()) + "/" + stamp((day + history.Day).Time())}, Server: "eu"},
		} {
			r.Feature = "Solver"
			row := s.row(inFebruary(r))
			s.want("27000@eu 4 0 400 []", row.Server, row.Seats, row.Peak, row.GetAnnualCost(), row.Warnings)
		}
	})
}

func TestCapacityPlanCountsLeasesThatOutlastAnExcludedDateRange(t *testing.T) {
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"sim": 20})
	l.everyDay("sim", 3, 9*hour)
	day := february + 10*history.Day
	for range 10 {
		l.use("sim", "robot", day+hour, 40*hour)
	}
	s.importFebruary(l)
	for days, want := range map[lease.Date]string{1: "13 13", 2: "3 3"} {
		period := stamp(day.Time()) + "/" + stamp((day + days*history.Day).Time())
		p := s.plan(&pb.PlanRequest{Feature: "sim", Seats: []int32{20}, To: stamp(march.Time()), ExcludePeriods: []string{period}})
		s.want(want, p.Recommended, p.Outcomes[len(p.Outcomes)-1].Peak)
	}
}

// roundedCosts returns February's costs rounded to whole currency units. The rounding hides the few milliseconds by which the
// start times of the generated checkouts differ.
func roundedCosts(s *site) (list []string) {
	_, answer := s.renewal(inFebruary(&pb.RenewalRequest{CostBy: "user"}))
	for _, c := range answer.Costs {
		list = append(list, fmt.Sprintf("%s %q %.0f;", c.Month, c.Key, c.Cost))
	}
	slices.SortFunc(list[:3], strings.Compare)
	return list
}

// Earlier releases wrote daily usage summaries without per-pool data. The test imitates such summaries by removing that data
// and marking the summaries as less complete (Lacking). The report must still recommend a number of seats.
func TestUsageSummariesOfAnEarlierReleaseStillYieldARecommendedSeatCount(t *testing.T) {
	s := newEmptySite(t)
	s.license("a", "acme", "cad", "1.0", 3)
	var releases []func()
	for _, user := range []string{"ann", "bob", "eve", "kim", "lee"} {
		s.Pass(time.Minute)
		releases = append(releases, s.hold("cad", user, ""))
	}
	s.Pass(time.Hour)
	for _, release := range releases {
		release()
	}
	s.Pass(fourWeeks + 2*time.Hour)
	s.maintain()
	for withRecords, want := range map[bool]string{false: "3 3 2 4", true: "3 3 2 5"} {
		upgraded := s.addNode(history.Retention{})
		s.Pass(0)
		for _, part := range must(upgraded.store.Wanted(t.Context(), must(s.store.Inventory(t.Context())))) {
			in := upgraded.store.NewImport()
			err := s.store.Export(t.Context(), part, func(c *history.Chunk) error {
				for _, summary := range c.Summaries {
					summary.Pools = nil
					summary.HasPools = false
					summary.Lacking++
				}
				if c.Summaries == nil && !withRecords {
					return nil
				}
				return in.Add(t.Context(), c)
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		upgraded.eachSource(func() {
			row := upgraded.row(&pb.RenewalRequest{})
			s.want(want, row.Peak, row.Users, row.Denials, row.GetRecommended())
			// Only its records can divide the last UTC day of March between two months.
			_, costs := upgraded.renewal(&pb.RenewalRequest{CostBy: "user", Zone: "Europe/Berlin"})
			lastOfMarch := func(g *pb.HistoryGap) bool { return g.From == "2026-03-31T00:00:00Z" }
			s.want(fmt.Sprint(!withRecords), slices.ContainsFunc(costs.Coverage.Gaps, lastOfMarch))
		})
	}
}
