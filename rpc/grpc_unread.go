package rpc

import (
	"context"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/rpc/listener"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

const (
	// pooledSize is large enough for gRPC to return a buffer to its pool.
	pooledSize = 2 << 10
	// maxUnwatched is how many small responses on authenticated connections may wait without being watched.
	maxUnwatched = 64
	// compressFrom is the smallest response that is compressed. It takes about 0.1 s to send over a slow link.
	compressFrom = 256 << 10
)

// chooseCompression enables gzip for a large response if the client supports it, and reports whether it has. That shrinks
// a listing by about 90%. Nothing else is compressed, neither the response to a call on seats nor one to a compressed
// request, because compression replaces the buffer of a watchedResponse.
func chooseCompression(ctx context.Context, method string, response any) bool {
	m, ok := response.(proto.Message)
	if ok && !wire.Methods[method].AnyCluster && wire.Size(m) >= compressFrom && grpc.SetSendCompressor(ctx, gzip.Name) == nil {
		return true
	}
	_ = grpc.SetSendCompressor(ctx, encoding.Identity) // fails only if the headers have been sent
	return false
}

// watchedResponse is a response that reports when it has been written. gRPC's own transport queues a response and lets the
// handler return, so the only sign of that is that it returns the buffer to its pool.
type watchedResponse struct {
	mem.NopBufferPool
	message proto.Message // nil once it has been encoded
	data    []byte
	written func()
	counts  *atomic.Bool // set for a spare response: it counts toward maxUnwatched
}

// Put implements mem.BufferPool.
func (r *watchedResponse) Put(*[]byte) { r.written() }

// spareResponse returns a reusable response that counts only toward maxUnwatched, or nil if that limit is reached. An ordinary
// call therefore needs no goroutine and no allocation.
func (s *Server) spareResponse() *watchedResponse {
	if s.unwatched.Add(1) > maxUnwatched {
		s.unwatched.Add(-1)
		return nil
	}
	r, _ := s.spareResponses.Get().(*watchedResponse)
	if r == nil {
		r = &watchedResponse{counts: new(atomic.Bool)}
		release := func(counts *atomic.Bool) {
			if counts.Swap(false) {
				s.unwatched.Add(-1)
			}
		}
		r.written = func() {
			release(r.counts)
			s.spareResponses.Put(r)
		}
		runtime.AddCleanup(r, release, r.counts) // gRPC drops some buffers when their stream or connection ends
	}
	r.counts.Store(true)
	return r
}

// watchResponse returns what to send in place of a response, which then counts as a waiting call until it has been written.
// The call may hold extra bytes besides the response, and extraAtEnd more once its handler has returned.
func (s *Server) watchResponse(ctx context.Context, response any, extra, extraAtEnd int) any {
	conn := listener.PeerOf(ctx)
	if conn == nil || pacedBodyOf(ctx) != nil {
		return response
	}
	message := response.(proto.Message)
	bytes := wire.Size(message) + extra
	if conn.Accepted.Load() && bytes <= smallRequest {
		if r := s.spareResponse(); r != nil {
			r.message = message
			return r
		}
	}

	c := &claim{s: s, ctx: ctx}
	c.Wait(bytes)
	written := make(chan struct{})
	var ended <-chan struct{}
	if extraAtEnd > 0 {
		ended = ctx.Done()
	}
	go func() {
		defer c.Release()
		for {
			select {
			case <-written:
				return
			case <-conn.Closed():
				return
			case <-ended:
				ended = nil
				c.Wait(bytes + extraAtEnd)
			case <-time.After(s.messageTimeout):
				s.closeUnlessAuthenticated(ctx, conn)
			}
		}
	}()
	return &watchedResponse{message: message, written: func() { close(written) }}
}

// closeUnlessAuthenticated closes the connection of an old response if it never had an access token, or if the call's token
// is no longer valid. Age alone proves nothing, because gRPC does not report every response whose stream was reset.
func (s *Server) closeUnlessAuthenticated(ctx context.Context, conn *listener.Peer) {
	if conn.Cert != nil && s.auth.IsMember(conn) {
		return // the token is that of a forwarded call
	}
	revoked := len(metadata.ValueFromIncomingContext(ctx, "authorization")) > 0 && s.auth.Recheck(ctx) != nil
	if (revoked || !conn.Accepted.Load()) && conn.Abort() {
		s.reportStalled(conn.IP, conn.Token.Load(), "it left a response unread, and has no valid access token")
	}
}

// watchingCodec also encodes a watchedResponse.
type watchingCodec struct{ *wire.Codec }

func (c watchingCodec) Marshal(v any) (mem.BufferSlice, error) {
	switch response := v.(type) {
	case *watchedResponse:
		err := response.encode()
		return mem.BufferSlice{mem.NewBuffer(&response.data, response)}, err
	case wire.Fast:
	case proto.Message: // a buffer from gRPC's pool can be many times larger than what an unread response counts
		data, err := proto.Marshal(response)
		return mem.BufferSlice{mem.SliceBuffer(data)}, err
	}
	return c.Codec.Marshal(v)
}

func (r *watchedResponse) encode() (err error) {
	size := wire.Size(r.message)
	r.data = slices.Grow(r.data[:0], max(size, pooledSize))
	if fast, ok := r.message.(wire.Fast); ok {
		r.data = r.data[:size]
		_, err = fast.MarshalToSizedBufferVTStrict(r.data)
	} else {
		r.data, err = proto.MarshalOptions{}.MarshalAppend(r.data, r.message)
	}
	r.message = nil
	return err
}
