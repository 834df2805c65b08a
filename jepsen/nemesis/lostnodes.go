//go:build linux

package nemesis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
)

// Lost describes the first nodes that did not come back after a fault, or returns "" if all did. No fault is injected after
// that, because its failures would only hide the cause.
func (n *Nemesis) Lost() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.lost
}

func (n *Nemesis) stopped(ctx context.Context) bool { return ctx.Err() != nil || n.Lost() != "" }

// awaitCluster waits until the cluster is healthy. No fault may be active.
func (n *Nemesis) awaitCluster(ctx context.Context, after string) error {
	err := n.w.Probe.WaitHealthy(ctx, recoverWait, n.w.Cluster.Nodes...)
	if err == nil || ctx.Err() != nil {
		return err
	}
	missing := slices.DeleteFunc(slices.Clone(n.w.Cluster.Nodes), n.w.Probe.Ready)
	return cmp.Or(n.lose(missing, after), err)
}

// awaitTargets waits until the nodes of a fault are reachable. They need not be ready, because an overlapping fault may
// prevent a quorum. If another fault targets one of the nodes, that fault waits for it instead.
func (n *Nemesis) awaitTargets(ctx context.Context, fault history.Fault) error {
	missing := slices.DeleteFunc(slices.Clone(n.w.Cluster.Nodes), func(x *node.Node) bool { return !slices.Contains(fault.Nodes, x.Name) })
	waitUntil(ctx, recoverWait, func() bool {
		missing = slices.DeleteFunc(missing, func(x *node.Node) bool { return n.targeted(x) || n.w.Probe.Answers(x) })
		return len(missing) == 0
	})
	if ctx.Err() != nil {
		return nil
	}
	return n.lose(missing, "fault "+fault.ID)
}

func (n *Nemesis) targeted(x *node.Node) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.busy[x.Name] > 0
}

// lose records that nodes did not come back, and returns that as an error. It returns nil if there are no such nodes.
func (n *Nemesis) lose(nodes []*node.Node, after string) error {
	if len(nodes) == 0 {
		return nil
	}
	var list []string
	for _, x := range nodes {
		list = append(list, fmt.Sprintf("%s did not come back within %v after %s, and its last log line is %q", x.Name, recoverWait, after, x.LastLogLine()))
	}
	text := strings.Join(list, "; ")
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lost = cmp.Or(n.lost, text)
	return errors.New(text)
}
