//go:build linux

package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// announcedRoles are the ARIA roles whose elements a screen reader announces by name.
var announcedRoles = []string{"button", "link", "textbox", "searchbox", "combobox", "slider", "region", "dialog", "alertdialog", "navigation", "img", "image"}

// checkAccessibleNames fails for every element that a screen reader would announce without a name. It also fails if too
// few elements are announced.
func (p *page) checkAccessibleNames(where string, least int) {
	p.t.Helper()
	tree, err := chromedp.Call(p.ctx, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
	if err != nil {
		p.t.Fatal(err)
	}
	seen := 0
	for _, n := range tree.Nodes {
		if n.Ignored || n.Role == nil || !slices.Contains(announcedRoles, strings.Trim(string(n.Role.Value), `"`)) {
			continue
		}
		seen++
		if n.Name == nil || strings.Trim(string(n.Name.Value), `" `) == "" {
			p.t.Errorf("%s: a %s has no name", where, n.Role.Value)
		}
	}
	if seen < least {
		p.t.Errorf("%s: only %d elements are announced", where, seen)
	}
}

// moveMouse moves the mouse without clicking.
func moveMouse(x, y float64) chromedp.Action[chromedp.Void] {
	return chromedp.MouseEvent(input.DispatchMouseEventTypeMouseMoved, x, y)
}

// testConsolePlots reads values from a chart with the mouse and with the arrow keys.
func testConsolePlots(t *testing.T, p *page, ui string) {
	p.do(chromedp.Navigate(ui))
	p.waitForText(".card .head", "from usage records") // the records add charts, which moves the others
	p.waitForText(".plot .now", "of 10, peak")
	x := eval[float64](p, `(() => { const f = document.querySelector('.field'); f.scrollIntoView({ block: 'center' }); return f.getBoundingClientRect().right - 2; })()`)
	y := eval[float64](p, `(() => { const r = document.querySelector('.field').getBoundingClientRect(); return r.top + r.height / 2; })()`)
	p.do(moveMouse(x, y))
	p.waitFor("what the plot shows at the pointer", `/^[\d:]+: \d+ of \d+ seats$/.test(document.querySelector('.tip').innerText)`)
	p.screenshot("plot-pointer")
	p.do(moveMouse(1, 1))
	p.waitFor("the tooltip to disappear after the mouse leaves", `document.querySelector('.tip').hidden`)
	eval[bool](p, `(document.querySelector('.field').focus(), true)`)
	p.do(chromedp.KeyEvent(kb.ArrowLeft))
	p.waitFor("a value by the keyboard", `!document.querySelector('.tip').hidden && document.querySelector('.field').getAttribute('aria-valuetext') === document.querySelector('.tip').innerText`)
	p.do(chromedp.KeyEvent(kb.Escape))
	p.waitFor("no value after Esc", `document.querySelector('.tip').hidden`)
	if words := eval[string](p, `[...document.querySelectorAll('.plot .top, .plot .zero, .legend')].map((e) => e.innerText).join(' ')`); !strings.Contains(words, "seats in use") || !strings.Contains(words, "10") {
		t.Errorf("the plots have the scale and legend %q, want numbers and a unit", words)
	}
}

// testConsoleSortOrder checks that the sort order survives a reload, and that the Back button restores the previous view.
func testConsoleSortOrder(t *testing.T, p *page, ui string) {
	first := func() string { return eval[string](p, `document.querySelector('tbody tr td a').textContent`) }
	p.do(chromedp.Navigate("about:blank"), chromedp.Navigate(ui))
	p.waitForText("tbody tr", "cad")
	p.do(chromedp.Click("//button[text()='In use']"), chromedp.Click("//button[text()='In use']"))
	p.waitFor("the order by seats in use, the most first", `document.querySelector('th[aria-sort=descending]')?.innerText.startsWith('In use')`)
	most := first()
	p.do(chromedp.Reload())
	p.waitForText("tbody tr", "cad")
	if got := first(); got != most || !eval[bool](p, `Boolean(document.querySelector('th[aria-sort=descending]'))`) {
		t.Errorf("after a reload the first feature is %s, want %s and the same order", got, most)
	}
	p.do(chromedp.Click("//nav//a[text()='Leases']"))
	p.waitForText("tbody tr", "cad")
	p.do(chromedp.Click("//button[text()='User']"))
	p.waitFor("the order by user", `(() => { const users = [...document.querySelectorAll('tbody td:nth-child(2)')].map((e) => e.textContent); return users.length > 2 && users.every((u, i) => !i || users[i - 1] <= u); })()`)
	p.do(chromedp.NavigateBack())
	p.waitFor("the overview again, as it was", `document.querySelector('nav a[aria-current]')?.text === 'Overview' && document.querySelector('th[aria-sort=descending]')`)
}

// testConsoleMotion checks that nothing is animated if the user prefers reduced motion.
func testConsoleMotion(t *testing.T, p *page) {
	emulate := func(value string) {
		if _, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-reduced-motion", Value: value}}}); err != nil {
			t.Fatal(err)
		}
	}
	emulate("reduce")
	defer emulate("")
	if n := eval[int](p, `[...document.querySelectorAll('*')].filter((e) => getComputedStyle(e).transitionDuration !== '0s' || getComputedStyle(e).animationName !== 'none').length`); n != 0 {
		t.Errorf("%d elements move", n)
	}
}

