//go:build linux

package e2e

import (
	"bufio"
	"cmp"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

// startProvider runs a real OpenID provider that accepts the test cluster's dashboards as redirect URLs, and returns its issuer
// URL. The provider has no groups, so a user's first name serves as the group and the last name as the tenant.
func startProvider(t *testing.T, s *testCluster, otherPages ...string) string {
	t.Helper()
	binary := buildOnce(t, "provider", func(path string) { goBuild(t, "../../../tools/provider", "-o", path, ".") })
	cmd := exec.CommandContext(t.Context(), binary, writeTempFile(t, "users.json", `{
		"1": {"ID": "1", "Username": "zoë", "Password": "pw", "FirstName": "cad-team", "LastName": "default"},
		"2": {"ID": "2", "Username": "eve", "Password": "pw", "FirstName": "guests", "LastName": "default"}}`))
	for _, n := range s.Nodes {
		cmd.Args = append(cmd.Args, s.url(n)+"/ui/")
	}
	cmd.Args = append(cmd.Args, otherPages...)
	out, err := cmd.StdoutPipe()
	if err = cmp.Or(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	issuer, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(issuer)
}

// turnOnSignIn configures single sign-on (SSO) with an OpenID provider and restarts the nodes, as an operator would.
func turnOnSignIn(t *testing.T, s *testCluster, issuer string, clients ...string) {
	t.Helper()
	for _, n := range s.Nodes {
		n.Kill()
		editNodeConfig(t, n, func(c *config.Config) {
			c.ACL.Required = true
			c.OIDC.Issuer, c.OIDC.ClientID, c.OIDC.ClientSecret = issuer, "seatkeeper", "secret"
			c.OIDC.RolesClaim, c.OIDC.TenantClaim, c.OIDC.Operators = "given_name", "family_name", []string{"cad-team"}
			c.OIDC.Clients = clients
		})
		startNode(t, n)
	}
	s.waitForVoters(t)
}

const signedOut = `document.getElementById('door')?.open && !localStorage.getItem('seatkeeper-token')`

// signInWithProvider signs in as a user of the provider from startProvider.
func (p *page) signInWithProvider(user string) {
	p.t.Helper()
	p.waitFor("the dialog", signedOut)
	p.do(chromedp.Click(chromedp.ID("provider")))
	p.waitFor("the provider's form", `document.getElementById('password')`)
	p.do(typeInto("username", user), typeInto("password", "pw"), chromedp.Click(chromedp.CSS("button")))
}

func TestDashboardTellsAnEngineerWithoutATokenWhenASeatIsFree(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withFeatures(sampleFeature("cad", 1, longTTLProfile)))
	defer p.leave()
	turnOnSignIn(t, s, startProvider(t, s), "guests")
	s.expect(t, 0, "checkout cad --user zoltan")
	s.expect(t, cli.ExitNoSeat, "checkout cad --user eve")

	p.do(chromedp.Navigate(s.url(s.follower(t)) + "/ui/"))
	p.signInWithProvider("eve")
	p.waitForText("#source", "signed in as client, eve")
	p.waitForText("tbody tr", "no seats available")
	p.script(`window.told = [];
		window.Notification = class extends EventTarget {
			static requestPermission() { this.permission = 'granted'; }
			constructor(text) { super(); told.push(text); }
		};
		const send = fetch;
		window.checks = 0;
		window.fetch = (url, init) => send(url, init).finally(() => { checks += url.endsWith('/v1/preview'); })`)
	p.press("Check now")
	p.waitForText("#next", "Who has the seats?")
	p.press("Tell me when a seat is free")
	p.waitFor("a repeated check", `checks >= 3`)
	p.waitFor("no news yet", `document.title.startsWith('Waiting for cad') && !told.length && !document.body.textContent.includes('zoltan')`)

	s.mustSucceed(t, "kill", "--user", "zoltan", "--yes")
	p.waitFor("the news", `document.title.startsWith('cad was free at') && told.length === 1 && told[0].startsWith('cad was free at')`)
	p.waitForText(".verdict", "Yes")
	p.open("overview")
	p.waitFor("the usual title", `!document.title.includes('cad')`)

	p.run("the wait lasts while the tab is open", func(t *testing.T) {
		s.expect(t, 0, "checkout cad --user zoltan")
		p.press("My page")
		p.press("Check now")
		p.press("Tell me when a seat is free")
		p.open("leases")
		p.do(chromedp.Reload())
		p.waitFor("the wait after a reload", `document.title.startsWith('Waiting for cad')`)
		p.open("overview")
		s.mustSucceed(t, "kill", "--user", "zoltan", "--yes")
		p.waitFor("the news on another page", `document.title.startsWith('cad was free at')`)
		p.waitForText("#said", "cad was free at")
	})

	p.run("My page shows the wait, and cancels it", func(t *testing.T) {
		s.expect(t, 0, "checkout cad --user zoltan")
		p.press("My page")
		p.press("Check now")
		p.press("Tell me when a seat is free")
		p.open("leases")
		p.press("My page")
		p.waitForText("main", "This tab is waiting for cad")
		p.press("Cancel the wait")
		p.waitFor("the end of the wait", `!document.title.includes('Waiting') && !document.querySelector('main').innerText.includes('is waiting for')`)
		p.do(chromedp.Reload())
		p.waitForText("tbody tr", "no seats available")
		if title := eval[string](p, `document.title`); strings.Contains(title, "Waiting") {
			t.Errorf("after a reload, the title is %q", title)
		}
	})

	p.run("the button that starts a wait also cancels it", func(t *testing.T) {
		p.press("Check now")
		p.press("Tell me when a seat is free")
		p.waitForText("#next button", "Cancel the wait")
		p.script(`document.querySelector('#next button').click()`)
		if text := eval[string](p, `document.title + document.querySelector('main').innerText`); strings.Contains(text, "Waiting for") || strings.Contains(text, "Keep this tab open") {
			t.Errorf("after the cancellation, the page shows:\n%s", text)
		}
		p.press("Tell me when a seat is free")
		s.mustSucceed(t, "kill", "--user", "zoltan", "--yes")
		p.waitForText(".verdict", "Yes")
	})
}

func TestDashboardSingleSignOnWorksOnEveryNode(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openFullBrowser(t)
	s := startCluster(t, withLogs(), withFeatures(sampleFeature("cad", 3, longTTLProfile)))
	defer p.leave()
	issuer := startProvider(t, s)
	s.mustCheckoutAs(t, "cad", "ann")
	turnOnSignIn(t, s, issuer)
	as := func(token string, args ...string) (int, string) {
		code, out, stderr := run(t, s.envWithToken(token), args...)
		return code, out + stderr
	}

	p.do(chromedp.Navigate(s.url(s.Nodes[0]) + "/ui/?code=planted&state=guessed"))
	p.waitForText("#door .error", "was not started in this tab")
	p.signInWithProvider("eve")
	p.waitForText("#door .error", "eve has no role in this cluster")
	p.screenshot("door-provider")

	var page string
	for _, n := range s.Nodes { // the two followers forward requests to the leader
		page = s.url(n) + "/ui/#leases?search=ann"
		p.do(chromedp.Navigate(page))
		p.signInWithProvider("zoë")
		p.waitForText("tbody tr", "ann")
		p.waitForText("body", "zoë")
		p.waitFor("the page that was asked for", `!location.search.includes('code') && location.hash.includes('search=ann')`)
	}
	token := eval[string](p, `localStorage.getItem('seatkeeper-token')`)
	for _, forbidden := range [][]string{{"token", "list"}, {"leases", "--tenant", "acme"}} {
		if code, out := as(token, forbidden...); code != 77 {
			t.Errorf("%v as an operator of one tenant: %d, %s", forbidden, code, out)
		}
	}
	if code, out := as(token, "policy", "apply", writeTempFile(t, "policy.yaml", "exclude:\n  - user: eve\n")); code != 0 {
		t.Fatal(out)
	}
	for _, n := range s.Nodes {
		eventually(t, "the user's name in the audit log", func() error {
			text, err := os.ReadFile(auditFile(n))
			if !regexp.MustCompile(`"by":"oidc:1\(zoë\)"(?s:.*)"apply_policy"[^{]*"by":"token:\w+\(zoë\)"`).Match(text) {
				return cmp.Or(err, errors.New("it is missing"))
			}
			return nil
		})
	}

	second := secondTab(p)
	second.do(chromedp.Navigate(page))
	second.waitForText("tbody tr", "ann")
	second.do(chromedp.Click(chromedp.ID("leave")))
	second.waitFor("the dialog", signedOut)
	p.waitFor("the first tab to show nothing", `!document.body.innerText.includes('ann-host')`)
	eventually(t, "the token to be revoked", func() error {
		if _, out := as(token, "leases"); !strings.Contains(out, "revoked") {
			return errors.New(out)
		}
		return nil
	})
}

func secondTab(first *page) *page {
	ctx, cancel := chromedp.NewContext(first.ctx)
	first.t.Cleanup(cancel)
	if err := chromedp.Do(ctx); err != nil {
		first.t.Fatal(err)
	}
	return &page{t: first.t, ctx: ctx}
}

// The cluster requires access tokens. If a user enters an invalid or expired token, the sign-in dialog says what to do.
func TestDashboardSignInExplainsRejectedTokens(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withFeatures(sampleFeature("cad", 3, longTTLProfile)))
	defer p.leave()
	at := s.follower(t)
	short, viewer := briefToken(t, s.envFor(nil), "--role", "viewer"), s.newToken(t, "--role", "viewer")
	eventually(t, "the token to expire", func() error {
		if code, _, stderr := run(t, s.envWithToken(short), "leases"); code == 0 || !strings.Contains(stderr, "expired") {
			return errors.New(stderr)
		}
		return nil
	})
	p.setDisplay(1360, 900, false)
	p.do(chromedp.Navigate(s.url(at)+"/ui/"), chromedp.WaitVisible(chromedp.ID("door")))
	p.screenshot("door-light")
	enter := func(text string) {
		t.Helper()
		p.do(typeInto("token", text), chromedp.Click(chromedp.CSS("#door button.main")))
	}
	for _, c := range []struct{ text, want, do string }{
		{"letmein", "is not a valid access token", "Paste the complete connection string"},
		{short, "has expired", "ask an administrator for a new one"},
	} {
		enter(c.text)
		p.waitForText("#door .error", c.want)
		p.waitForText("#door .error", c.do)
		if shown := p.visibleText(); strings.Contains(shown, c.text) {
			t.Errorf("the page shows what was typed: %s", shown)
		}
	}
	p.setDisplay(1360, 900, true)
	p.screenshot("door-refused-dark")
	p.setDisplay(1360, 900, false)
	enter(viewer)
	p.waitForText("#link", "Live")
}

