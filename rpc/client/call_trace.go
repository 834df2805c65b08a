package client

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// Tracer adds the SDK's requests to distributed traces. Package oteltrace implements it for OpenTelemetry, so
// that this package does not depend on a tracing library.
type Tracer interface {
	// Recording reports whether ctx belongs to a trace that is being recorded. For a recorded trace, the SDK calls
	// Start and sends the request as a unary call, because the shared stream cannot carry trace headers for individual
	// requests.
	Recording(ctx context.Context) bool
	// Start starts a span for one attempt on one node, and returns the context to use for the request. The returned
	// list holds the headers to send, such as traceparent, as alternating names and values. The SDK calls the returned
	// function once, with the attempt's error.
	Start(ctx context.Context, method, address string) (called context.Context, carry []string, end func(error))
}

// traced returns an interceptor that creates a span for each attempt.
func traced(t Tracer) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, send grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if !t.Recording(ctx) {
			return send(ctx, method, req, reply, cc, opts...)
		}
		ctx, carry, end := t.Start(ctx, method, addressOf(cc))
		err := send(metadata.AppendToOutgoingContext(ctx, carry...), method, req, reply, cc, opts...)
		end(err)
		return err
	}
}

// addressOf returns the host:port of one of the client's connections.
func addressOf(cc *grpc.ClientConn) string { return cc.Target()[len(passthrough):] }

// passthrough is the gRPC target prefix that passes an address to the dialer without resolving it.
const passthrough = "passthrough:///"
