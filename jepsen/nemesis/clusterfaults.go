//go:build linux

package nemesis

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/network"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func clusterFamilies() []Family {
	return []Family{
		{Name: "transfer", For: time.Second, begin: transfer},
		{Name: "leader-flap", For: time.Second, Alone: true, begin: leaderFlap},
		{Name: "membership", For: 2 * time.Second, begin: membership},
		{Name: "empty-disk", For: 2 * time.Second, Alone: true, begin: emptyDisk},
		{Name: "backup-restore", For: 30 * time.Second, Alone: true, begin: backupRestore},
		{Name: "old-nodes-return", For: 8 * time.Second, Alone: true, begin: oldNodesReturn},
	}
}

// admin returns a client for the operator API that connects from a namespace unaffected by faults.
func (w *World) admin() (*client.Client, error) {
	return client.New(client.Config{Addresses: w.Cluster.Addresses(), Dial: func(ctx context.Context, address string) (net.Conn, error) {
		return w.Spare.Namespace.DialContext(ctx, "tcp", address)
	}})
}

// transfer transfers leadership, as an operator would.
func transfer(_ context.Context, a *attempt) (*active, error) {
	before, _ := a.Probe.Leader()
	if before == "" {
		return nil, errNotNow
	}
	f := &active{make: func(ctx context.Context) error {
		c, err := a.admin()
		if err != nil {
			return err
		}
		defer c.Close(ctx)
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		_, err = c.Cluster().TransferLeadership(ctx, &pb.TransferLeadershipRequest{})
		if client.ReasonOf(err) == client.UnknownOutcome {
			return nil // the response can be lost in the transfer, so the end function checks which node is the leader
		}
		return err
	}, end: func(context.Context) (bool, string, error) {
		after, _ := a.Probe.Leader()
		return after != "" && after != before, fmt.Sprintf("the leader was %s and is now %s", before, after), nil
	}}
	return f, nil
}

// leaderFlap repeatedly isolates the current leader for a short time.
func leaderFlap(_ context.Context, a *attempt) (*active, error) {
	const times = 4
	var seen []string
	f := &active{make: func(ctx context.Context) error {
		for range times {
			id, _ := a.Probe.Leader()
			x := a.Cluster.Node(id)
			if id == "" || x == nil {
				workload.Sleep(ctx, 300*time.Millisecond)
				continue
			}
			seen = append(seen, id)
			r := rules{}
			for _, y := range a.Cluster.Nodes {
				if y != x {
					r[network.Link{From: x.Name, To: y.Name}] = cut
					r[network.Link{From: y.Name, To: x.Name}] = cut
				}
			}
			a.Cluster.Switch.Apply(a.name, r)
			workload.Sleep(ctx, 900*time.Millisecond)
			a.Cluster.Switch.Remove(a.name)
			workload.Sleep(ctx, 400*time.Millisecond)
		}
		return nil
	}, end: func(context.Context) (bool, string, error) {
		a.Cluster.Switch.Remove(a.name)
		id, _ := a.Probe.Leader()
		seen = append(seen, id)
		changes := 0
		for i := 1; i < len(seen); i++ {
			if seen[i] != seen[i-1] {
				changes++
			}
		}
		return changes > 0, "leaders: " + strings.Join(seen, ", "), nil
	}}
	return f.withoutQuorum(), nil
}

// removeMember removes a member from the cluster, as an operator would. The request is retried, because the server
// refuses to remove a member until gossip has declared the member failed.
func (w *World) removeMember(ctx context.Context, id string) error {
	c, err := w.admin()
	if err != nil {
		return err
	}
	defer c.Close(ctx)
	for {
		_, err = c.Cluster().RemovePeer(ctx, &pb.RemovePeerRequest{Id: id})
		if err != nil && strings.Contains(err.Error(), "no member is called") {
			return nil // an earlier attempt succeeded, but its response was lost
		}
		if err == nil || ctx.Err() != nil {
			return err
		}
		workload.Sleep(ctx, 500*time.Millisecond)
	}
}

