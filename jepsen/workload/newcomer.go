package workload

import (
	"context"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// runNewcomer is a program that has just started, again and again. It uses the SDK's default settings, and opens new
// connections for every checkout and check-in.
func runNewcomer(ctx context.Context, w *worker) error {
	w.place.Defaults = true
	a, err := w.api()
	if err != nil {
		return err
	}
	h := newHolder(a, w, "")
	for ctx.Err() == nil {
		w.waitBriefly(ctx, MaxPause/4)
		switch w.control.Mode() {
		case Closing:
			return h.closeSession(ctx)
		case Quiet:
			w.seatsStep(ctx, h)
		default:
			h.api.Drop()
			w.newcomerStep(ctx, h)
		}
	}
	return nil
}

func (w *worker) newcomerStep(ctx context.Context, h *holder) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	h.sweep()
	if again, _ := h.retryPending(ctx); again {
		return
	}
	if len(h.ids()) > 0 {
		_ = h.checkin(ctx, true)
		return
	}
	_, _ = h.checkout(ctx, h.recording.newRequest(), history.Item{Feature: w.feature(), Count: 1})
}
