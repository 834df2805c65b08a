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
	// MaxBody bounds a request: a licence file of 2000 lines as base64 fits.
	MaxBody = 1 << 20
	// A peer that is silent or slow holds a connection and a goroutine for no longer than these.
	BodyTimeout  = 30 * time.Second // body of a JSON request
	WriteTimeout = 30 * time.Second // a reader that takes nothing of its answer
	// writePiece is how much of an answer a reader must take within WriteTimeout.
	writePiece = 64 << 10
)

// Bounded reads the body of each request within its size and time before anything
// else sees it, and bounds the writing of the answer.
func Bounded(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn := http.NewResponseController(w)
		// A time-out of the whole request in http.Server would cut off those that
		// wait for seats, so reading and writing are bounded each by itself.
		_ = conn.SetReadDeadline(time.Now().Add(BodyTimeout))
		_ = conn.SetWriteDeadline(time.Now().Add(BodyTimeout + WriteTimeout)) // also "100 Continue"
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
	WriteProblem(w, http.StatusBadRequest, codes.InvalidArgument, apierror.InvalidProblem("the body ended early or came too slowly"))
}

// deadlineWriter bounds how long a reader takes for a piece of the answer. The whole of it may take
// as long as its size does over the reader's line.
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
		n, p = n+k, p[k:]
	}
	return n, err
}

// Unwrap lets http.ResponseController reach the connection.
func (w *deadlineWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
