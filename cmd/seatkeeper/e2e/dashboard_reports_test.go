//go:build linux

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/console"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// oddName contains HTML markup and the characters that are special in a URL.
const oddName = `<b>a&b=c?d#e/f %41+ü</b>`

// waitForCell waits until the first row that starts with the given text has exactly the wanted value in a column.
func (p *page) waitForCell(table, row, column, want string) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf("%q as %s of %s", want, column, row), fmt.Sprintf(`[...document.querySelectorAll('.scroll[aria-label=%q] tbody tr')]
		.find((r) => r.textContent.startsWith(%s))?.querySelector('[data-label=%q]')?.textContent === %s`, table, quoteJS(row), column, quoteJS(want)))
}

// waitForReports waits until every report on the dashboard page has loaded, and fails the test if a report shows an error.
func (p *page) waitForReports() {
	p.t.Helper()
	p.waitFor("all reports", `!document.querySelector('[aria-busy]') && !document.body.innerText.includes('Loading…')`)
	p.waitForCount(".empty.error", "", 0)
}

// The test checks the renewal report and the feature and user pages, served by a follower of a real cluster.
func TestDashboardShowsUsageReportsAndLicenseRenewalAdvice(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withFeatures(unsharedFeature("cad", 2, longTTLProfile), sampleFeature("Unused/#1", 50, longTTLProfile)))
	defer p.leave()
	s.applyLicenseFile(t, s.signFeatures(t, "tokens", tokenFeatures))
	for _, c := range [][2]string{{"cad", oddName}, {"cam", "ann"}, {"cam", "bob"}, {"paint", "kim"}, {"cad", "ann"}} {
		if err := s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: c[0], User: c[1], Host: "ws1", Project: "apollo"}); err != nil {
			t.Fatal(err)
		}
	}
	deny := func(feature, user string) {
		t.Helper()
		if err := s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: feature, User: user, Host: "ws9"}); client.ReasonOf(err) != lease.NoSeats {
			t.Fatalf("%s for %s: %v", feature, user, err)
		}
	}
	p.setDisplay(1366, 768, false)
	p.openDashboard(s, s.follower(t), "")

	p.run("only a full pool that is in demand raises a warning", func(t *testing.T) {
		p.waitForCell("Seats by feature", "render", "Free", "0 limited by studio")
		p.waitForText(".tile .value", "No alarms")
		if got := eval[string](p, `[...document.querySelectorAll('td.first > span a')].map((a) => a.text).join(' ')`); got != "cad paint studio cam units render Unused/#1" {
			t.Errorf("the features are in the order %s", got)
		}
		deny("paint", "eve")
		deny("render", "zoe")
		p.waitForText("#full summary[data-level=warn]", "No free seat: studio")
		p.press("No free seat")
		p.waitForText(".findings", "has too few free seats for paint, render")
		p.waitForCount(".findings li[data-level=warn]", "", 1)
		p.checkLightAndDark("reports-overview")
	})
	if code, _, stderr := s.cli(t, "kill", "--user", oddName, "--yes"); code != 0 {
		t.Fatal(stderr)
	}
	s.checkout(t, "cad", "bob", "ws2")
	for range 3 {
		deny("cad", oddName)
	}
	p.run("a token pool", func(*testing.T) {
		p.press("units")
		p.waitForText("h1", "units")
		p.waitForText("[aria-label='Current leases'] .head", "2 leases, 10 seats, 2 users")
		p.waitForCell("Leases", "cam", "Project", "apollo")
		p.waitForText(".plot .now", "peak 10, 20 licensed")
		p.waitForCell("Usage by version", "1", "Peak", "10")
		p.waitForCount("[aria-label='Top users'] td.first a", "", 2)
		p.waitForText("[aria-label='Top projects'] tbody tr", "100.0 %")
		p.waitForReports()
		p.checkLightAndDark("reports-feature")
	})
	p.run("a user", func(t *testing.T) { testUserPage(t, p, s) })
	p.run("the link to the plan", func(*testing.T) {
		p.open("overview")
		p.press("cad")
		p.press("Plan capacity")
		p.fill("plan-seats", "3")
		p.fill("plan-price", "10.25")
		p.press("Simulate")
		p.waitForText(".verdict", "cad: ")
		p.waitForCell("Results by seat count", "3", "Cost change", "+10.25")
	})
	p.run("renewal", func(t *testing.T) { testRenewalPage(t, p, s) })
	p.run("roles", func(t *testing.T) { testReportRoles(t, p, s) })
}

