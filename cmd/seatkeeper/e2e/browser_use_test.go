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

// await evaluates an expression that gives a promise of a text.
func (p *page) await(expression string) string {
	p.t.Helper()
	text, err := chromedp.Run(p.ctx, chromedp.Evaluate[string](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		p.t.Fatal(err)
	}
	return text
}

// open shows a section and waits until it has read what it shows.
func (p *page) open(section string) {
	p.t.Helper()
	p.script(`location.hash = %q`, section)
	p.waitFor(section, `document.querySelector('nav a[aria-current]')?.hash === location.hash &&
		!document.querySelector('[aria-busy]') && !document.body.innerText.includes('Loading…')`)
}

// press clicks the first visible button or link whose name begins so; that of a dialog, if one is open.
func (p *page) press(name string) {
	p.t.Helper()
	p.waitFor("the button "+name, fmt.Sprintf(`[...(document.querySelector('dialog[open]') ?? document).querySelectorAll('button, a, summary')]
		.some((e) => (e.ariaLabel ?? e.textContent).startsWith(%q) && e.checkVisibility() && !e.disabled && (e.click(), true))`, name))
}

// fill gives a field a value, as pasting or choosing does.
func (p *page) fill(id, value string) {
	p.t.Helper()
	p.waitFor("the field "+id, fmt.Sprintf(`((f, value) => f?.checkVisibility() && (f.value = value, f.value === value) &&
		f.dispatchEvent(new Event(f.options ? 'change' : 'input')))(document.getElementById(%q), %s)`, id, quoteJS(value)))
}

// agree says yes to a dialog and waits for its end; it says yes again after a failure, since on a
// busy machine nobody may lead for a moment.
func (p *page) agree(id string) {
	p.t.Helper()
	p.waitFor("the dialog's end", fmt.Sprintf(`((yes) => (yes?.click(), !yes))(document.querySelector('#%s[open] [type=submit]'))`, id))
}

// count waits until so many elements have a text in them, folded or not.
func (p *page) count(selector, text string, want int) {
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

func (p *page) inZone(name string) {
	p.t.Helper()
	if _, err := chromedp.Call(p.ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: name}); err != nil {
		p.t.Fatal(err)
	}
}

// print returns how many sheets the page takes, and keeps them as screenshot does.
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

// accessible fails for each finding of axe-core.
func (p *page) accessible(name string) {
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
