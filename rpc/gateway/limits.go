package gateway

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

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
// response also has a timeout. The request keeps a claim on its memory until the response has been written. It counts as
// waiting throughout, except during an API call, because a burst of requests also piles up where it waits for the node.
func Bounded(claimFor func(http.ResponseWriter, *http.Request) Claim, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 2 && r.Context().Err() != nil {
			return // the stream has been closed already
		}
		claim := claimFor(w, r)
		defer claim.Release()
		claim.Wait(0)
		conn := http.NewResponseController(w)
		out := &deadlineWriter{w, conn, claim}
		// Reading and writing have separate deadlines, because a timeout on the whole request would cut off checkouts
		// that wait for seats.
		_ = conn.SetReadDeadline(time.Now().Add(BodyTimeout))
		_ = conn.SetWriteDeadline(time.Now().Add(BodyTimeout + WriteTimeout)) // covers writing "100 Continue"
		body := &readBody{}
		var limited io.Reader
		var err error
		if r.ContentLength != 0 {
			limited = http.MaxBytesReader(w, r.Body, MaxBody)
			err = body.fill(limited, claim)
		}
		if err != nil {
			*body = readBody{} // the rest of the upload may take long
			claim.Release()
			refuseBody(out, r, limited, err)
		} else {
			_ = conn.SetReadDeadline(time.Time{})
			_ = conn.SetWriteDeadline(time.Time{})
			r.Body = body
			next.ServeHTTP(out, r)
		}
		if r.ProtoMajor == 2 {
			_ = out.FlushError() // net/http would otherwise wait for the client after the claim has ended
			// A deadline that was set after the stream had closed would keep its whole connection in memory.
			_ = conn.SetReadDeadline(time.Time{})
			_ = conn.SetWriteDeadline(time.Time{})
		}
	})
}

// readBody is a request body that is already in memory.
type readBody struct {
	bytes.Reader
	data []byte
}

func (b *readBody) fill(r io.Reader, claim Claim) (err error) {
	b.data, err = ReadClaimed(r, claim)
	if err != nil {
		return err
	}
	b.Reset(b.data)
	return claim.Add(itemMemory(b.data))
}

func (*readBody) Close() error { return nil }

// refuseBody responds to a request whose body could not be read, or whose claim was refused.
func refuseBody(w http.ResponseWriter, r *http.Request, rest io.Reader, err error) {
	if r.ProtoMajor == 2 {
		_ = r.Body.Close() // discards what has arrived
	}
	if _, refused := status.FromError(err); refused {
		if r.ProtoMajor == 1 {
			// Closing the connection during an upload would make the client lose the response.
			_, _ = io.Copy(io.Discard, rest)
		}
		WriteError(w, r, err)
		return
	}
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
	conn  *http.ResponseController
	claim Claim
}

func (w *deadlineWriter) WriteHeader(code int) {
	w.claim.Wait(0)
	_ = w.conn.SetWriteDeadline(time.Now().Add(WriteTimeout))
	w.ResponseWriter.WriteHeader(code)
}

func (w *deadlineWriter) Write(p []byte) (n int, err error) {
	w.claim.Wait(len(p))
	for more := true; more && err == nil; more = len(p) > 0 {
		_ = w.conn.SetWriteDeadline(time.Now().Add(WriteTimeout))
		var k int
		k, err = w.ResponseWriter.Write(p[:min(len(p), writePiece)])
		n += k
		p = p[k:]
	}
	return n, err
}

// FlushError is what http.ResponseController calls to flush.
func (w *deadlineWriter) FlushError() error {
	w.claim.Wait(0)
	_ = w.conn.SetWriteDeadline(time.Now().Add(WriteTimeout))
	return w.conn.Flush()
}

// Unwrap lets http.ResponseController reach the connection.
func (w *deadlineWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
