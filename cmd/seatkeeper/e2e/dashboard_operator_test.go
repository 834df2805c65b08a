//go:build linux

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// hostileNames would act as markup, script or a format string if they were not escaped.
var hostileNames = []string{
	`<img src=x onerror="window.owned=1">`,
	`"><script>window.owned=2</script>`,
	`'-alert(1)-' {{constructor.constructor('window.owned=3')()}}`,
	`${window.owned=4} %s %c`,
	"\u202eevil\u2066 أحمد", // bidirectional control characters, which reverse the surrounding text
}

// The subtests cover an operator's tasks and share one cluster and one browser. The last subtest kills the leader.
func TestDashboardSupportsOperatorTasksInARealBrowser(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withFeatures(sampleFeature("cad", 10, longTTLProfile), sampleFeature("solver", 5, longTTLProfile), sampleFeature("mesh", 2, longTTLProfile)))
	defer p.leave()
	at := s.follower(t)
	p.setDisplay(1360, 900, false)
	ui := p.openDashboard(s, at, "")

	t.Run("loads and shows the leader", func(t *testing.T) {
		p.t = t
		resp, err := chromedp.Run(p.ctx, chromedp.NavigateResponse(s.url(at)+"/"))
		if err != nil {
			t.Fatal(err)
		}
		if resp.URL != ui {
			t.Errorf("/ redirects to %s, want %s", resp.URL, ui)
		}
		csp := fmt.Sprint(resp.Headers["content-security-policy"]) // HTTP/2 has lowercase header names
		for _, want := range []string{"default-src 'none'", "script-src 'self'", "frame-ancestors 'none'", "require-trusted-types-for 'script'"} {
			if !strings.Contains(csp, want) {
				t.Errorf("Content-Security-Policy is %q, want %s in it", csp, want)
			}
		}
		p.waitForText(".chips", s.leader(t).Name+" leader")
		p.waitForText(".tile .value", "0 of 3")
		p.waitForText("#link", "Live")
		p.waitForText(".tile .value", "No alarms")
		for _, section := range sections {
			p.open(section)
			p.waitForCount(".empty.error", "", 0)
		}
		p.do(chromedp.Navigate(ui + "#overview"))
	})

	t.Run("a checkout shows without a reload", func(t *testing.T) {
		p.t = t
		eval[bool](p, `(window.sameDocument = true)`)
		for i := range 2 {
			s.checkout(t, "mesh", fmt.Sprintf("user%d", i), "ws1")
		}
		s.checkout(t, "cad", "ann", "ws1")
		p.waitForText("tbody tr", "2 of 2")
		p.waitForText(".tile .value", "1 of 3")
		if !eval[bool](p, `window.sameDocument === true`) {
			t.Error("the page was loaded again")
		}
		p.waitForText(".plot .now", "2 of 2, peak 2")
		p.screenshot("overview")
	})

	t.Run("hostile names are escaped", func(t *testing.T) { p.t = t; testHostileNames(t, p, s) })
	t.Run("search and filters", func(t *testing.T) { p.t = t; testConsoleSearch(t, p) })
	t.Run("revoke dialog", func(t *testing.T) { p.t = t; testConsoleKill(t, p, s) })
	t.Run("keyboard navigation", func(t *testing.T) { p.t = t; testConsoleKeyboard(t, p, s, ui) })
	t.Run("denials and policy", func(t *testing.T) { p.t = t; testConsoleDenialsAndPolicy(t, p, s, ui) })
	t.Run("plots", func(t *testing.T) { p.t = t; testConsolePlots(t, p, ui) })
	t.Run("sort order survives navigation", func(t *testing.T) { p.t = t; testConsoleSortOrder(t, p, ui) })
	t.Run("reduced motion", func(t *testing.T) { p.t = t; testConsoleMotion(t, p) })
	t.Run("every section", func(t *testing.T) {
		p.t = t
		for _, section := range sections {
			p.open(section)
			if n := eval[int](p, `document.querySelectorAll('td img, td script, td b, td i:not(.used, .late, .kept, .unpaid)').length`); n != 0 || eval[bool](p, `'owned' in window`) {
				t.Errorf("%s: %d elements were injected by a name", section, n)
			}
			p.checkAccessibleNames(section, 8) // every page has at least the navigation links
			p.setDisplay(1100, 800, false)
			if cut := eval[string](p, `[...document.querySelectorAll('button.kill, .level, td.ends')].filter((e) => e.checkVisibility()).filter((e) => {
				const r = (e.matches('td') ? e.firstElementChild : e).getBoundingClientRect(); // a cell is as high as its whole row
				return r.right > innerWidth || r.height > 48;
			}).map((e) => e.textContent).join()`); cut != "" {
				t.Errorf("%s: on a small desktop screen, these elements are cut off or wrapped: %s", section, cut)
			}
			p.screenshot(section + "-desk")
			p.setDisplay(360, 740, false)
			if wide := eval[int](p, `document.documentElement.scrollWidth`); wide > 360 {
				t.Errorf("%s is %d pixels wide on a screen of 360", section, wide)
			}
			p.setDisplay(1360, 900, false)
		}
	})
	t.Run("the leader dies", func(t *testing.T) { p.t = t; testConsoleLeaderDies(t, p, s) })
}

