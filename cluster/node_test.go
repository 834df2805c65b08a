package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/lease"
)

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

func testLogger(name string) hclog.Logger {
	if os.Getenv("CLUSTER_TEST_LOG") == "" {
		return hclog.NewNullLogger()
	}
	return hclog.New(&hclog.LoggerOptions{Name: name, Level: hclog.LevelFromString(os.Getenv("CLUSTER_TEST_LOG"))})
}

func testConfig(t testing.TB, name, dir string, expect int, join ...string) Config {
	cfg := Config{
		Name: name, ClusterName: "test", DataDir: dir,
		RaftAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", APIAddress: name + ":7800",
		BootstrapExpect: expect, Join: join, Version: "test", Logger: testLogger(name),
		Fatal: func(reason string) { t.Errorf("%s exited with a fatal error: %s", name, reason) },
	}
	if w, ok := fakeNetworks.Load(t); ok {
		w.(*fakeNetwork).attach(&cfg)
	} else {
		cfg.HeartbeatTimeout = 200 * time.Millisecond // on real time, every first election waits for this timeout
	}
	return cfg
}

func start(t testing.TB, cfg Config) *Node {
	t.Helper()
	n, err := Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(t, n) })
	return n
}

func stop(t testing.TB, n *Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if err := n.Shutdown(ctx); err != nil {
		t.Errorf("%s: %v", n.Name(), err)
	}
}

// crash stops a node abruptly, without notifying the other nodes.
func crash(t testing.TB, n *Node) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.Shutdown(ctx); err != nil {
		t.Errorf("%s: %v", n.Name(), err)
	}
}

func gossipAddr(n *Node) string { return n.gossip.Address() }

var tick = lease.Tick{}

// startThree starts three nodes that bootstrap a cluster through gossip, and waits for a leader.
func startThree(t testing.TB) []*Node { return startThreeWith(t, func(*Config) {}) }

func startThreeWith(t testing.TB, set func(c *Config)) []*Node {
	t.Helper()
	var nodes []*Node
	var join []string
	for i := range 3 {
		name := fmt.Sprintf("n%d", i+1)
		cfg := testConfig(t, name, filepath.Join(t.TempDir(), name), 3, join...)
		set(&cfg)
		n := start(t, cfg)
		nodes = append(nodes, n)
		join = []string{gossipAddr(nodes[0])}
	}
	leaderOf(t, nodes...)
	return nodes
}

func leaderOf(t testing.TB, nodes ...*Node) (leader *Node) {
	t.Helper()
	eventually(t, "a leader is serving and all nodes know it", func() bool {
		leader = nil
		for _, n := range nodes {
			if n.Leading() {
				leader = n
			}
		}
		if leader == nil {
			return false
		}
		for _, n := range nodes {
			if e, ok := n.Leader(); !ok || e.Node != leader.ID() {
				return false
			}
		}
		return true
	})
	return leader
}

func others(nodes []*Node, exclude *Node) (rest []*Node) {
	for _, n := range nodes {
		if n != exclude {
			rest = append(rest, n)
		}
	}
	return rest
}

func propose(t testing.TB, n *Node) Applied {
	t.Helper()
	a, err := n.Propose(t.Context(), lease.Tick{})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// commitTick commits one entry through whichever of the nodes is the leader. On a busy machine, a leader can lose its
// leadership at any moment, so the entry is proposed again after an election.
func commitTick(t testing.TB, nodes ...*Node) (applied Applied) {
	t.Helper()
	eventually(t, "the nodes commit an entry", func() bool {
		var err error
		applied, err = leaderOf(t, nodes...).Propose(t.Context(), tick)
		var notLeader *NotLeaderError
		if err != nil && !errors.Is(err, ErrUnknown) && !errors.Is(err, ErrNotApplied) && !errors.As(err, &notLeader) {
			t.Fatal(err)
		}
		return err == nil
	})
	return applied
}

func voters(n *Node) (voters int) {
	for _, p := range n.Peers() {
		if p.Voter {
			voters++
		}
	}
	return voters
}

func TestThreeNodesFormAClusterByGossip(t *testing.T) {
	nodes := startThree(t)
	leader := leaderOf(t, nodes...)
	if v := voters(leader); v != 3 {
		t.Fatalf("%d voters, want 3", v)
	}
	a := commitTick(t, nodes...)
	eventually(t, "all nodes have the same state", func() bool {
		first := nodes[0].FSM().Status()
		for _, n := range nodes {
			s := n.FSM().Status()
			if s.AppliedIndex < a.Index || s.AppliedIndex != first.AppliedIndex || s.StateHash != first.StateHash || s.ClusterID == "" {
				return false
			}
		}
		return true
	})
	if status, err := leader.Read(t.Context(), func(*lease.Ledger) {}); err != nil || status.AppliedIndex < a.Index {
		t.Fatalf("read: index %d after %d, error %v", status.AppliedIndex, a.Index, err)
	}
	if leader.EntryTime() <= 0 {
		t.Error("the leader reports no commit latency")
	}
	for _, f := range others(nodes, leader) {
		if d := f.EntryTime(); d != 0 {
			t.Errorf("follower %s reports a commit latency of %v", f.Name(), d)
		}
		_, err := f.Propose(t.Context(), lease.Tick{})
		var nl *NotLeaderError
		if !errors.As(err, &nl) || nl.Leader.APIAddress != leader.Name()+":7800" {
			t.Errorf("propose on follower %s: %v", f.Name(), err)
		}
		if _, err := f.Read(t.Context(), func(*lease.Ledger) {}); !errors.As(err, &nl) {
			t.Errorf("read on follower %s: %v", f.Name(), err)
		}
	}
}

func TestFourthNodeStaysNonVoterWhileThreeVotersExist(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		leader := leaderOf(t, nodes...)
		fourth := start(t, testConfig(t, "n4", filepath.Join(t.TempDir(), "n4"), 3, gossipAddr(leader)))
		eventually(t, "the fourth node is a member and applies entries", func() bool {
			return len(leader.Peers()) == 4 && fourth.FSM().Status().AppliedIndex > 0
		})
		from := leader.FSM().Status().Now // wait until the leader has checked the membership several times
		eventually(t, "three ticks pass", func() bool { return leader.FSM().Status().Now > from.Add(3*time.Second) })
		if v := voters(leader); v != 3 {
			t.Fatalf("%d voters, want 3", v)
		}
	})
}

