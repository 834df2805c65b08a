//go:build linux

package e2e

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/console"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestDashboardAtARealisticSite(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startRealisticSite(t)
	defer p.leave()
	p.setDisplay(1440, 900, false)
	p.setTimeZone(s.zone.String())
	p.do(chromedp.Navigate(s.url(s.follower(t)) + console.Path))
	p.signIn(s.managerToken, "manager")

	p.run("the first screen shows what needs attention", func(*testing.T) { testFirstScreen(p) })
	p.run("every pool has its own label and the figures of the API", func(t *testing.T) { testPoolsAgreeWithTheAPI(t, p, s) })
	p.run("every license entry has its own label and the figures of the API", func(t *testing.T) { testEntriesAgreeWithTheAPI(t, p, s) })
	p.run("the leases and the renewal report have the figures of the API", func(t *testing.T) { testListsAgreeWithTheAPI(t, p, s) })
	p.run("no name is cut", func(*testing.T) { testNoNameIsCut(p) })
	p.run("no column is mostly dashes", func(*testing.T) { testNoColumnIsMostlyDashes(p) })
	p.run("unknown denials are not shown as none", func(*testing.T) { testUnknownDenialsAreALowerBound(p) })
	p.run("the renewal report begins with the largest decisions", func(t *testing.T) { testRenewalOrder(t, p) })
	p.run("a check agrees with a real checkout", func(t *testing.T) { testChecksAgreeWithCheckouts(t, p, s) })
	p.run("a manager's pages are accessible", func(*testing.T) {
		p.waitForMenu("Overview, Leases, Queue, Denials, Usage, Renewal, Licenses, Users, Policy, Mirrors, Access tokens, Changes, Cluster")
		p.checkPages("manager", "overview", "leases", "queue", "denials", "usage", "renewal", "licenses", "user", "policy", "mirrors", "tokens", "changes", "cluster", "feature?name=cad")
	})
	p.run("a manager looks after users, waiting requests and borrowed seats", func(t *testing.T) { testManagerAtARealisticSite(t, p, s) })
	p.run("a denied user learns what to do", func(*testing.T) {
		p.switchUser(s.userTokens["bob"], "client")
		p.waitForMenu("My page, Overview, Leases, Queue, Denials")
		p.checkPages("client", "overview", "leases", "queue", "denials", "feature?name=cad", "user")
		p.press("Check now whether cad premium")
		p.waitForText("#next", "Your license administrator can tell you")
		p.waitForText("#next code", "SEATKEEPER_WAIT=30m PROGRAM")
		p.waitForText("#next code + code", "seatkeeper run cad --variant premium --project pump --wait 30m -- PROGRAM")
		p.checkLightAndDark("site-client-denied")
	})
	p.run("an end user reads no terms for administrators", func(*testing.T) { testEndUsersWords(p) })
}

func (p *page) switchUser(token, role string) {
	p.t.Helper()
	p.script(`history.replaceState(null, '', location.pathname)`)
	p.press("Sign out")
	p.signIn(token, role)
}

// visit opens a URL fragment, and waits for the page's data.
func (p *page) visit(fragment string) {
	p.t.Helper()
	p.await(fmt.Sprintf(`new Promise((done) => {
		if (location.hash === '#' + %[1]q) done('');
		addEventListener('hashchange', () => done(''), { once: true });
		location.hash = %[1]q;
	})`, fragment))
	p.waitForReports()
}

func (p *page) checkPages(role string, fragments ...string) {
	p.t.Helper()
	for _, fragment := range fragments {
		p.visit(fragment)
		section, _, _ := strings.Cut(fragment, "?")
		p.checkLightAndDark("site-" + role + "-" + section)
	}
}

// waitOnFirstScreen waits until an element that matches the selector and contains the text is visible without scrolling.
func (p *page) waitOnFirstScreen(selector, text string) {
	p.t.Helper()
	p.waitFor(text+" on the first screen", fmt.Sprintf(`[...document.querySelectorAll(%q)].some((e) => e.checkVisibility() &&
		e.innerText.includes(%q) && e.getBoundingClientRect().bottom + scrollY <= innerHeight)`, selector, text))
}

