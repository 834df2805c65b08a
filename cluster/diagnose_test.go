package cluster

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/lease"
)

// lockedBuffer collects log output and is safe for concurrent use.
type lockedBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// findProbe returns the probe result for one port of one node, or nil if there is none.
func findProbe(list []transport.Reached, id, port string) *transport.Reached {
	i := slices.IndexFunc(list, func(r transport.Reached) bool { return r.ID == id && r.Port == port })
	if i < 0 {
		return nil
	}
	return &list[i]
}

func TestReachabilityCheckProbesEveryPortOfEveryPeer(t *testing.T) {
	var logs lockedBuffer
	nodes := startThreeWith(t, func(c *Config) {
		c.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Error, Output: &logs})
	})
	a := nodes[0]
	eventually(t, "every port of both peers responds", func() bool {
		list := a.Reach(t.Context())
		for _, n := range nodes[1:] {
			for _, port := range []string{transport.PortRaft, transport.PortGossipTCP, transport.PortGossipUDP} {
				if r := findProbe(list, n.ID(), port); r == nil || r.Err != nil {
					return false
				}
			}
		}
		return len(list) == 6
	})
	// Wait until each peer has handled the earlier port probes, by completing a gossip join with that peer.
	for _, n := range nodes[1:] {
		if err := a.gossip.Join(gossipAddr(n)); err != nil {
			t.Error(err)
		}
	}
	if text := logs.String(); strings.Contains(text, "memberlist") {
		t.Errorf("the probes made the peers log errors: %s", text)
	}
	// After one peer crashes, the probe of its Raft port fails, and the probe of the other peer still succeeds.
	gone := nodes[1]
	crash(t, gone)
	list := a.Reach(t.Context())
	if r := findProbe(list, gone.ID(), transport.PortRaft); r == nil || r.Err == nil || !strings.Contains(r.Err.Error(), "refused") {
		t.Errorf("the Raft port of the crashed node: %+v", r)
	}
	if r := findProbe(list, nodes[2].ID(), transport.PortRaft); r == nil || r.Err != nil {
		t.Errorf("the Raft port of the running node: %+v", r)
	}
}

func TestReachabilityCheckProbesJoinAddressesOnlyUntilTheNodeHasFoundItsCluster(t *testing.T) {
	const stale = "127.0.0.1:1"
	probesStale := func(n *Node) bool {
		return slices.ContainsFunc(n.Reach(t.Context()), func(r transport.Reached) bool { return r.Address == stale })
	}
	if alone := start(t, testConfig(t, "alone", t.TempDir(), 0, stale)); !probesStale(alone) {
		t.Error("a node without a cluster does not probe its join address")
	}
	nodes := startThreeWith(t, func(c *Config) { c.Join = append(c.Join, stale) })
	if probesStale(nodes[1]) {
		t.Error("a member probes a join address that belongs to no member")
	}
}

func TestDiskCheckMeasuresSyncLatencyAndTimesOutIfTheDiskHangs(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a")
	cfg := testConfig(t, "a", dir, 1)
	hang := make(chan struct{})
	hung := false
	cfg.SyncProbe = func(dir string) ([]time.Duration, error) {
		if hung {
			<-hang
		}
		return storage.SyncProbe(dir)
	}
	a := start(t, cfg)
	d := a.TryDisk(t.Context())
	if d.Err != nil || len(d.Syncs) == 0 || d.Total == 0 || !slices.IsSorted(d.Syncs) {
		t.Errorf("a good disk: %+v", d)
	}
	if _, err := os.Stat(filepath.Join(dir, "disk.probe")); err == nil {
		t.Error("the probe leaves its file behind")
	}
	hung = true
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if d := a.TryDisk(ctx); d.Err == nil || !strings.Contains(d.Err.Error(), "hung") {
		t.Errorf("a disk that hangs: %+v", d)
	}
	close(hang)
	eventually(t, "the disk probe succeeds again", func() bool { return a.TryDisk(t.Context()).Err == nil })
}

func TestConcurrentDiskChecksShareOneMeasurement(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, tries := &Node{cfg: Config{DataDir: t.TempDir()}.withDefaults()}, 0
		n.cfg.SyncProbe = func(string) ([]time.Duration, error) {
			tries++
			time.Sleep(time.Second)
			return []time.Duration{time.Millisecond}, nil
		}
		var looks sync.WaitGroup
		for range 4 {
			looks.Go(func() {
				if d := n.TryDisk(t.Context()); d.Err != nil || len(d.Syncs) != 1 {
					t.Errorf("a good disk: %+v", d)
				}
			})
		}
		if looks.Wait(); tries != 1 {
			t.Errorf("the disk was probed %d times", tries)
		}
	})
}

func TestEveryNodeReportsTheFaultsOfAllNodes(t *testing.T) {
	nodes := startThreeWith(t, func(*Config) {})
	allShow := func(want ...string) {
		t.Helper()
		eventually(t, "the alarms "+strings.Join(want, ", "), func() bool {
			return !slices.ContainsFunc(nodes, func(n *Node) bool {
				return !slices.EqualFunc(n.Alarms(), want, strings.HasPrefix)
			})
		})
	}
	nodes[0].SetTrustedKeys([]string{"a", "b"})
	nodes[1].SetTrustedKeys([]string{"b", "a", "a"})
	nodes[2].SetTrustedKeys(nil)
	nodes[1].SetFault(FaultBackup, os.ErrPermission)
	allShow("node "+nodes[1].ID()+": it cannot write backups", "trusted_keys differ on "+nodes[2].ID()+",")
	nodes[2].SetTrustedKeys([]string{"a", "b"})
	nodes[1].SetFault(FaultBackup, nil)
	allShow()

	nodes[2].SetTrustedKeys([]string{"a"})
	allShow("trusted_keys differ on " + nodes[2].ID() + ",")
	eventually(t, "the cluster to store the missing key", func() bool {
		return slices.ContainsFunc(nodes, func(n *Node) bool {
			_, err := n.Propose(t.Context(), lease.TrustKey{Key: "b"})
			return err == nil
		})
	})
	allShow()
}