func testHostileNames(t *testing.T, p *page, s *testCluster) {
	for _, name := range hostileNames {
		s.checkout(t, "cad", name, name)
	}
	p.do(chromedp.Navigate(eval[string](p, `location.origin + '/ui/#leases'`)))
	for _, name := range hostileNames {
		// Bidirectional control characters are displayed as replacement characters.
		name = strings.NewReplacer("\u202e", "\ufffd", "\u2066", "\ufffd").Replace(name)
		p.waitFor(name, fmt.Sprintf(`[...document.querySelectorAll('td')].some((e) => e.textContent === %s)`, quoteJS(name)))
	}
	if n := eval[int](p, `document.querySelectorAll('td img, td script').length`); n != 0 {
		t.Errorf("%d elements were injected by a name", n)
	}
	if eval[bool](p, `'owned' in window`) {
		t.Error("a name ran as a script")
	}
}

func testConsoleSearch(t *testing.T, p *page) {
	p.do(typeInto("search", "ANN"))
	p.waitFor("one row", `document.querySelectorAll('tbody tr').length === 1`)
	p.waitForText("tbody tr", "ann")
	p.do(typeInto("search", "nobody-is-called-so"))
	p.waitForText(".empty", "No results")
	p.do(chromedp.Evaluate[chromedp.Void](`(() => { const s = document.getElementById('search'); s.value = ''; const f = document.getElementById('feature'); f.value = 'mesh'; f.dispatchEvent(new Event('change')) })()`))
	p.waitFor("two rows of mesh", `document.querySelectorAll('tbody tr').length === 2`)
	if hash := eval[string](p, `location.hash`); hash != "#leases?feature=mesh" {
		t.Errorf("the URL ends with %s, want the filter in it", hash)
	}
}

// quoteJS returns s as a JavaScript string literal.
func quoteJS(s string) string {
	text, _ := json.Marshal(s)
	return string(text)
}

// typeInto replaces the contents of a field by typing on the keyboard.
func typeInto(id, text string) chromedp.Action[chromedp.Void] {
	return func(ctx context.Context, tab *chromedp.Target) (chromedp.Void, error) {
		if _, err := chromedp.Evaluate[chromedp.Void](fmt.Sprintf(`document.getElementById(%q).select()`, id))(ctx, tab); err != nil {
			return chromedp.Void{}, err
		}
		return chromedp.KeyEvent(text)(ctx, tab)
	}
}

