//go:build linux

package e2e

import (
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	"github.com/seatkeeper/seatkeeper/rpc/console"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// serveDashboard serves the dashboard with a mock API that returns the given responses, and returns the dashboard's URL.
func serveDashboard(t *testing.T, answers map[string]proto.Message) string {
	t.Helper()
	server := httptest.NewServer(cannedAPI(t, answers))
	t.Cleanup(server.Close)
	return server.URL + console.Path
}

// cannedAPI serves the dashboard and the given responses. The dashboard's other routine requests get empty responses.
func cannedAPI(t *testing.T, answers map[string]proto.Message) http.Handler {
	t.Helper()
	all := map[string]proto.Message{"/v1/whoami": &pb.WhoAmIResponse{}, "/v1/notes": &pb.NoteListResponse{}, "/v1/tenants": &pb.TenantListResponse{},
		"/v1/denials": &pb.DenialsResponse{}, "/v1/usage/concurrency": &pb.ConcurrencyResponse{}, "/v1/usage/sums": &pb.UsageSumsResponse{},
		"/v1/queue": &pb.QueueListResponse{}, "/v1/bookings": &pb.BookingListResponse{},
		"/v1/kill": &pb.KillResponse{Killed: []*pb.LeaseEntry{{}}}, "/v1/mirrors": &pb.MirrorListResponse{}, "/v1/debug-logs": &pb.DebugLogListResponse{}}
	maps.Copy(all, answers)
	api := http.NewServeMux()
	for path, answer := range all {
		if status, ok := answer.(*pb.StatusResponse); ok {
			answer = completeStatus(t, status)
		}
		data, err := cli.APIJSON.Marshal(answer)
		if err != nil {
			t.Fatal(err)
		}
		api.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(data) })
	}
	api.Handle(console.Path, console.New(api, t.Context().Done()))
	return api
}

// completeStatus adds what a server derives from the other fields of a status: the free seats and the list of alarms. Alarms
// without a severity stand for those that the ledger and the nodes have raised. A list with severities is already complete.
func completeStatus(t *testing.T, partial *pb.StatusResponse) *pb.StatusResponse {
	if len(partial.ActiveAlarms) > 0 && partial.ActiveAlarms[0].Severity != "" {
		return partial
	}

	st := proto.CloneOf(partial)
	facts := alarms.Facts{Today: time.Now(), Pools: st.Pools, Leaderless: st.Leader == ""}
	if st.Calendar != "" {
		var err error
		if facts.Today, err = time.Parse(time.RFC3339, st.Calendar); err != nil {
			t.Fatal(err)
		}
	}
	for _, a := range st.ActiveAlarms {
		facts.Raised = append(facts.Raised, lease.Alarm{Kind: a.Kind, Subject: a.Subject, Text: a.Text, Tenant: a.Tenant, Feature: a.Feature})
	}

	for _, n := range st.Nodes {
		peer := cluster.Peer{ID: n.Id, Voter: true}
		facts.Peers = append(facts.Peers, peer)
		if n.Role == "unreachable" {
			facts.Health.Servers = append(facts.Health.Servers, cluster.ServerHealth{Peer: peer})
		}
	}
	for _, p := range st.Pools {
		if p.Free == nil {
			p.Free = new(max(0, p.Total-p.InUse-p.Reserved-p.HeldBack))
		}
	}

	st.ActiveAlarms = alarms.Messages(facts.List())
	return st
}

