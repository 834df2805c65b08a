package rpc

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
)

// Limits on the calls that wait for their callers to send a request or to read a response.
const (
	// uncheckedWaits is how many small calls may wait without a check of their callers. An ordinary wait takes microseconds, so
	// ordinary calls do not pay for that check.
	uncheckedWaits = 128
	// waitMemory limits the waiting calls that have an access token. It is separate from requestMemory, so that they
	// cannot displace large requests.
	waitMemory = 48 << 20
	// stalledMemory limits the waiting calls that have no access token, or no room in their tenant's share.
	stalledMemory = 32 << 20
	// callMemory covers the goroutine and the buffers of a call. net/http needs as much again.
	callMemory = 16 << 10
	// tinyMessage is the part of a request or response that callMemory covers.
	tinyMessage = 4 << 10
	// headerMemory covers the map entry of one header.
	headerMemory = 64
)

// wait is the memory that a call has reserved while it waits for its caller.
type wait struct {
	active   bool
	tenant   string
	reserved int    // in the tenant's share of waitMemory
	stall    *stall // nil unless the call counts toward stalledMemory
}

// Wait records that the call is about to wait for its caller, with the given bytes of a request or response in memory.
// It never refuses a call, but it may end this one or others to make room. The wait lasts until Resume or Release.
func (c *claim) Wait(bytes int) {
	c.Resume()
	c.wait.active = true
	waits := c.s.waits.Add(1)
	if c.response > 0 { // responseMemory covers it
		if bytes > 0 {
			c.s.responseMemory.correct(c.responseOwner, bytes-c.response)
			c.response = bytes
		}
		return
	}
	if waits <= uncheckedWaits && bytes <= smallRequest {
		return
	}
	if c.request != nil && c.request.ProtoMajor == 1 && bytes <= tinyMessage {
		return // it is the only call on its connection, and needs little more than the connection does
	}
	conn := listener.PeerOf(c.ctx)
	if conn == nil || conn.Cert != nil && c.s.auth.IsMember(conn) {
		return
	}
	who, verified, _ := c.screen() // the call checks its access token itself
	conn.PauseReading()            // calls that queue for the locks below count toward no limit yet
	defer conn.ResumeReading()
	bytes += c.overhead()
	if verified && c.s.waitMemory.add(who.Tenant(), bytes) {
		c.wait.tenant = who.Tenant()
		c.wait.reserved = bytes
		return
	}
	c.wait.stall = &stall{caller: caller{conn: conn}, bytes: bytes, since: time.Now(), end: func() { conn.Abort() }, ip: who.IP, token: who.Token}
	// Other clients share a proxy's connection. Anyone else could block a reset, by not reading from the socket.
	if reset := c.streamReset(); reset != nil && c.s.auth.ClientSettings().Proxies.Trusts(conn.IP) {
		c.wait.stall.caller.ip = who.IP
		c.wait.stall.end = reset
	}
	for _, ended := range c.s.stalls.add(c.wait.stall) {
		c.s.reportStalled(cmp.Or(ended.ip, ended.caller.conn.IP), ended.token, "its calls had waited longest when the memory for stalled calls was full")
	}
}

// Resume ends a wait, if there is one.
func (c *claim) Resume() {
	if c.wait.active {
		c.s.waits.Add(-1)
	}
	if c.wait.reserved > 0 {
		c.s.waitMemory.remove(c.wait.tenant, c.wait.reserved)
	}
	if c.wait.stall != nil {
		c.s.stalls.remove(c.wait.stall)
	}
	c.wait = wait{}
}

// streamReset returns a function that ends only this call, or nil if no other client can share its connection.
func (c *claim) streamReset() func() {
	switch {
	case c.request != nil && c.request.ProtoMajor == 2:
		return func() { _ = http.NewResponseController(c.writer).SetWriteDeadline(time.Unix(1, 0)) }
	case pacedBodyOf(c.ctx) != nil:
		stream := streamOf(c.ctx)
		return func() { go stream.WriteStatus(statusTooSlow) } // it blocks while a response is being written
	}
	return nil
}

