//go:build linux

package e2e

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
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
	p := openBrowser(t)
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
	p.run("a node at its stream limit links to other nodes", func(t *testing.T) {
		p.leave()
		awaitStreams(t, 0)
		for range 64 {
			resp, err := http.Get(server.URL + "/ui/events")
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
		}
		p.do(chromedp.Navigate(ui))
		p.waitForText("#banner", "too many dashboards open")
		p.waitForText("#banner a", "node-2")
	})
	p.waitForText("#link", "Live")
	p.run("dead connections are noticed and replaced", func(t *testing.T) {
		p.await(`Promise.all([1, 2, 3, 4, 5].map(() => fetch('/v1/queue', { cache: 'no-store', credentials: 'omit' }).then((r) => r.text()))).then(String)`) // idle ones too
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
