package reports

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func forUser(kind lease.RuleKind, feature, user string, seats int) lease.Rule {
	return lease.Rule{Kind: kind, Feature: feature, Who: lease.Subject{Type: lease.SubjectUser, Name: user}, Seats: seats}
}

// reservedKind is one way in which a rule can name the seats of "cad". The license has the given number of the row's seats.
type reservedKind struct {
	name, selector, row string
	// versions lists those that the programs ask for.
	versions []string
	lines    func(seats int) []lease.Entitlement
}

func reservedKinds() []reservedKind {
	plain := func(n int) []lease.Entitlement {
		return []lease.Entitlement{{Feature: "cad", Version: "1.0", Serial: "a", Count: n, Attributes: []string{"SN=7"},
			Expiry: lease.DateOf(time.Date(2031, 1, 1, 0, 0, 0, 0, time.UTC))}}
	}
	twoVersions := func(n int) []lease.Entitlement {
		return []lease.Entitlement{{Feature: "cad", Version: "2.0", Serial: "a", Count: n}, {Feature: "cad", Version: "1.0", Serial: "b", Count: 40}}
	}
	bundle := func(suite bool) func(int) []lease.Entitlement {
		return func(n int) []lease.Entitlement {
			return []lease.Entitlement{{Feature: "kit", Version: "1.0", Serial: "a", Count: n,
				Package: lease.Package{Suite: suite, Components: []lease.Component{{Feature: "cad", Count: 1}}}}}
		}
	}
	tokens := func(n int) []lease.Entitlement {
		return []lease.Entitlement{{Feature: "units", Version: "1.0", Serial: "a", Count: n},
			{Feature: "cad", Version: "1.0", Serial: "b", Terms: lease.Terms{Uncounted: true, Draw: lease.Draw{Of: "units", Cost: 2, Per: 1}}}}
	}
	unversioned := []string{""}
	return []reservedKind{
		{"feature", "cad", "acme/cad/1.0", unversioned, plain},
		{"attribute", "cad:SN=7", "acme/cad/1.0", unversioned, plain},
		{"expiry date", "cad:EXPDATE=31-dec-2030", "acme/cad/1.0", unversioned, plain},
		{"same version", "cad:VERSION=2.0", "acme/cad/2.0", []string{"2.0"}, twoVersions},
		{"other version", "cad:VERSION=1.0", "acme/cad/2.0", []string{"2.0"}, twoVersions},
		{"all versions", "cad", "acme/cad/2.0", []string{"1.0", "2.0"}, twoVersions},
		{"package", "kit", "acme/kit/1.0", unversioned, bundle(false)},
		{"suite", "kit", "acme/kit/1.0", unversioned, bundle(true)},
		{"license tokens", "units", "acme/units/1.0", unversioned, tokens},
	}
}

// reservedSite has two overlapping reservations, and 25 programs that each run once.
type reservedSite struct {
	reservedKind
	rules []lease.Rule
	users []string // a name checks out, and its second occurrence checks in
}

func newReservedSite(kind reservedKind, r *rand.Rand) reservedSite {
	x := reservedSite{reservedKind: kind,
		rules: []lease.Rule{forUser(lease.RuleReserve, kind.selector, "own*", 1+r.IntN(4)), forUser(lease.RuleReserve, kind.selector, "own1*", 1+r.IntN(2))}}
	for i := range 25 {
		name := fmt.Sprint([]string{"own0-", "own1-", "u", "u", "u", "u"}[r.IntN(6)], i)
		at := r.IntN(len(x.users) + 1)
		x.users = slices.Insert(x.users, at, name)
		x.users = slices.Insert(x.users, min(len(x.users), at+1+r.IntN(14)), name)
	}
	return x
}

// play reports whether a real ledger with the given seats serves every request.
func (x reservedSite) play(t *testing.T, site *simulated.Site, seats int) bool {
	if site.Install(lease.License{ID: "l", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: x.lines(seats)}) != nil {
		t.Fatal("the license was refused")
	}
	site.Apply(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Tenant: lease.DefaultTenant, Rules: x.rules}})

	held := map[string]lease.Checkout{}
	for _, user := range x.users {
		if out, found := held[user]; found {
			site.ApplyAfter(time.Minute, simulated.CheckIn(out))
			continue
		}
		out := site.Checkout("cad", 1, lease.Principal{User: user, Host: user})
		out.Items[0].Version = x.versions[len(held)%len(x.versions)]
		held[user] = out
		if site.ApplyAfter(time.Minute, out).Refusal != nil {
			return false
		}
	}
	return true
}

