//go:build linux

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// signedBy returns a license with the given entries, whose ID is the vendor's name.
func signedBy(t *testing.T, keys keyPair, vendor, entries string) string {
	t.Helper()
	file, err := license.Sign(fmt.Appendf(nil, "seatkeeper-license/1\nlicense: %s\nvendor: %[1]s\ntenant: default\ncluster: any\nissued: 2026-01-01\n\n%s", vendor, entries),
		string(readAll(t, keys.signerFile)))
	if err != nil {
		t.Fatal(err)
	}
	return string(file)
}

func TestDashboardIsExactAtASiteWithTwoTenantsAndTwoVendors(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 1, longTTLProfile), sampleFeature("solver", 3, longTTLProfile)))
	defer p.leave()
	s.applyLicenseFile(t, writeTempFile(t, "lab.lic", s.cadLicense(t, "lab", "lab", "expiry: never")))
	s.checkout(t, "cad", "joanna", "ws1")
	s.checkout(t, "solver", "ann", "ws1")
	for _, denied := range []*pb.CheckoutRequest{{User: "ann", Host: "ws2"}, {User: "ann", Host: "ws3"}, {User: "joanna", Host: "ws4"}, {User: "erik", Host: "annex-1"}} {
		if denied.Feature = "cad"; s.tryCheckout(t.Context(), denied) == nil {
			t.Fatalf("%s got a seat", denied.User)
		}
	}
	if code, _, _ := run(t, s.adminEnv(), "checkout", "cad", "--count", "11", "--tenant", "lab", "--user", "ann"); code == 0 {
		t.Fatal("ann got more seats than lab has")
	}
	p.setDisplay(1366, 768, false)
	ui := p.openDashboard(s, s.Nodes[0], "")

	p.run("a refused license is previewed once its key is trusted", func(t *testing.T) {
		keys := newKeyPair(t, "zeta")
		p.dropFile(signedBy(t, keys, "zeta", unsharedEntry("solver", 7)))
		p.waitForText(".drop .error", "does not trust")
		p.press("Trust a key")
		p.fill("key-text", keys.public)
		p.confirmDialog("trust")
		p.waitForText("#apply", "zeta")
		p.waitForCount(".drop .error", "does not trust", 0)
		p.confirmDialog("apply")
	})
	p.run("a link to a user's denials or leases is exact", func(*testing.T) {
		p.visit("denials")
		p.waitForText(".head", "5 attempts, 4 users")
		p.press("Show only ann (default)")
		p.waitForText(".head", "2 true denials, 2 attempts, 1 user")
		for link, total := range map[string]string{"All denials": "2 true denials, 2 attempts, 1 user", "All leases": "1 lease, 1 seat, 1 user"} {
			p.visit("user?name=ann")
			p.press(link)
			p.waitForCount("h1", "ann", 0)
			p.waitForText(".head", total)
		}
	})
	p.run("a link to a feature's denials keeps the tenant", func(*testing.T) {
		p.visit("denials")
		p.press("Show only cad (lab)")
		p.waitForText(".head", "1 true denial, 1 attempt,")
	})
	p.run("a link to a plan keeps the vendor", func(*testing.T) {
		for vendor, result := range map[string]string{"zeta": "No requests for", s.Vendor.Name: "; 3 licensed"} {
			p.visit("feature?name=solver&vendor=" + vendor)
			p.press("Plan capacity")
			p.press("Simulate")
			p.waitForText("[aria-label='Capacity planning']", result)
		}
	})
	p.run("an error replaces the total of the previous period", func(*testing.T) {
		p.visit("usage")
		p.waitForText(".head", "seat hours")
		p.open("usage?days=dates&from=2020-03-01&to=2020-02-01")
		p.waitForText("section[aria-label=Usage] .error", "Could not load")
		p.waitFor("a heading without figures", `document.querySelector('section[aria-label=Usage] .head').innerText.trim() === 'Usage'`)
	})
	p.run("excluded days that end before they start are an error", func(*testing.T) {
		p.open("renewal?exclude-from=2026-01-20&exclude-to=2026-01-10")
		p.waitForText(".error", "the excluded days end before they start")
	})
	p.run("Mirrors names the role that an import needs", func(*testing.T) {
		p.visit("mirrors")
		p.waitForText(".empty", "role operator or admin must run: seatkeeper usage import")
	})
	p.run("a feature that only a debug log has", func(t *testing.T) { testFeatureOfADebugLog(t, p, s) })
	p.run("colleagues", func(t *testing.T) { testColleagueFlows(t, p, s) })
	p.run("the policy editor", func(t *testing.T) { testPolicyEditorKeepsEdits(t, p, s) })
	p.run("a new token warns of an unknown tenant", func(*testing.T) {
		p.visit("tokens")
		p.press("New token")
		p.fill("token-tenant", "lba")
		p.waitForText("#create .warning", "no tenant “lba”")
		p.fill("token-tenant", "lab")
		p.waitForCount("#create .warning", "no tenant", 0)
		p.press("Cancel")
	})
	p.run("another tenant keeps the period and the grouping", func(*testing.T) {
		p.visit("usage?rows=user&days=7")
		p.fill("tenants", "lab")
		p.waitFor("the same report", `location.search + location.hash === '?tenant=lab#usage?rows=user&days=7'`)
	})
	p.run("a link to another tenant's policy opens that one", func(*testing.T) {
		p.do(chromedp.Navigate(ui + "#policy?tenant=lab"))
		p.waitForText("#source", "tenant lab")
	})
	p.run("sign-in stays open, and leads to the user's own tenant", func(t *testing.T) {
		p.press("Sign out")
		p.waitForText("#door[open]", "Sign in")
		p.do(chromedp.KeyEvent(kb.Escape), chromedp.KeyEvent(kb.Escape))
		p.fill("token", s.newToken(t, "--role", "manager", "--tenant", "default"))
		p.press("Sign in")
		p.press("Open the dashboard of your tenant, default")
		p.waitForText("#source", "signed in as manager")
	})
}

