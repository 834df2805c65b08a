// Package balancer is a round-robin TCP load balancer with health checks.
//
// Like HAProxy in its default configuration, it sends no new connections to an unhealthy node but leaves the
// existing ones open. Clients therefore have to get away from such a node without its help.
package balancer

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// checkEvery is the interval between the health checks of a node.
	checkEvery = 500 * time.Millisecond
	// timeout limits a health check, and an attempt to connect to a node.
	timeout = time.Second
	// fall is how many health checks in a row must fail before a node is unhealthy. One success makes it healthy.
	fall = 2
)

// Dialer opens a connection to a node.
type Dialer func(ctx context.Context, network, address string) (net.Conn, error)

type backend struct {
	address   string
	unhealthy atomic.Bool
}

type balancer struct {
	dial     Dialer
	backends []*backend
	turn     atomic.Uint64
}

// Serve passes the connections of l to the nodes at the given addresses until ctx is done or l fails. It closes l and
// all connections before it returns.
func Serve(ctx context.Context, l net.Listener, addresses []string, dial Dialer) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	serving, stop := context.WithCancel(ctx)
	defer stop()
	wg.Go(func() { <-serving.Done(); _ = l.Close() })
	b := &balancer{dial: dial}
	for _, address := range addresses {
		node := &backend{address: address}
		b.backends = append(b.backends, node)
		wg.Go(func() { b.watch(serving, node) })
	}
	for {
		client, err := l.Accept()
		if err == nil {
			wg.Go(func() { b.relay(serving, client) })
		} else if ctx.Err() != nil {
			return nil
		} else {
			return err
		}
	}
}

// watch checks a node's health until ctx is done.
func (b *balancer) watch(ctx context.Context, node *backend) {
	checks := &http.Client{Timeout: timeout, Transport: &http.Transport{DialContext: b.dial, DisableKeepAlives: true}}
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for failures := 0; ; {
		if failures++; ready(ctx, checks, node.address) {
			failures = 0
		}
		node.unhealthy.Store(failures >= fall)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func ready(ctx context.Context, checks *http.Client, address string) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/readyz", nil)
	if err != nil {
		return false
	}
	resp, err := checks.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// connect connects to the next healthy node that accepts a connection. It returns nil if there is none.
func (b *balancer) connect(ctx context.Context) net.Conn {
	var healthy []string
	for _, node := range b.backends {
		if !node.unhealthy.Load() {
			healthy = append(healthy, node.address)
		}
	}
	first := int(b.turn.Add(1))
	for i := range healthy {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		conn, err := b.dial(attempt, "tcp", healthy[(first+i)%len(healthy)])
		cancel()
		if err == nil {
			return conn
		}
	}
	return nil
}

// relay copies bytes between a client and a node until the node closes its connection.
func (b *balancer) relay(ctx context.Context, client net.Conn) {
	node := b.connect(ctx)
	if node == nil {
		_ = client.Close()
		return
	}
	closeBoth := func() { _, _ = client.Close(), node.Close() }
	defer context.AfterFunc(ctx, closeBoth)()
	var wg sync.WaitGroup
	wg.Go(func() { _, _ = io.Copy(node, client); closeWrite(node) })
	_, _ = io.Copy(client, node)
	closeBoth()
	wg.Wait()
}

// closeWrite tells a node that its client has finished sending. The node's last responses still reach the client.
func closeWrite(c net.Conn) {
	if half, ok := c.(interface{ CloseWrite() error }); !ok || half.CloseWrite() != nil {
		_ = c.Close()
	}
}
