package console

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// Header is sent by the dashboard with every API call, as a defense against cross-site request forgery. A form or
// image on another site cannot set it. A script on another site would need CORS approval, which nodes never give.
const Header = "X-Seatkeeper-Console"

// origins is the standard library's cross-origin check. It uses Sec-Fetch-Site, or else compares Origin with Host. A
// request with neither header does not come from a modern browser.
var origins = http.NewCrossOriginProtection()

// ErrForeign is returned by CheckOrigin when a page on another site requests a change.
var ErrForeign = errors.New("cross-site requests are not allowed to make changes")

// errHostChanged explains the likely cause if a request has the dashboard's header, but its Origin and Host differ.
// Browsers send Sec-Fetch-Site only over HTTPS, so over plain HTTP the check needs the Host that the browser sent.
var errHostChanged = fmt.Errorf("%w; if a reverse proxy serves this page, enable HTTPS on it or make it pass on the Host header (in nginx: proxy_set_header Host $http_host)", ErrForeign)

// CheckOrigin returns ErrForeign if r is a write request that a browser sent from any page other than the node's own
// dashboard. Requests from other clients, such as curl, the SDKs and other nodes, are allowed.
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
// A malicious site can point its own name at 127.0.0.1 (DNS rebinding) and so share an origin with the node. Until
// authentication is enabled, the node would accept all of that site's requests.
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
