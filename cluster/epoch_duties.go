package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// expireBatch is how many due leases are proposed at a time: half an entry, so that
// clients keep the other half when thousands come due at once.
const expireBatch = fsm.MaxBatch / 2

// expire is an epoch's heartbeat: every tick it lets cluster time move if nothing
// else did, and proposes what is due. The state machine judges each expiration
// again, so a late or repeated one does no harm.
func (n *Node) expire(ctx context.Context, e *epoch) {
	ticker := time.NewTicker(n.cfg.Tick)
	defer ticker.Stop()
	seen := e.progress.committed.Load()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if now := e.progress.committed.Load(); now == seen {
			n.submitDue(ctx, e, []lease.Command{lease.Tick{}})
		}
		for ctx.Err() == nil {
			due := n.fsm.Due(expireBatch)
			if len(due) == 0 {
				break
			}
			n.metrics.expired.Add(float64(len(due)))
			if !n.submitDue(ctx, e, due) || len(due) < expireBatch {
				break
			}
		}
		seen = e.progress.committed.Load()
	}
}

// submitDue proposes the node's own commands and waits for them for a few ticks.
func (n *Node) submitDue(ctx context.Context, e *epoch, cmds []lease.Command) bool {
	ctx, cancel := context.WithTimeout(ctx, 3*n.cfg.Tick)
	defer cancel()
	if err := e.proposer.submitOwn(ctx, cmds); err != nil {
		n.log.Debug("own commands not applied", "commands", len(cmds), "error", err)
		return false
	}
	return true
}

// transferStuck is how long raft may refuse entries because of a leadership transfer
// that nobody asked for. Its flag is set for one election timeout at most, unless it
// is never cleared at all.
const transferStuck = 5 * time.Second

// runWatchdog ends the process of a leader that cannot work: its entries are not answered (raft keeps
// a leader with a hung disk), or raft is stuck in a leadership transfer. Applying older entries, as
// after a restart, counts as progress. It counts its own ticks instead of reading the clock, so a
// suspended process is not blamed for the pause.
func (n *Node) runWatchdog(ctx context.Context, p *progress) {
	const every = 500 * time.Millisecond
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	var stalled, stuck time.Duration
	committed, refused, applied := p.committed.Load(), p.transferring.Load(), n.fsm.Status().AppliedIndex
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		now := p.committed.Load()
		progressed := now != committed
		committed = now
		before := applied
		applied = n.fsm.Status().AppliedIndex
		if progressed || applied != before || p.inFlight.Load() == 0 {
			stalled = 0
		} else if stalled += every; stalled >= n.cfg.Watchdog {
			n.fail(fmt.Sprintf("leader has committed nothing of its own for %v: is the disk hung?", stalled))
			return
		}
		refusals := p.transferring.Load()
		switch {
		case progressed || n.transferring.Load() > 0:
			stuck = 0
		case refusals != refused || stuck > 0: // once refused, silence proves nothing
			stuck += every
		}
		refused = refusals
		if stuck >= transferStuck {
			n.fail(fmt.Sprintf("raft has been in a leadership transfer for %v that nobody asked for", stuck))
			return
		}
	}
}
