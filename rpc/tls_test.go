package rpc

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
	"github.com/seatkeeper/seatkeeper/rpc/metrics"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// pki is a test certificate authority.
type pki struct {
	t     *testing.T
	cert  *x509.Certificate
	key   *ecdsa.PrivateKey
	roots *x509.CertPool
}

func newPKI(t *testing.T) *pki {
	t.Helper()
	p := &pki{t: t, roots: x509.NewCertPool()}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test CA"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	var err error
	if p.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, p.key.Public(), p.key)
	if err != nil {
		t.Fatal(err)
	}
	if p.cert, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	p.roots.AddCert(p.cert)
	return p
}

// sign issues a node certificate if node is true, and a client certificate otherwise.
func (p *pki) sign(name string, node bool) tls.Certificate {
	if node {
		return p.signFor(name, testPeerName)
	}
	return p.signFor(name, "")
}

// signFor issues a server's certificate for a DNS name, or a client certificate if that name is empty.
func (p *pki) signFor(name, dnsName string) tls.Certificate {
	p.t.Helper()
	template := &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name},
		NotAfter: time.Now().Add(time.Hour), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	if dnsName != "" {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
		template.DNSNames, template.IPAddresses = []string{dnsName}, []net.IP{net.IPv4(127, 0, 0, 1)}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		p.t.Fatal(err)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, p.cert, key.Public(), p.key)
	if err != nil {
		p.t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

const testPeerName = "node.seatkeeper"

// serve returns a function that configures a server for TLS with a node certificate.
func (p *pki) serve(auth tls.ClientAuthType) func(*Config) {
	node := p.sign("n1", true)
	return func(c *Config) {
		c.PeerName = testPeerName
		c.TLS = &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{node}, ClientCAs: p.roots, ClientAuth: auth, NextProtos: []string{"h2", "http/1.1"}}
		c.PeerTLS = func() *tls.Config {
			return &tls.Config{Certificates: []tls.Certificate{node}, RootCAs: p.roots, ServerName: testPeerName}
		}
	}
}

func (p *pki) client(certs ...tls.Certificate) *tls.Config {
	return &tls.Config{RootCAs: p.roots, Certificates: certs}
}

