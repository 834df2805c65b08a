package notify

import (
	"context"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
)

// An outage tracks the notification that the cluster has no leader. Without a leader, the notification cannot be stored
// in the replicated state, so only the node that sent it can report the resolution.
type outage struct {
	since  time.Time // when this node lost its leader; zero while it has one
	notice Notice    // the notification or its resolution; zero if there is nothing to send
	tried  attempts
	// The count field is the number of outages that this node has reported during the leader's epoch.
	epoch uint64
	count int
}

// reportOutage sends the notification that the cluster has no leader, and later its resolution. The result is true if
// the delivery is failing.
func (n *Notifier) reportOutage(ctx context.Context, hook config.Notify) (failing bool) {
	o := &n.outage
	_, led := n.node.Leader()
	if led {
		o.since = time.Time{}
	} else if o.since.IsZero() {
		o.since = time.Now()
	}
	firing := o.notice.ID != "" && o.notice.Resolves == ""
	switch {
	case !hook.Wanted(), led && !hook.Resolved:
		o.notice, o.tried = Notice{}, attempts{}
	case led && firing:
		o.notice, o.tried = o.notice.resolution(timestamp()), attempts{}
	case !led && !firing && time.Since(o.since) >= n.Delay(alarms.NoLeader) && n.speaksForPeers():
		o.notice, o.tried = n.newOutageNotice(), attempts{}
	}
	if o.notice.ID != "" {
		n.tryDeliver(ctx, hook, o.notice, &o.tried)
	}
	return o.tried.failing()
}

// speaksForPeers reports whether this node has the lowest ID among the nodes that can reach each other.
func (n *Notifier) speaksForPeers() bool {
	peers := n.node.Peers()
	return len(peers) > 0 && !slices.ContainsFunc(peers, func(p cluster.Peer) bool { return p.Health == "alive" && p.ID < n.node.ID() })
}

// newOutageNotice derives the ID from the last leader's epoch, so that both sides of a network partition send the same
// ID. A node that is disconnected from the same leader again uses a new ID.
func (n *Notifier) newOutageNotice() Notice {
	o, st := &n.outage, n.node.ReadStale(func(*lease.Ledger) {})
	if o.epoch != st.Epoch.Index {
		o.epoch, o.count = st.Epoch.Index, 0
	}
	id := digest(st.ClusterID, alarms.NoLeader, st.Epoch.Index)
	o.count++
	if o.count > 1 {
		id = digest(id, o.count)
	}
	notice := noticeOf(alarms.WithoutLeader(n.node.ID(), n.node.Peers()))
	notice.ID = id
	notice.Time = o.since.UTC().Truncate(time.Second)
	return notice
}
