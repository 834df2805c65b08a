package console

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// Header is sent by the dashboard with every API call, as a defense against cross-site request forgery. A form or image
// on another site cannot set this header. A script on another site could set the header only with CORS approval, which
// nodes never give.
const Header = "X-Seatkeeper-Console"

// origins is the standard library's cross-origin check. The check uses the Sec-Fetch-Site header. If that header is
// missing, the check compares Origin with Host. A request with neither Sec-Fetch-Site nor Origin does not come from a
// modern browser.
var origins = http.NewCrossOriginProtection()

// ErrForeign is returned by CheckOrigin when a page on another site requests a change.
var ErrForeign = errors.New("cross-site requests are not allowed to make changes")

// errHostChanged is returned for a request that appears to come from the dashboard although its Origin and Host differ.
// Browsers send Sec-Fetch-Site only over HTTPS. Over plain HTTP, the check therefore fails if a proxy rewrites the Host
// header.
var errHostChanged = fmt.Errorf("%w; if a reverse proxy serves this page, enable HTTPS on it or make it pass on the Host header (in nginx: proxy_set_header Host $http_host)", ErrForeign)

// CheckOrigin returns ErrForeign if a browser sent a write request from any page other than this node's dashboard.
// Requests from other clients, such as curl, the SDKs and other nodes, are allowed.
func CheckOrigin(r *http.Request) error {
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions:
		return nil
	}
	if origins.Check(r) != nil {
		if r.Header.Get("Sec-Fetch-Site") == "" && r.Header.Get(Header) != "" {
			return errHostChanged
		}
		return ErrForeign
	}
	browser := r.Header.Get("Sec-Fetch-Site") != "" || r.Header.Get("Origin") != ""
	if browser && r.Header.Get(Header) == "" {
		return ErrForeign
	}
	return nil
}

// ErrRebound is returned by CheckHost for a request that may be a DNS rebinding attack.
var ErrRebound = errors.New("host name rejected to prevent DNS rebinding; connect to this node as localhost, or enable authentication (seatkeeper acl bootstrap)")

// CheckHost returns ErrRebound if r arrived on the loopback interface with a fully qualified domain name as its host.
// In a DNS rebinding attack, a malicious site points its domain name at 127.0.0.1, so that the browser treats the node
// as part of that site. Without this check, a node that has authentication disabled would accept all requests from the
// malicious site.
func CheckHost(r *http.Request) error {
	at, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if at == nil || !at.IP.IsLoopback() {
		return nil
	}
	host := r.Host
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	_, notIP := netip.ParseAddr(strings.Trim(host, "[]"))
	if notIP == nil || !strings.Contains(host, ".") || strings.HasSuffix(host, ".localhost") {
		return nil
	}
	return ErrRebound
}
