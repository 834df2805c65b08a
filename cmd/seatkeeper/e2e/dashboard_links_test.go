//go:build linux

package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// ownerMark matches the names of the users and hosts of a mixedSite. Each names its tenant and vendor, and what it did.
var ownerMark = regexp.MustCompile(`\b((?:default|lab)-[a-z]+)-(?:held|denied|waits)[a-z]*\b`)

// startMixedSite starts a cluster with the feature solver of four vendors and two tenants. The vendors sigma and omega are known
// only from debug logs of two months ago, and sigma has two servers.
func startMixedSite(t *testing.T) *testCluster {
	s := startCluster(t, withNodes(1), withFeatures(unsharedFeature("solver", 1, longTTLProfile)))
	zeta := newKeyPair(t, "zeta")
	solver := unsharedEntry("solver", 1, "profile: "+formatProfile(longTTLProfile))
	s.applyLicenseFile(t, writeTempFile(t, "zeta.lic", signedBy(t, zeta, "zeta", solver)), "--trust", zeta.public)
	lab := fmt.Sprintf("seatkeeper-license/1\nlicense: lab\nvendor: %s\ntenant: lab\ncluster: any\nissued: 2026-01-01\n\n%s", s.Vendor.Name, solver)
	s.applyLicenseFile(t, s.signDocument(t, writeTempFile(t, "lab.txt", strings.Replace(lab, "serial: solver", "serial: lab", 1))))

	for _, owner := range [][2]string{{"default", s.Vendor.Name}, {"default", "zeta"}, {"lab", s.Vendor.Name}} {
		for i, want := range []string{"", "no_seats", "queued"} {
			name := fmt.Sprintf("%s-%s-%s", owner[0], owner[1], []string{"held", "denied", "waits"}[i])
			req := &pb.CheckoutRequest{Tenant: owner[0], Feature: "solver", User: name, Host: name, Accept: &pb.Accept{Vendors: []string{owner[1]}}}
			if want == "queued" {
				req.QueueMs = 900_000
			}
			if err := s.tryCheckout(t.Context(), req); string(client.ReasonOf(err)) != want {
				t.Fatalf("%s: %v", name, err)
			}
		}
	}

	for _, daemon := range [][2]string{{"sigma", "east"}, {"sigma", "west"}, {"omega", "east"}} {
		vendor, server := daemon[0], daemon[1]
		name := func(what string) string { return "default-" + vendor + "-" + what + server }
		log := strings.Replace(dailyLog(vendor, "solver", name("held"), time.Now().AddDate(0, 0, -60), 2), "17:00:00",
			fmt.Sprintf("10:00:00 (%s) DENIED: \"solver\" %s@%[2]s  (Licensed number of users already reached. (-4,342))\n17:00:00", vendor, name("denied")), 1)
		s.mustSucceed(t, "usage", "import", "--zone", "UTC", "--server", "27000@"+server, writeTempFile(t, "debug.log", log))
	}
	return s
}

// pageLink is a link to a feature or user, with the text and the table of its row, if it has one.
type pageLink struct{ Href, Table, Row string }

const findPageLinks = `[...document.querySelectorAll('main a')].filter((a) => /^#(feature|user)\?/.test(a.getAttribute('href')) && a.checkVisibility() && !a.closest('.left-out'))
	.map((a) => ({ Href: a.getAttribute('href').slice(1), Table: a.closest('.scroll')?.ariaLabel ?? '', Row: a.closest('tr, li, figcaption').innerText }))`