func testConsoleKill(t *testing.T, p *page, s *testCluster) {
	p.do(chromedp.Click(chromedp.CSS(`tbody tr button.kill`)), chromedp.WaitVisible(chromedp.ID("kill")))
	p.waitForText("#kill", "mesh")
	p.waitForText("#kill button.danger", "Revoke from user")
	p.screenshot("kill")
	p.do(chromedp.KeyEvent(kb.Escape))
	p.waitFor("the dialog to close", `!document.getElementById('kill')?.open`)
	if n := s.inUse(t, "mesh"); n != 2 {
		t.Fatalf("after Escape %d seats of mesh are in use, want 2", n)
	}
	p.do(chromedp.Click(chromedp.CSS(`tbody tr button.kill`)), chromedp.WaitVisible(chromedp.ID("kill")))
	p.confirmKill()
	p.waitFor("one row of mesh", `document.querySelectorAll('tbody tr').length === 1`)
	s.waitInUse(t, "mesh", 1)
}

// confirmKill confirms the revoke dialog and waits until it closes.
func (p *page) confirmKill() {
	p.t.Helper()
	p.do(chromedp.Click(chromedp.CSS(`#kill button.danger:enabled`)))
	p.waitForKillDialog()
}

// waitForKillDialog waits until the revoke dialog closes. It confirms again if the dialog shows an error, because the
// cluster can briefly have no leader.
func (p *page) waitForKillDialog() {
	p.t.Helper()
	p.waitFor("the dialog to close", `(() => {
		const [dialog, yes] = [document.getElementById('kill'), document.querySelector('#kill button.danger')];
		if (dialog?.open && !yes.disabled && dialog.querySelector('.error').textContent) yes.click();
		return !dialog?.open;
	})()`)
}

// pressSlash presses "/" like a real keyboard: the page handles the key, so no character is typed. chromedp.KeyEvent
// would always type the character into whichever element has the focus by then.
var pressSlash = chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error {
	for _, kind := range []input.DispatchKeyEventType{input.DispatchKeyEventTypeRawKeyDown, input.DispatchKeyEventTypeKeyUp} {
		if _, err := cdp.Call(ctx, tab, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: kind, Key: "/", Code: "Slash"}); err != nil {
			return err
		}
	}
	return nil
})

// testConsoleKeyboard navigates from the top of the page and revokes a lease, using only the keyboard.
func testConsoleKeyboard(t *testing.T, p *page, s *testCluster, ui string) {
	s.checkout(t, "solver", "kim", "ws9")
	p.do(chromedp.Navigate("about:blank"), chromedp.Navigate(ui))
	p.waitForText("#link", "Live")
	p.do(chromedp.KeyEvent(kb.Tab))
	if got := eval[string](p, `document.activeElement.textContent`); got != "Skip to main content" {
		t.Errorf("the first tab stop is %q, want the skip link", got)
	}
	p.do(pressSlash)
	p.waitFor("the search field", `document.activeElement?.id === 'search'`)
	p.do(chromedp.KeyEvent("kim"))
	p.waitFor("one row", `document.querySelectorAll('tbody tr').length === 1`)
	for range 24 { // in the tab order, the filters and the sortable column headers come before the Revoke button
		if eval[bool](p, `document.activeElement.matches('button.kill')`) {
			break
		}
		p.do(chromedp.KeyEvent(kb.Tab))
		if eval[bool](p, `document.activeElement.matches('button, input, select, a, [tabindex]') && getComputedStyle(document.activeElement).outlineStyle === 'none'`) {
			t.Errorf("no focus outline is visible on %s", eval[string](p, `document.activeElement.outerHTML.slice(0, 80)`))
		}
	}
	if name := eval[string](p, `document.activeElement.getAttribute('aria-label')`); !strings.Contains(name, "Revoke solver from kim on ws9") {
		t.Fatalf("Tab leads to %q, want the button that revokes kim's lease", name)
	}
	p.do(chromedp.KeyEvent(kb.Enter), chromedp.WaitVisible(chromedp.ID("kill")))
	if got := eval[string](p, `document.activeElement.textContent`); got != "Cancel" {
		t.Errorf("the dialog's initial focus is on %q, want Cancel", got)
	}
	p.do(chromedp.KeyEvent(kb.Tab), chromedp.KeyEvent(kb.Enter))
	p.waitForKillDialog()
	s.waitInUse(t, "solver", 0)
	p.waitForText("#said", "Revoked")
	p.waitForText(".empty", "No results")
	if eval[bool](p, `document.activeElement === document.body`) {
		t.Error("the focus was lost after the revocation")
	}
}

