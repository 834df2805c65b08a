// Package oteltrace adds OpenTelemetry tracing to the Go SDK. It creates a span for each request and
// propagates the trace to the cluster in the W3C traceparent header:
//
//	c, err := client.New(client.Config{Tracer: oteltrace.New(otel.GetTracerProvider())})
//
// The package depends only on the OpenTelemetry API. Your application configures sampling and exporters.
package oteltrace

import (
	"context"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// scope is the instrumentation scope of the spans.
const scope = "github.com/seatkeeper/seatkeeper/rpc/client"

// New returns a tracer for the Tracer field of [client.Config]. If a call is made inside a span that is being recorded,
// the SDK creates a child span for each attempt on a node. Background heartbeats create no spans.
func New(provider trace.TracerProvider) client.Tracer { return tracer{provider.Tracer(scope)} }

type tracer struct{ of trace.Tracer }

func (t tracer) Recording(ctx context.Context) bool { return trace.SpanFromContext(ctx).IsRecording() }

func (t tracer) Start(ctx context.Context, method, address string) (context.Context, []string, func(error)) {
	service, name, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	ctx, span := t.of.Start(ctx, strings.TrimPrefix(method, "/"), trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(
		attribute.String("rpc.system", "grpc"), attribute.String("rpc.service", service), attribute.String("rpc.method", name),
		attribute.String("server.address", address)))
	carry := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carry)
	var pairs []string
	for k, v := range carry {
		pairs = append(pairs, k, v)
	}
	return ctx, pairs, func(err error) {
		st := status.Convert(err)
		span.SetAttributes(attribute.Int("rpc.grpc.status_code", int(st.Code())))
		if err != nil {
			span.SetStatus(codes.Error, st.Code().String())
		}
		span.End()
	}
}
