package rpc

import (
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
)

// routeByContentType serves the connections that net/http handles. It passes gRPC calls to the gRPC server and all other
// requests to next, so that a proxy can send both over one HTTP/2 connection.
func (s *Server) routeByContentType(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn := listener.PeerOf(r.Context())
		conn.Begin()
		defer conn.End()
		if r.ProtoMajor == 2 && listener.IsGRPC(r.Header.Get("Content-Type")) {
			body := newPacedBody(r.Body)
			r = r.WithContext(context.WithValue(r.Context(), pacedBodyKey{}, body))
			r.Body = body
			responses := claim{s: s, ctx: r.Context(), request: r, writer: w}
			s.grpcOverHTTP.ServeHTTP(&timedWriter{w, http.NewResponseController(w), responses, body}, r)
			return
		}
		if r.ProtoMajor == 1 && conn.Leaving() {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}

// timedWriter limits how long a client may refuse to read a gRPC response. Unlike grpc-go's own transport, net/http
// blocks the handler until the response has been sent.
type timedWriter struct {
	http.ResponseWriter
	conn  *http.ResponseController
	claim claim
	body  *pacedBody
}

func (w *timedWriter) Write(p []byte) (int, error) {
	w.claim.Wait(w.body.window() + len(p))
	defer w.claim.Resume()
	defer w.conn.SetWriteDeadline(time.Time{})
	return chunked{writerFunc(func(p []byte) (int, error) {
		_ = w.conn.SetWriteDeadline(time.Now().Add(gateway.WriteTimeout))
		return w.ResponseWriter.Write(p)
	})}.Write(p)
}

func (w *timedWriter) Flush() {
	w.claim.Wait(w.body.window())
	defer w.claim.Resume()
	defer w.conn.SetWriteDeadline(time.Time{})
	_ = w.conn.SetWriteDeadline(time.Now().Add(gateway.WriteTimeout))
	_ = w.conn.Flush()
}

// pacedBody is the request body of a gRPC call that net/http serves. grpc.Server.ServeHTTP reads 32 KiB of a body
// ahead, in pieces as small as the client likes, and no claim covers that memory. pacedBody releases only one message for
// each one that the handler asks for.
type pacedBody struct {
	body   io.ReadCloser
	credit chan struct{} // holds a value for each message that may be read
	closed chan struct{}
	once   sync.Once
	// bounded is true if nothing more can arrive, or if a limit on streams covers it.
	bounded atomic.Bool
	left    int // bytes of the current message that have not been read
}

type pacedBodyKey struct{}

func newPacedBody(body io.ReadCloser) *pacedBody {
	b := &pacedBody{body: body, credit: make(chan struct{}, 2), closed: make(chan struct{})}
	// A unary call reads its message and then the end of the body, without calling grantReadCredit.
	b.grant()
	b.grant()
	return b
}

// window returns the memory for the messages that the client can send while a response waits.
func (b *pacedBody) window() int {
	if b.bounded.Load() {
		return 0
	}
	return streamWindow
}

func (b *pacedBody) grant() {
	select {
	case b.credit <- struct{}{}:
	default:
	}
}

// Read fills p as far as the current message allows, because gRPC keeps a buffer for each read, however short.
func (b *pacedBody) Read(p []byte) (int, error) {
	if b.left > 0 {
		n, err := io.ReadFull(b.body, p[:min(len(p), b.left)])
		b.left -= n
		return n, err
	}
	if len(p) < messagePrefix {
		return 0, io.ErrShortBuffer
	}
	select {
	case <-b.credit:
	case <-b.closed:
		return 0, http.ErrBodyReadAfterClose
	}
	n, err := io.ReadFull(b.body, p[:messagePrefix])
	if err != nil {
		b.bounded.Store(true)
		return n, err
	}
	size := binary.BigEndian.Uint32(p[1:])
	if size > gateway.MaxBody {
		return n, io.EOF // the server refuses the message when it sees the length
	}
	b.left = int(size)
	return n, nil
}

func (b *pacedBody) Close() error {
	b.once.Do(func() { close(b.closed) })
	return b.body.Close()
}

// grantReadCredit releases the next message of a stream from its pacedBody, if it has one.
func grantReadCredit(ctx context.Context) {
	if body := pacedBodyOf(ctx); body != nil {
		body.grant()
	}
}

// pacedBodyOf returns nil unless net/http serves the gRPC call.
func pacedBodyOf(ctx context.Context) *pacedBody {
	body, _ := ctx.Value(pacedBodyKey{}).(*pacedBody)
	return body
}
