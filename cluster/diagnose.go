package cluster

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/singleflight"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

// Facts describe a node for diagnosis. They contain no secret.
type Facts struct {
	ClusterName, DataDir           string
	RaftBind, RaftAdvertise        string
	GossipBind, GossipAdvertise    string
	GossipKeyID                    string   // equal where the gossip key is; empty: none
	GossipMembers                  []string // server ids, sorted
	State                          string   // follower, candidate, leader or shutdown
	Leader                         string   // server id; empty: none is known
	Term                           uint64
	LastLog, Commit, Applied, Snap uint64
	RaftTimeout                    time.Duration // how long it waits for its leader
	LastContact                    time.Duration // since the leader was heard of
	Heard                          bool          // a leader was ever heard of
	Match                          map[string]uint64
	HistoryTrouble                 string
	Faults                         map[string]string // errors by kind; see SetFault
}

// Facts describes this node; it does not block.
func (n *Node) Facts() Facts {
	f := Facts{ClusterName: n.cfg.ClusterName, DataDir: n.cfg.DataDir,
		RaftBind: n.cfg.RaftAddr, RaftAdvertise: n.raftAddress, GossipBind: n.cfg.GossipAddr, GossipAdvertise: n.cfg.GossipAdvertise,
		RaftTimeout: n.cfg.HeartbeatTimeout, State: strings.ToLower(n.raft.State().String()), Term: n.raft.CurrentTerm(),
		LastLog: n.raft.LastIndex(), Commit: n.raft.CommitIndex(), Applied: n.raft.AppliedIndex()}
	_, id := n.raft.LeaderWithID()
	f.Leader = string(id)
	f.Faults, _ = n.faults.ofSelf()
	f.Snap, _ = strconv.ParseUint(n.raft.Stats()["last_snapshot_index"], 10, 64)
	if at := n.raft.LastContact(); !at.IsZero() {
		f.Heard, f.LastContact = true, time.Since(at)
	}
	if g := n.gossip; g != nil {
		f.GossipAdvertise, f.GossipKeyID = g.Address(), g.KeyID()
		for _, m := range g.Members() {
			f.GossipMembers = append(f.GossipMembers, m.ID)
		}
	}
	if n.raft.State() == raft.Leader {
		f.Match = map[string]uint64{}
		for _, s := range n.configuration().Servers {
			f.Match[string(s.ID)] = n.acks.Index(s.ID, f.Term)
		}
	}
	if n.history != nil {
		f.HistoryTrouble = n.history.Trouble()
	}
	return f
}

// RaftStats are raft's own numbers.
func (n *Node) RaftStats() map[string]string { return n.raft.Stats() }

// Clocks reads the node's two clocks.
func (n *Node) Clocks() (wall time.Time, mono time.Duration) {
	return n.clocks.Wall(), n.clocks.Mono()
}

// DiskTried is what became of trying the disk of the data directory.
type DiskTried struct {
	Dir         string
	Free, Total uint64
	NearlyFull  bool            // what the node goes by; see LowSpace
	Syncs       []time.Duration // sorted
	Err         error
}

// TryDisk syncs a few small writes in the data directory and looks at its space. Callers at the same
// time share one try, so a disk that hangs costs one goroutine until it is back, and an error now.
func (n *Node) TryDisk(ctx context.Context) DiskTried {
	d := tryDir(ctx, n.cfg, &n.tryingDisk)
	d.NearlyFull = fullness(n.disk.Load()) != hasSpace
	return d
}

// TryDir is TryDisk for a directory whose node does not run.
func TryDir(ctx context.Context, dir string) DiskTried {
	return tryDir(ctx, Config{DataDir: dir}.withDefaults(), new(singleflight.Group))
}

func tryDir(ctx context.Context, cfg Config, trying *singleflight.Group) DiskTried {
	done := trying.DoChan("", func() (any, error) {
		d := DiskTried{Dir: cfg.DataDir}
		if d.Free, d.Total, d.Err = cfg.DiskSpace(d.Dir); d.Err == nil {
			d.Syncs, d.Err = cfg.SyncProbe(d.Dir)
		}
		slices.Sort(d.Syncs)
		return d, nil
	})
	ctx, cancel := context.WithTimeout(ctx, storage.SyncBound+time.Second)
	defer cancel()
	select {
	case r := <-done:
		return r.Val.(DiskTried)
	case <-ctx.Done():
		return DiskTried{Dir: cfg.DataDir, Err: fmt.Errorf("the disk has not answered for %s: is it hung?", storage.SyncBound+time.Second)}
	}
}

// Reach tries the ports of the other members and the join addresses from this node.
func (n *Node) Reach(ctx context.Context) []transport.Reached {
	if n.gossip == nil {
		return nil
	}
	return transport.Dialer{TLS: n.cfg.RaftTLS}.Reach(ctx, n.advertised(), n.gossip, n.cfg.Join)
}