func testUserPage(t *testing.T, p *page, s *testCluster) {
	p.open("denials")
	p.press(oddName)
	p.waitFor("the name as text", `document.querySelector('h1').textContent === `+quoteJS(oddName)+` && !document.querySelector('main b')`)
	p.do(chromedp.Reload())
	p.waitForText("[aria-label='Why was I denied?'] .head", "1 true denial, 3 attempts")
	p.waitForCell("Denials", "cad", "Reason", "no seats available")
	p.waitForCell("Ended leases", "cad", "Reason", "revoked by an operator")
	p.waitForCell("Usage by feature", "cad", "Checkouts", "1")
	p.press("Check now whether cad")
	p.waitForText(".verdict", "No: no seats available")
	p.waitForReports()
	p.checkLightAndDark("reports-user")
	if code, _, stderr := s.cli(t, "kill", "--user", "bob", "--feature", "cad", "--yes"); code != 0 {
		t.Fatal(stderr)
	}
	p.press("Check now whether cad")
	p.waitForText(".verdict", "Yes")
	if n := s.inUse(t, "cad"); n != 1 {
		t.Errorf("%d seats are in use after the check, want 1", n)
	}
	if err := s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: "paint", User: oddName, Host: "ws9", QueueMs: 600_000}); client.ReasonOf(err) != "queued" {
		t.Fatal(err)
	}
	p.waitForCell("Queue", "paint", "Position", "1")

	p.open("user")
	p.fill("search", "ann")
	p.press("Open the page of the user")
	p.waitForText("[aria-label='Current leases'] .head", "2 leases")
	p.waitForText(".empty", "No requests are waiting")
}

func testRenewalPage(t *testing.T, p *page, s *testCluster) {
	setPrice := func(price string) {
		p.script(`document.querySelector('[aria-label^="Annual price per seat of Unused"]').id = 'price'`)
		p.do(typeInto("price", price), chromedp.KeyEvent(kb.Enter))
	}
	p.open("renewal")
	p.fill("show", "features")
	// A few seconds of usage history are too little to show that a pool is unused.
	p.waitForCell("Pools", "Unused/#1", "Last use", "unknown")
	p.waitForCell("Pools", "units", "Peak", "10")
	p.waitForCell("Pools", "cad", "True denials", "1")
	p.waitForCell("Pools", "cam", "Recommended", "see units")
	setPrice("-1")
	p.waitForText("#said", "The price was not saved")
	setPrice("99")
	p.waitForCell("Pools", "Unused/#1", "Annual cost", "4,950")
	p.press("Remove the price of Unused")
	p.confirmDialog("remove")
	p.waitForText(".tile", "No pool has a price")
	setPrice("1200.50")
	p.waitForCell("Pools", "Unused/#1", "Annual cost", "60,025")
	p.waitForText("[aria-label='Annual cost'] .value", "60,025")
	_, exported, _ := s.cli(t, "usage", "renewal", "-o", "csv")
	header, _, _ := strings.Cut(exported, "\n")
	if csv := p.download(); !strings.Contains(csv, ",1200.5,60025,") || !strings.Contains(strings.ReplaceAll(csv, `"`, ""), header+"\r\n") {
		t.Errorf("the file lacks the price and the cost, or the columns %s: %s", header, csv)
	}
	p.checkLightAndDark("reports-renewal")
	p.press("Unused/#1")
	p.waitForCell("Seats by feature", "Unused/#1", "In use", "0 of 50")
	p.waitForReports()
	p.open("renewal?days=dates&from=2020-01-01&to=2020-03-31&show=columns")
	p.waitForCell("Pools", "cad", "Peak", "unknown")
	p.waitForCell("Pools", "cad", "Last use", "unknown")
}

