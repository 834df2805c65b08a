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

// recoverNode is the data directory of a stopped node made that of a recovered cluster.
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

// Two old nodes that come back first hear of each other only: together they are a majority of
// what they know. Each way in which the recovered cluster can meet them later ends them for good.
func TestOldNodesThatFormTheLostClusterEndWhenEitherSideReachesTheOther(t *testing.T) {
	t.Parallel()
	for name, meet := range map[string]struct {
		moved  bool // the recovered node is not where they look for it
		silent bool // it does not know where they are
		gossip bool // it finds them by its join addresses
	}{
		"they ask at its Raft address":            {silent: true},
		"it asks at theirs, from another machine": {moved: true},
		"gossip is all they have":                 {moved: true, silent: true, gossip: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := lostMajority(t)
			o := recoveryOf(nodes[0])
			if meet.moved {
				o.RaftAddress = "127.0.0.1:0"
			}
			plan := recoverNode(t, o)
			cfg := again(nodes[0])
			cfg.RaftAddr = o.RaftAddress
			recovered := start(t, cfg) // it has served when the others come back
			leaderOf(t, recovered)
			crash(t, recovered)
			fatal := make(chan string, 2)
			var old []*Node
			for i, n := range nodes[1:] {
				cfg := again(n, gossipAddr(nodes[2-i]))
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
					t.Errorf("it ends with %q", reason)
				}
			}
			leaderOf(t, recovered)
			if recovered.ID() != plan.NewID || recovered.ID() == nodes[0].ID() || voters(recovered) != 1 || len(recovered.Peers()) != 1 {
				t.Errorf("%s leads %+v", recovered.ID(), recovered.Peers())
			}
			for _, n := range old {
				crash(t, n)
				var spent *storage.SpentError
				if _, err := Start(again(n)); !errors.As(err, &spent) {
					t.Errorf("it starts again: %v", err)
				}
			}
		})
	}
}

// Nothing in their config leads to the recovered cluster, but what they know of their members does.
func TestOldNodesLookForARecoveredClusterBeforeTheyVote(t *testing.T) {
	t.Parallel()
	nodes := lostMajority(t)
	recoverNode(t, recoveryOf(nodes[0]))
	recovered := start(t, again(nodes[0]))
	leaderOf(t, recovered)
	_, err := OpenRecovery(recoveryOf(nodes[1]))
	checkLine(t, err, "recovered without this node")
	for i, n := range nodes[1:] {
		_, err := Start(again(n, gossipAddr(nodes[2-i])))
		checkLine(t, err, "recovered without this node")
		if err := os.RemoveAll(n.cfg.DataDir); err != nil {
			t.Fatal(err)
		}
	}
	// gossip still takes the one that did not start for a member at that address for a while
	empty := start(t, again(nodes[1], gossipAddr(recovered)))
	eventually(t, "emptied, it joins and votes", func() bool { return votes(recovered, empty.ID()) })
	if a, b := recovered.FSM().Status().Lineage, empty.FSM().Status().Lineage; a == "" || a != b {
		t.Errorf("lineages %q and %q", a, b)
	}
}

// A cluster restores the backup of another one by mistake, and then its own, which counts as two
// takeovers. A member that was away meanwhile is of that cluster before each of them, and left
// behind by none.
func TestAMemberThatMissedATakeoverAndTheWayBackFollows(t *testing.T) {
	onWires(t, func(t *testing.T) {
		cfg := testConfig(t, "other", filepath.Join(t.TempDir(), "other"), 1)
		cfg.Understands = 1 // its backup can be restored while a member is away
		other := start(t, cfg)
		leaderOf(t, other)
		nodes := startThreeWith(t, func(c *Config) { c.Understands = 1 })
		leader := leaderOf(t, nodes...)
		away := others(nodes, leader)[0]
		crash(t, away)
		for _, file := range [][]byte{backupFile(t, other), backupFile(t, leader)} {
			if _, err := leader.Restore(t.Context(), bytes.NewReader(file), RestoreOptions{TakeClusterID: true}); err != nil {
				t.Fatal(err)
			}
		}
		a := propose(t, leader)
		back := start(t, again(away, gossipAddr(leader)))
		eventually(t, "it follows", func() bool { return back.FSM().Status().AppliedIndex >= a.Index })
		if got := back.FSM().Status(); got.Recoveries != 2 {
			t.Errorf("it stands at %+v", got)
		}
	})
}

func TestASpentDirectoryIsNeverServedAgain(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "n1")
	ended := make(chan string, 1)
	cfg := testConfig(t, "n1", dir, 1)
	cfg.Fatal = func(reason string) { ended <- reason }
	n := start(t, cfg)
	leaderOf(t, n)
	if n.Spent() != nil {
		t.Errorf("it serves, and says %v", n.Spent())
	}
	n.invalidateAndExit("the first\nreason")
	checkLine(t, errors.New(<-ended), "the first reason; data directory "+dir+" can no longer be used: move it away")
	if s := n.Spent(); s == nil || s.Why != "the first reason" {
		t.Errorf("it ended for good and says %v", s)
	}
	crash(t, n)
	must(t, storage.MarkSpent(dir, "another reason"))

	var spent *storage.SpentError
	if _, err := Start(cfg); !errors.As(err, &spent) || spent.Why != "the first reason" || spent.Dir != dir {
		t.Errorf("it starts again: %v", err)
	}
	checkLine(t, storage.CheckSpent(dir), "the first reason; data directory "+dir+" can no longer be used: move it away")
	if _, err := OpenRecovery(recoveryOf(n)); !errors.As(err, &spent) {
		t.Errorf("its data are recovered: %v", err)
	}
	must(t, os.RemoveAll(dir))
	leaderOf(t, start(t, cfg))
}
