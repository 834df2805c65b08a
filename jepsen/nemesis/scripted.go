//go:build linux

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/disk"
	"github.com/seatkeeper/seatkeeper/jepsen/network"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Stories returns scripted faults that each expose one kind of bug. The scripted faults are less random than the
// regular faults, and the function All does not include them.
func Stories() []Family {
	return []Family{
		{Name: "pause-leader", For: 1500 * time.Millisecond, begin: func(_ context.Context, a *attempt) (*active, error) {
			return a.suspend(a.leader(), (*node.Node).Pause, (*node.Node).Resume)
		}},
		{Name: "leader-of-another-age", For: 3 * time.Second, Alone: true, begin: leaderOfAnotherAge},
		{Name: "clock-ahead", For: processFor, Needs: canSkewClocks, begin: clockJump(time.Hour)},
		{Name: "answers-lost", For: 4 * time.Second, begin: func(_ context.Context, a *attempt) (*active, error) { return a.answersLost(), nil }},
		{Name: "answers-lost-restart", For: 3 * time.Second, Alone: true, begin: answersLostRestart},
		{Name: "late-answers-cut", For: 7 * time.Second, begin: lateAnswersCut},
		{Name: "leader-writes-late", For: 2 * time.Second, Alone: true, begin: leaderWritesLate},
		{Name: "stalled-leader", For: 3700 * time.Millisecond, Alone: true, begin: stalledLeader},
		{Name: "empty-disk-votes", For: 3 * time.Second, Alone: true, begin: emptyDiskVotes},
	}
}

// leaderOfAnotherAge restarts a follower and makes it the leader for a while. Leadership then returns to the original
// leader, whose process has been running for longer.
func leaderOfAnotherAge(_ context.Context, a *attempt) (*active, error) {
	old := a.Probe.LeaderNode()
	if old == nil {
		return nil, errNotNow
	}
	var young *node.Node
	for _, x := range a.free {
		if x != old {
			young = x
		}
	}
	if young == nil {
		return nil, errNotNow
	}
	led := false
	f := &active{make: func(ctx context.Context) error {
		err := errors.Join(young.Kill(), young.Start(), a.Probe.WaitHealthy(ctx, startWait, a.Cluster.Nodes...))
		if err != nil {
			return err
		}
		led, err = a.transferTo(ctx, young)
		return err
	}, end: func(ctx context.Context) (bool, string, error) {
		again, err := a.transferTo(ctx, old)
		return led && again, fmt.Sprintf("%s was restarted and became the leader: %t; %s became the leader again: %t", young.Name, led, old.Name, again), err
	}}
	return f.on([]*node.Node{young}, nil).withoutQuorum(), nil
}

// transferTo transfers leadership to a node, and reports whether that node became the leader.
func (w *World) transferTo(ctx context.Context, to *node.Node) (bool, error) {
	c, err := w.admin()
	if err != nil {
		return false, err
	}
	defer c.Close(ctx)
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	for {
		// Check the result with the probe, because the response can be lost in the transfer.
		_, err = c.Cluster().TransferLeadership(ctx, &pb.TransferLeadershipRequest{To: to.Name})
		workload.Sleep(ctx, 500*time.Millisecond)
		if w.Probe.LeaderNode() == to {
			return true, nil
		}
		if ctx.Err() != nil {
			return false, err
		}
	}
}

// answersLost drops all packets from the nodes to the clients, so requests arrive but their responses are lost.
func (a *attempt) answersLost() *active {
	r := rules{}
	var all []string
	for _, g := range a.Clients {
		for _, x := range a.Cluster.Nodes {
			r[network.Link{From: x.Name, To: g.Name}] = cut
		}
		all = append(all, a.Workers.Places[g.Name]...)
	}
	f := a.apply(r)
	f.cutOff = all
	return f.withoutQuorum()
}

