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
		{Feature: "cad", Version: "2.0", Serial: "cad2", Count: 10, Attributes: []string{"SN=9"}},
		{Feature: "credits", Version: "1.0", Serial: "credits", Count: 10},
		{Feature: "solve", Version: "1.0", Serial: "solve", Terms: lease.Terms{Uncounted: true, Draw: lease.Draw{Of: "credits", Cost: 1, Per: 1}}},
		{Feature: "mesh", Version: "1.0", Serial: "mesh", Count: 10, Terms: lease.Terms{Variant: "SITE=a"}}}}
	used := map[string]string{"office": "write", "studio": "paint", "credits": "solve", "cad": "cad", "mesh": "mesh"}
	const warning = "leaves out the idle seats"
	for _, c := range []struct{ vendor, reserved, doubtful string }{
		{"", "office", "office/1.0"},
		{"acme", "office:VERSION=1.0", "office/1.0"},
		{"", "studio", "studio/1.0"},
		{"", "cad:SN=7", "cad/1.0"},
		{"", "cad:EXPDATE=31-dec-2030", "cad/1.0"},
		{"", "mesh:EXPDATE=permanent", ""},
		{"zenith", "office", ""},
		{"", "office:VERSION=2.0", ""},
		{"", "cad:SN=8", ""},
		{"", "cad:EXPDATE=31-dec-2025", ""},
		{"", "cad:SN=9", "cad/2.0"},
		{"", "credits", "credits/1.0"},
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
			for _, name := range []string{"office/1.0", "studio/1.0", "credits/1.0", "cad/1.0", "cad/2.0", "mesh/1.0"} {
				x, want := rows["acme/"+name], name == c.doubtful
				if x == nil || warns(x.Warnings) != want || (x.AnnualSaving == nil) != want {
					t.Errorf("%s: want the warning instead of a saving: %t, got %v", name, want, x)
				}
			}
			if planned := s.plan(&pb.PlanRequest{Feature: "write"}); warns(planned.Warnings) != (c.doubtful == "office/1.0") {
				t.Errorf("the plan has the warnings %q", planned.Warnings)
			}
		})
	}
}
