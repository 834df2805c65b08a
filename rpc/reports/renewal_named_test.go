package reports

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestRenewalReportListsTheUsersWithAPlaceAndNoCheckout(t *testing.T) {
	s := newEmptySite(t)
	named := lease.Entitlement{Feature: "cad", Version: "1.0", Serial: "cad", Count: 3,
		Share: lease.ShareRule{By: lease.MaskUser, MaxSessions: 2, Total: 2}, Terms: lease.Terms{NamedUsers: true}}
	premium := named
	premium.Serial = "premium"
	premium.Version = "2.0"
	premium.Variant = "premium"
	named.Variant = "basic"
	suite := named
	suite.Feature = "studio"
	suite.Serial = "studio"
	suite.Variant = ""
	suite.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "paint", Count: 1}}}
	if refusal := s.Install(lease.License{ID: "named", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{named, premium, suite}}); refusal != nil {
		t.Fatal(refusal)
	}
	team := lease.Subject{Type: lease.SubjectGroup, Name: "team"}
	s.apply(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Tenant: lease.DefaultTenant, FoldCase: true,
		Groups: []lease.PolicyGroup{{Name: "team", Members: []string{"Ann", "bob", "cy", "no-place"}}},
		Rules:  []lease.Rule{{Kind: lease.RuleInclude, Feature: "cad", Who: team}, {Kind: lease.RuleInclude, Feature: "studio", Who: team}}}})
	s.hold("cad", "ANN", "")
	s.hold("paint", "bob", "")
	s.Pass(48 * time.Hour)

	const advice = "give their places to others"
	rows, answer := s.renewal(&pb.RenewalRequest{})
	notes := strings.Join(answer.Notes, " ")
	s.want("[bob cy] [Ann bob cy] [Ann cy]", rows["acme/cad/1.0"].IdleUsers, rows["acme/cad/2.0"].IdleUsers, rows["acme/studio/1.0"].IdleUsers)
	s.want("true false", strings.Contains(notes, "no checkout in the 2 observed days: bob, cy."), strings.Contains(notes, advice))

	s.Pass(fourWeeks)
	rows, answer = s.renewal(&pb.RenewalRequest{ExcludeUsers: []string{"bob"}})
	s.want("[Ann cy] true", rows["acme/studio/1.0"].IdleUsers, strings.Contains(strings.Join(answer.Notes, " "), advice))
}

// inTurns lets the people of a team take turns through February, five at a time.
func (l *debugLog) inTurns(feature string, team []string) {
	for day := range 28 {
		for i := range 5 {
			l.use(feature, team[(5*day+i)%len(team)], february+lease.Date(day)*history.Day+9*hour, 4*hour)
		}
	}
}

func teamOf(prefix string, people int) (team []string) {
	for i := range people {
		team = append(team, fmt.Sprint(prefix, i))
	}
	return team
}

// include applies a policy with one group, which alone may use a feature.
func (s *site) include(vendor, feature string, members ...string) {
	s.t.Helper()
	policy := lease.Policy{Tenant: lease.DefaultTenant, Groups: []lease.PolicyGroup{{Name: "team", Members: members}},
		Rules: []lease.Rule{{Kind: lease.RuleInclude, Vendor: vendor, Feature: feature, Who: lease.Subject{Type: lease.SubjectGroup, Name: "team"}}}}
	if refusal := s.Apply(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: policy}).Refusal; refusal != nil {
		s.t.Fatal(refusal)
	}
}

