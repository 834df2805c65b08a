package rpctest

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"math/rand/v2"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/test/bufconn"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/porttest"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// The overload tests run the real SDK, listener and API on virtual time. Only TLS handshakes and proposals take any time.
// All nodes share one ledger, and each responds like a leader.
const (
	handshakeTime = 90 * time.Millisecond
	// capacity is how many handshakes a node does in a second, given the listener's pause of 10 ms after each.
	capacity = 10
)

// slowNode is a node that handles one proposal at a time, and reports when queue entries end.
type slowNode struct {
	*node
	cpu          chan struct{}
	proposalTime atomic.Int64
	checkouts    atomic.Int64 // proposed so far
	peers        []cluster.Peer

	// node.mu guards these fields.
	dequeued []lease.Event
	more     chan struct{}
}

func (n *slowNode) Propose(ctx context.Context, cmd lease.Command) (cluster.Applied, error) {
	if _, is := cmd.(lease.Checkout); is {
		n.checkouts.Add(1)
	}
	n.cpu <- struct{}{}
	time.Sleep(time.Duration(n.proposalTime.Load()))
	<-n.cpu
	return n.node.Propose(ctx, cmd)
}

func (n *slowNode) Peers() []cluster.Peer { return n.peers }

func (n *slowNode) observe(events []lease.Event) {
	for _, e := range events {
		if e.Kind == lease.Dequeued {
			n.dequeued = append(n.dequeued, e)
			close(n.more)
			n.more = make(chan struct{})
		}
	}
}

// DequeuedSince supports one reader.
func (n *slowNode) DequeuedSince(m fsm.Mark) (events []lease.Event, to fsm.Mark, whole bool, more <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	events, n.dequeued = n.dequeued, nil
	return events, m, true, n.more
}

// farm is a cluster and the programs that use it.
type farm struct {
	*Cluster
	slow      *slowNode
	servers   []*rpc.Server
	addresses []string
	ports     map[string]*bufconn.Listener
	random    *rand.Rand
	running   sync.WaitGroup

	mu       sync.Mutex
	programs []*program
	hellos   [][]string // the protocols that each served handshake has offered
}

// program is the record of one program. farm.mu guards its fields.
type program struct {
	began, ended time.Time // of the checkout
	err          error
	lost         bool
	exit         func()
}

func (p *program) gotSeat() bool { return !p.ended.IsZero() && p.err == nil }
func (p *program) failed() bool  { return p.err != nil }
func (p *program) hasLost() bool { return p.lost }

// onFarm runs a test on virtual time. The features "default" and "ci" have those profiles, and enough seats.
func onFarm(t *testing.T, nodes int, test func(t *testing.T, f *farm), settings ...func(*rpc.Config)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // gives each node one slot for handshakes

	// Programs connect in memory, but nodes dial each other on the real network to share their session ticket keys.
	var peers []cluster.Peer
	for i := range nodes {
		peers = append(peers, cluster.Peer{ID: fmt.Sprint("n", i+1), APIAddress: porttest.Unused(t), Voter: true, Leader: i == 0})
	}

	synctest.Test(t, func(t *testing.T) {
		f := &farm{Cluster: &Cluster{t: t, node: &node{started: time.Now(), ledger: lease.NewLedger()}},
			ports: map[string]*bufconn.Listener{}, random: rand.New(rand.NewPCG(1, 2))}
		f.slow = &slowNode{node: f.node, cpu: make(chan struct{}, 1), peers: peers, more: make(chan struct{})}
		f.node.observe = f.slow.observe
		f.sell("default", "default", 100_000)
		f.sell("ci", "ci", 100_000)
		for _, p := range f.slow.peers {
			f.addNode(p.APIAddress, settings)
		}
		t.Cleanup(func() {
			f.running.Wait()
			for _, server := range f.servers {
				_ = server.Shutdown(t.Context()) // the context is done, so this does not wait
			}
			time.Sleep(time.Minute) // the remaining timers fire
		})
		test(t, f)
	})
}

func TestFarmNodesDialNoOtherMachine(t *testing.T) {
	onFarm(t, 3, func(t *testing.T, f *farm) {
		for _, p := range f.slow.Peers() {
			if address, err := netip.ParseAddrPort(p.APIAddress); err != nil || !address.Addr().IsLoopback() {
				t.Errorf("the nodes dial %s at %s, which is not a loopback address", p.ID, p.APIAddress)
			}
		}
	})
}

