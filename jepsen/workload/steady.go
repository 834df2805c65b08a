package workload

import (
	"context"
	"maps"
	"net"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// steadyHolder is what the harness can observe about a steady holder while it runs.
type steadyHolder struct {
	connections atomic.Int64
	app         atomic.Pointer[application]
}

// runSteady is a long-running program. It checks out one seat, leaves the heartbeats to the SDK, and keeps the seat
// until the run ends.
func runSteady(ctx context.Context, w *worker, h *steadyHolder) error {
	dial := w.place.Dial
	w.place.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err == nil {
			h.connections.Add(1)
		}
		return conn, err
	}
	a, err := newApplication(w)
	if err != nil {
		return err
	}
	if err := a.open(ctx, ""); err != nil {
		return err
	}
	stop := a.watch()
	defer stop()
	w.think(ctx)
	a.checkout(ctx, w.cfg.Kept)
	h.app.Store(a)
	for ctx.Err() == nil {
		if w.control.Mode() == Closing {
			return a.close(ctx)
		}
		w.waitBriefly(ctx, time.Second)
	}
	a.crash()
	return nil
}

// Connections returns how many connections each steady holder has opened so far.
func (w *Workers) Connections() map[string]int64 {
	counts := make(map[string]int64, len(w.steady))
	for name, h := range w.steady {
		counts[name] = h.connections.Load()
	}
	return counts
}

// WatchRenewals returns a function that reports whether every steady holder has renewed its lease since this call.
// Holders without a valid lease do not count, because the checker reports them.
func (w *Workers) WatchRenewals() (renewed func() bool) {
	const slack = 10 * time.Millisecond // the two clocks are not read at the same instant
	deadlines := map[*client.Lease]time.Time{}
	for _, h := range w.steady {
		if a := h.app.Load(); a != nil {
			for _, l := range a.hold() {
				deadlines[l] = time.Now().Add(l.Remaining() + slack)
			}
		}
	}
	return func() bool {
		maps.DeleteFunc(deadlines, func(l *client.Lease, was time.Time) bool { return !l.Valid() || l.Remaining() > time.Until(was) })
		return len(deadlines) == 0
	}
}
