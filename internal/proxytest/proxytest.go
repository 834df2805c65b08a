// Package proxytest provides an HTTP CONNECT proxy on the loopback interface for tests.
package proxytest

import (
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// The credentials that every Proxy requires. The password deliberately contains characters that need percent-encoding
// in a URL.
const (
	User            = "proxy-user"
	Password        = "s3cret/@word"
	encodedPassword = "s3cret%2F%40word"
)

// Proxy is a running proxy. The URL field does not include the credentials (see Authorized).
type Proxy struct {
	*httptest.Server
	// Requests counts all requests, including refused ones.
	Requests atomic.Int32
	routes   map[string]string
}

// Start starts a proxy. The routes argument maps each address that clients may request to the address that the proxy
// connects to.
func Start(t testing.TB, routes map[string]string) *Proxy {
	return start(t, routes, httptest.NewServer)
}

// StartTLS is like Start, but clients connect to the proxy with TLS.
func StartTLS(t testing.TB, routes map[string]string) *Proxy {
	return start(t, routes, httptest.NewTLSServer)
}

func start(t testing.TB, routes map[string]string, serve func(http.Handler) *httptest.Server) *Proxy {
	p := &Proxy{routes: routes}
	p.Server = serve(http.HandlerFunc(p.connect))
	t.Cleanup(p.Close)
	return p
}

// Authorized returns the proxy's URL with valid credentials.
func (p *Proxy) Authorized() string {
	return strings.Replace(p.URL, "://", "://"+User+":"+encodedPassword+"@", 1)
}

func (p *Proxy) connect(w http.ResponseWriter, r *http.Request) {
	p.Requests.Add(1)
	if r.Header.Get("Proxy-Authorization") != "Basic "+base64.StdEncoding.EncodeToString([]byte(User+":"+Password)) {
		http.Error(w, "who are you?", http.StatusProxyAuthRequired)
		return
	}
	target, ok := p.routes[r.Host]
	if !ok || r.Method != http.MethodConnect {
		http.Error(w, "not allowed", http.StatusForbidden)
		return
	}
	far, err := net.Dial("tcp", target)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer far.Close()
	near, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer near.Close()
	_, _ = io.WriteString(near, "HTTP/1.1 200 Connection established\r\n\r\n")
	go func() {
		_, _ = io.Copy(far, near)
		_ = far.Close()
	}()
	_, _ = io.Copy(near, far)
}
