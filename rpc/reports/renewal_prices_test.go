package reports

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func (s *site) changePrice(feature, version string, change lease.PriceChange) {
	s.t.Helper()
	change.PriceKey = lease.PriceKey{Vendor: "acme", Feature: feature, Version: version}
	if refusal := s.Apply(lease.SetPrices{Tenant: lease.DefaultTenant, Changes: []lease.PriceChange{change}}).Refusal; refusal != nil {
		s.t.Fatal(refusal)
	}
}

func TestMergedRowKeepsTheCostOfItsVersions(t *testing.T) {
	s := newEmptySite(t)
	s.license("old", "acme", "view", "2025.0", 3)
	s.license("new", "acme", "view", "2026.0", 5)
	l := s.unmirrored("acme", "")
	l.everyDay("view", 4, 9*hour)
	s.importFebruary(l)

	s.changePrice("view", "2025.0", lease.PriceChange{Cents: 120_00})
	row := s.row(inFebruary(&pb.RenewalRequest{}))
	s.want("360 true true", row.GetAnnualCost(), row.Price == nil, row.AnnualSaving == nil)
	wantWarning(t, row.Warnings, "view 2026.0")

	s.changePrice("view", "", lease.PriceChange{Cents: 240_00})
	row = s.row(inFebruary(&pb.RenewalRequest{}))
	s.want("8 4 195 1560 []", row.Seats, row.GetRecommended(), row.GetPrice(), row.GetAnnualCost(), row.Warnings)
	s.want("2 2025.0 120 2026.0 240", len(row.Versions), row.Versions[0].PriceScope.Version, row.Versions[0].GetPrice(),
		row.Versions[1].PriceScope.Version, row.Versions[1].GetPrice())
	s.want("600", row.GetAnnualSaving()) // the log does not show which seats can go, so the cheapest do
	s.want(`[2026-02 "user0" 32.5; 2026-02 "user1" 32.5; 2026-02 "user2" 32.5; 2026-02 "user3" 32.5;]`, s.costs(inFebruary(&pb.RenewalRequest{})))
}

func (s *site) changeProduct(change lease.ProductChange) {
	s.t.Helper()
	change.Vendor, change.Name, change.Features = "acme", "Suite", []string{"cad"}
	if refusal := s.Apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: []lease.ProductChange{change}}).Refusal; refusal != nil {
		s.t.Fatal(refusal)
	}
}

func TestProductWithNamedSeatsHasNoRecommendation(t *testing.T) {
	s := newEmptySite(t)
	l := s.mirror("acme", "27000@lic", map[string]int{"cad": 20})
	l.everyDay("cad", 2, 9*hour)
	s.importFebruary(l)
	s.changeProduct(lease.ProductChange{Named: new(true)})
	s.changeProduct(lease.ProductChange{Cents: new(int64(100_00))})

	row := s.rowsByFeature(inFebruary(&pb.RenewalRequest{}))["Suite"]
	s.want("true true 2000 true", row.Recommended == nil, row.AnnualSaving == nil, row.GetAnnualCost(), row.Product.GetNamed())
	s.want(namedSeats, s.plan(&pb.PlanRequest{Feature: "cad", To: stamp(march.Time())}).NoRecommendation)

	s.changeProduct(lease.ProductChange{Named: new(false)})
	s.want("1800", s.rowsByFeature(inFebruary(&pb.RenewalRequest{}))["Suite"].GetAnnualSaving())
}

