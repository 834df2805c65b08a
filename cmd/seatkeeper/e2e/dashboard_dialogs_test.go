//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// laterLicense returns a signed file that replaces a license of signFeatures. The header lines may be empty.
func (s *testCluster) laterLicense(t *testing.T, id, header, entries string) string {
	t.Helper()
	document := fmt.Sprintf("seatkeeper-license/1\nlicense: %s\nvendor: %s\ntenant: default\ncluster: any\nissued: 2026-02-01\n%s\n%s", id, s.Vendor.Name, header, entries)
	file, err := license.Sign([]byte(strings.TrimSpace(document)+"\n"), string(readAll(t, s.Vendor.SignerFile)))
	if err != nil {
		t.Fatal(err)
	}
	return string(file)
}

// reload loads a page of the dashboard again, so that no dialog or message of an earlier step remains.
func (p *page) reload(url string) {
	p.t.Helper()
	p.do(chromedp.Navigate("about:blank"), chromedp.Navigate(url))
	p.waitForText("#link", "Live")
	p.waitForReports()
}

// waitForDryRun waits until the open dialog has everything that a command's dry run says.
func (p *page) waitForDryRun(s *testCluster, args ...string) {
	p.t.Helper()
	var dry struct {
		Warnings    []any // those of a policy have fields
		Notes       []string
		CreatedNote string `json:"created_note"`
		PolicyNote  string `json:"policy_note"`
		Preview     struct {
			Differences []string
			Impacts     []struct {
				Text  string
				Named []struct{ User string }
			}
		}
	}
	out := s.mustSucceed(p.t, append(args, "--dry-run", "-o", "json")...)
	if err := json.Unmarshal([]byte(out), &dry); err != nil || len(dry.Preview.Differences) == 0 {
		p.t.Fatalf("the dry run printed %s (%v)", out, err)
	}

	said := append(dry.Notes, dry.CreatedNote, dry.PolicyNote)
	for _, warning := range dry.Warnings {
		if finding, ok := warning.(map[string]any); ok {
			warning = fmt.Sprint(finding["means"], ": ", finding["now"])
		}
		said = append(said, fmt.Sprint(warning))
	}
	for _, line := range dry.Preview.Differences {
		said = append(said, strings.TrimLeft(line, "+- "))
	}
	for _, impact := range dry.Preview.Impacts {
		said = append(said, impact.Text)
		for _, x := range impact.Named {
			said = append(said, x.User)
		}
	}
	for _, text := range said {
		p.waitFor(text, `document.querySelector('dialog[open]')?.innerText.toLowerCase().includes(`+quoteJS(strings.ToLower(text))+`)`)
	}
	p.waitFor("the buttons to be in view", `[...document.querySelectorAll('dialog[open] .buttons button:not([hidden])')].every((b) =>
		((r) => document.elementFromPoint(r.x + r.width / 2, r.bottom - 2) === b)(b.getBoundingClientRect()))`)
}

// waitForLoudestText waits until the dialog begins with a text, and no other statement in it is as prominent.
func (p *page) waitForLoudestText(text string) {
	p.t.Helper()
	p.waitFor(text+" to be the first and most prominent text", fmt.Sprintf(`(([first, ...rest], size) => first?.innerText.includes(%q) &&
		rest.every((e) => e.parentNode === first.parentNode || size(e) < size(first)))(
		document.querySelectorAll('dialog[open] :is(p, li, td, dd)'), (e) => parseFloat(getComputedStyle(e).fontSize))`, text))
}

// stopFollowing keeps the page from reloading anything by itself.
func (p *page) stopFollowing() { p.script(`performance.now = () => 0`) }

