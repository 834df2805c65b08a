package client

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
)

// One DNS name may stand for all nodes. A connection to the name reaches the first address that accepts it, even if that
// node has no leader. Each address of such a name is therefore an endpoint too. A client looks these up when the name
// has not served it, and whenever it refreshes the member list.

// resolveEvery is the shortest time between two lookups of a name.
const resolveEvery = 30 * time.Second

// nameLookups holds the state of the lookups.
type nameLookups struct {
	// lookup is nil if a proxy or Config.Dial decides what a name means.
	lookup func(ctx context.Context, host string) ([]netip.Addr, error)

	mu   sync.Mutex
	last map[string]nameLookup // by configured address
}

type nameLookup struct {
	began Instant
	done  chan struct{}
}

func (c Config) nameResolver() func(context.Context, string) ([]netip.Addr, error) {
	if server, _ := c.chosenProxy(); c.resolve != nil || c.Dial != nil || server != nil {
		return c.resolve
	}
	return func(ctx context.Context, host string) ([]netip.Addr, error) {
		return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	}
}

// resolve updates the endpoints of a configured name, and waits briefly for the result.
func (c *Client) resolve(ctx context.Context, endpoint string) {
	addr, _ := route.SplitEndpoint(endpoint)
	lookup, isName := c.startLookup(addr)
	if !isName {
		return
	}
	select {
	case <-lookup.done:
	case <-time.After(connectStagger - c.now().Sub(lookup.began)):
	case <-ctx.Done():
	}
}

// startLookup looks up a configured name in the background, unless that was done recently. It returns the latest lookup.
func (c *Client) startLookup(addr string) (lookup nameLookup, isName bool) {
	host, _, _ := net.SplitHostPort(addr)
	if _, err := netip.ParseAddr(host); err == nil || c.names.lookup == nil || !slices.Contains(c.routes.Configured, addr) {
		return lookup, false
	}
	c.names.mu.Lock()
	defer c.names.mu.Unlock()
	lookup, exists := c.names.last[addr]
	if !exists || c.now().Sub(lookup.began) >= resolveEvery {
		lookup = nameLookup{c.now(), make(chan struct{})}
		c.names.last[addr] = lookup
		go func() {
			defer close(lookup.done)
			c.lookUp(addr, host)
		}()
	}
	return lookup, true
}

// lookUp keeps the known endpoints if the lookup fails, so that they outlast a failure of the DNS server.
func (c *Client) lookUp(addr, host string) {
	ctx, cancel := context.WithTimeout(c.ctx, handshakeTimeout)
	defer cancel()
	ips, err := c.names.lookup(ctx, host)
	if err != nil {
		return
	}
	if len(ips) == 1 {
		ips = nil // the name itself reaches that address
	}
	c.routes.Resolved(addr, ips[:min(len(ips), maxAddresses)])
}

// chosenIP is the context key for an endpoint whose name must be dialed at one IP address. The name is still what a proxy sees.
type chosenIP struct{}

// dialTarget returns the address to dial for hostPort.
func dialTarget(ctx context.Context, hostPort string) string {
	endpoint, _ := ctx.Value(chosenIP{}).(string)
	addr, ip := route.SplitEndpoint(endpoint)
	if addr != hostPort || ip == "" {
		return hostPort
	}
	_, port, _ := net.SplitHostPort(hostPort)
	return net.JoinHostPort(ip, port)
}
