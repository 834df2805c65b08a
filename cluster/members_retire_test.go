package cluster

import (
	"errors"
	"fmt"
	"slices"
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

// joinSpares starts nodes that join with the given voters setting, and waits until all members are healthy.
func joinSpares(t *testing.T, leader *Node, voters int, names ...string) (spares []*Node) {
	t.Helper()
	for _, name := range names {
		cfg := testConfig(t, name, t.TempDir(), 0, gossipAddr(leader))
		cfg.Voters = voters
		spare := start(t, cfg)
		spares = append(spares, spare)
		eventually(t, "the spare is a healthy member", func() bool {
			a, _ := leader.Autopilot()
			return leader.isMember(spare.ID()) && a.Healthy
		})
	}
	return spares
}

// startSingle starts a node as "seatkeeper init" does.
func startSingle(t *testing.T, voters int) *Node {
	cfg := testConfig(t, "first", t.TempDir(), 1)
	cfg.Voters = voters
	return leaderOf(t, start(t, cfg))
}

// handOverForRetirement asks the leader to retire itself, and returns its successor.
func handOverForRetirement(t *testing.T, leader *Node, rest ...*Node) *Node {
	t.Helper()
	_, err := leader.RetirePeer(t.Context(), Retirement{Node: leader.Name()})
	if _, is := errors.AsType[*NotLeaderError](err); !is {
		t.Fatalf("got %v, want a redirect", err)
	}
	return leaderOf(t, rest...)
}

func TestSingleServerIsReplacedByItsSpare(t *testing.T) {
	for _, setting := range []int{1, 3} {
		t.Run(fmt.Sprint("voters: ", setting), func(t *testing.T) {
			onFakeNetwork(t, func(t *testing.T) {
				old := startSingle(t, setting)
				next := handOverForRetirement(t, old, joinSpares(t, old, setting, "next")...)
				retire(t, next, old.Name())
				wantLockedOut(t, old, next)
			})
		})
	}
}

func TestQuickRetirementsKeepTheNumberOfVoters(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		leader, followers := startForRetirement(t)
		spares := joinSpares(t, leader, 3, "s1", "s2", "s3", "s4")
		check := func(leader *Node) {
			t.Helper()
			if voters(leader) != 3 {
				t.Fatalf("%d voters are left", voters(leader))
			}
		}
		for _, old := range followers {
			retire(t, leader, old.Name())
			check(leader)
		}
		next := handOverForRetirement(t, leader, spares...)
		retire(t, next, leader.Name())
		check(next)
	})
}

func TestNodeWhosePartnerIsDownIsNotReportedAsCatchingUp(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		leader := startSingle(t, 3)
		crash(t, joinSpares(t, leader, 3, "second")[0])
		cfg := testConfig(t, "third", t.TempDir(), 0, gossipAddr(leader))
		cfg.Voters = 3
		third := start(t, cfg)
		time.Sleep(time.Minute)
		a, _ := leader.Autopilot()
		at := slices.IndexFunc(a.Waiting, func(w WaitingServer) bool { return w.ID == third.ID() })
		if at < 0 || !strings.Contains(a.Waiting[at].Why, "start or add another node") {
			t.Errorf("waiting: %q", a.Waiting)
		}
	})
}

// holdSeat checks out a seat whose heartbeat interval is a third of the TTL. The lease outlasts the test.
func holdSeat(t *testing.T, leader *Node, ttl time.Duration) {
	t.Helper()
	install(t, leader, lease.License{ID: "l", Vendor: "v", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{
		{Feature: "cad", Version: "1", Count: 1, Serial: "1", Profile: lease.Profile{Lifespan: ttl, Grace: time.Hour}}}})
	if a, err := leader.Propose(t.Context(), checkoutOf(1)); err != nil || a.Reply.Refusal != nil {
		t.Fatalf("error %v, reply %+v", err, a.Reply)
	}
}

// retirementWait asks to retire a node with a wait, and returns how long the leader wants to wait. It is 0 if the node is retired.
func retirementWait(t *testing.T, leader, out *Node) time.Duration {
	t.Helper()
	_, err := leader.RetirePeer(t.Context(), Retirement{Node: out.Name(), Wait: true})
	unaware, waits := errors.AsType[*ProgramsUnawareError](err)
	if waits != leader.isMember(out.ID()) || !waits && err != nil {
		t.Fatalf("got %v; the node is a member: %t", err, leader.isMember(out.ID()))
	}
	if waits {
		return unaware.Left
	}
	return 0
}

func TestRunningNodeLeavesOnlyAfterAnotherHasLedForAHeartbeat(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		const heartbeat = 10 * time.Second
		old, followers := startForRetirement(t)
		holdSeat(t, old, 3*heartbeat)
		time.Sleep(2 * heartbeat)

		first := handOverForRetirement(t, old, followers...)
		if left := retirementWait(t, first, old); left < heartbeat || left > 2*heartbeat {
			t.Fatalf("the first successor waits for %v", left)
		}
		time.Sleep(heartbeat - time.Second)
		second := others(followers, first)[0]
		must(t, first.TransferLeadership(t.Context(), second.ID()))
		left := retirementWait(t, leaderOf(t, second), old)
		if left < heartbeat {
			t.Fatalf("after a change of leader, the wait is %v", left)
		}

		time.Sleep(left)
		if left := retirementWait(t, second, old) + retirementWait(t, second, first); left > 0 {
			t.Errorf("a leader that has led for long enough waits for %v", left)
		}
	})
}

func TestWaitForProgramsIsLimitedAndSkippedIfItIsUseless(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		leader, followers := startForRetirement(t)
		spares := joinSpares(t, leader, 3, "s1", "s2", "s3")
		if left := retirementWait(t, leader, spares[0]); left > 0 {
			t.Errorf("without a seat in use, the wait is %v", left)
		}

		holdSeat(t, leader, time.Hour)
		if left := retirementWait(t, leader, followers[0]); left < 4*time.Minute || left > 5*time.Minute || voters(leader) != 3 {
			t.Errorf("with a heartbeat of 20 minutes, the wait is %v, and %d nodes vote meanwhile", left, voters(leader))
		}
		retire(t, leader, spares[1].Name()) // without the field Wait

		crash(t, followers[0])
		if left := retirementWait(t, leader, followers[0]); left > 0 || !listsAsVoter(leader, spares[2].ID()) {
			t.Errorf("for a node that is down, the wait is %v; the spare votes: %t", left, listsAsVoter(leader, spares[2].ID()))
		}
	})
}

func TestSpareThatHasJustDiedGetsNoVote(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		leader, followers := startForRetirement(t)
		spare := joinSpares(t, leader, 3, "spare")[0]
		crash(t, spare)
		retire(t, leader, followers[0].Name())
		if listsAsVoter(leader, spare.ID()) {
			t.Error("the dead spare is a voter")
		}
	})
}

func TestNodeThatReplacesAVoterKeepsTheNumberOfVoters(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		leader, _ := startForRetirement(t)
		newest := joinSpares(t, leader, 5, "fourth", "fifth")
		eventually(t, "five nodes vote", func() bool { return voters(leader) == 5 })
		for _, n := range newest {
			crash(t, n)
		}
		eventually(t, "gossip forgets the newest nodes", func() bool { return len(leader.gossiped()) == 3 })
		if got := leader.VotersForNewNode(); got != 5 {
			t.Errorf("a new node gets the setting %d", got)
		}
	})
}