func TestDialogsOfLicensesShowTheWholePreviewAndFollowTheCluster(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 1, longTTLProfile)))
	defer p.leave()
	install := func(t *testing.T, id, entries string) { s.applyLicenseFile(t, s.signFeatures(t, id, entries)) }
	p.setDisplay(1280, 800, false)
	ui := p.openDashboard(s, s.Nodes[0], "")
	preview := func(t *testing.T, file string) {
		p.reload(ui)
		p.dropFile(file)
		p.waitForDryRun(s, "license", "apply", writeTempFile(t, "new.lic", file), "--replace")
	}

	p.run("a final file says so first", func(t *testing.T) {
		install(t, "sold", entry("mesh", "1", 5))
		preview(t, s.laterLicense(t, "sold", "final: yes\n", entry("mesh", "1", 2)))
		p.waitForLoudestText("This file is final")
		p.checkAccessibility("dialog-final")
		p.confirmDialog("apply")
		p.waitForCell("License entries", "mesh", "License", "sold (final)")
	})
	p.run("a revocation says so, and stays listed", func(t *testing.T) {
		install(t, "unpaid", entry("paint", "1", 5))
		preview(t, s.laterLicense(t, "unpaid", "revoked: yes\n", ""))
		p.waitForLoudestText("This file is a revocation")
		p.press("Revoke license")
		p.waitForText("#said", "Revoked license unpaid")
		p.waitForCell("Revocations", "unpaid", "Revocation issued", "2026-02-01")
	})
	p.run("a reduction of three features has one box of warnings", func(t *testing.T) {
		entries := func(seats int, terms ...string) string {
			return entry("fea", "1", seats, terms...) + "\n" + entry("cfd", "1", seats, terms...) + "\n" + entry("cam", "1", seats, terms...)
		}
		install(t, "three", entries(3))
		for i := range 9 {
			s.checkout(t, []string{"fea", "cfd", "cam"}[i%3], fmt.Sprint("user", i), "ws1")
		}
		preview(t, s.laterLicense(t, "three", "", entries(1, endAtExpiry)))
		p.waitForText("#apply", "6 running programs keep their seats")
		p.waitForCount("#apply", "lose their seat", 0)
		p.waitFor("at most two boxes, and the table in view", `document.querySelectorAll('#apply .warning').length <= 2 &&
			document.querySelector('#apply tbody tr').getBoundingClientRect().bottom < document.querySelector('#apply .buttons').getBoundingClientRect().top`)
		p.screenshotOfWindow("dialog-reduction")
	})
	p.run("an open preview shows a program that has started", func(t *testing.T) {
		install(t, "watched", entry("draw", "1", 2, endAtExpiry))
		p.reload(ui + "#licenses")
		p.press("Remove license watched")
		p.waitForText("#remove", "No running or waiting program is affected")
		p.script(`window.list = document.querySelector('#remove .checked'); list.focus()`)
		s.checkout(t, "draw", "ann", "ws1")
		p.waitForDryRun(s, "license", "remove", "watched")
		p.waitFor("the same focus", `document.activeElement === list`)
		p.press("Remove license") // the update may have been out of view
		p.waitForText("#remove .error", "confirm again")
	})
	p.run("on a busy site, a preview keeps its place and can be confirmed", func(t *testing.T) {
		install(t, "busy", entry("sim", "1", 200, endAtExpiry))
		users := 0
		startPrograms := func(n int) {
			for range n {
				users++
				s.checkout(t, "sim", fmt.Sprint("job", users), "farm")
			}
		}
		startPrograms(40)
		p.reload(ui + "#licenses")
		p.press("Remove license busy")
		p.waitForText("#remove", "40 running programs")
		p.script(`window.list = document.querySelector('#remove .affected'); list.focus(); list.scrollTop = 300`)
		startPrograms(1)
		p.waitForText("#remove", "41 running programs")
		p.waitFor("the same place", `document.activeElement === list && list.scrollTop === 300`)

		for _, more := range []int{1, 1, 80} {
			startPrograms(more)
			p.press("Remove license")
			p.waitForText("#remove[data-state=failed]", fmt.Sprint(users, " running programs"))
		}
		startPrograms(1)
		p.press("Remove license")
		p.waitForText("#said", "124 running programs lose their seats")
	})
	p.run("a confirmation asks again if it would hurt another user", func(t *testing.T) {
		install(t, "hasty", entry("view", "1", 2, endAtExpiry))
		p.reload(ui + "#licenses")
		p.press("Remove license hasty")
		p.waitForText("#remove", "No running or waiting program is affected")
		p.stopFollowing()
		s.checkout(t, "view", "bob", "ws2")
		p.press("Remove license")
		p.waitForText("#remove .error", "confirm again")
		p.waitForText("#remove", "bob")
		s.waitInUse(t, "view", 1)

		p.script(`document.querySelector('#remove [type=submit]').dispatchEvent(new MouseEvent('click', { detail: 2, cancelable: true }))`)
		p.waitForCount("#remove[data-state=failed]", "confirm again", 1)
		p.press("Remove license")
		p.waitForText("#said", "1 running program loses its seat at its next heartbeat: bob")
	})
}

