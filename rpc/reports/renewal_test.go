package reports

import (
	"context"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const fourWeeks = 28 * 24 * time.Hour

// hold checks out one seat, and returns the function that checks it in.
func (s *site) hold(feature, user, project string) (release func()) {
	c := s.Checkout(feature, 1, lease.Principal{User: user, Host: user, Project: project})
	s.Apply(c)
	return func() { s.Apply(simulated.CheckIn(c)) }
}

func (s *site) renewal(r *pb.RenewalRequest) (map[string]*pb.RenewalPool, *pb.RenewalResponse) {
	answer, rows := must(s.api.Renewal(s.t.Context(), r)), map[string]*pb.RenewalPool{}
	for _, p := range answer.Pools {
		rows[p.Vendor+"/"+p.Feature+"/"+p.Version] = p
	}
	return rows, answer
}

func (s *site) license(id, vendor, feature, version string, seats int) {
	s.t.Helper()
	if refusal := s.Install(lease.License{ID: id, Vendor: vendor, Tenant: lease.DefaultTenant,
		Entitlements: []lease.Entitlement{{Feature: feature, Version: version, Serial: id, Count: seats}}}); refusal != nil {
		s.t.Fatal(refusal)
	}
}

func (s *site) price(feature string, cents int64) {
	s.Apply(lease.SetPrices{Tenant: lease.DefaultTenant, Changes: []lease.PriceChange{{PriceKey: lease.PriceKey{Vendor: "acme", Feature: feature}, Cents: cents}}})
}

func TestRenewalReportComparesEachPoolWithItsUsage(t *testing.T) {
	s := newMixedSite(t)
	s.price("unused", 100_00)
	s.price("cfd", 999_00)
	s.hold("sim", "u0", "")
	s.Pass(19*time.Hour + 30*time.Minute)
	var leave []func()
	for i := range 5 { // uses up the four seats of the feature "sim", and all license tokens with five seats of "cfd"
		leave = append(leave, s.hold("sim", fmt.Sprint("u", i+1), ""), s.hold("cfd", fmt.Sprint("u", i), ""))
	}
	s.hold("cfd", "u9", "")
	s.Pass(30 * time.Minute)
	for _, release := range leave {
		release()
	}
	s.Pass(2 * time.Hour)
	rows, answer := s.renewal(&pb.RenewalRequest{To: stamp(s.Now())})
	sim, units, cfd := rows["acme/sim/1.0"], rows["acme/units/1.0"], rows["acme/cfd/1.0"]
	s.want("4 4 1 0.5 4 2 4 23.5", sim.Seats, sim.Peak, sim.P95, sim.GetHoursAtCapacity(), sim.Users, sim.Denials, sim.Checkouts, sim.SeatHours)
	s.want("2027-07-01T00:00:00Z", sim.Expiry)
	s.want("100 100 50 0.5 5 1 2026-03-29T20:00:00Z", units.Seats, units.Peak, units.SeatHours, units.GetHoursAtCapacity(), units.Users, units.Denials, units.LastUse)
	s.want("units 5 true true", cfd.PaidBy, cfd.Peak, cfd.Recommended == nil, cfd.AnnualCost == nil)
	_, costs := s.renewal(&pb.RenewalRequest{Feature: "cfd", CostBy: "user"})
	s.want("0", len(costs.Costs))
	_, earlier := s.renewal(&pb.RenewalRequest{From: "2024-01-01T00:00:00Z", To: "2025-01-01T00:00:00Z"})
	s.want("2024-01-01T00:00:00Z 2025-01-01T00:00:00Z", earlier.From, earlier.To)
	s.Pass(fourWeeks)
	rows, _ = s.renewal(&pb.RenewalRequest{})
	s.want("6", rows["acme/sim/1.0"].GetRecommended())
	unused := rows["acme/unused/1.0"]
	s.want("50 0 0 5000 5000 true", unused.Seats, unused.Peak, unused.GetRecommended(), unused.GetAnnualCost(), unused.GetAnnualSaving(), unused.LastUse == "")
	s.want("8 true", len(answer.Pools), sim.Price == nil)
}

func TestRenewalReportKeepsUsagePerVendorAfterAFeatureVersionUpgrade(t *testing.T) {
	s := newEmptySite(t)
	s.license("a", "acme", "hpc", "1.0", 2)
	s.license("b", "zenith", "hpc", "1.0", 3)
	var leave []func()
	for i := range 5 {
		leave = append(leave, s.hold("hpc", fmt.Sprint("u", i), ""))
	}
	s.Pass(time.Hour)
	for _, release := range leave {
		release()
	}
	s.license("a", "acme", "hpc", "2.0", 4)
	s.Pass(time.Hour)
	rows, answer := s.renewal(&pb.RenewalRequest{})
	s.want("2 4 2 1 3", len(answer.Pools), rows["acme/hpc/2.0"].Seats, rows["acme/hpc/2.0"].Peak, rows["acme/hpc/2.0"].GetHoursAtCapacity(), rows["zenith/hpc/1.0"].Peak)
}

// Five people who never work at the same time still need five named seats.
func TestReportsRecommendNoSeatsForNamedUsers(t *testing.T) {
	s := newEmptySite(t)
	named := lease.Entitlement{Feature: "cad", Version: "1.0", Serial: "cad", Count: 5,
		Share: lease.ShareRule{By: lease.MaskUser, MaxSessions: 2, Total: 2}, Terms: lease.Terms{NamedUsers: true}}
	suite := named
	suite.Feature, suite.Serial = "studio", "studio"
	suite.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "paint", Count: 1}}}
	s.apply(lease.InstallLicense{License: lease.License{ID: "floating", Vendor: "acme", Tenant: lease.DefaultTenant,
		Entitlements: []lease.Entitlement{{Feature: "cad", Version: "2.0", Serial: "floating", Count: 3, Profile: lease.DefaultProfile}}}})
	if refusal := s.Install(lease.License{ID: "named", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{named, suite}}); refusal != nil {
		t.Fatal(refusal)
	}
	s.apply(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Tenant: lease.DefaultTenant,
		Rules: []lease.Rule{{Kind: lease.RuleInclude, Feature: "studio", Who: lease.Subject{Type: lease.SubjectUser, Name: "ann"}}}}})
	s.price("cad", 100_00)
	release := s.hold("paint", "ann", "")
	s.Pass(time.Hour)
	release()
	s.Pass(fourWeeks)

	rows, answer := s.renewal(&pb.RenewalRequest{})
	s.want("true", strings.Contains(strings.Join(answer.Notes, " "), "named users"))
	for _, name := range []string{"acme/cad/1.0", "acme/studio/1.0"} {
		if p := rows[name]; p.Recommended != nil || p.AnnualSaving != nil || !strings.Contains(p.NoRecommendation, "named users") {
			t.Errorf("%s: %v", name, p)
		}
	}
	s.want("500 300", rows["acme/cad/1.0"].GetAnnualCost(), rows["acme/cad/2.0"].GetAnnualSaving())
	if p := s.plan(&pb.PlanRequest{Feature: "paint"}); !strings.Contains(p.NoRecommendation, "named users") {
		t.Errorf("the plan gives no warning: %v", p)
	}
}