// The cluster requires access tokens. The test checks which roles can view and revoke leases, and that no data stays on
// the screen after a token is revoked or the user signs out.
func TestDashboardShowsOnlyWhatEachRoleAllows(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withFeatures(sampleFeature("cad", 10, longTTLProfile)))
	defer p.leave()
	s.checkout(t, "cad", "ann", "ws1")
	s.checkout(t, "cad", "bob", "ws2")
	viewer, operator, client := s.newToken(t, "--role", "viewer"), s.newToken(t, "--role", "operator"), s.clientToken
	viewerID := strings.Split(viewer, "_")[1]
	signIn := func(token string) {
		t.Helper()
		p.waitFor("the sign-in dialog", `document.getElementById('door').open && document.activeElement.id === 'token'`)
		p.do(typeInto("token", token), chromedp.KeyEvent(kb.Enter))
	}
	signOut := func() {
		t.Helper()
		p.do(chromedp.Click(chromedp.ID("leave")))
		p.waitFor("the sign-in dialog", `document.getElementById('door').open && !localStorage.getItem('seatkeeper-token')`)
	}

	p.do(chromedp.Navigate(s.url(s.Nodes[0]) + "/ui/#leases?search=ann"))
	p.waitFor("the sign-in dialog", `document.getElementById('door').open`)
	p.screenshot("door")
	p.checkAccessibleNames("the sign-in dialog", 3)
	signIn("skt_wrong")
	p.waitForText("#door", "The access token was rejected")
	p.screenshot("door-wrong")
	if eval[bool](p, `document.body.innerText.includes('cad')`) {
		t.Error("the page shows data before sign-in")
	}

	signIn(viewer)
	p.waitForText("tbody tr", "ann")
	p.waitForText("#source", "signed in as viewer")
	p.waitForText(".card .empty", "requires the operator role. You are signed in as viewer")
	p.waitFor("the revoke buttons to be hidden", `![...document.querySelectorAll('button.kill')].some((e) => e.checkVisibility())`)
	if n := eval[int](p, `document.querySelectorAll('tbody tr').length`); n != 1 {
		t.Errorf("%d rows: the search in the URL was lost during sign-in", n)
	}
	p.screenshot("viewer")

	// Revoking the access token clears the page.
	s.mustSucceed(t, "token", "revoke", viewerID)
	p.waitFor("the sign-in dialog", `document.getElementById('door').open`)
	p.waitForText("#door", "The access token was rejected")
	p.waitFor("the page to be cleared", `!document.getElementById('main').checkVisibility() && !document.body.innerText.includes('ws1') && !document.getElementById('source').innerText`)

	signIn(client)
	p.waitForText(".empty", "The client role cannot view leases")
	signOut()
	signIn(operator)
	p.waitForText("tbody tr", "ann")
	p.do(chromedp.Click(chromedp.CSS(`tbody tr button.kill`)), chromedp.WaitVisible(chromedp.ID("kill")))
	p.confirmKill()
	p.waitForText(".empty", "No results")
	p.waitForText("#said", "Revoked cad from ann")
	signOut()
	if eval[bool](p, `document.body.innerText.includes('bob')`) {
		t.Error("the page still shows leases after sign-out")
	}
}

