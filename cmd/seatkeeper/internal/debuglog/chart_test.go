package debuglog

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// logOf returns a log of February 10 that begins at 8:00 with a checkout of one hour, and ends at the given time.
func logOf(vendor, feature, end string) string {
	return fmt.Sprintf(` 8:00:00 (lmgrd) TIMESTAMP 2/10/2025
 8:00:00 (%s) OUT: %q ann@ws1
 9:00:00 (%[1]s) IN: %[2]q ann@ws1
%s (lmgrd) TIMESTAMP 2/10/2025
`, vendor, feature, end)
}

func TestConcurrentUsageIsUnknownForPeriodsBetweenImportedLogs(t *testing.T) {
	s := newSite(t, utc("2025-02-10 14:00:00"))
	s.Install(lease.License{ID: "l", Vendor: "own", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{
		{Feature: "native", Version: "1", Serial: "1", Count: 1, Profile: lease.DefaultProfile}}})
	s.Pass(48 * time.Hour)
	poolOn := func(server, feature string) lease.ExternalChange {
		return lease.ExternalChange{ExternalKey: lease.ExternalKey{Server: server, Vendor: "acme", Feature: feature}, ExternalFacts: lease.ExternalFacts{Total: 1}}
	}
	claim := s.Apply(lease.ClaimMirror{Tenant: lease.DefaultTenant, Name: "old", Process: "p", StaleAfter: time.Hour}).Claim
	s.Apply(lease.UpdateMirror{Tenant: lease.DefaultTenant, Name: "old", Claim: claim, Complete: true, Pools: []lease.ExternalChange{poolOn("eu", "cad"), poolOn("us", "cam")}})
	s.Pass(time.Hour)
	s.importLogs(Options{Server: "eu"}, logOf("acme", "cad", "16:00:00"))
	s.importLogs(Options{Server: "us"}, logOf("acme", "cam", "12:00:00"))
	s.importLogs(Options{}, logOf("omega", "fea", "09:30:00"))
	for range 2 { // query the raw records first, and then the daily summary
		for feature, want := range map[string]string{
			"cad":    "0.5 0.0 0.0 0.0 -",
			"cam":    "0.5 0.0 - - -",
			"fea":    "0.7 - - - -",
			"native": "- - - 0.0 0.0",
		} {
			var means []string
			req := &pb.ConcurrencyRequest{Feature: feature, From: "2025-02-10T08:00:00Z", To: "2025-02-10T18:00:00Z", StepMs: 2 * 3600_000}
			for _, p := range must(s.reports.Concurrency(t.Context(), req)).Points {
				if p.NoData {
					means = append(means, "-")
				} else {
					means = append(means, fmt.Sprintf("%.1f", p.Mean))
				}
			}
			s.want(feature+" "+want, feature, strings.Join(means, " "))
		}
		s.maintain()
	}
	for feature, want := range map[string]string{"fea": "not_logged 02-10T09:30 02-10T14:00", "native": "not_started 02-10T08:00 02-10T14:00"} {
		req := &pb.ConcurrencyRequest{Feature: feature, From: "2025-02-10T08:00:00Z", To: "2025-02-10T18:00:00Z"}
		s.want(want, gapsOf(must(s.reports.Concurrency(t.Context(), req)).Coverage))
	}
}
