package rpc

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// requestsTo returns how many calls of a method the node's metrics have counted.
func requestsTo(t *testing.T, a *api, method string) (n int) {
	t.Helper()
	families, err := a.cfg.Gatherer.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() != "seatkeeper_rpc_requests_total" {
			continue
		}
		for _, m := range f.GetMetric() {
			for _, l := range m.GetLabel() {
				if l.GetName() == "method" && strings.HasSuffix(l.GetValue(), "/"+method) {
					n += int(m.GetCounter().GetValue())
				}
			}
		}
	}
	return n
}

func dialTCP(t *testing.T, a *api) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", a.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if err := c.SetDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	return c
}

// closedByPeer reports whether the other side closes the connection before the connection's deadline.
func closedByPeer(c net.Conn) bool {
	_, err := io.Copy(io.Discard, c)
	ne, ok := err.(net.Error)
	return !ok || !ne.Timeout()
}

func TestOversizedBodiesAreRefused(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	big := `{"feature":"` + strings.Repeat("x", gateway.MaxBody) + `"}`
	wantRefusal(t, a.post(t, "/v1/checkout", big), http.StatusRequestEntityTooLarge, lease.Invalid, "too large")

	_, err := pb.NewSeatsClient(a.dial(t)).Checkout(context.Background(), &pb.CheckoutRequest{Feature: strings.Repeat("x", gateway.MaxBody)})
	if status.Code(err) != codes.ResourceExhausted {
		t.Error("gRPC:", err)
	}
	resp := a.call(t, http.MethodGet, "/livez", "", "X-Junk", strings.Repeat("x", 4*MaxHeader))
	if resp.status != http.StatusRequestHeaderFieldsTooLarge {
		t.Error("headers:", resp.status)
	}
	a.checkout(t, "cad", "ann")
}

func TestMalformedBytesCloseOnlyTheConnectionThatSentThem(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	_, _, _ = a.checkout(t, "cad", "ann")
	random := make([]byte, 4096)
	r := rand.NewChaCha8([32]byte{7})
	_, _ = r.Read(random)
	for name, bytes := range map[string]string{
		"random":            string(random),
		"zeros":             strings.Repeat("\x00", 100),
		"TLS hello":         "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + strings.Repeat("a", 200),
		"HTTP without end":  "GET /" + strings.Repeat("a", 2*MaxHeader+8192),
		"bad HTTP":          "GET nonsense\r\n\r\n",
		"preface then junk": "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + strings.Repeat("\xff", 100),
		"huge frame":        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\x04\x00\x00\x00\x00\x00",
		"negative length":   "POST /v1/checkout HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\n",
	} {
		c := dialTCP(t, a)
		_, _ = io.WriteString(c, bytes)
		if !closedByPeer(c) {
			t.Errorf("%s: the connection stays open", name)
		}
	}
	a.checkout(t, "cad", "bob")
}

func openConns(a *api) int {
	a.mu.Lock()
	l := a.listener
	a.mu.Unlock()
	if l == nil {
		return 0 // Serve has just been called and has not set up its listener yet
	}
	return l.Connections()
}

// Connections that send no request must not lock out new clients. A client that has been served keeps its connection.
func TestConnectionLimitEvictsTheOldestUnusedConnection(t *testing.T) {
	a := startAPI(t, newFakeNode(t), func(c *Config) { c.Connections = 20 })
	served := a.dial(t)
	if _, err := pb.NewSeatsClient(served).Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "ann"}); err != nil {
		t.Fatal(err)
	}
	oldest := dialTCP(t, a)
	eventually(t, "the oldest unused connection is accepted", func() bool { return openConns(a) == 2 })
	for range 18 {
		dialTCP(t, a)
	}
	eventually(t, "all 20 connections are open", func() bool { return openConns(a) == 20 })
	a.checkout(t, "cad", "bob")
	if !closedByPeer(oldest) {
		t.Error("the oldest unused connection was not closed to make room for a new one")
	}
	if _, err := pb.NewSeatsClient(served).Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "ann"}); err != nil || openConns(a) > 20 {
		t.Errorf("the connection that was already in use: %v; %d are open", err, openConns(a))
	}
}

