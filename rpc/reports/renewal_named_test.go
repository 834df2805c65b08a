package reports

import (
	"strings"
	"testing"
	"time"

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