// answersLostRestart is like answersLost, but also restarts all nodes before the clients can retry. The nodes
// must then deduplicate the retries using only the state on their disks.
func answersLostRestart(_ context.Context, a *attempt) (*active, error) {
	f := a.answersLost()
	off := f.end
	f.end = func(ctx context.Context) (bool, string, error) {
		errs := a.all(func(x *node.Node) error { return errors.Join(x.Kill(), x.Start()) })
		bit, proof, err := off(ctx)
		return bit, proof + fmt.Sprintf("; %d nodes were killed and restarted", len(a.Cluster.Nodes)), errors.Join(errs, err)
	}
	return f, nil
}

// all runs the callback for all nodes concurrently.
func (a *attempt) all(do func(*node.Node) error) error {
	errs := make(chan error, len(a.Cluster.Nodes))
	for _, x := range a.Cluster.Nodes {
		go func() { errs <- do(x) }()
	}
	var failed []error
	for range a.Cluster.Nodes {
		failed = append(failed, <-errs)
	}
	return errors.Join(failed...)
}

// lateAnswersCut delays the responses to one client group for a while, and then cuts the group off. The last response
// that the clients receive before the cut is therefore already old when it arrives.
func lateAnswersCut(_ context.Context, a *attempt) (*active, error) {
	// The delay is just below the clients' timeout.
	const late, heard = 800 * time.Millisecond, 2500 * time.Millisecond
	g := a.Clients[a.rng.IntN(len(a.Clients))]
	delayed, none := rules{}, rules{}
	for _, x := range a.Cluster.Nodes {
		delayed[network.Link{From: x.Name, To: g.Name}] = network.Rule{Delay: late}
		none[network.Link{From: g.Name, To: x.Name}] = cut
	}
	f := a.apply(none)
	cutOff := f.make
	f.make = func(ctx context.Context) error {
		a.Cluster.Switch.Apply(a.name+"-late", delayed)
		workload.Sleep(ctx, heard)
		return cutOff(ctx)
	}
	off := f.end
	f.end = func(ctx context.Context) (bool, string, error) {
		c := a.Cluster.Switch.Remove(a.name + "-late")
		bit, proof, err := off(ctx)
		return bit && c.Touched() > 0, proof + fmt.Sprintf("; before that, %d packets were delayed by %v", c.Delayed, late), err
	}
	f.cutOff = a.Workers.Places[g.Name]
	return f, nil
}

// leaderOfThree returns the leader and the two followers of a three-node cluster. The results are nil if the cluster
// has a different size or no leader, or if a node is down or affected by another fault.
func (a *attempt) leaderOfThree() (leader, one, other *node.Node) {
	leader = a.Probe.LeaderNode()
	if leader == nil || len(a.Cluster.Nodes) != 3 || len(a.free) < 3 {
		return nil, nil, nil
	}
	for _, x := range a.Cluster.Nodes {
		switch {
		case x == leader:
		case one == nil:
			one = x
		default:
			other = x
		}
	}
	return leader, one, other
}

