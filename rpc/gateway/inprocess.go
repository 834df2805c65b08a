package gateway

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// InProcess connects the JSON gateway to the services without a socket. JSON calls go through the same interceptor and
// handlers as gRPC calls. Because there is no socket, the caller's address stays in the context, where it cannot be
// forged. Calls that wait for seats also do not occupy a gRPC stream.
type InProcess struct {
	intercept grpc.UnaryServerInterceptor
	methods   map[string]inProcessMethod
}

type inProcessMethod struct {
	service any
	desc    grpc.MethodDesc
}

// NewInProcess creates a connection that has no services yet. Every call on the connection passes through the given
// interceptor.
func NewInProcess(intercept grpc.UnaryServerInterceptor) *InProcess {
	return &InProcess{intercept: intercept, methods: make(map[string]inProcessMethod)}
}

// RegisterService implements grpc.ServiceRegistrar.
func (c *InProcess) RegisterService(desc *grpc.ServiceDesc, service any) {
	for _, m := range desc.Methods {
		c.methods["/"+desc.ServiceName+"/"+m.MethodName] = inProcessMethod{service, m}
	}
}

// Invoke implements grpc.ClientConnInterface.
func (c *InProcess) Invoke(ctx context.Context, method string, args, reply any, _ ...grpc.CallOption) error {
	m, ok := c.methods[method]
	if !ok {
		return status.Errorf(codes.Unimplemented, "no such method: %s", method)
	}
	if out, ok := metadata.FromOutgoingContext(ctx); ok {
		ctx = metadata.NewIncomingContext(ctx, out)
	}
	decode := func(into any) error {
		proto.Merge(into.(proto.Message), args.(proto.Message))
		return nil
	}
	resp, err := m.desc.Handler(m.service, ctx, decode, c.intercept)
	if err != nil {
		return err
	}
	if wire.Methods[method].Report {
		shareFields(reply.(proto.Message), resp.(proto.Message)) // a copy could take tens of megabytes
		return nil
	}
	proto.Merge(reply.(proto.Message), resp.(proto.Message))
	repeatSecret(args, reply)
	return nil
}

// shareFields makes a shallow copy of a message.
func shareFields(to, from proto.Message) {
	for field, value := range from.ProtoReflect().Range {
		to.ProtoReflect().Set(field, value)
	}
}

// repeatSecret copies the session secret from a successful JSON request into its response. Some scripts always save the
// session from the latest response. If a response omitted the secret, those scripts would lose the secret, and then
// their seat.
func repeatSecret(request, reply any) {
	asked, ok := request.(interface{ GetSessionSecret() string })
	if !ok {
		return
	}
	answer, ok := reply.(interface{ GetSession() *pb.Session })
	if !ok {
		return
	}
	if s := answer.GetSession(); s != nil && s.Secret == "" {
		s.Secret = asked.GetSessionSecret()
	}
}

// NewStream implements grpc.ClientConnInterface. It always fails, because the JSON API has no streams.
func (c *InProcess) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, status.Error(codes.Unimplemented, "streaming calls are available only over gRPC")
}
