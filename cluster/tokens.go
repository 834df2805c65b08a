package cluster

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// tokensInterval is how often a node checks whether the access tokens have changed.
const tokensInterval = time.Second

// Access returns the access tokens known to this node (see fsm.FSM.Access). Until the node has caught up with the log,
// Access returns the tokens saved in the data directory. Catching up requires a leader. Without the saved tokens, a
// node that starts without a quorum would either skip authentication or lock the operator out.
func (n *Node) Access() (*access.Table, lease.Date) {
	if g := n.savedTokens.Load(); g != nil {
		if n.fsm.Status().AppliedIndex < g.Index {
			return g.Tokens, g.Today
		}
		n.savedTokens.Store(nil)
	}
	return n.fsm.Access()
}

// loadTokens reads the access tokens that are saved in the data directory. If the tokens cannot be read, the node still
// starts and gets them from the leader.
func (n *Node) loadTokens() {
	g, err := storage.ReadTokens(n.cfg.DataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err != nil {
		n.log.Warn("cannot read the saved access tokens; this node will get them from the leader", "error", err)
		return
	}
	g.Today = max(g.Today, lease.DateOf(n.clocks.Wall())) // reject tokens that expired while the node was down
	n.savedTokens.Store(&g)
}

// keepTokensSaved writes the access tokens to the data directory whenever they change.
func (n *Node) keepTokensSaved(ctx context.Context) {
	ticker := time.NewTicker(tokensInterval)
	defer ticker.Stop()
	kept, _ := n.Access()
	for over := false; ; {
		if now, _ := n.Access(); now != kept {
			if err := storage.WriteTokens(n.cfg.DataDir, n.fsm.KnownTokens()); err != nil {
				n.log.Warn("failed to save the access tokens in the data directory", "error", err)
			} else {
				kept = now
			}
		}
		if over {
			return
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			over = true // save once more before returning
		}
	}
}
