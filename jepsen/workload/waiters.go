package workload

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// queueFor is how long a request may stay in the queue. The limit is longer than any expected wait.
	queueFor = 20 * time.Second
	// Half of the queued checkouts are long polls. waitAtServer is how long the server may delay its response to a long
	// poll.
	waitAtServer = 300 * time.Millisecond
	// holdFor is the longest that a worker holds seats after waiting for them.
	holdFor = 1200 * time.Millisecond
)

// waiter is a worker that waits in the queue for one request at a time.
type waiter struct {
	*worker
	h *holder
	// request is the ID of the current request, or "" if there is none.
	request string
	item    history.Item
	until   time.Time // when to check in the current lease
	// edition, if set, is the only item that the worker requests. The worker then does not join the queue.
	edition history.Item
	// crashes is true if every job of the worker crashes instead of checking in.
	crashes bool
}

// runWaiter waits for seats, holds them briefly and checks them in. Occasionally the worker stops waiting, either by
// leaving the queue or by abandoning its session.
func runWaiter(ctx context.Context, w *worker) error {
	return (&waiter{worker: w}).run(ctx)
}

// runCrasher is a waiter whose jobs all crash, with a lease or in the queue. Each job replaces the one before it. The
// policies give these workers a linger time. They never check in, so their seats must never linger.
func runCrasher(ctx context.Context, w *worker) error {
	return (&waiter{worker: w, crashes: true}).run(ctx)
}

func (x *waiter) run(ctx context.Context) error {
	a, err := x.api()
	if err != nil {
		return err
	}
	x.h = newHolder(a, x.worker, "")
	for ctx.Err() == nil {
		if x.control.Mode() == Closing {
			if x.crashes {
				x.h.crash()
				return nil
			}
			return x.h.closeSession(ctx)
		}
		if x.newStorm() {
			a.Drop()
		}
		x.step(ctx)
	}
	return nil
}

func (x *waiter) step(ctx context.Context) {
	call, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	x.h.sweep()
	load := x.control.Mode() == Load
	session := x.h.id
	switch {
	case x.h.again != nil:
		_, err := x.h.retryPending(call)
		if err != nil {
			x.waitBriefly(ctx, askEvery)
		} else {
			x.request = "" // the request is finished, even if its lease has already ended
		}
		x.settle(session)
	case len(x.h.held) > 0 && x.h.heartbeatDue():
		_ = x.h.renew(call)
	case len(x.h.held) > 0 && load && time.Now().After(x.until):
		if x.crashes {
			x.h.crash()
		} else {
			_ = x.h.checkin(call, false)
		}
	case len(x.h.held) > 0:
		x.waitBriefly(ctx, 100*time.Millisecond)
	case x.request != "" && !load:
		x.leave(call)
	case x.request != "":
		x.ask(call)
		x.settle(session)
		if x.request != "" {
			x.pause(ctx, call)
		}
	case !load:
		x.waitBriefly(ctx, time.Second)
	default:
		x.think(ctx)
		x.request, x.item = x.h.recording.newRequest(), x.nextItem()
	}
}

// nextItem picks the next item to request. Every third worker requests three seats at once. An unfair queue would
// starve these large requests in favor of smaller ones.
func (x *waiter) nextItem() history.Item {
	if x.edition.Feature != "" {
		return x.edition
	}
	feature := x.cfg.Queued
	switch k := x.rng.IntN(10); {
	case k < 1:
		feature = x.cfg.Booked
	case k < 3:
		feature = x.cfg.Borrowed
	}
	n := 1
	if x.number%3 == 0 && feature == x.cfg.Queued {
		n = 3
	}
	return history.Item{Feature: feature, Count: n}
}

// ask sends the current request once.
func (x *waiter) ask(ctx context.Context) {
	if x.edition.Feature == "" {
		x.h.queue = queueFor
		x.h.wait = waitAtServer * time.Duration(x.rng.IntN(2))
	}
	if _, err := x.h.checkout(ctx, x.request, x.item); err != nil {
		if typ, result, _ := classify(err); typ == history.OK && result != history.Queued {
			x.request = ""
		}
	}
}

