//go:build linux

package e2e

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// interceptOnce replaces the next change to a path with a script. The script can call send to make the request.
func (p *page) interceptOnce(path, script string) {
	p.script(`const real = fetch;
		window.fetch = async (url, init) => {
			if (init.method === 'GET' || !url.split('?')[0].endsWith(%q) || init.body?.includes('dry_run')) return real(url, init);
			window.fetch = real;
			const send = () => real(url, init);
			%s
		}`, path, script)
}

// confirmTwice confirms the open dialog, loses the response after the cluster has made the change, and confirms again.
func (p *page) confirmTwice(id, path string) {
	p.t.Helper()
	p.stopFollowing()
	p.interceptOnce(path, `await send(); throw new Error('lost')`)
	p.waitFor("the button", `((b) => b && !b.disabled && (b.click(), true))(document.querySelector('dialog[open] [type=submit]'))`)
	p.waitForText("#"+id+" .error", "unreachable")
	p.confirmDialog(id)
}

func TestRepeatingAChangeWhoseResponseWasLostSucceedsAndDoesNothingTwice(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 1, longTTLProfile)))
	defer p.leave()
	ui := p.openDashboard(s, s.Nodes[0], "")
	wantOneChange := func(t *testing.T, kind, text string) {
		t.Helper()
		p.reload(ui + "#changes?kind=" + kind)
		p.waitForCount("tbody tr", text, 1)
	}

	p.run("a colleague gets one token, which works", func(t *testing.T) {
		p.reload(ui + "#user")
		p.press("Add colleague")
		p.fill("colleague", "dee")
		p.confirmTwice("add", "/v1/tokens")
		p.waitForText("#said", "Added dee")
		connection := eval[string](p, `document.getElementById('secret').value`)
		p.press("Done")
		if code, _, stderr := run(t, map[string]string{"SEATKEEPER_ADDR": connection}, "checkout", "cad", "--user", "dee"); code != 0 {
			t.Errorf("a checkout with the connection string: %s", stderr)
		}
		if list := s.mustSucceed(t, "token", "list"); strings.Count(list, " dee ") != 1 {
			t.Errorf("the access tokens are\n%s", list)
		}
	})
	p.run("a secret must be a whole access token", func(t *testing.T) {
		_, err := s.conn.Client.Access().TokenCreate(t.Context(), &pb.TokenCreateRequest{Role: "viewer", Secret: "hunter2"})
		if client.ReasonOf(err) != lease.Invalid {
			t.Errorf("got %v", err)
		}
	})
	p.run("a colleague is removed", func(t *testing.T) {
		s.newToken(t, "--role", "client", "--user", "gus")
		p.reload(ui + "#user")
		p.press("Remove colleague gus")
		p.confirmTwice("remove", "/v1/tokens/revoke")
		p.waitForText("#said", "Revoked 1 access token of gus")
	})
	p.run("a token is revoked", func(t *testing.T) {
		s.newToken(t, "--role", "viewer", "--description", "wall")
		p.reload(ui + "#tokens")
		p.press("Revoke token wall")
		p.confirmTwice("revoke", "/v1/tokens/revoke")
		p.waitForText("#said", "has been revoked")
	})
	p.run("a license is removed", func(t *testing.T) {
		s.applyLicense(t, "spare", entry("mesh", "1", 2, endAtExpiry))
		s.checkout(t, "mesh", "ann", "ws1")
		p.reload(ui + "#licenses")
		p.press("Remove license spare")
		p.confirmTwice("remove", "/v1/licenses/remove")
		p.waitForText("#said", "has been removed. 1 running program loses its seat at its next heartbeat: ann")
	})
	p.run("a lease that began after all were revoked needs a confirmation", func(t *testing.T) {
		s.applyLicense(t, "team", entry("draw", "1", 2))
		s.checkout(t, "draw", "lee", "ws1")
		p.reload(ui + "#leases")
		p.press("Revoke draw from lee")
		p.press("Revoke all leases")
		p.waitForText("#kill-all", "ws1")
		p.stopFollowing()
		p.interceptOnce("/v1/kill", `await send(); throw new Error('lost')`)
		p.press("Revoke all")
		p.waitForText("#kill-all .error", "unreachable")
		s.checkout(t, "draw", "lee", "ws2")
		p.press("Revoke all")
		p.waitForText("#kill-all .error", "confirm again")
	})
	p.run("a booking is canceled", func(t *testing.T) {
		s.applyLicense(t, "farm", entry("sim", "1", 2))
		s.mustSucceed(t, "booking", "create", "job-1", "sim", "--for", "1h")
		p.reload(ui + "#queue")
		p.press("Cancel booking job-1")
		p.confirmTwice("cancel", "/job-1")
		p.waitForText("#said", "Canceled booking job-1")
	})
	p.run("an alarm is silenced", func(t *testing.T) {
		s.applyLicense(t, "small", entry("paint", "1", 1))
		s.checkout(t, "paint", "kim", "ws1")
		p.reload(ui)
		p.script(`window.silence = () => [...document.querySelectorAll('.findings button')].find((b) => b.ariaLabel.includes('paint'))`)
		p.waitFor("the alarm", `silence() && (silence().click(), true)`)
		p.fill("note", "ordered")
		p.confirmTwice("aside", "/v1/notes")
		wantOneChange(t, "note", "paint")
	})
}

