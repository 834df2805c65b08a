package rpc

import (
	"compress/gzip"
	"context"
	"encoding/binary"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// messagePrefix is the size of the compression flag and the length that precede each gRPC message.
const messagePrefix = 5

var requestCodec = wire.NewCodec(decode.ChecksUTF8)

// transportStream is implemented by the server stream of grpc-go's transport. The library's own RecvMsg reads and decodes
// a whole message in one step, so it gives a server no chance to refuse the message by its length.
type transportStream interface {
	ReadMessageHeader(prefix []byte) error
	Read(length int) (mem.BufferSlice, error)
	// WriteStatus ends the call, and so interrupts the other methods.
	WriteStatus(*status.Status) error
}

func streamOf(ctx context.Context) transportStream {
	return grpc.ServerTransportStreamFromContext(ctx).(transportStream)
}

var statusTooSlow = status.New(codes.DeadlineExceeded, "the request was incomplete or arrived too slowly")

// messageReader receives the messages of one gRPC call, and claims the memory for each before it reads and decodes it.
type messageReader struct {
	claim
	prefix [messagePrefix]byte
	// timer and expired are reused, so that a call needs no allocation for its timeout.
	timer   *time.Timer
	expired chan struct{}
}

// inTime runs a function that receives a message. The call counts as waiting meanwhile, and has the timeout of a JSON body.
func (r *messageReader) inTime(receive func(any) error, m any) error {
	if r.timer == nil {
		r.expired = make(chan struct{}, 1)
		r.timer = time.AfterFunc(r.s.messageTimeout, r.expire)
	} else {
		r.timer.Reset(r.s.messageTimeout)
	}
	r.Wait(0)
	err := receive(m)
	r.Resume()
	if !r.timer.Stop() {
		<-r.expired // the reader must not be reused before expire has finished
		return statusTooSlow.Err()
	}
	return err
}

func (r *messageReader) expire() {
	_ = streamOf(r.ctx).WriteStatus(statusTooSlow) // an error means that the call has ended anyway
	r.expired <- struct{}{}
}

// receive reads the next message. It returns io.EOF if the client has sent its last one.
func (r *messageReader) receive(m any) error {
	data, err := r.read()
	if err != nil {
		return err
	}
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	data.Free()
	defer buffer.Free()
	if err := r.Add(wire.ItemMemory(buffer.ReadOnlyData(), m.(proto.Message))); err != nil {
		return err
	}
	if err := requestCodec.Decode(buffer, m); err != nil {
		return status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err)
	}
	return nil
}

// read returns the uncompressed bytes of the next message.
func (r *messageReader) read() (mem.BufferSlice, error) {
	if err := streamOf(r.ctx).ReadMessageHeader(r.prefix[:]); err != nil {
		return nil, readStatus(err)
	}
	length := binary.BigEndian.Uint32(r.prefix[1:])
	if length > gateway.MaxBody {
		return nil, errMessageTooLarge
	}
	if err := r.Add(gateway.BodyCopies * int(length)); err != nil {
		return nil, err
	}
	data, err := streamOf(r.ctx).Read(int(length))
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	if err != nil || r.prefix[0] == 0 {
		return data, readStatus(err)
	}
	defer data.Free()
	compressed := data.Reader()
	defer compressed.Close()
	return r.decompress(compressed)
}

var errMessageTooLarge = status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d)", gateway.MaxBody)

// decompress reads a compressed message. gRPC has already refused every encoding but gzip.
func (r *messageReader) decompress(compressed io.Reader) (mem.BufferSlice, error) {
	plain, err := gzip.NewReader(compressed)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "grpc: failed to decompress the message: %v", err)
	}
	data, err := gateway.ReadClaimed(io.LimitReader(plain, gateway.MaxBody+1), r)
	if len(data) > gateway.MaxBody {
		return nil, errMessageTooLarge
	}
	return mem.BufferSlice{mem.SliceBuffer(data)}, readStatus(err)
}

