package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// runReplacement calls ReplacePeer on the leader of the living nodes until the node next has replaced the node old. After each
// call, it checks that a quorum of voters responds.
func runReplacement(t *testing.T, living []*Node, old, next string) (steps []string) {
	t.Helper()
	begun := false
	eventually(t, "the replacement is done", func() bool {
		leader := leaderOf(t, living...)
		r, err := leader.ReplacePeer(t.Context(), old, next, begun)
		if err != nil {
			t.Fatal(err)
		}
		if e := leader.membership.electorate(); leader.Leading() && e.live() < majority(len(e)) {
			t.Errorf("after step %q, only %d of %d voters respond", r.Step, e.live(), len(e))
		}
		begun, old, next = true, r.Old, r.New
		if n := len(steps); n == 0 || steps[n-1] != r.Step {
			steps = append(steps, r.Step)
		}
		return r.Done
	})
	return steps
}

func listsAsVoter(n *Node, id string) bool {
	for _, p := range n.Peers() {
		if p.ID == id {
			return p.Voter
		}
	}
	return false
}

func TestReplacePeerReplacesADeadNodeWithANewOne(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		leader := leaderOf(t, nodes...)
		rest := others(nodes, leader)
		lost, alive := rest[0], rest[1]
		crash(t, lost)
		fresh := start(t, testConfig(t, "n4", filepath.Join(t.TempDir(), "n4"), 3, gossipAddr(leader)))
		living := others(nodes, lost)
		refused := func(old, next, want string) {
			t.Helper()
			eventually(t, "the leader refuses", func() bool {
				_, err := leaderOf(t, living...).ReplacePeer(t.Context(), old, next, false)
				return err != nil && strings.Contains(err.Error(), want)
			})
		}
		refused("nobody", "n4", "no member is called")
		refused(alive.ID(), "n4", "cannot replace "+alive.ID()+": it is still running")
		refused(leader.ID(), "n4", "only a dead member can be replaced")
		eventually(t, "gossip notices the loss", func() bool { return !leaderOf(t, living...).aliveInGossip(lost.ID()) })
		refused(lost.ID(), "n5", "no running node has the name or ID")

		steps := runReplacement(t, living, lost.Name(), "n4")
		leader = leaderOf(t, living...)
		if !listsAsVoter(leader, fresh.ID()) || voters(leader) != 3 || len(leader.Peers()) != 3 {
			t.Errorf("members afterwards: %+v", leader.Peers())
		}
		gets, goes := -1, -1
		for i, s := range steps {
			switch {
			case strings.Contains(s, "has caught up and is now a voter"):
				gets = i
			case strings.Contains(s, "removed "+lost.ID()+" from the cluster"):
				goes = i
			}
		}
		if gets < 0 || goes < gets {
			t.Errorf("want the new node to be promoted before the old one is removed: %q", steps)
		}
		eventually(t, "a repeated call reports done, and the new node has caught up", func() bool {
			leader := leaderOf(t, living...)
			r, err := leader.ReplacePeer(t.Context(), lost.ID(), fresh.ID(), true)
			return err == nil && r.Done && fresh.FSM().Status().AppliedIndex == leader.FSM().Status().AppliedIndex
		})
	})
}

func TestNodeRebuiltAtTheSameAddressReplacesItsOldID(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		leader := leaderOf(t, nodes...)
		lost := others(nodes, leader)[0]
		crash(t, lost)
		if err := os.RemoveAll(lost.cfg.DataDir); err != nil {
			t.Fatal(err)
		}
		cfg := lost.cfg
		cfg.RaftAddr, cfg.GossipAddr, cfg.Join = lost.raftAddress, gossipAddr(lost), []string{gossipAddr(leader)}
		again := start(t, cfg)
		eventually(t, "the health report says why the node is waiting", func() bool {
			leader = leaderOf(t, others(nodes, lost)...)
			h, err := leader.Autopilot()
			return err == nil && len(h.Waiting) == 1 && strings.Contains(h.Waiting[0].Why, "replace-peer "+lost.ID()+" "+again.ID())
		})
		_, err := leader.AddPeer(t.Context(), again.ID(), "")
		wantOneLineError(t, err, "cannot join because member "+lost.ID()+" has the same address")

		runReplacement(t, others(nodes, lost), lost.Name(), lost.Name()) // the old and the new node have the same name
		leader = leaderOf(t, others(nodes, lost)...)
		if !listsAsVoter(leader, again.ID()) || voters(leader) != 3 || len(leader.Peers()) != 3 {
			t.Errorf("members afterwards: %+v", leader.Peers())
		}
	})
}

