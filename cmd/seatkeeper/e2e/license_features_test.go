//go:build linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const tokenFeatures = `feature: units
version: 1
count: 20
expiry: never
serial: t-1
profile: wan

feature: cam
version: 1
count: uncounted
tokens: 5 of units
expiry: never
serial: t-2
profile: wan
share: none

suite: studio
version: 3
count: 1
component: paint
component: render::4
expiry: never
serial: t-3
profile: wan
share: none
`

// Seats of a suite and license tokens stay in use when the leader is killed. Installing a smaller license revokes no lease, and
// the status shows that more seats are in use than are licensed until they are checked in.
func TestSuiteAndTokenLeasesSurviveFailoverAndASmallerLicense(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(sampleFeature("cad", 1, shortProfile)))
	s.applyLicenseFile(t, s.signFeatures(t, "tokens-1", tokenFeatures))
	_, ann := s.newSDKSession(t, "ann", nil, client.SessionConfig{})
	_, bob := s.newSDKSession(t, "bob", nil, client.SessionConfig{})
	cam := mustCheckout(t, ann, "cam", 3)
	mustCheckout(t, ann, "paint", 1)
	if n := s.inUse(t, "units"); n != 15 {
		t.Errorf("%d units in use, want 15", n)
	}
	old := s.leader(t)
	old.Kill()
	mustCheckout(t, ann, "render", 4)
	for feature, want := range map[string]int32{"units": 15, "cam": 3, "studio": 1, "paint": 1, "render": 4} {
		if n := s.inUse(t, feature); n != want {
			t.Errorf("after the kill: %d of %s in use, want %d", n, feature, want)
		}
	}
	for _, feature := range []string{"render", "paint"} {
		if _, err := bob.Checkout(t.Context(), client.Item{Feature: feature, Count: 1}); client.ReasonOf(err) != lease.NoSeats || !strings.Contains(err.Error(), "studio") {
			t.Errorf("bob's %s: %v", feature, err)
		}
	}
	if _, err := bob.Checkout(t.Context(), client.Item{Feature: "cam", Count: 2}); client.ReasonOf(err) != lease.NoSeats {
		t.Errorf("bob has cam without tokens: %v", err)
	}
	s.applyLicenseFile(t, "--replace", s.signFeatures(t, "tokens-1", strings.Replace(tokenFeatures, "count: 20", "count: 8", 1)))
	if p := s.pool(t, "units"); p.OverUse != 7 || p.Total != 8 || p.Drawn != 15 {
		t.Errorf("units after the smaller license: %v", p)
	}
	code, table, _ := s.cli(t, "status")
	if code != 0 || !strings.Contains(table, "7 over") || !strings.Contains(table, "5 of units a seat") {
		t.Errorf("status (%d):\n%s", code, table)
	}
	if err := cam.CheckIn(t.Context()); err != nil {
		t.Fatal(err)
	}
	mustCheckout(t, bob, "cam", 1)
	if p := s.pool(t, "units"); p.OverUse != 0 || p.InUse != 5 {
		t.Errorf("units after the return: %v", p)
	}
	if err := old.Start(); err != nil {
		t.Fatal(err)
	}
	s.waitForSameState(t)
}

// A license with 100,000 features is refused in one line that names the limit.
func TestLicenseWithTooManyFeaturesIsRejectedWithAOneLineError(t *testing.T) {
	var b strings.Builder
	b.WriteString("seatkeeper-license/1\nlicense: big\nvendor: v\ntenant: default\ncluster: any\nissued: 2026-01-01\n")
	for range 100_000 {
		b.WriteString("\nfeature: f\nversion: 1\ncount: 1\nexpiry: never\nserial: s\n")
	}
	file := filepath.Join(t.TempDir(), "big.txt")
	if err := os.WriteFile(file, []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"sign", file, "--key", "x"}, {"inspect", file}, {"apply", file}, {"verify", file}} {
		if args[0] == "sign" {
			args[3] = signerFile(t)
		}
		code, _, stderr := run(t, map[string]string{"SEATKEEPER_ADDR": unusedAddress(t)}, append([]string{"license"}, args...)...)
		if code != 1 || strings.Count(stderr, "\n") != 1 || !strings.Contains(stderr, "2000 features") {
			t.Errorf("%s (%d): %s", args[0], code, stderr)
		}
	}
}

func signerFile(t *testing.T) string {
	t.Helper()
	key, _, err := license.GenerateKey("v")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "v.signer.key")
	if err := os.WriteFile(file, []byte(key), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// The feature "cam" consumes license tokens from the pool "units". On request, the lease list of "units" includes the leases of
// "cam", and the same goes for a suite and its components. By default the API omits those leases, because a client may revoke
// every lease in the list. "kill --feature units" must not revoke them either.
func TestLeasesThatConsumeLicenseTokensCanBeListedByTokenPool(t *testing.T) {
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