// cells returns the given columns of each row of a table, joined by " | ". The name of the first column is "".
func (p *page) cells(table string, columns ...string) []string {
	p.t.Helper()
	return eval[[]string](p, fmt.Sprintf(`[...document.querySelectorAll('.scroll[aria-label=%q] tbody tr')].map((row) =>
		%s.split(',').map((name) => row.querySelector('[data-label="' + name + '"]').querySelector(name ? 'span > *' : 'span').textContent).join(' | '))`,
		table, quoteJS(strings.Join(columns, ","))))
}

func testFirstScreen(p *page) {
	p.waitOnFirstScreen(".findings p", "seats of mesh 8.0")
	p.waitFor("a short link and a sentence", `((li) => li.querySelector('a').text === 'mesh 8.0' && /^A .*\.$/.test(li.querySelector('p').innerText))(document.querySelector('.findings li'))`)
	p.waitForCount(".findings li", "nstall", 1)
	p.waitFor("the same number of days in the alarm and in the table",
		`document.querySelector('td.ends').innerText.includes(/expires within \d+ days/.exec(document.querySelector('.findings p').innerText)[0])`)
	p.waitOnFirstScreen(".demand p", "quinn, priya for solver; nadia for mesh")
	p.waitOnFirstScreen(".demand p", "true denials in the last 24 hours")
	p.waitOnFirstScreen("#full summary", "cad 2026.0 · premium")
	p.waitOnFirstScreen("tbody tr", "solver")
	p.waitOnFirstScreen("tbody tr", "mesh")
	p.waitFor("no hidden column", `[...document.querySelectorAll('.scroll')].every((e) => e.scrollWidth <= e.clientWidth)`)
	p.press("No free seat")
	text := eval[string](p, `document.querySelector('main').innerText`)
	p.press("No free seat")
	for _, unwanted := range []string{"seatkeeper ", "docs/", "tenant"} {
		if strings.Contains(text, unwanted) {
			p.t.Errorf("the overview says %q:\n%s", unwanted, text)
		}
	}
	p.fill("vendor", "delta")
	p.waitForCount("tbody tr", "render", 1)
	p.fill("vendor", "")
	p.fill("filter", "premium")
	p.waitForCount("tbody tr", "", 1)
	p.fill("filter", "")
	p.waitForCount("tbody tr", "render", 2)
}

// labelAtTheSite returns the label that a pool or license entry of the realistic site must have.
func labelAtTheSite(feature, version, edition, vendor string) string {
	parts := []string{version, edition}
	if feature == "render" { // two vendors license it
		parts = append(parts, vendor)
	}
	return feature + " " + strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), " · ")
}

func lastValidDay(t *testing.T, expiry string) string {
	t.Helper()
	if expiry == "" {
		return "never"
	}
	end, err := time.Parse(time.RFC3339, expiry)
	if err != nil {
		t.Fatal(err)
	}
	return end.Add(-time.Second).UTC().Format(time.DateOnly)
}

