package console

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

// In a DNS rebinding attack, another site's domain name resolves to 127.0.0.1, so the browser treats that site and the node
// as the same origin.
func TestCheckHostRefusesDNSRebinding(t *testing.T) {
	loopback, other := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}
	for _, c := range []struct {
		host string
		at   net.Addr
		ok   bool
	}{
		{"evil.test:7800", loopback, false},
		{"evil.test.", loopback, false},
		{"LOCALHOST:7800", loopback, true},
		{"node.localhost", loopback, true},
		{"ws1:7800", loopback, true},
		{"127.0.0.1:7800", loopback, true},
		{"[::1]:7800", loopback, true},
		{"::1", loopback, true},
		{"seats.example.com:7800", other, true},
	} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.Host = c.host
		r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, c.at))
		if err := CheckHost(r); (err == nil) != c.ok {
			t.Errorf("%s at %s: %v", c.host, c.at, err)
		}
	}
}

func TestOriginCheckWorksBehindAReverseProxy(t *testing.T) {
	for name, c := range map[string]struct {
		host, origin, site string
		want               error
	}{
		"HTTPS, Host replaced":        {"nodes", "https://tools.test", "same-origin", nil},
		"HTTPS, another site":         {"nodes", "https://other.test", "cross-site", ErrForeign},
		"plain HTTP, Host passed on":  {"tools.test:8080", "http://tools.test:8080", "", nil},
		"plain HTTP, Host replaced":   {"nodes", "http://tools.test:8080", "", errHostChanged},
		"plain HTTP, another website": {"tools.test:8080", "http://other.test", "", errHostChanged},
	} {
		r := httptest.NewRequest(http.MethodPost, "/v1/kill", nil)
		r.Host = c.host
		r.Header = http.Header{"Origin": {c.origin}, "Sec-Fetch-Site": {c.site}, Header: {"1"}}
		if err := CheckOrigin(r); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