// A site has fewer than 100 requests, so the target of 1% allows no refusal.
func TestRecommendationIsTheFewestSeatsThatARealLedgerNeedsWithReservations(t *testing.T) {
	const plenty = 60
	seeds := 20
	if testing.Short() {
		seeds = 4
	}
	for _, kind := range reservedKinds() {
		for seed := range uint64(seeds) {
			t.Run(fmt.Sprint(kind.name, " ", seed), func(t *testing.T) {
				x := newReservedSite(kind, rand.New(rand.NewPCG(seed, 11)))
				need := plenty
				for need > 1 && x.play(t, simulated.NewSite("oracle", sunday), need-1) {
					need--
				}

				s := newEmptySite(t)
				x.play(t, s.Site, plenty)
				s.Pass(fourWeeks)
				s.maintain()
				for _, when := range []string{"first", "repeated"} {
					rows, _ := s.renewal(&pb.RenewalRequest{})
					if row := rows[x.row]; int(row.GetRecommended()) != need || len(row.Warnings) > 1 {
						t.Errorf("the %s report recommends %d seats, but a ledger needs %d: %q", when, row.GetRecommended(), need, row.Warnings)
					}
				}
			})
		}
	}
}

func TestPlanCountsTheSameReservationsAsTheReport(t *testing.T) {
	for _, kind := range reservedKinds()[:3] {
		x := newReservedSite(kind, rand.New(rand.NewPCG(1, 11)))
		s := newEmptySite(t)
		x.play(t, s.Site, 60)
		s.Pass(fourWeeks)
		want := s.row(&pb.RenewalRequest{}).GetRecommended()

		current := s.plan(&pb.PlanRequest{Feature: "cad", Seats: []int32{int32(want - 1), int32(want)}})
		s.applyRules()
		trial := s.plan(&pb.PlanRequest{Feature: "cad", Seats: []int32{int32(want - 1), int32(want)}, Policy: encode.Policy(lease.Policy{Rules: x.rules})})
		for _, got := range []*pb.PlanResponse{current, trial} {
			if got.Recommended != want || got.Outcomes[0].Refused == 0 || got.Outcomes[1].Refused != 0 {
				t.Errorf("%s: the report recommends %d, but the plan %d: %v", kind.name, want, got.Recommended, got.Outcomes)
			}
		}
	}
}

func TestPlanAppliesARuleThatNamesAPackage(t *testing.T) {
	x := newReservedSite(reservedKinds()[6], rand.New(rand.NewPCG(1, 11)))
	s := newEmptySite(t)
	x.play(t, s.Site, 60)
	s.Pass(fourWeeks)

	trial := encode.Policy(lease.Policy{Rules: []lease.Rule{forUser(lease.RuleExclude, "kit", "*", 0)}})
	if got := s.plan(&pb.PlanRequest{Feature: "cad", Seats: []int32{60}, Policy: trial}).Outcomes[0]; got.RefusedByPolicy != 25 {
		t.Errorf("the policy refuses %d of 25 requests", got.RefusedByPolicy)
	}
}

func TestUnusedPoolNeedsItsReservedSeats(t *testing.T) {
	s := newEmptySite(t)
	s.license("l", "acme", "cad", "1.0", 10)
	s.applyRules(forUser(lease.RuleReserve, "cad", "boss", 2))
	s.Pass(fourWeeks)
	if row := s.row(&pb.RenewalRequest{}); row.GetRecommended() != 2 || row.RecommendedReserved != 2 {
		t.Errorf("%d seats are recommended, and %d of them reserved", row.GetRecommended(), row.RecommendedReserved)
	}
}

// The site's logs have a month in which 8 people use "solver" at once.
func TestReservationsOfAThirdPartyServerAddToItsPastUse(t *testing.T) {
	boss := forUser(lease.RuleReserve, "solver", "boss", 1)
	ofPackage := forUser(lease.RuleReserve, "kit", "boss", 4)
	ofPackage.Vendor = "acme"
	for _, c := range []struct {
		name              string
		mirrored, product bool
		rules             []lease.Rule
		want              int32
		warning           string
	}{
		{name: "plain", rules: []lease.Rule{boss}, want: 9},
		{name: "a later exclusion", rules: []lease.Rule{boss, forUser(lease.RuleExclude, "solver", "*", 0)}, want: 9},
		{name: "a later cap", rules: []lease.Rule{boss, forUser(lease.RuleMax, "solver", "*", 3)}, want: 9},
		{name: "a version in a log", rules: []lease.Rule{forUser(lease.RuleReserve, "solver:VERSION=2.0", "boss", 4)}, want: 12, warning: "no mirror shows"},
		{name: "an attribute on a mirrored server", mirrored: true, rules: []lease.Rule{forUser(lease.RuleReserve, "solver:SN=7", "boss", 4)}, want: 12},
		{name: "an unknown package", rules: []lease.Rule{ofPackage}, want: 8, warning: "enter it as a product"},
		{name: "a package that is a product", product: true, rules: []lease.Rule{ofPackage}, want: 12},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newEmptySite(t)
			l := s.unmirrored("acme", "27000@lic")
			if c.mirrored {
				l = s.mirrorReserving("lic", lease.ExternalReservation{For: boss.Who, Seats: 4})
			}
			l.everyDay("solver", 8, 9*hour)
			s.importFebruary(l)
			s.applyRules(c.rules...)
			name := "solver"
			if c.product {
				name = "kit"
				s.apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: []lease.ProductChange{{Vendor: "acme", Name: name, Features: []string{"solver"}}}})
			}

			_, report := s.renewal(inFebruary(&pb.RenewalRequest{}))
			row := report.Pools[slices.IndexFunc(report.Pools, func(p *pb.RenewalPool) bool { return p.Feature == name })]
			warnings := strings.Join(row.Warnings, " ")
			if row.GetRecommended() != c.want || row.RecommendedReserved != c.want-8 || !strings.Contains(warnings, c.warning) || c.warning == "" && warnings != "" {
				t.Errorf("%d seats are recommended, %d of them reserved; want %d: %s", row.GetRecommended(), row.RecommendedReserved, c.want, warnings)
			}
		})
	}
}

