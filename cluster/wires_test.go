package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

// wires carry what real nodes say on their raft ports between the nodes of a bench, on virtual time.
type wires struct {
	mu    sync.Mutex
	ports map[string]*port
}

// port is where one node is connected: what goes out and what comes in queue up for its line.
type port struct {
	all      *wires
	addr     string
	accepted chan net.Conn
	closed   chan struct{}

	mu    sync.Mutex
	rate  int // bytes a second each way; 0: all at once
	free  [2]time.Time
	down  bool
	conns []net.Conn
}

var errDown = errors.New("nobody is there")

func (w *wires) port(addr string) *port {
	p := &port{all: w, addr: addr, accepted: make(chan net.Conn), closed: make(chan struct{})}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ports == nil {
		w.ports = map[string]*port{}
	}
	w.ports[addr] = p
	return p
}

// set says what the line carries, 0 for all at once, or takes the node off it.
func (p *port) set(rate int, down bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rate, p.down = rate, down
	if down {
		p.hangUp()
	}
}

func (p *port) hangUp() {
	for _, c := range p.conns {
		c.Close()
	}
	p.conns = nil
}

// carry waits until as many bytes have gone one way.
func (p *port) carry(bytes, way int) {
	p.mu.Lock()
	if p.rate == 0 {
		p.mu.Unlock()
		return
	}
	now := time.Now()
	if p.free[way].Before(now) {
		p.free[way] = now
	}
	p.free[way] = p.free[way].Add(time.Duration(bytes) * time.Second / time.Duration(p.rate))
	left := p.free[way].Sub(now)
	p.mu.Unlock()
	<-time.After(left) // the span is the wire's own, on virtual time
}

// take notes a connection; it says whether the node is there.
func (p *port) take(c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.down {
		p.conns = append(p.conns, c)
	}
	return !p.down
}

// wired is one end of a connection.
type wired struct {
	net.Conn
	from, to *port
}

func (c *wired) Write(b []byte) (int, error) {
	c.from.carry(len(b), 0)
	c.to.carry(len(b), 1)
	return c.Conn.Write(b)
}

// connect is how the node at this port reaches another.
func (p *port) connect(_ context.Context, host string) (net.Conn, error) {
	p.all.mu.Lock()
	other := p.all.ports[host]
	p.all.mu.Unlock()
	here, there := net.Pipe()
	if p.take(here) && other.take(there) {
		select {
		case other.accepted <- &wired{there, other, p}:
			return &wired{here, p, other}, nil
		case <-other.closed:
		}
	}
	here.Close()
	return nil, errDown
}

func (p *port) Accept() (net.Conn, error) {
	select {
	case c := <-p.accepted:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *port) Close() error {
	close(p.closed)
	p.set(0, true)
	return nil
}

func (p *port) Addr() net.Addr { return &net.UnixAddr{Name: p.addr} }

// newWiredBench is newBench with the transport of real nodes.
func newWiredBench(t *testing.T, size int, set func(*Config)) (*bench, []*port) {
	t.Helper()
	b, w := &bench{fatal: make(chan string, 10)}, &wires{}
	var first raft.Configuration
	var ports []*port
	for i := range size {
		id := fmt.Sprintf("n%d-%08x", i+1, i+1)
		first.Servers = append(first.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	for _, s := range first.Servers {
		p := w.port(string(s.Address))
		ports = append(ports, p)
		m, _, err := transport.NewMetrics(nil)
		must(t, err)
		trans := transport.NewRaft(p, transport.RaftConfig{ID: string(s.ID), Dialer: transport.Dialer{Connect: p.connect}, Logger: testLogger(string(s.ID)), Metrics: m})
		b.add(t, s, trans, first, set)
		trans.SetResponder(b.nodes[len(b.nodes)-1].respond)
	}
	return b, ports
}
