package workload

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// borrower is a worker that borrows seats for offline use.
type borrower struct {
	*worker
	h *holder
	c *client.Client
	// ask is a borrow request that has no definite response yet.
	ask *pb.BorrowRequest
	// seat is the borrowed lease, or nil. The field session is the ID of the session that borrowed the seat. The
	// history attributes all use of the seat to that session. The field until is the end of the borrow period on the
	// history's clock.
	seat    *history.Lease
	session string
	token   string
	until   int64
	// back is the borrow token of a seat that is being returned, until the return request gets a definite response.
	back    string
	backRef history.Return
}

// runBorrower borrows a new seat or one that it already holds. The worker then treats the seat as held until the borrow
// period ends, regardless of the cluster's state. Sometimes the worker returns the seat early.
func runBorrower(ctx context.Context, w *worker) error {
	a, err := newSDK(w.place, w.cfg.Addresses)
	if err != nil {
		return err
	}
	x := &borrower{worker: w, h: newHolder(a, w, ""), c: a.c}
	for ctx.Err() == nil {
		x.step(ctx)
		if w.control.Mode() == Closing && x.seat == nil && x.back == "" && x.ask == nil {
			return x.h.closeSession(ctx)
		}
	}
	return nil
}

func (x *borrower) step(ctx context.Context) {
	call, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	x.h.sweep()
	mode := x.control.Mode()
	switch {
	case x.h.again != nil:
		_, _ = x.h.retryPending(call)
	case x.back != "":
		x.sendReturn(call)
	case x.ask != nil:
		x.borrow(call)
	case x.seat != nil && x.rec.Now() >= x.until:
		x.seat = nil // the borrow period has ended
	case x.seat != nil && mode == Closing:
		x.returnSeat(call)
	case x.seat != nil:
		x.waitBriefly(ctx, 200*time.Millisecond)
		switch k := x.rng.IntN(100); {
		case k < 4 && mode == Load:
			x.returnSeat(call)
		case k < 7 && mode == Load:
			x.extend(call)
		}
	case mode != Load:
		x.waitBriefly(ctx, 200*time.Millisecond)
	case len(x.h.held) > 0:
		x.begin()
	default:
		x.think(ctx)
		if x.rng.IntN(2) == 0 {
			x.begin()
			return
		}
		_, _ = x.h.checkout(call, x.h.recording.newRequest(), history.Item{Feature: x.cfg.Borrowed, Count: 1})
	}
}

// begin prepares a new borrow request in the current session, which may already hold a seat.
func (x *borrower) begin() {
	x.h.seq++
	x.ask = &pb.BorrowRequest{Feature: x.cfg.Borrowed, Count: 1, TermMs: 2000 + uint64(x.rng.Int64N(6000)), User: x.h.user, Host: x.h.host, InstanceId: x.name,
		SessionId: x.h.id, SessionSecret: x.h.secret, Incarnation: x.h.incarnation, Seq: x.h.seq}
}

func (x *borrower) borrow(ctx context.Context) {
	r := x.ask
	ask := history.Borrow{Item: history.Item{Feature: r.Feature, Count: int(r.Count)}, TermMS: int64(r.TermMs), User: r.User, Host: r.Host}
	var answer *pb.BorrowResponse
	sent := x.rec.Now()
	o := x.recording.do(x.h.op(history.FBorrow, r.SessionId+"/borrow", r.Seq, &ask), func() outcome {
		var err error
		if answer, err = x.c.Borrowing().Borrow(ctx, r); err != nil {
			return outcome{err: err}
		}
		got := ask
		got.Result, got.Replayed, got.Leases = history.Granted, answer.Replayed, []history.Lease{leaseOf(answer.Lease)}
		return outcome{value: &got, index: answer.RaftIndex, term: answer.Term}
	})
	if o.err != nil {
		if typ, _, _ := classify(o.err); typ == history.OK {
			x.ask = nil
			x.leaveSession(ctx)
		}
		return
	}
	x.ask = nil
	l := leaseOf(answer.Lease)
	delete(x.h.held, l.ID) // the client now relies on the lease until the borrow period ends
	x.seat, x.session, x.token = &l, r.SessionId, answer.Token
	x.until = 0
	x.believe(sent, &l)
	x.leaveSession(ctx)
}

// believe records how long the borrower uses its seat. The borrower uses the seat for the remaining time given in the
// response, counted from when the request was sent.
func (x *borrower) believe(sent int64, l *history.Lease) {
	x.until = max(x.until, sent+l.RemainingMS*1e6)
	x.recording.observe(history.FBelieve, x.session, &history.Believe{Lease: *l, At: x.rec.Now(), Until: x.until})
}

// leaveSession closes or abandons the session that borrowed the seat. The seat must stay borrowed without the session.
// The next borrow uses a new session.
func (x *borrower) leaveSession(ctx context.Context) {
	if x.rng.IntN(2) == 0 || len(x.h.held) > 0 {
		_ = x.h.checkin(ctx, true)
		if x.h.again != nil {
			return // the check-in will be retried, and a new session starts after that
		}
	}
	x.h.newSession()
}

// extend asks the cluster to extend the borrow period.
func (x *borrower) extend(ctx context.Context) {
	sent := x.rec.Now()
	answer, err := x.c.Borrowing().RenewBorrow(ctx, &pb.RenewBorrowRequest{Token: x.token, TermMs: 2000 + uint64(x.rng.Int64N(4000))})
	if err != nil {
		return // the borrower keeps its previous deadline
	}
	l := leaseOf(answer.Lease)
	x.token = answer.Token
	x.believe(sent, &l)
}

// returnSeat stops using the seat, and then returns it to the cluster.
func (x *borrower) returnSeat(ctx context.Context) {
	x.recording.observe(history.FLost, x.session, &history.Lost{ID: x.seat.ID, Token: x.seat.Token, At: x.rec.Now(), Cause: history.CauseReleased})
	x.back, x.backRef = x.token, history.Return{ID: x.seat.ID, Token: x.seat.Token}
	x.seat = nil
	x.sendReturn(ctx)
}

func (x *borrower) sendReturn(ctx context.Context) {
	ask := x.backRef
	o := x.recording.do(history.Op{F: history.FReturn, Value: &ask, Request: x.name + "/return"}, func() outcome {
		answer, err := x.c.Borrowing().ReturnBorrow(ctx, &pb.ReturnBorrowRequest{Token: x.back})
		if err != nil {
			return outcome{err: err}
		}
		got := ask
		got.Result = history.Done
		if l := answer.Released; l != nil {
			got.Released = []history.Ended{{ID: l.Id, Token: l.FencingToken, Feature: l.Feature, Count: int(l.Count), Reason: l.Reason}}
		}
		return outcome{value: &got, index: answer.RaftIndex, term: answer.Term}
	})
	if o.err != nil {
		if typ, _, _ := classify(o.err); typ != history.OK {
			return
		}
	}
	x.back = ""
}