// wantRowOnPage checks that the current page shows the row of a link, and no other tenant's or vendor's rows.
func (p *page) wantRowOnPage(from string, link pageLink) {
	p.t.Helper()
	text := eval[string](p, `document.querySelector('main').innerText`)
	var owners []string
	for _, match := range ownerMark.FindAllStringSubmatch(text, -1) {
		owners = append(owners, match[1])
	}
	owners = slices.Compact(slices.Sorted(slices.Values(owners)))
	named := regexp.MustCompile(`\b(zeta|sigma|omega|lab)\b`).FindString(link.Row)
	if len(owners) != 1 || !strings.Contains(owners[0], named) {
		p.t.Errorf("in %s, the row %q leads to %s, which shows the users of %q", from, link.Row, link.Href, owners)
	}

	table := eval[string](p, fmt.Sprintf(`document.querySelector('main .scroll[aria-label=%q]')?.innerText ?? ''`, link.Table))
	if slices.Contains([]string{"Leases", "Queue", "Denials"}, link.Table) && !strings.Contains(table, ownerMark.FindString(link.Row)) {
		p.t.Errorf("in %s, the row %q leads to %s, whose table %s has only %q", from, link.Row, link.Href, link.Table, table)
	}
	if strings.HasPrefix(link.Href, "user") && !strings.Contains(eval[string](p, `[...document.querySelectorAll('main tbody')].map((e) => e.innerText).join()`), "solver") {
		p.t.Errorf("in %s, the row %q leads to %s, which is empty", from, link.Row, link.Href)
	}
}

func TestEveryLinkLeadsToAPageThatShowsItsRow(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startMixedSite(t)
	defer p.leave()
	s.mustSucceed(t, "price", "set", "solver", "100", "--vendor", "zeta")
	p.setDisplay(1366, 768, false)
	ui := p.openDashboard(s, s.Nodes[0], "")

	for _, from := range []string{"overview", "leases", "queue", "denials?days=90", "usage?days=90", "usage?days=90&rows=user", "renewal?cost=user", "licenses",
		"user?days=90", "user?name=default-sigma-deniedwest&days=90", "feature?name=solver&vendor=omega&days=90"} {
		p.run(from, func(t *testing.T) {
			p.reload(ui + "#" + from)
			links := eval[[]pageLink](p, findPageLinks)
			if len(links) == 0 {
				t.Fatalf("the page has no links:\n%s", p.visibleText())
			}
			slices.SortStableFunc(links, func(a, b pageLink) int { return strings.Compare(a.Href, b.Href) })
			for _, link := range links {
				p.visit(link.Href)
				p.wantRowOnPage(from, link)
			}
		})
	}

	p.run("a feature's page says that it leaves out other vendors", func(*testing.T) {
		p.reload(ui + "#feature?name=solver&vendor=zeta")
		p.waitForCount("[aria-label=Queue] tbody tr", "", 1)
		p.checkDesktopAndPhone("feature-of-one-vendor")
		p.press("Show all vendors")
		p.waitForCount("[aria-label=Queue] tbody tr", "", 2)
		p.waitForText("[aria-label=Queue] tbody tr", "solver · zeta")
	})
	p.run("the plan follows the page's vendor, and offers its servers", func(*testing.T) {
		p.reload(ui + "#renewal")
		p.waitFor("the row of one server", `[...document.querySelectorAll('tbody tr')].some((r) => /sigma.*west/.test(r.innerText) && (r.querySelector('a').click(), true))`)
		p.press("Plan capacity")
		p.waitForText("#plan-feature", "solver (sigma)")
		p.press("Simulate")
		p.waitForText(".notes", "Based on 3 requests")
		p.fill("plan-server", "")
		p.press("Simulate")
		p.waitForText(".notes", "Based on 6 requests")
		p.fill("plan-server", "27000@west")
		p.fill("vendor", "omega")
		p.press("Simulate")
		p.waitForText(".verdict", "solver (omega)")
	})
	p.run("a price that two servers share has one field", func(*testing.T) {
		p.reload(ui + "#renewal?vendor=sigma")
		p.waitForCount("input.price:not([hidden])", "", 1)
		p.script(`document.querySelector('input.price:not([hidden])').id = 'price'`)
		p.do(typeInto("price", "1000"), chromedp.KeyEvent(kb.Enter))
		p.waitForText("#said", "on 27000@east, 27000@west to 1,000")
		p.waitForText("td", "1,000\nsame as on 27000@east")
		p.checkDesktopAndPhone("renewal-shared-price")
	})
	p.run("the file of denials marks the true ones", func(t *testing.T) {
		p.reload(ui + "#denials?vendor=zeta")
		lines := strings.Fields(p.download())
		if !strings.HasSuffix(lines[0], `,"true_denial"`) || !strings.HasSuffix(lines[1], `,"true"`) {
			t.Errorf("the file has %q", lines)
		}
	})
	p.run("a period in the future does not run backward", func(*testing.T) {
		p.reload(ui + "#usage?days=dates&from=2099-01-01")
		p.waitForText(".head", "2099-01-01 to 2099-01-01")
	})
	p.run("a gap that an end user is not shown does not mark their file", func(t *testing.T) {
		p.reload(ui + "#denials?days=90")
		p.press("Sign out")
		p.signIn(s.newToken(t, "--role", "client", "--user", "default-omega-deniedeast"), "client")
		p.script(`HTMLAnchorElement.prototype.click = function () { window.fileName = this.download; }`)
		p.press("Download CSV")
		p.waitFor("the file's name", `window.fileName === 'denials.csv'`)
	})
}