func TestEndedPriceOrProductLeavesClosedMonthsAlone(t *testing.T) {
	for name, change := range map[string]func(s *site, cents int64, end bool){
		"price": func(s *site, cents int64, end bool) {
			s.changePrice("cad", "", lease.PriceChange{Cents: cents, End: end})
		},
		"product": func(s *site, cents int64, end bool) { s.changeProduct(lease.ProductChange{Cents: &cents, End: end}) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newEmptySite(t)
			s.license("l", "acme", "cad", "1.0", 10)
			passUntil := func(month time.Month) { s.Pass(time.Date(2026, month, 10, 0, 0, 0, 0, time.UTC).Sub(s.Now())) }
			aprilToJune := func() []string {
				return s.costs(&pb.RenewalRequest{From: "2026-04-01T00:00:00Z", To: "2026-07-01T00:00:00Z"})
			}
			change(s, 120_00, false)
			passUntil(time.May)

			change(s, 0, true)
			s.want(`[2026-04 "" 100;]`, aprilToJune())
			s.want("true", s.row(&pb.RenewalRequest{}).Price == nil)
			if _, answer := s.renewal(&pb.RenewalRequest{CostBy: "user"}); slices.ContainsFunc(answer.Notes, func(note string) bool { return strings.Contains(note, "no costs") }) {
				t.Errorf("the notes deny the costs: %q", answer.Notes)
			}

			passUntil(time.June)
			change(s, 240_00, false)
			passUntil(time.July)
			s.want(`[2026-04 "" 100; 2026-06 "" 200;]`, aprilToJune())
		})
	}
}

func TestEndedPriceOfAVersionGivesWayToThatOfItsFeature(t *testing.T) {
	s := newEmptySite(t)
	s.license("l", "acme", "cad", "1.0", 10)
	s.changePrice("cad", "", lease.PriceChange{Cents: 100_00})
	s.changePrice("cad", "1.0", lease.PriceChange{Cents: 200_00})
	s.Pass(fourWeeks)
	s.changePrice("cad", "1.0", lease.PriceChange{End: true})
	s.want("100", s.row(&pb.RenewalRequest{}).GetPrice())
}

func TestNewProductIsNotChargedForTheTimeBeforeIt(t *testing.T) {
	type step func(*site)
	set := func(from lease.Date, x lease.ProductChange) step {
		x.Vendor = "acme"
		return func(s *site) {
			s.apply(lease.SetProducts{Tenant: lease.DefaultTenant, From: from, Changes: []lease.ProductChange{x}})
		}
	}
	buy := func(name string, cents int64, from lease.Date, features ...string) step {
		return set(from, lease.ProductChange{Name: name, Features: features, Seats: new(int64(10)), Cents: &cents})
	}
	old := buy("Old", 1200_00, 0, "mesh")
	successor := func(from lease.Date) step { return buy("New", 2400_00, from, "mesh", "post") }
	end, erase := set(0, lease.ProductChange{Name: "Old", End: true}), set(0, lease.ProductChange{Name: "Old", Remove: true})
	later := func(s *site) { s.Pass(48 * time.Hour) }
	for name, test := range map[string]struct {
		steps    []step
		february float64
	}{
		"a successor with a start date":        {[]step{old, later, end, successor(march + hour)}, 1000},
		"a successor without one":              {[]step{old, end, successor(0)}, 1000},
		"a successor with the same features":   {[]step{old, later, end, buy("New", 2400_00, 0, "mesh")}, 1000},
		"the old product is removed last":      {[]step{old, later, successor(0), end}, 1000},
		"the old product is erased":            {[]step{old, later, successor(0), erase}, 2000},
		"a start date outlasts an erasure":     {[]step{old, later, successor(march + hour), erase}, 0},
		"a first product with a start date":    {[]step{successor(march + hour)}, 0},
		"a start date is corrected":            {[]step{successor(march + hour), successor(february)}, 2000},
		"tiers that are entered on one day":    {[]step{old, successor(0)}, 3000},
		"a later product with other features":  {[]step{old, later, buy("Post", 2400_00, 0, "post")}, 3000},
		"a successor that is imported again":   {[]step{old, end, successor(0), later, successor(0)}, 1000},
		"a successor that ends and comes back": {[]step{old, end, successor(0), later, set(0, lease.ProductChange{Name: "New", End: true}), successor(0)}, 1000},
	} {
		t.Run(name, func(t *testing.T) {
			s := newEmptySite(t)
			l := s.unmirrored("acme", "")
			l.everyDay("mesh", 1, 9*hour)
			l.everyDay("post", 1, 9*hour)
			s.importFebruary(l)
			for _, step := range test.steps {
				step(s)
			}

			_, answer := s.renewal(inFebruary(&pb.RenewalRequest{CostBy: "user"}))
			var total float64
			for _, c := range answer.Costs {
				total += c.Cost
			}
			if total != test.february {
				t.Errorf("February costs %v, want %v", total, test.february)
			}
		})
	}
}
