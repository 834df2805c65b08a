package rpctest

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/test/bufconn"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// Cluster is a single node that is always the leader. It does not support pipelines or waiting checkouts.
type Cluster struct {
	Metrics *prometheus.Registry

	t        *testing.T
	node     *node
	listener *bufconn.Listener
}

// Start starts a cluster that runs until the test ends.
func Start(t *testing.T) *Cluster {
	c := &Cluster{prometheus.NewRegistry(), t, &node{started: time.Now(), ledger: lease.NewLedger()}, bufconn.Listen(1 << 16)}
	server, err := rpc.New(rpc.Config{Node: c.node, Registerer: c.Metrics, Gatherer: c.Metrics})
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = server.Serve(port{c.listener}) }()
	t.Cleanup(func() { _ = server.Shutdown(t.Context()) })
	return c
}

// port wraps a listener so that Accept fails with net.ErrClosed, as a real closed listener does. With any other error,
// the server would keep calling Accept.
type port struct{ net.Listener }

func (p port) Accept() (net.Conn, error) {
	conn, err := p.Listener.Accept()
	if err != nil {
		return nil, net.ErrClosed
	}
	return conn, nil
}

// Client returns a new client, which is closed when the test ends.
func (c *Cluster) Client() *client.Client {
	sdk, err := client.New(client.Config{Addresses: []string{"rpctest.invalid"},
		Dial:  func(ctx context.Context, _ string) (net.Conn, error) { return c.listener.DialContext(ctx) },
		Clock: func() client.Instant { return client.Instant(time.Now().UnixNano()) }})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = sdk.Close(c.t.Context()) })
	return sdk
}

// Apply applies a command directly to the state machine.
func (c *Cluster) Apply(cmd lease.Command) *lease.Reply {
	applied, _ := c.node.Propose(c.t.Context(), cmd)
	return applied.Reply
}

// Read runs the callback on the replicated state.
func (c *Cluster) Read(fn func(*lease.Ledger)) { c.node.ReadStale(fn) }

// LogBytes returns the total size of the commands that have been proposed.
func (c *Cluster) LogBytes() int64 { return c.node.logged.Load() }

// License installs a license for the given number of seats of a feature. The seats cannot be shared.
func (c *Cluster) License(feature string, count int) {
	if r := c.Apply(lease.InstallLicense{License: lease.License{ID: feature, Vendor: "acme", Tenant: lease.DefaultTenant,
		Entitlements: []lease.Entitlement{{Feature: feature, Version: "1.0", Count: count, Serial: feature, Profile: lease.DefaultProfile}}}}); r.Refusal != nil {
		c.t.Fatal(r.Refusal)
	}
}

type node struct {
	rpc.Node // nil, so calling a method that is not defined below panics
	started  time.Time
	logged   atomic.Int64
	observe  func([]lease.Event) // may be nil; runs while mu is held

	mu     sync.Mutex
	ledger *lease.Ledger
	index  uint64
}

func (n *node) apply(cmd lease.Command) cluster.Applied {
	n.index++
	reply := n.ledger.Apply(n.index, cmd)
	if events := n.ledger.TakeEvents(); n.observe != nil {
		n.observe(events)
	}
	return cluster.Applied{Index: n.index, Term: 1, Now: n.ledger.Now(), Reply: &reply}
}

func (n *node) CheckRoom(string) error { return nil }

// ReadStale advances cluster time and expires the leases that are due, as a leader would. It then runs the callback.
func (n *node) ReadStale(fn func(*lease.Ledger)) fsm.Status {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ledger.Advance(lease.Time(time.Since(n.started)), lease.DateOf(time.Now()))
	n.apply(lease.Tick{})
	for due := n.ledger.Due(1); len(due) > 0; due = n.ledger.Due(1) {
		n.apply(due[0])
	}
	fn(n.ledger)
	return fsm.Status{
		ClusterID:    "rpctest",
		AppliedIndex: n.index,
		AppliedTerm:  1,
		Now:          n.ledger.Now(),
		Calendar:     n.ledger.Calendar(),
		LogVersion:   fsm.LatestVersion,
	}
}

func (n *node) Propose(_ context.Context, cmd lease.Command) (applied cluster.Applied, err error) {
	encoded, err := fsm.EncodeCommand(cmd)
	if err != nil {
		return applied, err
	}
	n.logged.Add(int64(len(encoded)))
	n.ReadStale(func(*lease.Ledger) { applied = n.apply(cmd) })
	return applied, nil
}

func (n *node) Read(_ context.Context, fn func(*lease.Ledger)) (fsm.Status, error) {
	return n.ReadStale(fn), nil
}

func (*node) Access() (*access.Table, lease.Date) { return nil, 0 }
func (*node) Leader() (fsm.Epoch, bool)           { return fsm.Epoch{Index: 1, Term: 1, Node: "n1"}, true }
func (*node) Leading() bool                       { return true }
func (*node) LostData() *cluster.LostDataError    { return nil }
func (*node) EntryTime() time.Duration            { return 0 }
func (*node) Date() time.Time                     { return time.Now() }
func (*node) Peers() []cluster.Peer               { return nil }
func (*node) Alone() bool                         { return false }
func (*node) ID() string                          { return "n1" }
func (*node) Name() string                        { return "n1" }
func (*node) Mark() fsm.Mark                      { return fsm.Mark{} }
