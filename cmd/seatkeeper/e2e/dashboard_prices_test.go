//go:build linux

package e2e

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

func TestDashboardPricesEachVersionOfAMergedRowAndMarksNamedProducts(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withFeatures(sampleFeature("cad", 2, longTTLProfile)))
	defer p.leave()
	s.applyLicenseFile(t, s.signFeatures(t, "view", "feature: view\nversion: 2025.0\ncount: 3\nexpiry: never\nserial: v-1\n\n"+
		"feature: view\nversion: 2026.0\ncount: 5\nexpiry: never\nserial: v-2\n"))
	s.mustSucceed(t, "price", "set", "view", "100", "--version", "2025.0")
	s.mustSucceed(t, "price", "set", "view", "200", "--version", "2026.0")
	s.mustSucceed(t, "price", "import", writeTempFile(t, "products.csv", "product,features\nDesigner,cad\n"))
	s.mustSucceed(t, "usage", "import", "--zone", "UTC", writeTempFile(t, "lmgrd.log", strings.ReplaceAll(` 8:00:00 (lmgrd) TIMESTAMP 12/1/2026
 9:00:00 (DAEMON) OUT: "view" ann@ws1
10:00:00 (DAEMON) IN: "view" ann@ws1
`, "DAEMON", s.Vendor.Name)))
	s.waitForReportRows(t, "usage --by feature --allow-gaps", "FEATURE", "view")
	p.setDisplay(1366, 768, false)
	p.do(chromedp.Navigate(s.url(s.follower(t)) + "/ui/"))
	p.signIn(s.newToken(t, "--role", "manager", "--tenant", "default"), "manager")
	p.open("renewal")

	p.waitForCell("Pools", "view", "Annual cost", "1,300")
	p.script(`document.querySelector('[aria-label^="Annual price per seat of view · 2026.0"]').id = 'price'`)
	p.do(typeInto("price", "300"), chromedp.KeyEvent(kb.Enter))
	p.waitForCell("Pools", "view", "Annual cost", "1,800")
	p.press("Remove the price of view · 2025.0")
	p.waitForText("#remove", "closed months keep it")
	p.script(`document.getElementById('erase').click()`)
	p.waitForText("#remove", "changes the costs of closed months")
	p.confirmDialog("remove")
	p.waitForCell("Pools", "view", "Annual cost", "1,500")
	s.waitForReportRows(t, "price list --all", "VERSION PRICE", "2026.0|300.00")

	const box = `document.querySelector('[aria-label^=Designer][type=checkbox]')`
	p.fill("show", "columns")
	p.waitFor("the checkbox", box+"?.checked === false")
	p.script(box + ".click()")
	p.confirmDialog("named")
	p.waitFor("the mark", box+".checked")
	p.checkLightAndDark("renewal-versions")
	s.waitForReportRows(t, "price products", "PRODUCT NAMED", "Designer|yes")
}
