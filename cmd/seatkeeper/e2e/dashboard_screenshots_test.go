//go:build linux

package e2e

import (
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/seatkeeper/seatkeeper/rpc/console"
)

// The test opens the dashboard of the realistic site as its manager. "make screenshots" runs this test to save pictures of the
// pages in docs/images.
func TestDashboardRendersPagesForScreenshotsInTheManual(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openFullBrowser(t) // the pictures must show what users see
	s := startRealisticSite(t)
	defer p.leave()
	// The picture of a user's page shows a lost seat next to a denial.
	s.mustSucceed(t, "kill", "--user", "bob", "--feature", "viewer", "--yes")
	p.setDisplay(1440, 900, false)
	p.setTimeZone(s.zone.String())
	p.do(chromedp.Navigate(s.url(s.follower(t)) + console.Path))
	p.signIn(s.managerToken, "manager")
	for _, page := range []struct{ url, file, shows string }{
		{"overview", "overview", "solver"},
		{"leases", "", "ws-farid"},
		{"denials?days=7&only=true", "", "rosa"},
		{"renewal", "renewal", "Sample data"},
		{"feature?name=cad&days=365", "", "Sample data"},
		{"user?name=bob&days=7", "user", "revoked by an operator"},
	} {
		p.script(`location.hash = %q`, page.url)
		p.waitForText("main", page.shows)
		p.waitForReports()
		if page.file != "" {
			p.screenshotOfWindow(page.file)
		}
	}
}
