//go:build linux

package e2e

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// waitForMenu waits until the menu offers exactly the given sections.
func (p *page) waitForMenu(titles string) {
	p.t.Helper()
	p.waitFor("the menu "+titles, `[...document.querySelectorAll('#nav a:not([hidden])')].map((a) => a.text).join(', ') === "`+titles+`"`)
}

func TestManagerDoesTheWeeklyTasksInTheDashboard(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withFeatures(sampleFeature("mesh", 2, longTTLProfile)))
	defer p.leave()
	last := time.Now().UTC().AddDate(0, 0, 10)
	s.mustSucceed(t, "license", "apply", writeTempFile(t, "old.lic", s.cadLicense(t, "old", "default", "expiry: "+last.Format(time.DateOnly))))
	s.checkout(t, "cad", "bob", "ws2")
	manager := s.newToken(t, "--role", "manager", "--tenant", "default")
	p.setDisplay(1366, 768, false)
	p.do(chromedp.Navigate(s.url(s.follower(t)) + "/ui/"))
	p.signIn(manager, "manager")

	p.run("see what expires soon, and install the renewal", func(t *testing.T) {
		p.waitForText(".findings", "10 of 10 seats of cad 1.0")
		p.open("licenses")
		p.waitForCount("button", "Trust", 0)
		if got, want := p.downloadWith("Download license request"), s.mustSucceed(t, "license", "request"); got != want {
			t.Errorf("the dashboard saves\n%s\nbut the command prints\n%s", got, want)
		}
		p.dropFile(s.cadLicense(t, "renewal", "default", "expiry: never\nstart: "+last.AddDate(0, 0, 1).Format(time.DateOnly)))
		p.waitForText("#apply", "Starts later")
		p.confirmDialog("apply")
		p.open("overview")
		p.waitForText(".tile .value", "No alarms")
	})
	p.run("free a seat", func(t *testing.T) {
		p.open("leases")
		p.press("Revoke cad")
		p.confirmKill()
		s.waitInUse(t, "cad", 0)
	})
	p.run("reserve seats for a team", func(t *testing.T) {
		p.open("policy")
		p.press("Edit")
		p.waitForText("#policy-check", "The policy is valid")
		p.fill("policy-text", "groups: [{name: design, members: [kim]}]\nreserve: [{feature: cad, group: design, seats: 3}]\n")
		p.waitForText(".checked", "design")
		p.press("Apply")
		p.waitForText("#apply", "kim is in group design")
		p.confirmDialog("apply")
		if reserved := s.pool(t, "cad").Reserved; reserved != 3 {
			t.Errorf("%d seats are reserved, want 3", reserved)
		}
	})
	p.run("enter a price and export the report", func(t *testing.T) { testManagerEntersPrices(t, p, s) })
	p.run("add and remove a colleague", func(t *testing.T) { testManagerAddsAndRemovesAColleague(t, p, s, manager) })
}

func testManagerEntersPrices(t *testing.T, p *page, s *testCluster) {
	s.mustSucceed(t, "price", "set", "cad", "8000", "--from", "2020-01-01")
	enter := func(text string) {
		p.script(`document.querySelector('[aria-label^="Annual price per seat of cad"]').id = 'price'`)
		p.do(typeInto("price", text), chromedp.KeyEvent(kb.Enter))
	}
	p.open("renewal")
	p.waitForText(".tile", "80,000")
	for _, ambiguous := range []string{"1299,50", "4.200"} {
		enter(ambiguous)
		p.waitForText("#said", `invalid price "`+ambiguous+`"`)
	}
	enter(kb.Delete)
	p.waitFor("the stored price to return", `document.getElementById('price').value === '8000'`)
	enter("9900")
	p.waitForText(".tile", "99,000")
	if prices := s.mustSucceed(t, "price", "list", "-o", "json"); !strings.Contains(prices, "8000") {
		t.Errorf("the earlier price is lost:\n%s", prices)
	}
	p.checkLightAndDark("manager-renewal")
	if csv := p.download(); !strings.Contains(csv, "9900") {
		t.Errorf("the report lacks the price:\n%s", csv)
	}
	p.press("Remove the price of cad")
	p.waitForText("#remove", "closed months")
	p.confirmDialog("remove")
	p.waitForText(".tile", "No pool has a price")
	if prices := s.mustSucceed(t, "price", "list", "--all", "-o", "json"); !strings.Contains(prices, "8000") {
		t.Errorf("the removal has erased the earlier price:\n%s", prices)
	}
}