// leaderWritesLate destroys log entries that the leader has sent to one follower but has not yet written to disk. The
// fault cuts off the other follower and makes the leader's fsync take seconds. The fault then kills the leader and the
// up-to-date follower together, and restarts the leader first. If the leader acknowledged a write during the slow
// fsync, the write is on only one disk, and the new quorum lacks it.
func leaderWritesLate(_ context.Context, a *attempt) (*active, error) {
	const (
		sync    = 2500 * time.Millisecond // duration of one fsync on the leader
		ahead   = 1500 * time.Millisecond // how long the follower is ahead of the leader's disk before the kill
		elected = 5 * time.Second         // time for the leader and the lagging follower to hold an election
	)
	leader, lagging, ready := a.leaderOfThree()
	if leader == nil || leader.Disk.Faults() != (disk.Faults{}) {
		return nil, errNotNow
	}
	before, led := leader.Disk.Counts(), ""
	f := &active{make: func(ctx context.Context) error {
		r := rules{}
		r.both(lagging.Name, leader.Name, cut)
		r.both(lagging.Name, ready.Name, cut)
		a.Cluster.Switch.Apply(a.name, r)
		workload.Sleep(ctx, ahead)
		leader.Disk.SetFaults(disk.Faults{SyncDelay: sync})
		workload.Sleep(ctx, ahead)
		// A process that is blocked on its disk exits only after the disk responds.
		ended := make(chan error, 1)
		go func() { ended <- leader.Kill() }()
		err := errors.Join(ready.Kill(), <-ended)
		leader.Disk.SetFaults(disk.Faults{})
		a.Cluster.Switch.Remove(a.name)
		if err = errors.Join(err, leader.Start()); err != nil {
			return err
		}
		workload.Sleep(ctx, elected)
		led, _ = a.Probe.Leader()
		return ready.Start()
	}, end: func(ctx context.Context) (bool, string, error) {
		slow := leader.Disk.Counts().Minus(before).Delayed
		err := a.Probe.WaitHealthy(ctx, startWait, a.Cluster.Nodes...)
		return slow > 0 && led != "", fmt.Sprintf("%d syncs on %s took %v each; it was then killed together with %s; while the latter was down, the leader was %q", slow, leader.Name, sync, ready.Name, led), err
	}}
	return f.on(a.Cluster.Nodes, a.Cluster.Nodes).withoutQuorum(), nil
}

// emptyDiskVotes tries to elect a node that lacks acknowledged writes. The fault cuts off one follower while the other
// nodes continue to commit. The fault then wipes the second follower's disk and kills the leader. The lagging follower
// can win an election only if the wiped node wrongly votes under its old identity.
func emptyDiskVotes(_ context.Context, a *attempt) (*active, error) {
	const (
		behind  = 2 * time.Second // minimum time for which the lagging node is cut off
		missed  = 60              // minimum number of log entries that the lagging node misses
		atMost  = 8 * time.Second // how long to wait for the lagging node to miss those entries
		elected = 5 * time.Second // time for the lagging and wiped nodes to hold an election
	)
	leader, lagging, wiped := a.leaderOfThree()
	if leader == nil {
		return nil, errNotNow
	}
	before := a.Probe.ServerID(wiped)
	files, led := 0, ""
	f := &active{make: func(ctx context.Context) error {
		r := rules{}
		r.both(lagging.Name, leader.Name, cut)
		r.both(lagging.Name, wiped.Name, cut)
		a.Cluster.Switch.Apply(a.name, r)
		from := a.Probe.Applied(leader)
		workload.Sleep(ctx, behind)
		for began := time.Now(); a.Probe.Applied(leader) < from+missed && time.Since(began) < atMost && ctx.Err() == nil; {
			workload.Sleep(ctx, probeTimeout/10)
		}
		err := errors.Join(wiped.Kill(), leader.Kill())
		a.Cluster.Switch.Remove(a.name)
		if err != nil {
			return err
		}
		if files, err = wiped.Disk.Wipe(); err != nil {
			return err
		}
		if err := wiped.Start(); err != nil {
			return err
		}
		workload.Sleep(ctx, elected)
		led, _ = a.Probe.Leader()
		return leader.Start()
	}, end: func(ctx context.Context) (bool, string, error) {
		bounded, cancel := context.WithTimeout(ctx, 2*startWait)
		defer cancel()
		after := a.Probe.ServerID(wiped)
		var err error
		if after != before {
			err = a.removeMember(bounded, before)
		}
		err = errors.Join(err, a.Probe.WaitHealthy(ctx, startWait, a.Cluster.Nodes...))
		return files > 0, fmt.Sprintf("%d files of %s deleted; its ID was %s and is now %s; while %s was down, the leader was %q", files, wiped.Name, before, after, leader.Name, led), err
	}}
	return f.on(a.Cluster.Nodes, a.Cluster.Nodes).withoutQuorum(), nil
}
