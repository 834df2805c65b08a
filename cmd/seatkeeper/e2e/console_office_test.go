//go:build linux

package e2e

import (
	"fmt"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// officeResponses returns the API responses of a site on 2026-12-21. The site has a month of usage and several problems.
func officeResponses() map[string]proto.Message {
	ends := func(seats int32, day string) []*pb.PoolEnd {
		return []*pb.PoolEnd{{Seats: seats, At: day + "T00:00:00Z"}}
	}
	raised := []*pb.Alarm{
		{Kind: lease.AlarmGrace, Subject: "default/mesh", Text: "feature mesh is in grace"},
		{Kind: lease.AlarmOverUse, Subject: "default/fluids", Text: "feature fluids is overdrawn"}}
	status := &pb.StatusResponse{ClusterId: "office", Leader: "node-1", Calendar: "2026-12-21T19:09:00Z", ClusterTimeMs: 1e10, Leases: 50,
		Raised: raised, Alarms: []string{raised[0].Text, raised[1].Text},
		Nodes: []*pb.NodeStatus{{Id: "node-1", Role: "leader"}, {Id: "node-2", Role: "follower", Address: "127.0.0.1:1"}, {Id: "node-3", Role: "unreachable"}},
		Pools: []*pb.PoolStatus{
			{Feature: "Schematic_Editor_for_Mixed_Signal_XL", Version: "6.1", Total: 4, InUse: 1, Ends: ends(4, "2026-12-22")},
			{Feature: "cad", Version: "1.0", Total: 1, InUse: 1},
			{Feature: "cad", Version: "2.0", Total: 40, InUse: 30, Expiring: 9, Reserved: 4},
			{Feature: "fluids", Version: "1.0", Total: 20, InUse: 21, OverdraftAllowed: 2},
			{Feature: "maths", Version: "24.2", Total: 10, InUse: 6, Expiry: "2027-12-25T00:00:00Z", Ends: ends(5, "2026-12-25")},
			{Feature: "mesh", Version: "1.0", Total: 8, InUse: 2, InGrace: 8, Expiry: "2026-12-21T00:00:00Z", GraceEnd: "2027-01-04T00:00:00Z",
				Ends: []*pb.PoolEnd{{Seats: 8, At: "2026-12-21T00:00:00Z", GraceEnd: "2027-01-04T00:00:00Z"}}},
			{Feature: "viewer", Version: "1.0", Total: 10_000_000, InUse: 55, Uncounted: true},
		}}
	answers := officeRecords(status.Pools)
	leases := &pb.LeasesResponse{Totals: &pb.LeaseTotals{Leases: 50, Seats: 50, Users: 50}}
	for i := range uint64(50) {
		leases.Leases = append(leases.Leases, clitest.LeaseEntry(i+1, "cad", fmt.Sprintf("user-%d", i), fmt.Sprintf("ws-%03d.example.com", i), 1))
	}
	leases.Leases[1].State, leases.Leases[1].Until = "borrowed", new("2020-12-28T12:00:00Z")
	leases.Leases[2].Overdraft = new(true)
	answers["/v1/status"], answers["/v1/leases"] = status, leases
	return answers
}

// officeRecords generates usage history for the pools. An hour ago, each pool peaked at five seats above its current use.
func officeRecords(pools []*pb.PoolStatus) map[string]proto.Message {
	day, sums, week := &pb.ConcurrencyResponse{}, &pb.UsageSumsResponse{}, &pb.HeatmapResponse{}
	for _, p := range pools {
		p.Tenant, p.Vendor = "default", "acme"
		sums.Sums = append(sums.Sums, &pb.UsageSum{Tenant: p.Tenant, Feature: p.Feature, Checkouts: uint32(p.InUse) * 43, ChargedSeconds: float64(p.InUse) * 5e5, Peak: p.InUse + 5})
		for ago := int32(24); ago > 0; ago-- {
			day.Points = append(day.Points, &pb.ConcurrencyPoint{Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Feature, Version: p.Version,
				Start: time.Now().Add(-time.Duration(ago) * time.Hour).Format(time.RFC3339), Peak: (p.InUse + 5) * 4 / (ago + 3)})
		}
	}
	for i := range 7 * 24 {
		weekday, hour := i/24+1, i%24
		mean := max(0, 42-6*math.Abs(float64(hour-13))) / (1 + math.Pow(float64(weekday-3), 4)/20)
		week.Cells = append(week.Cells, &pb.HeatmapCell{Weekday: uint32(weekday), Hour: uint32(hour), Mean: mean})
	}
	plan := &pb.PlanResponse{Done: true, TargetPercent: 1, Coverage: &pb.Coverage{Gaps: []*pb.HistoryGap{{To: "2026-11-21T08:00:00Z", Reason: "expired"}}},
		Requests: 900, People: 41, Licensed: 10, Recommended: 9, From: "2026-11-21T08:00:00Z", To: "2026-12-21T08:00:00Z"}
	for i, refused := range []uint32{140, 61, 22, 6, 0} {
		seats := float64(6 + i)
		plan.Outcomes = append(plan.Outcomes, &pb.PlanOutcome{Seats: int32(seats), Refused: refused, RefusedPercent: float64(refused) / 9, PeopleRefused: refused / 4,
			HoursWaited: float64(refused) / 3, SeatHoursUnused: seats*720 - 830, Cost: seats * 4000, CostChange: (seats - 10) * 4000})
	}
	return map[string]proto.Message{"/v1/usage/concurrency": day, "/v1/usage/sums": sums, "/v1/usage/heatmap": week, "/v1/plan": plan}
}

func TestDashboardRendersASiteWithUsageAndSeveralProblems(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	ui := serveDashboard(t, officeResponses())
	defer p.leave()
	p.setDisplay(1366, 768, false)
	p.do(chromedp.Navigate(ui))
	testOfficeFindings(p)
	testOfficeOverview(p)
	testOfficeLeases(p)
	p.run("usage and plan", func(*testing.T) {
		p.open("usage")
		p.waitForCount(".heat tbody td", "", 7*24)
		p.waitForText(".empty", "Highest on Wed at 13:00 (42)")
		p.fill("plan-feature", "maths")
		p.press("Simulate")
		p.waitForText(".verdict", "maths: 9 seats keep denials below 1 %; 10 licensed")
		p.waitForText("td", "−4,000")
		p.waitForText(".coverage", "Incomplete: no data before 2026-11-21 08:00")
		p.waitFor("a bar whose width matches the share of denials", `parseInt(document.querySelector('[data-label="Share denied"] i').style.width) === 15`)
		p.waitForText(".notes", "from 2026-11-21 08:00 to 2026-12-21 08:00")
		p.checkLightAndDark("office-usage")
	})
	p.run("a full pool raises an alert unless a higher version is free", func(t *testing.T) {
		defer p.leave()
		p.do(chromedp.Navigate(serveDashboard(t, map[string]proto.Message{"/v1/status": &pb.StatusResponse{Leader: "n1", Pools: []*pb.PoolStatus{
			{Feature: "cad", Version: "1.0", Total: 1, InUse: 1}, {Feature: "cad", Version: "2.0", Total: 8},
			{Feature: "mesh", Version: "1.0", Total: 8}, {Feature: "mesh", Version: "2.0", Total: 1, InUse: 1}}},
			"/v1/denials": &pb.DenialsResponse{Totals: &pb.DenialTotals{ByFeature: []*pb.DenialCount{{Key: "cad", Denials: 1}, {Key: "mesh", Denials: 1}}}}})))
		p.waitForText(".findings", "mesh 2.0: no seats available")
		p.waitForCount(".findings li", "", 1)
	})
}

// checkLightAndDark checks a page's accessibility in light mode on a desktop and in dark mode on a phone. The page must
// also fit the phone's screen.
func (p *page) checkLightAndDark(name string) {
	p.t.Helper()
	p.checkAccessibility(name + "-light")
	p.setDisplay(360, 740, true)
	if wide := eval[int](p, `document.documentElement.scrollWidth`); wide > 360 {
		p.t.Errorf("%s is %d pixels wide on a screen of 360", name, wide)
	}
	p.checkAccessibility(name + "-phone")
	if os.Getenv("SEATKEEPER_SCREENSHOTS") != "" {
		p.setDisplay(1366, 768, true)
		p.screenshot(name + "-dark")
		p.print(name)
	}
	p.setDisplay(1366, 768, false)
}

func testOfficeFindings(p *page) {
	p.run("an unreachable node ranks above expiring licenses", func(*testing.T) {
		p.waitForText(".tile", "Node node-3 is unreachable: one more node failure")
		p.press("3 licenses expiring or expired, 2 critical")
	})
	p.run("some of a pool's seats expire", func(*testing.T) { p.waitForText(".findings", "maths 24.2: 5 of 10 seats expire in 3 days") })
	p.run("each problem raises only one alert", func(*testing.T) {
		p.waitForText(".findings [data-level=warn]", "mesh 1.0: license in grace period until 2027-01-03")
		p.waitForText(".tile .value", "3 critical, 2 warnings")
	})
	p.run("the remaining overdraft is shown", func(*testing.T) { p.waitForText(".findings", "The overdraft allows 1 more seat.") })
	p.checkLightAndDark("office-overview")
	p.run("dates use the browser's time zone", func(*testing.T) {
		p.setTimeZone("Pacific/Auckland")
		defer p.setTimeZone("UTC")
		p.script(`dispatchEvent(new Event('online'))`)
		p.waitForText(".findings", "license expires today at 12:59")
	})
}

func testOfficeOverview(p *page) {
	p.run("each version shows its own peak even if the browser's clock is wrong", func(*testing.T) {
		p.script(`const now = Date.now; Date.now = () => now() - 3 * 3600e3; dispatchEvent(new Event('online'))`)
		p.waitForText("#link", "Live")
		p.waitForText(".plot .now", "1 of 1, peak 6")
		p.waitForText(".plot .now", "30 of 40, peak 35")
	})
	p.run("an uncounted feature is scaled by its use", func(*testing.T) {
		p.waitForText(".plot .now", "55, peak 60")
		p.waitFor("a line that rises", `document.querySelector('tr:last-child .spark .line').getBBox().height > 50`)
	})
	p.run("the seat table starts on a phone's first screen", func(*testing.T) {
		p.press("3 licenses expiring") // collapse the list again
		p.setDisplay(390, 844, false)
		defer p.setDisplay(1366, 768, false)
		p.waitFor("the first row", `document.querySelector('tbody tr').getBoundingClientRect().top + scrollY < innerHeight`)
	})
	p.run("colors have text labels", func(*testing.T) {
		p.waitForText(".legend", "heartbeat overdue")
		p.waitForText("td[data-label=Overdue]", "9")
	})
	p.run("names are not truncated", func(*testing.T) {
		p.waitFor("no truncated cells", `[...document.querySelectorAll('td.first, .scroll')].every((e) => e.scrollWidth <= e.clientWidth)`)
	})
	p.run("table rows are copied as tab-separated lines", func(t *testing.T) {
		p.script(`getSelection().selectAllChildren(document.querySelector('tbody')); window.copied = new DataTransfer();
			document.dispatchEvent(new ClipboardEvent('copy', { clipboardData: copied })); getSelection().empty()`)
		rows := strings.Split(eval[string](p, `copied.getData('text/plain')`), "\n")
		if len(rows) != 7 || !strings.Contains(rows[3], "\t6 of 10\t4\t") || !strings.Contains(rows[3], "\t2026-12-24\t") {
			t.Errorf("copied: %q", rows)
		}
	})
	p.run("the menu keeps a search of two words", func(*testing.T) {
		p.fill("filter", "2.0\tCÁD")
		p.waitForCount("tbody tr", "", 1)
		p.open("cluster")
		p.press("Overview")
		p.waitForCount("tbody tr", "cad", 1)
	})
	p.run("high contrast mode underlines only one section", func(*testing.T) {
		p.emulate(emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "forced-colors", Value: "active"}}})
		defer p.setDisplay(1366, 768, false)
		p.waitFor("one underlined link", `[...document.querySelectorAll('nav a')].filter((a) => getComputedStyle(a).borderBottomStyle !== 'none').length === 1`)
	})
}

