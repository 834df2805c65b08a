//go:build linux

package e2e

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/console"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The tests in this file find the sections, lists, dialogs and fields in the page, so that they also cover new ones.

// browserNetwork is a proxy between a browser and a node. It can fail, and it notes what the page reads.
type browserNetwork struct {
	*httptest.Server
	forward http.Handler

	mu     sync.Mutex
	down   bool
	broken string        // requests for this path fail
	stall  chan struct{} // if not nil, a change waits until this is closed, and then fails
	reads  map[string]bool
	writes int // how many requests other than GET have arrived
}

// openThroughNetwork signs in to the dashboard through a browserNetwork. The page's pauses between reloads pass ten times as fast.
func (p *page) openThroughNetwork(s *testCluster) *browserNetwork {
	abort := func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	node := &url.URL{Scheme: "https", Host: s.Nodes[0].API}
	n := &browserNetwork{reads: map[string]bool{}, forward: &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(node) }, Transport: &http.Transport{TLSClientConfig: s.tlsConfig()}, ErrorHandler: abort}}
	n.Server = httptest.NewServer(n)
	p.t.Cleanup(func() { n.setDown(true); n.Close() })
	p.allowNetworkErrors(n.Listener.Addr().String())

	p.do(chromedp.Navigate(n.URL + console.Path))
	p.signIn(s.adminToken, "admin")
	p.script(`const real = performance.now.bind(performance); performance.now = () => 10 * real()`)
	return n
}

func (n *browserNetwork) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n.mu.Lock()
	down, stall := n.down || r.URL.Path == n.broken, n.stall
	if r.Method != http.MethodGet {
		n.writes++
	} else if strings.HasPrefix(r.URL.Path, "/v1/") {
		n.reads[r.RequestURI] = true
	}
	n.mu.Unlock()

	if stall != nil && r.Method != http.MethodGet && r.Method != http.MethodHead {
		select {
		case <-stall:
		case <-time.After(waitTimeout):
		}
		down = true
	}
	if down {
		panic(http.ErrAbortHandler)
	}
	n.forward.ServeHTTP(w, r)
}

func (n *browserNetwork) setDown(down bool) {
	n.mu.Lock()
	n.down = down
	n.mu.Unlock()
	if down {
		n.CloseClientConnections()
	}
}

// failChange calls send, and then delayed while the change is on its way. The change then fails, and so do others until failed returns.
func (n *browserNetwork) failChange(t *testing.T, send, delayed, failed func()) {
	t.Helper()
	stall := make(chan struct{})
	set := func(to chan struct{}) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.stall, n.writes = to, 0
	}
	fail := sync.OnceFunc(func() { close(stall) })
	set(stall)
	defer set(nil)
	defer fail()

	send()
	eventually(t, "the request", func() error {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.writes == 0 {
			return fmt.Errorf("the page has sent no change")
		}
		return nil
	})
	delayed()
	fail()
	failed()
}

// markerName matches the names that a secondUser gives to things: a kind, and the number of a round.
var markerName = regexp.MustCompile(`zz[a-z]+\d{3}`)

// secondUser changes the cluster without the dashboard.
type secondUser struct {
	s     *testCluster
	round int
}

func (u *secondUser) name(kind string) string { return fmt.Sprintf("zz%s%03d", kind, u.round) }

// changeEveryList removes what the previous round has added, as far as it still exists, and adds the same under new names.
func (u *secondUser) changeEveryList(t *testing.T) {
	t.Helper()
	s := u.s
	s.cli(t, "kill", "--user", u.name("waiter"), "--yes")
	s.cli(t, "kill", "--user", u.name("colleague"), "--yes")
	s.cli(t, "booking", "cancel", u.name("job"))
	s.cli(t, "token", "revoke", "--user", u.name("colleague"))
	s.cli(t, "license", "remove", u.name("license"), "--yes")
	u.round++

	feature := u.name("feature")
	s.applyLicense(t, u.name("license"), unsharedEntry(feature, 2, "profile: "+formatProfile(longTTLProfile)))
	s.newToken(t, "--role", "client", "--user", u.name("colleague"))
	s.checkout(t, feature, u.name("colleague"), "ws1")
	s.mustSucceed(t, "booking", "create", u.name("job"), feature, "--for", "1h")
	if s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: feature, User: u.name("denied")}) == nil {
		t.Fatal("a full pool granted a seat")
	}
	if err := s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: feature, User: u.name("waiter"), QueueMs: 600_000}); client.ReasonOf(err) != "queued" {
		t.Fatal(err)
	}
	s.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml",
		fmt.Sprintf("groups: [{name: %s, members: [ann]}]\nexclude: [{feature: %s, group: %[1]s}]\n", u.name("group"), feature)))
	s.mustSucceed(t, "usage", "import", "--zone", "UTC", writeTempFile(t, "debug.log", dailyLog(u.name("vendor"), "draw", "kim", time.Now().AddDate(0, 0, -3), 1)))
}

