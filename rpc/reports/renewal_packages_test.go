package reports

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestRulesForAPackageCountTowardTheNeedOfItsComponents(t *testing.T) {
	boss := lease.Subject{Type: lease.SubjectUser, Name: "boss"}
	reserve := func(vendor, name string, seats int) lease.Rule {
		return lease.Rule{Kind: lease.RuleReserve, Vendor: vendor, Feature: name, Who: boss, Seats: seats}
	}
	bundle := func(name string, count int, features ...string) lease.Entitlement {
		e := lease.Entitlement{Feature: name, Version: "1.0", Serial: name, Count: count}
		for _, feature := range features {
			e.Package.Components = append(e.Package.Components, lease.Component{Feature: feature, Count: 1})
		}
		return e
	}
	for name, c := range map[string]struct {
		rules []lease.Rule
		need  int
	}{
		"no rule":              {nil, 3},
		"the feature":          {[]lease.Rule{reserve("", "write", 4)}, 7},
		"its package":          {[]lease.Rule{reserve("", "office", 4)}, 7},
		"its second package":   {[]lease.Rule{reserve("acme", "press", 4)}, 7},
		"both packages":        {[]lease.Rule{reserve("", "office", 4), reserve("", "press", 2)}, 9},
		"another package":      {[]lease.Rule{reserve("", "studio", 4)}, 3},
		"another vendor":       {[]lease.Rule{reserve("zenith", "office", 4)}, 3},
		"another version only": {[]lease.Rule{reserve("", "office:VERSION=2.0", 4)}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			s := newEmptySite(t)
			s.Install(lease.License{ID: "l", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{
				bundle("office", 20, "write", "sheet"), bundle("press", 1, "write"), bundle("studio", 5, "paint")}})
			s.applyRules(c.rules...)
			var releases []func()
			for _, user := range []string{"ann", "bob", "eve"} {
				s.Pass(time.Minute)
				releases = append(releases, s.hold("write", user, ""))
			}
			s.Pass(time.Hour)
			for _, release := range releases {
				release()
			}
			s.Pass(fourWeeks)
			s.eachSource(func() {
				rows, _ := s.renewal(&pb.RenewalRequest{})
				bought := rows["acme/office/1.0"].GetRecommended() + rows["acme/press/1.0"].GetRecommended() + rows["acme/write/1.0"].GetRecommended()
				if int(bought) != c.need {
					t.Errorf("the report recommends %d seats of the feature and its packages, want %d", bought, c.need)
				}
				if planned := s.plan(&pb.PlanRequest{Feature: "write"}).Recommended; int(planned) != c.need {
					t.Errorf("the plan recommends %d seats, want %d", planned, c.need)
				}
			})
		})
	}
}
