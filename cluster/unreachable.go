package cluster

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

// A commitWatch detects that the cluster has a leader which does not reach this node. The evidence is that a peer keeps
// committing entries while this node hears from no leader. Even an idle leader commits an entry at every tick.
type commitWatch struct {
	committed map[string]transport.EntryID // by server ID
	advanced  time.Time                    // when a peer last reported a later entry than before
}

// observe records the positions of the peers, and returns them.
func (w *commitWatch) observe(peers []PeerPosition) []PeerPosition {
	if w.committed == nil {
		w.committed = map[string]transport.EntryID{}
	}
	for _, p := range peers {
		if before, known := w.committed[p.ID]; known && before.Before(p.Committed) {
			w.advanced = time.Now()
		}
		w.committed[p.ID] = p.Committed
	}
	return peers
}

// fault returns the error for FaultUnreachable, or nil if no peer has committed an entry recently.
func (w *commitWatch) fault(address string) error {
	if time.Since(w.advanced) > MaxStep {
		return nil
	}
	return fmt.Errorf("the other members are committing entries, but no leader has connected to this node at %s", address)
}
