package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
)

// Under another name, a node would join as a new non-voter. Renaming two of three nodes would cost the cluster its quorum.
func TestRenamedMemberRefusesToStartAndReportsItsOldName(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		for _, compacted := range []bool{false, true} {
			cfg := testConfig(t, "before", filepath.Join(t.TempDir(), "data"), 1)
			n := start(t, cfg)
			leaderOf(t, n)
			if compacted {
				if err := n.raft.Snapshot().Error(); err != nil {
					t.Fatal(err)
				}
			}
			stop(t, n)
			if compacted { // delete the log entry that lists the members, so that only the snapshot lists them
				s, err := storage.Open(cfg.DataDir, cfg.Name, testLogger("n"))
				if err != nil {
					t.Fatal(err)
				}
				if err := s.Log.DeleteRange(1, 1); err != nil { // entry 1 is the Raft configuration
					t.Fatal(err)
				}
				s.Close()
			}
			cfg.Name = "after"
			_, err := Start(cfg)
			wantOneLineError(t, err, "set name back to before")
			cfg.Name = "before"
			leaderOf(t, start(t, cfg))
		}
	})
}

func TestPortInUseIsReportedInAOneLineError(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for what, set := range map[string]func(c *Config){
		"raft address":   func(c *Config) { c.RaftAddr = l.Addr().String() },
		"gossip address": func(c *Config) { c.GossipAddr = l.Addr().String() },
	} {
		cfg := testConfig(t, "n", filepath.Join(t.TempDir(), "n"), 1)
		set(&cfg)
		_, err := Start(cfg)
		wantOneLineError(t, err, what+" "+l.Addr().String()+" is in use by another process")
		// The failed start leaves nothing open, so a node can start from the same directory on other ports.
		stop(t, start(t, testConfig(t, "n", cfg.DataDir, 1)))
	}
}

func TestGapBetweenSnapshotAndLogIsRefused(t *testing.T) {
	logs, snaps := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
	for i := uint64(5); i < 8; i++ {
		if err := logs.StoreLog(&raft.Log{Index: i}); err != nil {
			t.Fatal(err)
		}
	}
	wantOneLineError(t, checkLog(logs, snaps), "entries are missing")
	_, trans := raft.NewInmemTransport("")
	sink, err := snaps.Create(raft.SnapshotVersionMax, 4, 1, raft.Configuration{}, 1, trans)
	if err != nil {
		t.Fatal(err)
	}
	sink.Close()
	if err := checkLog(logs, snaps); err != nil {
		t.Errorf("snapshot up to 4, log from 5: %v", err)
	}
}

func TestNodeOnDamagedDiskDoesNotStart(t *testing.T) {
	cfg := testConfig(t, "n", filepath.Join(t.TempDir(), "n"), 1)
	n := start(t, cfg)
	leaderOf(t, n)
	propose(t, n)
	id := n.ID()
	stop(t, n)
	db, err := bbolt.Open(filepath.Join(cfg.DataDir, "raft.db"), 0o600, nil)
	must(t, err)
	err = db.Update(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte("logs"))
		k, v := b.Cursor().Last()
		v = bytes.Clone(v)
		v[len(v)/2] ^= 4
		return b.Put(k, v)
	})
	must(t, errors.Join(err, db.Close()))
	_, err = Start(cfg)
	wantOneLineError(t, err, "rebuild this node, move "+cfg.DataDir+" away")
	if err != nil && !strings.Contains(err.Error(), "remove "+id) {
		t.Errorf("%v does not name %s", err, id)
	}
}

// breakLog makes the next write of a node fail.
func breakLog(t *testing.T, n *Node) {
	t.Helper()
	must(t, n.raftLog.LogStore.(*storage.Log).Close())
}

// Raft alone would retry a failed write forever, or step down and be elected again. After Raft has stopped, it never responds
// to tasks that are waiting for it, and the node must be able to shut down anyway.
func TestLogWriteFailureStopsTheNodeButNotTheCluster(t *testing.T) {
	for _, leads := range []bool{true, false} {
		t.Run(fmt.Sprintf("leader=%v", leads), func(t *testing.T) {
			onFakeNetwork(t, func(t *testing.T) {
				gaveUp := make(chan string, 9)
				nodes := startThreeWith(t, func(c *Config) { c.Fatal = func(reason string) { gaveUp <- reason } })
				leader := leaderOf(t, nodes...)
				victim := leader
				if !leads {
					victim = others(nodes, leader)[0]
				}
				breakLog(t, victim)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, _ = leader.Propose(ctx, tick)
				select {
				case reason := <-gaveUp:
					wantOneLineError(t, errors.New(reason), "cannot be written") // the reason must be the failed write, not the watchdog
				case <-time.After(waitTimeout):
					t.Fatal("no node reported a fatal error")
				}
				next := leaderOf(t, others(nodes, victim)...)
				propose(t, next)
				// A background task may have called Raft just as Raft stopped. The node must shut down anyway.
				victim.tasks.Go(func() { victim.raft.BootstrapCluster(raft.Configuration{}) })
				stopped := make(chan struct{})
				go func() {
					defer close(stopped)
					crash(t, victim)
				}()
				select {
				case <-stopped:
				case <-time.After(waitTimeout):
					t.Fatal("the node did not shut down")
				}
				cfg := victim.cfg
				cfg.RaftAddr, cfg.GossipAddr, cfg.Join = victim.raftAddress, gossipAddr(victim), []string{gossipAddr(next)}
				again := start(t, cfg)
				a := commitTick(t, others(nodes, victim)...)
				eventually(t, "the node catches up after a restart", func() bool { return again.FSM().Status().AppliedIndex >= a.Index })
				if len(gaveUp) > 0 {
					t.Errorf("another fatal error was reported: %s", <-gaveUp)
				}
			})
		})
	}
}
