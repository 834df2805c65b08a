package gateway

import (
	"net/http"
	"strings"

	"github.com/seatkeeper/seatkeeper/rpc/auth"
)

// ForwardByDefault asks for forwarding to the leader on behalf of a request that has no X-Seatkeeper-Forward header,
// unless a redirect is known to work for it. ownAddress returns the API address that this node advertises.
func ForwardByDefault(next http.Handler, ownAddress func() string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(auth.ForwardKey) == "" && !followsRedirects(r, ownAddress) {
			r = r.Clone(r.Context())
			r.Header.Set(auth.ForwardKey, "1")
		}
		next.ServeHTTP(w, r)
	})
}

// followsRedirects reports whether a request can be redirected. Most HTTP libraries do not follow a 307 for a request
// with a body, but curl and Go do. Even they drop the access token on the way. A client that came through a proxy, or
// that used another address than the advertised one, may be unable to reach the leader's address.
func followsRedirects(r *http.Request, ownAddress func() string) bool {
	product, _, _ := strings.Cut(r.UserAgent(), "/")
	return (product == "curl" || product == "Go-http-client") && r.Method != http.MethodGet && r.Method != http.MethodHead &&
		r.Header.Get("Authorization") == "" && r.Header.Get(auth.ForwardedForKey) == "" && strings.EqualFold(r.Host, ownAddress())
}