func TestFailuresAreExplainedInPlainWordsAndLoseNoInput(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 1, longTTLProfile)))
	defer p.leave()
	ui := p.openDashboard(s, s.Nodes[0], "")

	p.run("an unknown outcome", func(*testing.T) {
		p.reload(ui + "#user")
		p.press("Add colleague")
		p.fill("colleague", "ann")
		p.interceptOnce("/v1/tokens", `return Response.json({ reason: 'unknown_outcome', message: `+quoteJS(cluster.ErrUnknown.Error())+` }, { status: 503 })`)
		p.press("Add")
		p.waitForText("#add .error", "it is safe to try again")
		p.waitForCount("#add .error", "seq", 0)
	})
	p.run("a failure removes the previous success", func(t *testing.T) {
		p.reload(ui)
		p.dropFile(s.cadLicense(t, "second", "default", "expiry: never"))
		p.waitForText("#apply", "second")
		p.confirmDialog("apply")
		p.waitForText("#said", "Applied")
		p.dropFile("not a license")
		p.waitForText(".drop .error", "cannot be applied")
		p.waitForCount("#said", "Applied", 0)
	})
	p.run("a price that failed survives other columns", func(*testing.T) {
		p.reload(ui + "#renewal")
		p.script(`document.querySelector('input.price').id = 'price'`)
		p.do(typeInto("price", "12x"), chromedp.KeyEvent(kb.Enter))
		p.waitForText("td", "Saving failed")
		p.fill("show", "columns")
		p.waitForText("th", "Seat hours")
		p.waitForText("td", "Saving failed")
		p.waitFor("the typed text", `document.querySelector('input.price').value === '12x'`)
	})
	p.run("the edits of a policy survive a new sign-in, but not a sign-out", func(t *testing.T) {
		const edits = "exclude: [{feature: cad, user: eve}]"
		operator := s.newToken(t, "--role", "operator")
		p.reload(ui + "#policy")
		p.press("Sign out")
		p.signIn(operator, "operator")
		p.press("Edit")
		p.fill("policy-text", edits)
		s.mustSucceed(t, "token", "revoke", tokenID(operator))
		p.signIn(s.adminToken, "admin")
		p.waitFor("the edits", `document.getElementById('policy-text')?.value === `+quoteJS(edits))
		p.waitForText("#policy-check", "The policy is valid")

		p.script(`BeforeUnloadEvent.prototype.preventDefault = () => {}`) // the user agrees to leave
		p.press("Sign out")
		p.signIn(s.adminToken, "admin")
		p.waitForText("main", "No rules are defined")
		p.waitForCount("section[hidden] #policy-text", "", 1)
	})
}

func TestRenewalIsComputedAgainOnlyAfterAChangeOrFiveMinutes(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 4, longTTLProfile)))
	defer p.leave()
	s.mustSucceed(t, "price", "set", "cad", "10")
	p.openDashboard(s, s.Nodes[0], "")
	p.script(`window.clock = 0; performance.now = () => clock; window.asked = 0; window.computed = 0;
		const real = fetch;
		window.fetch = async (url, init) => {
			const response = await real(url, init);
			if (!url.includes('/usage/renewal')) return response;
			computed += (await response.clone().json()).pools.length > 0;
			asked++;
			return response;
		}`)
	p.open("renewal")
	wantReportsAfter := func(what string, seconds, want int) {
		t.Helper()
		p.script(`window.before = asked; clock += %d`, 1000*seconds)
		p.waitFor("a request", `asked > before || (clock += 100, false)`)
		p.waitForReports()
		if got := eval[int](p, `computed`); got != want {
			t.Errorf("after %s, the node has computed %d reports, want %d", what, got, want)
		}
	}

	wantReportsAfter("20 seconds", 20, 1)
	s.applyLicenseFile(t, writeTempFile(t, "lab.lic", s.cadLicense(t, "second", "default", "expiry: never")))
	wantReportsAfter("a new license", 20, 2)
	s.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", "reserve: [{feature: cad, user: ann, seats: 1}]"))
	wantReportsAfter("a new policy", 20, 3)
	s.mustSucceed(t, "price", "set", "cad", "77")
	wantReportsAfter("a new price", 20, 4)
	p.waitFor("the price", `document.querySelector('input.price').value === '77'`)
	wantReportsAfter("two minutes", 120, 4)
	wantReportsAfter("five minutes", 180, 5)
}
