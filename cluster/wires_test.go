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
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/internal/sleep"
)

// fakeNetwork carries the traffic between real nodes in memory, on virtual time.
type fakeNetwork struct {
	mu    sync.Mutex
	ports map[string]*fakePort
	cuts  map[route]int // how many faults drop the packets of each route
}

// A route stands for the connections that one address opens to another. A firewall can drop them, and pass the opposite ones.
type route struct{ from, to string }

// cut drops all packets of a route until mend is called.
func (w *fakeNetwork) cut(r route) (mend func()) {
	change := func(by int) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.cuts == nil {
			w.cuts = map[route]int{}
		}
		w.cuts[r] += by
	}
	change(1)
	return func() { change(-1) }
}

func (w *fakeNetwork) isCut(r route) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cuts[r] > 0
}

// fakePort is one node's endpoint on a fakeNetwork. Its link can have limited bandwidth, so that outgoing and incoming data
// queue up.
type fakePort struct {
	network  *fakeNetwork
	addr     string
	accepted chan net.Conn
	packets  chan *memberlist.Packet
	closed   chan struct{}
	closing  sync.Once
	pauses   atomic.Pointer[pauses]

	mu        sync.Mutex
	rate      int // bytes per second in each direction; 0 means unlimited
	busyUntil [2]time.Time
	down      bool
	conns     []net.Conn
}

// pauses stop a process for a while at regular intervals.
type pauses struct {
	length, every time.Duration
	first         time.Time
}

// awaitRunning waits while the endpoint's process is paused. The endpoint may be nil.
func (p *fakePort) awaitRunning() { p.awaitRunningUntil(nil) }

func (p *fakePort) awaitRunningUntil(done <-chan struct{}) {
	if p == nil {
		return
	}
	if s := p.pauses.Load(); s != nil && s.length > 0 && time.Since(s.first) >= 0 {
		select {
		case <-time.After(s.length - time.Since(s.first)%s.every):
		case <-done:
		}
	}
}

var errDown = &net.OpError{Op: "dial", Err: errors.New("nobody is there")}

// listen creates an endpoint at addr. As with sockets, port 0 picks a free port.
func (w *fakeNetwork) listen(addr string) *fakePort {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ports == nil {
		w.ports = map[string]*fakePort{}
	}
	if host, free := strings.CutSuffix(addr, ":0"); free {
		addr = fmt.Sprint(host, ":", 1+len(w.ports))
	}
	w.ports[addr] = &fakePort{network: w, addr: addr, accepted: make(chan net.Conn), packets: make(chan *memberlist.Packet, 100), closed: make(chan struct{})}
	return w.ports[addr]
}

func (w *fakeNetwork) find(addr string) *fakePort {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ports[addr]
}

// setLink sets the link's bandwidth in bytes per second (0 means unlimited). If down is true, it disconnects the node.
func (p *fakePort) setLink(rate int, down bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rate, p.down = rate, down
	if down {
		p.closeConns()
	}
}

func (p *fakePort) closeConns() {
	for _, c := range p.conns {
		c.Close()
	}
	p.conns = nil
}

// transmit waits for as long as the link needs to carry the given number of bytes in one direction.
func (p *fakePort) transmit(bytes, way int) {
	p.mu.Lock()
	if p.rate == 0 {
		p.mu.Unlock()
		return
	}
	now := time.Now()
	if p.busyUntil[way].Before(now) {
		p.busyUntil[way] = now
	}
	p.busyUntil[way] = p.busyUntil[way].Add(time.Duration(bytes) * time.Second / time.Duration(p.rate))
	left := p.busyUntil[way].Sub(now)
	p.mu.Unlock()
	<-time.After(left) // the simulated transmission time, on virtual time
}

// track registers a connection and reports whether the link is up.
func (p *fakePort) track(c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.down {
		p.conns = append(p.conns, c)
	}
	return !p.down
}

// fakeConn is one end of a connection on a fakeNetwork.
type fakeConn struct {
	net.Conn
	from, to *fakePort
	route    route
	broken   atomic.Bool // a cut has dropped data
}

func (c *fakeConn) Write(b []byte) (int, error) {
	if c.from.network.isCut(c.route) {
		c.broken.Store(true)
		return len(b), nil
	}
	if c.broken.Load() {
		c.Close()
	}
	c.from.awaitRunning()
	c.from.transmit(len(b), 0)
	c.to.awaitRunningUntil(c.from.closed) // closing a socket ends a write that waits for its peer
	c.to.transmit(len(b), 1)
	return c.Conn.Write(b)
}

