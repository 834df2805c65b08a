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

// Facts describes a node for diagnostics. It contains no secrets.
type Facts struct {
	ClusterName, DataDir           string
	RaftBind, RaftAdvertise        string
	GossipBind, GossipAdvertise    string
	GossipKeyID                    string   // fingerprint of the gossip key; empty if there is no key
	GossipMembers                  []string // server IDs, sorted
	State                          string   // follower, candidate, leader or shutdown
	Leader                         string   // server ID; empty if no leader is known
	Term                           uint64
	LastLog, Commit, Applied, Snap uint64
	RaftTimeout                    time.Duration // Raft's heartbeat timeout
	LastContact                    time.Duration // time since the last message from the leader
	Heard                          bool          // the node has heard from a leader at least once
	Match                          map[string]uint64
	Stalled                        map[string]time.Duration // on the leader: how long replication to each member has made no progress
	Receiving                      map[string]bool          // on the leader: the members that are receiving a large message
	WantedVoters                   int
	HistoryTrouble                 string
	Faults                         map[string]string // errors by kind; see SetFault
}

// Facts describes this node. It does not block.
func (n *Node) Facts() Facts {
	f := Facts{ClusterName: n.cfg.ClusterName, DataDir: n.cfg.DataDir,
		RaftBind: n.cfg.RaftAddr, RaftAdvertise: n.raftAddress, GossipBind: n.cfg.GossipAddr, GossipAdvertise: n.cfg.GossipAdvertise,
		RaftTimeout: n.cfg.HeartbeatTimeout, State: strings.ToLower(n.raft.State().String()), Term: n.raft.CurrentTerm(),
		LastLog: n.raft.LastIndex(), Commit: n.raft.CommitIndex(), Applied: n.raft.AppliedIndex()}
	_, id := n.raft.LeaderWithID()
	f.Leader = string(id)
	f.WantedVoters = n.WantedVoters()
	f.Faults = n.faults.ofSelf()
	f.Snap, _ = strconv.ParseUint(n.raft.Stats()["last_snapshot_index"], 10, 64)
	if at := n.raft.LastContact(); !at.IsZero() {
		f.Heard = true
		f.LastContact = time.Since(at)
	}
	if g := n.gossip; g != nil {
		f.GossipAdvertise = g.Address()
		f.GossipKeyID = g.KeyID()
		for _, m := range g.Members() {
			f.GossipMembers = append(f.GossipMembers, m.ID)
		}
	}
	if n.raft.State() == raft.Leader {
		f.Match = map[string]uint64{}
		f.Stalled = map[string]time.Duration{}
		f.Receiving = map[string]bool{}
		for _, s := range n.configuration().Servers {
			f.Match[string(s.ID)] = n.acks.Index(s.ID, f.Term)
			f.Stalled[string(s.ID)] = n.acks.Stalled(s.ID, f.Term, f.LastLog)
			f.Receiving[string(s.ID)] = n.acks.Receiving(s.ID)
		}
	}
	if n.history != nil {
		f.HistoryTrouble = n.history.trouble()
	}
	return f
}

// LostDataError describes a node that has restarted with an empty data directory, and so with a new server ID.
type LostDataError struct{ Name, OldID, NewID, APIAddress string }

func (e *LostDataError) Error() string {
	return fmt.Sprintf("node %s has lost its data, but the other nodes may still be serving; to repair it, an administrator must run "+
		"`seatkeeper operator raft replace-peer %s %s` with --addr and the address of another node", e.Name, e.OldID, e.NewID)
}

// LostData returns nil, unless this node belongs to no cluster, and a peer has expected a server with the same name at its
// address. Without that evidence, the node may just be new.
func (n *Node) LostData() *LostDataError {
	if n.locator == nil {
		return nil
	}

	old := n.locator.ExpectedInstead()
	if name, _, ok := storage.SplitID(old); !ok || name != n.cfg.Name || len(n.configuration().Servers) > 0 {
		return nil
	}
	return &LostDataError{Name: n.cfg.Name, OldID: old, NewID: n.id, APIAddress: n.cfg.APIAddress}
}

// RaftStats returns the Raft library's statistics.
func (n *Node) RaftStats() map[string]string { return n.raft.Stats() }

// Clocks returns the current readings of the node's wall clock and monotonic clock.
func (n *Node) Clocks() (wall time.Time, mono time.Duration) {
	return n.clocks.Wall(), n.clocks.Mono()
}

// DiskTried is the result of probing the data directory's disk.
type DiskTried struct {
	Dir         string
	Free, Total uint64
	NearlyFull  bool            // the node currently treats the disk as nearly full; see LowSpace
	Syncs       []time.Duration // sorted
	Err         error
}

// TryDisk measures the free space and the fsync latency of the data directory. Concurrent callers share one probe.
// If the disk is hung, TryDisk returns an error and only one goroutine stays blocked.
func (n *Node) TryDisk(ctx context.Context) DiskTried {
	d := tryDir(ctx, n.cfg, &n.tryingDisk)
	d.NearlyFull = n.space.own() != hasSpace
	return d
}

// TryDir is like TryDisk, for the data directory of a node that is not running.
func TryDir(ctx context.Context, dir string) DiskTried {
	return tryDir(ctx, Config{DataDir: dir}.withDefaults(), new(singleflight.Group))
}

func tryDir(ctx context.Context, cfg Config, trying *singleflight.Group) DiskTried {
	done := trying.DoChan("", func() (any, error) {
		d := DiskTried{Dir: cfg.DataDir}
		d.Free, d.Total, d.Err = cfg.DiskSpace(d.Dir)
		if d.Err == nil {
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
		return DiskTried{Dir: cfg.DataDir, Err: fmt.Errorf("the disk did not respond within %s and may be hung", storage.SyncBound+time.Second)}
	}
}

// Reach tests whether this node can reach the other members' ports. It also tests the join addresses until the node
// has found its cluster. After that, they may belong to hosts that have left.
func (n *Node) Reach(ctx context.Context) []transport.Reached {
	if n.gossip == nil {
		return nil
	}
	servers := n.advertised()
	join := n.cfg.Join
	if n.isMember(n.id) && (len(servers) == 1 || len(n.gossip.Members()) > 1) {
		join = nil
	}
	return transport.Dialer{TLS: n.cfg.RaftTLS}.Reach(ctx, servers, n.gossip, join)
}