func testReportRoles(t *testing.T, p *page, s *testCluster) {
	signIn := func(role string, flags ...string) {
		t.Helper()
		p.press("Sign out")
		p.signIn(s.newToken(t, append(flags, "--role", role)...), role)
	}
	signIn("viewer")
	p.open("renewal")
	p.waitForCell("Pools", "Unused/#1", "Price per seat", "1,200.50")
	p.waitForCount("input.price", "", 0)

	signIn("client", "--user", "ann")
	p.open("user")
	p.waitForText("h1", "ann")
	p.waitForText(".empty", "If a checkout failed anyway")
	p.fill("check-feature", "cam")
	p.press("Check")
	p.waitForText(".verdict", "Yes")
	p.script(`location.hash = 'renewal'`)
	p.waitForText("#said", "The client role cannot open Renewal")
	p.waitForReports()
}

// Two vendors license the feature hpc. The usage history starts with sample data and has no data for July.
func TestDashboardReportsPointOutMissingDataAndSampleData(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	coverage := &pb.Coverage{SampleUntil: "2020-02-01T00:00:00Z", NamesFrom: new("2020-12-01T00:00:00Z"),
		Gaps: []*pb.HistoryGap{{From: "2020-07-01T00:00:00Z", To: "2020-08-01T00:00:00Z", Reason: "missing"}}}
	chart := &pb.ConcurrencyResponse{Coverage: coverage}
	sums := &pb.UsageSumsResponse{Coverage: coverage}
	status := &pb.StatusResponse{Leader: "n1"}
	for vendor, hours := range map[string]float64{"acme": 30, "initech": 10} {
		status.Pools = append(status.Pools, &pb.PoolStatus{Tenant: "default", Vendor: vendor, Feature: "hpc", Version: "1.0", Total: 40})
		sums.Sums = append(sums.Sums, &pb.UsageSum{Tenant: "default", Vendor: vendor, Feature: "hpc", ChargedSeconds: hours * 3600, SeatSeconds: 1e9})
		for month := time.January; month <= time.December; month++ {
			chart.Points = append(chart.Points, &pb.ConcurrencyPoint{Tenant: "default", Vendor: vendor, Feature: "hpc", Peak: 10, Mean: hours, Capacity: proto.Int32(40),
				NoData: month == time.July, Start: time.Date(2020, month, 1, 0, 0, 0, 0, time.UTC).Format(time.RFC3339)})
		}
	}
	ui := serveDashboard(t, map[string]proto.Message{"/v1/status": status, "/v1/usage/concurrency": chart, "/v1/usage/sums": sums,
		"/v1/usage/heatmap": &pb.HeatmapResponse{Coverage: coverage},
		"/v1/usage/renewal": &pb.RenewalResponse{From: "2020-01-01T00:00:00Z", To: "2021-01-01T00:00:00Z", Coverage: coverage,
			Pools: []*pb.RenewalPool{{Tenant: "default", Vendor: "acme", Feature: "hpc", Seats: 40, Peak: 10, Recommended: proto.Int32(10)}},
			Costs: []*pb.RenewalCost{{Month: "2020-01", Key: "design", Cost: 10.25}, {Month: "2020-01", Unused: true, Cost: 5}, {Month: "2020-02", Key: "design", Cost: 20}}}})
	defer p.leave()
	p.setDisplay(1366, 768, false)
	p.do(chromedp.Navigate(ui + "#usage?days=dates&from=2020-01-01&to=2020-12-31"))
	const gap = "Incomplete: no data from 2020-07-01 00:00 to 2020-08-01 00:00."
	p.waitForCount(".coverage", gap, 3)
	p.waitForCount(".coverage", "Usage before 2020-02-01", 3)
	p.waitForCell("Usage by feature", "hpcacme", "Share of total", "75.0 %")
	p.waitForCell("Usage by feature", "hpcinitech", "Seat hours", "10.0")
	p.waitForCount(`.plot a[href*="vendor=initech"]`, "hpc", 1)
	p.waitForText(".axis", "Jan 2020")
	p.waitForText(".axis", "Oct")
	// The chart is 600 by 100 units, so 10 of 40 seats are at y = 75. The middle of July, which has no data, is at x = 322.
	p.waitFor("a line with a gap, scaled to the capacity", `((line, total) => line.isPointInStroke({ x: 100, y: 75 }) && total.getBBox().y === 0 &&
		![75, 100].some((y) => line.isPointInStroke({ x: 322, y })))(document.querySelector('.plot .line'), document.querySelector('.plot .total'))`)
	p.script(`HTMLAnchorElement.prototype.click = function () { window.named = this.download; }`)
	p.download()
	if name := eval[string](p, `window.named`); !strings.HasSuffix(name, "-sample-incomplete.csv") {
		t.Errorf("the file is named %s", name)
	}
	p.checkLightAndDark("gaps-usage")

	p.open("renewal")
	p.fill("show", "columns")
	p.waitForText(".coverage", gap)
	p.waitForText(".coverage", "users and hosts from 2020-12-01")
	p.waitForCell("Pools", "hpc", "Hours at capacity", "unknown")
	p.waitForCell("Cost by month and group", "design", "Total", "30.25")
	p.waitForCell("Cost by month and group", "Total", "Jan 2020", "15.25")
}

