package rpc

import (
	"context"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
	grpccodes "google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
)

// Each traced call gets a span, with child spans for admission control and for the cluster's work. The span joins the
// caller's trace through the W3C traceparent header, for both gRPC and JSON. A forwarded call passes that header on to
// the leader. Span attributes contain only methods, nodes and refusal reasons, never users, client hosts or
// credentials.

// w3c reads and writes the traceparent and tracestate headers.
var w3c propagation.TraceContext

// carrier adapts gRPC metadata to the propagation.TextMapCarrier interface.
type carrier metadata.MD

func (c carrier) Get(key string) string {
	if v := metadata.MD(c).Get(key); len(v) > 0 {
		return v[0]
	}
	return ""
}
func (c carrier) Set(key, value string) { metadata.MD(c).Set(key, value) }
func (c carrier) Keys() []string {
	keys := make([]string, 0, len(c))
	for k := range c {
		keys = append(keys, k)
	}
	return keys
}

// tracing reports whether calls to method are traced.
func (s *Server) tracing(method string) bool {
	return s.cfg.Tracer != nil && strings.HasPrefix(method, ownServices)
}

// beginSpan starts the span of an incoming call.
func (s *Server) beginSpan(ctx context.Context, method string) (context.Context, trace.Span) {
	if in, ok := metadata.FromIncomingContext(ctx); ok {
		ctx = w3c.Extract(ctx, carrier(in))
	}
	service, name, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	return s.cfg.Tracer.Start(ctx, strings.TrimPrefix(method, "/"), trace.WithSpanKind(trace.SpanKindServer), trace.WithAttributes(
		attribute.String("rpc.system", "grpc"), attribute.String("rpc.service", service), attribute.String("rpc.method", name),
		attribute.String("seatkeeper.node", s.cfg.Node.ID())))
}

// endSpan records a call's status and ends its span. A nil status means success.
func endSpan(span trace.Span, st *status.Status) {
	span.SetAttributes(attribute.Int("rpc.grpc.status_code", int(st.Code())))
	if st.Code() != grpccodes.OK {
		problem, elsewhere := apierror.Details(st)
		if reason := problem.GetReason(); reason != "" {
			span.SetAttributes(attribute.String("seatkeeper.reason", reason))
		}
		if elsewhere == nil { // a redirect is not an error
			span.SetStatus(codes.Error, apierror.CodeName(st.Code()))
		}
	}
	span.End()
}

// admit waits until admission control lets the request run. If the call is traced, it records the wait as a span.
func (s *Server) admit(ctx context.Context, pass *admission.Pass) error {
	if s.cfg.Tracer == nil || !trace.SpanFromContext(ctx).IsRecording() {
		return pass.Enter(ctx)
	}
	_, span := s.cfg.Tracer.Start(ctx, "seatkeeper.admission", trace.WithAttributes(attribute.String("seatkeeper.class", pass.Class.String())))
	defer span.End()
	err := pass.Enter(ctx)
	if err != nil {
		span.SetStatus(codes.Error, "refused")
	}
	return err
}

// forwarding starts the span of a forwarded call and adds the trace context to the outgoing metadata.
func (s *Server) forwarding(ctx context.Context, to string, out metadata.MD) (context.Context, trace.Span) {
	if s.cfg.Tracer == nil {
		return ctx, noop.Span{}
	}
	ctx, span := s.cfg.Tracer.Start(ctx, "seatkeeper.forward", trace.WithSpanKind(trace.SpanKindClient),
		trace.WithAttributes(attribute.String("server.address", to)))
	w3c.Inject(ctx, carrier(out))
	return ctx, span
}