// The revoke dialog explains the effect before the user confirms. A borrowed seat stays in use, and a shared seat is
// revoked from all sessions that share it.
func TestDashboardExplainsTheEffectOfRevokingABorrowedLease(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	lent := clitest.LeaseEntry(1, "cad", "kim", "laptop", 1)
	lent.State, lent.Until = "borrowed", proto.String("2126-12-28T12:00:00Z")
	revoked := proto.CloneOf(lent)
	revoked.State = "quarantined"
	ui := serveDashboard(t, map[string]proto.Message{
		"/v1/status": &pb.StatusResponse{Leader: "n1", Leases: 2, Nodes: []*pb.NodeStatus{{Id: "n1", Role: "leader"}}},
		"/v1/leases": &pb.LeasesResponse{Leases: []*pb.LeaseEntry{lent}},
		"/v1/kill":   &pb.KillResponse{Killed: []*pb.LeaseEntry{revoked}},
	})
	defer p.leave()
	p.do(chromedp.Navigate(ui + "#leases"))
	p.waitForText("tbody tr", "kim")
	p.do(chromedp.Click(chromedp.CSS(`tbody tr button.kill`)), chromedp.WaitVisible(chromedp.ID("kill")))
	p.waitForText("#kill", "The seat stays in use until 2126-12-28")
	p.confirmKill()
	p.waitFor("a message that the seat stays in use", `document.getElementById('said').textContent.startsWith('Revoked cad from kim. The seat stays in use until 2126-12-28')`)
	p.waitFor("the message to be visible", `document.getElementById('said').offsetWidth > 100`)
}

// Two tenants have a feature with the same name. Every view that shows both must name the tenant.
func TestDashboardNamesTheTenantOfFeaturesWithTheSameName(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	mine, theirs := clitest.LeaseEntry(1, "cad", "kim", "a-host-with-a-name.far.too-long.example.com", 1), clitest.LeaseEntry(2, "cad", "a.user.with.a.name.far.too.long@example.com", "ws1", 1)
	mine.Project = "gearbox-successor-2027-phase-two"
	theirs.Tenant, mine.Display = "acme", "/dev/pts/3 of a long session"
	ui := serveDashboard(t, map[string]proto.Message{
		"/v1/status": &pb.StatusResponse{Leader: "n1", Calendar: "2026-12-20T00:00:00Z", Leases: 2, Nodes: []*pb.NodeStatus{{Id: "n1", Role: "leader", Address: "127.0.0.1:1"}},
			Pools: []*pb.PoolStatus{
				{Tenant: "acme", Feature: "cad", Version: "1.0", Total: 1, InUse: 1, Queued: 1, Ends: []*pb.PoolEnd{{Seats: 1, At: "2027-01-01T08:00:00Z", Tz: "-08:00"}}},
				{Tenant: "default", Feature: "cad", Version: "1.0", Total: 1, InUse: 1, Queued: 1},
				{Tenant: "default", Feature: "mesh", Version: "1.0", Total: 2, Reserved: 2, Queued: 1},
			}},
		"/v1/leases": &pb.LeasesResponse{Leases: []*pb.LeaseEntry{mine, theirs}},
	})
	defer p.leave()
	p.setDisplay(1440, 900, false)

	p.do(chromedp.Navigate(ui))
	p.press("No free seat: ")
	for text, to := range map[string]string{
		"cad 1.0 of tenant acme":     "#feature?name=cad&tenant=acme",
		"cad 1.0 of tenant default":  "#feature?name=cad&tenant=default",
		"of tenant acme":             "#licenses",
		"mesh 1.0 of tenant default": "#feature?name=mesh&tenant=default",
	} {
		p.waitForText(`.findings a[href="`+to+`"]`, text)
	}
	p.waitForText(".findings p", "expires within 13 days (last valid day 2026-12-31)")
	p.waitForText(".findings p", "has no free seat: 0 of 2 in use, 2 reserved")
	p.waitForText("td.ends", "2026-12-31")
	p.screenshot("tenants-overview")

	p.do(chromedp.Navigate(ui + "#leases"))
	p.waitForText("td.tenant", "acme")
	p.waitFor("all columns to be visible", `(() => { const s = document.querySelector('.scroll'); return s.scrollWidth <= s.clientWidth; })()`)
	p.screenshot("tenants-allocations")
	p.do(chromedp.Click(chromedp.CSS(`tbody tr:last-child button.kill`)), chromedp.WaitVisible(chromedp.ID("kill")))
	p.waitForText("#kill dd", "acme")

	p.do(chromedp.Navigate(ui + "?tenant=acme#cluster"))
	p.waitFor("a link that keeps the tenant", `document.querySelector('td a')?.href === 'http://127.0.0.1:1/ui/?tenant=acme#cluster'`)
}

