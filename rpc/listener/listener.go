// Package listener is the one port of the API: it bounds connections, completes TLS, and hands
// each connection to gRPC or HTTP by its TLS hello and its first bytes.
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

// acceptPause is the rest after a failed accept (no file descriptor left), so that
// the accept loop does not burn a core until one is free.
const acceptPause = 50 * time.Millisecond

// Listener holds at most max connections open. For one more the oldest on which no call was
// accepted yet is closed, so that strangers who hold connections keep nobody out; if there is
// none, the new one is closed at once: that costs nothing, where leaving it in the backlog would
// let it wait in silence.
type Listener struct {
	socket  net.Listener
	max     int
	tls     *tls.Config // nil: plain text
	metrics *metrics.API

	mu     sync.Mutex
	open   map[*capConn]struct{}
	fresh  list.List // of those in open, oldest first: where no call was accepted when last looked at
	closed bool
}

// New takes over l; tls may be nil.
func New(l net.Listener, max int, tls *tls.Config, m *metrics.API) *Listener {
	return &Listener{socket: l, max: max, tls: notingOffers(tls), metrics: m, open: make(map[*capConn]struct{})}
}

// accept returns the next connection within the cap. It only fails when the
// listener is closed.
func (l *Listener) accept() (*capConn, error) {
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

// oldestUnused finds the oldest connection on which no call was accepted. Each is looked at once
// after its first call.
func (l *Listener) oldestUnused() *capConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		first := l.fresh.Front()
		if first == nil {
			return nil
		}
		c := l.fresh.Remove(first).(*capConn)
		if c.place = nil; !c.addr.Accepted.Load() {
			return c
		}
	}
}

func (l *Listener) track(c net.Conn) *capConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || len(l.open) >= l.max {
		return nil
	}
	conn := &capConn{Conn: c, l: l, addr: &Peer{Addr: c.RemoteAddr(), IP: ipOf(c.RemoteAddr())}}
	if l.tls != nil {
		conn.secure = tls.Server(c, l.tls)
		conn.Conn = conn.secure
	}
	l.open[conn] = struct{}{}
	conn.place = l.fresh.PushBack(conn)
	l.metrics.Connections.Set(float64(len(l.open)))
	return conn
}

// Close stops accepting; open connections stay.
func (l *Listener) Close() error { return l.socket.Close() }

// Connections is how many are open.
func (l *Listener) Connections() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.open)
}

// CloseAll closes every connection that is still open and takes no more.
func (l *Listener) CloseAll() {
	l.mu.Lock()
	l.closed = true
	left := make([]*capConn, 0, len(l.open))
	for c := range l.open {
		left = append(left, c)
	}
	l.mu.Unlock()
	for _, c := range left {
		_ = c.Close()
	}
}

type capConn struct {
	net.Conn
	l      *Listener
	addr   *Peer
	place  *list.Element // in fresh; nil: it left
	secure *tls.Conn     // nil: plain text
	unread []byte        // the first bytes, which were read to learn the protocol
	// offersHTTP1: its TLS hello offered HTTP/1.1, as those of browsers and curl do and those of gRPC seldom.
	offersHTTP1 bool
}

func (c *capConn) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// CloseWrite lets a client that is still sending read its refusal. Without it net/http closes the
// connection on the unread rest of an oversized request, and the client sees a reset.
func (c *capConn) CloseWrite() error {
	if w, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return w.CloseWrite()
	}
	return nil
}

// RemoteAddr is how what is known of a connection reaches the calls on it: both doors
// pass it on.
func (c *capConn) RemoteAddr() net.Addr { return c.addr }

func (c *capConn) Close() error {
	c.l.mu.Lock()
	delete(c.l.open, c)
	if c.place != nil {
		c.l.fresh.Remove(c.place)
		c.place = nil
	}
	c.l.metrics.Connections.Set(float64(len(c.l.open)))
	c.l.mu.Unlock()
	return c.Conn.Close()
}