func TestChangesOfASelectedTenantIncludeThoseOfAllTenants(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 1, longTTLProfile)))
	defer p.leave()
	thief := s.envWithToken(s.newToken(t, "--role", "admin", "--description", "stolen"))
	for _, args := range [][]string{{"license", "trust", newKeyPair(t, "zeta").public}, {"token", "create", "--role", "admin", "--description", "backdoor"},
		{"token", "create", "--role", "client", "--description", "plain"}, {"token", "create", "--role", "client", "--tenant", "lab", "--description", "elsewhere"}} {
		if code, _, stderr := run(t, thief, args...); code != 0 {
			t.Fatalf("%q: %s", args, stderr)
		}
	}
	p.setDisplay(1280, 800, false)
	ui := p.openDashboard(s, s.Nodes[0], "")

	p.run("the link to a token's changes", func(t *testing.T) {
		p.reload(ui + "?tenant=default#tokens")
		p.waitFor("the link", `[...document.querySelectorAll('[data-label="Created by"] a')].some((a) => a.text === 'stolen' && (a.click(), true))`)
		p.waitForCell("Changes", "key", "Tenant", "all")
		p.waitForCount("tbody tr", "", 3)
		wantWords(t, "the CSV file", p.download(), "backdoor", "zeta", "plain")
		p.waitForText("main", "Other tenants are left out")
		p.checkLightAndDark("changes-of-a-tenant")
		p.press("Show all tenants")
		p.waitForCount("tbody tr", "", 4)
	})
	p.run("a manager still sees only those of its tenant", func(t *testing.T) {
		manager := s.envWithToken(s.newToken(t, "--role", "manager", "--tenant", "default"))
		p.script(`window.listed = ''; fetch('../v1/changes?tenant=default&include_unscoped=true', { headers: { Authorization: 'Bearer ' + %q } })
			.then((r) => r.text()).then((text) => { listed = text; })`, manager["SEATKEEPER_TOKEN"])
		p.waitFor("only the tenant's changes", `listed.includes('plain') && !listed.includes('backdoor')`)
	})
	p.run("an older page starts at its top, and the details have room", func(t *testing.T) {
		for i := range 100 {
			if _, err := s.conn.Client.Access().TokenCreate(t.Context(), &pb.TokenCreateRequest{Role: "viewer", Description: fmt.Sprint("wall ", i)}); err != nil {
				t.Fatal(err)
			}
		}
		p.reload(ui + "#changes")
		p.waitForText("tbody tr", "wall 99")
		p.script(`document.querySelector('.pager').scrollIntoView()`)
		p.press("Older")
		p.waitForText("tbody tr", "wall 20")
		p.waitFor("the first row", `document.querySelector('tbody tr').getBoundingClientRect().top >= 0`)
		p.waitFor("a wide column", `document.querySelector('[data-label=Details]').offsetWidth > innerWidth / 3`)
		p.script(`history.back()`)
		p.waitForText("tbody tr", "wall 99")
	})
	p.run("an import adds Mirrors to the menu", func(t *testing.T) {
		p.reload(ui + "#leases")
		s.mustSucceed(t, "usage", "import", "--zone", "UTC", writeTempFile(t, "debug.log", dailyLog("sigma", "draw", "kim", time.Now().AddDate(0, 0, -3), 1)))
		p.script(`const real = performance.now.bind(performance); performance.now = () => 10 * real()`)
		p.waitForText("#nav a:not([hidden])", "Mirrors")
	})
}
