//go:build linux

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

// revertedAfter is how long the cluster works between the copy of the data directories and the revert.
const revertedAfter = 2 * time.Second

// revert restarts all followers from earlier copies of their data directories, as if their VMs were reverted to
// snapshots. They form a quorum that lacks committed entries, which only the former leader still has.
func revert(_ context.Context, a *attempt) (*active, error) {
	if len(a.free) < len(a.Cluster.Nodes) || len(a.free) < 3 || a.leader() == nil {
		return nil, errNotNow
	}
	var copied, reached uint64
	var victims []*node.Node
	f := &active{noMajority: true, make: func(ctx context.Context) error {
		copies, err := os.MkdirTemp("", "revert")
		if err != nil {
			return err
		}
		defer os.RemoveAll(copies)
		for _, x := range a.Cluster.Nodes {
			if err := a.Probe.WaitHealthy(ctx, startWait, a.Cluster.Nodes...); err != nil {
				return err
			}
			copied = a.Probe.Applied(x)
			if err := whileOff(x, func(data string) error { return os.CopyFS(filepath.Join(copies, x.Name), os.DirFS(data)) }); err != nil {
				return err
			}
			if err := x.Start(); err != nil {
				return err
			}
		}
		if err := a.Probe.WaitHealthy(ctx, startWait, a.Cluster.Nodes...); err != nil {
			return err
		}
		workload.Sleep(ctx, revertedAfter)
		witness := a.leader()
		if witness == nil {
			return nil
		}
		reached = a.Probe.Applied(witness)
		victims = slices.DeleteFunc(slices.Clone(a.Cluster.Nodes), func(x *node.Node) bool { return x == witness })
		errs := []error{killAll(victims)}
		for _, x := range victims {
			errs = append(errs, whileOff(x, func(data string) error { return replaceDir(data, filepath.Join(copies, x.Name)) }))
		}
		return errors.Join(errs...)
	}, end: func(context.Context) (bool, string, error) {
		return reached > copied, fmt.Sprintf("%d nodes were reverted from about entry %d to about entry %d", len(victims), reached, copied), startAll(victims)
	}}
	return f.on(a.Cluster.Nodes, a.Cluster.Nodes), nil
}

// whileOff kills a node and passes the backing directory of its data to the callback. The disk is unmounted, so that no
// cache serves old contents afterward.
func whileOff(x *node.Node, do func(data string) error) error {
	if err := errors.Join(x.Kill(), x.Disk.Unmount()); err != nil {
		return err
	}
	x.Disk.Settle()
	return do(x.Disk.Path("data"))
}

func replaceDir(dir, from string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return os.CopyFS(dir, os.DirFS(from))
}
