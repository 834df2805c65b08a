package rpc

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/test/bufconn"

	sdk "github.com/seatkeeper/seatkeeper/rpc/client"
)

// flightRelay holds back what a client writes, until deliver sends it as one flight.
type flightRelay struct {
	net.Conn
	mu   sync.Mutex
	held bytes.Buffer
}

func (r *flightRelay) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.held.Write(p)
}

func (r *flightRelay) deliver() (sent bool) {
	r.mu.Lock()
	flight := bytes.Clone(r.held.Bytes())
	r.held.Reset()
	r.mu.Unlock()
	if len(flight) > 0 {
		_, _ = r.Conn.Write(flight)
	}
	return len(flight) > 0
}

func TestFlightsToTheFirstSeat(t *testing.T) {
	for name, c := range map[string]struct {
		serverName string
		clientCert bool
		want       int // TCP needs one more
	}{
		"a node's own certificate": {serverName: testPeerName, want: 2},
		"a client certificate":     {serverName: testPeerName, clientCert: true, want: 3},
		"another certificate":      {serverName: "licenses.example.com", want: 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newPKI(t)
				cfg := Config{Node: newFakeNode(t)}
				p.serve(tls.VerifyClientCertIfGiven)(&cfg)
				cfg.TLS.Certificates = []tls.Certificate{p.signFor("n1", c.serverName)}
				server, err := New(cfg)
				if err != nil {
					t.Fatal(err)
				}
				socket := bufconn.Listen(1 << 16)
				go server.Serve(memorySocket{socket})
				defer server.Shutdown(t.Context())
				settings := p.client()
				if c.clientCert {
					settings = p.client(p.sign("ann", false))
				}
				if got := flightsToASeat(t, socket, settings); got != c.want {
					t.Errorf("the first seat needed %d flights, want %d", got, c.want)
				}
			})
		})
	}
}