// membership adds a node to the cluster and then removes it.
func membership(_ context.Context, a *attempt) (*active, error) {
	var added *node.Node
	f := &active{make: func(context.Context) (err error) {
		if added, err = a.Cluster.Invite(); err != nil {
			return err
		}
		return added.Start()
	}, end: func(ctx context.Context) (bool, string, error) {
		if added == nil {
			return false, "no node was added", nil
		}
		err := a.Probe.WaitHealthy(ctx, startWait, added)
		role, id := a.Probe.Role(added.Name), a.Probe.ServerID(added)
		err = errors.Join(err, added.Kill())
		if id != "" {
			err = errors.Join(err, a.removeMember(ctx, id))
		}
		return role == "learner" || role == "follower", fmt.Sprintf("%s joined as %q and was removed", id, role), errors.Join(err, a.Cluster.Dismiss(added))
	}}
	return f, nil
}

// emptyDisk wipes a node's disk. The node must not vote under its old identity. The node joins as a new member after
// the operator has removed its old identity from the cluster.
func emptyDisk(_ context.Context, a *attempt) (*active, error) {
	x := a.anyFree()
	if x == nil {
		return nil, errNotNow
	}
	before, files := a.Probe.ServerID(x), 0
	if before == "" {
		return nil, errNotNow
	}
	one := []*node.Node{x}
	f := &active{make: func(context.Context) (err error) {
		if err := x.Kill(); err != nil {
			return err
		}
		if files, err = x.Disk.Wipe(); err != nil {
			return err
		}
		return x.Start()
	}, end: func(ctx context.Context) (bool, string, error) {
		bounded, cancel := context.WithTimeout(ctx, 2*startWait)
		defer cancel()
		err := a.removeMember(bounded, before)
		err = errors.Join(err, a.Probe.WaitHealthy(ctx, startWait, x))
		after := a.Probe.ServerID(x)
		if after == before {
			err = errors.Join(err, fmt.Errorf("%s kept its old ID after its disk was wiped", x.Name))
		}
		return after != "" && after != before, fmt.Sprintf("%d files deleted; %s is now %s, with the role %s", files, before, after, a.Probe.Role(x.Name)), err
	}}
	return f.on(one, one), nil
}

// backupRestore takes a backup, lets the workload continue, and then restores the backup while clients are active.
func backupRestore(_ context.Context, a *attempt) (*active, error) {
	var backup bytes.Buffer
	f := &active{make: func(ctx context.Context) error {
		c, err := a.admin()
		if err != nil {
			return err
		}
		defer c.Close(ctx)
		return c.SaveSnapshot(ctx, &backup)
	}, end: func(ctx context.Context) (bool, string, error) {
		if backup.Len() == 0 {
			return false, "no backup was made", nil
		}
		c, err := a.admin()
		if err != nil {
			return false, "", err
		}
		defer c.Close(ctx)
		r, err := c.RestoreSnapshot(ctx, bytes.NewReader(backup.Bytes()), false)
		if err != nil {
			return false, fmt.Sprintf("a backup of %d bytes was not restored: %v", backup.Len(), err), nil
		}
		workload.Sleep(ctx, time.Duration(r.CheckoutsWaitMs)*time.Millisecond) // the fault lasts until the restored cluster allows checkouts again
		return r.RaftIndex > r.BackupRaftIndex, fmt.Sprintf("the state at index %d was restored at index %d (%d sessions, %d leases); checkouts were fenced for %d ms",
			r.BackupRaftIndex, r.RaftIndex, r.Sessions, r.Leases, r.CheckoutsWaitMs), nil
	}}
	return f, nil
}

// All returns the regular kinds of fault. Faults that cannot be undone come last.
func All() []Family {
	var all []Family
	for _, list := range [][]Family{networkFamilies(), processFamilies(), diskFamilies(), degradedFamilies(), clockFamilies(), clusterFamilies()} {
		all = append(all, list...)
	}
	return all
}

// Named returns the kinds of fault with the given names, or an error if a name is unknown.
func Named(names ...string) ([]Family, error) {
	var list []Family
	for _, name := range names {
		found := false
		for _, f := range append(All(), Stories()...) {
			if f.Name == name {
				list, found = append(list, f), true
			}
		}
		if !found {
			return nil, fmt.Errorf("unknown fault %q; contributing/testing.md lists the names", name)
		}
	}
	return list, nil
}