// forEachSection runs a subtest in each section of the menu.
func (p *page) forEachSection(n *browserNetwork, test func(t *testing.T, section string)) {
	p.waitForText("#nav a", "Mirrors") // it is the last one to be listed
	for _, section := range eval[[]string](p, `[...document.querySelectorAll('#nav a:not([hidden])')].map((a) => a.hash.slice(1))`) {
		p.run(section, func(t *testing.T) {
			p.open(section)
			n.mu.Lock()
			n.reads = map[string]bool{"/v1/status": true}
			n.mu.Unlock()
			p.reopen(section)
			test(t, section)
		})
	}
}

// reopen leaves a section and opens it again.
func (p *page) reopen(section string) {
	p.t.Helper()
	p.script(`location.hash = 'feature'`)
	p.waitForText("main", "does not name a feature")
	p.open(section)
}

// listedNames returns the marker names in each visible table.
func (p *page) listedNames() map[string][]string {
	names := map[string][]string{}
	for label, text := range eval[map[string]string](p, `Object.fromEntries([...document.querySelectorAll('main .scroll')]
		.filter((e) => e.checkVisibility()).map((e) => [e.ariaLabel, e.innerText]))`) {
		names[label] = markerName.FindAllString(text, -1)
	}
	return names
}

// waitForAgreement waits until the page shows no error, its tables have the wanted names, and they have no name that the API's
// responses to the page's requests lack.
func (p *page) waitForAgreement(s *testCluster, n *browserNetwork, wanted map[string][]string) {
	p.t.Helper()
	eventually(p.t, "the page to agree with the API", func() error {
		if text := eval[string](p, `[...document.querySelectorAll('main .error')].map((e) => e.innerText).join('')`); text != "" {
			return fmt.Errorf("the page shows the error %q", text)
		}
		listed := p.listedNames()
		for table, names := range wanted {
			for _, name := range names {
				if !slices.Contains(listed[table], name) {
					return fmt.Errorf("the table %s lacks %s", table, name)
				}
			}
		}

		responses := n.responses(p.t, s)
		for table, names := range listed {
			for _, name := range names {
				if !strings.Contains(responses, name) {
					return fmt.Errorf("the table %s has %s, but the API does not", table, name)
				}
			}
		}
		return nil
	})
}

// responses repeats the page's reads.
func (n *browserNetwork) responses(t *testing.T, s *testCluster) string {
	n.mu.Lock()
	reads := slices.Collect(maps.Keys(n.reads))
	n.mu.Unlock()
	var all strings.Builder
	for _, uri := range reads {
		all.WriteString(s.get(t, s.Nodes[0], uri))
	}
	return all.String()
}

func TestEverySectionFollowsASecondUserAndRecoversFromAnOutage(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 1, longTTLProfile)))
	other := &secondUser{s: s}
	other.changeEveryList(t)
	n := p.openThroughNetwork(s)
	defer p.leave()

	p.forEachSection(n, func(t *testing.T, section string) {
		// The section has just been loaded. Each table must show the same kinds of names after every round.
		kinds := map[string][]string{}
		for table, names := range p.listedNames() {
			for _, name := range names {
				if kind := name[2 : len(name)-3]; name == other.name(kind) {
					kinds[table] = append(kinds[table], kind)
				}
			}
		}
		if len(kinds) == 0 && section != "cluster" {
			t.Fatalf("changeEveryList changes no list of this section:\n%s", p.visibleText())
		}
		nextRound := func() map[string][]string {
			other.changeEveryList(t)
			wanted := map[string][]string{}
			for table := range kinds {
				for _, kind := range kinds[table] {
					wanted[table] = append(wanted[table], other.name(kind))
				}
			}
			return wanted
		}
		p.waitForAgreement(s, n, nextRound())

		n.setDown(true)
		defer n.setDown(false)
		p.waitForText("#link", "Reconnecting")
		p.reopen(section)
		wanted := nextRound()
		n.setDown(false)
		p.waitForText("#link", "Live")
		p.waitForAgreement(s, n, wanted)
	})
}

// findActions is a script that maps the names of a section's actions to their buttons. A button that opens a dialog ends in "…".
// Of the rows, only those of the second user are changed.
const findActions = `Object.fromEntries([...document.querySelectorAll('main button')]
	.filter((b) => b.textContent.endsWith('…') && !b.closest('[hidden]') && (b.closest('tr, li')?.textContent.includes('zz') ?? true))
	.map((b) => [b.closest('section').ariaLabel + ': ' + b.textContent, b]))`

