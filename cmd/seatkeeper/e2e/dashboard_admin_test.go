//go:build linux

package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// sections are the URL fragments of the dashboard's sections.
var sections = []string{"overview", "leases", "queue", "denials", "usage", "renewal", "user", "licenses", "mirrors", "policy", "cluster", "tokens"}

// The test performs common administrative tasks in the dashboard, which is served by a follower of a real cluster.
func TestDashboardPerformsAdministrativeTasks(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withFeatures(sampleFeature("cad", 10, longTTLProfile), sampleFeature("mesh", 1, longTTLProfile)))
	defer p.leave()
	for _, user := range []string{"jürgen", "jürgen", "jürgen", "ann", "=1+1"} {
		s.checkout(t, "cad", user, "ws1")
	}
	s.checkout(t, "mesh", "jürgen", "ws2")
	for user, feature := range map[string]string{"ann": "mesh", "bob": "mesh", "kim": "paint"} {
		if s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: feature, User: user, Host: "ws3"}) == nil {
			t.Fatalf("%s got %s", user, feature)
		}
	}
	eventually(t, "a booking", func() error {
		_, err := pb.NewQueueClient(s.conn.Client).BookingCreate(t.Context(), &pb.BookingCreateRequest{Id: "ci/nightly#7", Feature: "cad", ForMs: 3_600_000})
		return err
	})
	p.setDisplay(1366, 768, false)
	p.openDashboard(s, s.follower(t), "")

	p.run("license", func(t *testing.T) { testConsoleLicense(t, p, s) })
	p.run("policy", func(*testing.T) { testConsolePolicy(p) })
	p.run("every section", func(*testing.T) {
		for _, section := range sections {
			p.open(section)
			p.waitForCount(".empty.error", "", 0)
			p.checkLightAndDark(section)
		}
	})
	p.run("an alarm is silenced", func(*testing.T) { testConsoleSilenceAlarm(p) })
	p.run("denials", func(t *testing.T) { testConsoleDenials(t, p) })
	p.run("all seats of a user", func(*testing.T) { testConsoleRevokeAllOfUser(p) })
	p.run("usage", func(t *testing.T) { testConsoleUsage(t, p) })
	p.run("a booking is canceled", func(*testing.T) {
		p.open("queue")
		p.press("Cancel booking ci/nightly#7")
		p.confirmDialog("cancel")
		p.waitForText(".empty", "No bookings")
	})
	p.run("a queued booking is canceled", func(t *testing.T) {
		s.mustSucceed(t, "checkout", "mesh", "--user", "kim")
		ended := make(chan string, 1)
		go func() {
			_, _, stderr := s.cli(t, "booking", "create", "job-8", "mesh", "--for", "1h", "--wait", "5m")
			ended <- stderr
		}()
		p.press("Cancel booking job-8")
		p.waitForText("#cancel", "loses its place")
		p.confirmDialog("cancel")
		p.waitForText(".empty", "The queue is empty")
		if said := <-ended; !strings.Contains(said, "cancelled") {
			t.Errorf("booking create printed: %s", said)
		}
	})
	p.run("another tenant", func(t *testing.T) {
		p.dropFile(s.cadLicense(t, "lab", "lab", "expiry: never"))
		p.waitForText("#apply", "lab")
		p.confirmDialog("apply")
		p.open("policy")
		p.fill("tenants", "lab")
		p.waitForText(".head", "tenant lab")
		p.waitForText(".empty", "No rules are defined")
	})
	p.run("tokens", func(*testing.T) { testConsoleTokens(p) })
}

// cadLicense returns a signed license for ten more seats of the feature "cad".
func (s *testCluster) cadLicense(t *testing.T, id, tenant, dates string) string {
	t.Helper()
	key, err := os.ReadFile(s.Vendor.SignerFile)
	if err != nil {
		t.Fatal(err)
	}
	file, err := license.Sign(fmt.Appendf(nil, "seatkeeper-license/1\nlicense: %s\nvendor: %s\ntenant: %s\ncluster: any\nissued: %s\n\n"+
		"feature: cad\nversion: 1.0\ncount: 10\nserial: %[1]s\nprofile: %[5]s\n%s\n", id, s.Vendor.Name, tenant, time.Now().UTC().Format(time.DateOnly), formatProfile(longTTLProfile), dates), string(key))
	if err != nil {
		t.Fatal(err)
	}
	return string(file)
}