func testConsoleDenialsAndPolicy(t *testing.T, p *page, s *testCluster, ui string) {
	if err := s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: "solver", Count: proto.Int32(9), User: "<b>greedy</b>", Host: "ws7"}); client.ReasonOf(err) != lease.TooManyRequested {
		t.Fatalf("nine seats of five: %v", err)
	}
	// Create a queue entry and a booking (seats that are set aside for a job), both with names that must be escaped.
	if err := s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: "mesh", Count: proto.Int32(2), QueueMs: 600_000, User: hostileNames[0], Host: hostileNames[1]}); client.ReasonOf(err) != "queued" {
		t.Fatal(err)
	}
	eventually(t, "a booking", func() error {
		_, err := pb.NewQueueClient(s.conn.Client).BookingCreate(t.Context(), &pb.BookingCreateRequest{Id: "nightly-7", Feature: "cad", Count: proto.Int32(2),
			ForMs: 3_600_000, User: hostileNames[0], Project: hostileNames[3]})
		return err
	})
	if err := s.causeDenial(t.Context(), hostileNames[2]); err != nil {
		t.Fatal(err)
	}
	body := `{"policy":{"groups":[{"name":"staff","members":["ann","<i>bob</i>"]}],"rules":[{"kind":"max","feature":"cad","who_type":"user","who":"ann","seats":3}]}}`
	eventually(t, "a policy", func() error {
		refused, err := post(t.Context(), s.adminHTTP, s.url(s.leader(t)), "/v1/policy", body, &pb.PolicyApplyResponse{})
		if refused != nil {
			err = errors.New(refused.Message)
		}
		return err
	})
	p.do(chromedp.Navigate("about:blank"), chromedp.Navigate(ui+"#queue"))
	p.waitForText("[aria-label=Queue] tbody tr", "2 × mesh")
	p.waitForText("[aria-label=Bookings] tbody tr", "nightly-7")
	for _, name := range []string{hostileNames[0], hostileNames[1], hostileNames[3]} {
		p.waitFor(name, fmt.Sprintf(`[...document.querySelectorAll('td')].some((e) => e.textContent === %s)`, quoteJS(name)))
	}
	p.open("denials")
	p.waitForText("tbody tr", "too_many_requested")
	p.waitForText("tbody tr", "<b>greedy</b>")
	p.waitForText("td", hostileNames[2])
	p.open("policy")
	p.waitForText("tbody tr", "user ann")
	p.waitForText("tbody tr", "<i>bob</i>")
	p.do(chromedp.Navigate(ui))
	p.waitForText(".card .head", "since the cluster was created, from usage records")
}

// causeDenial requests more seats than are licensed. It returns an error unless the request is denied for that reason.
func (s *testCluster) causeDenial(ctx context.Context, user string) error {
	err := s.tryCheckout(ctx, &pb.CheckoutRequest{Feature: "solver", Count: proto.Int32(99), User: user, Host: user})
	if client.ReasonOf(err) != lease.TooManyRequested {
		return fmt.Errorf("99 of five seats: %v", err)
	}
	return nil
}

func testConsoleLeaderDies(t *testing.T, p *page, s *testCluster) {
	// The leader may have changed since the test began, so load the page from a node that is a follower now.
	old := s.leader(t)
	serving := s.Nodes[slices.IndexFunc(s.Nodes, func(n *dev.Node) bool { return n != old })]
	p.openDashboard(s, serving, "")
	p.waitForText(".chips", old.Name+" leader")
	eval[bool](p, `(window.sameDocument = true)`)
	old.Kill()
	next := s.leader(t)
	p.waitForText(".chips", next.Name+" leader")
	p.waitForText(".chips", old.Name+" unreachable")
	p.waitForText(".findings", "is unreachable")
	p.waitForText("#link", "Live")
	p.screenshot("leader-lost")
	s.checkout(t, "solver", "after", "ws1")
	p.waitForText("tbody tr", "1 of 5")
	if !eval[bool](p, `window.sameDocument === true`) {
		t.Error("the page was loaded again")
	}

	// When the node that serves the page is also killed, the page reports it and links to the other nodes.
	p.allowNetworkErrors(serving.API)
	var left string
	for _, n := range s.Nodes {
		switch n {
		case old:
		case serving:
			n.Kill()
		default:
			left = n.Name
		}
	}
	p.waitForText("#link", "Reconnecting")
	p.waitForText("#banner", "is unreachable")
	p.waitForText("#banner a", left)
}