func testManagerAddsAndRemovesAColleague(t *testing.T, p *page, s *testCluster, manager string) {
	s.newToken(t, "--role", "client", "--user", "ann", "--all-tenants") // it has no tenant, so only an admin can revoke it
	p.open("tokens")
	p.press("New token")
	if roles := eval[string](p, `[...document.getElementById('role').options].map((o) => o.value).join(' ')`); roles != "viewer client scheduler" {
		t.Errorf("the form offers the roles %s", roles)
	}
	p.press("Cancel")
	p.open("user")
	p.press("Add colleague")
	p.fill("colleague", "ann")
	p.confirmDialog("add")
	connectionString := eval[string](p, `document.getElementById('secret').value`)
	p.screenshot("manager-string")
	p.press("Done")
	p.waitForText("tbody tr", "ann")
	p.checkLightAndDark("manager-colleagues")

	home := t.TempDir()
	workstation := map[string]string{"HOME": home, "XDG_CONFIG_HOME": home}
	if code, _, stderr := run(t, workstation, "connect", connectionString); code != 0 {
		t.Fatal(stderr)
	}
	start(t, []string{"HOME=" + home, "XDG_CONFIG_HOME=" + home, "PATH=" + os.Getenv("PATH")}, "run", "mesh", "--", "sleep", "600")
	s.waitInUse(t, "mesh", 1)

	p.script(`history.replaceState(null, '', location.pathname)`)
	p.press("Sign out")
	p.signIn(connectionString, "client")
	p.waitForMenu("My page, Overview, Leases, Queue, Denials")
	p.waitForText("h2", "Why was I denied?")
	p.waitForText("tbody tr", "mesh")
	p.checkLightAndDark("client-own-page")
	p.press("mesh")
	p.waitFor("only the cards that a client can read", `[...document.querySelectorAll('.card')].filter((e) => e.checkVisibility()).map((e) => e.ariaLabel).join(', ') === 'Seats, Current leases, Queue, Recent denials'`)
	p.checkLightAndDark("client-feature")

	p.press("Sign out")
	p.signIn(manager, "manager")
	if err := s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: "mesh", Count: new(int32(2)), QueueMs: 600_000, User: "ann", Host: "farm"}); client.ReasonOf(err) != "queued" {
		t.Fatal(err)
	}
	p.open("user")
	p.press("Remove colleague ann")
	p.confirmDialog("remove")
	p.waitForText("#kill-all", "ann still has 1 access token that only an admin can revoke")
	p.screenshot("manager-removal")
	p.confirmDialog("kill-all")
	p.waitForText("#said", "1 waiting request canceled")
	s.waitInUse(t, "mesh", 0)
	if code, _, stderr := run(t, workstation, "run", "mesh", "--", "true"); code != 77 {
		t.Errorf("a removed colleague's program: exit code %d, %s", code, stderr)
	}
}

func TestManagerAddsAndRemovesAColleagueOnTheCommandLine(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 2, longTTLProfile)))
	manager := s.envWithToken(s.newToken(t, "--role", "manager", "--tenant", "default"))
	expect := func(env map[string]string, want int, command, words string) string {
		t.Helper()
		code, stdout, stderr := run(t, env, strings.Fields(command)...)
		if code != want || !strings.Contains(stdout+stderr, words) {
			t.Errorf("%s: exit code %d, want %d and %q in:\n%s%s", command, code, want, words, stdout, stderr)
		}
		return strings.TrimSpace(stdout)
	}
	ann := map[string]string{"SEATKEEPER_ADDR": expect(manager, 0, "connection-string --new-token --user ann", "skc_")}
	expect(ann, 0, "checkout cad", "")
	expect(manager, 0, "token list --user ann", "ann")
	expect(manager, 2, "token revoke ann", "--user NAME")
	expect(manager, 0, "token revoke --user ann", "ann still holds 1 lease")
	expect(ann, 77, "checkout cad", "revoked")
	expect(manager, 1, "token revoke --user ann", "has no access token")

	admin := s.adminEnv()
	admin["SEATKEEPER_TENANT"] = "miller"
	expect(admin, 0, "token create --role admin", "with role admin for tenant miller")
}