func TestReportComputesEachClosedDayOnceForOneSetOfReservations(t *testing.T) {
	s := newEmptySite(t)
	l := s.unmirrored("acme", "27000@lic")
	l.everyDay("solver", 8, 9*hour)
	s.importFebruary(l)
	s.maintain()
	api := New(s)
	api.progressEvery = 0 // each response with progress then stands for one computed day

	report := func() (days int, recommended int32) {
		for done := 0.0; ; days++ {
			answer := must(api.Renewal(t.Context(), inFebruary(&pb.RenewalRequest{ReportProgress: true})))
			if answer.Progress == nil {
				return days, answer.Pools[0].GetRecommended()
			}
			if *answer.Progress <= done || *answer.Progress > 1 {
				t.Fatalf("the progress goes from %v to %v", done, *answer.Progress)
			}
			done = *answer.Progress
		}
	}
	team := func(members ...string) lease.Policy {
		reserve := lease.Rule{Kind: lease.RuleReserve, Feature: "solver", Who: lease.Subject{Type: lease.SubjectGroup, Name: "team"}, Seats: 2}
		return lease.Policy{Tenant: lease.DefaultTenant, Groups: []lease.PolicyGroup{{Name: "team", Members: members}}, Rules: []lease.Rule{reserve}}
	}
	withOtherRule := team("boss")
	withOtherRule.Rules = append(withOtherRule.Rules, forUser(lease.RuleMax, "solver", "*", 3))

	for _, c := range []struct {
		name     string
		policy   lease.Policy
		computes bool
		want     int32
	}{
		{"a new reservation", team("boss"), true, 10},
		{"the same again", team("boss"), false, 10},
		{"another kind of rule", withOtherRule, false, 10},
		{"other members", team("*"), true, 8},
	} {
		s.apply(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: c.policy})
		if days, got := report(); got != c.want || (days > 0) != c.computes {
			t.Errorf("%s: %d days were computed, and %d seats are recommended; want %d", c.name, days, got, c.want)
		}
	}
}

// A report keeps the needs that it computes, so the next one has work left only if the first has skipped them.
func TestReportAboutOneFeatureSkipsTheReservationsOfUnrelatedFeatures(t *testing.T) {
	for name, c := range map[string]struct {
		products [][]string
		skips    bool
	}{
		"a feature whose idle month is compared with the daemon's": {nil, true},
		"features in different products":                           {[][]string{{"mesh"}, {"post"}}, true},
		"features that products link":                              {[][]string{{"mesh", "view"}, {"view", "post"}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newEmptySite(t)
			l := s.unmirrored("acme", "27000@lic")
			l.useOutside("mesh", 20, 50)
			l.useOutside("post", 0, 0)
			s.importLoggedDays(l)
			s.maintain()
			s.applyRules(forUser(lease.RuleReserve, "post", "boss", 2))
			for i, features := range c.products {
				s.apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: []lease.ProductChange{{Vendor: "acme", Name: fmt.Sprint("kit", i), Features: features}}})
			}
			api := New(s)
			api.progressEvery = 0

			must(api.Renewal(t.Context(), inLoggedDays(&pb.RenewalRequest{Feature: "mesh"})))
			next := must(api.Renewal(t.Context(), inLoggedDays(&pb.RenewalRequest{Feature: "post", ReportProgress: true})))
			if skipped := next.Progress != nil; skipped != c.skips {
				t.Errorf("the report about mesh has skipped the reservations of post: %v, want %v", skipped, c.skips)
			}
		})
	}
}

func TestReservationOfALicensedFeatureIsNotTakenForAnUnknownPackage(t *testing.T) {
	s := newEmptySite(t)
	s.license("l", "acme", "cad", "1.0", 10)
	l := s.unmirrored("acme", "27000@lic")
	l.useOutside("mesh", 0, 0)
	s.importLoggedDays(l)

	for name, unknown := range map[string]bool{"cad": false, "kit": true} {
		rule := forUser(lease.RuleReserve, name, "boss", 2)
		rule.Vendor = "acme"
		s.applyRules(rule)
		for _, feature := range []string{"", "mesh"} {
			warnings := s.rowsByFeature(inLoggedDays(&pb.RenewalRequest{Feature: feature}))["mesh"].Warnings
			if strings.Contains(strings.Join(warnings, " "), "which no log has") != unknown {
				t.Errorf("a reservation of %s, in a report about %q: %q", name, feature, warnings)
			}
		}
	}
}
