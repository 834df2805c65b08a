package rpc

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pires/go-proxyproto"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	sdk "github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// startProxy starts a reverse proxy that accepts HTTP/1.1 and HTTP/2. It uses HTTP/2 toward the node if http2 is true, and
// HTTP/1.1 otherwise.
func startProxy(t *testing.T, a *api, http2 bool) string {
	t.Helper()
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(http2)
	transport.Protocols.SetHTTP1(!http2)
	proxy := httptest.NewUnstartedServer(&httputil.ReverseProxy{Transport: transport, FlushInterval: -1,
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: a.addr}) }})
	proxy.Config.Protocols = new(http.Protocols)
	proxy.Config.Protocols.SetHTTP1(true)
	proxy.Config.Protocols.SetUnencryptedHTTP2(true)
	proxy.Start()
	t.Cleanup(func() { proxy.CloseClientConnections(); proxy.Close(); transport.CloseIdleConnections() })
	return proxy.Listener.Addr().String()
}

func TestOneHTTP2ConnectionCarriesGRPCAndJSON(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	via := &api{addr: startProxy(t, a, true)}
	c := via.dial(t)
	if err := preview(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	via.checkout(t, "cad", "ann")
	if got := via.get(t, "/ui/"); got.status != http.StatusOK {
		t.Errorf("dashboard: %d", got.status)
	}
	stream := sdk.OpenPipeline(t.Context(), c)
	defer stream.Close()
	for range 5 {
		if _, err := stream.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "bob"}); err != nil {
			t.Fatal("on a pipeline:", err)
		}
	}
	if n := openConns(a); n != 1 {
		t.Errorf("the proxy opened %d connections, so the test proves nothing", n)
	}
	_, err := pb.NewSeatsClient(c).Checkout(t.Context(), &pb.CheckoutRequest{Feature: strings.Repeat("x", 2<<20)})
	if !strings.Contains(status.Convert(err).Message(), "larger than max") {
		t.Error("an oversized message:", err)
	}
}

func TestAGRPCBodyIsReadOnlyAsFastAsItsHandlerReceives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		message := append(binary.BigEndian.AppendUint32([]byte{0}, 100), make([]byte, 100)...)
		sent := bytes.NewReader(bytes.Repeat(message, 10))
		body := newPacedBody(io.NopCloser(sent))
		defer body.Close()
		go io.Copy(io.Discard, body)
		for read := 2; read < 5; read++ {
			if synctest.Wait(); sent.Len() != (10-read)*len(message) {
				t.Fatalf("%d bytes are left, want %d messages", sent.Len(), 10-read)
			}
			body.grant()
		}
	})
}

func TestSDKReportsAProxyThatDoesNotSupportGRPC(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	plain, secure := httptest.NewServer(http.NotFoundHandler()), httptest.NewTLSServer(http.NotFoundHandler())
	defer plain.Close()
	defer secure.Close()
	for name, cfg := range map[string]sdk.Config{
		"HTTP/1.1 toward the node": {Addresses: []string{startProxy(t, a, false)}},
		"HTTP/1.1 only":            {Addresses: []string{plain.URL}},
		"HTTP/1.1 only, with TLS":  {Addresses: []string{secure.URL}, TLS: &tls.Config{RootCAs: secure.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs}},
	} {
		c, err := sdk.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		err = preview(t.Context(), c)
		if sdk.ReasonOf(err) != sdk.Unreachable || !strings.Contains(err.Error(), "not with gRPC") || strings.Contains(err.Error(), "deadline") {
			t.Errorf("%s: %v", name, err)
		}
		_ = c.Close(t.Context())
	}
}

// excludeNetwork denies the feature cad to the network 10.88.0.0/16.
func excludeNetwork(t *testing.T, a *api) {
	t.Helper()
	rule := lease.Rule{Kind: lease.RuleExclude, Feature: "cad", Who: lease.Subject{Type: lease.SubjectInternet, Name: "10.88.0.0/16"}}
	applied, err := a.node.Propose(t.Context(), lease.ApplyPolicy{Policy: lease.Policy{Tenant: lease.DefaultTenant, Rules: []lease.Rule{rule}}})
	if err != nil || applied.Reply.Refusal != nil {
		t.Fatal(err, applied.Reply.Refusal)
	}
}

func trustLoopback(c *Config) {
	c.Clients.Proxies, _ = listener.ParseProxies([]string{"127.0.0.1", "192.0.2.0/24"})
}

