package cluster

import (
	"slices"
	"testing"
	"time"
)

// startWithTieBreakers starts three nodes, of which the given number are tie-breakers (voters that hand over leadership whenever
// they are elected).
func startWithTieBreakers(t *testing.T, marked int) (nodes []*Node, disks map[string]*fakeDisk) {
	withDisk := fakeDisks(&disks)
	nodes = startThreeWith(t, func(c *Config) {
		withDisk(c)
		c.TieBreaker = len(disks) <= marked
	})
	if !nodes[0].cfg.TieBreaker || nodes[2].cfg.TieBreaker != (marked == 3) {
		t.Fatal("the wrong nodes are marked")
	}
	return nodes, disks
}

// leadershipSettles waits for pending leadership transfers, checks that no more follow, and returns the leader.
func leadershipSettles(t *testing.T, nodes []*Node) *Node {
	t.Helper()
	time.Sleep(handoverPause + 3*time.Second)
	leader := leaderOf(t, nodes...)
	term := leader.raft.CurrentTerm()
	time.Sleep(spaceTransferInterval + 3*time.Second)
	if now := leaderOf(t, nodes...); now != leader || now.raft.CurrentTerm() != term {
		t.Fatalf("leadership moved from %s in term %d to %s in term %d", leader.Name(), term, now.Name(), now.raft.CurrentTerm())
	}
	return leader
}

func TestATieBreakerDoesNotKeepOrReceiveLeadership(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes, _ := startWithTieBreakers(t, 1)
		marked := nodes[0]
		if leader := leaderOf(t, nodes...); leader != marked {
			must(t, leader.TransferLeadership(t.Context(), marked.ID()))
			eventually(t, "the tie-breaker leads", marked.Leading)
		}
		eventually(t, "another node leads", func() bool { return leaderOf(t, nodes...) != marked })
		for range 6 {
			time.Sleep(time.Second)
			leader := leaderOf(t, nodes...)
			if !slices.ContainsFunc(leader.Peers(), func(p Peer) bool { return p.TieBreaker && p.ID == marked.ID() }) {
				t.Fatalf("%s does not see the mark: %+v", leader.Name(), leader.Peers())
			}
			must(t, leader.TransferLeadership(t.Context(), ""))
			if leaderOf(t, others(nodes, leader)...) == marked {
				t.Fatal("a transfer without a name chose the tie-breaker")
			}
		}
		time.Sleep(time.Second)
		leader := leaderOf(t, nodes...)
		stop(t, leader)
		if leaderOf(t, others(nodes, leader)...) == marked {
			t.Fatal("a shutdown chose the tie-breaker")
		}
	})
}

func TestATieBreakerLeadsOnlyWhileNoOtherVoterHasDiskSpace(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes, disks := startWithTieBreakers(t, 1)
		eventually(t, "another node leads", func() bool { return leaderOf(t, nodes...) != nodes[0] })
		time.Sleep(time.Second)
		first := leaderOf(t, nodes...)
		disks[first.Name()].freePercent.Store(5)
		second := leaderOf(t, others(nodes, first)...)
		if second == nodes[0] {
			t.Fatal("a leader with a full disk chose the tie-breaker")
		}
		eventually(t, "gossip reports the full disk", func() bool { return second.space.disks()[first.ID()] != hasSpace })
		disks[second.Name()].freePercent.Store(5)
		if leader := leadershipSettles(t, nodes); leader != nodes[0] {
			t.Fatalf("%s leads with a full disk", leader.Name())
		}
		disks[first.Name()].freePercent.Store(50)
		eventually(t, "the node that has space again leads", first.Leading)
	})
}

func TestLeadershipStaysIfAllVotersAreTieBreakers(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes, _ := startWithTieBreakers(t, 3)
		must(t, leadershipSettles(t, nodes).TransferLeadership(t.Context(), ""))
	})
}