func TestNonVoterIsPromotedIfAVoterIsMissing(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		leader := leaderOf(t, nodes...)
		lost := others(nodes, leader)[0]
		crash(t, lost)
		// The operator removes the dead voter, so a new node can become a voter instead.
		if err := leader.raft.RemoveServer(raft.ServerID(lost.ID()), 0, waitTimeout).Error(); err != nil {
			t.Fatal(err)
		}
		start(t, testConfig(t, "n4", filepath.Join(t.TempDir(), "n4"), 3, gossipAddr(leader)))
		eventually(t, "the new node is a voter", func() bool {
			for _, p := range leader.Peers() {
				if p.Name == "n4" && p.Voter {
					return true
				}
			}
			return false
		})
	})
}

// Raft's messages do not name their recipient. Without an extra check, a voter that restarts at its old address with an emptied
// data directory would acknowledge entries under its old server ID.
func TestWipedNodeNeverActsUnderItsOldServerID(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		leader := leaderOf(t, nodes...)
		lost := others(nodes, leader)[0]
		old := lost.ID()
		crash(t, lost)
		if err := os.RemoveAll(lost.cfg.DataDir); err != nil {
			t.Fatal(err)
		}
		cfg := lost.cfg // the wiped node keeps its name, addresses and bootstrap_expect setting
		cfg.RaftAddr, cfg.GossipAddr, cfg.Join = lost.raftAddress, gossipAddr(lost), []string{gossipAddr(leader)}
		again := start(t, cfg)
		if again.ID() == old {
			t.Fatalf("%s kept its ID although it lost its log and votes", old)
		}
		from := leader.FSM().Status().Now // wait until the leader has checked the membership several times
		eventually(t, "three ticks pass", func() bool { return leader.FSM().Status().Now > from.Add(3*time.Second) })
		if st := again.FSM().Status(); st.AppliedIndex > 0 || voters(leader) != 3 || len(leader.Peers()) != 3 {
			t.Fatalf("the wiped node acts as the old member: applied %d, members %+v", st.AppliedIndex, leader.Peers())
		}
		if last, err := again.raftLog.LastIndex(); last > 0 || err != nil {
			t.Errorf("the wiped node stored entries that were meant for its old ID, up to %d, error %v", last, err)
		}
		if a := strings.Join(leader.Alarms(), "\n"); !strings.Contains(a, "remove-peer "+old) {
			t.Errorf("alarms %q do not say what to do", a)
		}
		alive := others(others(nodes, lost), leader)[0]
		for id, want := range map[string]string{again.ID(): "no member has", leader.ID(): "transfer leadership first", alive.ID(): "it is still running; stop it first"} {
			wantOneLineError(t, leader.RemovePeer(t.Context(), id), want)
		}
		eventually(t, "gossip reports the old member as dead, and it can be removed", func() bool { return leader.RemovePeer(t.Context(), old) == nil })
		eventually(t, "the wiped node becomes a voter after its old ID is removed", func() bool {
			for _, p := range leader.Peers() {
				if p.ID == again.ID() {
					return p.Voter
				}
			}
			return false
		})
		a := propose(t, leader)
		eventually(t, "the wiped node applies the entry", func() bool { return again.FSM().Status().AppliedIndex >= a.Index })
		eventually(t, "no alarm is left", func() bool { return len(leader.Alarms()) == 0 })
	})
}

