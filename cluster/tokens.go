package cluster

import (
	"context"
	"errors"
	"io/fs"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

const (
	// tokensInterval is how often a node checks whether the access tokens have changed.
	tokensInterval = time.Second
	// tokensPerInterval lengthens that interval for a large table, because each save writes all tokens.
	tokensPerInterval = 5000
)

// savedTokens keeps a copy of the access tokens in the data directory.
type savedTokens struct {
	node   *Node
	loaded atomic.Pointer[fsm.KnownTokens] // access tokens loaded at startup; nil once the log has caught up
}

// Access returns the access tokens known to this node (see fsm.FSM.Access). Until the node has caught up with the log,
// Access returns the tokens saved in the data directory. Catching up requires a leader. Without the saved tokens, a
// node that starts without a quorum would either skip authentication or lock the operator out.
func (n *Node) Access() (*access.Table, lease.Date) { return n.tokens.access() }

func (t *savedTokens) access() (*access.Table, lease.Date) {
	if g := t.loaded.Load(); g != nil {
		if t.node.fsm.Status().AppliedIndex < g.Index {
			return g.Tokens, g.Today
		}
		t.loaded.Store(nil)
	}
	return t.node.fsm.Access()
}

// load reads the access tokens that are saved in the data directory. If the tokens cannot be read, the node still
// starts and gets them from the leader.
func (t *savedTokens) load() {
	n := t.node
	g, err := storage.ReadTokens(n.cfg.DataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err != nil {
		n.log.Warn("cannot read the saved access tokens; this node will get them from the leader", "error", err)
		return
	}
	g.Today = max(g.Today, lease.DateOf(n.clocks.Wall())) // reject tokens that expired while the node was down
	t.loaded.Store(&g)
}

// run writes the access tokens to the data directory whenever they change.
func (t *savedTokens) run(ctx context.Context) {
	n := t.node
	ticker := time.NewTicker(tokensInterval)
	defer ticker.Stop()
	kept, _ := t.access()
	for over := false; ; {
		if now, _ := t.access(); now != kept {
			if err := storage.WriteTokens(n.cfg.DataDir, n.fsm.KnownTokens()); err != nil {
				n.log.Warn("failed to save the access tokens in the data directory", "error", err)
			} else {
				kept = now
				ticker.Reset(tokensInterval * time.Duration(1+now.Len()/tokensPerInterval))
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