// The cluster requires access tokens. The test checks which roles can view and revoke leases, and that no data stays on
// the screen after a token is revoked or the user signs out.
func TestDashboardShowsOnlyWhatEachRoleAllows(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withFeatures(sampleFeature("cad", 10, longTTLProfile)))
	defer p.leave()
	s.checkout(t, "cad", "ann", "ws1")
	s.checkout(t, "cad", "bob", "ws2")
	viewer, operator, client := s.newToken(t, "--role", "viewer"), s.newToken(t, "--role", "operator"), s.clientToken
	viewerID := strings.Split(viewer, "_")[1]
	signIn := func(token string) {
		t.Helper()
		p.waitFor("the sign-in dialog", `document.getElementById('door').open && document.activeElement.id === 'token'`)
		p.do(typeInto("token", token), chromedp.KeyEvent(kb.Enter))
	}
	signOut := func() {
		t.Helper()
		p.do(chromedp.Click(chromedp.ID("leave")))
		p.waitFor("the sign-in dialog", `document.getElementById('door').open && !localStorage.getItem('seatkeeper-token')`)
	}

	p.do(chromedp.Navigate(s.url(s.Nodes[0]) + "/ui/#leases?search=ann"))
	p.waitFor("the sign-in dialog", `document.getElementById('door').open`)
	p.screenshot("door")
	p.checkAccessibleNames("the sign-in dialog", 3)
	signIn("skt_wrong")
	p.waitForText("#door", "The access token was rejected")
	p.screenshot("door-wrong")
	if eval[bool](p, `document.body.innerText.includes('cad')`) {
		t.Error("the page shows data before sign-in")
	}

	signIn(viewer)
	p.waitForText("tbody tr", "ann")
	p.waitForText("#source", "signed in as viewer")
	p.waitForText(".card .empty", "requires the role operator or manager. You are signed in as viewer")
	p.waitFor("the revoke buttons to be hidden", `![...document.querySelectorAll('button.kill')].some((e) => e.checkVisibility())`)
	if n := eval[int](p, `document.querySelectorAll('tbody tr').length`); n != 1 {
		t.Errorf("%d rows: the search in the URL was lost during sign-in", n)
	}
	p.screenshot("viewer")

	// Revoking the access token clears the page.
	s.mustSucceed(t, "token", "revoke", viewerID)
	p.waitFor("the sign-in dialog", `document.getElementById('door').open`)
	p.waitForText("#door", "The access token was rejected")
	p.waitFor("the page to be cleared", `!document.getElementById('main').checkVisibility() && !document.body.innerText.includes('ws1') && !document.getElementById('source').innerText`)

	signIn(client)
	p.waitForText("#said", "The client role cannot open Leases")
	signOut()
	signIn(operator)
	p.waitForText("tbody tr", "ann")
	p.do(chromedp.Click(chromedp.CSS(`tbody tr button.kill`)), chromedp.WaitVisible(chromedp.ID("kill")))
	p.confirmKill()
	p.waitForText(".empty", "No results")
	p.waitForText("#said", "Revoked cad from ann")
	signOut()
	if eval[bool](p, `document.body.innerText.includes('bob')`) {
		t.Error("the page still shows leases after sign-out")
	}
}

func TestDashboardOffersAVendorOnlyTotals(t *testing.T) {
	p := openBrowser(t)
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 10, longTTLProfile)))
	defer p.leave()
	s.checkout(t, "cad", "annika", "ws1")
	p.do(chromedp.Navigate(s.url(s.Nodes[0]) + "/ui/#usage"))
	p.signIn(s.newToken(t, "--role", "vendor", "--all-vendors"), "vendor")

	for _, fragment := range []string{"usage", "feature?name=cad"} {
		p.visit(fragment)
		p.waitForText("#main", "Peak concurrent use")
		text := p.visibleText()
		for _, word := range []string{"annika", "User", "Project", "Top users", "only totals"} {
			if strings.Contains(text, word) {
				t.Errorf("%s shows %q to a vendor:\n%s", fragment, word, text)
			}
		}
	}
}
