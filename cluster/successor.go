package cluster

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// successorInterval is how often the leader checks which voters could take over. A voter counts as caught up if it
	// has the entries that were committed one to two intervals ago.
	successorInterval = 500 * time.Millisecond
	// tieBreakerPause is the minimum time between a tie-breaker's attempts to transfer leadership. Raft rejects entries
	// during each attempt, so a voter that cannot take over must not be tried continuously.
	tieBreakerPause = 10 * time.Second
)

// succession ranks the voters that could take over from this leader.
type succession struct {
	node          *Node
	caughtUpIndex atomic.Uint64 // a voter that has this entry can take over
}

// successor is a voter that responds to this leader and could therefore take over.
type successor struct {
	raft.Server
	ready      bool // the voter is healthy and has caught up
	disk       fullness
	tieBreaker bool
	index      uint64
}

// successors returns the voters that could take over, best first. A voter that is ready is best, then one with more
// disk space, then one that is not a tie-breaker, and then the one with the longest log. Disk space comes first because
// a leader with a nearly full disk would transfer leadership again.
func (sc *succession) successors() (list []successor) {
	n := sc.node
	disks := n.space.disks()
	term := n.raft.CurrentTerm()
	now := time.Now()
	for _, p := range n.Peers() {
		if !p.Voter || p.ID == n.id || !n.inContact(p.ID) {
			continue
		}
		h := n.membership.healthOf(p, term, now)
		list = append(list, successor{Server: raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Address)},
			ready: h.Healthy && h.LastIndex >= sc.caughtUpIndex.Load(), disk: disks[p.ID], tieBreaker: p.TieBreaker, index: h.LastIndex})
	}
	slices.SortStableFunc(list, func(a, b successor) int {
		return cmp.Or(trueFirst(a.ready, b.ready), cmp.Compare(a.disk, b.disk), trueFirst(!a.tieBreaker, !b.tieBreaker), cmp.Compare(b.index, a.index))
	})
	return list
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// run keeps caughtUpIndex current until ctx is done. If this node is a tie-breaker and the leader, it also
// transfers leadership.
func (sc *succession) run(ctx context.Context) {
	n := sc.node
	ticker := time.NewTicker(successorInterval)
	defer ticker.Stop()
	var committed uint64 // the commit index at the previous check
	var tried time.Time
	for wasLeading := false; ; wasLeading = n.Leading() {
		committed = n.raft.CommitIndex()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		sc.caughtUpIndex.Store(committed)
		tieBreakerLeads := n.cfg.TieBreaker && wasLeading && n.Leading()
		if !tieBreakerLeads || n.restoring.Load() || time.Since(tried) < tieBreakerPause {
			continue
		}
		// A voter with less disk space than this node would transfer leadership back.
		list := sc.successors()
		own := n.space.own()
		at := slices.IndexFunc(list, func(s successor) bool { return s.ready && !s.tieBreaker && s.disk <= own })
		if at < 0 {
			continue
		}
		tried = time.Now()
		n.log.Info("transferring leadership because this node is a tie-breaker", "to", list[at].ID)
		if err := n.TransferLeadership(ctx, string(list[at].ID)); err != nil && ctx.Err() == nil {
			n.log.Warn("leadership transfer failed: this tie-breaker may still be the leader", "error", err, "again_in", tieBreakerPause)
		}
	}
}
