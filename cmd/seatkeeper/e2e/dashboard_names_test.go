//go:build linux

package e2e

import (
	"testing"

	"github.com/chromedp/chromedp"
)

func TestDashboardShowsAllSpellingsOfAUserAsOnePerson(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1), withFeatures(unsharedFeature("cad", 1, longTTLProfile)))
	defer p.leave()
	s.checkout(t, "cad", "bob", "ws")
	for _, user := range []string{"ann", "Ann", "ann@corp.example"} {
		s.newToken(t, "--role", "client", "--user", user)
		s.startCommand(t, "run", "cad", "--wait", "1h", "--user", user, "--", "true").waitForStderr("waiting")
	}

	p.do(chromedp.Navigate(s.url(s.Nodes[0]) + "/ui/"))
	p.signIn(s.adminToken, "admin")
	p.waitFor("one person to wait", `[...document.querySelectorAll("main li p")].some((e) => e.innerText === "ann for cad")`)

	p.open("user")
	p.waitForCell("Colleagues", "ann@corp.example", "Access tokens", "1") // a guest
	p.waitFor("two colleagues", `document.querySelectorAll('[aria-label^="Remove colleague"]').length === 2`)
}
