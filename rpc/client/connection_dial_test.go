package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/internal/proxytest"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

type statusOnly struct{ pb.UnimplementedClusterServer }

func (statusOnly) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{}, nil
}

func TestProxySettingsDecideHowTheClientConnects(t *testing.T) {
	g := grpc.NewServer()
	pb.RegisterClusterServer(g, statusOnly{})
	node := httptest.NewUnstartedServer(g)
	node.EnableHTTP2 = true
	node.StartTLS()
	t.Cleanup(node.Close)
	roots := x509.NewCertPool()
	roots.AddCert(node.Certificate())
	const name = "example.com:7800" // the name in httptest's certificate; the test never resolves it

	for title, c := range map[string]struct {
		env             []string // NAME=VALUE; GOOD stands for the proxy's URL with credentials, BARE for the URL without
		plain, drop     bool
		want            []string // substrings of the expected error message, or nil for success
		proxyIsNotAsked bool
	}{
		"chosen proxy":             {env: []string{"SEATKEEPER_PROXY=GOOD", "NO_PROXY=*"}},
		"fallback":                 {env: []string{"HTTPS_PROXY=GOOD"}},
		"fallback, dropped":        {env: []string{"https_proxy=GOOD"}, drop: true},
		"none":                     {env: []string{"SEATKEEPER_PROXY=none", "HTTPS_PROXY=GOOD"}, want: []string{"connection refused"}, proxyIsNotAsked: true},
		"no_proxy":                 {env: []string{"HTTPS_PROXY=GOOD", "no_proxy=example.com"}, want: []string{"connection refused"}, proxyIsNotAsked: true},
		"no fallback without TLS":  {env: []string{"HTTPS_PROXY=GOOD"}, plain: true, want: []string{"connection refused"}, proxyIsNotAsked: true},
		"407 from a chosen proxy":  {env: []string{"SEATKEEPER_PROXY=BARE"}, plain: true, want: []string{"407", "add your credentials"}},
		"407 after a refusal":      {env: []string{"HTTPS_PROXY=BARE"}, want: []string{"directly (the connection was refused)", "407", "add your credentials"}},
		"407 after dropped packet": {env: []string{"HTTPS_PROXY=BARE"}, drop: true, want: []string{"directly (no response)", "407"}},
	} {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			p := proxytest.Start(t, map[string]string{name: node.Listener.Addr().String()})
			env := map[string]string{}
			for _, setting := range c.env {
				key, value, _ := strings.Cut(setting, "=")
				env[key] = strings.NewReplacer("GOOD", p.Authorized(), "BARE", p.URL).Replace(value)
			}
			cfg := Config{Addresses: []string{"https://" + name}, TLS: &tls.Config{RootCAs: roots}, RetryCount: MinRetryCount}
			if c.plain {
				cfg.Addresses, cfg.TLS = []string{name}, nil
			}
			cfg, err := cfg.withEnv(func(key string) (string, bool) { v, ok := env[key]; return v, ok })
			if err != nil {
				t.Fatal(err)
			}
			cfg.Dial, cfg.Proxy = cfg.dialerOver(func(ctx context.Context, address string) (net.Conn, error) {
				switch {
				case address != name:
					return (&net.Dialer{}).DialContext(ctx, "tcp", address)
				case c.drop:
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return nil, syscall.ECONNREFUSED
			}), ""
			client, err := New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close(t.Context())
			_, err = client.Status(t.Context(), true)
			if (err == nil) != (c.want == nil) || (p.Requests.Load() == 0) != c.proxyIsNotAsked {
				t.Fatalf("%v, after %d requests to the proxy", err, p.Requests.Load())
			}
			for _, part := range c.want {
				if !strings.Contains(err.Error(), part) {
					t.Errorf("%q is missing in: %v", part, err)
				}
			}
		})
	}
}

func TestAnInvalidProxyIsRefusedWithoutShowingItsPassword(t *testing.T) {
	_, err := New(Config{Proxy: "http://ann:s3cret#@proxy:3128"})
	if err == nil || !strings.Contains(err.Error(), EnvProxy) || strings.Contains(err.Error(), "s3cret") {
		t.Error(err)
	}
}

// translated is a system error with the text that a French installation of Windows gives it.
type translated struct{ syscall.Errno }

func (translated) Error() string   { return "connectex: Aucune connexion n'a pu être établie." }
func (e translated) Unwrap() error { return e.Errno }

func TestConnectionErrorsAreRecognizedInEveryLanguage(t *testing.T) {
	for _, c := range []struct {
		number      syscall.Errno
		proxy, want string
	}{
		{10061, ProxyNone, "cannot connect to the license server at 127.0.0.1:7800 (connection refused)"},
		{10051, ProxyNone, "(network is unreachable): check your network"},
		{10065, ProxyNone, "(no route to host): check your network"},
		{10061, "http://127.0.0.1:3128", "is not reachable (the connection was refused)"},
		{10065, "http://127.0.0.1:3128", "is not reachable (there is no route to it)"},
	} {
		dial := func(context.Context, string) (net.Conn, error) { return nil, translated{c.number} }
		client, err := New(Config{Addresses: []string{"127.0.0.1:7800"}, Proxy: c.proxy, Dial: dial, RetryCount: MinRetryCount})
		if err != nil {
			t.Fatal(err)
		}
		t.Run(c.want, func(t *testing.T) {
			t.Parallel()
			defer client.Close(t.Context())
			if _, err := client.Status(t.Context(), true); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("error %d gives: %v", c.number, err)
			}
		})
	}
}