func TestIPAddressRulesUseTheAddressOfTheClientBehindATrustedProxy(t *testing.T) {
	trusting, other := startAPI(t, newFakeNode(t), trustLoopback), startAPI(t, newFakeNode(t), nil)
	excludeNetwork(t, trusting)
	excludeNetwork(t, other)
	for _, c := range []struct {
		node         *api
		forwardedFor string
		want         lease.Reason
	}{
		{trusting, "10.88.0.11", lease.Excluded},
		{trusting, "10.1.0.1, 10.88.0.11:5432, 192.0.2.7", lease.Excluded},
		{trusting, "10.88.0.11, 10.1.0.1", ""},
		{trusting, "10.1.0.1, unknown", lease.Forbidden},
		{trusting, "", lease.Forbidden},
		{other, "10.88.0.11", ""},
	} {
		got, _ := c.node.post(t, "/v1/checkout", `{"feature":"cad"}`, "X-Forwarded-For", c.forwardedFor).body["reason"].(string)
		ctx := metadata.AppendToOutgoingContext(t.Context(), auth.ForwardedForKey, c.forwardedFor)
		_, err := pb.NewSeatsClient(c.node.dial(t)).Checkout(ctx, &pb.CheckoutRequest{Feature: "cad"})
		if problem, _ := apierror.Details(status.Convert(err)); got != string(c.want) || problem.GetReason() != string(c.want) {
			t.Errorf("X-Forwarded-For %q: %q over JSON and %v over gRPC, want %q", c.forwardedFor, got, err, c.want)
		}
	}
}

func TestPROXYProtocolIsAcceptedOnlyFromTrustedProxies(t *testing.T) {
	p := newPKI(t)
	trusting := startAPI(t, newFakeNode(t), func(c *Config) { p.serve(tls.NoClientCert)(c); trustLoopback(c) })
	other := startAPI(t, newFakeNode(t), p.serve(tls.NoClientCert))
	excludeNetwork(t, trusting)
	for version := byte(1); version <= 2; version++ {
		web := httpsClient(t, p.client())
		web.Transport.(*http.Transport).DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := new(net.Dialer).DialContext(ctx, network, address)
			if err == nil {
				_, err = proxyproto.HeaderProxyFromAddrs(version, &net.TCPAddr{IP: net.IPv4(10, 88, 0, 11), Port: 5432}, c.RemoteAddr()).WriteTo(c)
			}
			return c, err
		}
		// The proxy passes TLS through, so the X-Forwarded-For header comes from the client itself and must be ignored.
		got := callWith(t, web, http.MethodPost, "https://"+trusting.addr+"/v1/checkout", `{"feature":"cad"}`, "X-Forwarded-For", "10.1.0.1")
		wantRefusal(t, got, http.StatusForbidden, lease.Excluded)
		if resp, err := web.Get("https://" + other.addr + "/livez"); err == nil {
			resp.Body.Close()
			t.Errorf("version %d is accepted from an untrusted source", version)
		}
	}
	if got := callWith(t, httpsClient(t, p.client()), http.MethodGet, "https://"+trusting.addr+"/livez", ""); got.status != http.StatusOK {
		t.Errorf("a health check without a PROXY header: %d", got.status)
	}
}

func TestChangeOfTrustedProxiesAppliesToNewAndOpenConnections(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	excludeNetwork(t, a)
	var trusting Config
	trustLoopback(&trusting)
	a.SetClientSettings(trusting.Clients)
	web := &http.Client{Transport: &http.Transport{MaxConnsPerHost: 1, DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			_, err = proxyproto.HeaderProxyFromAddrs(2, &net.TCPAddr{IP: net.IPv4(10, 1, 0, 1), Port: 5432}, c.RemoteAddr()).WriteTo(c)
		}
		return c, err
	}}}
	defer web.CloseIdleConnections()
	checkout := func() httpResponse {
		return callWith(t, web, http.MethodPost, "http://"+a.addr+"/v1/checkout", `{"feature":"cad"}`)
	}
	if got := checkout(); got.status != http.StatusOK {
		t.Fatalf("through a proxy that was added: %d %s", got.status, got.text)
	}
	a.SetClientSettings(auth.ClientSettings{})
	wantRefusal(t, checkout(), http.StatusForbidden, lease.Forbidden, "address is unknown")
}

func TestCallForwardedByAnUnrecognizedNodeCannotBypassAnIPAddressRule(t *testing.T) {
	leader, follower := startPair(t) // the leader does not know the follower's IP address
	forwarded := func() httpResponse {
		return follower.post(t, "/v1/checkout", `{"feature":"cad"}`, auth.ForwardKey, "1")
	}
	if got := forwarded(); got.status != http.StatusOK {
		t.Fatalf("without an address rule: %d %s", got.status, got.text)
	}
	excludeNetwork(t, leader)
	wantRefusal(t, forwarded(), http.StatusForbidden, lease.Forbidden, "address is unknown")
	leader.node.set(func() { leader.node.peers[1].IP = "127.0.0.1" })
	if got := forwarded(); got.status != http.StatusOK {
		t.Errorf("from a known node: %d %s", got.status, got.text)
	}
	// A client pretends to be a cluster node by forging gRPC metadata. The call arrives through a proxy on a real node's host.
	ctx := metadata.AppendToOutgoingContext(t.Context(), auth.ForwardedForKey, "10.88.0.11",
		auth.HopKey, "1", auth.CallerIPKey, "10.1.0.1", auth.CallerNameKey, "anonymous@10.1.0.1")
	if _, err := pb.NewSeatsClient(leader.dial(t)).Checkout(ctx, &pb.CheckoutRequest{Feature: "cad"}); err == nil {
		t.Error("a client chose its own address")
	}
}