// compareRows compares the rows of a table in any order.
func compareRows(t *testing.T, got, want []string) {
	t.Helper()
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the table has\n%s\nbut the API has\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// checkRows is like compareRows, but also requires that each row starts with a label of its own.
func checkRows(t *testing.T, got, want []string) {
	t.Helper()
	compareRows(t, got, want)
	labels := map[string]bool{}
	for _, row := range got {
		label, _, _ := strings.Cut(row, " | ")
		if labels[label] {
			t.Errorf("two rows have the label %q", label)
		}
		labels[label] = true
	}
}

func testPoolsAgreeWithTheAPI(t *testing.T, p *page, s *realisticSite) {
	var all, ofCAD []string
	for _, pool := range s.status(t).Pools {
		used, free := fmt.Sprintf("%d of %d", pool.InUse, pool.Total), fmt.Sprint(pool.GetFree())
		if pool.Uncounted {
			used = fmt.Sprintf("%d, uncounted", pool.InUse)
		}
		if pool.Uncounted || pool.Total == 0 {
			free = "–"
		}
		version := cmp.Or(pool.Version, pool.External.GetHighestVersion())
		row := strings.Join([]string{labelAtTheSite(pool.Feature, version, pool.Terms.GetVariant(), pool.Vendor), used, free, lastValidDay(t, pool.Expiry)}, " | ")
		all = append(all, row)
		if pool.Feature == "cad" {
			ofCAD = append(ofCAD, row)
		}
	}
	p.visit("overview")
	checkRows(t, p.cells("Seats by feature", "", "In use", "Free", "Expires"), all)
	p.visit("feature?name=cad")
	checkRows(t, p.cells("Seats by feature", "", "In use", "Free", "Expires"), ofCAD)
}

func testEntriesAgreeWithTheAPI(t *testing.T, p *page, s *realisticSite) {
	installed, err := s.conn.Cluster.LicenseList(t.Context(), &pb.LicenseListRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for _, l := range installed.Licenses {
		for _, e := range l.Features {
			seats := "uncounted"
			if e.Count > 0 {
				seats = fmt.Sprint(e.Count)
			} else if e.Tokens != nil {
				seats = "license tokens"
			}
			want = append(want, strings.Join([]string{labelAtTheSite(e.Feature, e.Version, e.Lineage.GetVariant(), l.Vendor), seats, lastValidDay(t, e.Expiry)}, " | "))
		}
	}
	p.visit("licenses")
	checkRows(t, p.cells("License entries", "", "Seats", "Expires"), want)
}

func testListsAgreeWithTheAPI(t *testing.T, p *page, s *realisticSite) {
	var leases, pools []string
	for _, l := range s.leases(t, "") {
		label := labelAtTheSite(l.Feature, cmp.Or(l.Version, l.RequestedVersion), l.Variant, l.Vendor)
		leases = append(leases, fmt.Sprintf("%s | %s | %d", label, l.User, l.Count))
	}
	p.visit("leases")
	compareRows(t, p.cells("Leases", "", "User", "Seats"), leases)

	for _, pool := range s.status(t).Pools {
		if pool.Draw == nil && pool.Total > 0 && !pool.Uncounted && pool.External == nil {
			label := strings.TrimSuffix(labelAtTheSite(pool.Feature, pool.Version, pool.Terms.GetVariant(), pool.Vendor), " · "+pool.Vendor)
			pools = append(pools, fmt.Sprintf("%s · %s | %d | %s", label, pool.Vendor, pool.Total, lastValidDay(t, pool.Expiry)))
		}
	}
	p.visit("renewal")
	shown := p.cells("Pools", "", "Seats", "Expires")
	for _, row := range pools {
		if !slices.Contains(shown, row) {
			t.Errorf("the renewal report lacks the row %q:\n%s", row, strings.Join(shown, "\n"))
		}
	}
}

func testChecksAgreeWithCheckouts(t *testing.T, p *page, s *realisticSite) {
	for _, d := range realisticDenials {
		p.visit("user?name=" + d.user)
		p.press("Check now")
		p.waitForText(".verdict", ": ")
		refusal := s.tryCheckout(t.Context(), d.checkoutRequest())
		if refusal == nil || client.ReasonOf(refusal) != d.reason {
			t.Fatalf("%s: the checkout returns %v", d.kind, refusal)
		}
		if verdict := eval[string](p, `document.querySelector('.verdict').textContent`); !strings.HasPrefix(verdict, "No: ") {
			t.Errorf("%s: the checkout is denied (%v), but the page says %q", d.kind, refusal, verdict)
		}
	}
	p.visit("user?name=bob")
	p.press("Check now")
	p.waitForText("#next tbody tr", "ws-ann")
	p.waitForCount("#next tbody tr", "", 1)
	p.fill("check-edition", "standard")
	p.script(`document.getElementById('check-edition').form.requestSubmit()`)
	p.waitForText(".verdict", "Yes: a checkout of 1 seat of cad standard would be granted")
}

func testManagerAtARealisticSite(t *testing.T, p *page, s *realisticSite) {
	s.newToken(t, "--role", "client", "--user", "zoe", "--all-tenants")
	s.newToken(t, "--role", "client", "--user", "otto", "--tenant", "other")
	p.visit("user")
	p.waitForCount(`[aria-label=Colleagues] tbody tr`, "", len(realisticUsers))
	p.waitForText(".empty", "1 user has a valid access token without a tenant")

	p.visit("queue")
	p.press("Cancel the request of nadia")
	p.confirmDialog("cancel")
	eventually(t, "only the request for mesh to end", func() error {
		if mesh, solver := s.pool(t, "mesh").Queued, s.pool(t, "solver").Queued; mesh != 0 || solver != 2 {
			return fmt.Errorf("%d requests wait for mesh, and %d for solver", mesh, solver)
		}
		return nil
	})

	p.visit("leases?search=ines")
	p.press("Revoke cad from ines")
	p.script(`document.getElementById('early').click()`)
	p.checkAccessibility("site-manager-borrowed")
	p.confirmDialog("kill")
	p.waitForText("#said", "The seat is free")
	if slices.ContainsFunc(s.leases(t, "cad"), func(l *pb.LeaseEntry) bool { return l.User == "ines" }) {
		t.Error("the borrowed seat is still in use")
	}
}

func TestDashboardShowsWhatNeedsAttentionAmongTwoThousandFeatures(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	status := &pb.StatusResponse{Leader: "n1", Calendar: "2026-12-01T12:00:00Z"}
	alarm := func(kind, subject, severity, text string) {
		status.ActiveAlarms = append(status.ActiveAlarms, &pb.Alarm{Kind: kind, Subject: "default/" + subject, Severity: severity, Tenant: "default", Summary: text})
	}
	for i := range 2000 {
		pool := &pb.PoolStatus{Tenant: "default", Vendor: "acme", Feature: fmt.Sprintf("f%04d", i), Version: "1.0", Total: 5, Free: proto.Int32(5)}
		status.Pools = append(status.Pools, pool)
		switch {
		case i < 30:
			alarm("grace", pool.Feature, "critical", "feature "+pool.Feature+" is in its grace days")
		case i > 1997:
			pool.InUse, pool.Free, pool.Queued = 5, proto.Int32(0), 1
		}
	}
	for i := range 20 {
		last := fmt.Sprintf("2026-12-%02d", 30-i)
		alarm("licence_ends", fmt.Sprintf("vendor%02d/%s/30d", i, last), "warning", "a license expires on "+last)
		status.ActiveAlarms[len(status.ActiveAlarms)-1].LastDay = last
	}
	defer p.leave()
	p.setDisplay(1440, 900, false)
	p.do(chromedp.Navigate(serveDashboard(t, map[string]proto.Message{"/v1/status": status})))
	p.waitOnFirstScreen(".findings p", "expires on 2026-12-11")
	p.waitOnFirstScreen(".findings p", "f0000 is in its grace days")
	p.waitOnFirstScreen("tbody tr", "f1998")
	p.waitOnFirstScreen("tbody tr", "f1999")
}

func TestOverviewDoesNotShowAFailedListAsEmpty(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	api := cannedAPI(t, map[string]proto.Message{"/v1/status": &pb.StatusResponse{Leader: "n1"}})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/queue" || r.URL.Path == "/v1/denials" {
			w.Header().Set("X-Seatkeeper-Status", "503")
			return
		}
		api.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	defer p.leave()
	p.do(chromedp.Navigate(server.URL + console.Path))
	p.waitForCount(".demand li:not([hidden])", "could not be loaded", 2)
}