func TestPrintedRenewalReportKeepsItsAmountsLegible(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	report := &pb.RenewalResponse{From: "2020-01-15T00:00:00Z", To: "2021-01-15T00:00:00Z",
		Pools: []*pb.RenewalPool{{Tenant: "default", Vendor: "acme", Feature: "hpc", Seats: 90, Peak: 10, Price: new(11500.0)}}}
	for month := range 13 {
		name := time.Date(2020, time.Month(month+1), 1, 0, 0, 0, 0, time.UTC).Format("2006-01")
		report.Costs = append(report.Costs, &pb.RenewalCost{Month: name, Key: "design", Cost: 80000.25}, &pb.RenewalCost{Month: name, Unused: true, Cost: 6250})
	}
	ui := serveDashboard(t, map[string]proto.Message{"/v1/status": &pb.StatusResponse{Leader: "n1"}, "/v1/usage/renewal": report})
	defer p.leave()
	const a4WithoutMargins = 703
	p.setDisplay(a4WithoutMargins, 1000, false)
	p.do(chromedp.Navigate(ui + "#renewal"))
	p.waitForText("#costs", "86,250.25")
	p.print("renewal-amounts")

	p.emulate(emulation.SetEmulatedMediaParams{Media: "print"})
	if text := eval[string](p, `document.querySelector(".price-cell").innerText`); text != "11,500" {
		t.Errorf("the price is printed as %q", text)
	}
	edges := eval[[][2]float64](p, `[...document.querySelectorAll('#costs tbody tr:last-child td.num')].map((cell) => {
		const range = document.createRange();
		range.selectNodeContents(cell);
		return [range.getBoundingClientRect().left, range.getBoundingClientRect().right];
	})`)
	for i := 1; i < len(edges); i++ {
		if gap := edges[i][0] - edges[i-1][1]; gap < 7 {
			t.Errorf("total %d is only %.1f pixels from the one before it", i, gap)
		}
	}
	if len(edges) != 14 {
		t.Errorf("%d totals, want 14", len(edges))
	}
}