func testOfficeLeases(p *page) {
	p.open("leases")
	p.run("borrowed and overdraft seats are labeled", func(*testing.T) {
		p.waitForText("td[data-label=State]", "borrowed until 2020-12-28")
		p.waitForText("td[data-label=Seats]", "1 overdraft")
	})
	p.run("focus stays below the header", func(t *testing.T) {
		p.script(`const b = document.querySelectorAll('button.kill'); b[5].focus(); scrollBy(0, b[6].getBoundingClientRect().top - 5)`)
		p.do(chromedp.KeyEvent(kb.Tab))
		if eval[bool](p, `document.activeElement.getBoundingClientRect().top < document.querySelector('header').offsetHeight`) {
			t.Error("the header covers the focus")
		}
	})
	p.run("fifty rows fit on six screens of a phone", func(t *testing.T) {
		p.setDisplay(390, 844, false)
		defer p.setDisplay(1366, 768, false)
		if height := eval[int](p, `document.querySelector('tbody').offsetHeight`); height > 6*844 {
			t.Errorf("the rows are %d pixels high", height)
		}
	})
	p.run("fifty rows print as a table with a date", func(t *testing.T) {
		if sheets := p.print("office-allocations"); sheets < 1 || sheets > 2 {
			t.Errorf("%d sheets, want 1 or 2", sheets)
		}
		p.emulate(emulation.SetEmulatedMediaParams{Media: "print"})
		defer p.setDisplay(1366, 768, false)
		p.waitFor("a date and no buttons", `/^Seatkeeper\s+\d{4}-\d\d-\d\d \d\d:\d\d/.test(document.body.innerText) && !document.body.innerText.includes('Revoke')`)
	})
}