func testFeatureOfADebugLog(t *testing.T, p *page, s *testCluster) {
	s.mustSucceed(t, "usage", "import", "--zone", "UTC", writeTempFile(t, "debug.log", dailyLog("sigma", "draw", "kim", time.Now().AddDate(0, 0, -20), 5)))
	p.run("is in the menus", func(*testing.T) {
		p.visit("denials")
		p.fill("feature", "draw")
		p.visit("usage")
		p.fill("feature", "draw")
		p.fill("plan-feature", "default/draw")
		p.press("Simulate")
		p.waitForText(".notes", "Based on 5 requests")
	})
	p.run("makes a download incomplete", func(*testing.T) {
		p.visit("usage")
		p.script(`HTMLAnchorElement.prototype.click = function () { window.fileName = this.download; delete HTMLAnchorElement.prototype.click; }`)
		p.press("Download CSV")
		p.waitFor("the file's name", `window.fileName?.endsWith('-incomplete.csv')`)
	})
	p.run("is named as missing from the totals", func(t *testing.T) {
		s.mustSucceed(t, "price", "set", "draw", "100", "--vendor", "sigma")
		p.visit("renewal")
		p.waitForText("section[aria-label='Annual cost']", "1 pool whose seat count is unknown")
		s.mustSucceed(t, "price", "set", "cad", "5000")
		p.reopen("renewal")
		p.waitForText("section[aria-label='Annual cost']", "5,000")
		p.waitForText("section[aria-label='Annual cost']", "1 pool whose seat count is unknown")
	})
}

func testColleagueFlows(t *testing.T, p *page, s *testCluster) {
	s.newToken(t, "--role", "client", "--user", "ann")
	s.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", "groups: [{name: design, members: [ann]}]\n"))
	p.run("a second token is announced, and Back keeps its connection string", func(*testing.T) {
		p.visit("queue")
		p.visit("user")
		p.press("Add colleague")
		p.fill("colleague", "Ann")
		p.waitForText("#add .warning", "Ann already has access")
		p.fill("colleague", "ann")
		p.confirmDialog("add")
		p.script(`history.back()`)
		p.waitForText("nav a[aria-current]", "Queue")
		p.press("Done")
	})
	p.run("the link to the policy loses no step of a removal", func(t *testing.T) {
		p.visit("user")
		p.press("Remove colleague ann")
		p.waitFor("a warning that is bolder than the facts", `((weight) => weight('#remove p') > weight('#remove dd'))((s) => Number(getComputedStyle(document.querySelector(s)).fontWeight))`)
		p.confirmDialog("remove")
		p.waitForText("#kill-all", "solver")
		p.confirmDialog("kill-all")
		p.press("Open the policy")
		p.waitForText("tbody tr", "design")
		s.waitInUse(t, "solver", 0)
	})
}

