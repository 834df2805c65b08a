package cluster

import (
	"math"
	"sync/atomic"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// historyMargin is how far above the low-space threshold the history keeps a disk's free space. The margin exceeds
// spaceHysteresis, so that giving up space also clears the disk alarm.
const historyMargin = 1.3

// historyLink connects the usage history to its node. The store is opened first, because the node's state machine
// writes to it.
type historyLink struct {
	store *history.Store
	node  atomic.Pointer[Node]
}

func (h *historyLink) config(cfg Config) history.Config {
	return history.Config{Retention: cfg.History, Wall: cfg.wall, Headroom: h.headroom,
		View: func() history.View { return viewOf(h.node.Load().fsm) }}
}

func viewOf(machine *fsm.FSM) (v history.View) {
	st := machine.Read(func(b *lease.Book) { v.Ledger = fsm.Freeze(b) })
	v.Cluster, v.Index = st.ClusterID, st.AppliedIndex
	return v
}

// headroom returns how many more bytes the history may take before Raft's disk comes close to being nearly full.
func (h *historyLink) headroom() int64 {
	n := h.node.Load()
	if n.cfg.DataDir == "" {
		return math.MaxInt64
	}
	free, total, err := n.cfg.DiskSpace(n.cfg.DataDir)
	if err != nil || total == 0 {
		return math.MaxInt64
	}
	low := n.lowSpace.Load()
	return int64(free) - int64(historyMargin*min(float64(low.MiB)*(1<<20), float64(low.Percent)/100*float64(total)))
}

func (h *historyLink) trouble() string { return "" }

// History returns this node's usage history, or nil if it keeps none.
func (n *Node) History() *history.Store {
	if n.history == nil {
		return nil
	}
	return n.history.store
}
