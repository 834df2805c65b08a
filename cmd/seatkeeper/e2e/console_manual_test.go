//go:build linux

package e2e

import (
	"testing"

	"github.com/chromedp/chromedp"
)

func TestDashboardLinksToTheSearchableManual(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1))
	defer p.leave()
	p.setDisplay(1440, 900, false)
	p.openDashboard(s, s.Nodes[0], "#mirrors")
	p.waitForText(".empty a", "docs/flexnet/mirror.md")
	p.do(chromedp.Navigate(p.await(`document.querySelector('.empty a').href`)))
	p.waitForText("h1", "Mirroring")
	p.waitForText("#contents [aria-current]", "Mirroring")
	p.checkDesktopAndPhone("manual-page")

	p.script(`document.querySelector('[name=q]').value = 'What do I do after a wrong clock?'`)
	p.press("Search")
	p.waitForText(".result a", "A clock is wrong")
	p.checkDesktopAndPhone("manual-search")

	p.press("Seatkeeper manual")
	p.waitForText("h2", "Where to begin")
	p.checkDesktopAndPhone("manual-index")
}
