package cluster

import (
	"context"
	"crypto/rand"

	"github.com/seatkeeper/seatkeeper/lease"
)

// makeClusterKey gives the cluster its key, as soon as the log version allows it. That does
// not wait until somebody asks for the key: backups made before would lack it.
func (n *Node) makeClusterKey(ctx context.Context, e *epoch) {
	if n.asker == nil || !n.fsm.NeedsClusterKey() { // a simulation has no asker, and must not depend on chance
		return
	}
	var cmd lease.SetClusterKey
	_, _ = rand.Read(cmd.Seed[:]) // does not fail
	ctx, cancel := context.WithTimeout(ctx, raiseTimeout)
	defer cancel()
	if err := e.proposer.submitOwn(ctx, []lease.Command{cmd}); err != nil {
		n.log.Warn("cluster key not made yet", "error", err)
	}
}
