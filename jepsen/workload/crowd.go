package workload

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// The crowd joins the queue at each multiple of crowdEvery on the history's clock, and gives up crowdStays later. That
// is long enough for other waiters to join behind it, and short enough that it rarely keeps seats from them.
const (
	crowdEvery = 6 * time.Second
	crowdStays = 800 * time.Millisecond
)

// runLeaver is a member of a crowd that waits for seats and then gives up all at once, like a canceled job array. Most
// members only close their session, and the others leave the queue first.
func runLeaver(ctx context.Context, w *worker) error {
	a, err := w.api()
	if err != nil {
		return err
	}
	h := newHolder(a, w, "")
	h.queue = queueFor
	for ctx.Err() == nil && w.control.Mode() != Closing {
		start := time.Duration(w.rec.Now()).Truncate(crowdEvery) + crowdEvery
		if w.waitUntil(ctx, start); w.control.Mode() != Load || ctx.Err() != nil {
			continue
		}
		call, cancel := context.WithTimeout(ctx, callTimeout)
		_, _ = h.checkout(call, h.recording.newRequest(), history.Item{Feature: w.cfg.Queued, Count: 1 + w.rng.IntN(3)})
		cancel()
		w.waitUntil(ctx, start+crowdStays)
		if w.number%4 == 0 && h.seq > 0 && h.again == nil {
			call, cancel := context.WithTimeout(ctx, callTimeout)
			_ = h.leave(call) // if this fails, closing the session removes the entry
			cancel()
		}
		// A member never abandons its entry. The entries of a whole crowd would block the seats for many TTLs.
		if err := h.closeSession(ctx); err != nil {
			return err
		}
	}
	return nil
}

// waitUntil waits until the history's clock shows the given time, or until the workers must stop.
func (w *worker) waitUntil(ctx context.Context, at time.Duration) {
	for ctx.Err() == nil && w.control.Mode() != Closing {
		left := at - time.Duration(w.rec.Now())
		if left <= 0 {
			return
		}
		w.waitBriefly(ctx, left)
	}
}
