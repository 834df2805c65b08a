package cluster

import (
	"fmt"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// skipWithRaceDetector skips a test that changes a follower's address, which causes a harmless data race inside the Raft
// library (see contributing/dependencies.md). The end-to-end tests can ignore that report, but a test in the same process cannot.
func skipWithRaceDetector(t *testing.T) {
	t.Helper()
	if build, ok := debug.ReadBuildInfo(); ok && slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("the race detector reports a known data race in the Raft library")
	}
}

func TestClusterRecoversAfterAllNodesChangeAddresses(t *testing.T) {
	skipWithRaceDetector(t)
	for name, address := range map[string]func(old []*Node, i int) string{
		"new":     func(_ []*Node, i int) string { return fmt.Sprintf("127.0.1.%d:7801", i+1) },
		"swapped": func(old []*Node, i int) string { return old[(i+1)%3].raftAddress },
	} {
		t.Run(name, func(t *testing.T) {
			onFakeNetwork(t, func(t *testing.T) {
				old := startThree(t)
				before := commitTick(t, old...)
				for _, n := range old {
					crash(t, n)
				}
				var nodes []*Node
				for i, n := range old {
					cfg := n.cfg
					cfg.RaftAddr, cfg.GossipAddr, cfg.Join = address(old, i), fmt.Sprintf("127.0.1.%d:7802", i+1), []string{"127.0.1.1:7802"}
					nodes = append(nodes, start(t, cfg))
				}
				for _, n := range nodes {
					eventually(t, "the Raft configuration has the node's new address", func() bool { return nodes[0].servers()[n.ID()] == serverOf(n.self()) })
				}
				if after := commitTick(t, nodes...); after.Index <= before.Index {
					t.Errorf("the log went from %d to %d", before.Index, after.Index)
				}
			})
		})
	}
}

// The first node has the voters setting that "seatkeeper init" writes, so it promotes new nodes only in pairs.
func TestAddressChangeOfTheOnlyVoterDoesNotCountAsAPromotion(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		cfg := testConfig(t, "n1", t.TempDir(), 1)
		cfg.Voters = 3
		first := start(t, cfg)
		commitTick(t, first)
		crash(t, first)
		cfg.RaftAddr = "127.0.1.1:7801"
		first = start(t, cfg)
		leaderOf(t, first)
		time.Sleep(10 * memberInterval)
		if got, want := first.servers()[first.ID()], serverOf(first.self()); got != want {
			t.Errorf("the Raft configuration has %v, want %v", got, want)
		}

		start(t, testConfig(t, "n2", t.TempDir(), 0, gossipAddr(first)))
		eventually(t, "the second node is a member", func() bool { return len(first.Peers()) == 2 })
		time.Sleep(10 * memberInterval)
		if got := voters(first); got != 1 {
			t.Errorf("a cluster of two nodes has %d voters, want 1", got)
		}

		start(t, testConfig(t, "n3", t.TempDir(), 0, gossipAddr(first)))
		eventually(t, "all three nodes are voters", func() bool { return voters(first) == 3 })
	})
}

func TestFalseRaftAddressInGossipIsIgnored(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		outsider := start(t, testConfig(t, "outsider", t.TempDir(), 1))
		time.Sleep(3 * memberInterval) // wait until all nodes have published their metadata
		leader := leaderOf(t, nodes...)
		subject, before := others(nodes, leader)[0], leader.located()
		for _, address := range []string{"127.0.9.9:7801", outsider.raftAddress} {
			claim := subject.self()
			claim.RaftAddress = address
			must(t, subject.gossip.Publish(claim))
			time.Sleep(5 * memberInterval)
			if !slices.ContainsFunc(leader.gossiped(), func(m Member) bool { return m.RaftAddress == address }) {
				t.Fatal("the false address has not reached the leader")
			}
			for _, now := range [][]raft.Server{leader.located(), leader.configuration().Servers} {
				if !slices.Equal(now, before) {
					t.Errorf("members are at %v, want %v", now, before)
				}
			}
		}
	})
}

// A restarted member may have no usable join address. The first node of a cluster that grew from one node has none, and the
// join addresses of the other nodes may belong to nodes that no longer exist.
func TestGossipFindsARestartedMemberWithoutJoinAddresses(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		time.Sleep(2 * memberInterval)
		away := nodes[2]
		crash(t, away)
		time.Sleep(2 * time.Minute) // long enough for memberlist to forget the node
		cfg := away.cfg
		cfg.RaftAddr, cfg.GossipAddr, cfg.Join = away.raftAddress, gossipAddr(away), nil
		start(t, cfg)
		time.Sleep(3 * time.Second)
		if !nodes[0].aliveInGossip(away.ID()) {
			t.Errorf("the restarted node still counts as failed: %+v", nodes[0].Peers())
		}
	})
}

// These nodes have bootstrap_expect, as in a cluster that was installed by hand.
func TestMembersFindEachOtherAfterARestartEvenIfAllJoinAddressesAreStale(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		time.Sleep(2 * memberInterval)
		for _, n := range nodes {
			crash(t, n)
		}
		for i, n := range nodes {
			cfg := n.cfg
			cfg.RaftAddr, cfg.GossipAddr, cfg.Join = n.raftAddress, gossipAddr(n), []string{"127.0.1.9:7802"}
			nodes[i] = start(t, cfg)
		}
		eventually(t, "gossip shows all members", func() bool { return len(nodes[0].gossip.Members()) == 3 })
	})
}
