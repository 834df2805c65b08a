package cluster

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
)

// recoverNode runs a recovery on the data directory of a stopped node, and returns the recovery plan.
func recoverNode(t *testing.T, o RecoverOptions) RecoveryPlan {
	t.Helper()
	r, err := OpenRecovery(o)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := r.Commit(); err != nil {
		t.Fatal(err)
	}
	return r.Plan
}

// After a cluster was recovered from one node, its two other nodes come back and at first reach only each other. They are a
// quorum of the old configuration, so they elect a leader. No matter how they later come into contact with the recovered cluster,
// they must exit and refuse to restart.
func TestNodesLeftOutOfARecoveryExitWhenTheyReachTheRecoveredCluster(t *testing.T) {
	t.Parallel()
	for name, meet := range map[string]struct {
		moved  bool // the recovered node has a new Raft address
		silent bool // the recovered node does not know the old nodes' addresses
		gossip bool // the recovered node has an old node among its join addresses
	}{
		"the old nodes query the recovered node":             {silent: true},
		"the recovered node queries them from a new address": {moved: true},
		"the nodes meet only through gossip":                 {moved: true, silent: true, gossip: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := crashedCluster(t)
			o := recoverOptionsOf(nodes[0])
			if meet.moved {
				o.RaftAddress = "127.0.0.1:0"
			}
			plan := recoverNode(t, o)
			cfg := restartConfig(nodes[0])
			cfg.RaftAddr = o.RaftAddress
			recovered := start(t, cfg) // the recovered node serves once before the old nodes come back
			leaderOf(t, recovered)
			crash(t, recovered)
			fatal := make(chan string, 2)
			var old []*Node
			for i, n := range nodes[1:] {
				cfg := restartConfig(n, gossipAddr(nodes[2-i]))
				cfg.Fatal = func(reason string) { fatal <- reason }
				old = append(old, start(t, cfg))
			}
			leaderOf(t, old...)

			if meet.silent {
				must(t, os.Remove(filepath.Join(cfg.DataDir, "former-members")))
			}
			if meet.gossip {
				cfg.Join = []string{gossipAddr(old[0])}
			}
			recovered = start(t, cfg)
			for range old {
				if reason := <-fatal; !strings.Contains(reason, "recovered without this node") || !strings.Contains(reason, "restart with an empty one") {
					t.Errorf("an old node exited with the reason %q", reason)
				}
			}
			leaderOf(t, recovered)
			if recovered.ID() != plan.NewID || recovered.ID() == nodes[0].ID() || voters(recovered) != 1 || len(recovered.Peers()) != 1 {
				t.Errorf("%s leads %+v", recovered.ID(), recovered.Peers())
			}
			for _, n := range old {
				crash(t, n)
				var spent *storage.SpentError
				if _, err := Start(restartConfig(n)); !errors.As(err, &spent) {
					t.Errorf("restarting an old node returned %v, want a SpentError", err)
				}
			}
		})
	}
}

// The cluster was recovered from one node, which is not among the join addresses of the other, old nodes. The old nodes find the
// recovered node through the member addresses that they have stored.
func TestRestartedNodesCheckForAMissedRecoveryBeforeTheyVote(t *testing.T) {
	t.Parallel()
	nodes := crashedCluster(t)
	recoverNode(t, recoverOptionsOf(nodes[0]))
	recovered := start(t, restartConfig(nodes[0]))
	leaderOf(t, recovered)
	_, err := OpenRecovery(recoverOptionsOf(nodes[1]))
	wantOneLineError(t, err, "recovered without this node")
	for i, n := range nodes[1:] {
		_, err := Start(restartConfig(n, gossipAddr(nodes[2-i])))
		wantOneLineError(t, err, "recovered without this node")
		if err := os.RemoveAll(n.cfg.DataDir); err != nil {
			t.Fatal(err)
		}
	}
	// A node with an empty data directory reuses the address of an old node that refused to start. For a while, gossip still
	// lists the old node at that address.
	empty := start(t, restartConfig(nodes[1], gossipAddr(recovered)))
	eventually(t, "the wiped node joins and becomes a voter", func() bool { return listsAsVoter(recovered, empty.ID()) })
	if a, b := recovered.FSM().Status().Lineage, empty.FSM().Status().Lineage; a == "" || a != b {
		t.Errorf("lineages %q and %q", a, b)
	}
}

// While one member is down, its cluster restores another cluster's backup by mistake, and then its own. Each restore changes the
// cluster ID and counts as a disaster recovery. The member has missed two recoveries, but it still belongs to the cluster, so it
// must catch up instead of exiting.
func TestMemberCatchesUpIfTheClusterIDChangedTwiceWhileItWasDown(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		cfg := testConfig(t, "other", filepath.Join(t.TempDir(), "other"), 1)
		other := start(t, cfg)
		leaderOf(t, other)
		nodes := startThree(t)
		leader := leaderOf(t, nodes...)
		away := others(nodes, leader)[0]
		crash(t, away)
		for _, file := range [][]byte{backupFile(t, other), backupFile(t, leader)} {
			if _, err := leader.Restore(t.Context(), bytes.NewReader(file), RestoreOptions{TakeClusterID: true}); err != nil {
				t.Fatal(err)
			}
		}
		a := propose(t, leader)
		back := start(t, restartConfig(away, gossipAddr(leader)))
		eventually(t, "the restarted member catches up", func() bool { return back.FSM().Status().AppliedIndex >= a.Index })
		if got := back.FSM().Status(); got.Recoveries != 2 {
			t.Errorf("the member's status is %+v, want 2 recoveries", got)
		}
	})
}

func TestInvalidatedDataDirectoryCannotBeStartedOrRecovered(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "n1")
	ended := make(chan string, 1)
	cfg := testConfig(t, "n1", dir, 1)
	cfg.Fatal = func(reason string) { ended <- reason }
	n := start(t, cfg)
	leaderOf(t, n)
	if n.Spent() != nil {
		t.Errorf("a serving node reports that it is invalidated: %v", n.Spent())
	}
	n.invalidateAndExit("the first\nreason")
	wantOneLineError(t, errors.New(<-ended), "the first reason; data directory "+dir+" can no longer be used: move it away")
	if s := n.Spent(); s == nil || s.Why != "the first reason" {
		t.Errorf("the invalidated node reports %v, want the first reason", s)
	}
	crash(t, n)
	must(t, storage.MarkSpent(dir, "another reason"))

	var spent *storage.SpentError
	if _, err := Start(cfg); !errors.As(err, &spent) || spent.Why != "the first reason" || spent.Dir != dir {
		t.Errorf("Start returned %v, want a SpentError with the first reason", err)
	}
	wantOneLineError(t, storage.CheckSpent(dir), "the first reason; data directory "+dir+" can no longer be used: move it away")
	if _, err := OpenRecovery(recoverOptionsOf(n)); !errors.As(err, &spent) {
		t.Errorf("OpenRecovery returned %v, want a SpentError", err)
	}
	must(t, os.RemoveAll(dir))
	leaderOf(t, start(t, cfg))
}