// settle finishes the current request if it was granted or its session has ended.
func (x *waiter) settle(session string) {
	switch {
	case len(x.h.held) > 0:
		x.request = ""
		x.until = time.Now().Add(time.Duration(x.rng.Int64N(int64(holdFor))))
	case x.h.id != session:
		x.request = ""
	}
}

// pause waits until the next attempt, or occasionally gives up.
func (x *waiter) pause(ctx, call context.Context) {
	switch k := x.rng.IntN(100); {
	case x.crashes && k < 10: // even if the outcome of the last attempt is unknown
		x.h.crash()
		x.request = ""
		return
	case x.h.again != nil: // first resolve the outcome of the last attempt
	case k < 2:
		x.leave(call)
		return
	case k == 2:
		x.h.newSession() // simulate a crash by abandoning the queue entry
		x.request = ""
		return
	}
	x.waitBriefly(ctx, 100*time.Millisecond+time.Duration(x.rng.Int64N(int64(300*time.Millisecond))))
}

// leave removes the worker's request from the wait queue. If the removal fails or its outcome is unknown, the worker
// abandons the session and any seats that the session is granted later.
func (x *waiter) leave(ctx context.Context) {
	x.request = ""
	if x.h.leave(ctx) != nil {
		x.h.newSession()
	}
}

// leave removes the session's entries from the wait queue.
func (h *holder) leave(ctx context.Context) error {
	ask := history.Leave{}
	r := &pb.QueueLeaveRequest{SessionId: h.id, SessionSecret: h.secret, Incarnation: h.incarnation, Tenant: h.tenant}
	o := h.recording.do(h.op(history.FLeave, h.recording.newRequest(), 0, &ask), func() outcome {
		answer, err := leaveQueue(ctx, h.api, r)
		if err != nil {
			return outcome{err: err}
		}
		got := ask
		got.Result = history.Done
		for _, l := range answer.Released {
			got.Released = append(got.Released, history.Ended{ID: l.Id, Token: l.FencingToken, Feature: l.Feature, Count: int(l.Count), Reason: l.Reason})
		}
		return outcome{value: &got, index: answer.RaftIndex, term: answer.Term}
	})
	return o.err
}

func leaveQueue(ctx context.Context, a api, r *pb.QueueLeaveRequest) (*pb.QueueLeaveResponse, error) {
	if web, ok := a.(*httpAPI); ok {
		return post(ctx, web, "/v1/queue/leave", r, &pb.QueueLeaveResponse{})
	}
	return a.(*sdkAPI).c.Queue().QueueLeave(ctx, r)
}

// runSDKWaiter is an application that waits for seats through the SDK.
func runSDKWaiter(ctx context.Context, w *worker) error {
	a, err := newApplication(w)
	if err != nil {
		return err
	}
	if err := a.open(ctx, ""); err != nil {
		return err
	}
	stop := a.watch()
	defer stop()
	for ctx.Err() == nil {
		w.think(ctx)
		if w.control.Mode() == Closing {
			return a.close(ctx)
		}
		a.forget()
		if w.control.Mode() != Load {
			continue
		}
		if held := a.hold(); len(held) > 0 {
			w.waitBriefly(ctx, time.Duration(w.rng.Int64N(int64(holdFor))))
			w.sdkReturn(ctx, a, held[0])
			continue
		}
		a.checkoutWait(ctx, time.Second+time.Duration(w.rng.Int64N(int64(3*time.Second))), w.cfg.Queued)
	}
	a.crash()
	return nil
}

func (w *worker) sdkReturn(ctx context.Context, a *application, l *client.Lease) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	a.checkin(ctx, l)
}

// refuseRule stores a refusal as the result of a queue, booking, borrow or policy operation.
func refuseRule(value any, result history.Result) any {
	switch v := value.(type) {
	case *history.Leave:
		c := *v
		c.Result = result
		return &c
	case *history.Book:
		c := *v
		c.Result = result
		return &c
	case *history.Borrow:
		c := *v
		c.Result = result
		return &c
	case *history.Return:
		c := *v
		c.Result = result
		return &c
	case *history.Policy:
		c := *v
		c.Result = result
		return &c
	}
	return value
}
