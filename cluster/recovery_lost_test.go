package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
)

// wantInvalidatedAtStart checks that a recovered node refuses its first start for the given reason, and that the refusal is
// permanent.
func wantInvalidatedAtStart(t *testing.T, recovered Config, why string) {
	t.Helper()
	for range 2 {
		var spent *storage.SpentError
		n, err := Start(recovered)
		if err == nil {
			crash(t, n)
			t.Fatal("the recovered node started")
		}
		wantOneLineError(t, err, why)
		if !errors.As(err, &spent) {
			t.Errorf("got %v, want a SpentError so that a supervisor does not restart the node", err)
		}
	}
}

// An operator tries a recovery on a copy of a running node's data directory. The recovery is refused whether or not the cluster
// has a quorum, and the cluster is unaffected.
func TestRecoveryRefusesDataCopiedFromARunningNode(t *testing.T) {
	t.Parallel()
	nodes := crashedCluster(t)
	o := recoverOptionsOf(nodes[0])
	o.DataDir, o.RaftAddress = filepath.Join(t.TempDir(), "copy"), "127.0.0.1:1"
	must(t, os.CopyFS(o.DataDir, os.DirFS(nodes[0].cfg.DataDir)))
	first := start(t, restartConfig(nodes[0]))
	_, err := OpenRecovery(o)
	wantOneLineError(t, err, "copy of a running node's data: "+first.ID()+" is running at "+first.raftAddress)
	second := start(t, restartConfig(nodes[1], gossipAddr(first)))
	leaderOf(t, first, second)
	_, err = OpenRecovery(o)
	wantOneLineError(t, err, "copy of a running node's data")
	commitTick(t, first, second)
}

// A cluster was recovered from one node while its other two nodes were down. Those two have since formed a healthy cluster again.
// If the recovered node started to serve, it would shut that healthy cluster down.
func TestRecoveredNodeRefusesToStartIfTheOriginalClusterHasAQuorumAgain(t *testing.T) {
	t.Parallel()
	nodes := crashedCluster(t)
	recoverNode(t, recoverOptionsOf(nodes[0]))
	a := start(t, restartConfig(nodes[1]))
	b := start(t, restartConfig(nodes[2], gossipAddr(a)))
	leaderOf(t, a, b)
	_, err := OpenRecovery(recoverOptionsOf(nodes[0]))
	wantOneLineError(t, err, "still has a quorum (2 of 3 voters are reachable)")
	wantInvalidatedAtStart(t, restartConfig(nodes[0], gossipAddr(a)), "has a quorum again (2 of 3 voters are reachable)")
	commitTick(t, a, b)

	crash(t, a)
	crash(t, b)
	o := recoverOptionsOf(nodes[0])
	kept, err := filepath.Glob(filepath.Join(o.DataDir, "before-recovery-*"))
	if err != nil || len(kept) != 1 {
		t.Fatal(kept, err)
	}
	o.DataDir = kept[0]
	recoverNode(t, o) // the copy of the data that the first recovery saved can be recovered again
}

// An operator runs a disaster recovery on two stopped nodes of the same cluster. Neither recovery can detect the other, so the
// node that starts second must refuse to serve.
func TestOnlyTheFirstOfTwoRecoveredNodesServes(t *testing.T) {
	t.Parallel()
	nodes := crashedCluster(t)
	recoverNode(t, recoverOptionsOf(nodes[0]))
	recoverNode(t, recoverOptionsOf(nodes[1]))
	first := start(t, restartConfig(nodes[0]))
	leaderOf(t, first)
	_, err := OpenRecovery(recoverOptionsOf(nodes[1]))
	wantOneLineError(t, err, "recovered without this node")
	wantInvalidatedAtStart(t, restartConfig(nodes[1]), "recovered without this node")
	propose(t, first)
}

// Nodes with empty data directories run at the addresses of the lost members and wait for a cluster to join. They must not be
// taken for a surviving quorum, which would block the recovery.
func TestWipedNodesDoNotBlockRecovery(t *testing.T) {
	t.Parallel()
	nodes := crashedCluster(t)
	var empty []*Node
	for _, n := range nodes[1:] {
		must(t, os.RemoveAll(n.cfg.DataDir))
		empty = append(empty, start(t, restartConfig(n)))
	}
	recoverNode(t, recoverOptionsOf(nodes[0]))
	recovered := start(t, restartConfig(nodes[0], gossipAddr(empty[0]), gossipAddr(empty[1])))
	leaderOf(t, recovered)
	for _, n := range empty {
		eventually(t, "the wiped node joins and becomes a voter", func() bool { return listsAsVoter(recovered, n.ID()) })
	}
	if _, err := os.Stat(filepath.Join(nodes[0].cfg.DataDir, "lost-voters")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the serving node kept lost-voters, so it would yield to old nodes at its next start: %v", err)
	}
}