func (p *page) dropFile(text string) {
	p.t.Helper()
	p.open("licenses")
	p.script(`const dataTransfer = new DataTransfer(); dataTransfer.items.add(new File([%s], 'new.lic'));
		document.querySelector('.drop').dispatchEvent(new DragEvent('drop', { dataTransfer, bubbles: true }))`, quoteJS(text))
}

func testConsoleLicense(t *testing.T, p *page, s *testCluster) {
	last := time.Now().UTC().AddDate(0, 0, 4)
	file := s.cadLicense(t, "short", "default", "expiry: "+last.Format(time.DateOnly))
	p.dropFile(strings.Replace(file, "count: 10", "count: 99", 1))
	p.waitForText(".drop .error", "new.lic cannot be applied")
	for _, answer := range []func(){func() { p.checkAccessibility("dialog-licence"); p.press("Cancel") }, func() { p.confirmDialog("apply") }} {
		p.dropFile(file)
		p.waitForText(`#apply[open] [data-label="Without the file"]`, "10 seats") // previewing a license file must not change the seat count
		p.waitForText(`#apply[open] [data-label="With the file"]`, "20 seats, version 1.0, 10 until "+last.Format(time.DateOnly))
		answer()
	}
	p.waitForText(".head", "1 entry to renew")
	p.dropFile(file)
	p.waitForText("body", "is already installed, so nothing changed")
	p.dropFile(s.cadLicense(t, "short", "default", "expiry: never\nvariant: pro"))
	p.waitForText("#apply button", "Replace license")
	p.waitForText("#apply .warning", "reduces cad from 20 to 10 seats")
	p.checkAccessibility("dialog-licence-warnings")
	p.press("Cancel")
	p.open("overview")
	p.waitForText(".findings", "10 of 20 seats of cad 1.0")

	p.dropFile(s.cadLicense(t, "renewal", "default", "expiry: never\nstart: "+last.AddDate(0, 0, 1).Format(time.DateOnly)))
	p.waitForText("#apply", "Starts later")
	p.confirmDialog("apply")
	p.open("overview")
	p.waitForCount(".findings li", "cad", 0)
}

func testConsolePolicy(p *page) {
	const text = "groups:\n  - {name: design, members: [ann, jürgen]}\nmax:\n  - {feature: cad, group: design, seats: 5}\n"
	p.open("policy")
	p.press("Edit")
	p.waitForText("#policy-check", "The policy is valid")
	p.fill("policy-text", strings.Replace(text, "seats", "seets", 1))
	p.waitForText(".checked", `did you mean "seats"?`)
	p.waitForText(".checked button", "line 4")
	p.waitForCount("button:disabled", "Apply", 1)
	p.fill("policy-text", "RESERVE 2 cad USER ann")
	p.waitForText(".checked", "--from-options")
	p.fill("policy-text", text)
	p.waitForText("#policy-check", "The policy is valid")
	p.checkAccessibility("policy-editor")
	p.await(`import('/ui/api.js').then((api) => api.post('/v1/policy', { policy: { rules: [{ kind: 'exclude', who_type: 'user', who: 'eve' }] } })).then(String)`)
	p.press("Apply")
	p.waitForText("#apply", "Someone else changed the policy")
	p.waitForText("#apply [data-level=bad]", "user eve")
	p.waitForText("#apply [data-level=ok]", "ann is in group design")
	p.checkAccessibility("dialog-policy")
	p.confirmDialog("apply")
	p.waitForText("tbody tr", "group design")
}

func testConsoleSilenceAlarm(p *page) {
	p.open("overview")
	p.press("Silence… mesh 1.0: The pool has no free seat")
	p.fill("note", "<b>ordered</b>")
	p.confirmDialog("aside")
	p.do(chromedp.Reload())
	p.press("1 silenced")
	p.waitForText("#put-aside", "<b>ordered</b>")
	p.checkAccessibility("put-aside")
	p.press("Unsilence")
	p.waitForText(".card > .findings", "The pool has no free seat")
}