func TestAddPeerByIDAndAddressWorksWithoutGossip(t *testing.T) {
	t.Parallel()
	leader := start(t, testConfig(t, "n1", filepath.Join(t.TempDir(), "n1"), 1))
	leaderOf(t, leader)
	cfg := testConfig(t, "n2", filepath.Join(t.TempDir(), "n2"), 0)
	// Gossip ignores nodes with another cluster name, so the nodes never discover each other.
	cfg.ClusterName = "elsewhere"
	quiet := start(t, cfg)
	for ref, address := range map[string]string{"n2": quiet.raftAddress, quiet.ID(): "nonsense"} {
		if _, err := leader.AddPeer(t.Context(), ref, address); err == nil {
			t.Errorf("%s at %s was added", ref, address)
		}
	}
	id, err := leader.AddPeer(t.Context(), quiet.ID(), quiet.raftAddress)
	if err != nil || id != quiet.ID() {
		t.Fatalf("added %q, %v", id, err)
	}
	a := propose(t, leader)
	eventually(t, "the added node applies the entry", func() bool { return quiet.FSM().Status().AppliedIndex >= a.Index })
	if listsAsVoter(leader, quiet.ID()) {
		t.Error("the added node became a voter although no voter was missing")
	}
}

func TestAutopilotShowsADeadVoterAndNeverRemovesIt(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		leader := leaderOf(t, nodes...)
		var before Autopilot
		eventually(t, "all are healthy", func() bool {
			var err error
			before, err = leader.Autopilot()
			return err == nil && before.Healthy
		})
		if before.FailureTolerance != 1 || before.Leader != leader.ID() || len(before.Voters) != 3 || len(before.Servers) != 3 {
			t.Errorf("health %+v", before)
		}
		if _, err := others(nodes, leader)[0].Autopilot(); err == nil {
			t.Error("Autopilot succeeded on a follower")
		}
		lost, gone, term := others(nodes, leader)[0], time.Now(), leader.raft.CurrentTerm()
		crash(t, lost)
		find := func(a Autopilot, id string) ServerHealth {
			for _, s := range a.Servers {
				if s.ID == id {
					return s
				}
			}
			t.Fatalf("%s is not among %+v", id, a.Servers)
			return ServerHealth{}
		}
		var after Autopilot
		eventually(t, "the health report shows the failed node", func() bool {
			leader = leaderOf(t, others(nodes, lost)...) // a busy machine may cause an election
			after, _ = leader.Autopilot()
			return len(after.Servers) == 3 && find(after, lost.ID()).Peer.Health == "failed" && !after.Healthy
		})
		dead, well := find(after, lost.ID()), find(after, leader.ID())
		if dead.Healthy || !dead.Voter || dead.Contact && dead.LastContact < contactLimit || dead.StableSince.Before(gone) || after.FailureTolerance != 0 {
			t.Errorf("the dead node: %+v, failure tolerance %d", dead, after.FailureTolerance)
		}
		if !well.Healthy || well.LastIndex == 0 || after.Leader == before.Leader && leader.raft.CurrentTerm() == term && !well.StableSince.Equal(find(before, leader.ID()).StableSince) {
			t.Errorf("the leader %+v", well)
		}
		from := leader.FSM().Status().Now
		eventually(t, "three membership checks have passed", func() bool { return leader.FSM().Status().Now > from.Add(3*time.Second) })
		if len(leader.Peers()) != 3 || voters(leader) != 3 {
			t.Errorf("the dead node was removed: %+v", leader.Peers())
		}
	})
}

func TestGracefullyStoppedNodeIsReportedAsHavingLeft(t *testing.T) {
	t.Parallel()
	nodes := startThree(t)
	leader := leaderOf(t, nodes...)
	gone := others(nodes, leader)[0]
	stop(t, gone)
	eventually(t, "the stopped node is reported as left", func() bool {
		for _, p := range leader.Peers() {
			if p.ID == gone.ID() {
				return p.Health == "left"
			}
		}
		return false
	})
}

func TestMembershipChangeIsRefusedIfItWouldLoseQuorum(t *testing.T) {
	voting := func(answer ...bool) electorate {
		e := electorate{}
		for i, a := range answer {
			e[string(rune('a'+i))] = a
		}
		return e
	}
	for _, c := range []struct {
		e             electorate
		without, with bool // whether removing voter "a" is allowed, and whether adding a voter is allowed
	}{
		{voting(false, true, true), true, true},
		{voting(false, false, true), false, false},
		{voting(true, true, true), true, true},
		{voting(true, true), true, true},
		{voting(true, false), false, true}, // removing the only live voter is refused
		{voting(false, true), true, true},
		{voting(false, false, true, true, true), true, true},
		{voting(false, false, false, true, true), false, false},
		{voting(true, true, true, false, false), false, true},
	} {
		if err := c.e.checkRemoval("a"); (err == nil) != c.without {
			t.Errorf("%v, removing a: %v", c.e, err)
		}
		if err := c.e.checkNewVoter("x"); (err == nil) != c.with {
			t.Errorf("%v, adding a voter: %v", c.e, err)
		}
	}
	if err := voting(false, false, true).checkRemoval("x"); err != nil {
		t.Errorf("removing a non-voter must always be allowed: %v", err)
	}
}
