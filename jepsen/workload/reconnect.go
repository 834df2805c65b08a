package workload

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// reconnectLeases is the maximum number of leases that a reconnecting worker holds. Each lease is for a different
// feature.
const reconnectLeases = 3

// runReconnect is a client that loses its connection while it holds or requests seats, and then repeats the request.
// The repeated request must not give the client additional seats. The client either reconnects and keeps the sequence
// number, reconnects and uses a new sequence number, or restarts as an application would.
func runReconnect(ctx context.Context, w *worker) error {
	a, err := w.api()
	if err != nil {
		return err
	}
	h := newHolder(a, w, "")
	for ctx.Err() == nil {
		w.think(ctx)
		switch w.control.Mode() {
		case Closing:
			return h.closeSession(ctx)
		case Quiet:
			w.seatsStep(ctx, h)
		default:
			w.reconnectRound(ctx, h)
		}
	}
	return nil
}

// reconnectRound checks out seats, drops the connection, and repeats the request.
func (w *worker) reconnectRound(ctx context.Context, h *holder) {
	features := []string{w.feature()}
	if w.rng.IntN(2) == 0 {
		features = w.pools()
		features = features[:min(len(features), reconnectLeases)]
	}
	request := h.recording.newRequest()
	items := make([]history.Item, len(features))
	for i, f := range features {
		items[i] = history.Item{Feature: f, Count: 1}
	}
	ask := func(within time.Duration) {
		ctx, cancel := context.WithTimeout(ctx, within)
		defer cancel()
		if again, _ := h.retryPending(ctx); !again {
			_, _ = h.checkout(ctx, request, items...)
		}
	}
	if w.rng.IntN(6) == 0 {
		// Time out within a few milliseconds, before the response can arrive.
		ask(time.Duration(1+w.rng.IntN(4)) * time.Millisecond)
	} else {
		ask(callTimeout)
	}
	if w.rng.IntN(2) == 0 {
		h.api.Drop()
	} else if h.again == nil {
		func() {
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			_ = h.resume(ctx)
		}()
	}
	ask(callTimeout) // the session may already hold these seats
	for range 2 {
		if w.control.Mode() != Load {
			return
		}
		w.think(ctx)
		w.keep(ctx, h)
	}
	if h.again == nil {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		_ = h.checkin(ctx, w.rng.IntN(3) == 0)
	}
}

func (w *worker) keep(ctx context.Context, h *holder) {
	h.sweep()
	if !h.heartbeatDue() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_ = h.renew(ctx)
}

// runFenced is a worker that writes to the mock resource while it holds the seat. Sometimes the worker also writes
// after losing the seat, with an outdated fencing token, as a paused client would.
func runFenced(ctx context.Context, w *worker, resource *Resource) error {
	a, err := w.api()
	if err != nil {
		return err
	}
	h := newHolder(a, w, "")
	for n := 0; ctx.Err() == nil; n++ {
		w.think(ctx)
		if w.control.Mode() == Closing {
			return h.closeSession(ctx)
		}
		w.keep(ctx, h)
		w.fencedStep(ctx, h, resource, n)
	}
	return nil
}

func (w *worker) fencedStep(ctx context.Context, h *holder, resource *Resource, n int) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if again, _ := h.retryPending(ctx); again || w.control.Mode() != Load {
		return
	}
	ids := h.ids()
	if len(ids) == 0 {
		w.retryUntil(ctx, func() bool {
			got, _ := h.checkout(ctx, h.recording.newRequest(), history.Item{Feature: w.cfg.Guarded, Count: 1})
			return len(got) > 0 || h.again != nil
		})
		return
	}
	held := h.held[ids[0]].lease
	switch k := w.rng.IntN(20); {
	case k < 4:
		_ = h.checkin(ctx, false, held.ID)
		if w.rng.IntN(2) == 0 {
			w.write(h, resource, held, n) // a late write; another client may hold the seat by now
		}
	case k == 4: // pause for longer than the lease lasts
		Sleep(ctx, callTimeout)
		w.write(h, resource, held, n)
	case k < 9:
		_ = h.renew(ctx) // renew early, so that a short run has enough renewals for the activity check
	default:
		w.write(h, resource, held, n)
	}
}

// write writes to the mock resource, which runs inside the harness and therefore always responds.
func (w *worker) write(h *holder, resource *Resource, held history.Lease, n int) {
	ask := history.Write{Resource: resource.Name, ID: held.ID, Token: held.Token, Data: w.name + "/" + time.Duration(n).String()}
	h.recording.do(h.op(history.FWrite, "", 0, &ask), func() outcome {
		got := ask
		accepted, order, highest := resource.Write(held.Token, ask.Data)
		got.Result, got.Order, got.Highest = history.Rejected, order, highest
		if accepted {
			got.Result = history.Accepted
		}
		return outcome{value: &got}
	})
}
