//go:build linux

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// dailyLog returns a FlexNet debug log in which a user has a seat from 9:00 to 17:00 on each of some days.
func dailyLog(vendor, feature, user string, first time.Time, days int) string {
	var text strings.Builder
	for i := range days {
		fmt.Fprintf(&text, " 8:00:00 (lmgrd) TIMESTAMP %s\n", first.AddDate(0, 0, i).Format("1/2/2006"))
		fmt.Fprintf(&text, " 9:00:00 (%s) OUT: %q %s@ws1\n17:00:00 (%[1]s) IN: %[2]q %[3]s@ws1\n", vendor, feature, user)
	}
	return text.String()
}

// A site starts with its own license. It adds a mirror (a copy of a third-party license server's seats), imports two FlexNet
// debug logs, and then removes the license.
func TestDashboardShowsThirdPartyLicenseServersAndImportedDebugLogs(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withFeatures(sampleFeature("solver", 5, lease.DefaultProfile), sampleFeature("mesh", 2, lease.DefaultProfile)))
	defer p.leave()
	foreign := lmstatFile{t, writeTempFile(t, "lmstat.txt", ""), 2}
	foreign.setHolders("eve ws9")
	foreign.startMirror(s)
	foreign.awaitInUse(s, 1)
	first := time.Now().UTC().AddDate(0, 0, -20)
	date := func(days int) string { return first.AddDate(0, 0, days).Format(time.DateOnly) }
	s.mustSucceed(t, "usage", "import", "--zone", "UTC", "--server", "27000@eu", writeTempFile(t, "long.log", dailyLog("sigma", "draw", "jürgen", first, 15)))
	s.mustSucceed(t, "usage", "import", "--zone", "UTC", writeTempFile(t, "short.log", dailyLog("omega", "fea", "<b>kim</b>", first, 2)))
	p.setDisplay(1440, 900, false)
	ui := p.openDashboard(s, s.Nodes[0], "")

	p.run("mirrors and logs", func(t *testing.T) {
		p.open("mirrors")
		p.waitForCell("Mirrors", "old", "Process", "running")
		p.waitForCell("Mirrors", "old", "Report", "current")
		p.waitForCell("Mirrors", "old", "Pools", "1")
		p.waitForCell("Periods that debug logs cover", "sigma", "Server", "27000@eu")
		p.waitForCell("Periods that debug logs cover", "omega", "To", date(1)+" 17:00")
		p.checkDesktopAndPhone("mirrors")
		out := strings.Join(strings.Fields(s.mustSucceed(t, "mirror", "list", "-o", "csv")), " ")
		if !strings.Contains(out, "old,running,current,") || !strings.Contains(out, "sigma,27000@eu,") {
			t.Errorf("mirror list prints %s", out)
		}
	})
	p.run("time not covered by a log is gray", func(*testing.T) {
		p.do(chromedp.Navigate(ui + "#feature?name=fea"))
		p.waitForText(".coverage", "Not covered by a debug log: no data from "+date(1))
		p.waitFor("no data in the middle of the other log", `((field) => field &&
			field.dispatchEvent(new PointerEvent('pointermove', { clientX: field.getBoundingClientRect().left + field.offsetWidth * 0.4 })) &&
			field.ariaValueText.endsWith('no data'))(document.querySelector('.field'))`)
		p.screenshot("mirrors-gray")
	})
	p.run("users", func(*testing.T) {
		p.open("user")
		p.waitForCount("td.first", "", 3)
		p.waitForText("td.first", "<b>kim</b>")
		p.checkDesktopAndPhone("users")
		p.fill("search", "JURG")
		p.waitForCount("td.first", "", 1)
		p.press("jürgen")
		p.waitForText("h1", "jürgen")
	})
	p.run("a feature's page lists its bookings", func(t *testing.T) {
		s.mustSucceed(t, "booking", "create", "job-1", "solver=2", "--for", "1h", "--job-user", "ann", "--job-project", "wing")
		s.mustSucceed(t, "booking", "create", "job-2", "mesh", "--for", "1h", "--job-user", "bob")
		p.do(chromedp.Navigate(ui + "#feature?name=solver"))
		p.waitForCell("Bookings", "2 × solver", "User", "ann")
		p.waitForCount("[aria-label=Bookings] tbody tr", "", 1)
		p.waitForText("[data-label=Reserved]", "2 booked")
		p.checkDesktopAndPhone("feature-booked")
	})
	p.run("a key is trusted", func(t *testing.T) { testConsoleTrust(t, p, s) })
	p.run("the last license is removed", func(t *testing.T) {
		for range 2 {
			p.press("Remove license")
			p.waitForText("#remove", "new checkouts may be denied")
			p.checkAccessibility("dialog-remove")
			p.confirmDialog("remove")
			p.waitForText("#said", "Removed license")
			p.press("Dismiss")
			p.waitForCount("tbody tr", "zeta", 0)
		}
		p.waitForText(".empty", "This site’s licenses are on third-party license servers")
		p.screenshot("mirrors-licenses")
	})
}

