package cluster

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// snapshotCheckInterval is how often the log size is checked. At full load, the log grows by a few MiB between two
// checks.
const snapshotCheckInterval = time.Second

// maxTrailing is roughly how many bytes of the log are kept after a snapshot, so that lagging followers can catch up.
// Limiting only the number of entries would allow hundreds of megabytes of log, which the node reads at every start.
const maxTrailing = 64 << 20

// snapshotBySize triggers a snapshot when the log has grown too much since the last snapshot. The growth must exceed
// both SnapshotBytes and the size of the last snapshot. Raft itself only counts entries. An entry holds up to 512
// commands, so without a size limit a restart could take very long. Waiting until the log is as large as the last
// snapshot ensures that snapshots at most double the bytes written to disk. Each node raises its threshold by a random
// 0 to 50%, so that the nodes do not all take snapshots at once.
//
// A recovery or restore may give the cluster a new lineage ID, which identifies its history. The node then takes a
// snapshot immediately. The node needs the saved lineage ID at its next start, to check whether the cluster was
// recovered without it.
func (n *Node) snapshotBySize(ctx context.Context, snapshots raft.SnapshotStore) {
	ticker := time.NewTicker(snapshotCheckInterval)
	defer ticker.Stop()
	lateness := func() float64 { return 1 + rand.Float64()/2 }
	late := lateness()
	saved := n.storedOrigin
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		log := n.fsm.Unsaved()
		n.metrics.unsaved.Set(float64(log.Bytes))
		if log.Entries > n.cfg.SnapshotThreshold/2 { // Raft will take a snapshot soon
			n.keepTrailing(log, newestSnapshot(snapshots).Size)
		}
		enough := int64(float64(log.Bytes) / late)
		now := n.Origin()
		newLineage := now.Recoveries != saved.Recoveries || now.Lineage != saved.Lineage
		// newestSnapshot reads the disk, so it is checked last.
		tooEarly := func() bool {
			return enough < n.cfg.SnapshotBytes || n.replaying() || enough < newestSnapshot(snapshots).Size
		}
		if !newLineage && tooEarly() {
			continue
		}
		late = lateness()
		n.keepTrailing(log, newestSnapshot(snapshots).Size)
		if err := n.waitFuture(ctx, n.raft.Snapshot()); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) && ctx.Err() == nil {
			n.log.Warn("failed to take a snapshot to compact the log; will retry", "log_bytes", log.Bytes, "error", err)
			continue
		}
		saved = now
	}
}

// newestSnapshot returns the metadata of the newest snapshot, or the zero value if there is none.
func newestSnapshot(snapshots raft.SnapshotStore) raft.SnapshotMeta {
	list, err := snapshots.List()
	if err != nil || len(list) == 0 {
		return raft.SnapshotMeta{}
	}
	return *list[0]
}

// entriesIn estimates how many entries fit in the given number of bytes, from the average size of the entries in log.
func entriesIn(bytes int64, log fsm.LogSize) uint64 {
	return uint64(float64(bytes) * float64(log.Entries) / float64(max(1, log.Bytes)))
}

// keepTrailing sets how many entries Raft keeps after the next snapshot. Raft keeps at least TrailingLogs entries, and
// more if their total size is smaller than the state. In either case, the kept entries take at most about maxTrailing
// bytes. The leader may take newer snapshots while it is still sending an older one over a slow link. When a follower
// has received a snapshot, the leader must still have the entries that follow it. If those entries were gone, the
// follower would need one snapshot after another.
func (n *Node) keepTrailing(log fsm.LogSize, state int64) {
	if log.Entries == 0 {
		return
	}
	keep := max(n.cfg.TrailingLogs, entriesIn(state, log))
	keep = max(min(keep, entriesIn(maxTrailing, log)), MaxEntriesInFlight+1)
	n.reloadRaft(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = keep })
}

// replaying reports whether this node is far behind the commit index, as it is after a restart. Taking a snapshot would
// only slow down a node that is catching up.
func (n *Node) replaying() bool {
	return n.raft.AppliedIndex()+MaxEntriesInFlight < n.raft.CommitIndex()
}
