package rpc

import (
	"compress/gzip"
	"context"
	"encoding/binary"
	"io"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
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
}

// messageReader receives the messages of one gRPC call, and claims the memory for each before it reads and decodes it.
type messageReader struct {
	claim
	prefix [messagePrefix]byte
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

func (r *messageReader) stream() transportStream {
	return grpc.ServerTransportStreamFromContext(r.ctx).(transportStream)
}

// read returns the uncompressed bytes of the next message.
func (r *messageReader) read() (mem.BufferSlice, error) {
	if err := r.stream().ReadMessageHeader(r.prefix[:]); err != nil {
		return nil, readStatus(err)
	}
	length := binary.BigEndian.Uint32(r.prefix[1:])
	if length > gateway.MaxBody {
		return nil, errMessageTooLarge
	}
	if err := r.Add(gateway.BodyCopies * int(length)); err != nil {
		return nil, err
	}
	data, err := r.stream().Read(int(length))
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
	switch err := r.stream().ReadMessageHeader(r.prefix[:]); err {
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
			call := unaryCalls.Get().(*unaryCall)
			defer call.end()
			call.method = name
			call.claim = claim{s: g.s, ctx: ctx}
			return method.Handler(service, ctx, call.decode, intercept)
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

var unaryCalls = sync.Pool{New: func() any {
	call := &unaryCall{}
	call.decode = call.receiveRequest
	return call
}}

func (c *unaryCall) receiveRequest(m any) error {
	err := c.open()
	if err == nil {
		err = c.receiveOnly(m)
	}
	if err != nil && strings.HasPrefix(c.method, ownServices) { // the call does not reach the interceptor
		c.s.sendClusterID(c.ctx)
		c.s.metrics.Ended(c.method, status.Convert(err))
	}
	return err
}

func (c *unaryCall) end() {
	c.Release()
	c.claim = claim{}
	unaryCalls.Put(c)
}

// claimingStream is a stream that receives its messages through a messageReader. A message keeps its memory until the
// handler asks for the next one.
type claimingStream struct {
	grpc.ServerStream
	oneMessage bool

	mu     sync.Mutex // a handler may leave a goroutine in RecvMsg when it returns
	reader messageReader
	ended  bool
}

// newClaimingStream wraps a stream. The caller must call end when the handler has returned, and also after an error.
func (s *Server) newClaimingStream(stream grpc.ServerStream, info *grpc.StreamServerInfo) (*claimingStream, error) {
	c := &claimingStream{ServerStream: stream, oneMessage: !info.IsClientStream}
	c.reader.claim = claim{s: s, ctx: stream.Context()}
	return c, c.reader.open()
}

func (c *claimingStream) RecvMsg(m any) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended {
		return io.EOF
	}
	grantReadCredit(c.Context())
	if c.oneMessage {
		return c.reader.receiveOnly(m)
	}
	c.reader.reset()
	return c.reader.receive(m)
}

// end releases the claim. It does not wait for RecvMsg, which returns only after the handler has.
func (c *claimingStream) end() {
	go func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.ended = true
		c.reader.Release()
	}()
}