func (f *farm) sell(feature, profile string, seats int) {
	sold := lease.Entitlement{Feature: feature, Version: "1.0", Count: seats, Serial: feature, Profile: lease.Profiles[profile]}
	r := f.Apply(lease.InstallLicense{License: lease.License{ID: feature, Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{sold}}, Replace: true})
	if r.Refusal != nil {
		f.t.Fatal(r.Refusal)
	}
}

func (f *farm) addNode(address string, changes []func(*rpc.Config)) {
	const name = "node.seatkeeper"
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{name}}
	der, err := x509.CreateCertificate(nil, template, template, public, private)
	if err != nil {
		f.t.Fatal(err)
	}
	settings := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}, NextProtos: []string{"h2"}, ClientAuth: tls.RequestClientCert}
	settings.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		f.locked(func() { f.hellos = append(f.hellos, hello.SupportedProtos) })
		time.Sleep(handshakeTime)
		return nil, nil
	}

	registry := prometheus.NewRegistry()
	f.Metrics = cmp.Or(f.Metrics, registry) // of the first node
	cfg := rpc.Config{Node: f.slow, Registerer: registry, Gatherer: registry, Connections: 100_000,
		TLS: settings, PeerName: name, PeerTLS: func() *tls.Config { return &tls.Config{} }}
	for _, change := range changes {
		change(&cfg)
	}
	server, err := rpc.New(cfg)
	if err != nil {
		f.t.Fatal(err)
	}
	socket := bufconn.Listen(8 << 10)
	f.ports[address] = socket
	f.addresses = append(f.addresses, "https://"+address)
	f.servers = append(f.servers, server)
	go func() { _ = server.Serve(port{socket}) }()
}

func (f *farm) killFirstNode() {
	ended, cancel := context.WithCancel(f.t.Context())
	cancel()
	_ = f.servers[0].Shutdown(ended)
}

func (f *farm) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

// newClient returns the client of a program, which the caller must close.
func (f *farm) newClient() *client.Client {
	c, err := client.New(client.Config{Addresses: f.addresses,
		Clock: func() client.Instant { return client.Instant(time.Now().UnixNano()) },
		TLS:   &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.CurveP256}},
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := f.ports[address].DialContext(ctx)
			if err != nil && ctx.Err() == nil {
				err = &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
			}
			return conn, err
		}})
	if err != nil {
		panic(err)
	}
	return c
}

// run starts a program that gets its seat with the given function, and keeps it for the given time.
func (f *farm) run(hold time.Duration, checkout func(ctx context.Context, c *client.Client, cfg client.SessionConfig) error) *program {
	ctx, exit := context.WithCancel(f.t.Context())
	p := &program{began: time.Now(), exit: exit}
	var user string
	f.locked(func() {
		user = fmt.Sprint("user", len(f.programs))
		f.programs = append(f.programs, p)
	})
	f.running.Go(func() {
		c := f.newClient()
		err := checkout(ctx, c, client.SessionConfig{Principal: lease.Principal{User: user, Host: "farm"}, OnStateChange: func(change client.Change) {
			f.locked(func() { p.lost = p.lost || change.To == client.Lost })
		}})
		f.locked(func() { p.ended, p.err = time.Now(), err })
		if err == nil {
			select {
			case <-time.After(hold):
			case <-ctx.Done():
			}
		}
		closing, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		_ = c.Close(closing)
	})
	return p
}

// start runs a program that uses the SDK as a vendor's does.
func (f *farm) start(feature string, wait, hold time.Duration) *program {
	return f.run(hold, func(ctx context.Context, c *client.Client, cfg client.SessionConfig) error {
		session, err := c.OpenSession(ctx, cfg)
		if err == nil {
			_, err = session.CheckoutWait(ctx, wait, client.Item{Feature: feature, Count: 1})
		}
		return err
	})
}

// flow starts programs at random times. A load of 1 is what one node can serve.
func (f *farm) flow(feature string, load float64, length, hold time.Duration) (started []*program) {
	for end := time.Now().Add(length); time.Now().Before(end); {
		started = append(started, f.start(feature, 0, hold))
		time.Sleep(time.Duration(2 * f.random.Float64() / load / capacity * float64(time.Second)))
	}
	return started
}

func (f *farm) count(programs []*program, matches func(*program) bool) (n int) {
	f.locked(func() {
		n = len(slices.DeleteFunc(slices.Clone(programs), func(p *program) bool { return !matches(p) }))
	})
	return n
}

func (f *farm) wantNone(programs []*program, what string, matches func(*program) bool) {
	f.t.Helper()
	if n := f.count(programs, matches); n > 0 {
		f.t.Errorf("%d of %d programs %s", n, len(programs), what)
	}
}
