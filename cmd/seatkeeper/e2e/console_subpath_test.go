//go:build linux

package e2e

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/chromedp/chromedp"
)

// The proxy behaves like nginx with "location /licenses/ { proxy_pass http://node/; }". It removes the prefix, replaces
// the Host header, and rewrites nothing in the responses.
func TestDashboardWorksUnderAReverseProxySubpath(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, plain(), withFeatures(sampleFeature("cad", 3, longTTLProfile))) // the test enables authentication later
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
	p.waitFor("the provider's form", `document.readyState === 'complete' && document.getElementById('password')`)
	p.do(typeInto("username", "zoë"), typeInto("password", "pw"), chromedp.Click(chromedp.CSS("button")))
	p.waitForText("tbody tr", "ann")
	p.do(chromedp.Click(chromedp.CSS(`tbody tr button.kill`)), chromedp.WaitVisible(chromedp.ID("kill")))
	p.confirmKill()
	p.waitFor("the lease to be revoked", `!document.querySelector('tbody tr button.kill')`)

	p.do(chromedp.Navigate(proxy.URL + "/other-cluster/ui/"))
	p.waitFor("another subpath to ask for its own access token", signedOut)
}