func testConsoleDenials(t *testing.T, p *page) {
	p.open("overview")
	p.waitForText(".demand p", "3 true denials")
	p.press("Denied")
	p.waitForText(".head", "3 true denials, 3 attempts, 3 users")
	p.press("Show only no seats available")
	p.waitForText(".head", "2 true denials, 2 attempts")
	p.fill("search", "BOB")
	p.waitForCount("tbody tr", "", 1)
	if csv := p.download(); strings.Count(csv, "\r\n") != 2 || !strings.Contains(csv, `"bob","ws3"`) {
		t.Errorf("the file: %s", csv)
	}
}

func testConsoleRevokeAllOfUser(p *page) {
	p.open("leases")
	p.waitForText(".head", "6 leases, 4 seats, 3 users")
	p.fill("search", "jurgen\tcad")
	p.waitForText(".head", "3 leases, 1 seat")
	if csv := p.download(); strings.Count(csv, "jürgen") != 3 {
		p.t.Errorf("the file: %s", csv)
	}
	p.waitForCount("td", "shared by 3", 3)
	p.press("Revoke cad from jürgen")
	p.press("Revoke all leases of jürgen")
	p.waitForText("#kill-all", "4 leases, 2 seats freed immediately")
	p.checkAccessibility("dialog-all-seats")
	p.confirmDialog("kill-all")
	p.waitForText("#said", "Revoked from jürgen")
	p.fill("search", "")
	p.waitForText(".head", "2 leases, 2 seats")
	p.screenshot("taken-back")
}

func testConsoleUsage(t *testing.T, p *page) {
	p.open("usage")
	p.fill("rows", "group-all")
	p.waitForText("td.first", "design")
	p.fill("rows", "user")
	p.waitForCount("td.first", "jürgen", 2)
	if csv := p.download(); !strings.HasPrefix(csv, `"user","feature","tenant","seat_hours"`) || !strings.Contains(csv, `"'=1+1","cad"`) {
		t.Errorf("the file: %s", csv)
	}
	p.fill("plan-feature", "mesh")
	p.fill("plan-seats", "1..4")
	p.press("Simulate")
	p.waitForText(".verdict", "denials below 1 %; 1 licensed")
	p.screenshot("usage-by-user")
	p.open("usage?days=dates&from=2020-01-01&to=2020-03-31")
	p.waitForText(".head", "2020-01-01 to 2020-03-31")
	p.waitForText(".empty", "No results for this period")
}

func testConsoleTokens(p *page) {
	create := func(description, role string) (secret string) {
		p.press("New token")
		p.fill("description", description)
		p.fill("role", role)
		p.checkAccessibility("dialog-token")
		p.confirmDialog("create")
		defer p.press("Done")
		return eval[string](p, `document.getElementById('secret').value`)
	}
	p.open("tokens")
	// The cluster creates an access token, but the response is lost. The dashboard's retry must not create a second token.
	p.script(`const send = fetch; window.fetch = (url, init) => init.method === 'POST' && url.endsWith('/v1/tokens')
		? (window.fetch = send, send(url, init).then(() => { throw new Error('lost'); })) : send(url, init)`)
	create("by mistake", "admin")
	p.press("Revoke token by mistake")
	p.confirmDialog("revoke")
	p.waitForCount("tbody tr", "by mistake", 0)

	p.press("New token")
	p.fill("description", "every site")
	p.fill("role", "vendor")
	p.waitFor("a required vendor", `document.getElementById('token-vendor').validity.valueMissing`)
	p.fill("role", "client")
	p.script(`document.getElementById('token-all-tenants').click()`)
	p.confirmDialog("create")
	p.press("Done")
	p.waitForCell("Access tokens", "every site", "Tenant", "any")

	secret := create("build farm", "client")
	p.waitForCell("Access tokens", "build farm", "Tenant", "lab") // the selected tenant
	p.press("Sign out")
	p.signIn(secret, "client")
	p.waitForMenu("Overview")
	p.waitForText("#said", "The client role cannot open Access tokens")
}