func testPolicyEditorKeepsEdits(t *testing.T, p *page, s *testCluster) {
	p.visit("policy")
	p.press("Edit")
	p.fill("policy-text", "groups: []\ntenant: lab\n")
	p.waitForText(".checked li", `names tenant "lab"`)
	p.waitForText(".checked button", "line 2")

	p.fill("policy-text", "exclude: [{feature: cad, user: eve}]")
	p.press("Discard")
	p.press("Keep editing")

	// The confirmation fails to load once. Then it is outdated by another change, and loads again.
	p.waitForText("#policy-check", "The policy is valid")
	p.script(`const send = fetch; window.fetch = (url, init) => url.endsWith('/v1/policy/check') ? (window.fetch = send, Promise.reject(new Error('lost'))) : send(url, init)`)
	p.press("Apply")
	p.waitForText("#apply .error", "unreachable")
	p.waitForCount("#apply [type=submit]:disabled", "", 1)
	p.press("Try again")
	p.waitForText("#apply", "user eve")
	s.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", "exclude: [{feature: cad, user: mallory}]"))
	p.press("Apply")
	p.waitForText("#apply", "user mallory")
	p.confirmDialog("apply")
	if policy := s.mustSucceed(t, "policy", "show"); !strings.Contains(policy, "eve") {
		t.Errorf("the policy is\n%s", policy)
	}
}

func TestDashboardOrdersAndWordsItsFindingsTruthfully(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	responses := officeResponses()
	status := responses["/v1/status"].(*pb.StatusResponse)
	status.ActiveAlarms = []*pb.Alarm{
		{Kind: "licence_ends", Severity: "warning", Tenant: "default", Subject: "a", Summary: "a license expires"},
		{Kind: "over_count", Severity: "critical", Tenant: "default", Subject: "b", Summary: "too many seats are in use"},
	}
	denials := &pb.DenialsResponse{NextPageToken: "older"}
	for range 50 {
		denials.Denials = append(denials.Denials, &pb.Denial{Tenant: "default", Feature: "cad", User: "ann", Reason: "no_seats", Time: "2026-01-01T10:00:00Z", Served: "2026-01-01T10:05:00Z"})
	}
	responses["/v1/denials"] = denials
	responses["/v1/usage"] = &pb.UsageResponse{}
	responses["/v1/usage/renewal"] = &pb.RenewalResponse{From: "2025-01-01T00:00:00Z", To: "2026-01-01T00:00:00Z",
		Pools: []*pb.RenewalPool{{Tenant: "default", Feature: "cad", Seats: 1, Peak: 1, ObservedDays: 300, LastUse: "2025-12-01T00:00:00Z"}}}
	p.do(chromedp.Navigate(serveDashboard(t, responses)))
	defer p.leave()

	p.run("a critical alarm precedes a warning", func(*testing.T) { p.waitForText("[aria-label=Alarms] > .findings li:first-child", "Critical") })
	p.run("no pool is unused", func(*testing.T) {
		p.visit("renewal")
		p.waitForText("[aria-label='Unused pools']", "No pool went unused")
	})
	p.run("a request that was granted needs no advice", func(*testing.T) {
		p.visit("user?name=ann")
		p.waitForText("[data-label='What to do']", "granted later")
	})
	p.run("an older page starts at its top", func(*testing.T) {
		p.setDisplay(360, 700, false)
		p.visit("denials")
		p.script(`document.querySelector('.pager').scrollIntoView()`)
		p.press("Older")
		p.waitFor("the first row", `document.querySelector('tbody tr').getBoundingClientRect().top >= 0`)
	})
}
