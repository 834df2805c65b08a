package rpc

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/rpc/listener"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// pooledSize is large enough for gRPC to return a buffer to its pool.
const pooledSize = 2 << 10

// watchedResponse is a response that counts as a waiting call until it has been written. gRPC's own transport queues a
// response and lets the handler return, so the only sign of that is that it returns the buffer to its pool.
type watchedResponse struct {
	mem.NopBufferPool
	message proto.Message
	written chan struct{}
}

// Put implements mem.BufferPool.
func (r *watchedResponse) Put(*[]byte) { close(r.written) }

// watchResponse returns what to send in place of a response. It watches only connections without an authenticated call.
// The argument extra is the memory that the call may hold besides the response.
func (s *Server) watchResponse(ctx context.Context, response any, extra int) any {
	conn := listener.PeerOf(ctx)
	if conn == nil || conn.Accepted.Load() || pacedBodyOf(ctx) != nil {
		return response
	}
	_ = grpc.SetSendCompressor(ctx, encoding.Identity) // compression would replace the buffer; fails after the first response
	message := response.(proto.Message)
	c := &claim{s: s, ctx: ctx, grpcResponse: true}
	c.Wait(wire.Size(message) + extra)
	written := make(chan struct{})
	go func() {
		defer c.Release()
		select {
		case <-written:
		case <-conn.Closed():
		case <-time.After(s.messageTimeout):
			if !conn.Accepted.Load() {
				conn.Abort()
			}
		}
	}()
	return &watchedResponse{message: message, written: written}
}

// watchingCodec also encodes a watchedResponse.
type watchingCodec struct{ *wire.Codec }

func (c watchingCodec) Marshal(v any) (mem.BufferSlice, error) {
	switch response := v.(type) {
	case *watchedResponse:
		data, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, 0, pooledSize), response.message)
		return mem.BufferSlice{mem.NewBuffer(&data, response)}, err
	case wire.Fast:
	case proto.Message: // a buffer from gRPC's pool can be many times larger than what an unread response counts
		data, err := proto.Marshal(response)
		return mem.BufferSlice{mem.SliceBuffer(data)}, err
	}
	return c.Codec.Marshal(v)
}
