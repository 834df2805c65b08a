package clienttest

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/test/bufconn"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Vendor and Customer stand in all licences of a Cluster.
const (
	Vendor   = "clienttest"
	Customer = "Test Customer"
)

// Cluster is one cluster, and the folders of the one machine that uses it. A method that cannot do
// what it is asked fails the test.
type Cluster struct {
	t                    *testing.T
	node                 *node
	signerKey, vendorKey string
	folder               string
	listener             *bufconn.Listener

	mu           sync.Mutex
	conns        []net.Conn
	disconnected bool
}

// Run runs a test with a cluster that has no licence yet. The test's clock begins at the real time.
func Run(t *testing.T, test func(t *testing.T, c *Cluster)) {
	t.Helper()
	today := time.Now().Round(0)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(today))
		c := &Cluster{t: t, node: newNode(), folder: t.TempDir(), listener: bufconn.Listen(1 << 16)}
		var err error
		c.signerKey, c.vendorKey, err = license.GenerateKey(Vendor)
		c.must(err)
		server := grpc.NewServer(grpc.WaitForHandlers(true), grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}))
		pb.RegisterSeatsServer(server, c.node)
		pb.RegisterQueueServer(server, c.node)
		pb.RegisterBorrowingServer(server, c.node)
		go func() { _ = server.Serve(c.listener) }()
		t.Cleanup(server.Stop)
		test(t, c)
	})
}

func (c *Cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal("clienttest: ", err)
	}
}

// Option leads client.Checkout to this cluster. Give it last: it replaces the program's VendorKeys
// by the key that signs the test's licences.
func (c *Cluster) Option() client.Option {
	return client.Options(client.WithConfig(c.Config()), client.WithSession(c.SessionConfig()))
}

// Config is the same for client.New.
func (c *Cluster) Config() client.Config {
	return client.Config{Addresses: []string{"clienttest.invalid"}, VendorKeys: []string{c.vendorKey},
		MarkFile: filepath.Join(c.folder, "clusters.json"), Dial: c.dial,
		Clock: func() client.Instant { return client.Instant(time.Now().UnixNano()) }}
}

// SessionConfig is the same for OpenSession.
func (c *Cluster) SessionConfig() client.SessionConfig {
	return client.SessionConfig{BorrowFolder: c.folder, StateFile: filepath.Join(c.folder, "session.json"), FreshIfInUse: true}
}

func (c *Cluster) dial(ctx context.Context, _ string) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.disconnected {
		return nil, errors.New("connection refused")
	}
	conn, err := c.listener.DialContext(ctx)
	if err != nil {
		return nil, err
	}
	c.conns = append(c.conns, conn)
	return conn, nil
}

// License installs seats of a feature, in the place of those it had. Lines are as in a licence file,
// such as "expiry: 2030-12-31" or "cluster: any". Without them the licence is bound to this cluster,
// covers version 9999 and never ends, and its seats are not shared and may be borrowed for 30 days.
func (c *Cluster) License(feature string, count int, lines ...string) {
	c.t.Helper()
	c.must(c.install(c.signerKey, c.vendorKey, feature, count, lines))
}

// Forge is License with a key that the customer made: its seats are not genuine.
func (c *Cluster) Forge(feature string, count int, lines ...string) {
	c.t.Helper()
	signer, verifier, err := license.GenerateKey(Vendor)
	c.must(err)
	c.must(c.install(signer, verifier, feature, count, lines))
}

func (c *Cluster) install(signer, verifier, feature string, count int, lines []string) error {
	document := []string{"seatkeeper-license/1", "license: test-" + feature, "vendor: " + Vendor, "customer: " + Customer,
		"tenant: default", "cluster: " + c.node.key, "issued: 2000-01-01",
		"feature: " + feature, "version: 9999.0", "count: " + strconv.Itoa(count), "expiry: never", "serial: test-" + feature,
		"share: none", "borrow: 720h"}
	for _, line := range lines {
		key, _, _ := strings.Cut(line, ":")
		if i := slices.IndexFunc(document, func(have string) bool { return strings.HasPrefix(have, key+":") }); i >= 0 {
			document[i] = line
		} else {
			document = append(document, line)
		}
	}
	file, err := license.Sign([]byte(strings.Join(document, "\n")), signer)
	if err != nil {
		return err
	}
	l, err := license.Verify(file, []string{verifier})
	if err != nil {
		return err
	}
	defer c.node.lock()()
	there := slices.ContainsFunc(c.node.book.Licences(l.Tenant), func(x lease.Licence) bool { return x.ID == l.ID })
	_, err = c.node.apply(lease.InstallLicence{Licence: l, Replace: there})
	return err
}

// Refuse has all checkouts refused for this reason, until it is called with none.
func (c *Cluster) Refuse(reason lease.Reason) {
	defer c.node.lock()()
	c.node.refusal = reason
}

// InUse counts the seats of a feature that are charged.
func (c *Cluster) InUse(feature string) (seats int) {
	defer c.node.lock()()
	for _, p := range c.node.book.Pools(lease.DefaultTenant) {
		if p.Feature == feature {
			seats += p.InUse
		}
	}
	return seats
}

// TakeBack ends the leases of a feature as an operator does, and advances by the heartbeat in which
// programs hear of it. Borrowed seats are revoked, which programs hear within a tenth of the term.
func (c *Cluster) TakeBack(feature string) {
	c.t.Helper()
	unlock := c.node.lock()
	leases, _ := c.node.book.Leases(lease.Filter{Feature: feature}, 0, lease.MaxCount)
	var kill lease.Kill
	for _, l := range leases {
		kill.Refs = append(kill.Refs, l.Ref)
	}
	_, err := c.node.apply(kill)
	heartbeat := c.node.longestHeartbeat
	unlock()
	c.must(err)
	c.Advance(heartbeat)
}

// Borrow puts a borrowed seat on the machine, as seatkeeper borrow does.
func (c *Cluster) Borrow(feature string, term time.Duration) {
	c.t.Helper()
	cfg := c.Config()
	cfg.VendorKeys = nil // as the command, which knows no vendor
	sdk, err := client.New(cfg)
	c.must(err)
	defer sdk.Close(c.t.Context())
	seat, err := sdk.Borrow(c.t.Context(), client.BorrowConfig{Item: client.Item{Feature: feature}, For: term, Folder: c.folder})
	c.must(err)
	seat.Release()
}

// Disconnect takes the machine off the network. The cluster goes on, and reclaims seats in time.
func (c *Cluster) Disconnect() {
	c.mu.Lock()
	c.disconnected = true
	for _, conn := range c.conns {
		_ = conn.Close()
	}
	c.conns = nil
	c.mu.Unlock()
	synctest.Wait()
}

// Reconnect undoes Disconnect.
func (c *Cluster) Reconnect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.disconnected = false
}

// Advance lets time pass, with all heartbeats and retries in it: a day with a seat takes up to a
// few seconds, any time without an open client none.
func (c *Cluster) Advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}