// connect opens a connection from this endpoint to the one at host.
func (p *fakePort) connect(ctx context.Context, host string) (net.Conn, error) {
	r := route{p.addr, host}
	for p.network.isCut(r) && !p.isClosed() {
		if err := sleep.For(ctx, time.Second); err != nil { // TCP repeats its first packet
			return nil, &net.OpError{Op: "dial", Err: err}
		}
	}
	other := p.network.find(host)
	here, there := net.Pipe()
	if other != nil && p.track(here) && other.track(there) {
		select {
		case other.accepted <- &fakeConn{Conn: there, from: other, to: p, route: r}:
			return &fakeConn{Conn: here, from: p, to: other, route: r}, nil
		case <-other.closed:
		}
	}
	here.Close()
	if other != nil && other.isClosed() {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	return nil, errDown
}

func (p *fakePort) isClosed() bool {
	select {
	case <-p.closed:
		return true
	default:
		return false
	}
}

func (p *fakePort) Accept() (net.Conn, error) {
	select {
	case c := <-p.accepted:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *fakePort) Close() error {
	p.closing.Do(func() { close(p.closed) })
	p.setLink(0, true)
	return nil
}

func (p *fakePort) Addr() net.Addr { return &net.UnixAddr{Name: p.addr} }

// newFakeNetworkCluster is like newTestCluster, but it uses the production Raft transport over a fakeNetwork.
func newFakeNetworkCluster(t *testing.T, size int, set func(*Config)) (*testCluster, []*fakePort) {
	t.Helper()
	b := &testCluster{fatal: make(chan string, 10)}
	return b, b.startOnFakeNetwork(t, size, set)
}

func (b *testCluster) startOnFakeNetwork(t *testing.T, size int, set func(*Config)) []*fakePort {
	t.Helper()
	w := &fakeNetwork{}
	var first raft.Configuration
	var ports []*fakePort
	for i := range size {
		id := fmt.Sprintf("n%d-%08x", i+1, i+1)
		first.Servers = append(first.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	for _, s := range first.Servers {
		p := w.listen(string(s.Address))
		ports = append(ports, p)
		trans := p.serveRaft(t)
		b.add(t, s, trans, first, set)
		trans.SetResponder(b.nodes[len(b.nodes)-1].respond)
	}

	addresses := map[string]string{} // which the nodes would learn by gossip
	for _, n := range b.nodes {
		addresses[n.ID()] = n.cfg.APIAddress
	}
	for _, n := range b.nodes {
		n.discovery.apiAddresses.Store(&addresses)
	}
	return ports
}

// serveRaft returns the production transport on an endpoint whose address is a server ID.
func (p *fakePort) serveRaft(t *testing.T) *transport.Raft {
	m, _, err := transport.NewMetrics(nil)
	must(t, err)
	return transport.NewRaft(p, transport.RaftConfig{ID: p.addr, Dialer: transport.Dialer{Connect: p.connect}, Logger: testLogger(p.addr), Metrics: m})
}

// gossipPort adapts a fakePort to memberlist.Transport.
type gossipPort struct{ *fakePort }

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
	if p.isClosed() {
		return time.Time{}, net.ErrClosed
	}
	select {
	case p.network.find(addr).packets <- &memberlist.Packet{Buf: bytes.Clone(b), From: p.Addr(), Timestamp: time.Now()}:
	default: // drop the packet, as UDP would
	}
	return time.Now(), nil
}

// fakeNetworks maps each test that runs in onFakeNetwork to its *fakeNetwork.
var fakeNetworks sync.Map

// onFakeNetwork runs a test of complete nodes on virtual time. Nodes that are configured by testConfig have real data
// directories, but their Raft and gossip ports are on a fakeNetwork. Waiting for gossip to detect a dead node then takes no
// real time, and a busy machine cannot cause an election. Tests of recovery and of Reach need real sockets instead.
func onFakeNetwork(t *testing.T, test func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fakeNetworks.Store(t, &fakeNetwork{})
		t.Cleanup(func() {
			fakeNetworks.Delete(t)
			time.Sleep(time.Minute) // let the libraries' remaining goroutines time out and exit
		})
		test(t)
	})
}

// attach configures a node to open its ports on this fake network.
func (w *fakeNetwork) attach(cfg *Config) {
	cfg.listenRaft = func(addr string, c transport.RaftConfig) (*transport.Raft, error) {
		p := w.listen(addr)
		c.Dialer.Connect = p.connect
		return transport.NewRaft(p, c), nil
	}
	cfg.startGossip = func(c transport.GossipConfig, self Member) (*transport.Gossip, error) {
		c.Network = gossipPort{w.listen(c.Address)}
		return transport.StartGossip(c, self)
	}
}
