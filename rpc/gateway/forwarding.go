package gateway

import (
	"net/http"
	"strings"

	"github.com/seatkeeper/seatkeeper/rpc/auth"
)

// forwardByDefault enables forwarding to the leader for requests without an X-Seatkeeper-Forward header. Most HTTP
// libraries either do not follow a 307 for a request with a body, or drop the access token when they do. curl and Go
// can follow it, so their non-GET requests are still redirected, which saves the follower work.
func forwardByDefault(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		product, _, _ := strings.Cut(r.UserAgent(), "/")
		follows := product == "curl" || product == "Go-http-client"
		if r.Header.Get(auth.ForwardKey) == "" && (r.Method == http.MethodGet || !follows) {
			r = r.Clone(r.Context())
			r.Header.Set(auth.ForwardKey, "1")
		}
		next.ServeHTTP(w, r)
	})
}
