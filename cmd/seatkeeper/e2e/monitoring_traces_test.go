//go:build linux

package e2e

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/server"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/client/oteltrace"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// collector is an OTLP trace collector that stores the received spans by trace.
type collector struct {
	collectorpb.UnimplementedTraceServiceServer
	address string

	mu    sync.Mutex
	spans map[string][]collectedSpan // by trace ID
	text  strings.Builder            // all received data, which the test searches for secrets
}

type collectedSpan struct {
	*tracepb.Span
	node string // "" for the client
}

func startCollector(t *testing.T) *collector {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &collector{address: l.Addr().String(), spans: map[string][]collectedSpan{}}
	srv := grpc.NewServer()
	collectorpb.RegisterTraceServiceServer(srv, c)
	go func() { _ = srv.Serve(l) }()
	t.Cleanup(srv.Stop)
	return c
}

func (c *collector) Export(_ context.Context, r *collectorpb.ExportTraceServiceRequest) (*collectorpb.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.text.WriteString(r.String())
	for _, of := range r.ResourceSpans {
		node := ""
		for _, a := range of.Resource.GetAttributes() {
			if a.Key == "service.instance.id" && strings.HasPrefix(a.Value.GetStringValue(), "node-") {
				node = a.Value.GetStringValue()
			}
		}
		for _, scope := range of.ScopeSpans {
			for _, s := range scope.Spans {
				id := hex.EncodeToString(s.TraceId)
				c.spans[id] = append(c.spans[id], collectedSpan{s, node})
			}
		}
	}
	return &collectorpb.ExportTraceServiceResponse{}, nil
}

// waitForTrace waits until a trace contains the wanted span chains, each written as "child < parent < grandparent". A chain ends
// with "(far)" if the next parent was not collected. A missing parent is allowed only for spans from server nodes.
func (c *collector) waitForTrace(t *testing.T, trace string, want ...string) {
	t.Helper()
	eventually(t, "the whole trace", func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		by := map[string]collectedSpan{}
		for _, s := range c.spans[trace] {
			by[string(s.SpanId)] = s
		}
		paths := map[string]bool{}
		for _, s := range by {
			path := s.Name
			for len(s.ParentSpanId) > 0 {
				parent, ok := by[string(s.ParentSpanId)]
				if !ok {
					if path += " < (far)"; s.node == "" {
						return fmt.Errorf("the parent of the client's span %s is missing", s.Name)
					}
					break
				}
				if s.node == parent.node && (s.StartTimeUnixNano < parent.StartTimeUnixNano || s.EndTimeUnixNano > parent.EndTimeUnixNano) {
					return fmt.Errorf("%s is not within %s", s.Name, parent.Name)
				}
				path, s = path+" < "+parent.Name, parent
			}
			paths[path] = true
		}
		for _, w := range want {
			if !paths[w] {
				return fmt.Errorf("no %q among %v", w, paths)
			}
		}
		return nil
	})
}

