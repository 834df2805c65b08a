//go:build linux

package e2e

import (
	"testing"

	"github.com/chromedp/chromedp"
)

func TestDashboardLinksToTheSearchableManual(t *testing.T) {
	inFull(t)
	t.Parallel()
	p := openBrowser(t)
	_, ready := startDevProcess(t)
	defer p.leave()
	p.look(1440, 900, false)
	p.do(chromedp.Navigate(ready.Dashboard + "#mirrors"))
	p.see(".empty a", "docs/flexnet/mirror.md")
	p.do(chromedp.Navigate(p.await(`document.querySelector('.empty a').href`)))
	p.see("h1", "Mirroring")
	p.see("#contents [aria-current]", "Mirroring")
	p.bothLooks("manual-page")

	p.script(`document.querySelector('[name=q]').value = 'What do I do after a wrong clock?'`)
	p.press("Search")
	p.see(".result a", "A clock is wrong")
	p.bothLooks("manual-search")

	p.press("Seatkeeper manual")
	p.see("h2", "Where to begin")
	p.bothLooks("manual-index")
}