// readStatus converts an error from reading a message to a status. It passes io.EOF on.
func readStatus(err error) error {
	if err == io.EOF {
		return err
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	return status.Errorf(codes.Internal, "grpc: failed to read the message: %v", err)
}

// receiveOnly reads the message of a call that must have exactly one.
func (r *messageReader) receiveOnly(m any) error {
	err := r.receive(m)
	if err == io.EOF {
		return status.Error(codes.Internal, "cardinality violation: received no request message")
	}
	if err != nil {
		return err
	}
	switch err := streamOf(r.ctx).ReadMessageHeader(r.prefix[:]); err {
	case io.EOF:
		return nil
	case nil:
		return status.Error(codes.Internal, "cardinality violation: received multiple request messages")
	default:
		return readStatus(err)
	}
}

// claimingServer registers services whose unary methods receive their requests through a messageReader.
type claimingServer struct {
	*grpc.Server
	s *Server
}

// RegisterService implements grpc.ServiceRegistrar.
func (g claimingServer) RegisterService(desc *grpc.ServiceDesc, service any) {
	claiming := *desc
	claiming.Methods = slices.Clone(desc.Methods)
	for i, method := range desc.Methods {
		name := "/" + desc.ServiceName + "/" + method.MethodName
		claiming.Methods[i].Handler = func(service any, ctx context.Context, _ func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
			call := g.s.unaryCalls.Get().(*unaryCall)
			defer call.end()
			call.method = name
			call.claim = claim{s: g.s, ctx: ctx}
			response, err := method.Handler(service, ctx, call.decode, intercept)
			if err != nil {
				return nil, err
			}
			if chooseCompression(ctx, name, response) {
				return response, nil // an exception that docs/reference/security.md states
			}
			return g.s.watchResponse(ctx, response, 0, 0), nil
		}
	}
	g.Server.RegisterService(&claiming, service)
}

// unaryCall receives the request of a unary call. It is reused, so that a call needs no allocation for it.
type unaryCall struct {
	messageReader
	method string
	decode func(m any) error // receiveRequest
}

func newUnaryCall() any {
	call := &unaryCall{}
	call.decode = call.receiveRequest
	return call
}

func (c *unaryCall) receiveRequest(m any) error {
	err := c.inTime(c.receiveOnly, m)
	if err != nil && strings.HasPrefix(c.method, ownServices) { // the call does not reach the interceptor
		c.s.sendClusterID(c.ctx)
		c.s.metrics.Ended(c.method, status.Convert(err))
	}
	return err
}

func (c *unaryCall) end() {
	s := c.s
	c.Release()
	c.claim = claim{}
	s.unaryCalls.Put(c)
}

// claimingStream is a stream that receives its messages through a messageReader. A message keeps its memory until the
// handler asks for the next one.
type claimingStream struct {
	grpc.ServerStream
	oneMessage bool
	anonymous  bool // the method needs no access token, and has no timeouts of its own
	pipeline   bool

	mu     sync.Mutex // a handler may leave a goroutine in RecvMsg when it returns
	reader messageReader
	ended  bool
}

// newClaimingStream wraps a stream. The caller must call end when the handler has returned.
func (s *Server) newClaimingStream(stream grpc.ServerStream, info *grpc.StreamServerInfo) *claimingStream {
	c := &claimingStream{ServerStream: stream, oneMessage: !info.IsClientStream, anonymous: !strings.HasPrefix(info.FullMethod, ownServices)}
	c.pipeline = info.FullMethod == pb.Seats_Pipeline_FullMethodName
	c.reader.claim = claim{s: s, ctx: stream.Context()}
	chooseCompression(stream.Context(), info.FullMethod, nil)
	if body := pacedBodyOf(stream.Context()); body != nil && !c.anonymous {
		body.bounded.Store(true)
	}
	return c
}

func (c *claimingStream) SendMsg(m any) error {
	// The client can send further messages meanwhile. limits.pipelines covers those until the handler returns.
	if c.anonymous {
		m = c.reader.s.watchResponse(c.Context(), m, streamWindow, 0)
	} else if c.pipeline {
		m = c.reader.s.watchResponse(c.Context(), m, 0, streamWindow)
	}
	return c.ServerStream.SendMsg(m)
}

func (c *claimingStream) RecvMsg(m any) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return io.EOF
	}
	grantReadCredit(c.Context())
	if c.oneMessage {
		return c.reader.inTime(c.reader.receiveOnly, m)
	}
	c.reader.reset()
	if c.anonymous {
		return c.reader.inTime(c.reader.receive, m)
	}
	return c.reader.receive(m)
}

// end releases the claim. It does not wait for RecvMsg, which returns only after the handler has.
func (c *claimingStream) end() {
	go func() {
		if body := pacedBodyOf(c.Context()); body != nil {
			_ = body.Close() // discards what has arrived
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.ended = true
		c.reader.Release()
	}()
}
