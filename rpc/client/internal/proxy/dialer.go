package proxy

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpproxy"
)

const (
	// headStart is how long a direct connection may take before the proxy is tried as well. The delay is longer than an
	// intercontinental round trip.
	headStart = 300 * time.Millisecond
	// maxFailed limits how many addresses the dialer remembers connection failures for. The limit exceeds the number of
	// addresses that a client normally knows.
	maxFailed = 256
)

// Dialer opens connections through a proxy, either always or as a fallback.
type Dialer struct {
	tcp    DialFunc
	server *Server
	// covers reports whether the proxy may be used as a fallback for an address. The field is nil if the proxy is
	// always used.
	covers    func(target string) bool
	headStart time.Duration
	// firstLimit is the connection timeout for an address, unless the last attempt on that address failed. The timeout
	// is shorter than the request's timeout, so that the request can report why the connection failed. After a failure,
	// only the context limits the next attempt, so that slow networks still work.
	firstLimit time.Duration

	// tunneled is true if the last connection went through the proxy.
	tunneled atomic.Bool
	mu       sync.Mutex
	failed   map[string]bool
}

// Always returns a Dialer that always connects through the given proxy. timeout is how long a request waits for a
// connection.
func Always(server *Server, tcp DialFunc, timeout time.Duration) *Dialer {
	return &Dialer{tcp: tcp, server: server, firstLimit: timeout * 3 / 4, failed: map[string]bool{}}
}

// Fallback returns a dial function that tries a direct connection first, and uses the proxy if the direct connection
// fails or is slow. httpsProxy and noProxy are the values of HTTPS_PROXY and NO_PROXY. HTTPS_PROXY may have been set
// for other programs, so an unsupported value is reported only when a direct connection fails.
func Fallback(httpsProxy, noProxy string, tcp DialFunc, timeout time.Duration) DialFunc {
	if !strings.Contains(httpsProxy, "://") {
		httpsProxy = "http://" + httpsProxy
	}
	server, unusable := Parse(httpsProxy)
	if unusable != nil {
		return func(ctx context.Context, target string) (net.Conn, error) {
			conn, err := tcp(ctx, target)
			if err != nil {
				return nil, fmt.Errorf("%w; HTTPS_PROXY was ignored: %w", err, unusable)
			}
			return conn, nil
		}
	}
	proxyFor := (&httpproxy.Config{HTTPSProxy: server.String(), NoProxy: noProxy}).ProxyFunc()
	d := Always(server, tcp, timeout)
	d.headStart = min(headStart, timeout/4)
	d.covers = func(target string) bool {
		u, _ := proxyFor(&url.URL{Scheme: "https", Host: target})
		return u != nil
	}
	return d.Dial
}

// Dial opens a connection to target, which is host:port.
func (d *Dialer) Dial(ctx context.Context, target string) (conn net.Conn, err error) {
	if d.covers != nil && !d.covers(target) {
		return d.tcp(ctx, target)
	}
	if !d.failedLast(target) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.firstLimit)
		defer cancel()
	}
	if d.covers != nil {
		conn, err = d.race(ctx, target)
	} else if conn, err = d.server.tunnel(ctx, d.tcp, target); err != nil {
		err = &Error{target: target, server: d.server, tunnel: err}
	}
	d.note(target, err != nil)
	return conn, err
}

// race connects both directly and through the proxy, and returns the connection that is ready first. The direct attempt
// gets a head start, unless the proxy was faster last time. The direct attempt is always made, so that a client stops
// using the proxy when it returns to the server's network.
func (d *Dialer) race(ctx context.Context, target string) (net.Conn, error) {
	type result struct {
		conn     net.Conn
		err      error
		tunneled bool
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, decided := make(chan result), make(chan struct{})
	defer close(decided)
	report := func(r result) {
		select {
		case results <- r:
		case <-decided:
			if r.err == nil {
				_ = r.conn.Close()
			}
		}
	}
	go func() {
		conn, err := d.tcp(ctx, target)
		report(result{conn, err, false})
	}()
	startTunnel := sync.OnceFunc(func() {
		go func() {
			conn, err := d.server.tunnel(ctx, d.tcp, target)
			report(result{conn, err, true})
		}()
	})
	if d.tunneled.Load() {
		startTunnel()
	}
	defer time.AfterFunc(d.headStart, startTunnel).Stop()

	failure := &Error{target: target, server: d.server}
	for range 2 {
		switch r := <-results; {
		case r.err == nil:
			d.tunneled.Store(r.tunneled)
			return r.conn, nil
		case r.tunneled:
			failure.tunnel = r.err
		default:
			failure.direct = r.err
			startTunnel()
		}
	}
	return nil, failure
}

func (d *Dialer) failedLast(target string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.failed[target]
}

func (d *Dialer) note(target string, failed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.failed) >= maxFailed {
		clear(d.failed)
	}
	d.failed[target] = failed
}