func TestLeaderCrashElectsANewLeaderAndClusterTimeContinues(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		leader := leaderOf(t, nodes...)
		before := propose(t, leader)
		e, _ := leader.Leader()
		began := time.Now()
		crash(t, leader)
		rest := others(nodes, leader)
		next := leaderOf(t, rest...)
		after := propose(t, next)
		e2, _ := next.Leader()
		if e2.Index <= e.Index || e2.Term <= e.Term {
			t.Errorf("epoch %+v does not follow %+v", e2, e)
		}
		if after.Now < before.Now || after.Index <= before.Index {
			t.Errorf("after %+v, before %+v", after, before)
		}
		eventually(t, "cluster time moves on its own", func() bool { return next.FSM().Status().Now > after.Now.Add(time.Second) })
		if passed := next.FSM().Status().Now.Sub(before.Now); passed > time.Since(began) {
			t.Errorf("cluster time went %v ahead while %v passed", passed, time.Since(began))
		}
	})
}

func TestTransferLeadershipToANamedVoter(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		leader := leaderOf(t, nodes...)
		target := others(nodes, leader)[1]
		if err := leader.TransferLeadership(t.Context(), "nobody"); err == nil {
			t.Error("a transfer to an unknown node succeeded")
		}
		if err := leader.TransferLeadership(t.Context(), target.Name()); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the target leads", target.Leading)
	})
}

func TestProposalForOneEpochFailsAfterLeadershipWasLostAndRegained(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		leader := leaderOf(t, nodes...)
		epoch, _ := leader.Leader()
		ctx := OnlyInEpoch(t.Context(), epoch)
		if _, err := leader.Propose(ctx, lease.Tick{}); err != nil {
			t.Fatal(err)
		}
		other := others(nodes, leader)[0]
		for _, step := range [][2]*Node{{leader, other}, {other, leader}} {
			if err := step[0].TransferLeadership(t.Context(), step[1].Name()); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the target leads", step[1].Leading)
		}
		if _, err := leader.Propose(ctx, lease.Tick{}); !errors.As(err, new(*NotLeaderError)) {
			t.Errorf("got %v, want a NotLeaderError", err)
		}
		propose(t, leader)
	})
}

func TestNodeKeepsItsIDAcrossRestartsUnlessItsDataIsWiped(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "data")
		cfg := testConfig(t, "solo", dir, 1)
		reg := prometheus.NewRegistry()
		cfg.Metrics = reg
		n := start(t, cfg)
		leaderOf(t, n)
		if families, err := reg.Gather(); err != nil || len(families) == 0 {
			t.Errorf("%d metrics, error %v", len(families), err)
		}
		a, id := propose(t, n), n.ID()
		stop(t, n)
		n = start(t, cfg)
		if n.ID() != id {
			t.Errorf("id %s after restart, was %s", n.ID(), id)
		}
		leaderOf(t, n)
		if b := propose(t, n); b.Index <= a.Index || b.Now < a.Now {
			t.Errorf("state was lost: %+v after %+v", b, a)
		}
		stop(t, n)
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		if n = start(t, cfg); n.ID() == id || !strings.HasPrefix(n.ID(), "solo-") {
			t.Errorf("id %s in an emptied directory, was %s", n.ID(), id)
		}
	})
}

func TestLeaderUpdatesTheAddressOfAMovedNode(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		leader := leaderOf(t, nodes...)
		moved := others(nodes, leader)[0]
		stop(t, moved)
		// Wait a second of virtual time before the node restarts at a new address. Raft logs the broken connection to the stopped
		// node without locking the node's address, so changing the address at that moment would be reported as a data race.
		time.Sleep(time.Second)
		cfg := moved.cfg
		cfg.Join = []string{gossipAddr(leader)}
		again := start(t, cfg)
		eventually(t, "the leader knows the new address", func() bool {
			for _, p := range leader.Peers() {
				if p.ID == again.ID() {
					return p.Address == again.raftAddress && p.Voter
				}
			}
			return false
		})
		a := propose(t, leader)
		eventually(t, "the moved node applies the entry", func() bool { return again.FSM().Status().AppliedIndex >= a.Index })
	})
}

func BenchmarkProposeOnThreeNodes(b *testing.B) {
	leader := leaderOf(b, startThree(b)...)
	b.SetParallelism(128)
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := leader.Propose(b.Context(), lease.Tick{}); err != nil {
				b.Log(err)
				return
			}
		}
	})
}

func BenchmarkReadOnThreeNodes(b *testing.B) {
	leader := leaderOf(b, startThree(b)...)
	b.SetParallelism(128)
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := leader.Read(b.Context(), func(*lease.Ledger) {}); err != nil {
				b.Log(err)
				return
			}
		}
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantOneLineError checks that err is a single line that contains want.
func wantOneLineError(t *testing.T, err error, want string) {
	t.Helper()
	switch {
	case err == nil:
		t.Errorf("no error, want %q", want)
	case !strings.Contains(err.Error(), want), strings.Contains(err.Error(), "\n"):
		t.Errorf("error %q, want one line with %q", err, want)
	}
}
