package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

// fakeNetwork carries the traffic between real nodes in memory, on virtual time.
type wires struct {
	mu    sync.Mutex
	ports map[string]*port
}

// fakePort is one node's endpoint on a fakeNetwork. Its link can have limited bandwidth, so that outgoing and incoming data
// queue up.
type port struct {
	all      *wires
	addr     string
	accepted chan net.Conn
	packets  chan *memberlist.Packet
	closed   chan struct{}

	mu    sync.Mutex
	rate  int // bytes per second in each direction; 0 means unlimited
	free  [2]time.Time
	down  bool
	conns []net.Conn
}

var errDown = &net.OpError{Op: "dial", Err: errors.New("nobody is there")}

// listen creates an endpoint at addr. As with sockets, port 0 picks a free port.
func (w *wires) port(addr string) *port {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ports == nil {
		w.ports = map[string]*port{}
	}
	if host, free := strings.CutSuffix(addr, ":0"); free {
		addr = fmt.Sprint(host, ":", 1+len(w.ports))
	}
	w.ports[addr] = &port{all: w, addr: addr, accepted: make(chan net.Conn), packets: make(chan *memberlist.Packet, 100), closed: make(chan struct{})}
	return w.ports[addr]
}

func (w *wires) find(addr string) *port {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ports[addr]
}

// setLink sets the link's bandwidth in bytes per second (0 means unlimited). If down is true, it disconnects the node.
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

// transmit waits for as long as the link needs to carry the given number of bytes in one direction.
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
	<-time.After(left) // the simulated transmission time, on virtual time
}

// track registers a connection and reports whether the link is up.
func (p *port) take(c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.down {
		p.conns = append(p.conns, c)
	}
	return !p.down
}

// fakeConn is one end of a connection on a fakeNetwork.
type wired struct {
	net.Conn
	from, to *port
}

func (c *wired) Write(b []byte) (int, error) {
	c.from.carry(len(b), 0)
	c.to.carry(len(b), 1)
	return c.Conn.Write(b)
}

// connect opens a connection from this endpoint to the one at host.
func (p *port) connect(_ context.Context, host string) (net.Conn, error) {
	other := p.all.find(host)
	here, there := net.Pipe()
	if other != nil && p.take(here) && other.take(there) {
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

// newFakeNetworkCluster is like newTestCluster, but it uses the production Raft transport over a fakeNetwork.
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

// gossipPort adapts a fakePort to memberlist.Transport.
type gossipPort struct{ *port }

func (p gossipPort) PacketCh() <-chan *memberlist.Packet { return p.packets }
func (p gossipPort) StreamCh() <-chan net.Conn           { return p.accepted }
func (p gossipPort) Shutdown() error                     { return p.Close() }

func (p gossipPort) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	a, err := netip.ParseAddrPort(p.addr)
	return a.Addr().AsSlice(), int(a.Port()), err
}

func (p gossipPort) DialTimeout(addr string, _ time.Duration) (net.Conn, error) {
	return p.connect(context.Background(), addr)
}

func (p gossipPort) WriteTo(b []byte, addr string) (time.Time, error) {
	select {
	case <-p.closed:
		return time.Time{}, net.ErrClosed
	default:
	}
	select {
	case p.all.find(addr).packets <- &memberlist.Packet{Buf: bytes.Clone(b), From: p.Addr(), Timestamp: time.Now()}:
	default: // drop the packet, as UDP would
	}
	return time.Now(), nil
}

// fakeNetworks maps each test that runs in onFakeNetwork to its *fakeNetwork.
var wiresOf sync.Map

// onFakeNetwork runs a test of complete nodes on virtual time. Nodes that are configured by testConfig have real data
// directories, but their Raft and gossip ports are on a fakeNetwork. Waiting for gossip to detect a dead node then takes no
// real time, and a busy machine cannot cause an election. Tests of recovery and of Reach need real sockets instead.
func onWires(t *testing.T, test func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		wiresOf.Store(t, &wires{})
		t.Cleanup(func() {
			wiresOf.Delete(t)
			time.Sleep(time.Minute) // let the libraries' remaining goroutines time out and exit
		})
		test(t)
	})
}

// attach configures a node to open its ports on this network.
func (w *wires) plugIn(cfg *Config) {
	cfg.listenRaft = func(addr string, c transport.RaftConfig) (*transport.Raft, error) {
		p := w.port(addr)
		c.Dialer.Connect = p.connect
		return transport.NewRaft(p, c), nil
	}
	cfg.startGossip = func(c transport.GossipConfig, self Member) (*transport.Gossip, error) {
		c.Network = gossipPort{w.port(c.Address)}
		return transport.StartGossip(c, self)
	}
}
