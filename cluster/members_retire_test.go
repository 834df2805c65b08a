package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// startForRetirement starts three voters at the latest log version.
func startForRetirement(t *testing.T) (leader *Node, followers []*Node) {
	nodes := startThree(t)
	eventually(t, "the log version is raised", atVersion(lease.LatestLogVersion, nodes...))
	leader = leaderOf(t, nodes...)
	return leader, others(nodes, leader)
}

func retire(t *testing.T, leader *Node, ref string) {
	t.Helper()
	_, err := leader.RetirePeer(t.Context(), Retirement{Node: ref})
	must(t, err)
}

// wantLockedOut checks that out, a running node that was retired from the cluster, is not a member, receives no log entries, and
// raises an alarm about its retirement.
func wantLockedOut(t *testing.T, out *Node, members ...*Node) {
	t.Helper()
	time.Sleep(5 * time.Second)
	last := out.raft.LastIndex()
	time.Sleep(15 * time.Second)
	commitTick(t, members...)
	if leader := leaderOf(t, members...); leader.isMember(out.ID()) || out.raft.LastIndex() != last {
		t.Errorf("%s is a member or receives entries: its log grew from %d to %d", out.ID(), last, out.raft.LastIndex())
	}
	wantOnlyRetiredAlarm(t, out)
}

func wantOnlyRetiredAlarm(t *testing.T, n *Node) {
	t.Helper()
	if alarms := n.Raised(); len(alarms) != 1 || alarms[0].Kind != FaultRetired || len(n.faults.ofSelf()) != 1 {
		t.Errorf("%s has the alarms %q and the faults %q, want only %q", n.ID(), alarms, n.faults.ofSelf(), FaultRetired)
	}
}

func admitAndWaitForVoter(t *testing.T, n, leader *Node, retiredID string) {
	t.Helper()
	_, err := leader.Propose(t.Context(), fsm.RetireNode{ID: retiredID, Admit: true})
	must(t, err)
	eventually(t, "the admitted node is a voter without alarms", func() bool {
		return leader.isMember(n.ID()) && voters(leader) == 3 && len(n.Raised()) == 0 && len(leader.Raised()) == 0
	})
}

func TestRetiredNodeCannotRejoinUntilAnOperatorReadmitsIt(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		leader, followers := startForRetirement(t)
		out, other := followers[0], followers[1]
		retire(t, leader, out.Name())
		retire(t, leader, out.Name())
		wantLockedOut(t, out, leader, other)
		if alarms := leader.Alarms(); len(alarms) > 0 {
			t.Errorf("the cluster raises %q", alarms)
		}
		_, err := leader.AddPeer(t.Context(), out.ID(), "")
		wantOneLineError(t, err, "admit-peer "+out.ID())

		for _, n := range []*Node{out, leader, other} {
			crash(t, n)
		}
		out = start(t, restartConfig(out))
		time.Sleep(10 * time.Second)
		wantOnlyRetiredAlarm(t, out) // the node remembers its retirement even though no member is running
		members := []*Node{start(t, restartConfig(leader, gossipAddr(out))), start(t, restartConfig(other, gossipAddr(out)))}
		wantLockedOut(t, out, members...)
		admitAndWaitForVoter(t, out, leaderOf(t, members...), out.ID())
	})
}

func TestNodeRetiredWhileDownIsLockedOutEvenAfterAWipe(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		leader, followers := startForRetirement(t)
		out, other := followers[0], followers[1]
		id := out.ID()
		crash(t, out)
		retire(t, leader, id)
		out = start(t, restartConfig(out))
		wantLockedOut(t, out, leader, other)

		stop(t, out)
		cfg := restartConfig(out)
		cfg.DataDir = t.TempDir()
		cfg.Join = []string{gossipAddr(leader)}
		out = start(t, cfg)
		wantLockedOut(t, out, leader, other)
		if alarms := strings.Join(leader.Alarms(), "\n"); !strings.Contains(alarms, out.ID()+" cannot join because "+id+" was retired") {
			t.Errorf("the cluster raises %q", alarms)
		}
		admitAndWaitForVoter(t, out, leader, id)
	})
}

func TestALeaderThatIsRetiredTransfersLeadership(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		leader, followers := startForRetirement(t)
		_, err := leader.RetirePeer(t.Context(), Retirement{Node: leader.Name()})
		if _, is := errors.AsType[*NotLeaderError](err); !is {
			t.Fatalf("got %v, want a redirect", err)
		}
		retire(t, leaderOf(t, followers...), leader.Name())
		wantLockedOut(t, leader, followers...)
	})
}

func TestClusterCompletesAnInterruptedRetirementOfANode(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		leader, followers := startForRetirement(t)
		_, err := leader.Propose(t.Context(), fsm.RetireNode{ID: leader.ID()})
		must(t, err)
		wantLockedOut(t, leader, followers...)
	})
}

func TestRefusedRequestToRetireANodeChangesNothing(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		leader, followers := startForRetirement(t)
		crash(t, followers[0]) // the leader has not noticed this crash yet when the following requests arrive
		for _, c := range []struct{ node, want string }{
			{followers[1].Name(), "a quorum needs 2"},
			{leader.Name(), "a quorum needs 2"},
			{"nobody", "no member is called"},
			{leader.Name() + "-00000000", "the member with that name is " + leader.ID()},
		} {
			_, err := leader.RetirePeer(t.Context(), Retirement{Node: c.node})
			wantOneLineError(t, err, c.want)
		}
		if retired := leader.fsm.Status().Retired.IDs(); len(retired) > 0 || voters(leader) != 3 || !leader.Leading() {
			t.Errorf("retired: %q, voters: %d, still the leader: %v", retired, voters(leader), leader.Leading())
		}
		retire(t, leader, followers[0].Name())
		retire(t, leader, followers[1].Name())
		_, err := leader.RetirePeer(t.Context(), Retirement{Node: leader.Name()})
		wantOneLineError(t, err, "it is the only voter")
	})
}
