//go:build linux

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/disk"
	"github.com/seatkeeper/seatkeeper/jepsen/network"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

const (
	// SlowElection is the fault in which the nodes must elect a leader on slow disks. SlowElectionLimit is how long they may take.
	SlowElection      = "slow-disks-kill"
	SlowElectionLimit = time.Minute
	// degradedFor is longer than the outage that a single fault may cause, so the fault's end does not rescue the cluster.
	degradedFor = 16 * time.Second
)

// degradedFamilies are the faults in which nodes are alive, but slow or partly unreachable.
func degradedFamilies() []Family {
	return []Family{
		{Name: SlowElection, For: processFor, Alone: true, begin: slowDisksKill},
		{Name: "very-slow-disk", For: degradedFor, Alone: true, begin: func(_ context.Context, a *attempt) (*active, error) {
			return a.badDisk(disk.Faults{SyncDelay: 2500 * time.Millisecond}, true)
		}},
		{Name: "slow-disks-quorum", For: degradedFor, Alone: true, begin: slowQuorum},
		{Name: "api-closed", For: degradedFor, Alone: true, begin: apiClosed},
	}
}

// slowDisksKill slows down every disk, and then kills the leader. The fault lasts until the other nodes serve again.
func slowDisksKill(_ context.Context, a *attempt) (*active, error) {
	leader := a.Probe.LeaderNode()
	if leader == nil || len(a.free) < len(a.Cluster.Nodes) {
		return nil, errNotNow
	}
	rest := slices.DeleteFunc(slices.Clone(a.free), func(x *node.Node) bool { return x == leader })
	setAll := func(f disk.Faults) {
		for _, x := range a.free {
			x.Disk.SetFaults(f)
		}
	}
	before := leader.Disk.Counts()
	var leaderless time.Duration
	f := &active{make: func(ctx context.Context) error {
		setAll(disk.Faults{SyncDelay: 250 * time.Millisecond})
		workload.Sleep(ctx, 2*time.Second)
		killed := time.Now()
		if err := leader.Kill(); err != nil {
			return err
		}
		waitUntil(ctx, SlowElectionLimit, func() bool { return !slices.Contains([]*node.Node{nil, leader}, a.Probe.LeaderNode()) })
		leaderless = time.Since(killed)
		return nil
	}, end: func(context.Context) (bool, string, error) {
		setAll(disk.Faults{})
		delayed := leader.Disk.Counts().Minus(before).Delayed
		return delayed > 0, fmt.Sprintf("%s was killed after %d delayed syncs, and %d nodes had no leader for %v",
			leader.Name, delayed, len(rest), leaderless.Round(time.Millisecond)), leader.Start()
	}}
	return f.on(a.free, []*node.Node{leader}), nil
}

// slowQuorum slows down the disks of the leader and of so many followers that no quorum is fast. A handover would need
// their votes, and leave the cluster without a leader.
func slowQuorum(_ context.Context, a *attempt) (*active, error) {
	leader := a.Probe.LeaderNode()
	if leader == nil || len(a.free) < len(a.Cluster.Nodes) {
		return nil, errNotNow
	}
	followers := slices.DeleteFunc(slices.Clone(a.free), func(x *node.Node) bool { return x == leader })
	slow := append(followers[:len(a.free)/2], leader)
	setAll := func(f disk.Faults) {
		for _, x := range slow {
			x.Disk.SetFaults(f)
		}
	}
	before := leader.Disk.Counts()
	f := &active{make: func(context.Context) error {
		setAll(disk.Faults{SyncDelay: 600 * time.Millisecond})
		return nil
	}, end: func(context.Context) (bool, string, error) {
		setAll(disk.Faults{})
		delayed := leader.Disk.Counts().Minus(before).Delayed
		return delayed > 0, fmt.Sprintf("%d disks were slow, and %s had %d delayed syncs", len(slow), leader.Name, delayed), nil
	}}
	return f.on(slow, nil), nil
}

// apiClosed drops all packets to the leader's API port, as a firewall does. Raft is not affected.
func apiClosed(_ context.Context, a *attempt) (*active, error) {
	x := a.leader()
	if x == nil {
		return nil, errNotNow
	}
	r := rules{}
	r.closeAPI(x, a.Cluster.Nodes)
	for _, g := range a.Clients {
		r[network.Link{From: g.Name, To: x.Name}] = cutAPI
	}
	return a.apply(r).on([]*node.Node{x}, nil), nil
}

var cutAPI = network.Rule{Cut: true, Port: node.APIPort}

// closeAPI keeps the given nodes from reaching the API of x.
func (r rules) closeAPI(x *node.Node, from []*node.Node) {
	for _, y := range from {
		if y != x {
			r[network.Link{From: y.Name, To: x.Name}] = cutAPI
		}
	}
}

// stalledLeader makes the leader's disk hang. No node can reach the followers' APIs, so the leader does not hand over.
func stalledLeader(_ context.Context, a *attempt) (*active, error) {
	f, err := a.badDisk(disk.Faults{Hang: true}, true)
	if err != nil {
		return nil, err
	}
	r := rules{}
	for _, x := range a.Cluster.Nodes {
		if x != f.nodes[0] {
			r.closeAPI(x, a.Cluster.Nodes)
		}
	}
	closed := a.apply(r)
	hang, release := f.make, f.end
	f.make = func(ctx context.Context) error {
		err := closed.make(ctx)
		workload.Sleep(ctx, 5*time.Second) // the nodes notice the closed ports
		return errors.Join(err, hang(ctx))
	}
	f.end = func(ctx context.Context) (bool, string, error) {
		_, _, _ = closed.end(ctx) // removing packet rules cannot fail
		return release(ctx)
	}
	return f, nil
}
