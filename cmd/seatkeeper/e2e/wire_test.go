//go:build linux

package e2e

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
)

// A faultyLink is a TCP proxy between one client and the nodes, which can simulate a pulled network cable. After a cut, the
// existing connections carry no more data, but their sockets stay open without a FIN or RST. To reconnect, the client must open
// new connections.
type wire struct {
	front map[string]string // the proxy's address for each node's address

	mu      sync.Mutex
	cut     bool // new connections hang
	mute    bool // responses are dropped on all connections
	spans   []*span
	waiting []net.Conn // connections that arrived while the link was cut
	ports   []string   // the client's address of each connection that was proxied
}

// A proxiedConn is one connection through a faultyLink.
type span struct {
	near, far net.Conn
	up, down  bool
	closed    bool
}

func newWire(t *testing.T, s *story) *wire {
	t.Helper()
	w := &wire{front: map[string]string{}}
	for _, n := range s.Nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		w.front[n.API] = l.Addr().String()
		go w.accept(l, n.API)
	}
	t.Cleanup(w.close)
	return w
}

// dial connects to a node through the proxy.
func (w *wire) dial(ctx context.Context, address string) (net.Conn, error) {
	front, ok := w.front[address]
	if !ok {
		return nil, fmt.Errorf("%s is not the address of a node", address)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", front)
}

func (w *wire) accept(l net.Listener, node string) {
	for {
		near, err := l.Accept()
		if err != nil {
			return
		}
		w.join(near, node)
	}
}

// connectToNode proxies a client's connection to a node. While the link is cut, the connection hangs instead.
func (w *wire) join(near net.Conn, node string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cut {
		w.waiting = append(w.waiting, near)
		return
	}
	far, err := net.Dial("tcp", node)
	if err != nil {
		near.Close()
		return
	}
	s := &span{near: near, far: far, up: true, down: !w.mute}
	w.spans = append(w.spans, s)
	w.ports = append(w.ports, near.RemoteAddr().String())
	go w.pass(s, near, far, &s.up)
	go w.pass(s, far, near, &s.down)
}

// copyWhileOpen copies bytes in one direction until one side closes or the connection is cut. After a cut, it leaves both sockets
// open.
func (w *wire) pass(s *span, from, to net.Conn, open *bool) {
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		w.mu.Lock()
		passing := *open
		if passing && n > 0 {
			if _, werr := to.Write(buf[:n]); werr != nil {
				err = werr
			}
		}
		if passing && err != nil {
			s.closed = true
			to.Close()
			from.Close()
		}
		w.mu.Unlock()
		if !passing || err != nil {
			return
		}
	}
}

// cutConnections cuts both directions, and returns the number of connections that it leaves half-open.
func (w *wire) pull() (halfOpen int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut = true
	for _, s := range w.spans {
		s.up, s.down = false, false
		if !s.closed {
			halfOpen++
		}
	}
	return halfOpen
}

// dropResponses lets requests through, but drops all responses.
func (w *wire) muffle() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mute = true
	for _, s := range w.spans {
		s.down = false
	}
}

// allowNewConnections lets new connections through, while the old ones stay half-open. It returns the number of connections that
// were proxied so far.
func (w *wire) plug() (before int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut, w.mute = false, false
	for _, s := range w.spans {
		s.up, s.down = false, false
	}
	return len(w.ports)
}

// clientAddrsAfter returns the client's addresses of the connections after the first n.
func (w *wire) newPorts(n int) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ports[n:]
}

func (w *wire) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.spans {
		s.near.Close()
		s.far.Close()
	}
	for _, c := range w.waiting {
		c.Close()
	}
}
