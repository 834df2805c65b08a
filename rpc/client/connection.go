package client

import (
	"context"
	"maps"
	"math"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

const (
	// connectTimeout limits the TCP handshake. handshakeTimeout limits the whole connection attempt, including
	// the DNS lookup and a busy node's TLS handshake. Requests usually give up on it earlier; see retireSilent.
	connectTimeout   = 3 * time.Second
	handshakeTimeout = 30 * time.Second
	// maxDoublings limits how often retireSilent doubles its patience with one address.
	maxDoublings = 3
	// reconnectMax caps gRPC's backoff between connection attempts, so that the client notices a restarted
	// node well within one heartbeat interval.
	reconnectMax = time.Second
	// pingAfter and pingTimeout configure keepalive pings, which detect a dead node during a long request. gRPC does
	// not allow an interval below 10 s.
	pingAfter   = 10 * time.Second
	pingTimeout = 5 * time.Second
	// maxRequest is the largest request that a node accepts. The client enforces it, because gRPC rejects a
	// larger request with "resource exhausted". That status also means "overloaded", so it would cause
	// useless retries.
	maxRequest = 1 << 20
	// window is the HTTP/2 flow control window of each call and each connection. It allows a backup to be
	// downloaded at 20 MB/s with a round-trip time of 50 ms. It is fixed because gRPC's dynamic windows cost
	// one ping per response on a quiet connection.
	window = 1 << 20
	// readBuffer is small, because most responses are small and a process may have many clients.
	readBuffer = 8 << 10
	// leaderlessLimit is how long a connection may keep responding that there is no leader before it is
	// replaced. Behind a load balancer, the new connection may reach a node that has a leader. The limit is
	// longer than an ordinary election, which must not make every client reconnect.
	leaderlessLimit = 1500 * time.Millisecond
)

// never is an instant before all others.
const never Instant = math.MinInt64

// link is the gRPC connection to one address.
type link struct {
	cc      *grpc.ClientConn
	access  *access
	users   int
	retired bool
	watched bool // true while a watch goroutine is running
	// heard is when the last response arrived on the connection.
	heard Instant
	// silentSince is when the first request was sent that has had no response since, or never.
	silentSince Instant
	// leaderlessSince is when the node began to respond that it has no leader, or never.
	leaderlessSince Instant
	dropPlanned     bool    // see dropIfUnused
	slow            Instant // see noteSlow
	pings           bool    // see startPinging
	doubted         bool    // see retireAbandoned
	// pipeline is the stream that sessions share, or nil if none is open.
	pipeline *Pipeline
	// called is the time of the last session request, and calls counts those requests. Until the time
	// unaryUntil, requests are sent separately instead of on a shared stream.
	called, unaryUntil Instant
	calls              uint64
}

// Invoke and NewStream implement grpc.ClientConnInterface.
func (k *link) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	return k.cc.Invoke(ctx, method, args, reply, opts...)
}

func (k *link) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return k.cc.NewStream(ctx, desc, method, opts...)
}

// links keeps one connection per address.
type links struct {
	options  []grpc.DialOption
	dial     func(context.Context, string) (net.Conn, error)
	access   atomic.Pointer[access] // for new connections
	accepted atomic.Int64           // the connections that any node has accepted
	mu       sync.Mutex
	byAddr   map[string]*link
	silences map[string]int // by address: the connections that were retired for silence since the last response
	closed   bool
	pinging  bool          // see startPinging
	changed  chan struct{} // closed and replaced whenever a watched connection attempt succeeds or fails
}

func newLinks(first *access, dial func(context.Context, string) (net.Conn, error)) *links {
	l := &links{dial: dial, silences: map[string]int{}, byAddr: map[string]*link{}, changed: make(chan struct{}), options: []grpc.DialOption{
		// Ignore service configs from DNS, which could change the retry policy.
		grpc.WithDisableServiceConfig(),
		grpc.WithUserAgent("seatkeeper-go"),
		grpc.WithStaticStreamWindowSize(window), grpc.WithStaticConnWindowSize(window),
		grpc.WithReadBufferSize(readBuffer),
		grpc.WithUnaryInterceptor(refuseOversized),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(wire.NewCodec(nil)), grpc.MaxCallRecvMsgSize(wire.MaxAnswer)),
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: handshakeTimeout,
			Backoff: backoff.Config{BaseDelay: initialBackoff, Multiplier: 1.6, Jitter: 0.2, MaxDelay: reconnectMax}}),
	}}
	l.access.Store(first)
	return l
}

// refuseOversized is an interceptor that rejects requests larger than maxRequest without sending them.
func refuseOversized(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, send grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if m, ok := req.(proto.Message); ok && wire.Size(m) > maxRequest {
		return status.Errorf(codes.InvalidArgument, "the request is too large: it has %d bytes, and the limit is %d", wire.Size(m), maxRequest)
	}
	return send(ctx, method, req, reply, cc, opts...)
}

// open returns a connection to an endpoint. The certificate is verified against the endpoint's name, even if an IP address
// was chosen for it.
func (l *links) open(endpoint string, a *access) (*grpc.ClientConn, error) {
	addr, _ := route.SplitEndpoint(endpoint)
	dialer := grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := l.dial(context.WithValue(ctx, chosenIP{}, endpoint), addr)
		if err == nil {
			l.accepted.Add(1)
		}
		return conn, err
	})
	return grpc.NewClient(passthrough+addr, append(slices.Clip(l.options), dialer, grpc.WithTransportCredentials(a.transport))...)
}

