//go:build linux

package e2e

import (
	"testing"

	"github.com/chromedp/chromedp"
)

// A search is applied shortly after the last keystroke. By then, the user may have gone back to another page.
func TestDashboardKeepsANavigationThatInterruptsASearch(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	ui := serveDashboard(t, officeResponses())
	defer p.leave()

	// The URL changes with popstate, and hashchange follows later. A submit in between has the effect of the search's timer.
	const applyInBetween = `addEventListener('popstate', () => search.form.requestSubmit(), { once: true })`
	for _, c := range []struct{ name, previous, section, also string }{
		{"another section", "#denials", "Denials", ""},
		{"the same section", "#leases?page=2", "Leases", ""},
		{"another section, and the timer expires before hashchange", "#queue", "Queue", applyInBetween},
		{"the same section, and the timer expires before hashchange", "#leases?page=2", "Leases", applyInBetween},
	} {
		p.run(c.name, func(t *testing.T) {
			p.do(chromedp.Navigate("about:blank"), chromedp.Navigate(ui+c.previous))
			p.waitForText("nav a[aria-current]", c.section)
			p.visit("leases")
			// Timers with the same delay run in order, so the URL is read after the search's timer has expired.
			p.script(`const search = document.getElementById('search');
				search.focus();
				search.addEventListener('input', () => history.back());
				addEventListener('hashchange', async () => {
					const { DEBOUNCE } = await import('/ui/filters.js');
					setTimeout(() => { window.settled = location.hash; }, DEBOUNCE);
				});
				%s`, c.also)
			p.do(chromedp.KeyEvent("u"))
			p.waitFor("the previous page", `window.settled`)
			if got := eval[string](p, `window.settled`); got != c.previous {
				t.Fatalf("the URL ends in %s, want %s", got, c.previous)
			}
			p.waitForText("nav a[aria-current]", c.section)
		})
	}
}
