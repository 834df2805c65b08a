//go:build linux

package e2e

import (
	"fmt"
	"os"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The test opens the dashboard of a real cluster that has sample licenses and usage. "make screenshots" runs this test to save
// pictures of the pages in docs/images.
func TestDashboardRendersPagesForScreenshotsInTheManual(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	cad, solver, mesh := unsharedFeature("cad", 10, longTTLProfile), unsharedFeature("solver", 5, longTTLProfile), unsharedFeature("mesh", 2, longTTLProfile)
	cad.Version, solver.Version, mesh.Version = "2026.0", "2026.0", "1.0" // the versions match the sample usage history
	s := startCluster(t, plain(), withFeatures(cad, solver, mesh))        // LoadSampleHistory does not support TLS
	defer p.leave()
	// Under the race detector, loading a year of sample history takes many minutes, so the test loads it only to save
	// screenshots.
	label, sample := "cad", os.Getenv("SEATKEEPER_SCREENSHOTS") != ""
	if sample {
		label = "Sample data"
		eventually(t, "the sample history", func() error { return s.LoadSampleHistory(t.Context()) })
	}
	ask := func(feature, team string, n int, want lease.Reason) {
		t.Helper()
		user := fmt.Sprintf("%s-%02d", team, n)
		err := s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: feature, User: user, Host: "ws-" + user, Project: "turbine"})
		if (err == nil) != (want == "") || err != nil && client.ReasonOf(err) != want {
			t.Fatalf("%s for %s: %v", feature, user, err)
		}
	}
	for n := 1; n <= 5; n++ {
		ask("cad", "design", n, "")
		ask("solver", "analysis", n, "")
	}
	if sample {
		ask("cfd", "analysis", 6, "")
	}
	ask("mesh", "analysis", 7, "")
	ask("solver", "analysis", 7, lease.NoSeats)
	if code, _, stderr := s.cli(t, "kill", "--user", "analysis-07", "--yes"); code != 0 {
		t.Fatal(stderr)
	}
	p.setDisplay(1400, 640, false) // wide enough to show the costs of 13 months
	if sample {
		p.setTimeZone(os.Getenv("TZ"))
	}
	p.do(chromedp.Navigate(s.url(s.follower(t)) + "/ui/"))
	for _, page := range []struct{ url, file, shows string }{
		{"overview", "overview", "solver 2026.0 of tenant default has no free seat"},
		{"leases", "", "design-05"},
		{"denials?days=7&only=true", "", "analysis-07"},
		{"renewal", "renewal", label},
		{"feature?name=cad&days=365", "", label},
		{"user?name=analysis-07&days=7", "user", "revoked by an operator"},
	} {
		p.script(`location.hash = %q`, page.url)
		p.waitForText("main", page.shows)
		p.waitForReports()
		if page.file != "" {
			p.screenshot(page.file)
		}
	}
}