// httpsClient returns a client that offers HTTP/2 and HTTP/1.1, as curl does.
func httpsClient(t *testing.T, settings *tls.Config) *http.Client {
	transport := &http.Transport{TLSClientConfig: settings, ForceAttemptHTTP2: true}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: testTimeout, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

func (a *api) dialTLS(t *testing.T, settings *tls.Config) *grpc.ClientConn {
	t.Helper()
	c, err := grpc.NewClient("passthrough:///"+a.addr, grpc.WithNoProxy(), grpc.WithTransportCredentials(credentials.NewTLS(settings)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestOnePortServesGRPCAndJSONOverTLS(t *testing.T) {
	p := newPKI(t)
	a := startAPI(t, newFakeNode(t), p.serve(tls.NoClientCert))
	resp, err := httpsClient(t, p.client()).Post("https://"+a.addr+"/v1/checkout", "", strings.NewReader(`{"feature":"cad","user":"ann"}`))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if text, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
		t.Errorf("JSON over TLS: %d %s", resp.StatusCode, text)
	}
	if resp.ProtoMajor != 2 {
		t.Errorf("a client that offers both is served %s, want HTTP/2", resp.Proto)
	}
	if resp.TLS.Version != tls.VersionTLS13 {
		t.Errorf("TLS version %x, want 1.3", resp.TLS.Version)
	}
	if _, err := pb.NewSeatsClient(a.dialTLS(t, p.client())).Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "bob"}); err != nil {
		t.Errorf("gRPC over TLS: %v", err)
	}
	// This TLS configuration offers HTTP/2 and HTTP/1.1, as in a program that shares it between gRPC and net/http.
	both := p.client()
	both.NextProtos = []string{"h2", "http/1.1"}
	if _, err := pb.NewClusterClient(a.dialTLS(t, both)).Status(t.Context(), &pb.StatusRequest{}); err != nil {
		t.Errorf("gRPC that also offers HTTP/1.1: %v", err)
	}
	old := p.client()
	old.MaxVersion = tls.VersionTLS12
	if resp, err := httpsClient(t, old).Get("https://" + a.addr + "/livez"); err == nil {
		resp.Body.Close()
		t.Error("TLS 1.2 is accepted")
	}
}

func TestRedirectOverTLSStaysOverTLS(t *testing.T) {
	p := newPKI(t)
	node := newFakeNode(t)
	a := startAPI(t, node, p.serve(tls.NoClientCert))
	node.set(func() { node.leading, node.epoch.Node, node.epoch.APIAddress = false, "n2-00000002", "192.0.2.1:7800" })
	resp, err := httpsClient(t, p.client()).Post("https://"+a.addr+"/v1/checkout", "", strings.NewReader(`{"feature":"cad"}`))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if got, want := resp.Header.Get("Location"), "https://192.0.2.1:7800/v1/checkout"; resp.StatusCode != http.StatusTemporaryRedirect || got != want {
		t.Errorf("%d to %q, want 307 to %q", resp.StatusCode, got, want)
	}
}

func TestClientWithoutATrustedCertificateIsRejected(t *testing.T) {
	p, other := newPKI(t), newPKI(t)
	a := startAPI(t, newFakeNode(t), p.serve(tls.RequireAndVerifyClientCert))
	for name, c := range map[string]struct {
		settings *tls.Config
		want     bool
	}{
		"client certificate":        {p.client(p.sign("ann", false)), true},
		"no certificate":            {p.client(), false},
		"certificate of another CA": {p.client(other.sign("ann", false)), false},
		"node certificate":          {p.client(p.sign("n2", true)), true},
	} {
		t.Run(name, func(t *testing.T) {
			resp, err := httpsClient(t, c.settings).Get("https://" + a.addr + "/livez")
			if err == nil {
				resp.Body.Close()
			}
			if (err == nil) != c.want {
				t.Errorf("JSON: %v, want served: %v", err, c.want)
			}
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()
			_, err = pb.NewClusterClient(a.dialTLS(t, c.settings)).Status(ctx, &pb.StatusRequest{})
			if (err == nil) != c.want {
				t.Errorf("gRPC: %v, want served: %v", err, c.want)
			}
		})
	}
}

func TestPlaintextRequestToATLSPortGetsAHelpfulError(t *testing.T) {
	p := newPKI(t)
	a := startAPI(t, newFakeNode(t), p.serve(tls.NoClientCert))
	r := a.call(t, "GET", "/v1/status", "")
	if r.status != http.StatusBadRequest || !strings.Contains(r.str(t, "message"), "this port speaks TLS; use https://") {
		t.Errorf("%d %s", r.status, r.text)
	}
	if got := metricValue(t, a, "seatkeeper_rpc_tls_handshakes_failed_total"); got != 1 {
		t.Errorf("%v failed handshakes counted, want 1", got)
	}
}

func TestStalledHandshakesDoNotBlockOtherClients(t *testing.T) {
	p := newPKI(t)
	a := startAPI(t, newFakeNode(t), p.serve(tls.NoClientCert))
	for range 20 {
		silent, err := net.Dial("tcp", a.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer silent.Close()
		fmt.Fprint(silent, "\x16\x03\x01") // only the first bytes of a handshake
	}
	resp, err := httpsClient(t, p.client()).Get("https://" + a.addr + "/livez")
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
}

func TestOversizedBodyOverTLSGetsA413Response(t *testing.T) {
	p := newPKI(t)
	a := startAPI(t, newFakeNode(t), p.serve(tls.NoClientCert))
	conn, err := tls.Dial("tcp", a.addr, p.client())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	go func() {
		fmt.Fprintf(conn, "POST /v1/checkout HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n", 8*gateway.MaxBody)
		for range 8 {
			if _, err := conn.Write(make([]byte, gateway.MaxBody)); err != nil {
				return
			}
		}
	}()
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusRequestEntityTooLarge {
		t.Errorf("status %d, want 413", resp.StatusCode)
	}
}

func TestNodesForwardToEachOtherOverTLS(t *testing.T) {
	p := newPKI(t)
	leader := startAPI(t, newFakeNode(t), p.serve(tls.RequireAndVerifyClientCert))
	follower := newFakeNode(t)
	follower.id = "n2-00000002"
	a := startAPI(t, follower, p.serve(tls.RequireAndVerifyClientCert))
	follower.set(func() {
		follower.leading, follower.epoch.APIAddress = false, leader.addr
		follower.peers = append(follower.peers, cluster.Peer{ID: "n1-00000001", APIAddress: leader.addr})
	})
	req, _ := http.NewRequest("POST", "https://"+a.addr+"/v1/checkout", strings.NewReader(`{"feature":"cad","user":"ann"}`))
	req.Header.Set("X-Seatkeeper-Forward", "1")
	resp, err := httpsClient(t, p.client(p.sign("ann", false))).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if text, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
		t.Errorf("%d %s", resp.StatusCode, text)
	}
}

// metricValue adds up the samples of a counter or gauge.
func metricValue(t *testing.T, a *api, name string) (sum float64) {
	t.Helper()
	families, err := a.cfg.Gatherer.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			for _, m := range f.GetMetric() {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return sum
}

// Closing the write side of a TLS connection after a response must leave the read side open, so that the client can read an
// error response before a TCP reset arrives. A test on one machine cannot show that benefit, because Linux keeps the data that
// arrived before a reset.
func TestHalfCloseOverTLSLeavesTheReadSideOpen(t *testing.T) {
	p := newPKI(t)
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	m, unregistered := metrics.NewAPI(prometheus.NewRegistry())
	if err := errors.Join(err, unregistered); err != nil {
		t.Fatal(err)
	}
	l := listener.New(socket, listener.Config{Connections: 1, TLS: &tls.Config{Certificates: []tls.Certificate{p.sign("node-1", true)}}, Metrics: m})
	defer l.CloseAll()
	defer l.Close()
	read := make(chan string, 1)
	go l.Serve(hclog.NewNullLogger(), func(net.Listener) error { return nil }, func(l net.Listener) error {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		_ = c.(interface{ CloseWrite() error }).CloseWrite()
		all, err := io.ReadAll(c)
		read <- string(all)
		return err
	})
	settings := p.client().Clone()
	settings.InsecureSkipVerify = true // this test is not about certificate verification
	client, err := tls.Dial("tcp", socket.Addr().String(), settings)
	if err != nil {
		t.Fatal(err)
	}
	_ = client.SetDeadline(time.Now().Add(testTimeout))
	_, _ = io.WriteString(client, "POST /")
	if n, err := client.Read(make([]byte, 1)); n != 0 || err != io.EOF {
		t.Fatalf("after the half-close, the client reads %d, %v, want EOF", n, err)
	}
	_, _ = io.WriteString(client, "more")
	client.Close()
	if got := <-read; got != "POST /more" {
		t.Errorf("what the client sent is read as %q", got)
	}
}
