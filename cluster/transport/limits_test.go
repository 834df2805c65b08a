package transport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
)

// refusedCount returns how many connections or packets the given port has refused because of the given limit.
func refusedCount(t *testing.T, reg prometheus.Gatherer, port, limit string) (n int) {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			labels := map[string]string{}
			for _, l := range m.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			if f.GetName() == "seatkeeper_cluster_refused_total" && labels["port"] == port && labels["limit"] == limit {
				n += int(m.GetCounter().GetValue())
			}
		}
	}
	return n
}

// ports holds a Raft port and a gossip port that have no node behind them.
type ports struct {
	id, raftAddress string
	raft            *Raft
	gossip          *Gossip
}

// openPorts opens both ports on loopback, and also returns the registry of their metrics.
func openPorts(t *testing.T, id string, join ...string) (ports, *prometheus.Registry) {
	t.Helper()
	reg := prometheus.NewRegistry()
	m, _, err := NewMetrics(reg)
	must(t, err)
	r, err := ListenRaft("127.0.0.1:0", RaftConfig{ID: id, Logger: hclog.NewNullLogger(), Metrics: m})
	must(t, err)
	t.Cleanup(func() { r.Close() })
	g, err := StartGossip(GossipConfig{ClusterName: "test", Address: "127.0.0.1:0", Join: join, Keys: [][]byte{make([]byte, 32)},
		Logger: hclog.NewNullLogger(), Metrics: m}, Member{ID: id})
	must(t, err)
	t.Cleanup(func() { g.Close() })
	return ports{id, string(r.LocalAddr()), r, g}, reg
}

func dialWithDeadline(t *testing.T, addr string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(waitTimeout)); err != nil {
		t.Fatal(err)
	}
	return conn
}

func TestRaftPortEvictsSilentConnectionsToAdmitPeers(t *testing.T) {
	t.Parallel()
	n, reg := openPorts(t, "a")
	const more = 20
	var silent []net.Conn
	for range maxRaftUngreeted + more {
		silent = append(silent, dialWithDeadline(t, n.raftAddress))
	}
	eventually(t, "the oldest silent connections are evicted", func() bool { return refusedCount(t, reg, "raft", "count") >= more })
	for i, conn := range silent[:more] {
		if _, err := conn.Read(make([]byte, 1)); err == nil || isTimeout(err) {
			t.Fatalf("connection %d is kept: %v", i, err)
		}
	}
	peer := dialWithDeadline(t, n.raftAddress)
	fmt.Fprintf(peer, "%s%s\n", greeting, n.id)
	must(t, peer.SetDeadline(time.Now().Add(raftIOTimeout+time.Second)))
	if _, err := peer.Read(make([]byte, 1)); !isTimeout(err) {
		t.Errorf("a peer that sent its greeting: %v, want the connection to stay open", err)
	}
	eventually(t, "the remaining silent connections time out", func() bool { return refusedCount(t, reg, "raft", "greeting") >= maxRaftUngreeted-1 })
}

func TestRaftPortLimitsTheNumberOfPeerConnections(t *testing.T) {
	t.Parallel()
	n, reg := openPorts(t, "a")
	var kept []net.Conn
	eventually(t, "a connection is refused because of the limit", func() bool {
		if len(kept) > 20*maxRaftPeers { // allow many attempts, because the rate limiter rejects some of them
			t.Fatal("there is no cap")
		}
		for range 10 {
			conn := dialWithDeadline(t, n.raftAddress)
			fmt.Fprintf(conn, "%s%s\n", greeting, n.id)
			kept = append(kept, conn)
		}
		return refusedCount(t, reg, "raft", "count") > 0
	})
	for _, conn := range kept {
		conn.Close()
	}
	eventually(t, "a peer is accepted again", func() bool {
		conn, err := net.Dial("tcp", n.raftAddress)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprintf(conn, "%s%s\n", greeting, n.id)
		_ = conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
		_, err = conn.Read(make([]byte, 1))
		return isTimeout(err)
	})
}

func TestRateLimitAppliesPerAddressAndPerSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rateLimit{most: 3}
		from := func(i int) net.Addr { return &net.UDPAddr{IP: net.IPv4(10, 0, byte(i>>8), byte(i)), Port: i} }
		for i := range 5 {
			if got := c.allow(from(1)); got != (i < 3) {
				t.Errorf("request %d from one address: allowed is %v", i+1, got)
			}
		}
		if !c.allow(from(2)) {
			t.Error("another address is refused because the first one reached its limit")
		}
		for i := range 10 * maxAddresses {
			c.allow(from(100 + i))
		}
		if len(c.of) > maxAddresses {
			t.Errorf("%d addresses are remembered", len(c.of))
		}
		time.Sleep(time.Second)
		if !c.allow(from(1)) {
			t.Error("the address is still refused in the next second")
		}
	})
}

func TestGossipPortsEnforceSizeRateAndConnectionLimits(t *testing.T) {
	t.Parallel()
	n, reg := openPorts(t, "a")
	addr := n.gossip.Address()
	// Send a stream with the correct gossip label, and the header of an encrypted message that claims to have 10 MiB.
	long := dialWithDeadline(t, addr)
	label := n.gossip.label
	head := append(append([]byte{244, byte(len(label))}, label...), 10)
	head = binary.BigEndian.AppendUint32(head, 10<<20)
	go func() { _, _ = io.Copy(long, io.MultiReader(bytes.NewReader(head), endless{})) }()
	eventually(t, "an oversized stream is closed", func() bool { return refusedCount(t, reg, "gossip", "size") > 0 })

	packets, err := net.Dial("udp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer packets.Close()
	eventually(t, "a large packet to be dropped", func() bool {
		_, _ = packets.Write(make([]byte, maxGossipPacket+1))
		return refusedCount(t, reg, "packets", "size") > 0
	})
	eventually(t, "a flood of packets to be dropped", func() bool {
		for range packetsPerSecond {
			_, _ = packets.Write([]byte("flood"))
		}
		return refusedCount(t, reg, "packets", "rate") > 0
	})
	eventually(t, "a connection over the limit is closed", func() bool {
		dialWithDeadline(t, addr)
		return refusedCount(t, reg, "gossip", "count")+refusedCount(t, reg, "gossip", "rate") > 0
	})

	b, _ := openPorts(t, "b", addr)
	eventually(t, "a member to join nevertheless", func() bool { return len(b.gossip.Members()) == 2 })
}

// endless is a reader that never reaches EOF.
type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

func TestWriteTimesOutOnlyIfThePeerStopsReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		c := watchProgress(near, near, stallTimeout, nil)
		defer c.Close()
		must(t, c.SetDeadline(time.Now().Add(time.Hour)))
		const size = 20 * writeChunk
		go func() {
			for range size / writeChunk { // the peer reads more slowly than any real link, but keeps making progress
				time.Sleep(stallTimeout / 2)
				_, _ = io.ReadFull(far, make([]byte, writeChunk))
			}
		}()
		if n, err := c.Write(make([]byte, size)); n != size || err != nil {
			t.Fatalf("%d bytes, error %v", n, err)
		}
		began := time.Now()
		if _, err := c.Write(make([]byte, size)); !isTimeout(err) || time.Since(began) > stallTimeout {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

// waitTimeout limits every wait in these tests. It is long because it only has to end a hung test, and a busy machine must not
// cause a failure.
const waitTimeout = 2 * time.Minute

// eventually polls cond until it is true, and fails the test after waitTimeout.
func eventually(t testing.TB, what string, cond func() bool) {
	t.Helper()
	deadline := time.After(waitTimeout)
	poll := time.NewTicker(5 * time.Millisecond)
	defer poll.Stop()
	for !cond() {
		select {
		case <-poll.C:
		case <-deadline:
			t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

func isTimeout(err error) bool {
	var e net.Error
	return errors.As(err, &e) && e.Timeout()
}