func TestCheckoutProducesOneTraceFromClientToStateMachine(t *testing.T) {
	skipIfShort(t)
	to := startCollector(t)
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "100") // milliseconds
	s := startCluster(t, withFeatures(sampleFeature("cad", 10, longGraceProfile)), withConfig(func(c *config.Config) {
		c.Tracing = config.Tracing{OTLPEndpoint: to.address, SampleRatio: 0, Insecure: true} // the nodes never start a trace themselves
	}))
	exporter, err := otlptracegrpc.New(t.Context(), otlptracegrpc.WithEndpoint(to.address), otlptracegrpc.WithInsecure())
	if err != nil {
		t.Fatal(err)
	}
	provider := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter))
	defer provider.Shutdown(context.Background())
	settings := s.sdkConfig()
	settings.Tracer, settings.CallTimeout = oteltrace.New(provider), 20*time.Second
	cl, err := client.New(settings)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close(context.Background())
	session, err := cl.OpenSession(t.Context(), client.SessionConfig{Principal: lease.Principal{User: "ann-of-the-traces", Host: "ws1"}})
	if err != nil {
		t.Fatal(err)
	}
	const call, of = "seatkeeper.v1.Seats/Checkout", " < seatkeeper.v1.Seats/Checkout < seatkeeper.v1.Seats/Checkout < application"
	ctx, span := provider.Tracer("test").Start(t.Context(), "application")
	if _, err := session.Checkout(ctx, client.Item{Feature: "cad"}); err != nil {
		t.Fatal(err)
	}
	span.End()
	to.waitForTrace(t, span.SpanContext().TraceID().String(), "application", call+" < application", call+" < "+call+" < application",
		"seatkeeper.admission"+of, "seatkeeper.batch"+of, "raft.commit"+of, "fsm.apply"+of)

	// Send an HTTP request with a traceparent header to a follower, which forwards it to the leader.
	leader := s.leader(t)
	trace := "0af7651916cd43dd8448eb211c80319c"
	var answer pb.CheckoutResponse
	for _, n := range s.Nodes {
		if n == leader {
			continue
		}
		req, err := http.NewRequest("POST", s.url(n)+"/v1/checkout", strings.NewReader(`{"feature":"cad","user":"bob","host":"ws2"}`))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("X-Seatkeeper-Forward", "1")
		req.Header.Set("traceparent", "00-"+trace+"-b7ad6b7169203331-01")
		mustJSON(t, mustSend(t, s.httpClient(s.clientToken, nil), req), &answer)
		break
	}
	const forwarded = call + " < seatkeeper.forward < " + call + " < (far)"
	to.waitForTrace(t, trace, forwarded, "raft.commit < "+forwarded, "fsm.apply < "+forwarded)

	// An untraced request creates no spans, and no span contains a user's identity or credentials.
	if code, _, stderr := s.cli(t, "checkout", "cad", "--user", "eve"); code != 0 {
		t.Fatal(stderr)
	}
	_ = session.Close(t.Context())
	if err := s.Stop(); err != nil { // the nodes flush their remaining spans
		t.Fatal(err)
	}
	to.mu.Lock()
	defer to.mu.Unlock()
	if len(to.spans) != 2 {
		t.Errorf("%d traces, want the two that were asked for", len(to.spans))
	}
	for _, secret := range []string{answer.Session.Secret, answer.Session.Id, "ann-of-the-traces", "bob", "ws1", s.clientToken} {
		if secret == "" || strings.Contains(to.text.String(), secret) {
			t.Errorf("%q is in the spans", secret)
		}
	}
}

// mustSend sends a request, checks that the status is 200, and returns the response body.
func mustSend(t *testing.T, hc *http.Client, req *http.Request) string {
	t.Helper()
	resp, err := hc.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %d %s %v", req.URL, resp.StatusCode, text, err)
	}
	return string(text)
}

func TestTracingIsOffWithoutEndpointAndRejectsInvalidConfig(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "")
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "")
	if tracer, _ := server.StartTracing(t.Context(), &config.Tracing{SampleRatio: 1}, "n", nil); tracer != nil {
		t.Errorf("without an endpoint: %v", tracer)
	}
	for text, want := range map[string]string{
		"{sample_ratio: 1.5}": "sample_ratio", "{sample_ratio: -1}": "sample_ratio", "{sample_ratio: .nan}": "sample_ratio",
		"{otlp_endpoint: nowhere}": "otlp_endpoint", "{otlp_endpoint: 'https://user:pass@host:4317'}": "otlp_endpoint", "{otlp_endpoint: 'ftp://host'}": "otlp_endpoint",
		"{otlp_endpoint: 'collector:4317'}": "", "{otlp_endpoint: 'https://collector:4317', sample_ratio: 0.5}": "",
	} {
		l, err := config.Load(writeTempFile(t, "c.yaml", "insecure: true\ntracing: "+text+"\n"), clitest.NoEnv, nil)
		if err == nil {
			err = l.Check()
		}
		if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "pass@")) {
			t.Errorf("%s: %v", text, err)
		}
	}
	code, out, stderr := run(t, map[string]string{"SEATKEEPER_TRACING_SAMPLE_RATIO": "0.25"}, "config", "show")
	if code != 0 || !strings.Contains(out, "0.25") {
		t.Errorf("%d %s%s", code, out, stderr)
	}
}