// The report of the second server names no vendor, but its log does.
func TestOverviewChartsIncludeTheUseInDebugLogs(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t)
	defer p.leave()
	at := func(hoursAgo time.Duration) string {
		return time.Now().UTC().Add(-hoursAgo * time.Hour).Format(time.RFC3339)
	}
	for _, x := range []struct {
		name, format, report, daemon, feature string
		users                                 int
	}{
		{"eu", "lmstat", lmstatReport("eu", lmstatUsersLine("draw", 10, 0)), "flex", "draw", 6},
		{"us", "list", "total fea 5\n", "omega", "fea", 3},
	} {
		log := at(30) + " (lmgrd) started\n"
		for _, step := range [][2]string{{at(5), "OUT"}, {at(3), "IN"}} {
			for user := range x.users {
				log += fmt.Sprintf("%s (%s) %s: %q user%d@ws1\n", step[0], x.daemon, step[1], x.feature, user)
			}
		}
		config := fmt.Sprintf("mirror: {name: %s, format: %s, command: [cat, %q], debug_logs: [%q]}",
			x.name, x.format, writeTempFile(t, "report.txt", x.report), writeTempFile(t, "debug.log", log))
		start(t, environment(s.envWithRole(t, "mirror")), "mirror", "--config", writeTempFile(t, "mirror.yaml", config)).waitForStderr("imported the debug log")
	}
	p.setDisplay(1440, 900, false)
	p.openDashboard(s, s.Nodes[0], "")
	p.waitForText(".plot .now", "0 of 10, peak 6")
	p.waitForText(".plot .now", "0 of 5, peak 3")
	p.waitForText(".card", "last 24 hours")
	p.waitFor("two lines that rise in the column Today", `[...document.querySelectorAll('.spark .line')].filter((line) => line.getBBox().height > 50).length === 2`)
	p.screenshot("overview-logged")
}

// checkDesktopAndPhone checks a page's accessibility at a width of 1,440 pixels, and that the page fits a phone's screen.
func (p *page) checkDesktopAndPhone(name string) {
	p.t.Helper()
	p.checkAccessibility(name + "-desktop")
	p.setDisplay(360, 740, false)
	if wide := eval[int](p, `document.documentElement.scrollWidth`); wide > 360 {
		p.t.Errorf("%s is %d pixels wide on a screen of 360", name, wide)
	}
	p.screenshot(name + "-phone")
	p.setDisplay(1440, 900, false)
}