// When the cluster loses its quorum or the serving node is down, the dashboard marks its data as stale and shows since
// when. It recovers once the nodes are back.
func TestDashboardMarksStaleDataAndRecovers(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withFeatures(sampleFeature("cad", 10, longTTLProfile)))
	defer p.leave()
	s.checkout(t, "cad", "ann", "ws1")
	serving := s.follower(t)
	ui := p.openDashboard(s, serving, "#leases")
	p.waitForText("tbody tr", "ann")
	p.waitFor("normal colors while the data is current", `getComputedStyle(document.getElementById('main')).filter === 'none'`)
	var others []*dev.Node
	for _, n := range s.Nodes {
		if n != serving {
			others = append(others, n)
			n.Kill()
		}
	}
	p.waitForText("#link", "No leader")
	p.waitFor("the time since which there is no leader", `/has had no leader since \d\d:\d\d:\d\d/.test(document.getElementById('news').innerText) && /^for \d+ s$/.test(document.getElementById('age').innerText)`)
	p.waitFor("stale data to turn gray", `getComputedStyle(document.getElementById('main')).filter === 'grayscale(1)'`)
	p.waitForText("tbody tr", "ann") // from the node's local state
	p.screenshot("no-leader")
	p.do(chromedp.Navigate(ui + "#overview"))
	p.waitForText(".findings", "No leader")
	p.waitForText(".tile .value", "No leader")
	p.screenshot("no-leader-overview")

	for _, n := range others {
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	p.waitForText("#link", "Live")
	p.waitFor("normal colors again", `getComputedStyle(document.getElementById('main')).filter === 'none' && document.getElementById('banner').hidden`)

	p.waitForText(".tile", "all 3 nodes online")
	p.allowNetworkErrors(serving.API)
	serving.Kill()
	p.waitForText("#link", "Reconnecting")
	p.waitFor("the time of the last update", `/is unreachable\. Last updated at \d\d:\d\d:\d\d/.test(document.getElementById('news').innerText)`)
	p.waitForText(".tile .value", "Unknown")
	p.waitFor("the title to show the disconnection", `document.title.startsWith('Disconnected: ')`)
	for _, n := range others {
		p.waitForText("#banner a", n.Name)
	}
	p.screenshot("node-lost")
	if err := serving.Start(); err != nil {
		t.Fatal(err)
	}
	p.waitForText("#link", "Live")
	p.waitFor("no banner", `document.getElementById('banner').hidden && !document.title.startsWith('Disconnected')`)
	p.allowNetworkErrors("")
}

// testConsolePagination checks the CSV download, pagination, sorting and the Back button with 10,000 leases.
func testConsolePagination(t *testing.T, p *page) {
	if rows := strings.Count(p.download(), "user-"); rows != 10_000 {
		t.Errorf("the CSV file has %d leases, want 10,000", rows)
	}
	p.do(chromedp.Click("//button[text()='Next']"))
	p.waitForText(".card .head", "51–100 of 10,000")
	p.do(chromedp.Reload())
	p.waitForText(".card .head", "51–100 of 10,000")
	p.do(chromedp.NavigateBack())
	p.waitForText(".card .head", "1–50 of 10,000")
	p.do(chromedp.Click("//button[text()='User']"))
	p.do(chromedp.Click("//button[text()='User']"))
	p.waitForText("tbody tr:first-child", "user-9999") // the sort covers all leases, not only the current page
	p.open("leases?page=3")
	p.waitForText(".card .head", "101–150 of 10,000")
	p.setDisplay(360, 740, false)
	p.script(`document.querySelector('.orders select').id = 'order'`)
	p.fill("order", "-user")
	p.waitForText("tbody tr:first-child", "user-9999")
	p.setDisplay(1360, 900, false)
	p.do(chromedp.Evaluate[chromedp.Void](`(() => { const s = document.getElementById('size'); s.value = '250'; s.dispatchEvent(new Event('change')) })()`))
	p.waitForText(".card .head", "1–250 of 10,000")
	p.do(chromedp.Reload())
	p.waitForText(".card .head", "1–250 of 10,000")
	p.do(chromedp.Evaluate[chromedp.Void](`(() => { const s = document.getElementById('size'); s.value = '50'; s.dispatchEvent(new Event('change')) })()`))
	p.waitForText(".card .head", "1–50 of 10,000")
}