// erlangB returns the fewest seats with which the Erlang B formula predicts at most 1% refusals for the given load.
func erlangB(load float64) (seats int32) {
	for refused := 1.0; refused > 0.01; {
		seats++
		refused = load * refused / (float64(seats) + load*refused)
	}
	return seats
}

// The recommended number of seats is within 10% of the result of the Erlang B formula, even if the pool was too small to show
// the full demand.
func TestRecommendedSeatCountIncludesTheDemandOfRefusedJobs(t *testing.T) {
	const load = 20
	for _, seats := range []int{10, 25, 60} {
		for _, length := range []time.Duration{2 * time.Minute, 10 * time.Minute, time.Hour} {
			s := newEmptySite(t)
			s.license("a", "acme", "sim", "1.0", seats)
			jobs := simulated.Workload{Feature: "sim", Clients: []lease.Principal{{User: "ci"}}, Length: length, Jobs: true,
				Rate: func(time.Time) float64 { return load / length.Hours() }}
			if err := s.Run(t.Context(), sunday.Add(400*length), 1, []simulated.Workload{jobs}); err != nil {
				t.Fatal(err)
			}
			s.Pass(fourWeeks)
			rows, _ := s.renewal(&pb.RenewalRequest{})
			if got, want := rows["acme/sim/1.0"].GetRecommended(), erlangB(load); got < want-want/10 || got > want+want/10 {
				t.Errorf("jobs of %v on %d seats: %d seats are recommended, and Erlang B gives %d", length, seats, got, want)
			}
		}
	}
}

func TestCostsAreSplitByMonthInLocalTimeAndAddUpToTheTotal(t *testing.T) {
	s := newEmptySite(t)
	s.license("a", "acme", "cad", "1.0", 10)
	s.license("b", "acme", "cam", "1.0", 1)
	s.price("cad", 1200_00)
	s.price("cam", 600_00)
	use := func(at string, hours time.Duration, project string) {
		s.Pass(must(time.Parse(time.RFC3339, at)).Sub(s.Now()))
		release := s.hold("cad", "ann", project)
		s.Pass(hours * time.Hour)
		release()
	}
	use("2026-04-10T08:00:00Z", 1, "pump")
	use("2026-04-30T22:00:00+02:00", 3, "valve") // this checkout lasts two hours in April and one hour in May
	s.Pass(must(time.Parse(time.RFC3339, "2026-05-16T12:00:00+02:00")).Sub(s.Now()))
	s.license("a", "acme", "cad", "1.0", 20) // this license is installed in the middle of May
	s.Pass(30 * 24 * time.Hour)
	for range 2 {
		_, answer := s.renewal(&pb.RenewalRequest{From: "2026-04-01T00:00:00+02:00", To: "2026-06-01T00:00:00+02:00", CostBy: "project", Zone: "Europe/Berlin"})
		var got []string
		for _, c := range answer.Costs {
			got = append(got, fmt.Sprint(c.Month, " ", c.Key, " ", c.Unused, " ", c.Cost, ";"))
		}
		s.want("[2026-04 valve false 666.67; 2026-04 pump false 333.33; 2026-04  true 50; 2026-05 valve false 1500; 2026-05  true 50;]", got)
		s.maintain()
	}
}

