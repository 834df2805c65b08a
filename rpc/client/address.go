package client

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
)

// connectStagger is how long the client waits for one node to connect before it also starts connecting to the
// next. The value follows RFC 8305 (Happy Eyeballs).
const connectStagger = 250 * time.Millisecond

// nameHeadStart is how long a configured DNS name may take to connect before the client tries the remembered members. The
// administrator steers clients with that name, and may have pointed it at a distant site.
const nameHeadStart = 2 * time.Second

// reach picks the address for the next attempt. It takes the next address of the round. If that one is slow
// to connect, reach also connects to the following addresses and picks the first that is ready, so that
// unresponsive nodes do not cost one timeout each. This is safe for any request, because nothing has been
// sent yet. When only slow addresses remain, reach waits up to timeout for any of them.
//
// If moreLaps is true, reach does not wait long for discovered members. They are unreachable from behind a load
// balancer, and otherwise the next round finds them connected.
func (c *Client) reach(ctx context.Context, l *route.Lap, stagger, timeout time.Duration, moreLaps bool) (addr string, ok bool) {
	optional := func(endpoint string) bool {
		addr, _ := route.SplitEndpoint(endpoint)
		return moreLaps && !slices.Contains(c.routes.Configured, addr)
	}
	for recalled := false; ; {
		headStart := time.Until(l.HeadStartEnds)
		l.SkipRemembered = headStart > 0 && slices.ContainsFunc(l.Slow, c.isConfiguredName)
		if addr, ok = c.routes.Next(l, c.now()); !ok {
			if !recalled && c.recallAddresses(ctx, l) {
				recalled = true
				continue
			}
			if l.SkipRemembered && c.routes.Remembers() && c.links.await(ctx, l.Slow, headStart) < 0 && ctx.Err() == nil {
				continue
			}
			if i := slices.IndexFunc(l.Slow, c.links.dialEnded); i < 0 {
				l.Slow = slices.DeleteFunc(l.Slow, optional)
			}
		}
		wait := stagger
		switch {
		case ok && c.links.dialEnded(addr):
			return addr, true
		case ok:
			l.Slow = append(l.Slow, addr)
			if l.HeadStartEnds.IsZero() && c.isConfiguredName(addr) {
				l.HeadStartEnds = time.Now().Add(headStartWithin(ctx))
			}
			if began := c.links.connect(addr); optional(addr) && began {
				wait = connectStagger
			} else if optional(addr) {
				wait = 0
			}
		case len(l.Slow) == 0:
			return "", false
		case len(l.Slow) == 1:
			wait = 0 // let the request itself wait for the only remaining address
		default:
			wait = timeout
		}
		i := c.links.await(ctx, l.Slow, wait)
		if i < 0 && ok {
			c.resolve(ctx, addr)
		}
		switch {
		case i >= 0:
		case ok && ctx.Err() == nil:
			continue
		default: // try one address anyway, to get an error that describes the problem
			i = 0
			l.Slow = l.Slow[:1]
		}
		addr = l.Slow[i]
		l.Slow = slices.Delete(l.Slow, i, i+1)
		return addr, true
	}
}

// headStartWithin returns a head start that leaves half of the time until ctx's deadline to the remembered members.
func headStartWithin(ctx context.Context) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return min(nameHeadStart, time.Until(end)/2)
	}
	return nameHeadStart
}

// isConfiguredName reports whether an endpoint belongs to a DNS name among the configured addresses.
func (c *Client) isConfiguredName(endpoint string) bool {
	addr, _ := route.SplitEndpoint(endpoint)
	_, err := netip.ParseAddrPort(addr)
	return err != nil && slices.Contains(c.routes.Configured, addr)
}

// dialEnded reports whether a request to addr would be sent or fail immediately, without waiting for a
// connection attempt.
func (l *links) dialEnded(addr string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.byAddr[addr]
	return l.closed || k != nil && !connecting(k.cc.GetState())
}

func connecting(s connectivity.State) bool {
	return s == connectivity.Idle || s == connectivity.Connecting
}

// connect starts connecting to addr. One goroutine watches the attempt, however many calls wait for it. It
// returns false if an attempt was already under way.
func (l *links) connect(addr string) (began bool) {
	k, err := l.take(addr)
	if err != nil {
		return false // the client is closed
	}
	defer l.put(k)
	l.mu.Lock()
	defer l.mu.Unlock()
	began = !k.watched
	if began {
		k.watched = true
		go l.watch(k)
	}
	return began
}

// connects reports whether there is an open connection to addr. If there is none, it starts one and waits up to
// connectStagger for it.
func (l *links) connects(ctx context.Context, addr string) bool {
	if !l.dialEnded(addr) && l.connect(addr) {
		l.await(ctx, []string{addr}, connectStagger)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.byAddr[addr]
	return k != nil && k.cc.GetState() == connectivity.Ready
}

// watch waits until the connection is ready, has failed or is closed, and then wakes the callers of await.
func (l *links) watch(k *link) {
	for state := k.cc.GetState(); connecting(state); state = k.cc.GetState() {
		k.cc.Connect()
		k.cc.WaitForStateChange(context.Background(), state)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	k.watched = false
	close(l.changed)
	l.changed = make(chan struct{})
}

// await waits up to d until one of addrs has connected or failed, and returns its index, or -1.
func (l *links) await(ctx context.Context, addrs []string, d time.Duration) int {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		l.mu.Lock()
		changed := l.changed // read before checking the states, so that no change is missed
		l.mu.Unlock()
		if i := slices.IndexFunc(addrs, l.dialEnded); i >= 0 {
			return i
		}
		select {
		case <-changed:
		case <-timer.C:
			return -1
		case <-ctx.Done():
			return -1
		}
	}
}
