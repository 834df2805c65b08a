// Package listener serves the API's single port. It limits the number of connections, terminates TLS, and routes each
// connection to the gRPC or HTTP server based on its TLS ClientHello and first bytes.
package listener

import (
	"container/list"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/metrics"
)

// acceptPause is the delay after a failed Accept. It keeps the accept loop from spinning while the process has no file
// descriptors left.
const acceptPause = 50 * time.Millisecond

// Listener keeps at most max connections open. At the limit, it closes the oldest connection that has had no
// authenticated call, so that unauthenticated clients cannot lock others out. If there is no such connection, it closes
// the new one immediately, instead of leaving the client waiting in the accept backlog.
type Listener struct {
	socket  net.Listener
	max     int
	tls     *tls.Config // nil for plain text
	metrics *metrics.API

	mu     sync.Mutex
	open   map[*trackedConn]struct{}
	unused list.List // open connections that had no authenticated call when last checked, oldest first
	closed bool
}

// New creates a Listener that takes ownership of l. If tls is nil, connections use plain text.
func New(l net.Listener, max int, tls *tls.Config, m *metrics.API) *Listener {
	return &Listener{socket: l, max: max, tls: recordALPN(tls), metrics: m, open: make(map[*trackedConn]struct{})}
}

// accept returns the next connection that fits within the limit. It fails only when the listener is closed.
func (l *Listener) accept() (*trackedConn, error) {
	for {
		c, err := l.socket.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil, err
		}
		if err != nil {
			time.Sleep(acceptPause)
			continue
		}
		conn := l.track(c)
		if conn == nil {
			if idle := l.oldestUnused(); idle != nil {
				_ = idle.Close()
				conn = l.track(c)
			}
			l.metrics.ConnectionsRefused.Inc()
		}
		if conn != nil {
			return conn, nil
		}
		_ = c.Close()
	}
}

// oldestUnused returns the oldest connection that has had no authenticated call, or nil. It removes the connections
// that it skips from l.unused, so none is examined twice.
func (l *Listener) oldestUnused() *trackedConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		first := l.unused.Front()
		if first == nil {
			return nil
		}
		c := l.unused.Remove(first).(*trackedConn)
		if c.unusedEntry = nil; !c.addr.Accepted.Load() {
			return c
		}
	}
}

func (l *Listener) track(c net.Conn) *trackedConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || len(l.open) >= l.max {
		return nil
	}
	conn := &trackedConn{Conn: c, l: l, addr: &Peer{Addr: c.RemoteAddr(), IP: ipOf(c.RemoteAddr())}}
	if l.tls != nil {
		conn.secure = tls.Server(c, l.tls)
		conn.Conn = conn.secure
	}
	l.open[conn] = struct{}{}
	conn.unusedEntry = l.unused.PushBack(conn)
	l.metrics.Connections.Set(float64(len(l.open)))
	return conn
}

// Close stops accepting connections. Open connections are not affected.
func (l *Listener) Close() error { return l.socket.Close() }

// Connections returns the number of open connections.
func (l *Listener) Connections() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.open)
}

// CloseAll closes all open connections and rejects any new ones.
func (l *Listener) CloseAll() {
	l.mu.Lock()
	l.closed = true
	left := make([]*trackedConn, 0, len(l.open))
	for c := range l.open {
		left = append(left, c)
	}
	l.mu.Unlock()
	for _, c := range left {
		_ = c.Close()
	}
}

type trackedConn struct {
	net.Conn
	l           *Listener
	addr        *Peer
	unusedEntry *list.Element // element of Listener.unused, or nil
	secure      *tls.Conn     // nil for plain text
	unread      []byte        // bytes that were read to detect the protocol and must be replayed
	// offersHTTP1 is true if the TLS ClientHello offered HTTP/1.1. Browsers and curl offer it, but gRPC clients rarely
	// do.
	offersHTTP1 bool
}

func (c *trackedConn) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// CloseWrite half-closes the connection, so that a client that is still sending can read the error response. Without
// it, net/http closes the connection while an oversized request is still unread, and the client sees a reset.
func (c *trackedConn) CloseWrite() error {
	if w, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return w.CloseWrite()
	}
	return nil
}

// RemoteAddr returns the connection's *Peer. Both the gRPC and the HTTP server pass this address to their handlers,
// which is how PeerOf finds it.
func (c *trackedConn) RemoteAddr() net.Addr { return c.addr }

func (c *trackedConn) Close() error {
	c.l.mu.Lock()
	delete(c.l.open, c)
	if c.unusedEntry != nil {
		c.l.unused.Remove(c.unusedEntry)
		c.unusedEntry = nil
	}
	c.l.metrics.Connections.Set(float64(len(c.l.open)))
	c.l.mu.Unlock()
	return c.Conn.Close()
}
