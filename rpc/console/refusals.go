package console

import (
	"net/http"
	"strconv"
)

// StatusHeader carries the real HTTP status of an error response sent to the dashboard.
const StatusHeader = "X-Seatkeeper-Status"

// Refusals wraps a handler, so that error responses to the dashboard are sent with status 200. The real status is sent
// in StatusHeader. The body is unchanged, and other clients get the real status.
//
// Browsers log every response with a status of 400 or higher. Without this wrapper, the browser's console would fill
// with expected errors, such as an expired access token, and real bugs would be hard to see.
func Refusals(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(Header) != "" {
			w = &refusals{w}
		}
		next.ServeHTTP(w, r)
	})
}

type refusals struct{ http.ResponseWriter }

func (w *refusals) WriteHeader(code int) {
	if code >= http.StatusBadRequest {
		w.Header().Set(StatusHeader, strconv.Itoa(code))
		w.Header().Set("Cache-Control", "no-store") // a 200 response could otherwise be cached
		code = http.StatusOK
	}
	w.ResponseWriter.WriteHeader(code)
}

// Unwrap lets http.ResponseController reach the connection.
func (w *refusals) Unwrap() http.ResponseWriter { return w.ResponseWriter }
