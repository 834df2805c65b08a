package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// job is a worker that books seats, as a scheduler does, and then uses them.
type job struct {
	*worker
	h *holder
	c *client.Client
	// ask is the current booking, or nil. The field sure is true once the cluster has acknowledged the booking.
	ask  *history.Book
	sure bool
	uses int // checkouts left
	jobs int
	then time.Time // when to check in the current lease
}

// runJob repeatedly books seats and checks some of them out and in, once or twice. The worker then cancels the booking
// or lets the booking expire.
func runJob(ctx context.Context, w *worker) error {
	a, err := newSDK(w.place, w.cfg.Addresses)
	if err != nil {
		return err
	}
	x := &job{worker: w, h: newHolder(a, w, ""), c: a.c}
	for ctx.Err() == nil {
		if w.control.Mode() == Closing {
			return x.h.closeSession(ctx)
		}
		x.step(ctx)
	}
	return nil
}

func (x *job) step(ctx context.Context) {
	call, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	x.h.sweep()
	load := x.control.Mode() == Load
	switch {
	case x.h.again != nil:
		if _, err := x.h.retryPending(call); err != nil {
			x.waitBriefly(ctx, askEvery)
		}
	case len(x.h.held) > 0 && x.h.heartbeatDue():
		_ = x.h.renew(call)
	case len(x.h.held) > 0 && load && time.Now().After(x.then):
		_ = x.h.checkin(call, false)
	case len(x.h.held) > 0:
		x.waitBriefly(ctx, 100*time.Millisecond)
	case x.ask != nil && !x.sure && (load || x.ask.QueueMS == 0):
		x.book(call)
	case x.ask != nil && x.uses > 0 && load:
		x.waitBriefly(ctx, time.Duration(x.rng.Int64N(int64(time.Second))))
		x.use(call)
	case x.ask != nil:
		x.end(call)
	case !load:
		x.waitBriefly(ctx, time.Second)
	default:
		x.think(ctx)
		x.jobs++
		x.ask = &history.Book{ID: fmt.Sprintf("%s-%d", x.name, x.jobs), User: x.name, ForMS: 2500 + x.rng.Int64N(4000),
			Items: []history.Item{{Feature: x.cfg.Booked, Count: 1 + x.rng.IntN(2)}}}
		if x.rng.IntN(2) == 0 {
			x.ask.QueueMS = queueFor.Milliseconds()
		}
		x.uses = 1 + x.rng.IntN(2)
		x.book(call)
	}
}

// book requests the current booking, or refreshes its queue entry. The request is idempotent.
func (x *job) book(ctx context.Context) {
	it := x.ask.Items[0]
	r := &pb.BookingCreateRequest{Id: x.ask.ID, Items: []*pb.Item{{Feature: it.Feature, Count: int32(it.Count)}}, ForMs: uint64(x.ask.ForMS), User: x.ask.User}
	o := x.recording.do(history.Op{F: history.FBook, Value: x.ask, Request: x.ask.ID}, func() outcome {
		if x.ask.QueueMS > 0 {
			return x.hold(ctx, r)
		}
		answer, err := x.c.Queue().BookingCreate(ctx, r)
		if err != nil {
			return outcome{err: err}
		}
		got := *x.ask
		got.Result, got.Replayed = history.Done, answer.Replayed
		return outcome{value: &got, index: answer.RaftIndex, term: answer.Term}
	})
	if o.err == nil {
		x.sure = true
		return
	}
	switch typ, result, _ := classify(o.err); {
	case typ == history.OK && result == history.Queued:
		x.waitBriefly(ctx, askEvery)
	case typ == history.OK:
		x.ask, x.sure = nil, false // the booking was refused
	}
}

// hold makes a booking that may wait in the queue.
func (x *job) hold(ctx context.Context, r *pb.BookingCreateRequest) outcome {
	answer, err := x.c.Queue().BookingHold(ctx, &pb.BookingHoldRequest{Id: r.Id, Items: r.Items, ForMs: r.ForMs, User: r.User, QueueMs: uint32(x.ask.QueueMS)})
	if err != nil {
		return outcome{err: err}
	}
	got := *x.ask
	got.Result = history.Done
	return outcome{value: &got, index: answer.RaftIndex, term: answer.Term}
}

// use checks out some or all of the booked seats.
func (x *job) use(ctx context.Context) {
	x.uses--
	it := x.ask.Items[0]
	it.Count = 1 + x.rng.IntN(it.Count)
	x.h.booking = x.ask.ID
	_, _ = x.h.checkout(ctx, x.h.recording.newRequest(), it)
	x.then = time.Now().Add(time.Duration(x.rng.Int64N(int64(holdFor))))
}

// end cancels the booking, or leaves it to expire.
func (x *job) end(ctx context.Context) {
	if x.rng.IntN(2) == 0 {
		ask := history.Book{ID: x.ask.ID}
		x.recording.do(history.Op{F: history.FCancel, Value: &ask, Request: ask.ID + "/cancel"}, func() outcome {
			answer, err := x.c.Queue().BookingCancel(ctx, &pb.BookingCancelRequest{Id: ask.ID})
			if err != nil {
				return outcome{err: err}
			}
			got := ask
			got.Result = history.Done
			return outcome{value: &got, index: answer.RaftIndex, term: answer.Term}
		})
	}
	x.ask, x.sure = nil, false
}
