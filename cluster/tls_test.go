package cluster

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

// raftCA creates a CA. It returns the CA's pool and a function that issues a certificate for a DNS name. Node certificates use
// the name "node.test".
func raftCA(t *testing.T) (roots *x509.CertPool, sign func(name string) tls.Certificate) {
	t.Helper()
	make := func(template, parent *x509.Certificate, by *ecdsa.PrivateKey) ([]byte, *ecdsa.PrivateKey) {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		if by == nil {
			by = key
		}
		der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), by)
		if err != nil {
			t.Fatal(err)
		}
		return der, key
	}
	ca := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "CA"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	der, caKey := make(ca, ca, nil)
	ca, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	roots = x509.NewCertPool()
	roots.AddCert(ca)
	return roots, func(name string) tls.Certificate {
		der, key := make(&x509.Certificate{SerialNumber: big.NewInt(2), NotAfter: time.Now().Add(time.Hour), DNSNames: []string{name},
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}}, ca, caKey)
		return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	}
}

// raftTLS returns the TLS settings of a node that trusts roots and presents cert.
func raftTLS(roots *x509.CertPool, cert tls.Certificate) func() (dial, accept *tls.Config) {
	dial := &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: roots, ServerName: "node.test"}
	accept := &tls.Config{Certificates: []tls.Certificate{cert}, ClientCAs: roots, ClientAuth: tls.RequireAndVerifyClientCert,
		VerifyConnection: func(s tls.ConnectionState) error { return s.PeerCertificates[0].VerifyHostname("node.test") }}
	return func() (*tls.Config, *tls.Config) { return dial, accept }
}

func TestNodesReplicateOverTLSAndRejectUntrustedPeers(t *testing.T) {
	t.Parallel()
	roots, sign := raftCA(t)
	first := testConfig(t, "a", filepath.Join(t.TempDir(), "a"), 1)
	first.RaftTLS = raftTLS(roots, sign("node.test"))
	a := start(t, first)
	leaderOf(t, a)
	second := testConfig(t, "b", filepath.Join(t.TempDir(), "b"), 0, gossipAddr(a))
	second.RaftTLS = raftTLS(roots, sign("node.test"))
	b := start(t, second)
	eventually(t, "b to follow", func() bool { return b.FSM().Status().AppliedIndex > 0 })

	_, foreign := raftCA(t)
	for name, settings := range map[string]*tls.Config{
		"plain text":             nil,
		"no certificate":         {RootCAs: roots, ServerName: "node.test"},
		"not a node certificate": {RootCAs: roots, ServerName: "node.test", Certificates: []tls.Certificate{sign("ann")}},
		"another CA":             {RootCAs: roots, ServerName: "node.test", Certificates: []tls.Certificate{foreign("node.test")}},
	} {
		t.Run(name, func(t *testing.T) {
			if err := greetRaft(a, settings, waitTimeout); err == nil {
				t.Error("the connection is kept open")
			} else if e := (net.Error)(nil); errors.As(err, &e) && e.Timeout() {
				t.Errorf("the connection is kept open: %v", err)
			}
		})
	}
	ours, _ := first.RaftTLS()
	// Wait longer than the two seconds after which the node drops a silent peer.
	if err := greetRaft(a, ours, 3*time.Second); !isTimeout(err) {
		t.Errorf("a node's own connection: %v, want it to be kept open", err)
	}
}

func TestConnectionsAreClosedWhenTheirCAIsRemoved(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		oldRoots, sign := raftCA(t)
		newRoots, signNew := raftCA(t)
		before, after := raftTLS(oldRoots, sign("node.test")), raftTLS(newRoots, signNew("node.test"))
		var rotated sync.Map // the names of the nodes that have switched to the new CA
		nodes := startThreeWith(t, func(c *Config) {
			name := c.Name
			c.RaftTLS = func() (dial, accept *tls.Config) {
				if _, done := rotated.Load(name); done {
					return after()
				}
				return before()
			}
		})
		// When the leader switches to the new CA, it closes the connections that it has dialed.
		leader := leaderOf(t, nodes...)
		followers := others(nodes, leader)
		commitTick(t, nodes...)
		// Wait until all connections are open, so that the change of CA cannot be detected by a new TLS handshake.
		time.Sleep(10 * time.Second)
		rotated.Store(leader.Name(), true)
		eventually(t, "the followers elect a new leader", func() bool { return followers[0].Leading() || followers[1].Leading() })

		// When a follower switches to the new CA, it closes the connections that it has accepted.
		stale := leaderOf(t, followers...)
		follower := others(followers, stale)[0]
		rotated.Store(follower.Name(), true)
		eventually(t, "the node with the old CA loses its quorum", func() bool { return !stale.Leading() })
		commitTick(t, leader, follower)
	})
}

func isTimeout(err error) bool {
	var e net.Error
	return errors.As(err, &e) && e.Timeout()
}

// greetRaft connects to the node's Raft port and sends the opening message of the protocol, as a peer would. It then gives the
// node the duration wait to close the connection.
func greetRaft(n *Node, settings *tls.Config, wait time.Duration) error {
	conn, err := net.Dial("tcp", n.raftAddress)
	if err != nil {
		return err
	}
	defer conn.Close()
	if settings != nil {
		conn = tls.Client(conn, settings)
	}
	if err := conn.SetDeadline(time.Now().Add(wait)); err != nil {
		return err
	}
	if _, err := fmt.Fprintf(conn, "seatkeeper-raft 1 %s\n", n.id); err != nil {
		return err
	}
	_, err = io.ReadAll(io.LimitReader(conn, 1))
	if err == nil {
		err = io.EOF
	}
	return err
}

func TestGossipKeyCanBeRotatedWithoutARestart(t *testing.T) {
	old, fresh := []byte(strings.Repeat("o", gossipKeyLen)), []byte(strings.Repeat("n", gossipKeyLen))
	first := testConfig(t, "a", filepath.Join(t.TempDir(), "a"), 1)
	first.GossipKeys = [][]byte{old}
	a := start(t, first)
	leaderOf(t, a)
	second := testConfig(t, "b", filepath.Join(t.TempDir(), "b"), 0, gossipAddr(a))
	second.GossipKeys = [][]byte{old}
	b := start(t, second)
	seen := func(n *Node, want int) func() bool {
		return func() bool { return len(n.gossip.Members()) == want }
	}
	eventually(t, "both to see each other", func() bool { return seen(a, 2)() && seen(b, 2)() })
	for _, keys := range [][][]byte{{old, fresh}, {fresh, old}, {fresh}} {
		for _, n := range []*Node{a, b} {
			if err := n.SetGossipKeys(keys); err != nil {
				t.Fatal(err)
			}
		}
	}
	// Now only a node with the new key can join.
	for key, want := range map[string]bool{string(old): false, string(fresh): true} {
		cfg := testConfig(t, "c", filepath.Join(t.TempDir(), "c"), 0, gossipAddr(a))
		cfg.GossipKeys = [][]byte{[]byte(key)}
		c := start(t, cfg)
		if err := c.gossip.Join(cfg.Join...); (err == nil) != want {
			t.Errorf("join with key %.1s…: %v, want joined: %v", key, err, want)
		}
	}
	if a.gossip.KeyID() != transport.GossipKeyID(fresh) {
		t.Error("the new key is not the primary key")
	}
	if err := a.SetGossipKeys(nil); err == nil {
		t.Error("encryption was disabled while gossip was running")
	}
}
