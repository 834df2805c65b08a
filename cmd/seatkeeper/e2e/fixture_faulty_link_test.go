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
type faultyLink struct {
	proxyAddrs map[string]string // the proxy's address for each node's address

	mu           sync.Mutex
	cut          bool // if true, new connections hang
	mute         bool // if true, responses are dropped on all connections
	proxied      []*proxiedConn
	stalledConns []net.Conn // connections that arrived while the link was cut
	clientAddrs  []string   // the client's address of each connection that was proxied
}

// A proxiedConn is one connection through a faultyLink.
type proxiedConn struct {
	clientConn, nodeConn        net.Conn
	passRequests, passResponses bool
	closed                      bool
}

func newFaultyLink(t *testing.T, s *testCluster) *faultyLink {
	t.Helper()
	w := &faultyLink{proxyAddrs: map[string]string{}}
	for _, n := range s.Nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		w.proxyAddrs[n.API] = l.Addr().String()
		go w.accept(l, n.API)
	}
	t.Cleanup(w.close)
	return w
}

// dial connects to a node through the proxy.
func (w *faultyLink) dial(ctx context.Context, address string) (net.Conn, error) {
	front, ok := w.proxyAddrs[address]
	if !ok {
		return nil, fmt.Errorf("%s is not the address of a node", address)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", front)
}

func (w *faultyLink) accept(l net.Listener, node string) {
	for {
		near, err := l.Accept()
		if err != nil {
			return
		}
		w.connectToNode(near, node)
	}
}

// connectToNode proxies a client's connection to a node. While the link is cut, the connection hangs instead.
func (w *faultyLink) connectToNode(near net.Conn, node string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cut {
		w.stalledConns = append(w.stalledConns, near)
		return
	}
	far, err := net.Dial("tcp", node)
	if err != nil {
		near.Close()
		return
	}
	s := &proxiedConn{clientConn: near, nodeConn: far, passRequests: true, passResponses: !w.mute}
	w.proxied = append(w.proxied, s)
	w.clientAddrs = append(w.clientAddrs, near.RemoteAddr().String())
	go w.copyWhileOpen(s, near, far, &s.passRequests)
	go w.copyWhileOpen(s, far, near, &s.passResponses)
}

// copyWhileOpen copies bytes in one direction until one side closes or the connection is cut. After a cut, it leaves both sockets
// open.
func (w *faultyLink) copyWhileOpen(s *proxiedConn, from, to net.Conn, open *bool) {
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
func (w *faultyLink) cutConnections() (halfOpen int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut = true
	for _, s := range w.proxied {
		s.passRequests, s.passResponses = false, false
		if !s.closed {
			halfOpen++
		}
	}
	return halfOpen
}

// dropResponses lets requests through, but drops all responses.
func (w *faultyLink) dropResponses() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mute = true
	for _, s := range w.proxied {
		s.passResponses = false
	}
}

// allowNewConnections lets new connections through, while the old ones stay half-open. It returns the number of connections that
// were proxied so far.
func (w *faultyLink) allowNewConnections() (before int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut, w.mute = false, false
	for _, s := range w.proxied {
		s.passRequests, s.passResponses = false, false
	}
	return len(w.clientAddrs)
}

// clientAddrsAfter returns the client-side address of each proxied connection, except for the first n connections.
func (w *faultyLink) clientAddrsAfter(n int) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.clientAddrs[n:]
}

func (w *faultyLink) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.proxied {
		s.clientConn.Close()
		s.nodeConn.Close()
	}
	for _, c := range w.stalledConns {
		c.Close()
	}
}
