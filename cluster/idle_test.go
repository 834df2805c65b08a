package cluster

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

// raftTraffic counts the connections between Raft ports, and the bytes that they carry in both directions.
type raftTraffic struct{ conns, bytes atomic.Int64 }

type countedConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bytes.Add(int64(n))
	return n, err
}

func (c countedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.bytes.Add(int64(n))
	return n, err
}

// count connects a node's Raft port to the network w and counts the node's outgoing connections and their bytes.
func (r *raftTraffic) count(w *fakeNetwork, cfg *Config) {
	cfg.listenRaft = func(addr string, c transport.RaftConfig) (*transport.Raft, error) {
		p := w.listen(addr)
		c.Dialer.Connect = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := p.connect(ctx, address)
			if err != nil {
				return nil, err
			}
			r.conns.Add(1)
			return countedConn{conn, &r.bytes}, nil
		}
		return transport.NewRaft(p, c), nil
	}
}

func TestIdleNodesReuseConnectionsAndStayWithinATrafficBudget(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		w, _ := fakeNetworks.Load(t)
		roots, sign := raftCA(t)
		var traffic raftTraffic
		var nodes []*Node
		var join []string
		for i := range 3 {
			name := fmt.Sprint("n", i)
			cfg := testConfig(t, name, filepath.Join(t.TempDir(), name), 3, join...)
			cfg.RaftTLS = raftTLS(roots, sign("node.test"))
			traffic.count(w.(*fakeNetwork), &cfg)
			nodes = append(nodes, start(t, cfg))
			join = []string{gossipAddr(nodes[0])}
		}
		leader := leaderOf(t, nodes...)
		time.Sleep(15 * time.Second)
		conns, bytes := traffic.conns.Load(), traffic.bytes.Load()
		const seconds = 20
		time.Sleep(seconds * time.Second)

		// The leader may open a second connection to a follower the first time that two status queries to that follower overlap.
		if n := traffic.conns.Load() - conns; n > 2 {
			t.Errorf("idle nodes opened %d connections in %d s, want at most 2", n, seconds)
		}
		// The budget is in bytes per second. Each second has 67 Raft heartbeats (two TLS records of under 200 bytes each), 12
		// status queries (under 250 bytes each), and one log entry that advances cluster time (four exchanges of under 500 bytes
		// each).
		const budget = 67*2*200 + 12*250 + 4*500
		if rate := (traffic.bytes.Load() - bytes) / seconds; rate > budget {
			t.Errorf("idle nodes exchanged %d bytes per second, want at most %d", rate, budget)
		}

		// Followers learn that an entry is committed without waiting for the leader's next periodic entry.
		propose(t, leader)
		want := leader.FSM().Status().AppliedIndex
		time.Sleep(3 * DefaultCommitTimeout)
		for _, n := range nodes {
			if got := n.FSM().Status().AppliedIndex; got < want {
				t.Errorf("%s has applied entry %d, want %d", n.Name(), got, want)
			}
		}
	})
}
