package client

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/sleep"
)

// This file keeps the start of a program short, even if the cluster is far away or does not respond.

// forwardedCalls is how many checkouts and check-ins a new client lets any node forward to the leader, so that a short job
// needs only one connection. A client that sends more, or that sends a heartbeat, moves to the leader.
const forwardedCalls = 8

// mayForward reports whether the next checkout or check-in asks for forwarding.
func (c *Client) mayForward() bool {
	return c.earlyCalls.Load() < forwardedCalls && c.earlyCalls.Add(1) <= forwardedCalls
}

// stopForwarding makes all further calls follow redirects.
func (c *Client) stopForwarding() { c.earlyCalls.Store(forwardedCalls) }

// silenceTimeout is how long a starting program waits after name resolution for any node to accept a connection. A node
// does that even during an election, so the cause is probably the network.
const silenceTimeout = 10 * time.Second

// withSilenceTimeout returns a context that is canceled with the cause DeadlineExceeded if no node accepts a connection within
// silenceTimeout.
func (c *Client) withSilenceTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(connectStagger, func() {
		if c.HasConnected() {
			return
		}
		c.awaitLookups(ctx)
		if sleep.For(ctx, silenceTimeout-connectStagger) == nil && !c.HasConnected() {
			cancel(context.DeadlineExceeded)
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// awaitLookups waits until the names of all configured addresses have been looked up.
func (c *Client) awaitLookups(ctx context.Context) {
	for _, addr := range c.routes.Configured {
		if lookup, isName := c.startLookup(addr); isName {
			select {
			case <-lookup.done:
			case <-ctx.Done():
			}
		}
	}
}
