package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// failover returns how long the other nodes need to elect a leader that serves, after the fault has hit the current one.
func failover(t *testing.T, b *testCluster, fault func(leader *Node)) time.Duration {
	t.Helper()
	leader := leaderOf(t, b.nodes...)
	began := time.Now()
	fault(leader)
	leaderOf(t, others(b.nodes, leader)...)
	return time.Since(began)
}

func TestSlowDisksElectALeader(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ timeout, sync, within time.Duration }{
		{200 * ms, 60 * ms, 30 * time.Second},
		{0, 110 * ms, 30 * time.Second},
		{0, 250 * ms, 2 * time.Minute},
		{0, 450 * ms, 2 * time.Minute},
		{0, 700 * ms, 2 * time.Minute},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			onSlowableDisks(t, 3, func(cfg *Config) { cfg.HeartbeatTimeout = c.timeout }, func(t *testing.T, b *testCluster, ports []*fakePort) {
				b.slowDown(c.sync, b.nodes...)
				var lost *Node
				took := failover(t, b, func(leader *Node) {
					lost = leader
					ports[b.index(leader)].setLink(0, true)
				})
				if took > c.within {
					t.Errorf("the failover took %v", took)
				}
				t.Log("the failover took", took)
				rest := others(b.nodes, lost)
				commitTick(t, rest...)
				time.Sleep(5 * time.Second)
				for _, n := range rest {
					if now := n.raft.ReloadableConfig().ElectionTimeout; now != n.cfg.ElectionTimeout {
						t.Errorf("%s keeps the election timeout %v", n.Name(), now)
					}
				}
			})
		})
	}
}

func TestDeadLeaderIsReplacedInHalfASecondWithOneElection(t *testing.T) {
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			onSlowableDisks(t, size, withDefaults, func(t *testing.T, b *testCluster, _ []*fakePort) {
				first := leaderOf(t, b.nodes...)
				term := first.raft.CurrentTerm()
				if took := failover(t, b, func(leader *Node) { crash(t, leader) }); took > 500*time.Millisecond {
					t.Errorf("the failover took %v", took)
				}
				time.Sleep(10 * time.Second)
				if now := leaderOf(t, others(b.nodes, first)...).raft.CurrentTerm(); now != term+1 {
					t.Errorf("the term rose from %d to %d", term, now)
				}
			})
		})
	}
}

func TestSilentLeaderIsReplacedSoonAfterTheTimeout(t *testing.T) {
	onSlowableDisks(t, 3, withDefaults, func(t *testing.T, b *testCluster, ports []*fakePort) {
		took := failover(t, b, func(leader *Node) { ports[b.index(leader)].setLink(0, true) })
		if took < DefaultRaftTimeout*3/4 || took > DefaultRaftTimeout*3/2 {
			t.Errorf("the failover took %v", took)
		}
	})
}

// Until then, a load balancer keeps sending clients to the follower, and their calls hang.
func TestFollowerThatIsCutOffSoonKnowsNoLeader(t *testing.T) {
	onSlowableDisks(t, 3, withDefaults, func(t *testing.T, b *testCluster, ports []*fakePort) {
		for range 5 { // Raft's timer is random
			follower := others(b.nodes, leaderOf(t, b.nodes...))[0]
			ports[b.index(follower)].setLink(0, true)
			time.Sleep(DefaultRaftTimeout * 8 / 5)
			if _, known := follower.Leader(); known {
				t.Error("the follower still knows a leader")
			}
			ports[b.index(follower)].setLink(0, false)
			time.Sleep(15 * time.Second)
			if _, known := follower.Leader(); !known {
				t.Fatal("the follower has not found the leader again")
			}
		}
	})
}

func TestOneFollowerThatLosesTheLeaderCausesNoElection(t *testing.T) {
	onSlowableDisks(t, 3, withDefaults, func(t *testing.T, b *testCluster, ports []*fakePort) {
		leader := leaderOf(t, b.nodes...)
		port := ports[b.index(others(b.nodes, leader)[0])]
		wantNoElection(t, leader, func() {
			for _, away := range []time.Duration{400 * time.Millisecond, 1500 * time.Millisecond, 20 * time.Second} {
				port.setLink(0, true)
				time.Sleep(away)
				port.setLink(0, false)
				time.Sleep(15 * time.Second)
			}
		})
	})
}

// Raft resumes the heartbeats to a returning follower at once, but sends it entries only after up to ten seconds.
func TestReturningFollowerCountsOnlyWhenItReceivesEntries(t *testing.T) {
	for _, wait := range []string{"for autopilot", "for nothing"} {
		t.Run(wait, func(t *testing.T) {
			short := func(c *Config) { c.HeartbeatTimeout = 200 * time.Millisecond } // the watchdog is then shorter than Raft's wait
			onSlowableDisks(t, 3, short, func(t *testing.T, b *testCluster, ports []*fakePort) {
				leader := leaderOf(t, b.nodes...)
				rest := others(b.nodes, leader)
				returning, next := ports[b.index(rest[0])], ports[b.index(rest[1])]
				returning.setLink(0, true)
				time.Sleep(21500 * time.Millisecond) // just after an attempt, which the next one follows by ten seconds
				returning.setLink(0, false)
				eventually(t, "the follower responds", func() bool { return leader.inContact(rest[0].ID()) })
				if rest[0].raft.LastIndex() >= leader.raft.CommitIndex() {
					t.Fatal("the follower has caught up already, so the test shows nothing")
				}
				if wait == "for autopilot" {
					eventually(t, "autopilot counts the follower", func() bool {
						a, _ := leader.Autopilot()
						return a.Healthy && slices.Contains(a.Voters, rest[0].ID())
					})
				}
				wantNoElection(t, leader, func() {
					next.setLink(0, true)
					if wait == "for autopilot" {
						wantCommitsInTime(t, leader)
					}
					time.Sleep(StallLimit)
					wantCommitsInTime(t, leader)
				})
			})
		})
	}
}

// A former leader keeps its connections in Raft's pool, and does not notice that a peer has closed them.
func TestFailoverIsQuickAlthoughAFormerLeadersConnectionsAreDead(t *testing.T) {
	onSlowableDisks(t, 3, withDefaults, func(t *testing.T, b *testCluster, ports []*fakePort) {
		for _, n := range []*Node{b.nodes[1], b.nodes[2], b.nodes[0]} {
			if leader := leaderOf(t, b.nodes...); leader != n {
				must(t, leader.TransferLeadership(t.Context(), n.ID()))
			}
			eventually(t, "the node leads", n.Leading)
			b.slowDown(100*time.Millisecond, b.nodes...) // heartbeats overlap with entries, and so need more connections
			time.Sleep(5 * time.Second)
			b.slowDown(0, b.nodes...)
			time.Sleep(time.Second)
		}
		ports[2].setLink(0, true) // closes its connections, as a restart does
		ports[2].setLink(0, false)
		time.Sleep(5 * time.Second)

		if took := failover(t, b, func(leader *Node) { crash(t, leader) }); took > 500*time.Millisecond {
			t.Errorf("the failover took %v", took)
		}
	})
}