func testConsoleTrust(t *testing.T, p *page, s *testCluster) {
	private, public, err := license.GenerateKey("zeta")
	if err != nil {
		t.Fatal(err)
	}
	file, err := license.Sign([]byte("seatkeeper-license/1\nlicense: z-1\nvendor: zeta\ntenant: default\ncluster: any\nissued: 2026-01-01\n\n"+
		"feature: ant\nversion: 1.0\ncount: 1\nserial: 1\nexpiry: never\n"), private)
	if err != nil {
		t.Fatal(err)
	}
	p.dropFile(string(file))
	p.waitForText(".drop .error", "You can also click “Trust a key…”")
	p.press("Trust a key")
	p.fill("key-text", private)
	p.press("Trust key")
	p.waitForText("#trust .error", "private signing key")
	p.checkDesktopAndPhone("dialog-trust")
	// The key file is uploaded in UTF-16, because PowerShell saves text in that encoding.
	p.script(`const chosen = new DataTransfer(); chosen.items.add(new File([Uint16Array.from('\ufeff' + %s + '\r\n', (c) => c.charCodeAt(0))], 'zeta.verifier.key'));
		document.getElementById('key-file').files = chosen.files`, quoteJS(public))
	p.confirmDialog("trust")
	p.waitForText("#said", "is now trusted")
	if keys := s.mustSucceed(t, "license", "keys"); !strings.Contains(keys, "zeta") {
		t.Errorf("the trusted keys are %s", keys)
	}
	p.waitForText("#apply", "zeta")
	p.confirmDialog("apply")
	p.waitForText("tbody tr", "zeta")
	p.checkDesktopAndPhone("licenses")
}

func TestDashboardExplainsWhyAClusterHasNoLicensePools(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	const unlicensed, mirrored = "No license is installed", "third-party license servers"
	imported := func(from, to time.Duration) *pb.DebugLogImport {
		return &pb.DebugLogImport{Source: &pb.DebugLogSource{Vendor: "acme", Host: "lic1"}, FromMs: (from * 24 * time.Hour).Milliseconds(), ToMs: (to * 24 * time.Hour).Milliseconds()}
	}
	for _, c := range []struct {
		name, path string
		answer     proto.Message
		want       string
		warnings   int
		rows       []string
	}{
		{"nothing", "/v1/mirrors", &pb.MirrorListResponse{}, unlicensed, 1, nil},
		{"a mirror without a report", "/v1/mirrors", &pb.MirrorListResponse{Mirrors: []*pb.MirrorStatus{{Name: "old", NoReport: true, ReportAgeMs: 5000}}},
			mirrored, 0, []string{"stoppednone yet–"}},
		{"only logs", "/v1/debug-logs", &pb.DebugLogListResponse{Imports: []*pb.DebugLogImport{imported(9, 10), imported(3, 5), imported(1, 3), imported(2, 4)}},
			mirrored, 0, []string{"1970-01-02 00:001970-01-06 00:00", "1970-01-10 00:001970-01-11 00:00"}},
	} {
		p.run(c.name, func(t *testing.T) {
			defer p.leave()
			p.do(chromedp.Navigate(serveDashboard(t, map[string]proto.Message{
				"/v1/status": &pb.StatusResponse{Leader: "n1"}, "/v1/licenses": &pb.LicenseListResponse{}, c.path: c.answer})))
			p.waitForText(".tile", c.want)
			p.waitForCount(".tile .value", "No license", c.warnings)
			p.open("licenses")
			p.waitForText(".empty", c.want)
			p.open("mirrors")
			p.waitForCount("tbody tr", "", len(c.rows))
			for _, row := range c.rows {
				p.waitForCount("tbody tr", row, 1)
			}
		})
	}
}

func TestDashboardOpensPagesByTheirURLs(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	ui := serveDashboard(t, map[string]proto.Message{"/v1/status": &pb.StatusResponse{Leader: "n1"}, "/v1/leases": &pb.LeasesResponse{}, "/v1/licenses": &pb.LicenseListResponse{}})
	defer p.leave()
	for fragment, title := range map[string]string{"#leases?search=ann": "Leases", "#queue": "Queue", "#licenses": "Licenses"} {
		p.do(chromedp.Navigate(ui + fragment))
		p.waitForText("nav a[aria-current]", title)
		p.waitFor(fragment, fmt.Sprintf("location.hash === %q", fragment))
	}
	p.do(chromedp.Navigate(ui + "#seats"))
	p.waitForText("#said", "no section “seats”")
}