func TestSeatsOfAnotherServerThatMayBeNamedGetNoAdvice(t *testing.T) {
	for _, mirrored := range []bool{true, false} {
		s := newEmptySite(t)
		l := s.unmirrored("acme", "27000@lic")
		if mirrored {
			l = s.mirror("acme", "27000@lic", map[string]int{"blocks": 15})
			s.price("blocks", 100_00)
		} else {
			s.Apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: []lease.ProductChange{
				{Vendor: "acme", Name: "blocks", Features: []string{"blocks"}, Seats: new(int64(15)), Cents: new(int64(100_00))}}})
		}
		l.inTurns("blocks", append(teamOf("u", 12), "leaver"))
		s.importFebruary(l)
		s.maintain()

		s.include("acme", "blocks:asset_info=4091", teamOf("u", 15)...)
		row := s.row(&pb.RenewalRequest{})
		s.want("true true 1500", row.Recommended == nil, row.AnnualSaving == nil, row.GetAnnualCost())
		wantWarning(t, row.Warnings, "lists 15 users, and 12 of them used it")
		wantWarning(t, []string{row.NoRecommendation}, "If the seats are floating")
		s.want(row.NoRecommendation, s.plan(&pb.PlanRequest{Feature: "blocks"}).NoRecommendation)

		for cause, apply := range map[string]func(){
			"more names than seats":  func() { s.include("acme", "blocks", teamOf("u", 16)...) },
			"a peak above the names": func() { s.include("acme", "blocks", teamOf("u", 4)...) },
			"a wildcard":             func() { s.include("acme", "blocks", append(teamOf("u", 9), "x*")...) },
			"another vendor":         func() { s.include("zenith", "blocks", teamOf("u", 15)...) },
			"all features":           func() { s.include("acme", "", teamOf("u", 15)...) },
		} {
			apply()
			row := s.row(&pb.RenewalRequest{})
			s.want(cause+" 5 1000", cause, row.GetRecommended(), row.GetAnnualSaving())
		}
	}
}

func TestIncludeListChangesNoAdviceForInstalledOrUnusedSeats(t *testing.T) {
	s := newEmptySite(t)
	s.license("a", "acme", "cad", "1.0", 15)
	s.importFebruary(s.mirror("acme", "27000@lic", map[string]int{"idle": 15}))
	s.hold("cad", "u0", "")
	s.Pass(fourWeeks)
	for feature, want := range map[string]string{"cad": "true 1", "idle": "true 0"} {
		s.include("acme", feature, teamOf("u", 15)...)
		row := s.row(&pb.RenewalRequest{Feature: feature})
		s.want(want, row.Recommended != nil, row.GetRecommended())
	}
}

func TestIncludeListMayHaveTheNamedUsersOfSeveralServers(t *testing.T) {
	s := newEmptySite(t)
	for _, name := range []string{"eu", "us"} {
		l := s.mirror("acme", "27000@"+name, map[string]int{"blocks": 15})
		l.inTurns("blocks", teamOf(name, 15))
		s.importFebruary(l)
	}
	advised := func(server string) bool { return s.row(&pb.RenewalRequest{Server: server}).Recommended != nil }

	s.include("acme", "blocks", append(teamOf("eu", 15), teamOf("us", 15)...)...)
	s.want("false false", advised("eu"), advised("us"))
	s.include("acme", "blocks", teamOf("eu", 15)...)
	s.want("false true", advised("eu"), advised("us"))

	// The log ends 28 days before the report, so these limits keep the names of 24 and of 5 days.
	for limit, want := range map[int]string{52: "true", 33: "false"} {
		s.want(want, s.nodeWith(history.Retention{NameDays: limit}).row(&pb.RenewalRequest{Server: "us"}).Recommended != nil)
	}
}

func includeRules(feature string, users ...string) (rules []lease.Rule) {
	for _, user := range users {
		rules = append(rules, lease.Rule{Kind: lease.RuleInclude, Feature: feature, Who: lease.Subject{Type: lease.SubjectUser, Name: user}})
	}
	return rules
}

// The feature has 20 named and 30 floating seats. Six of the named users and 18 others work at once.
func TestRuleForOneLicenseIsNoProofOfFloatingSeats(t *testing.T) {
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"calc": 50})
	l.everyDay("calc", 24, 9*hour)
	s.importFebruary(l)
	named := includeRules("calc:asset_info=123", append(teamOf("user", 6), teamOf("absent", 14)...)...)
	for name, others := range map[string][]lease.Rule{
		"alone":                                 nil,
		"beside a long list for other seats":    includeRules("calc:asset_info=456", teamOf("user", 60)...),
		"beside a wildcard for the other seats": includeRules("calc:asset_info=456", "user*"),
	} {
		s.applyRules(append(others, named...)...)
		row := s.row(&pb.RenewalRequest{})
		s.want(name+" 44", name, row.GetRecommended()) // 20 named and 18 floating seats are needed
		wantWarning(t, row.Warnings, "up to 20 seats for named users")
	}

	for _, users := range [][]string{teamOf("user", 60), {"absent"}} {
		s.applyRules(includeRules("calc:asset_info=456", users...)...)
		s.want("24", s.row(&pb.RenewalRequest{}).GetRecommended())
	}
}

