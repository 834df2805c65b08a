package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/fsm/fsmtest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// corrupt makes one node's state diverge, as a flipped bit would, by applying an entry that the other nodes do not have.
func corrupt(t *testing.T, n *Node) {
	t.Helper()
	st := n.FSM().Status()
	data, err := fsmtest.Batch(st.Epoch.Index, st.Now, st.Calendar, []lease.Command{lease.Tick{}})
	if err != nil {
		t.Fatal(err)
	}
	n.FSM().Apply(&raft.Log{Index: st.AppliedIndex, Term: st.Epoch.Term, Data: data})
}

// sameAppliedIndex returns a condition that is true when all the nodes have applied the same entries.
func sameAppliedIndex(nodes []*Node) func() bool {
	return func() bool {
		return !slices.ContainsFunc(nodes, func(n *Node) bool {
			return n.FSM().Status().AppliedIndex != nodes[0].FSM().Status().AppliedIndex
		})
	}
}

func TestDivergedNodeExitsAndNeverBecomesLeader(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		ended := &exitReasons{}
		nodes := startThreeWith(t, func(c *Config) { c.Fatal = ended.fatal })
		leader := leaderOf(t, nodes...)
		propose(t, leader)
		eventually(t, "all nodes have applied the entry", sameAppliedIndex(nodes))
		wrong := others(nodes, leader)[0]
		corrupt(t, wrong)
		if err := leader.TransferLeadership(t.Context(), wrong.ID()); err != nil {
			t.Log("the transfer to the diverged node failed:", err)
		}
		eventually(t, "the diverged node exits", func() bool {
			if wrong.Leading() {
				t.Fatal("the diverged node became the leader")
			}
			return ended.anyMentions("this node's replicated state has diverged")
		})
		for _, n := range others(nodes, wrong) {
			if !anyContains(n.Alarms(), wrong.ID(), "differs") {
				t.Errorf("alarms %q of %s do not name the diverged node", n.Alarms(), n.ID())
			}
		}
		crash(t, wrong)
		wantOneLineError(t, storage.CheckSpent(wrong.cfg.DataDir), "restart with an empty one")
		commitTick(t, others(nodes, wrong)...)
	})
}

// Two of three nodes are running, and their states differ. Neither may serve, because it could grant a seat that only its peer
// knows to be in use. The third node breaks the tie when it comes back.
func TestNoNodeServesUntilAQuorumAgreesOnTheState(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		ended := &exitReasons{}
		nodes := startThreeWith(t, func(c *Config) { c.Fatal = ended.fatal })
		leader := leaderOf(t, nodes...)
		propose(t, leader)
		eventually(t, "all nodes have applied the entry", sameAppliedIndex(nodes))
		wrong, away := others(nodes, leader)[0], others(nodes, leader)[1]
		crash(t, away)
		leader = leaderOf(t, leader, wrong)
		corrupt(t, wrong)
		eventually(t, "both nodes stop serving and raise an alarm", func() bool {
			return !leader.Leading() && !wrong.Leading() && anyContains(leader.Alarms(), "no quorum agrees") && anyContains(wrong.Alarms(), "no quorum agrees")
		})
		if ended.anyMentions("") {
			t.Error("a node exited although no quorum had decided which state is correct")
		}
		cfg := away.cfg
		cfg.RaftAddr, cfg.GossipAddr, cfg.Join = away.raftAddress, gossipAddr(away), []string{gossipAddr(leader)}
		back := start(t, cfg)
		eventually(t, "the diverged node exits", func() bool { return ended.anyMentions("this node's replicated state has diverged") })
		crash(t, wrong)
		next := leaderOf(t, leader, back)
		propose(t, next)
		eventually(t, "the alarm clears", func() bool { return !anyContains(next.Alarms(), "no quorum agrees") })
	})
}

func TestNodeComparesItsStateHashWithAQuorumOfVoters(t *testing.T) {
	own := func(upTo uint64) fsm.Digest { return fsm.Digest{Index: min(max(upTo, 10), 90), Hash: [32]byte{1}} }
	says := func(index uint64, hash byte) report {
		return report{Answer: transport.Answer{Index: index, Hash: slices.Concat([]byte{hash}, make([]byte, 31))}}
	}
	same, other, third := says(50, 1), says(50, 2), says(50, 3)
	noDigest, silent := report{}, report{err: raft.ErrTransportShutdown}
	for _, c := range []struct {
		name string
		// The state hashes that the other voters report. The node under test compares them with its own hash.
		reports                                  []report
		quorumAgrees, quorumDisagrees, undecided bool
	}{
		{name: "single node", quorumAgrees: true},
		{name: "all agree", reports: []report{same, same}, quorumAgrees: true},
		{name: "one voter is down", reports: []report{same, silent}, quorumAgrees: true},
		{name: "all other voters are down", reports: []report{silent, silent}},
		{name: "another node differs", reports: []report{same, other}, quorumAgrees: true},
		{name: "this node differs", reports: []report{other, other}, quorumDisagrees: true},
		{name: "all nodes differ", reports: []report{other, third}, undecided: true},
		{name: "one differs and one is down", reports: []report{other, silent}, undecided: true},
		{name: "two against two", reports: []report{same, other, other}, undecided: true},
		{name: "two against two, and one is down", reports: []report{same, other, other, silent}, undecided: true},
		{name: "three of five differ from this node", reports: []report{same, other, other, other}, quorumDisagrees: true},
		{name: "a member without a digest does not count", reports: []report{other, noDigest}, undecided: true},
		{name: "too long ago to compare", reports: []report{says(5, 2), says(5, 2)}},
		{name: "too far ahead to compare", reports: []report{says(95, 2), says(95, 2)}},
	} {
		t.Run(c.name, func(t *testing.T) {
			servers, reports := []raft.Server{{ID: "self"}}, []report{{Answer: transport.Answer{ID: "self"}}}
			for i, h := range c.reports {
				h.ID = strings.Repeat("v", i+1)
				servers, reports = append(servers, raft.Server{ID: raft.ServerID(h.ID)}), append(reports, h)
			}
			if v := compareLedgers(servers, "self", own, reports); v.quorumAgrees() != c.quorumAgrees || v.quorumDisagrees() != c.quorumDisagrees || v.undecided() != c.undecided {
				t.Errorf("quorumAgrees %t, quorumDisagrees %t, undecided %t: %+v", v.quorumAgrees(), v.quorumDisagrees(), v.undecided(), v)
			}
		})
	}
	learner := report{Answer: transport.Answer{ID: "learner", Index: 50, Hash: other.Hash}}
	v := compareLedgers([]raft.Server{{ID: "self"}, {ID: "learner", Suffrage: raft.Nonvoter}}, "self", own, []report{learner})
	if !v.quorumAgrees() || !slices.Equal(v.differ, []string{"learner"}) {
		t.Errorf("want the diverged non-voter to be listed without affecting the result: %+v", v)
	}
}