// The mock API records the requests for charts and never responds to a request for the renewal report, so the dashboard
// has to abort it. The API also has three pages of denials, which the CSV download must combine.
func TestDashboardRequestsTheSelectedTimeRangeAndAbortsObsoleteRequests(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	charts, started, aborted := make(chan url.Values, 16), make(chan url.Values, 16), make(chan url.Values, 16)
	api := http.NewServeMux()
	api.Handle("/", cannedAPI(t, map[string]proto.Message{"/v1/status": &pb.StatusResponse{Leader: "n1"},
		"/v1/usage/sums": &pb.UsageSumsResponse{}, "/v1/usage/heatmap": &pb.HeatmapResponse{}}))
	api.HandleFunc("/v1/usage/renewal", func(_ http.ResponseWriter, r *http.Request) {
		started <- r.URL.Query()
		<-r.Context().Done()
		aborted <- r.URL.Query()
	})
	api.HandleFunc("/v1/usage/concurrency", func(w http.ResponseWriter, r *http.Request) {
		charts <- r.URL.Query()
		fmt.Fprint(w, `{"points": []}`)
	})
	api.HandleFunc("/v1/denials", func(w http.ResponseWriter, r *http.Request) {
		n, _ := strconv.Atoi(r.FormValue("page_token"))
		answer := &pb.DenialsResponse{Denials: []*pb.Denial{{User: fmt.Sprintf("page-%d-%s", n, r.FormValue("oldest_first"))}}}
		if n < 2 {
			answer.NextPageToken = strconv.Itoa(n + 1)
		}
		data, _ := cli.APIJSON.Marshal(answer)
		_, _ = w.Write(data)
	})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", "Wed, 15 Apr 2026 10:07:00 GMT") // the page takes its clock from this header
		api.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	defer p.leave()
	expect := func(what string, requests chan url.Values, want ...string) {
		t.Helper()
		select {
		case got := <-requests:
			for i := 0; i < len(want); i += 2 {
				if got.Get(want[i]) != want[i+1] {
					t.Errorf("%s: %s is %q, want %q", what, want[i], got.Get(want[i]), want[i+1])
				}
			}
		case <-time.After(waitTimeout):
			t.Fatalf("%s did not happen", what)
		}
	}

	// Berlin is one hour ahead of UTC until 29 March 2026, and two hours after that.
	p.setTimeZone("Europe/Berlin")
	p.do(chromedp.Navigate(server.URL + console.Path + "#renewal"))
	expect("the last 12 months", started, "from", "2025-04-14T22:00:00Z", "to", "", "zone", "Europe/Berlin")
	p.waitForText(".empty", "Loading…")
	p.fill("days", "month")
	expect("an abort by a filter", aborted, "to", "")
	expect("the last month", started, "from", "2026-02-28T23:00:00Z", "to", "2026-03-31T22:00:00Z")
	p.fill("days", "quarter")
	expect("a second abort by a filter", aborted)
	expect("the last quarter", started, "from", "2025-12-31T23:00:00Z", "to", "2026-03-31T22:00:00Z")
	p.open("usage?days=90")
	expect("an abort by leaving", aborted, "from", "2025-12-31T23:00:00Z")
	expect("a chart of 90 days", charts, "unit", "day", "zone", "Europe/Berlin", "step_ms", "")
	p.fill("days", "1")
	expect("a chart of one day", charts, "from", "2026-04-14T10:00:00Z", "step_ms", "900000")

	p.open("denials")
	csv := p.download()
	first, last := strings.Index(csv, "page-0-true"), strings.Index(csv, "page-2-true")
	if strings.Count(csv, "\r\n") != 4 || first < 0 || last < first {
		t.Errorf("the file does not have all pages, oldest first: %s", csv)
	}
}

