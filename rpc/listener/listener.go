// Package listener serves the API's single port. It limits the number of connections and of concurrent TLS handshakes,
// terminates TLS, and routes each connection to the gRPC or HTTP server based on its first bytes.
package listener

import (
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/metrics"
)

const (
	// acceptPause is the delay after a failed Accept. It keeps the accept loop from spinning while the process has no
	// file descriptors left.
	acceptPause = 50 * time.Millisecond
	// transientShare divides the connection limit. One in this many connections is reserved for clients that connect,
	// make a call and are disconnected again.
	transientShare = 8
	// firstCallGrace is how long a new connection is safe from eviction while it has made no authenticated call.
	firstCallGrace = time.Second
	// openCallGrace is added to that time while a call that needs no access token, such as a sign-in, is in progress.
	openCallGrace = 2 * time.Second
	// maxStay is how long an authenticated connection beyond the resident ones may keep another client waiting.
	maxStay = 10 * time.Second
	// maxNodeConnections limits the connections from other nodes that are exempt from the limit. Each node opens two.
	maxNodeConnections = 32
	// evictionSearch limits the connections that one search for an eviction examines.
	evictionSearch = 64
)

// Config configures a Listener.
type Config struct {
	// Connections is the maximum number of open connections.
	Connections int
	// TLS is nil for plain text. PeerName is the server name that other nodes ask for in their TLS handshake.
	TLS      *tls.Config
	PeerName string
	// TrustedProxies returns the proxies that may currently announce a client's address with the PROXY protocol. It may be nil.
	TrustedProxies func() Proxies
	Metrics        *metrics.API
	// Overstayed is told of each authenticated connection that is closed to make room. It may be nil.
	Overstayed func(*Peer)
}

// Listener keeps the number of open connections within a limit, but does not turn clients away when it reaches that
// limit. Most connections are resident, which means that they stay open between calls. The remaining ones are transient:
// the listener closes each of them gracefully after its calls, so that any number of clients can take turns.
type Listener struct {
	cfg        Config
	socket     net.Listener
	resident   int         // number of connections that may stay open between calls
	tls        *tls.Config // nil for plain text
	handshakes *handshakeQueue
	freed      chan struct{} // signals that a connection was closed

	mu       sync.Mutex
	open     list.List                 // all connections, oldest first
	unused   list.List                 // connections that had no authenticated call when last checked, oldest first
	nodes    map[*trackedConn]struct{} // connections from other nodes, which are not in open
	draining map[*trackedConn]struct{}
	held     int  // connections with a long call; see Peer.Hold
	budget   int  // connections that may still be sent elsewhere before the next Rebalance
	sweeping bool // a sweep is scheduled
	closed   bool
	crowded  time.Time // see LastCrowded
}

// Listen opens the socket for a Listener. TCP probes a connection after two silent minutes, and closes it if the other
// end is gone. That time is longer than the heartbeat interval of every named profile, and shorter than the idle timeout
// of common firewalls and load balancers.
func Listen(address string) (net.Listener, error) {
	config := net.ListenConfig{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 2 * time.Minute, Interval: 5 * time.Second, Count: 4}}
	return config.Listen(context.Background(), "tcp", address)
}

// New creates a Listener that takes ownership of socket.
func New(socket net.Listener, cfg Config) *Listener {
	l := &Listener{cfg: cfg, socket: socket, resident: cfg.Connections - max(1, cfg.Connections/transientShare),
		freed: make(chan struct{}, 1), nodes: make(map[*trackedConn]struct{}), draining: make(map[*trackedConn]struct{}), budget: rebalanceBatch,
		handshakes: newHandshakeQueue(runtime.GOMAXPROCS(0), cfg.Metrics.HandshakesQueued)}
	l.tls = l.withHandshakeQueue(cfg.TLS)
	return l
}

// accept returns the next connection. At the limit it waits until there is room, and further clients wait in the
// kernel's backlog. It fails only when the listener is closed.
func (l *Listener) accept() (*trackedConn, error) {
	for {
		socket, err := l.socket.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil, err
		}
		if err != nil {
			time.Sleep(acceptPause)
			continue
		}
		for {
			c, err := l.track(socket)
			if err != nil {
				_ = socket.Close()
			}
			if c != nil || err != nil {
				return c, err
			}
			l.makeRoom()
		}
	}
}

// track adds a connection to the open ones. It returns nil if the limit is reached.
func (l *Listener) track(socket net.Conn) (*trackedConn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, net.ErrClosed
	}
	if l.open.Len() >= l.cfg.Connections {
		return nil, nil
	}
	c := newConn(l, socket)
	c.openEntry = l.open.PushBack(c)
	c.unusedEntry = l.unused.PushBack(c)
	c.transient = l.open.Len() > l.resident
	if c.transient {
		l.scheduleSweep()
	}
	l.updateGauge()
	return c, nil
}

