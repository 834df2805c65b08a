package gateway

import (
	"net/http"
	"strings"

	"github.com/seatkeeper/seatkeeper/rpc/auth"
)

// ForwardByDefault makes followers forward HTTP requests to the leader instead of redirecting the client. It does not
// change requests that have an X-Seatkeeper-Forward header, or whose client is known to follow redirects. The callback
// returns the API address that this node advertises.
func ForwardByDefault(next http.Handler, ownAddress func() string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(auth.ForwardKey) == "" && !followsRedirects(r, ownAddress) {
			r = r.Clone(r.Context())
			r.Header.Set(auth.ForwardKey, "1")
		}
		next.ServeHTTP(w, r)
	})
}

// followsRedirects reports whether the client of a request can be expected to follow a redirect to the leader. Most
// HTTP libraries do not follow a 307 redirect for a request with a body, but curl and Go do. Even curl and Go drop the
// access token when they follow a redirect to another host. A client may be unable to reach the leader directly if it
// came through a proxy or did not use this node's advertised address.
func followsRedirects(r *http.Request, ownAddress func() string) bool {
	product, _, _ := strings.Cut(r.UserAgent(), "/")
	knownClient := product == "curl" || product == "Go-http-client"
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	hasToken := r.Header.Get("Authorization") != ""
	proxied := r.Header.Get(auth.ForwardedForKey) != ""
	if !knownClient || isRead || hasToken || proxied {
		return false
	}
	return strings.EqualFold(r.Host, ownAddress())
}