func TestRuleForOneLicenseAddsASeatForEachListedUser(t *testing.T) {
	testers := includeRules("beam:VERSION=9.0", "user1", "user2")
	for name, c := range map[string]struct {
		seats  int
		denied bool
		rules  []lease.Rule
		want   int
	}{
		"one list":                          {seats: 30, rules: testers, want: 8},
		"lists that together pass the peak": {seats: 30, rules: slices.Concat(testers, includeRules("beam:VERSION=8.0", teamOf("other", 5)...)), want: 13},
		"a user on two lists":               {seats: 30, rules: slices.Concat(testers, includeRules("beam:VERSION=8.0", "user2", "user3")), want: 10},
		"a user twice on one list":          {seats: 30, rules: slices.Concat(testers, includeRules("beam:VERSION=9.0", "USER2")), want: 8},
		"licensed seats that were enough":   {seats: 7, rules: testers, want: 7},
		"licensed seats that were too few":  {seats: 7, denied: true, rules: testers, want: 9},
	} {
		t.Run(name, func(t *testing.T) {
			s := newEmptySite(t)
			l := s.mirror("acme", "27000@lic", map[string]int{"beam": c.seats})
			s.price("beam", 1000_00)
			l.everyDay("beam", 6, 9*hour)
			floating := 6
			if c.denied {
				floating++
				for day := february; day < march; day += history.Day {
					l.deny("beam", "late", day+10*hour)
				}
			}
			s.importFebruary(l)
			s.applyRules(c.rules...)

			want := fmt.Sprint(floating, c.want, c.want)
			row := s.row(inFebruary(&pb.RenewalRequest{}))
			s.want(want, row.GetRecommendedLow(), row.GetRecommended(), row.GetRecommendedHigh())
			s.want(fmt.Sprint(true, 1000*(c.seats-c.want)), row.AnnualSaving != nil, row.GetAnnualSaving())
			wantWarning(t, row.Warnings, "seats for named users")

			p := s.plan(&pb.PlanRequest{Feature: "beam"})
			s.want(want+" true", p.RecommendedLow, p.Recommended, p.RecommendedHigh, p.NoRecommendation == "")
			wantWarning(t, p.Warnings, "seats for named users")
		})
	}
}

func TestListsThatTogetherFillAllSeatsGetNoAdvice(t *testing.T) {
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"beam": 10})
	l.everyDay("beam", 6, 9*hour)
	s.importFebruary(l)
	users := teamOf("user", 10)
	s.applyRules(slices.Concat(includeRules("beam:asset_info=1", users[:5]...), includeRules("beam:asset_info=2", users[5:]...))...)
	wantWarning(t, []string{s.row(&pb.RenewalRequest{}).NoRecommendation}, "If the seats are floating")
}

func TestProductGetsASeatForEachUserWhoIsListedForOneOfItsLicenses(t *testing.T) {
	s := newEmptySite(t)
	l := s.unmirrored("acme", "27000@lic")
	l.everyDay("cad", 12, 9*hour)
	l.everyDay("mesh", 2, 9*hour)
	l.everyDay("cadpro", 4, 9*hour)
	s.importFebruary(l)
	planned := func(feature string) int32 { return s.plan(&pb.PlanRequest{Feature: feature}).Recommended }
	onMesh := includeRules("mesh:asset_info=1", teamOf("user", 3)...)
	onCad := includeRules("cad:asset_info=1", teamOf("user", 3)...)

	s.applyRules(onMesh...)
	row := s.buyAll(purchase("Standard", 30, 100, "cad", "mesh"))["Standard"]
	s.want("15 1500 12 5", row.GetRecommended(), row.GetAnnualSaving(), planned("cad"), planned("mesh"))
	wantWarning(t, row.Warnings, "up to 3 seats for named users")

	// One license has both features, so its users count once.
	s.applyRules(slices.Concat(onMesh, onCad)...)
	s.want("15 15", s.buyAll(purchase("Standard", 30, 100, "cad", "mesh"))["Standard"].GetRecommended(), planned("cad"))
	s.want("13 13", s.buyAll(purchase("Standard", 13, 100, "cad", "mesh"))["Standard"].GetRecommended(), planned("cad"))

	// The named seats of a higher tier do not serve the users of a lower one.
	s.applyRules(includeRules("cadpro:asset_info=2", "user0", "absent")...)
	rows := s.buyAll(purchase("Professional", 10, 200, "cad", "mesh", "cadpro"))
	s.want("6 8", rows["Professional"].GetRecommended(), rows["Standard"].GetRecommended())
}
