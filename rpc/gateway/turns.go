package gateway

import (
	"bytes"
	"net/http"
)

// InTurns wraps a handler that needs much more memory than its response, so that it serves two requests at a time. The
// response is sent after the turn, so a client that does not read it cannot delay other requests.
func InTurns(next http.Handler) http.Handler {
	turns := make(chan struct{}, 2)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response := &bufferedWriter{ResponseWriter: w}
		select {
		case turns <- struct{}{}:
			defer response.send()
			defer func() { <-turns }()
			next.ServeHTTP(response, r)
		case <-r.Context().Done():
			w.WriteHeader(http.StatusServiceUnavailable) // a client that has only half-closed its connection still reads this
		}
	})
}

// bufferedWriter keeps the body of a response until send.
type bufferedWriter struct {
	http.ResponseWriter
	body bytes.Buffer
}

func (w *bufferedWriter) Write(p []byte) (int, error) { return w.body.Write(p) }

func (w *bufferedWriter) send() { _, _ = w.ResponseWriter.Write(w.body.Bytes()) }
