package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/dns"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

const (
	// reachDelay is how long a command runs before it checks whether the cluster is reachable at all. Most commands
	// have finished by then.
	reachDelay = 1500 * time.Millisecond
	// reachTimeout limits the connection attempts of that check.
	reachTimeout = 1500 * time.Millisecond
)

// WatchReach tells the user if no configured address accepts a connection, because the SDK retries silently. If every
// address refuses the connection and --timeout is not set, it calls onRefused instead, unless that is nil. It does neither
// if the client has found the cluster at another address. The returned function stops the check.
func (a *App) WatchReach(c *client.Client, onRefused func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case <-ctx.Done():
			return
		case <-time.After(reachDelay):
		}
		switch reached, refused := probe(ctx, a.Cfg.Client); {
		case reached || c.HasConnected() || ctx.Err() != nil:
		case refused && onRefused != nil && a.Timeout == 0:
			onRefused()
		default:
			fmt.Fprintf(a.Stderr, "seatkeeper: cannot reach %s, retrying\n", a.Cfg.Client.Addr)
		}
	})
	return func() { cancel(); wg.Wait() }
}

// probe connects to all configured addresses. It reports whether any of them accepted the connection, and whether all
// of them failed without a timeout.
func probe(ctx context.Context, c config.Client) (reached, refused bool) {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	addresses := config.SplitList(c.Addr)
	results := make(chan error, len(addresses))
	for _, address := range addresses {
		go func() {
			hostPort, _, err := client.HostPort(address)
			if err == nil {
				var conn net.Conn
				if conn, err = NodeDialer(c, address)(ctx, hostPort); err == nil {
					conn.Close()
				}
			}
			results <- err
		}()
	}
	for range addresses {
		if <-results == nil {
			return true, false
		}
	}
	return false, !errors.Is(ctx.Err(), context.DeadlineExceeded)
}

// ResolvesNames reports whether this host looks up the cluster's names. Otherwise a proxy does.
func ResolvesNames(c config.Client) bool {
	return c.Proxy == "" || strings.EqualFold(c.Proxy, client.ProxyNone)
}

// AwaitDNS waits until one of the configured addresses is resolved, or all lookups have failed. Call it before you start
// a default timeout that is shorter than a slow lookup.
func AwaitDNS(ctx context.Context, c config.Client) {
	if !ResolvesNames(c) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, dns.Patience)
	defer cancel()
	var lookups sync.WaitGroup
	for _, address := range config.SplitList(c.Addr) {
		hostPort, _, _ := client.HostPort(address) // the request reports any error
		host, _, _ := net.SplitHostPort(hostPort)
		lookups.Go(func() {
			if _, err := dns.Lookup(ctx, host); err == nil {
				cancel()
			}
		})
	}
	lookups.Wait()
}
