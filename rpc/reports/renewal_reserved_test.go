package reports

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestReportPromisesNoSavingOnReservedSeatsThatItCannotCount(t *testing.T) {
	bundle := func(name, component string, suite bool) lease.Entitlement {
		return lease.Entitlement{Feature: name, Version: "1.0", Serial: name, Count: 10,
			Package: lease.Package{Suite: suite, Components: []lease.Component{{Feature: component, Count: 1}}}}
	}
	license := lease.License{ID: "l", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{
		bundle("office", "write", false), bundle("studio", "paint", true),
		{Feature: "cad", Version: "1.0", Serial: "cad", Count: 10, Attributes: []string{"SN=7"},
			Expiry: lease.Date(time.Date(2031, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli())},
		{Feature: "mesh", Version: "1.0", Serial: "mesh", Count: 10, Terms: lease.Terms{Variant: "SITE=a"}}}}
	const warning = "leaves out the idle seats"
	for _, c := range []struct{ vendor, reserved, doubtful string }{
		{"", "office", "office"},
		{"acme", "office:VERSION=1.0", "office"},
		{"", "studio", "studio"},
		{"", "cad:SN=7", "cad"},
		{"", "cad:EXPDATE=31-dec-2030", "cad"},
		{"", "mesh:EXPDATE=permanent", ""},
		{"zenith", "office", ""},
		{"", "write", ""},
		{"", "cad:VERSION=1.0", ""},
		{"", "mesh:SITE=a", ""},
	} {
		t.Run(c.vendor+" "+c.reserved, func(t *testing.T) {
			s := newEmptySite(t)
			if refusal := s.Install(license); refusal != nil {
				t.Fatal(refusal)
			}
			s.applyRules(lease.Rule{Kind: lease.RuleReserve, Vendor: c.vendor, Feature: c.reserved, Who: lease.Subject{Type: lease.SubjectUser, Name: "boss"}, Seats: 2})
			used := map[string]string{"office": "write", "studio": "paint", "cad": "cad", "mesh": "mesh"}
			for bought, feature := range used {
				s.price(bought, 100_00)
				release := s.hold(feature, "ann", "")
				s.Pass(time.Hour)
				release()
			}
			s.Pass(fourWeeks)
			warns := func(list []string) bool {
				return slices.ContainsFunc(list, func(text string) bool { return strings.Contains(text, warning) })
			}
			rows, _ := s.renewal(&pb.RenewalRequest{})
			for _, x := range rows {
				if feature, bought := used[x.Feature]; bought {
					want := x.Feature == c.doubtful
					if warns(x.Warnings) != want || (x.AnnualSaving == nil) != want {
						t.Errorf("%s: want the warning instead of a saving: %t, got %v", x.Feature, want, x)
					}
					if planned := s.plan(&pb.PlanRequest{Feature: feature}); x.Feature != "studio" && warns(planned.Warnings) != want {
						t.Errorf("the plan of %s has the warnings %q", feature, planned.Warnings)
					}
					delete(used, x.Feature)
				}
			}
			if len(used) > 0 {
				t.Errorf("the report has no rows for %v", used)
			}
		})
	}
}
