package workload

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// lateWithin is the maximum delay between a lease's expiry and the heartbeat that a late client sends for it. The delay
// is long enough that the heartbeat can arrive before or after the leader notices the expiry.
const lateWithin = time.Second

// runLate is a client that sleeps until its lease has expired and then sends a heartbeat anyway. The heartbeat races
// with the leader's command to expire the lease. Whichever of the two comes second in the log must have no effect.
func runLate(ctx context.Context, w *worker) error {
	a, err := w.api()
	if err != nil {
		return err
	}
	h := newHolder(a, w, "")
	for ctx.Err() == nil {
		if w.control.Mode() != Load {
			return h.closeSession(ctx)
		}
		w.lateStep(ctx, h)
	}
	return nil
}

func (w *worker) lateStep(ctx context.Context, h *holder) {
	var longest int64
	for _, x := range h.held {
		longest = max(longest, x.lease.RemainingMS+x.lease.GraceMS)
	}
	if longest > 0 {
		Sleep(ctx, time.Duration(longest)*time.Millisecond+time.Duration(w.rng.Int64N(int64(lateWithin))))
		h.sweep()
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if again, _ := h.retryPending(ctx); again {
		return
	}
	if longest > 0 && h.renew(ctx) == nil && len(h.held) > 0 {
		return
	}
	w.waitBriefly(ctx, 200*time.Millisecond)
	_, _ = h.checkout(ctx, h.recording.newRequest(), history.Item{Feature: sorted(w.cfg.Pools)[0], Count: 1})
}