// overhead estimates the memory of the call, apart from its messages.
func (c *claim) overhead() int {
	if c.request != nil {
		return 2*callMemory + len(c.request.RequestURI) + sizeOfHeaders(c.request.Header)
	}
	md, _ := metadata.FromIncomingContext(c.ctx)
	if pacedBodyOf(c.ctx) != nil {
		return 3*callMemory + 2*sizeOfHeaders(md) // net/http has the headers too, and gRPC adds a read buffer
	}
	return callMemory + sizeOfHeaders(md)
}

func sizeOfHeaders(headers map[string][]string) (bytes int) {
	for name, values := range headers {
		for _, value := range values {
			bytes += len(name) + len(value) + headerMemory
		}
	}
	return bytes
}

// caller is a connection, or one client on a proxy's connection.
type caller struct {
	conn *listener.Peer
	ip   string
}

// stall is a waiting call that may be ended to make room for others.
type stall struct {
	caller caller
	ip     string
	token  *access.Token // nil if the call has none
	bytes  int
	since  time.Time
	end    func()
	once   sync.Once // keeps end from running during or after stalls.remove
}

// tenant is empty for a call without an access token.
func (s *stall) tenant() string {
	if s.token == nil {
		return ""
	}
	return cmp.Or(s.token.Tenant, "*")
}

// stalls keeps the memory of its calls within stalledMemory.
type stalls struct {
	mu    sync.Mutex
	calls map[*stall]struct{}
	bytes int
}

// add admits a call, and ends as many as are necessary. It returns one ended call of each caller.
func (l *stalls) add(call *stall) (callers []*stall) {
	var ended []*stall
	l.mu.Lock()
	l.calls[call] = struct{}{}
	l.bytes += call.bytes
	for l.bytes > stalledMemory {
		victim := l.slowestCaller()
		for other := range l.calls {
			if other.caller == victim {
				l.forget(other)
				ended = append(ended, other)
			}
		}
		callers = append(callers, ended[len(ended)-1])
	}
	l.mu.Unlock()
	for _, other := range ended {
		other.once.Do(other.end)
	}
	return callers
}

// slowestCaller returns the caller whose calls have waited longest in total. If each has one call, that is the caller of
// the oldest. The age of a single call would not do, because one connection can replace all calls within milliseconds.
// The tenant is chosen first in the same way, so that its many connections cannot displace a browser's one.
// It needs mu to be held.
func (l *stalls) slowestCaller() caller {
	calls := slowest(slices.Collect(maps.Keys(l.calls)), (*stall).tenant)
	return slowest(calls, func(call *stall) caller { return call.caller })[0].caller
}

// slowest groups calls, and returns the group that has waited longest in total.
func slowest[K comparable](calls []*stall, groupOf func(*stall) K) []*stall {
	now := time.Now()
	waited := map[K]time.Duration{}
	longest := groupOf(calls[0])
	for _, call := range calls {
		group := groupOf(call)
		waited[group] += now.Sub(call.since)
		if waited[group] > waited[longest] {
			longest = group
		}
	}
	return slices.DeleteFunc(calls, func(call *stall) bool { return groupOf(call) != longest })
}

// remove frees the memory of a call that no longer waits.
func (l *stalls) remove(call *stall) {
	call.once.Do(func() {})
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forget(call)
}

// forget may be called more than once for a call. The caller must hold mu.
func (l *stalls) forget(call *stall) {
	if _, listed := l.calls[call]; listed {
		delete(l.calls, call)
		l.bytes -= call.bytes
	}
}

// reportStalled counts a caller whose calls the node has ended, and logs one such caller per minute. The token may be nil.
func (s *Server) reportStalled(ip string, token *access.Token, why string) {
	s.metrics.StalledCallers.Inc()
	last := s.stallLogged.Load()
	if last != nil && time.Since(*last) < time.Minute || !s.stallLogged.CompareAndSwap(last, new(time.Now())) {
		return
	}
	token = cmp.Or(token, &access.Token{})
	s.cfg.Logger.Warn("ended a stalled caller because "+why, "address", ip, "tenant", token.Tenant, "token", token.ID)
}
