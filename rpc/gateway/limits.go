package gateway

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/seatkeeper/seatkeeper/rpc/apierror"
)

const (
	// MaxBody is the maximum size of a request body. The limit is large enough for a base64-encoded license file with
	// 2,000 lines.
	MaxBody = 1 << 20
	// These timeouts limit how long a silent or slow client can occupy a connection and a goroutine.
	BodyTimeout  = 30 * time.Second // time to read the body of a request
	WriteTimeout = 30 * time.Second // time to write one piece of a response
	// writePiece is how much of a response the client must read within WriteTimeout.
	writePiece = 64 << 10
)

// Bounded wraps a handler so that each request body is read in advance, with a size limit and a timeout. Writing the
// response also has a timeout.
func Bounded(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn := http.NewResponseController(w)
		// Reading and writing have separate deadlines, because a timeout on the whole request would cut off checkouts
		// that wait for seats.
		_ = conn.SetReadDeadline(time.Now().Add(BodyTimeout))
		_ = conn.SetWriteDeadline(time.Now().Add(BodyTimeout + WriteTimeout)) // covers writing "100 Continue"
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, MaxBody))
		if err != nil {
			refuseBody(w, err)
			return
		}
		_ = conn.SetReadDeadline(time.Time{})
		_ = conn.SetWriteDeadline(time.Time{})
		r.Body = io.NopCloser(bytes.NewReader(body))
		next.ServeHTTP(&deadlineWriter{w, conn}, r)
	})
}

func refuseBody(w http.ResponseWriter, err error) {
	var tooLarge *http.MaxBytesError
	if errors.As(err, &tooLarge) {
		message := fmt.Sprintf("the body is too large: at most %d bytes are allowed", tooLarge.Limit)
		WriteProblem(w, http.StatusRequestEntityTooLarge, codes.InvalidArgument, apierror.InvalidProblem(message))
		return
	}
	WriteProblem(w, http.StatusBadRequest, codes.InvalidArgument, apierror.InvalidProblem("the request body was incomplete or arrived too slowly"))
}

// deadlineWriter restarts the write timeout for each chunk of a response, so that a large response can still be sent
// over a slow link.
type deadlineWriter struct {
	http.ResponseWriter
	conn *http.ResponseController
}

func (w *deadlineWriter) WriteHeader(code int) {
	_ = w.conn.SetWriteDeadline(time.Now().Add(WriteTimeout))
	w.ResponseWriter.WriteHeader(code)
}

func (w *deadlineWriter) Write(p []byte) (n int, err error) {
	for more := true; more && err == nil; more = len(p) > 0 {
		_ = w.conn.SetWriteDeadline(time.Now().Add(WriteTimeout))
		var k int
		k, err = w.ResponseWriter.Write(p[:min(len(p), writePiece)])
		n += k
		p = p[k:]
	}
	return n, err
}

// Unwrap lets http.ResponseController reach the connection.
func (w *deadlineWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