// flightsToASeat sends a flight whenever both sides have nothing else to do.
func flightsToASeat(t *testing.T, socket *bufconn.Listener, settings *tls.Config) (flights int) {
	conn, err := socket.Dial()
	if err != nil {
		t.Fatal(err)
	}
	relay := &flightRelay{Conn: conn}
	dial := func(context.Context, string) (net.Conn, error) { return relay, nil }
	c, err := sdk.New(sdk.Config{Addresses: []string{"127.0.0.1:1"}, TLS: settings, Dial: dial})
	if err != nil {
		t.Fatal(err)
	}
	finish := func(step func() error) (flights int) {
		done := make(chan error, 1)
		go func() { done <- step() }()
		for synctest.Wait(); len(done) == 0; synctest.Wait() {
			if relay.deliver() {
				flights++
			} else {
				time.Sleep(time.Millisecond) // one side waits for a timer
			}
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
		return flights
	}
	defer finish(func() error { return c.Close(t.Context()) })
	return finish(func() error { return openAndCheckOut(t, c) })
}

func openAndCheckOut(t *testing.T, c *sdk.Client) error {
	s, err := c.OpenSession(t.Context(), sdk.SessionConfig{})
	if err == nil {
		_, err = s.Checkout(t.Context(), sdk.Item{Feature: "cad"})
	}
	return err
}

// countSettings counts the SETTINGS frames and their acknowledgments in a stream of HTTP/2 frames.
func countSettings(stream []byte) (settings, acknowledgments int) {
	frames := http2.NewFramer(nil, bytes.NewReader(stream))
	for frame, err := frames.ReadFrame(); err == nil; frame, err = frames.ReadFrame() {
		if f, ok := frame.(*http2.SettingsFrame); ok && f.IsAck() {
			acknowledgments++
		} else if ok {
			settings++
		}
	}
	return settings, acknowledgments
}

// A proxy may have been given a node's certificate, and those that use net/http close a connection after one acknowledgment too many.
func TestSDKAcknowledgesOnlyTheSettingsThatTheServerSent(t *testing.T) {
	p := newPKI(t)
	a := startAPI(t, newFakeNode(t), nil)
	node, err := net.Dial("tcp", a.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	tap := &recordingConn{Conn: node}
	near, far := net.Pipe()
	secure := tls.Server(far, &tls.Config{Certificates: []tls.Certificate{p.sign("n1", true)}, NextProtos: []string{"h2"},
		ClientAuth: tls.RequestClientCert, SessionTicketsDisabled: true})
	go io.Copy(tap, secure)
	go io.Copy(secure, tap)
	dial := func(context.Context, string) (net.Conn, error) { return near, nil }
	c, err := sdk.New(sdk.Config{Addresses: []string{a.addr}, TLS: p.client(), Dial: dial})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	// The second request follows the acknowledgments of everything that came before the first response.
	for range 2 {
		if err := openAndCheckOut(t, c); err != nil {
			t.Fatal(err)
		}
	}
	tap.mu.Lock()
	defer tap.mu.Unlock()
	sent, _ := countSettings(tap.in.Bytes())
	_, acknowledged := countSettings(tap.out.Bytes()[len(http2.ClientPreface):])
	if sent == 0 || acknowledged != sent {
		t.Errorf("the client acknowledged %d of %d SETTINGS frames", acknowledged, sent)
	}
}

// extraAcknowledgment is a connection of a gRPC version whose first acknowledgment the SDK cannot remove.
type extraAcknowledgment struct {
	net.Conn
	writes, before int
}

func (c *extraAcknowledgment) Write(p []byte) (int, error) {
	c.writes++
	if c.writes == c.before {
		if err := http2.NewFramer(c.Conn, nil).WriteSettingsAck(); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(p)
}

func TestNodeServesAConnectionWithOneAcknowledgmentTooMany(t *testing.T) {
	// The first two writes are the preface and the client's own settings.
	for before := 3; before <= 5; before++ {
		a := startAPI(t, newFakeNode(t), nil)
		dials := 0
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			dials++
			conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
			return &extraAcknowledgment{Conn: conn, before: before}, err
		}
		c, err := sdk.New(sdk.Config{Addresses: []string{a.addr}, Dial: dial})
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := openAndCheckOut(t, c); err != nil {
				t.Fatalf("with an acknowledgment before write %d: %v", before, err)
			}
		}
		if err := c.Close(t.Context()); err != nil || dials != 1 {
			t.Errorf("with an acknowledgment before write %d: %d connections, error %v", before, dials, err)
		}
	}
}

// With TLS 1.3, the node's refusal arrives after the client has sent its request.
func TestNodeThatRequiresAClientCertificateIsUnreachableWithoutOne(t *testing.T) {
	p := newPKI(t)
	a := startAPI(t, newFakeNode(t), p.serve(tls.RequireAndVerifyClientCert))
	for range 20 {
		_, err := sdk.Checkout(t.Context(), "cad", sdk.WithConfig(sdk.Config{Addresses: []string{a.addr}, TLS: p.client()}))
		if e, _ := errors.AsType[*sdk.Error](err); e == nil || e.Reason != sdk.Unreachable || !strings.Contains(e.Message, "requires a client certificate") {
			t.Fatalf("got %v", err)
		}
	}
}

func TestBalancerWithANodesCertificateAndNoNodeIsUnreachable(t *testing.T) {
	p := newPKI(t)
	balancer, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{p.sign("n1", true)}, NextProtos: []string{"h2"}})
	if err != nil {
		t.Fatal(err)
	}
	defer balancer.Close()
	go func() {
		for conn, err := balancer.Accept(); err == nil; conn, err = balancer.Accept() {
			_ = conn.SetDeadline(time.Now().Add(200 * time.Millisecond))
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
	}()
	cfg := sdk.Config{Addresses: []string{balancer.Addr().String()}, TLS: p.client(), CallTimeout: time.Second}
	_, err = sdk.Checkout(t.Context(), "cad", sdk.WithConfig(cfg))
	if e, _ := errors.AsType[*sdk.Error](err); e == nil || e.Reason != sdk.Unreachable {
		t.Errorf("got %v", err)
	}
}
