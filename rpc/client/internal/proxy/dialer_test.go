package proxy

import (
	"bufio"
	"context"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proxytest"
)

const target = "licenses.test:7800"

func tcp(ctx context.Context, address string) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, "tcp", address)
}

// network is an in-memory network with a server and a proxy, for use with a fake clock.
type network struct {
	direct   func(context.Context) error // delays or fails the direct connection
	response string                      // what the proxy sends
	proxied  atomic.Int32
}

const established = "HTTP/1.1 200 OK\r\n\r\ntunnel"

func dropped(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
func refused(context.Context) error     { return syscall.ECONNREFUSED }
func after(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (n *network) dial(ctx context.Context, address string) (net.Conn, error) {
	greeting := "direct"
	if address == "proxy.test:3128" {
		n.proxied.Add(1)
		greeting = n.response
	} else if err := n.direct(ctx); err != nil {
		return nil, err
	}
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		if greeting != "direct" {
			_, _ = http.ReadRequest(bufio.NewReader(far))
			time.Sleep(10 * time.Millisecond)
		}
		_, _ = io.WriteString(far, greeting)
	}()
	return near, nil
}

// try returns the greeting that a new connection receives, or the error, and how long it took on the fake clock.
func try(dial DialFunc) (string, time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	defer time.Sleep(time.Second) // the direct and proxied dials race, so let the slower one finish
	start := time.Now()
	conn, err := dial(ctx, target)
	if err != nil {
		return err.Error(), time.Since(start)
	}
	defer conn.Close()
	greeting, _ := io.ReadAll(conn)
	return string(greeting), time.Since(start)
}

func TestFallbackUsesTheProxyOnlyIfTheDirectConnectionFails(t *testing.T) {
	for name, c := range map[string]struct {
		direct              func(context.Context) error
		url, noProxy, reply string
		want                string
		proxied             int32
	}{
		"direct works":           {after(200 * time.Millisecond), "http://proxy.test:3128", "", established, "direct", 0},
		"refused":                {refused, "http://proxy.test:3128", "", established, "tunnel", 1},
		"dropped":                {dropped, "proxy.test:3128", "other.test", established, "tunnel", 1},
		"NO_PROXY":               {refused, "http://proxy.test:3128", "a.example,.test", established, "connection refused", 0},
		"SOCKS, direct works":    {after(0), "socks5://proxy.test:3128", "", established, "direct", 0},
		"SOCKS, direct fails":    {refused, "socks5://proxy.test:3128", "", established, "HTTPS_PROXY was ignored", 0},
		"slow, proxy refuses":    {after(time.Second), "http://proxy.test:3128", "", "HTTP/1.1 403 No\r\n\r\n", "direct", 1},
		"proxy echoes password":  {refused, "http://u:s3cret@proxy.test:3128", "", "HTTP/1.1 407 s3cret\r\n\r\n", "407 Proxy Authentication Required: check the user name", 1},
		"proxy needs NTLM":       {refused, "http://proxy.test:3128", "", "HTTP/1.1 407 No\r\nProxy-Authenticate: Negotiate\r\nProxy-Authenticate: NTLM\r\n\r\n", "NTLM are not supported", 1},
		"proxy also has Basic":   {refused, "http://proxy.test:3128", "", "HTTP/1.1 407 No\r\nProxy-Authenticate: NTLM\r\nProxy-Authenticate: Basic\r\n\r\n", "add your credentials", 1},
		"proxy is not HTTP":      {refused, "http://u:s3cret@proxy.test:3128", "", "s3cret\r\n\r\n", "invalid HTTP response", 1},
		"proxy's header is huge": {refused, "http://proxy.test:3128", "", "HTTP/1.1 200 " + strings.Repeat("x", maxResponse) + "\r\n\r\n", "invalid HTTP response", 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &network{direct: c.direct, response: c.reply}
				got, took := try(Fallback(c.url, c.noProxy, n.dial, 2*time.Second))
				if !strings.Contains(got, c.want) || c.want == "direct" && got != c.want || strings.Contains(got, "s3cret") || n.proxied.Load() != c.proxied || took > time.Second {
					t.Errorf("got %q after %v and %d connections to the proxy; want %q and %d", got, took, n.proxied.Load(), c.want, c.proxied)
				}
			})
		})
	}
}

func TestDialerRemembersWhetherTheDirectConnectionOrTheProxyWorked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{response: established}
		dial := Fallback("http://proxy.test:3128", "", n.dial, 2*time.Second)
		for i, step := range []struct {
			direct  func(context.Context) error
			want    string
			took    time.Duration
			proxied int32
		}{
			{dropped, "tunnel", 310 * time.Millisecond, 1},
			{dropped, "tunnel", 10 * time.Millisecond, 2},
			{after(time.Millisecond), "direct", time.Millisecond, 3},
			{after(time.Millisecond), "direct", time.Millisecond, 3},
		} {
			synctest.Wait()
			n.direct = step.direct
			if got, took := try(dial); got != step.want || took != step.took || n.proxied.Load() != step.proxied {
				t.Errorf("connection %d: %q after %v, %d connections to the proxy; want %+v", i+1, got, took, n.proxied.Load(), step)
			}
		}
	})
}

func TestRetryWaitsForASlowDirectConnectionAfterTheProxyRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{direct: after(2500 * time.Millisecond), response: "HTTP/1.1 403 No\r\n\r\n"}
		dial := Fallback("http://proxy.test:3128", "", n.dial, 2*time.Second)
		if got, took := try(dial); !strings.Contains(got, "directly (no response)") || !strings.Contains(got, "403 Forbidden") || took >= 2*time.Second {
			t.Errorf("first attempt: %q after %v", got, took)
		}
		if got, _ := try(dial); got != "direct" {
			t.Errorf("second attempt: %q", got)
		}
	})
}

func TestAProxyWithTLSIsVerified(t *testing.T) {
	node, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	p := proxytest.StartTLS(t, map[string]string{target: node.Addr().String()})
	server, err := Parse(p.Authorized())
	if err != nil {
		t.Fatal(err)
	}
	server.roots = x509.NewCertPool()
	d := Always(server, tcp, time.Minute)
	if _, err := d.Dial(t.Context(), target); err == nil || !strings.Contains(err.Error(), "untrusted") || p.Requests.Load() > 0 {
		t.Errorf("with an unknown CA: %v, after %d requests", err, p.Requests.Load())
	}
	server.roots.AddCert(p.Certificate())
	conn, err := d.Dial(t.Context(), target)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.WriteString(conn, "hello")
	conn.Close()
	far, err := node.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer far.Close()
	if got, _ := io.ReadAll(far); string(got) != "hello" {
		t.Errorf("the node received %q", got)
	}
}

func TestParseRejectsMalformedURLsWithoutQuotingThem(t *testing.T) {
	for _, text := range []string{"u:s3cret@proxy:3128", "http://u:s3cret#x@proxy", "http://s3cret:12/x@proxy", "http://s3cret:12?x@proxy", "http://u:s3cret%zz@proxy",
		"socks5://u:s3cret@proxy", "http://u:s3cret@", "http://u:s3cret@proxy:99999", "off", "http://u:" + strings.Repeat("s3cret", maxURL) + "@proxy"} {
		if _, err := Parse(text); err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%.40s: %v", text, err)
		}
	}
}
