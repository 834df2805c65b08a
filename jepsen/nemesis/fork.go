//go:build linux

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// forkedLog is a log that a quorum continues from an earlier copy, while the other nodes are down.
type forkedLog struct {
	*attempt
	quorum, returning []*node.Node
	copies            string           // directory with a copy of each node's data
	auditSizes        map[string]int64 // by node name, at the time of the copy
}

// fork reverts a quorum while the other nodes are down, lets it serve, and then starts the other nodes. The leader must not
// change, and must report them. The checks assume that no response to a client is lost, so the clients are cut off while the
// lost entries are written. Finally, the returning nodes are reverted too, which lets them rejoin.
func fork(_ context.Context, a *attempt) (*active, error) {
	if len(a.free) < len(a.Cluster.Nodes) || len(a.free) < 3 {
		return nil, errNotNow
	}
	nodes := a.shuffled()
	l := &forkedLog{attempt: a, returning: nodes[:len(nodes)/2], quorum: nodes[len(nodes)/2:], auditSizes: map[string]int64{}}
	lostSideElects := a.rng.IntN(2) == 0
	f := &active{noMajority: true, make: func(ctx context.Context) (err error) {
		if l.copies, err = os.MkdirTemp("", "fork"); err != nil {
			return err
		}
		if err := l.writeLostEntries(ctx, lostSideElects); err != nil {
			return err
		}
		return errors.Join(l.revert(l.quorum), l.run(ctx, l.quorum, !lostSideElects))
	}, end: func(ctx context.Context) (bool, string, error) {
		defer os.RemoveAll(l.copies)
		leader, term := a.Probe.Leader()
		err := errors.Join(startAll(l.returning), l.awaitAlarms(ctx))
		if nowLeader, nowTerm := a.Probe.Leader(); nowLeader != leader || nowTerm != term {
			err = errors.Join(err, fmt.Errorf("the leader was %s in term %d, and is now %q in term %d", leader, term, nowLeader, nowTerm))
		}
		err = errors.Join(err, l.revert(l.returning), startAll(l.returning))
		return err == nil, fmt.Sprintf("%d returning nodes stayed out; they had the higher term: %v", len(l.returning), lostSideElects), err
	}}
	return f.on(a.Cluster.Nodes, a.Cluster.Nodes), nil
}

// writeLostEntries copies the data of all nodes, lets them continue without clients, and kills them.
func (l *forkedLog) writeLostEntries(ctx context.Context, elect bool) error {
	r := rules{}
	for _, g := range l.Clients {
		for _, x := range l.Cluster.Nodes {
			r.both(g.Name, x.Name, cut)
		}
	}
	l.Cluster.Switch.Apply(l.name, r)
	defer l.Cluster.Switch.Remove(l.name)
	if err := errors.Join(retry(ctx, l.queueIsEmpty), killAll(l.Cluster.Nodes)); err != nil {
		return err
	}
	for _, x := range l.Cluster.Nodes {
		if info, err := os.Stat(x.Audit); err == nil {
			l.auditSizes[x.Name] = info.Size()
		}
		if err := whileOff(x, func(data string) error { return os.CopyFS(filepath.Join(l.copies, x.Name), os.DirFS(data)) }); err != nil {
			return err
		}
	}
	return errors.Join(l.run(ctx, l.Cluster.Nodes, elect), killAll(l.Cluster.Nodes))
}

var queuedRequests = regexp.MustCompile(`(?m)^seatkeeper_pool_queued\{.*\} [1-9]`)

// queueIsEmpty returns an error while requests are waiting. The lost entries could grant them seats, which would set a fence.
func (l *forkedLog) queueIsEmpty(context.Context) error {
	leader := l.leader()
	if leader == nil {
		return errors.New("there is no leader")
	}
	status, metrics, err := l.Probe.Get(leader, "/metrics")
	if err == nil && (status != http.StatusOK || queuedRequests.Match(metrics)) {
		err = fmt.Errorf("the metrics do not show an empty queue (status %d)", status)
	}
	return err
}

// run starts nodes and waits until all of them have applied new entries. If elect is true, they first hold several elections.
func (l *forkedLog) run(ctx context.Context, nodes []*node.Node, elect bool) error {
	if err := errors.Join(startAll(nodes), l.Probe.WaitHealthy(ctx, startWait, nodes...)); err != nil {
		return err
	}
	c, err := l.admin()
	if err != nil {
		return err
	}
	defer c.Close(ctx)
	for i := 0; elect && i < 3 && err == nil; i++ {
		err = retry(ctx, func(ctx context.Context) error {
			_, err := c.Cluster().TransferLeadership(ctx, &pb.TransferLeadershipRequest{})
			return err
		})
	}
	workload.Sleep(ctx, revertedAfter)
	return errors.Join(err, l.Probe.WaitHealthy(ctx, startWait, nodes...))
}

// revert puts back the data and the audit log that nodes had at the time of the copy.
func (l *forkedLog) revert(nodes []*node.Node) (err error) {
	for _, x := range nodes {
		err = errors.Join(err, whileOff(x, func(data string) error { return replaceDir(data, filepath.Join(l.copies, x.Name)) }))
		if size, audited := l.auditSizes[x.Name]; audited {
			err = errors.Join(err, os.Truncate(x.Audit, size))
		}
	}
	return err
}

// awaitAlarms waits until the cluster reports that each returning node stays out.
func (l *forkedLog) awaitAlarms(ctx context.Context) error {
	c, err := l.admin()
	if err != nil {
		return err
	}
	defer c.Close(ctx)
	return retry(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		status, err := c.Cluster().Status(ctx, &pb.StatusRequest{})
		for _, x := range l.returning {
			reports := func(alarm *pb.Alarm) bool {
				return strings.HasPrefix(alarm.Text, "node "+x.Name+"-") && strings.Contains(alarm.Text, "stays out")
			}
			if !slices.ContainsFunc(status.GetActiveAlarms(), reports) {
				return errors.Join(err, fmt.Errorf("no alarm says that %s stays out: %q", x.Name, status.GetActiveAlarms()))
			}
		}
		return nil
	})
}

func startAll(nodes []*node.Node) (err error) {
	for _, x := range nodes {
		err = errors.Join(err, x.Start())
	}
	return err
}

func killAll(nodes []*node.Node) (err error) {
	for _, x := range nodes {
		err = errors.Join(err, x.Kill())
	}
	return err
}
