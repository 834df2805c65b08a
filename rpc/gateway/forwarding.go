package gateway

import (
	"net/http"
	"strings"

	"github.com/seatkeeper/seatkeeper/rpc/auth"
)

// forwardByDefault asks for forwarding on behalf of callers that do not say what they want. Most
// HTTP libraries follow no 307 with a body, or drop the token on the way. Changes from curl and Go,
// which can follow, keep the redirect: it saves the follower's work.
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
