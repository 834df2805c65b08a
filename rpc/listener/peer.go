package listener

import (
	"context"
	"crypto/x509"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/seatkeeper/seatkeeper/lease/access"
)

// Peer describes the remote end of a connection and counts its requests in flight. Its methods do nothing if it is nil,
// as it is for a call that did not arrive through a Listener.
type Peer struct {
	net.Addr
	InFlight  atomic.Int64 // calls that are subject to admission control
	Waiting   atomic.Int64 // those of the calls in flight that wait for seats
	Pipelines atomic.Int64
	Accepted  atomic.Bool                  // true once a call on the connection has been authenticated
	Token     atomic.Pointer[access.Token] // the access token of that call, or nil

	// These fields are set before the first request.
	IP      string            // from the socket or from a trusted proxy's PROXY header; empty if it is not an IP address
	Secure  bool              // the connection uses TLS
	Resumed bool              // the TLS session was resumed from a ticket
	Cert    *x509.Certificate // the verified client certificate, or nil

	conn         *trackedConn
	announcedBy  string       // the address of the proxy whose PROXY header gave IP, or empty
	node         atomic.Bool  // see MarkNode; set only while Listener.mu is held
	seats        atomic.Bool  // see MarkUsedForSeats
	calls        atomic.Int64 // requests and streams of any kind
	unserved     atomic.Int64 // age of the connection when a series of calls that need the leader began to fail, or 0
	lastUnserved atomic.Int64 // age of the connection at the last such failure
}

// Begin records that a request or stream has started. The caller must call End when it has finished.
func (p *Peer) Begin() {
	if p != nil {
		p.calls.Add(1)
	}
}

// End records that a request or stream has finished.
func (p *Peer) End() {
	if p != nil {
		p.calls.Add(-1)
	}
}

// Abort closes the connection at once, and so ends all its calls. It reports whether the connection was still open.
func (p *Peer) Abort() bool { return p.conn.abort() }

// PauseReading keeps the connection from starting further calls, until each caller has called ResumeReading.
// A read that has already begun still completes.
func (p *Peer) PauseReading() { p.conn.pauses.RLock() }

// ResumeReading undoes PauseReading.
func (p *Peer) ResumeReading() { p.conn.pauses.RUnlock() }

// Closed returns a channel that is closed with the connection.
func (p *Peer) Closed() <-chan struct{} { return p.conn.closed }

// MarkUsedForSeats records that the connection has carried a call that requests, renews or releases seats.
func (p *Peer) MarkUsedForSeats() {
	if p != nil && !p.seats.Load() {
		p.seats.Store(true)
	}
}

// UsedForSeats reports whether MarkUsedForSeats has been called.
func (p *Peer) UsedForSeats() bool { return p != nil && p.seats.Load() }

// Leaving reports whether an HTTP/1 connection should be closed after the current response.
func (p *Peer) Leaving() bool { return p != nil && (p.conn.transient || p.conn.leaving.Load()) }

// Hold reserves the connection for a call that may last for minutes. It returns false if such calls already occupy all
// resident connections, because the remaining connections are needed for heartbeats. Otherwise the caller must call
// Release when the call has finished.
func (p *Peer) Hold() bool {
	if p == nil {
		return true
	}
	c := p.conn
	l := p.conn.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.holds == 0 && !p.node.Load() {
		if l.held >= l.resident {
			return false
		}
		l.held++
	}
	c.holds++
	return true
}

// Release undoes a successful Hold.
func (p *Peer) Release() {
	if p == nil {
		return
	}
	c := p.conn
	l := p.conn.l
	l.mu.Lock()
	defer l.mu.Unlock()
	c.holds--
	if c.holds == 0 && !p.node.Load() {
		l.held--
	}
}

// MarkNode records that the connection comes from another node. Such a connection is never drained, so it must not count
// toward the limit. Otherwise nodes could occupy the connections that are kept free for heartbeats.
func (p *Peer) MarkNode() {
	if p.node.Load() {
		return
	}
	c := p.conn
	l := p.conn.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.openEntry != nil && c.holds == 0 && len(l.nodes) < maxNodeConnections {
		p.node.Store(true)
		l.nodes[c] = struct{}{}
		l.remove(c)
	}
}

// Served records that a call succeeded.
func (p *Peer) Served() {
	if p != nil && p.unserved.Load() != 0 {
		p.unserved.Store(0)
	}
}

// retryGap is longer than the pause between a client's retries. A failure after a longer gap starts a new series.
const retryGap = 10 * time.Second

// SendElsewhere records that a call failed because it did not reach the leader. If calls have been failing in this way
// for the given time, the connection is drained, so that a load balancer can send the client to another node.
func (p *Peer) SendElsewhere(after time.Duration) {
	if p == nil {
		return
	}
	age := max(time.Since(p.conn.opened), 1)
	if last := time.Duration(p.lastUnserved.Swap(int64(age))); age-last > retryGap {
		p.unserved.Store(0)
	}
	p.unserved.CompareAndSwap(0, int64(age))
	if since := time.Duration(p.unserved.Load()); since != 0 && age-since >= after {
		l := p.conn.l
		l.mu.Lock()
		defer l.mu.Unlock()
		l.sendElsewhere(p.conn)
	}
}

// peerKey is the context key for the Peer of a connection that net/http serves.
type peerKey struct{}

// WithPeer adds an HTTP connection's Peer to the context of its requests.
func WithPeer(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, peerKey{}, c.RemoteAddr())
}

// PeerOf returns the remote end of the connection that a call arrived on, or nil if there is none.
func PeerOf(ctx context.Context) *Peer {
	if p, ok := peer.FromContext(ctx); ok {
		if conn, ok := p.Addr.(*Peer); ok {
			return conn
		}
	}
	conn, _ := ctx.Value(peerKey{}).(*Peer)
	return conn
}

func ipOf(a net.Addr) string {
	if a == nil {
		return ""
	}
	addr, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return ""
	}
	return canonical(addr.Addr()).String()
}

func canonical(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }
