//go:build linux

package e2e

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// firewall is a listener that simulates a firewall that loses its connection state. After generation is incremented,
// existing connections stay open but their responses are dropped.
type firewall struct {
	net.Listener
	generation atomic.Int32
}

type firewalled struct {
	net.Conn
	wall       *firewall
	generation int32
}

func (f *firewall) Accept() (net.Conn, error) {
	c, err := f.Listener.Accept()
	return firewalled{c, f, f.generation.Load()}, err
}

func (c firewalled) Write(p []byte) (int, error) {
	if c.generation != c.wall.generation.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// openTab opens a URL in a new tab or window of the same browser. The tab is closed when the test ends.
func (p *page) openTab(address string, window bool) *page {
	ctx, cancel := chromedp.NewContext(p.ctx, chromedp.WithNewWindow(window))
	p.t.Cleanup(cancel)
	if err := chromedp.Do(ctx); err != nil {
		p.t.Fatal(err)
	}
	q := &page{t: p.t, ctx: ctx}
	q.do(chromedp.Navigate(address))
	return q
}

// The test uses HTTP/1.1, where all tabs of a browser share six connections to a host.
func TestDashboardStaysLiveWithManyTabsAndDeadConnections(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openFullBrowser(t)
	var streams atomic.Int32
	awaitStreams := func(t *testing.T, want int32) {
		eventually(t, "streams to end", func() error {
			if n := streams.Load(); n != want {
				return fmt.Errorf("%d are open, want %d", n, want)
			}
			return nil
		})
	}
	api := cannedAPI(t, officeResponses())
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/ui/events" {
			streams.Add(1)
			defer streams.Add(-1)
		}
		api.ServeHTTP(w, r)
	}))
	wall := &firewall{Listener: server.Listener}
	server.Listener = wall
	server.Start()
	t.Cleanup(server.Close)
	defer p.leave()
	ui := server.URL + "/ui/#queue"
	p.do(chromedp.Navigate(ui))
	p.waitForText("#link", "Live")

	p.run("twelve tabs keep only one event stream open", func(t *testing.T) {
		for range 11 {
			p.openTab(ui, false).waitForText(".empty", "The queue is empty")
		}
		p.waitForText("#link", "Paused")
		awaitStreams(t, 1)
	})
	p.waitForText("#link", "Live")
	p.run("seven windows are all live", func(*testing.T) {
		windows := []*page{p}
		for range 6 {
			windows = append(windows, p.openTab(ui, true))
		}
		for _, w := range windows {
			w.waitForText("#link", "Live")
			w.waitForText(".empty", "The queue is empty")
		}
	})
	p.run("dead connections are noticed and replaced", func(t *testing.T) {
		// Make the browser open spare connections, so that the simulated firewall cuts those as well as the connection that
		// carries the dashboard's live updates.
		p.await(`Promise.all([1, 2, 3, 4, 5].map(() => fetch('/v1/queue', { cache: 'no-store', credentials: 'omit' }).then((r) => r.text()))).then(String)`)
		p.script(`const link = document.getElementById('link'), begun = Date.now(); window.states = '';
			new MutationObserver(() => { states += link.textContent + ' after ' + (Date.now() - begun) + ' ms; '; }).observe(link, { childList: true })`)
		wall.generation.Add(1)
		p.waitFor("a new connection", `/Reconnecting.*Live/.test(states)`)
		t.Log(eval[string](p, `states`))
	})
}

func TestDashboardUsesHTTP2OverTLS(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withConfig(func(c *config.Config) { c.TLS.ClientCerts = config.ClientCertsOptional }))
	defer p.leave()
	p.openDashboard(s, s.Nodes[0], "")
	p.waitForText("#link", "Live")
	if got := eval[string](p, `performance.getEntriesByType('navigation')[0].nextHopProtocol`); got != "h2" {
		t.Fatalf("the browser uses the protocol %s", got)
	}
	p.script(`const headers = { Authorization: 'Bearer ' + localStorage.getItem('seatkeeper-token') };
		Promise.all(Array.from({ length: 12 }, () => fetch('events', { cache: 'no-store', headers }))).then((all) => { window.streams = all; })`)
	p.waitFor("twelve more streams at once", `window.streams?.every((s) => s.ok)`)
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
	// A node without a leader drains its connections. Chromium fails a request that it was about to send on such a connection.
	p.allowNetworkErrors(serving.API)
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
	p.waitForText("tbody tr", "ann") // without a leader, the lease is shown from the node's local state
	p.screenshot("no-leader")
	p.do(chromedp.Navigate(ui + "#overview"))
	p.waitForText(".findings", "cannot find a leader")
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
}

// The proxy behaves like nginx with "location /licenses/ { proxy_pass http://node/; }". It removes the prefix, replaces
// the Host header, and rewrites nothing in the responses.
func TestDashboardWorksUnderAReverseProxySubpath(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	// The cluster starts without access tokens, because the test enables authentication later.
	s := startCluster(t, plain(), withFeatures(sampleFeature("cad", 3, longTTLProfile)))
	node := &url.URL{Scheme: "http", Host: s.Nodes[0].API}
	forward := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(node) },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }}
	routes := http.NewServeMux()
	routes.Handle("/licenses/", http.StripPrefix("/licenses", forward))
	routes.Handle("/other-cluster/", http.StripPrefix("/other-cluster", forward))
	routes.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/favicon.ico" { // the browser may ask for this by itself
			t.Errorf("the page requested %s, which is outside its subpath", r.URL)
		}
		http.NotFound(w, r)
	})
	proxy := httptest.NewServer(routes)
	defer proxy.Close()
	defer proxy.CloseClientConnections()
	defer p.leave()

	issuer := startProvider(t, s, proxy.URL+"/licenses/ui/")
	s.mustCheckoutAs(t, "cad", "ann")
	for _, start := range []string{"/licenses/", "/licenses/ui"} {
		p.do(chromedp.Navigate(proxy.URL + start + "?tenant=default"))
		p.waitForText("#link", "Live")
		p.waitFor("the dashboard's URL", `location.pathname + location.search === '/licenses/ui/?tenant=default'`)
	}
	p.leave()

	s.bootstrapACL(t)
	turnOnSignIn(t, s, issuer)
	const signedOut = `document.getElementById('door')?.open`
	p.do(chromedp.Navigate(proxy.URL + "/licenses/ui/#leases"))
	p.waitFor("the sign-in dialog", signedOut)
	p.do(chromedp.Click(chromedp.ID("provider")))
	p.waitFor("the provider's form", `document.getElementById('password')`)
	p.do(typeInto("username", "zoë"), typeInto("password", "pw"), chromedp.Click(chromedp.CSS("button")))
	p.waitForText("tbody tr", "ann")
	p.do(chromedp.Click(chromedp.CSS(`tbody tr button.kill`)), chromedp.WaitVisible(chromedp.ID("kill")))
	p.confirmKill()
	p.waitFor("the lease to be revoked", `!document.querySelector('tbody tr button.kill')`)

	p.do(chromedp.Navigate(proxy.URL + "/other-cluster/ui/"))
	p.waitFor("another subpath to ask for its own access token", signedOut)
}
