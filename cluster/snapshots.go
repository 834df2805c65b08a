package cluster

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"
)

// snapshotCheckInterval is how often the growth of the log is looked at: at full load it grows by a
// few MiB meanwhile.
const snapshotCheckInterval = time.Second

// maxTrailing bounds, roughly, the bytes of log kept behind a snapshot for followers that were away. A
// bound on entries alone would allow hundreds of megabytes, which every start reads through.
const maxTrailing = 64 << 20

// snapshotBySize has raft write a snapshot when the log since the last one has reached both
// SnapshotBytes and the size of that snapshot. Raft itself only counts entries, which hold up to 512
// commands each, so a replay could take very long. The second condition keeps snapshots from more than
// doubling what is written. Each node waits for a random extra of up to half, so that they do not all
// write at once.
//
// A new lineage is saved at once: at its next start the node must know, before it votes or serves,
// whether the cluster was recovered without it.
func (n *Node) snapshotBySize(ctx context.Context, snapshots raft.SnapshotStore) {
	ticker := time.NewTicker(snapshotCheckInterval)
	defer ticker.Stop()
	lateness := func() float64 { return 1 + rand.Float64()/2 }
	late := lateness()
	saved := n.storedOrigin
	var log growth
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		grown := n.fsm.Unsaved()
		n.metrics.unsaved.Set(float64(grown))
		log.update(n.fsm.Status().AppliedIndex, grown)
		if !log.trailingSet && log.entries() > n.cfg.SnapshotThreshold/2 { // raft will have one made soon
			log.trailingSet = true
			n.keepTrailing(log, newestSnapshot(snapshots).Size)
		}
		enough := int64(float64(grown) / late)
		now := n.origin()
		newLineage := now.Recoveries != saved.Recoveries || now.Lineage != saved.Lineage
		if !newLineage && (enough < n.cfg.SnapshotBytes || n.replaying() || enough < newestSnapshot(snapshots).Size) {
			continue // the disk is asked last, and seldom
		}
		late = lateness()
		n.keepTrailing(log, newestSnapshot(snapshots).Size)
		if err := n.waitFuture(ctx, n.raft.Snapshot()); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) && ctx.Err() == nil {
			n.log.Warn("the log could not be shortened by a snapshot; it is tried again", "log_bytes", grown, "error", err)
			continue
		}
		saved = now
	}
}

// newestSnapshot describes the newest snapshot, by zeros if there is none.
func newestSnapshot(snapshots raft.SnapshotStore) raft.SnapshotMeta {
	list, err := snapshots.List()
	if err != nil || len(list) == 0 {
		return raft.SnapshotMeta{}
	}
	return *list[0]
}

// growth measures the entries that were applied since there was a snapshot.
type growth struct {
	from, to    uint64 // indexes
	had, bytes  int64  // in no snapshot, at from and at to
	trailingSet bool   // keepTrailing was called, halfway to raft's own threshold
}

// update takes in how far the log is.
func (g *growth) update(applied uint64, unsaved int64) {
	if unsaved < g.bytes || g.to == 0 {
		*g = growth{from: applied, had: unsaved}
	}
	g.to, g.bytes = applied, unsaved
}

func (g *growth) entries() uint64 { return g.to - g.from }

// entriesIn is how many entries of this size have so many bytes.
func (g *growth) entriesIn(bytes int64) uint64 {
	return uint64(float64(bytes) * float64(g.entries()) / float64(max(1, g.bytes-g.had)))
}

// keepTrailing sets how many entries raft keeps behind the next snapshot: TrailingLogs, or as many
// bytes as the state has. While a snapshot travels over a slow link newer ones are written. The log
// since the first must still be there when it arrives, or the member would get snapshots forever.
func (n *Node) keepTrailing(log growth, state int64) {
	if log.entries() == 0 {
		return
	}
	keep := max(n.cfg.TrailingLogs, log.entriesIn(state))
	keep = max(min(keep, log.entriesIn(maxTrailing)), MaxEntriesInFlight+1)
	rc := n.raft.ReloadableConfig()
	if rc.TrailingLogs == keep {
		return
	}
	rc.TrailingLogs = keep
	if err := n.raft.ReloadConfig(rc); err != nil {
		n.log.Warn("the number of log entries that are kept stays as it was", "error", err)
	}
}

// replaying reports whether this node is far behind what is committed, as after its start. A snapshot
// would only delay it then.
func (n *Node) replaying() bool {
	return n.raft.AppliedIndex()+MaxEntriesInFlight < n.raft.CommitIndex()
}
