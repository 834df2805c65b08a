//go:build linux

package nemesis

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

// oldNodesReturn recovers the cluster on one node, as if the other nodes were permanently lost. The fault then restarts
// the other nodes with their old data, and they form a quorum of the old cluster. The recovered node and the old nodes
// do not have each other in their join lists. When the fault ends, the old nodes are wiped and join the recovered
// cluster.
func oldNodesReturn(_ context.Context, a *attempt) (*active, error) {
	if len(a.free) < len(a.Cluster.Nodes) || len(a.free) < 3 {
		return nil, errNotNow
	}
	var left *node.Node
	var old []*node.Node
	before := map[*node.Node]int{}
	f := &active{make: func(ctx context.Context) error {
		if err := a.all((*node.Node).Kill); err != nil {
			return err
		}
		x, index, err := a.newest()
		if err == nil {
			err = recoverNode(x, index+recoveryIndexGap)
		}
		if err != nil {
			return err
		}
		left = x
		old = slices.DeleteFunc(slices.Clone(a.Cluster.Nodes), func(x *node.Node) bool { return x == left })
		left.Env = joining(left)
		if err := errors.Join(left.Start(), a.Probe.WaitHealthy(ctx, startWait, left)); err != nil {
			return err
		}
		var errs []error
		for _, x := range old {
			before[x], x.Env = len(x.Exits()), joining(old...)
			errs = append(errs, x.Start())
		}
		return errors.Join(errs...)
	}, end: func(ctx context.Context) (bool, string, error) {
		if len(old) == 0 {
			return false, "no node was recovered", a.all((*node.Node).Start)
		}
		ended := 0
		var told []string
		var errs []error
		for _, x := range old {
			exits := x.Exits()[before[x]:]
			if !x.Running() && len(exits) > 0 && exits[len(exits)-1].ForGood() {
				ended++
			}
			told = append(told, fmt.Sprintf("%s was restarted (exits: %d, running: %t)", x.Name, len(exits), x.Running()))
			errs = append(errs, x.Kill())
			_, err := x.Disk.Wipe()
			x.Env = nil
			errs = append(errs, err, x.Start())
		}
		left.Env = nil
		errs = append(errs, a.Probe.WaitHealthy(ctx, startWait, a.Cluster.Nodes...), a.waitVoting(ctx, old))
		return ended > 0 && ended == len(old), fmt.Sprintf("recovered on %s; %s", left.Name, strings.Join(told, ", ")), errors.Join(errs...)
	}}
	return f.on(a.Cluster.Nodes, a.Cluster.Nodes).withoutQuorum(), nil
}

// waitVoting waits until all given nodes are voters. Without the wait, the next fault could take down the only voter.
func (a *attempt) waitVoting(ctx context.Context, list []*node.Node) error {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	for _, x := range list {
		for role := a.Probe.Role(x.Name); role != "follower" && role != "leader"; role = a.Probe.Role(x.Name) {
			if ctx.Err() != nil {
				return fmt.Errorf("%s is not a voter after %v: its role is %q", x.Name, startWait, role)
			}
			workload.Sleep(ctx, 100*time.Millisecond)
		}
	}
	return nil
}

// joining returns the environment that restricts a node's join list to the given nodes.
func joining(list ...*node.Node) []string {
	var at []string
	for _, x := range list {
		at = append(at, netip.AddrPortFrom(x.Addr, node.GossipPort).String())
	}
	return []string{"SEATKEEPER_JOIN=" + strings.Join(at, ",")}
}

// newest returns the stopped node with the most recent log, comparing first the term and then the index. The most
// recent log contains every acknowledged write.
func (a *attempt) newest() (best *node.Node, index uint64, err error) {
	var term uint64
	for _, x := range a.Cluster.Nodes {
		var plan struct {
			Term  uint64 `json:"last_term,string"`
			Index uint64 `json:"last_index,string"`
		}
		out, err := x.Command("operator", "recover", "--config", x.Config, "--dry-run", "-o", "json")
		if err == nil {
			err = json.Unmarshal(out, &plan)
		}
		if err != nil {
			return nil, 0, err
		}
		if best == nil || plan.Term > term || plan.Term == term && plan.Index > index {
			best, term, index = x, plan.Term, plan.Index
		}
	}
	return best, index, nil
}

// recoveryIndexGap is how far a recovery advances the log index.
const recoveryIndexGap = 1 << 32

// recoverNode runs "operator recover" on a stopped node, which makes the node the only voter. The node's log continues
// at the given index. After the recovery, checkouts are blocked for the longest TTL plus grace period of any license.
func recoverNode(x *node.Node, index uint64) error {
	// Recovery applies the node's whole log. Save the log first, because the reference model also needs the entries
	// that the node had not applied when it was killed.
	log, err := x.Command("debug", "log", "--tail", "--data-dir", x.DataDir())
	if err == nil {
		err = os.WriteFile(x.BeforeRecovery(index), log, 0o644)
	}
	if err == nil {
		_, err = x.Command("operator", "recover", "--config", x.Config, "--yes", "--fence", "1s")
	}
	return err
}