func TestDialogsOfLeasesTokensAndPricesShowTheWholePreview(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 9, longTTLProfile)))
	defer p.leave()
	s.applyLicenseFile(t, writeTempFile(t, "lab.lic", s.cadLicense(t, "lab", "lab", "expiry: never")))
	s.applyLicense(t, "more", entry("mesh", "1", 2, "share: host max 4\n")+"\n"+entry("trip", "1", 2, "borrow: 7d\n"))
	p.setDisplay(1280, 800, false)
	ui := p.openDashboard(s, s.Nodes[0], "")

	p.run("a user with a token for all tenants", func(t *testing.T) {
		token := s.newToken(t, "--role", "client", "--user", "uma", "--all-tenants")
		if code, _, stderr := run(t, s.envWithToken(token), "checkout", "cad", "--user", "uma"); code != 0 {
			t.Fatal(stderr)
		}
		p.reload(ui + "?tenant=lab#user")
		p.waitForCell("Colleagues", "uma", "Tenant", "all tenants")
		p.press("Remove colleague uma")
		p.waitForDryRun(s, "token", "revoke", "--user", "uma", "--tenant", "lab")
		p.waitForLoudestText("loses access to the other tenants too")
		p.confirmDialog("remove")
		p.waitForText("#kill-all", "in tenant default")
		p.waitForDryRun(s, "kill", "--user", "uma")
		p.confirmDialog("kill-all")
		s.waitInUse(t, "cad", 0)
	})
	p.run("a shared seat names all its users", func(t *testing.T) {
		s.checkout(t, "mesh", "ann", "ws1")
		s.checkout(t, "mesh", "bob", "ws1")
		p.reload(ui + "#leases")
		p.press("Revoke mesh from ann")
		p.waitForDryRun(s, "kill", "--feature", "mesh")
		p.press("Revoke from ann, bob")
		p.waitForText("#said", "Revoked mesh from ann, bob")
	})
	p.run("a dialog stays open between two jobs of a user", func(t *testing.T) {
		giveBack := s.mustCheckoutAs(t, "cad", "looper")
		p.reload(ui + "#leases")
		p.press("Revoke cad from looper")
		p.press("Revoke all leases")
		p.waitForText("#kill-all", "1 lease")
		giveBack()
		p.waitForText("#kill-all[open]", "no longer holds any leases")
		s.mustCheckoutAs(t, "cad", "looper")
		p.confirmDialog("kill-all")
		s.waitInUse(t, "cad", 0)
	})
	p.run("a borrowed seat that is freed does not stay in use", func(t *testing.T) {
		s.mustSucceed(t, "borrow", "trip", "--for", "1h", "--user", "kim", "--folder", t.TempDir())
		p.reload(ui + "#leases")
		p.press("Revoke trip from kim")
		p.waitForText("#kill", "stays in use")
		p.script(`document.getElementById('early').click()`)
		p.waitForLoudestText("in use twice")
		p.waitForCount("#kill", "stays in use", 0)
	})
	p.run("the tokens that a token has created stay valid", func(t *testing.T) {
		manager := s.newToken(t, "--role", "manager", "--tenant", "default", "--description", "Mia")
		_, created, _ := run(t, s.envWithToken(manager), "token", "create", "--role", "client", "--tenant", "default")
		note := "stay valid: " + tokenID(created)
		p.reload(ui + "#tokens")
		p.press("Revoke token Mia")
		p.waitForText("#revoke", note)
		p.waitForDryRun(s, "token", "revoke", tokenID(manager))
		p.waitForLoudestText("cannot be undone")
		p.confirmDialog("revoke")
		p.waitForText("#said", note)
	})
	p.run("a price is removed in plain words", func(t *testing.T) {
		s.mustSucceed(t, "price", "set", "mesh", "100")
		p.reload(ui + "#renewal")
		p.press("Remove the price of mesh")
		p.waitForDryRun(s, "price", "remove", "mesh")
		p.waitForCount("#remove li", "added", 0)
	})
	p.run("a policy names the waits that it ends, and asks before it overwrites another", func(t *testing.T) {
		const policy = "exclude: [{feature: cad, user: eve}]"
		if err := s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: "cad", Count: new(int32(9)), User: "all"}); err != nil {
			t.Fatal(err)
		}
		if err := s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "eve", QueueMs: 600_000}); client.ReasonOf(err) != "queued" {
			t.Fatal(err)
		}
		p.reload(ui + "#policy")
		p.press("Edit")
		p.fill("policy-text", policy)
		p.press("Apply")
		p.waitForDryRun(s, "policy", "apply", writeTempFile(t, "policy.yaml", policy))
		s.mustSucceed(t, "policy", "apply", writeTempFile(t, "other.yaml", "exclude: [{feature: cad, user: mallory}]"))
		p.waitForLoudestText("Someone else changed the policy")
		p.press("Apply")
		p.waitForText("#apply .error", "confirm again")
		p.confirmDialog("apply")
		p.waitForText("#said", "1 waiting program is refused: eve")
	})
}

// tokenID returns the ID in the text of an access token.
func tokenID(text string) string { return textBetween(text, "skt_", "_") }