func TestDashboardShowsTheRightWarningsForUnusualClusterStates(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	with := func(name string, answers map[string]proto.Message, look func()) {
		p.run(name, func(t *testing.T) {
			defer p.leave()
			p.do(chromedp.Navigate(serveDashboard(t, answers)))
			look()
		})
	}
	with("the server decides how severe an unreachable node is", map[string]proto.Message{
		"/v1/status": &pb.StatusResponse{Leader: "n1", Nodes: []*pb.NodeStatus{
			{Id: "n1", Role: "leader"}, {Id: "n2", Role: "follower"}, {Id: "n3", Role: "follower"}, {Id: "n4", Role: "unreachable"}},
			ActiveAlarms: []*pb.Alarm{{Kind: "node_lost", Subject: "n4", Severity: "warning", Summary: "node n4 is unreachable"}}},
	}, func() { p.waitForText(".findings [data-level=warn]", "Node n4 is unreachable") })

	with("a retired node says so instead of reporting a lost quorum", map[string]proto.Message{
		"/v1/status": &pb.StatusResponse{ActiveAlarms: []*pb.Alarm{{Kind: "retired", Subject: "n3", Text: "node n3: an administrator has retired it"}}},
	}, func() {
		p.waitForText(".findings [data-level=bad]", "an administrator has retired it")
		p.waitForCount(".findings li", "find a leader", 0)
		p.waitForCount(`.findings a[href^="docs/operate/membership.md"]`, "", 1)
		p.waitForText("p.value", "Node retired")
	})

	const over = "feature cad/pro: 1 seat in use beyond what is licensed now"
	with("alarms are not hidden by another tenant or a shorter feature name", map[string]proto.Message{
		"/v1/status": &pb.StatusResponse{Leader: "n1",
			ActiveAlarms: []*pb.Alarm{
				{Kind: "over_use", Subject: "a/cad/pro", Text: over, Tenant: "a", Feature: "cad"},
				{Kind: "over_use", Subject: "b/cad/pro", Text: over, Tenant: "b", Feature: "cad"}},
			Pools: []*pb.PoolStatus{{Tenant: "a", Feature: "cad", Total: 1, InUse: 1}, {Tenant: "b", Feature: "cad", Total: 1}}},
	}, func() {
		p.waitForCount(".findings p", "1 seat in use beyond", 2)
		p.waitForText(".findings a", "of tenant a")
		p.waitForText(".findings a", "of tenant b")
	})

	outsider := clitest.LeaseEntry(1, "mesh", "ann", "ws1", 1)
	outsider.External = &pb.ExternalLease{Mirror: "old", Server: "27000@lic1", StartUnknown: true}
	with("a mirrored pool and a queued booking", map[string]proto.Message{
		"/v1/status": &pb.StatusResponse{Leader: "n1", Pools: []*pb.PoolStatus{
			{Feature: "cad", Total: 2, Reserved: 2, Queued: 1, External: &pb.ExternalPool{Mirror: "old", Server: "27000@lic1", ExpiryUnknown: true, Headroom: 2, IdleHeadroom: 2}}}},
		"/v1/leases": &pb.LeasesResponse{Leases: []*pb.LeaseEntry{outsider}},
		"/v1/queue": &pb.QueueListResponse{Places: []*pb.QueuePlace{{Books: "job-1", RemainingMs: 29_000}}, External: []*pb.ExternalQueue{
			{Mirror: "old", Key: &pb.ExternalKey{Server: "27000@lic1", Feature: "cad"}, Waiters: []*pb.ExternalWaiter{{User: "eve", Count: 1}}}}},
	}, func() {
		p.waitForText(".tile .value", "0 of 1") // people can use the headroom, so the feature is not at capacity
		p.waitForText(".tile .value", "No alarms")
		p.waitForText(`td[data-label="Expires"]`, "unknown")
		p.open("queue")
		p.waitForText("tbody tr:nth-child(2)", "27000@lic1")
		p.waitForText(`td[data-label="Times out in"]`, "–")
		p.open("leases")
		p.waitForText(`td[data-label="Since"]`, "unknown")
		p.press("Revoke mesh")
		p.waitForText("#kill", "ann checked out mesh on 27000@lic1. Remove it there")
	})
}

