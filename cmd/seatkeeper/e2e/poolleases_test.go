//go:build linux

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Listing the leases of a license token pool or a suite can include the leases of other features that draw from it. Revoking by
// feature never includes those leases, and neither does the listing that older clients use to choose what they revoke.
func TestPoolListingIncludesLeasesThatDrawFromIt(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(sampleFeature("cad", 1, longTTLProfile)))
	s.applyLicenseFile(t, s.signFeatures(t, "tokens", tokenFeatures))
	for _, c := range [][2]string{{"cam", "ann"}, {"cam", "bob"}, {"units", "eve"}, {"paint", "kim"}, {"cad", "zoe"}} {
		if err := s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: c[0], User: c[1], Host: "ws1", Project: "apollo"}); err != nil {
			t.Fatal(err)
		}
	}
	for want, req := range map[string]*pb.LeasesRequest{
		"[ann/apollo bob/apollo eve/apollo] 11": {Feature: "units", IncludeDrawn: true, Vendor: s.Vendor.Name},
		"[kim/apollo] 1":                        {Feature: "studio", IncludeDrawn: true},
		"[ann/apollo bob/apollo] 2":             {Feature: "cam", IncludeDrawn: true},
		"[eve/apollo] 1":                        {Feature: "units"},
		"[] 0":                                  {Feature: "units", IncludeDrawn: true, Vendor: "another"},
	} {
		req.Totals = true
		var answer *pb.LeasesResponse
		eventually(t, "a listing", func() (err error) {
			answer, err = s.conn.Cluster.Leases(t.Context(), req)
			return err
		})
		var holders []string
		for _, l := range answer.Leases {
			holders = append(holders, l.User+"/"+l.Project)
		}
		slices.Sort(holders)
		if got := fmt.Sprint(holders, answer.Totals.Seats); got != want {
			t.Errorf("%v: holders and seats are %s, want %s", req, got, want)
		}
	}
	if _, out, stderr := s.cli(t, "leases", "--feature", "units"); !strings.Contains(out, "ann") {
		t.Errorf("the leases of units lack ann's lease of cam:\n%s%s", out, stderr)
	}
	if code, _, stderr := s.cli(t, "kill", "--feature", "units", "--yes"); code != 0 {
		t.Fatal(stderr)
	}
	if cam, units := s.inUse(t, "cam"), s.inUse(t, "units"); cam != 2 || units != 10 {
		t.Errorf("after revoking the leases of units, %d seats of cam and %d units are in use, want 2 and 10", cam, units)
	}
}
