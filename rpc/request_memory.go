package rpc

import (
	"context"
	"net/http"

	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
)

// Limits on the memory of the requests in flight, as estimated before they are read and decoded.
const (
	// smallRequest is the memory that a request may use without a check of its caller. It covers every ordinary
	// checkout and heartbeat, and every call that needs no access token.
	smallRequest = 64 << 10
	// requestMemory limits all larger requests together.
	requestMemory = 48 << 20
	// unverifiedMemory is a separate limit for callers whose right to call depends on the request or on the leader.
	unverifiedMemory = 8 << 20
	// anonymousCalls limits the open calls on a connection on which no call has been authenticated.
	anonymousCalls = 32
)

var errTooManyItems = apierror.Invalid("the lists in this request have more items than any valid request; check the limits in docs/reference/limits.md")

// claim is the memory that one request has reserved. A request that does not fit is refused, because a request that
// waited would keep its bytes in the transport's buffers, or block the other calls on its connection.
type claim struct {
	s       *Server
	ctx     context.Context
	request *http.Request  // set for JSON, where the context does not have the access token yet
	counted *listener.Peer // the connection, if the call counts toward anonymousCalls

	bytes    int
	limit    *tenantLimit // nil until the request has become large
	owner    string
	reserved int
}

// claimJSON returns the claim for an HTTP request that has a body.
func (s *Server) claimJSON(r *http.Request) (gateway.Claim, error) {
	c := &claim{s: s, ctx: r.Context(), request: r}
	return c, c.open()
}

// open counts the call toward anonymousCalls, and treats a call above that limit as a large request. The caller must call
// Release, even after an error.
func (c *claim) open() error {
	conn := listener.PeerOf(c.ctx)
	if conn == nil || conn.Accepted.Load() {
		return nil
	}
	c.counted = conn
	if conn.Anonymous.Add(1) <= anonymousCalls {
		return nil
	}
	return c.Add(smallRequest + 1)
}

// Add reserves more memory, or returns the status with which to refuse the request.
func (c *claim) Add(bytes int) error {
	c.bytes += bytes
	if c.bytes <= smallRequest {
		return nil
	}
	if err := c.reserve(); err != nil {
		st := c.s.errorStatus(err)
		if c.request != nil {
			c.s.metrics.Ended(unknownMethods, st) // the request is never routed to its method
		}
		return st.Err()
	}
	return nil
}

func (c *claim) reserve() error {
	if c.limit == nil {
		ctx := c.ctx
		if c.request != nil {
			ctx = contextWithMetadata(c.request)
		}
		who, verified, err := c.s.auth.Screen(ctx)
		if err != nil {
			return err
		}
		c.limit, c.owner = c.s.requestMemory, who.Tenant()
		if !verified {
			c.limit, c.owner = c.s.unverifiedMemory, who.IP
		}
	}
	if c.bytes > c.s.requestMemory.share() {
		return errTooManyItems
	}
	if !c.limit.add(c.owner, c.bytes-c.reserved) {
		return apierror.Overloaded("this node is processing too many large requests; try again")
	}
	c.reserved = c.bytes
	return nil
}

// reset frees the reserved memory, so that a stream can use the claim for its next message.
func (c *claim) reset() {
	if c.reserved > 0 {
		c.limit.remove(c.owner, c.reserved)
	}
	c.bytes = 0
	c.reserved = 0
	c.limit = nil
}

// Release ends the claim.
func (c *claim) Release() {
	c.reset()
	if c.counted != nil {
		c.counted.Anonymous.Add(-1)
		c.counted = nil
	}
}