func TestEveryChangeShowsThatItIsDelayedOrHasFailedAndCanBeRepeated(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 1, longTTLProfile)))
	other := &secondUser{s: s}
	other.changeEveryList(t)
	n := p.openThroughNetwork(s)
	defer p.leave()

	// These actions need particular input. For the others, it is enough to click, and to fill in the required fields.
	starts := map[string]func(t *testing.T){
		"Licenses: Choose a file…": func(t *testing.T) { p.dropFile(s.cadLicense(t, other.name("typed"), "default", "expiry: never")) },
		"Licenses: Trust a key…":   func(t *testing.T) { p.press("Trust a key"); p.fill("key-text", newKeyPair(t, "zeta").public) },
		"Rules: Edit…": func(*testing.T) {
			p.press("Edit")
			p.fill("policy-text", fmt.Sprintf("exclude: [{feature: cad, user: %s}]", other.name("typed")))
			p.press("Apply")
		},
	}
	var tried []string
	p.forEachSection(n, func(t *testing.T, section string) {
		nextRound := func() {
			other.changeEveryList(t)
			p.reopen(section)
			if section == "overview" { // the alarms come with a later frame than the lists
				p.waitForText("[aria-label=Alarms] li[data-level=warn]", other.name("feature"))
			}
		}
		nextRound()
		for _, action := range eval[[]string](p, `Object.keys(`+findActions+`)`) {
			tried = append(tried, action)
			nextRound()
			p.waitForAgreement(s, n, nil)
			if start := starts[action]; start != nil {
				start(t)
			} else {
				p.waitFor(action, fmt.Sprintf(`((b) => b && (b.click(), true))(%s[%q])`, findActions, action))
			}
			testDialogsOfAction(p, n, other.name("typed"))
			p.waitForAgreement(s, n, nil)
			if typed := other.name("typed"); strings.Contains(n.responses(t, s), typed) {
				p.waitFor(typed, fmt.Sprintf(`document.querySelector('main').textContent.includes(%q)`, typed))
			}
		}
		if eval[bool](p, `Boolean(document.querySelector('main td input'))`) {
			tried = append(tried, section+": field")
			testFieldInTable(p, s, n)
		}
	})
	wantWords(t, "the changes that were found", strings.Join(tried, "\n"), "Silence…", "Bookings: Cancel…", "Colleagues: Remove…", "renewal: field")
}

// testDialogsOfAction goes through the steps of the open dialog. Each change is delayed, fails, and is repeated.
func testDialogsOfAction(p *page, n *browserNetwork, text string) {
	const submit = `document.querySelector('dialog[open] [type=submit]')`
	p.waitFor("a dialog", submit)
	for {
		p.waitFor("the dialog to load", `!`+submit+`?.disabled`)
		id := eval[string](p, `document.querySelector('dialog[open]')?.id ?? ''`)
		if id == "" {
			return
		}
		if !eval[bool](p, `Boolean(`+submit+`)`) {
			p.script(`document.querySelector('dialog[open] .buttons > :last-child').click()`)
			continue
		}

		p.script(`for (const field of document.querySelectorAll('dialog[open] input:invalid')) field.value = %q`, text)
		n.failChange(p.t, func() { p.script(submit + `.click()`) }, func() {
			p.do(chromedp.KeyEvent(kb.Escape), chromedp.KeyEvent(kb.Escape))
			p.waitForText("#"+id+"[open]", "Saving…")
			p.waitForCount("dialog[open] :enabled:not([hidden])", "", 0)
		}, func() {
			p.waitForText("#"+id+"[open] .error", "Request failed")
			p.screenshotOfWindow("failed-" + id)
		})
		p.confirmDialog(id)
	}
}

func testFieldInTable(p *page, s *testCluster, n *browserNetwork) {
	const value, cell = "4321", "td:has(#typed)"
	p.script(`document.querySelector('main td input').id = 'typed'`)
	p.do(typeInto("typed", value))
	enter := func() { p.do(chromedp.KeyEvent(kb.Enter)) }
	p.waitForText(cell, "Press Enter to save")
	n.failChange(p.t, enter, func() { p.waitForText(cell, "Saving…") }, func() {
		p.waitForText(cell, "Saving failed")
		p.screenshotOfWindow("failed-field")
	})

	enter()
	p.waitFor("the saved value", fmt.Sprintf(`[...document.querySelectorAll('main td input')].some((f) => f.value === %q && !/sav/i.test(f.closest('td').innerText))`, value))
	wantWords(p.t, "the API's responses", n.responses(p.t, s), value)
}

func TestFailedRequestKeepsThePlaceOnThePageAndClaimsNoChange(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 1, longTTLProfile)))
	var entries []string
	for i := range 80 {
		entries = append(entries, entry(fmt.Sprint("feature", i), "1", 1))
	}
	s.applyLicense(t, "long", strings.Join(entries, "\n"))
	n := p.openThroughNetwork(s)
	defer p.leave()
	breakPath := func(path string) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.broken = path
	}

	p.open("licenses")
	p.script(`window.chosen = document.querySelectorAll('main tbody button')[50]; chosen.focus(); window.place = scrollY`)
	p.waitFor("the page to scroll", `place > 0`)
	breakPath("/v1/licenses")
	p.waitFor("an error in view instead of the list", `((e) => e && e.getBoundingClientRect().bottom <= innerHeight + 1)(document.querySelector('main .empty.error')) &&
		!document.querySelector('main').innerText.includes('feature50') && document.activeElement !== chosen`)
	breakPath("/v1/licenses/remove/check")
	p.waitFor("the same place and focus", `scrollY === place && document.activeElement === chosen`)

	p.script(`chosen.click()`)
	p.waitForText("#remove .error", "is unreachable")
	p.waitForCount("#remove .error", "may have been applied", 0)
}