// makeRoom evicts a connection if it can, and then waits briefly for any connection to close.
func (l *Listener) makeRoom() {
	l.mu.Lock()
	l.crowded = time.Now()
	c := l.evictable(firstCallGrace, true)
	if c == nil {
		c = l.overstaying()
	}
	l.mu.Unlock()
	if c != nil && c.addr.Accepted.Load() && l.cfg.Overstayed != nil {
		l.cfg.Overstayed(&c.addr)
	}
	if c != nil && !l.handshakes.refuse(&c.turn) { // a refused handshake sends a TLS alert and then closes itself
		c.abort()
	}
	timer := time.NewTimer(sweepInterval)
	defer timer.Stop()
	select {
	case <-l.freed:
	case <-timer.C:
	}
}

// overstaying returns one of the newest connections, which should have been transient but has stayed, or nil. Long calls have
// their own limit (see Peer.Hold). The caller must hold mu.
func (l *Listener) overstaying() *trackedConn {
	excess := l.open.Len() - l.resident
	for e := l.open.Back(); e != nil && excess > 0; e = e.Prev() {
		c := e.Value.(*trackedConn)
		if c.holds > 0 {
			continue
		}
		excess--
		if !c.addr.Accepted.Load() || time.Since(c.opened) < maxStay {
			continue
		}
		if _, _, since := l.handshakes.state(&c.turn); time.Since(since) >= maxStay { // the wait for its handshake does not count
			return c
		}
	}
	return nil
}

// LastCrowded returns when a new connection last had to wait because the limit was reached, or the zero time.
func (l *Listener) LastCrowded() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.crowded
}

// evictable returns the oldest connection that has had the time grace for an authenticated call and has made none, or
// nil. If shed is true, it may also return a new client that is still waiting for its handshake. Evicting these lets seat
// holders and operators in, however many other connections arrive. The caller must hold mu.
func (l *Listener) evictable(grace time.Duration, shed bool) *trackedConn {
	for e, skipped := l.unused.Front(), 0; e != nil && skipped < evictionSearch; {
		c := e.Value.(*trackedConn)
		e = e.Next()
		queued, priority, since := l.handshakes.state(&c.turn)
		age := min(time.Since(c.opened), time.Since(since))
		if c.addr.calls.Load() > 0 {
			age -= openCallGrace
		}
		switch {
		case c.addr.Accepted.Load():
			l.markUsed(c)
		case queued && !priority && shed, !queued && age >= grace:
			l.markUsed(c)
			l.cfg.Metrics.ConnectionsRefused.Inc()
			return c
		default:
			skipped++
		}
	}
	return nil
}

// markUsed removes a connection from the candidates for eviction. The caller must hold mu.
func (l *Listener) markUsed(c *trackedConn) {
	if c.unusedEntry != nil {
		l.unused.Remove(c.unusedEntry)
		c.unusedEntry = nil
	}
}

// forget removes a closed connection. It may be called more than once.
func (l *Listener) forget(c *trackedConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case <-c.closed:
	default:
		close(c.closed)
	}
	delete(l.nodes, c)
	if c.openEntry != nil {
		l.remove(c)
	}
	l.updateGauge()
}

// updateGauge publishes the number of open connections, including those of other nodes. The caller must hold mu.
func (l *Listener) updateGauge() { l.cfg.Metrics.Connections.Set(float64(l.open.Len() + len(l.nodes))) }

// remove stops counting a connection toward the limit. The caller must hold mu.
func (l *Listener) remove(c *trackedConn) {
	l.open.Remove(c.openEntry)
	c.openEntry = nil
	l.markUsed(c)
	delete(l.draining, c)
	l.updateGauge()
	select {
	case l.freed <- struct{}{}:
	default:
	}
}

// Close stops accepting connections. Open connections are not affected.
func (l *Listener) Close() error {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	return l.socket.Close()
}

// Connections returns the number of open connections that count toward the limit.
func (l *Listener) Connections() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open.Len()
}

// CloseAll closes all open connections and rejects any new ones.
func (l *Listener) CloseAll() {
	l.mu.Lock()
	l.closed = true
	left := slices.Collect(maps.Keys(l.nodes))
	for e := l.open.Front(); e != nil; e = e.Next() {
		left = append(left, e.Value.(*trackedConn))
	}
	l.mu.Unlock()
	for _, c := range left {
		c.abort()
	}
}