// The vendor omega appears only in an imported FlexNet debug log, and must still be offered in the vendor filter.
func TestDashboardShowsTheDataBehindEachLicenseRenewalRecommendation(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	row := func(feature, server string, low, high int32) *pb.RenewalPool {
		return &pb.RenewalPool{Tenant: "default", Vendor: "acme", Feature: feature, Server: server, Seats: 10, Peak: 6, ObservedDays: 365,
			Recommended: &low, RecommendedLow: &low, RecommendedHigh: &high, Price: new(100.0), AnnualCost: new(1000.0), AnnualSaving: new(100 * float64(10-high))}
	}
	waiting := row("cad", "27000@us", 6, 8)
	waiting.Waits = 40
	waiting.HoursWaited = 12.5
	waiting.RecommendedReserved = 4
	runaway := row("sim", "27000@eu", 90, 90)
	runaway.AnnualSaving = nil
	runaway.LowerBound = true
	runaway.Warnings = []string{"The user <b>ci</b> caused 297 of the 297 denials."}
	weekend := &pb.RenewalPool{Tenant: "default", Vendor: "omega", Feature: "post", Seats: 10, ObservedDays: 2, NoRecommendation: "Too few days."}
	runaway.Features = []string{"SIM_BASE", "SIM_HPC"}
	base := &pb.RenewalPool{Tenant: "default", Vendor: "acme", Feature: "SIM_BASE", PaidBy: "sim", Warnings: runaway.Warnings}
	hpc := &pb.RenewalPool{Tenant: "default", Vendor: "acme", Feature: "SIM_HPC", PaidBy: "sim", Warnings: []string{"Sessions may share seats."}}
	report := &pb.RenewalResponse{From: "2020-01-15T00:00:00Z", To: "2021-01-15T00:00:00Z", Coverage: &pb.Coverage{},
		Pools: []*pb.RenewalPool{row("cad", "27000@eu", 7, 7), waiting, weekend, runaway, base, hpc}}
	for month := range 13 {
		report.Costs = append(report.Costs, &pb.RenewalCost{Month: fmt.Sprintf("%d-%02d", 2020+month/12, 1+month%12), Key: "structural engineering", Cost: 1234567.89})
	}
	ui := serveDashboard(t, map[string]proto.Message{"/v1/status": &pb.StatusResponse{Leader: "n1"}, "/v1/usage/renewal": report})
	defer p.leave()
	p.setDisplay(1440, 900, false)
	p.do(chromedp.Navigate(ui + "#renewal"))
	p.waitForCell("Pools", "cad acme · 27000@eu", "Recommended", "7")
	p.waitForCell("Pools", "cad acme · 27000@us", "Recommended", "~6 4 reserved")
	p.waitForCell("Pools", "cad acme · 27000@us", "Waits", "40 (12.5 h)")
	p.waitForCell("Pools", "sim", "Recommended", "90 see the warning")
	p.waitForCell("Pools", "sim", "Warning", runaway.Warnings[0])
	p.waitForText(".notes", "Warning for SIM_HPC: Sessions may share seats.")
	p.waitForCount(".notes li", "caused", 0)
	p.waitForCount("[aria-label=Pools] tbody tr", "", 4)
	p.waitForCount("[aria-label=Pools] th", "Days of data", 0)
	p.waitFor("the whole table", `((table) => table.scrollWidth <= table.clientWidth)(document.querySelector('[aria-label=Pools]'))`)
	if csv := p.download(); !strings.Contains(strings.ReplaceAll(csv, `"`, ""), ",SIM_BASE,") {
		t.Errorf("the file lacks the rows of features: %s", csv)
	}
	p.checkLightAndDark("renewal-purchases")
	p.fill("show", "columns")
	p.waitForCell("Pools", "post", "Days of data", "2")
	p.waitForCell("Pools", "post", "Last use", "unknown")
	p.waitForCount("[aria-label=Pools] tbody tr", "", 4)
	p.fill("show", "features")
	p.waitForCell("Pools", "SIM_BASE", "Recommended", "see sim")
	p.waitForText("[aria-label='Annual saving'] .value", "500")
	p.waitForText("[aria-label='Annual saving']", "Excludes 1 pool without a price and 1 pool whose saving is unknown.")
	p.waitFor("the vendor of the log", `Boolean(document.querySelector('#vendor option[value=omega]'))`)
	p.waitFor("the whole column Total", `document.querySelector('#costs th:last-child').getBoundingClientRect().right <= innerWidth`)
	p.checkLightAndDark("renewal-evidence")
}