func TestIdleHTTP2ConnectionGetsASettingsFrameWithoutARequest(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	c := dialTCP(t, a)
	_, _ = io.WriteString(c, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00")
	// The server sends its SETTINGS frame even though the client has sent no request.
	head := make([]byte, 9)
	if _, err := io.ReadFull(bufio.NewReader(c), head); err != nil || head[3] != 4 {
		t.Errorf("first frame % x, %v: want SETTINGS", head, err)
	}
}

func TestOverloadRefusesCheckoutsButServesHeartbeats(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, func(c *Config) { c.InFlight, c.AdmitWait = 3, time.Millisecond })
	id, secret, _ := a.checkout(t, "cad", "ann")
	hold := make(chan struct{})
	node.set(func() { node.hold = hold })
	answers := make(chan error, 3)
	client := pb.NewSeatsClient(a.dial(t))
	for i := range 3 {
		go func() {
			_, err := client.Checkout(context.Background(), &pb.CheckoutRequest{Feature: "cad", User: fmt.Sprint(i)})
			answers <- err
		}()
	}
	eventually(t, "three checkouts are in flight", func() bool {
		node.mu.Lock()
		defer node.mu.Unlock()
		return node.held == 3
	})

	got := a.post(t, "/v1/checkout", `{"feature":"cad","user":"late"}`)
	wantRefusal(t, got, http.StatusTooManyRequests, lease.Overloaded, "default")
	if after := got.header.Get("Retry-After"); after != "1" && after != "2" {
		t.Errorf("Retry-After %q", after)
	}
	who := fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, id, secret)
	for _, path := range []string{"/v1/renew", "/v1/checkin"} {
		if got := a.post(t, path, who); got.status != 200 {
			t.Errorf("%s under overload: %d %s", path, got.status, got.text)
		}
	}
	got = a.post(t, "/v1/preview", `{"feature":"cad","tenant":"other"}`)
	if got.status != 200 {
		t.Error("another tenant is refused:", got.text)
	}
	close(hold)
	for range 3 {
		if err := <-answers; err != nil {
			t.Error(err)
		}
	}
	eventually(t, "no request is in flight", func() bool {
		return a.admission.InFlight() == 0
	})
}

func TestOverloadedNodeResponds429WithRetryAfter(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	node.set(func() { node.fail = cluster.ErrOverloaded })
	got := a.post(t, "/v1/checkout", `{"feature":"cad"}`)
	wantRefusal(t, got, http.StatusTooManyRequests, lease.Overloaded)
	if got.header.Get("Retry-After") == "" {
		t.Error("no Retry-After")
	}
}

func TestRequestTimeoutReportsAnUnknownOutcome(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, func(c *Config) { c.RequestTimeout = 20 * time.Millisecond })
	node.set(func() { node.hold = make(chan struct{}) })
	wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"cad"}`), 503, apierror.UnknownOutcome)
}

// A panic in a handler is reported as an unknown outcome, and the node keeps serving requests.
func TestPanicInOneRequestDoesNotCrashTheNode(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, func(c *Config) { c.Logger = hclog.NewNullLogger() })
	bug := func() { panic("a bug") } // the mock node calls this function once, right after it next refuses a command
	a.checkout(t, "mesh", "ann")
	node.set(func() { node.afterRefusal = bug })
	got := a.post(t, "/v1/checkout", `{"feature":"mesh","user":"bob"}`)
	wantRefusal(t, got, http.StatusServiceUnavailable, apierror.UnknownOutcome)
	node.set(func() { node.afterRefusal = bug })
	if _, err := pb.NewSeatsClient(a.dial(t)).Checkout(t.Context(), &pb.CheckoutRequest{Feature: "mesh", User: "eve"}); status.Code(err) != codes.Unknown {
		t.Errorf("by gRPC: %v", err)
	}
	a.checkout(t, "cad", "ann")
}

func TestOversizedPolicyIsRefusedWithThePolicysLimit(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	members := make([]string, 80_000)
	for i := range members {
		members[i] = fmt.Sprintf(`"user%d"`, i)
	}
	a.node.set(func() { // like a real node, which cannot fit the policy into a log entry
		a.node.delay = func(lease.Command) <-chan struct{} { a.node.fail = cluster.ErrTooLarge; return nil }
	})
	got := a.call(t, http.MethodPut, "/v1/policy", `{"policy":{"groups":[{"name":"all","members":[`+strings.Join(members, ",")+`]}]}}`)
	wantRefusal(t, got, http.StatusBadRequest, lease.Invalid, "the names in the policy total", "the limit is 262144")
}