// officeResponses returns the API responses of a site on 2026-12-21. The site has a month of usage and several problems.
func officeResponses() map[string]proto.Message {
	ends := func(seats int32, day string) []*pb.PoolEnd {
		return []*pb.PoolEnd{{Seats: seats, At: day + "T00:00:00Z"}}
	}
	raised := []*pb.Alarm{
		{Kind: lease.AlarmGrace, Subject: "default/mesh", Text: "feature mesh is in grace", Tenant: "default", Feature: "mesh"}}
	status := &pb.StatusResponse{ClusterId: "office", Leader: "node-1", Calendar: "2026-12-21T19:09:00Z", ClusterTimeMs: 1e10, Leases: 50,
		ActiveAlarms: raised,
		Nodes:        []*pb.NodeStatus{{Id: "node-1", Role: "leader"}, {Id: "node-2", Role: "follower", Address: "127.0.0.1:1"}, {Id: "node-3", Role: "unreachable"}},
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

// officeRecords generates usage history in which each pool had five more seats in use an hour ago than it has now.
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

func TestDashboardRendersAClusterWithUsageHistoryAndSeveralProblems(t *testing.T) {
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
		p.waitForText(".card > .findings > :first-child", "Node node-3 is unreachable")
		p.press("1 more")
	})
	p.run("some of a pool's seats expire", func(*testing.T) { p.waitForText(".findings", "5 of 10 seats of maths 24.2") })
	p.run("each problem raises only one alarm", func(*testing.T) {
		p.waitForText(".findings [data-level=warn]", "Feature mesh is in grace")
		p.waitForText(".tile .value", "3 critical, 2 warnings")
	})
	p.run("the remaining overdraft is shown", func(*testing.T) { p.waitForText(".findings", "1 in use beyond the 20 licensed, 1 more allowed") })
	p.checkLightAndDark("office-overview")
	p.run("dates use the browser's time zone", func(*testing.T) {
		p.setTimeZone("Pacific/Auckland")
		defer p.setTimeZone("UTC")
		p.script(`dispatchEvent(new Event('online'))`)
		p.waitForText("td.ends", "expires today at 12:59")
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
		p.waitFor("a line that rises", `document.querySelector('tr:has([data-label="In use"]):has(.bar[hidden]) .spark .line').getBBox().height > 50`)
	})
	p.run("the seat table starts on a phone's first screen", func(*testing.T) {
		p.press("1 more") // collapse the list again
		p.setDisplay(390, 844, false)
		defer p.setDisplay(1366, 768, false)
		p.waitFor("the first row", `document.querySelector('tbody tr').getBoundingClientRect().top + scrollY < innerHeight`)
	})
	p.run("colors have text labels", func(*testing.T) {
		p.waitForText(".legend", "heartbeat overdue")
		p.waitForText("[data-label=Overdue]", "9")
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
		p.waitForText("td[data-label=State]", "borrowed\nuntil 2020-12-28")
		p.waitForText("td[data-label=Seats]", "1\noverdraft")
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

func TestDashboardLinksToTheSearchableManual(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1))
	defer p.leave()
	p.setDisplay(1440, 900, false)
	p.openDashboard(s, s.Nodes[0], "#mirrors")
	p.waitForText(".empty a", "the manual")
	p.do(chromedp.Navigate(p.await(`document.querySelector('.empty a').href`)))
	p.waitForText("h1", "Mirroring")
	p.waitForText("#contents [aria-current]", "Mirroring")
	p.checkDesktopAndPhone("manual-page")

	p.script(`document.querySelector('[name=q]').value = 'What do I do after a wrong clock?'`)
	p.press("Search")
	p.waitForText(".result a", "A clock is wrong")
	p.checkDesktopAndPhone("manual-search")

	p.press("Seatkeeper manual")
	p.waitForText("h2", "Where to begin")
	p.checkDesktopAndPhone("manual-index")
}
