package rpc

import (
	"context"
	"fmt"
	"net/http"

	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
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
	// responseMemory limits the large JSON responses that have not been written yet.
	responseMemory = 32 << 20
	// smallResponse is the largest response that is never refused. It counts only as a waiting call.
	smallResponse = 256 << 10
)

// ReservedMemory returns the bytes that large requests, large responses and stalled calls have reserved. A large response
// counts three times, because its messages and a first copy of its text become garbage.
func (s *Server) ReservedMemory() int {
	s.stalls.mu.Lock()
	defer s.stalls.mu.Unlock()
	return s.stalls.bytes + s.waitMemory.used() + s.requestMemory.used() + s.unverifiedMemory.used() + 3*s.responseMemory.used()
}

// claim is the memory that one request has reserved. A request that does not fit is refused, because a request that
// waited would keep its bytes in the transport's buffers, or block the other calls on its connection.
type claim struct {
	s   *Server
	ctx context.Context
	// request and writer are set for HTTP, where the context does not have the access token yet.
	request *http.Request
	writer  http.ResponseWriter

	bytes    int
	limit    *tenantLimit // nil until the request has become large
	owner    string
	reserved int

	wait          wait
	response      int // reserved in responseMemory
	responseOwner string
}

// claimHTTP returns the claim for an HTTP request.
func (s *Server) claimHTTP(w http.ResponseWriter, r *http.Request) gateway.Claim {
	return &claim{s: s, ctx: r.Context(), request: r, writer: w}
}

// Add reserves more memory, or returns the status with which to refuse the request.
func (c *claim) Add(bytes int) error {
	const tiny = gateway.BodyCopies * tinyMessage
	if c.wait.active && c.bytes <= tiny && c.bytes+bytes > tiny {
		c.Wait(smallRequest)
	}
	c.bytes += bytes
	if c.bytes <= smallRequest {
		return nil
	}
	if err := c.reserve(); err != nil {
		return c.refuse(err)
	}
	return nil
}

// AddResponse reserves the memory of a response until Release, or returns the status with which to refuse the request.
func (c *claim) AddResponse(bytes int) error {
	if bytes <= smallResponse {
		return nil
	}
	who, _, _ := c.screen() // the call has been authenticated
	if !c.s.responseMemory.addUnlessFull(who.Tenant(), bytes) {
		return c.refuse(apierror.Overloaded("this node is sending too many large responses; try again"))
	}
	c.responseOwner = who.Tenant()
	c.response = bytes
	return nil
}

func (c *claim) refuse(err error) error {
	st := c.s.errorStatus(err)
	if c.request != nil {
		c.s.metrics.Ended(unknownMethods, st) // the interceptor does not see this refusal
	}
	return st.Err()
}

func (c *claim) screen() (who auth.Caller, verified bool, err error) {
	if c.request != nil {
		return c.s.auth.Screen(contextWithMetadata(c.request))
	}
	return c.s.auth.Screen(c.ctx)
}

func (c *claim) reserve() error {
	if c.limit == nil {
		who, verified, err := c.screen()
		if err != nil {
			return err
		}
		c.limit, c.owner = c.s.requestMemory, who.Tenant()
		if !verified {
			c.limit, c.owner = c.s.unverifiedMemory, who.IP
		}
	}
	if most := c.s.requestMemory.share(); c.bytes > most {
		return apierror.Invalid(fmt.Sprintf("this request needs more than the limit of %d MiB of memory; send fewer items in each request", most>>20))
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
	c.Resume()
	if c.response > 0 {
		c.s.responseMemory.remove(c.responseOwner, c.response)
		c.response = 0
	}
}
