package workload

import (
	"context"
	"net"
	"sync/atomic"
	"time"
)

// runSteady is a long-running program. It checks out one seat, leaves the heartbeats to the SDK, and keeps the seat
// until the run ends. It counts the connections that it opens.
func runSteady(ctx context.Context, w *worker, connections *atomic.Int64) error {
	dial := w.place.Dial
	w.place.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err == nil {
			connections.Add(1)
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
	counts := make(map[string]int64, len(w.connections))
	for name, n := range w.connections {
		counts[name] = n.Load()
	}
	return counts
}