func TestDayBoundariesFollowDaylightSavingChanges(t *testing.T) {
	for zone, want := range map[string][]float64{"Europe/Berlin": {24, 23, 24}, "America/Havana": {24, 24, 24}, "Asia/Beirut": {24, 23, 24}} {
		location := must(time.LoadLocation(zone))
		from := time.Date(2026, 3, 28, 0, 0, 0, 0, location)
		edges := calendarUnits["day"].edges(lease.DateOf(from), lease.DateOf(from.AddDate(0, 0, 3)), location, 10)
		for i, hours := range want {
			if got := float64(edges[i+1]-edges[i]) / millisPerHour; math.Abs(got-hours) > 0 || len(edges) != 4 {
				t.Errorf("%s: day %d of %d has %v hours, want %v", zone, i, len(edges)-1, got, hours)
			}
		}
	}
}

func TestReportsMergeUserNamesThatDifferInTheCaseOfNonASCIILetters(t *testing.T) {
	s := newMixedSite(t)
	release := s.hold("sim", "Émile", "")
	s.hold("sim", "ÉMILE", "")
	s.Pass(time.Minute)
	release()
	sums := must(s.api.UsageSums(t.Context(), &pb.UsageSumsRequest{By: "user", User: "émilE"})).Sums
	s.want("1 Émile 2", len(sums), sums[0].Key, sums[0].Peak)
	s.want("Émile", must(s.api.Usage(t.Context(), &pb.UsageRequest{User: "émile"})).Records[0].User)
}

func TestPaginationListsEveryUsageRecordOnceInEitherSortOrder(t *testing.T) {
	s := newSite(t, 100)
	for day := range 3 {
		var refs []lease.Ref
		for i := range 7 {
			refs = append(refs, s.Apply(s.Checkout("cad", 1, lease.Principal{User: fmt.Sprint(day, i)})).Leases[0].Ref)
		}
		s.ApplyAfter(20*time.Hour, lease.Kill{Refs: refs}) // one Raft log entry revokes all seven leases
	}
	for _, oldestFirst := range []bool{false, true} {
		seen := map[string]int{}
		for r := (&pb.UsageRequest{PageSize: 3, OldestFirst: oldestFirst}); ; {
			page := must(s.api.Usage(t.Context(), r))
			for _, record := range page.Records {
				seen[record.User]++
			}
			if r.PageToken = page.NextPageToken; r.PageToken == "" {
				break
			}
		}
		for user, n := range seen {
			if n != 1 || len(seen) != 21 {
				t.Fatalf("oldest first: %v; %d of 21 records, and that of %s %d times", oldestFirst, len(seen), user, n)
			}
		}
	}
}

func TestReportComputationStopsWhenItsRequestIsCanceled(t *testing.T) {
	s := busySite(t)
	ctx, cancel := context.WithCancel(t.Context())
	err := s.api.read(ctx, &s.api.historySlots, "", func(r reader) error {
		cancel()
		_, err := r.Summarize(history.Query{Parts: []hv1.Part{hv1.Part_PART_USER}}, func(*history.Piece) error {
			t.Error("the report continued after it was canceled")
			return nil
		})
		return err
	})
	if err == nil {
		t.Error("a canceled report has no error")
	}
}

func TestRecommendedSeatCountAccountsForRequestsOfSeveralSeats(t *testing.T) {
	s := newMixedSite(t)
	s.Apply(s.Checkout("sim", 1000, lease.Principal{User: "typo"}))
	for i := range 200 {
		release := s.hold("sim", "ann", "")
		var jobs []lease.Checkout
		for range 3 { // each job needs 40 license tokens; two jobs start at once, and the third gets its tokens a minute later
			jobs = append(jobs, s.Checkout("cfd", 2, lease.Principal{User: fmt.Sprint("u", i, "-", len(jobs))}))
			s.Apply(jobs[len(jobs)-1])
		}
		s.ApplyAfter(time.Minute, simulated.CheckIn(jobs[0]))
		s.Apply(jobs[2])
		s.ApplyAfter(time.Hour, simulated.CheckIn(jobs[1]))
		s.Apply(simulated.CheckIn(jobs[2]))
		release()
	}
	s.Pass(fourWeeks)
	rows, _ := s.renewal(&pb.RenewalRequest{})
	s.want("1 80 120", rows["acme/sim/1.0"].GetRecommended(), rows["acme/units/1.0"].Peak, rows["acme/units/1.0"].GetRecommended())
}
