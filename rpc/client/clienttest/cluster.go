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

// Vendor and Customer are the vendor and customer names in the licenses that a Cluster installs.
const (
	Vendor   = "clienttest"
	Customer = "Test Customer"
)

// Cluster is an in-memory license cluster, together with a temporary directory for the client's files. Its
// methods fail the test instead of returning errors.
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

// Run calls test with a new cluster that has no licenses. The test runs on a simulated clock, which starts at
// the current time.
func Run(t *testing.T, test func(t *testing.T, c *Cluster)) {
	t.Helper()
	today := time.Now().Round(0)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(today))
		c := &Cluster{t: t, node: newNode(), folder: t.TempDir(), listener: bufconn.Listen(1 << 16)}
		var err error
		c.signerKey, c.vendorKey, err = license.GenerateKey(Vendor)
		c.must(err)
		server := grpc.NewServer(grpc.WaitForHandlers(true), grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime:             time.Second,
			PermitWithoutStream: true,
		}))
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

// Option returns an option that connects [client.Checkout] to this cluster. Pass this option last, so that the key that
// signs the test licenses replaces your program's VendorKeys.
func (c *Cluster) Option() client.Option {
	return client.Options(client.WithConfig(c.Config()), client.WithSession(c.SessionConfig()))
}

// Config returns a configuration that connects [client.New] to this cluster.
func (c *Cluster) Config() client.Config {
	return client.Config{Addresses: []string{"clienttest.invalid"}, VendorKeys: []string{c.vendorKey},
		MarkFile: filepath.Join(c.folder, "clusters.json"), Dial: c.dial,
		Clock: func() client.Instant { return client.Instant(time.Now().UnixNano()) }}
}

// SessionConfig returns a configuration for [client.Client.OpenSession] that keeps the state file and
// borrowed seats in the test's temporary directory.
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

// License installs a license for count seats of a feature, replacing any earlier license for that feature. By default,
// the license is bound to this cluster, covers versions up to 9999 and never expires. By default, seats are not shared
// and can be borrowed for 30 days.
//
// To change these defaults, pass lines in license file syntax, such as "expiry: 2030-12-31" or "cluster: any".
func (c *Cluster) License(feature string, count int, lines ...string) {
	c.t.Helper()
	c.must(c.install(c.signerKey, c.vendorKey, feature, count, lines))
}

// Forge is like License, but signs the license with a key that is not the vendor's. Use it to test that your
// program rejects forged licenses.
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
	there := slices.ContainsFunc(c.node.ledger.Licenses(l.Tenant), func(x lease.License) bool { return x.ID == l.ID })
	_, err = c.node.apply(lease.InstallLicense{License: l, Replace: there})
	return err
}

// Refuse makes the cluster deny all checkouts with the given reason. Pass "" to allow checkouts again.
func (c *Cluster) Refuse(reason lease.Reason) {
	defer c.node.lock()()
	c.node.refusal = reason
}

// InUse returns how many seats of a feature are in use.
func (c *Cluster) InUse(feature string) (seats int) {
	defer c.node.lock()()
	for _, p := range c.node.ledger.Pools(lease.DefaultTenant) {
		if p.Feature == feature {
			seats += p.InUse
		}
	}
	return seats
}

// TakeBack revokes all leases of a feature, as "seatkeeper kill" does. TakeBack then advances the clock by one
// heartbeat interval, so that clients notice the revocation. Borrowed seats are revoked too, but clients can take up to
// a tenth of the borrow period to notice.
func (c *Cluster) TakeBack(feature string) {
	c.t.Helper()
	unlock := c.node.lock()
	leases, _ := c.node.ledger.Leases(lease.Filter{Feature: feature}, 0, lease.MaxCount)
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

// Borrow borrows one seat of a feature for the given period, as "seatkeeper borrow" does. The seat is stored in the
// test's directory.
func (c *Cluster) Borrow(feature string, term time.Duration) {
	c.t.Helper()
	cfg := c.Config()
	cfg.VendorKeys = nil // "seatkeeper borrow" has no vendor keys either
	sdk, err := client.New(cfg)
	c.must(err)
	defer sdk.Close(c.t.Context())
	seat, err := sdk.Borrow(c.t.Context(), client.BorrowConfig{Item: client.Item{Feature: feature}, For: term, Folder: c.folder})
	c.must(err)
	seat.Release()
}

// Disconnect simulates a network failure between the clients and the cluster. The cluster keeps running, so
// leases expire as the clock advances.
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

// Reconnect restores the network after Disconnect.
func (c *Cluster) Reconnect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.disconnected = false
}

// Advance moves the simulated clock forward by d, and runs all heartbeats and retries that are due in that
// time. Simulating a day with an open lease takes up to a few seconds. Without an open client, Advance
// returns immediately.
func (c *Cluster) Advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}