// startPinging makes new connections send keepalive pings, and replaces the open ones if now is true. A client does that
// only for a long request, because gRPC also sends a ping with every heartbeat, whose own timeout detects a dead node sooner.
func (l *links) startPinging(now bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.pinging {
		l.pinging = true
		l.options = append(l.options, grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingAfter, Timeout: pingTimeout}))
	}
	for addr, k := range l.byAddr {
		if now && !k.pings {
			l.retire(addr, k)
		}
	}
}

// take returns the connection to addr for one request. The caller must release it with put.
func (l *links) take(addr string) (*link, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, closedError("client")
	}
	k := l.byAddr[addr]
	if k == nil {
		a := l.access.Load()
		cc, err := l.open(addr, a)
		if err != nil {
			return nil, err
		}
		k = &link{cc: cc, access: a, pings: l.pinging, heard: never, slow: never, silentSince: never, leaderlessSince: never, unaryUntil: never}
		l.byAddr[addr] = k
	}
	k.users++
	return k, nil
}

func (l *links) put(k *link) {
	l.mu.Lock()
	k.users--
	last := k.users == 0 && k.retired
	l.mu.Unlock()
	if last {
		_ = k.cc.Close()
	}
}

// noteHeard records a response on the connection to addr. leaderless is true if the node said that it has no
// leader. If it keeps saying so, the connection is retired.
func (l *links) noteHeard(addr string, k *link, leaderless bool, now Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k.heard = max(k.heard, now)
	k.silentSince = never
	delete(l.silences, addr)
	switch {
	case !leaderless:
		k.leaderlessSince = never
	case k.leaderlessSince == never:
		k.leaderlessSince = now
	case now.Sub(k.leaderlessSince) >= leaderlessLimit:
		l.retire(addr, k)
	}
}

// retire makes the next request to addr open a new connection. Requests that are still waiting on k are not
// affected. The caller must hold mu.
func (l *links) retire(addr string, k *link) {
	if l.byAddr[addr] != k {
		return
	}
	delete(l.byAddr, addr)
	k.retired = true
	if k.users == 0 {
		go k.cc.Close()
	}
}

// drop retires the connection to addr, if there is one.
func (l *links) drop(addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if k := l.byAddr[addr]; k != nil {
		l.retire(addr, k)
	}
}

// inUse reports whether the connection to addr is open and has carried a response.
func (l *links) inUse(addr string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.byAddr[addr]
	return k != nil && k.heard != never && k.cc.GetState() == connectivity.Ready
}

// heardSince reports whether a response has arrived on a connection since the given time.
func (l *links) heardSince(k *link, since Instant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return k.heard > since
}

// retireSilent handles a request that timed out. It retires k if k has received no response since the request
// was sent, because after a silent network failure TCP would keep retransmitting for minutes.
//
// The cause may also be a busy node, for which a new connection is more work. So each connection to the same
// address gets twice as long as the last one, until the address responds again.
func (l *links) retireSilent(addr string, k *link, sent, now Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if k.heard >= sent || k.retired {
		return
	}
	if k.silentSince == never {
		k.silentSince = sent
	}
	if n := l.silences[addr]; n == 0 || now.Sub(k.silentSince) >= min(now.Sub(sent), DefaultAttemptTimeout)<<n {
		l.silences[addr] = min(n+1, maxDoublings)
		l.retire(addr, k)
	}
}

// retireAbandoned handles a request whose caller gave up first. If k is open and has still had no response after pingAfter, it
// retires k, as a keepalive ping would.
func (l *links) retireAbandoned(addr string, k *link, sent Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if k.heard >= sent || k.pings || k.doubted {
		return
	}
	k.doubted = true
	time.AfterFunc(pingAfter, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		k.doubted = false
		if k.heard < sent && k.cc.GetState() == connectivity.Ready {
			l.retire(addr, k)
		}
	})
}

// keepOnly retires the connections to all addresses for which known returns false.
func (l *links) keepOnly(known func(addr string) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for addr, k := range l.byAddr {
		if !known(addr) {
			l.retire(addr, k)
		}
	}
	maps.DeleteFunc(l.silences, func(addr string, _ int) bool { return !known(addr) })
}

// settle retires the connections that are not needed now that the node at addr serves the client, because each
// one costs another node memory. It keeps those for which otherCluster returns true. leader is the address of
// a leader that the client tried to reach before it fell back to forwarding, or "".
func (l *links) settle(addr, leader string, otherCluster func(addr string) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for a, k := range l.byAddr {
		switch {
		case a == addr || otherCluster(a):
		case a != leader && !k.watched:
			l.retire(a, k)
		case !k.dropPlanned: // another call may be waiting for this connection, or the leader may just be far away
			k.dropPlanned = true
			time.AfterFunc(connectTimeout, func() { l.dropIfUnused(a, k, a == leader) })
		}
	}
}

// dropIfUnused retires a connection that has never carried a response, unless it is an open connection to the
// leader.
func (l *links) dropIfUnused(addr string, k *link, toLeader bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k.dropPlanned = false
	if k.heard == never && k.users == 0 && !(toLeader && k.cc.GetState() == connectivity.Ready) {
		l.retire(addr, k)
	}
}

func (l *links) close() {
	l.mu.Lock()
	l.closed = true
	all := l.byAddr
	l.byAddr = nil
	l.mu.Unlock()
	for _, k := range all {
		_ = k.cc.Close()
	}
}
