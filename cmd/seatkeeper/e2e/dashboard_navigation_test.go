//go:build linux

package e2e

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/seatkeeper/seatkeeper/rpc/console"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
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

func TestDashboardRestoresTheScrollPositionOnBackAndForward(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	responses := officeResponses()
	responses["/v1/licenses"] = &pb.LicenseListResponse{}
	responses["/v1/usage/renewal"] = &pb.RenewalResponse{}
	ui := serveDashboard(t, responses)
	defer p.leave()
	p.setDisplay(500, 200, false)

	const onLeases = `document.title.includes('Leases')`
	const scrollTo = `scrollTo(0, %d)`
	// arriveLate adds content above the visible part of the page, as a slow response does.
	const arriveLate = `void (async () => {
		const drawn = () => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)));
		await drawn();
		const late = document.createElement('div');
		late.style.height = '50px';
		document.querySelector('main').prepend(late);
		await drawn();
		window.arrived = true;
	})()`
	for _, section := range []string{"overview", "denials", "usage", "licenses", "feature?name=cad"} {
		p.run(section, func(t *testing.T) {
			p.do(chromedp.Navigate("about:blank"), chromedp.Navigate(ui+"#"+section))
			p.waitFor("a long page", `document.documentElement.scrollHeight > innerHeight + 150 && !document.querySelector('main').innerText.includes('Loading')`)
			p.script(scrollTo, 120)
			p.waitFor("the saved position", `history.state?.top === 120`)

			p.script(`location.hash = 'leases'`)
			p.waitFor("the top of a new page", onLeases+` && scrollY === 0 && document.documentElement.scrollHeight > innerHeight + 50`)
			p.script(scrollTo, 40)
			p.waitFor("the saved position", `history.state?.top === 40`)

			p.script(`history.back()`)
			p.waitFor("the position after Back", `!`+onLeases+` && scrollY === 120`)
			p.waitFor("the complete page", `!document.querySelector('main [aria-busy=true]')`)
			p.script(arriveLate)
			p.waitFor("the late content", `window.arrived`)
			if top := eval[float64](p, `scrollY`); top != 120 {
				t.Errorf("content that arrived late moved the position from 120 to %v", top)
			}
			p.script(`history.forward()`)
			p.waitFor("the position after Forward", onLeases+` && scrollY === 40`)
		})
	}
}

func TestDashboardRepeatsAReadThatWasRefusedAsOverloaded(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	api := cannedAPI(t, officeResponses())
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/usage/sums" && requests.Add(1) <= 2 {
			w.Header().Set("X-Seatkeeper-Status", "429")
			_, _ = io.WriteString(w, `{"reason": "overloaded", "message": "try again"}`)
			return
		}
		api.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	defer p.leave()

	p.do(chromedp.Navigate(server.URL + console.Path + "#usage"))
	p.waitFor("the report or an error", `document.querySelector('section[aria-label=Usage] :is(tbody tr, .error)') !== null`)
	if text := p.visibleText(); strings.Contains(text, "Could not load") || requests.Load() < 3 {
		t.Errorf("after %d requests, the page shows:\n%s", requests.Load(), text)
	}
}
