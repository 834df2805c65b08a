//go:build linux

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/rpc/console"
)

// run runs a subtest on this page.
func (p *page) run(name string, test func(t *testing.T)) {
	parent := p.t
	defer func() { p.t = parent }()
	parent.Run(name, func(t *testing.T) { p.t = t; test(t) })
}

// script runs statements in the page.
func (p *page) script(format string, args ...any) {
	p.t.Helper()
	eval[bool](p, "{"+fmt.Sprintf(format, args...)+"}; true")
}

// await evaluates an expression that returns a promise of a string, and returns that string.
func (p *page) await(expression string) string {
	p.t.Helper()
	text, err := chromedp.Run(p.ctx, chromedp.Evaluate[string](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		p.t.Fatal(err)
	}
	return text
}

// open navigates to a section of the dashboard and waits until its data has loaded.
func (p *page) open(section string) {
	p.t.Helper()
	p.script(`location.hash = %q`, section)
	p.waitFor(section, `document.querySelector('nav a[aria-current]')?.hash === location.hash &&
		!document.querySelector('[aria-busy]') && !document.body.innerText.includes('Loading…')`)
}

// press clicks the first visible button or link whose name starts with the given text. If a dialog is open, press
// searches only that dialog.
func (p *page) press(name string) {
	p.t.Helper()
	p.waitFor("the button "+name, fmt.Sprintf(`[...(document.querySelector('dialog[open]') ?? document).querySelectorAll('button, a, summary')]
		.some((e) => (e.ariaLabel ?? e.textContent).startsWith(%q) && e.checkVisibility() && !e.disabled && (e.click(), true))`, name))
}

// fill sets the value of a form field, as if the user had pasted or selected it.
func (p *page) fill(id, value string) {
	p.t.Helper()
	p.waitFor("the field "+id, fmt.Sprintf(`((f, value) => f?.checkVisibility() && (f.value = value, f.value === value) &&
		f.dispatchEvent(new Event(f.options ? 'change' : 'input')))(document.getElementById(%q), %s)`, id, quoteJS(value)))
}

// confirmDialog submits a dialog and waits until it closes. It submits again after a failure, because on a busy machine
// the cluster can briefly have no leader.
func (p *page) confirmDialog(id string) {
	p.t.Helper()
	p.waitFor("the dialog to close", fmt.Sprintf(`((yes) => (yes?.click(), !yes))(document.querySelector('#%s[open] [type=submit]'))`, id))
}

// waitForCount waits until exactly want elements match the selector and contain the text, including collapsed elements.
func (p *page) waitForCount(selector, text string, want int) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf("%d times %q in %s", want, text, selector),
		fmt.Sprintf(`[...document.querySelectorAll(%q)].filter((e) => e.textContent.includes(%q)).length === %d`, selector, text, want))
}

// download presses the button for CSV and returns the file instead of saving it.
func (p *page) download() string {
	p.t.Helper()
	p.script(`window.saved = null; URL.createObjectURL = (blob) => { window.saved = blob; return null; }`)
	p.press("Download CSV")
	p.waitFor("a file", `window.saved`)
	return p.await(`window.saved.text()`)
}

func (p *page) emulate(media emulation.SetEmulatedMediaParams) {
	p.t.Helper()
	if _, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, media); err != nil {
		p.t.Fatal(err)
	}
}

func (p *page) setTimeZone(name string) {
	p.t.Helper()
	if _, err := chromedp.Call(p.ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: name}); err != nil {
		p.t.Fatal(err)
	}
}

// print returns the number of printed pages. It saves the PDF if SEATKEEPER_SCREENSHOTS names a directory.
func (p *page) print(name string) int {
	p.t.Helper()
	pdf, err := chromedp.Run(p.ctx, chromedp.PrintToPDF())
	if dir := os.Getenv("SEATKEEPER_SCREENSHOTS"); err == nil && dir != "" {
		err = os.WriteFile(filepath.Join(dir, name+".pdf"), pdf, 0o644)
	}
	if err != nil {
		p.t.Fatal(err)
	}
	return bytes.Count(pdf, []byte("/MediaBox"))
}

// checkAccessibility takes a screenshot, runs axe-core on the page, and fails the test if there are violations.
func (p *page) checkAccessibility(name string) {
	p.screenshot(name)
	p.run("axe "+name, func(t *testing.T) {
		if !eval[bool](p, `'axe' in window`) {
			source, err := os.ReadFile("../../../tools/web/node_modules/axe-core/axe.min.js")
			if err != nil {
				t.Skip("axe-core is missing: make test-e2e installs it")
			}
			p.script("%s\n", source)
		}
		if found := p.await(`axe.run({ preload: false, resultTypes: ['violations'] }).then((r) =>
			r.violations.map((v) => v.id + ' at ' + v.nodes[0].target + ': ' + v.nodes[0].failureSummary).join('\n'))`); found != "" {
			t.Error(found)
		}
	})
}

// openDashboard loads a node's dashboard with a URL fragment, and signs in with the admin token unless the browser already has
// an access token for that node. It returns the dashboard's URL without the fragment.
func (p *page) openDashboard(s *testCluster, n *dev.Node, fragment string) string {
	p.t.Helper()
	ui := s.url(n) + console.Path
	p.do(chromedp.Navigate(ui + fragment))
	if !eval[bool](p, `Boolean(localStorage.getItem('seatkeeper-token'))`) {
		p.signIn(s.adminToken, "admin")
	}
	return ui
}

// signIn enters an access token in the sign-in dialog, and waits until the dashboard shows its role.
func (p *page) signIn(token, role string) {
	p.t.Helper()
	p.fill("token", token)
	p.press("Sign in")
	p.waitForText("#source", "signed in as "+role)
}