// With 10,000 leases, the server does the pagination and the search, so the page stays small.
func TestDashboardPaginatesTenThousandLeases(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	const many = 10_000
	s := startCluster(t, withFeatures(unsharedFeature("cad", many+500, longTTLProfile), sampleFeature("solver", 5, longTTLProfile)))
	defer p.leave()
	s.checkoutMany(t, "cad", many)
	p.setDisplay(1360, 900, false)
	p.openDashboard(s, s.follower(t), "#leases")
	p.waitForText(".card .head", "1–50 of 10,000")
	testConsolePagination(t, p)
	if n := eval[int](p, `document.querySelectorAll('tbody tr').length`); n != 50 {
		t.Errorf("%d rows are on the page, want 50", n)
	}
	p.screenshot("many")
	p.do(chromedp.SendKeys(chromedp.ID("search"), "user-7777"))
	p.waitFor("one row", `document.querySelectorAll('tbody tr').length === 1`)
	p.waitForText("tbody tr", "user-7777")
	p.do(chromedp.Click(chromedp.CSS(`tbody tr button.kill`)), chromedp.WaitVisible(chromedp.ID("kill")))
	p.confirmKill()
	s.waitInUse(t, "cad", many-1)
	p.waitForText(".empty", "No results")
	p.do(chromedp.Navigate(eval[string](p, `location.origin + '/ui/#overview'`)))
	p.waitForText("tbody tr", "9,999 of 10,500")
	p.screenshot("many-overview")
}

// checkoutMany checks out one seat for each of n users, each in its own session.
func (s *testCluster) checkoutMany(t *testing.T, feature string, n int) {
	t.Helper()
	var g errgroup.Group
	g.SetLimit(24)
	for i := range n {
		g.Go(func() error {
			return s.tryCheckout(context.Background(), &pb.CheckoutRequest{Feature: feature,
				User: fmt.Sprintf("user-%d", i), Host: fmt.Sprintf("ws-%03d.example.com", i%300), Display: fmt.Sprintf(":%d", i%8)})
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
}

func TestCrossSiteRequestsCannotRevokeLeases(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	// Authentication is off, because a request from another website would have no access token and be rejected for that reason.
	s := startCluster(t, plain(), withFeatures(sampleFeature("cad", 3, longTTLProfile)))
	s.checkout(t, "cad", "ann", "ws1")
	for name, headers := range map[string][]string{
		"a form on another site":                     {"Sec-Fetch-Site", "cross-site"},
		"an old browser that sends only Origin":      {"Origin", "https://evil.example"},
		"same origin without the dashboard's header": {"Sec-Fetch-Site", "same-origin"},
		"another origin with the dashboard's header": {"Sec-Fetch-Site", "same-site", "X-Seatkeeper-Console", "1"},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.url(s.leader(t))+"/v1/kill", strings.NewReader(`{"user":"ann"}`))
		if err != nil {
			t.Fatal(err)
		}
		for i := 0; i < len(headers); i += 2 {
			req.Header.Set(headers[i], headers[i+1])
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusForbidden {
			t.Errorf("%s: got %d, want 403", name, resp.StatusCode)
		}
	}
	if n := s.inUse(t, "cad"); n != 1 {
		t.Errorf("%d seats in use, want 1", n)
	}
}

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
	p.waitForText(".card .head", "from usage records") // wait for the usage charts, because adding them moves the other charts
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
