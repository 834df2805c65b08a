package rpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	sdk "github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// countingDialer opens TCP connections and counts them.
type countingDialer struct{ dials atomic.Int64 }

func (d *countingDialer) dial(ctx context.Context, address string) (net.Conn, error) {
	d.dials.Add(1)
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// grpcClient returns a plain gRPC client. It does not retry, so any connection that is closed abruptly fails a call.
func (d *countingDialer) grpcClient(t *testing.T, a *api) *grpc.ClientConn {
	t.Helper()
	c, err := grpc.NewClient("passthrough:///"+a.addr, grpc.WithContextDialer(d.dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func preview(ctx context.Context, c grpc.ClientConnInterface) error {
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	_, err := pb.NewSeatsClient(c).Preview(ctx, &pb.PreviewRequest{Feature: "cad", User: "ann"})
	return err
}

func TestOnlyClientsBeyondTheConnectionLimitAreDisconnected(t *testing.T) {
	const limit, resident, clients, rounds = 16, 14, 24, 3
	a := startAPI(t, newFakeNode(t), func(c *Config) { c.Connections = limit })
	dialers := make([]countingDialer, clients)
	var conns []*grpc.ClientConn
	for i := range dialers {
		conns = append(conns, dialers[i].grpcClient(t, a))
	}
	for round := range rounds {
		for i, c := range conns {
			if err := preview(t.Context(), c); err != nil {
				t.Fatalf("round %d, client %d: %v", round, i, err)
			}
			if n := openConns(a); n > limit {
				t.Fatalf("%d connections are open", n)
			}
			eventually(t, "the excess connection is closed", func() bool { return openConns(a) <= resident })
		}
	}
	for i := range dialers {
		want := int64(rounds)
		if i < resident {
			want = 1
		}
		if got := dialers[i].dials.Load(); got != want {
			t.Errorf("client %d connected %d times, want %d", i, got, want)
		}
	}
}

func TestNoCallFailsWhenClientsOutnumberTheAllowedConnections(t *testing.T) {
	a := startAPI(t, newFakeNode(t), func(c *Config) { c.Connections = 4 })
	const clients = 20
	failures := make(chan error, 2*clients)
	for range clients {
		c, web := new(countingDialer).grpcClient(t, a), noRedirect(t)
		go func() {
			var err error
			for i := 0; i < 5 && err == nil; i++ {
				err = preview(t.Context(), c)
			}
			failures <- err
		}()
		go func() {
			resp, err := web.Post("http://"+a.addr+"/v1/preview", "", strings.NewReader(`{"feature":"cad"}`))
			if err == nil {
				_, _ = io.Copy(io.Discard, resp.Body)
				if resp.Body.Close(); resp.StatusCode != http.StatusOK {
					err = fmt.Errorf("HTTP status %d", resp.StatusCode)
				}
			}
			failures <- err
		}()
	}
	for range 2 * clients {
		if err := <-failures; err != nil {
			t.Error(err)
		}
	}
}

func TestWaitingCheckoutsLeaveAConnectionFreeForHeartbeats(t *testing.T) {
	a := startAPI(t, newFakeNode(t), func(c *Config) { c.Connections = 3 })
	id, secret, _ := a.checkout(t, "mesh", "ann")
	// Another node's connection stays open permanently, and must not use up the connection that is reserved for heartbeats.
	a.node.set(func() { a.node.peers = append(a.node.peers, cluster.Peer{ID: "n2-00000002", IP: "127.0.0.1"}) })
	if err := preview(metadata.AppendToOutgoingContext(t.Context(), auth.HopKey, "1"), a.dial(t)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the metric includes the node's connection", func() bool {
		var gauge dto.Metric
		return a.metrics.Connections.Write(&gauge) == nil && int(gauge.GetGauge().GetValue()) == openConns(a)+1
	})
	wait := func(user string) error {
		_, err := pb.NewSeatsClient(a.dial(t)).Checkout(t.Context(), &pb.CheckoutRequest{Feature: "mesh", User: user, WaitMs: 600_000})
		return err
	}
	for i := range 2 {
		go wait(fmt.Sprint("waiter", i))
		eventually(t, "the request waits", func() bool { return metricValue(t, a, "seatkeeper_rpc_waiting") == float64(i+1) })
	}
	problem := apierror.ProblemOf(status.Convert(wait("one-too-many")))
	if problem.Reason != string(lease.Overloaded) || !strings.Contains(problem.Message, "limits.connections") {
		t.Errorf("the refusal is %v", problem)
	}
	if got := a.post(t, "/v1/renew", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, id, secret)); got.status != http.StatusOK {
		t.Errorf("heartbeat: %d %s", got.status, got.text)
	}
}

func TestANodeWithoutALeaderDrainsItsConnections(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, func(c *Config) { c.LeaderlessAfter = time.Millisecond })
	c := a.dial(t)
	if err := preview(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	node.set(func() { node.leading, node.known = false, false })
	eventually(t, "the idle client disconnects", func() bool { return c.GetState() == connectivity.Idle && openConns(a) == 0 })
}

func TestShortLeaderElectionDoesNotCloseClientConnections(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, func(c *Config) { c.LeaderlessAfter = time.Hour })
	var dialer countingDialer
	c := dialer.grpcClient(t, a)
	node.set(func() { node.leading, node.known = false, false })
	for range 20 {
		if preview(t.Context(), c) == nil {
			t.Fatal("a node without a leader served a call")
		}
	}
	node.set(func() { node.leading, node.known = true, true })
	if err := preview(t.Context(), c); err != nil || dialer.dials.Load() != 1 {
		t.Errorf("%v after %d connections", err, dialer.dials.Load())
	}
}

// Behind a load balancer that routes only to the leader, an SDK of an earlier release stays connected to a node that has lost
// leadership. That node must close the connection to make the SDK reconnect.
func TestFollowerDrainsTheConnectionOfAClientThatIgnoresRedirects(t *testing.T) {
	node := newFakeNode(t)
	node.leading, node.epoch.Node, node.epoch.APIAddress = false, "n2-00000002", "127.0.0.1:1"
	a := startAPI(t, node, func(c *Config) { c.LeaderlessAfter = time.Millisecond })
	var dialer countingDialer
	c := dialer.grpcClient(t, a)
	eventually(t, "the client reconnects", func() bool { return preview(t.Context(), c) != nil && dialer.dials.Load() > 1 })
}

func TestSDKReusesOneConnectionForItsCalls(t *testing.T) {
	leader, follower := startPair(t)
	c, err := sdk.New(sdk.Config{Addresses: []string{follower.addr, leader.addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	eventually(t, "only the leader has a connection", func() bool {
		return preview(t.Context(), c) == nil && openConns(leader) == 1 && openConns(follower) == 0
	})
}

func TestTLSSessionTicketOfOneNodeWorksOnAnother(t *testing.T) {
	p := newPKI(t)
	first, other := startAPI(t, newFakeNode(t), p.serve(tls.VerifyClientCertIfGiven)), newFakeNode(t)
	other.id, other.peers = "n2-00000002", []cluster.Peer{{ID: first.node.id, APIAddress: first.addr}}
	second := startAPI(t, other, p.serve(tls.VerifyClientCertIfGiven))
	for _, order := range [][]*api{{first, second}, {second, first}} {
		eventually(t, "the session is resumed on the other node", func() (resumed bool) {
			settings := p.client()
			settings.ClientSessionCache = tls.NewLRUClientSessionCache(1)
			for _, a := range order {
				resp, err := httpsClient(t, settings).Get("https://" + a.addr + "/livez")
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
				resumed = resp.TLS.DidResume
			}
			return resumed
		})
	}
}

func TestOnlyNodesGetTheTLSTicketKeys(t *testing.T) {
	p := newPKI(t)
	a := startAPI(t, newFakeNode(t), p.serve(tls.VerifyClientCertIfGiven))
	resuming := p.client(p.sign("n2", true))
	resuming.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	for _, c := range []struct {
		who      string
		settings *tls.Config
		want     int
	}{
		{"a client without a certificate", p.client(), http.StatusForbidden},
		{"a client with a certificate", p.client(p.sign("ann", false)), http.StatusForbidden},
		{"a node", resuming, http.StatusOK},
		{"a resumed session", resuming, http.StatusForbidden},
	} {
		if got := callWith(t, httpsClient(t, c.settings), http.MethodPost, "https://"+a.addr+ticketKeysPath, "[]"); got.status != c.want {
			t.Errorf("%s: %d, want %d", c.who, got.status, c.want)
		}
	}
}

func TestRetiredNodeGetsNoTLSTicketKeys(t *testing.T) {
	p := newPKI(t)
	a := startAPI(t, newFakeNode(t), p.serve(tls.VerifyClientCertIfGiven))
	for id, allowed := range map[string]bool{"n2-00000002": true, "retired-00000009": false} {
		n := newFakeNode(t)
		n.id = id
		peer := &Server{cfg: Config{Node: n, PeerTLS: func() *tls.Config {
			settings := p.client(p.sign("n2", true))
			settings.NextProtos = nil
			return settings
		}}}
		peer.tlsTickets.start(func([][32]byte) {})
		if err := peer.exchangeTicketKeys(a.addr); (err == nil) != allowed {
			t.Errorf("the exchange with %s: %v", id, err)
		}
	}
}

func TestAPIConnectionsAreClosedWhenTheirCAIsRemoved(t *testing.T) {
	p := newPKI(t)
	var roots atomic.Pointer[x509.CertPool]
	roots.Store(p.client().RootCAs)
	a := startAPI(t, newFakeNode(t), func(c *Config) {
		p.serve(tls.VerifyClientCertIfGiven)(c)
		c.PeerTLS = func() *tls.Config { return &tls.Config{RootCAs: roots.Load()} }
	})
	for _, settings := range []*tls.Config{p.client(), p.client(p.sign("n2", true))} {
		callWith(t, httpsClient(t, settings), http.MethodGet, "https://"+a.addr+"/v1/status", "")
	}
	if open := openConns(a); open != 2 {
		t.Fatalf("%v connections are open, want 2", open)
	}
	roots.Store(newPKI(t).client().RootCAs)
	eventually(t, "only the connection with a certificate is closed", func() bool { return openConns(a) == 1 })
}

func TestTheSDKResumesItsTLSSession(t *testing.T) {
	p := newPKI(t)
	a := startAPI(t, newFakeNode(t), func(c *Config) { p.serve(tls.NoClientCert)(c); c.Connections = 1 })
	c, err := sdk.New(sdk.Config{Addresses: []string{"https://" + a.addr}, TLS: p.client()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	for range 2 {
		if err := preview(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the connection is closed", func() bool { return openConns(a) == 0 })
	}
	if text := callWith(t, httpsClient(t, p.client()), http.MethodGet, "https://"+a.addr+"/metrics", "").text; !strings.Contains(text, `tls_handshakes_total{resumed="true"} 1`) {
		t.Error("the second connection did not resume the session")
	}
}

// closedByShutdown is a listener that a concurrent Shutdown closed just before Serve tried to close it.
type closedByShutdown struct{ net.Listener }

func (l closedByShutdown) Close() error {
	_ = l.Listener.Close()
	return l.Listener.Close()
}

func TestServeReturnsNoErrorIfShutdownComesFirst(t *testing.T) {
	s, err := New(Config{Node: newFakeNode(t), Version: "test"})
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := s.Serve(closedByShutdown{l}); err != nil {
		t.Errorf("Serve returned %v, want nil", err)
	}
	if l.Close() == nil {
		t.Error("Serve left the listener open")
	}
}
