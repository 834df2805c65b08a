package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// changeEvery is the average time between an operator's actions.
const changeEvery = 1500 * time.Millisecond

// runOperator changes the policy and revokes borrowed seats.
func runOperator(ctx context.Context, w *worker) error {
	a, err := newSDK(w.place, w.cfg.Addresses)
	if err != nil {
		return err
	}
	for n := 0; ctx.Err() == nil; {
		if w.control.Mode() == Closing {
			return nil
		}
		if w.control.Mode() == Load {
			call, cancel := context.WithTimeout(ctx, callTimeout)
			if w.rng.IntN(2) == 0 {
				w.revoke(call, a)
			}
			switch w.rng.IntN(5) {
			case 0:
				newHolder(a, w, "").kill(call, w.cfg.Queued)
			default:
				w.policy(call, a.c, n)
				n++
			}
			cancel()
		}
		Sleep(ctx, changeEvery/2+time.Duration(w.rng.Int64N(int64(changeEvery))))
	}
	return nil
}

// policy applies the n-th policy. No policy mentions the job or borrower workers, so no rule can take away their seats.
func (w *worker) policy(ctx context.Context, c *client.Client, n int) {
	name, p := w.draw(n)
	ask := history.Policy{Name: name}
	w.recording.do(history.Op{F: history.FPolicy, Value: &ask, Request: w.recording.newRequest()}, func() outcome {
		answer, err := pb.NewPoliciesClient(c).PolicyApply(ctx, &pb.PolicyApplyRequest{Policy: p})
		if err != nil {
			return outcome{err: err}
		}
		got := ask
		got.Result, got.Version = history.Done, answer.Version
		return outcome{value: &got, index: answer.RaftIndex, term: answer.Term}
	})
}

// The groups and users that the policies refer to.
const (
	capped      = "capped"
	fast        = "fast"
	crashers    = "crashers"
	reservedFor = "waiter-3" // has a reservation in some policies
	excluded    = "shunned"  // excluded by some policies
)

// draw returns the n-th policy. Every policy sets priorities and a linger time, and successive policies cycle
// through combinations of a cap, a reservation and an exclusion.
func (w *worker) draw(n int) (name string, p *pb.Policy) {
	p = &pb.Policy{Groups: []*pb.PolicyGroup{
		{Name: fast, Members: []string{"waiter-1", "webwaiter-1"}, Priority: 10},
		{Name: capped, Members: []string{"waiter-2", "webwaiter-2", "sdkwaiter-2", "crasher-2", "leaver-1", "leaver-2", "leaver-3", "leaver-4", "leaver-5", "leaver-6"}},
		{Name: excluded, Members: []string{"waiter-4", "webwaiter-4", "crasher-3"}},
		{Name: crashers, Members: []string{"crasher-1", "crasher-2", "crasher-3"}},
	}}
	p.Rules = []*pb.PolicyRule{{Kind: "linger", Feature: w.cfg.Queued, WhoType: "group", Who: crashers, TimeMs: 60_000}}
	seats := 1 + w.rng.IntN(2)
	capRule := &pb.PolicyRule{Kind: "max", Feature: w.cfg.Queued, WhoType: "group", Who: capped, Seats: int32(seats)}
	keep := &pb.PolicyRule{Kind: "reserve", Feature: w.cfg.Queued, WhoType: "user", Who: reservedFor, Seats: int32(seats)}
	excludeRule := &pb.PolicyRule{Kind: "exclude", Feature: w.cfg.Queued, WhoType: "group", Who: excluded}
	switch n % 5 {
	case 0:
		p.Rules = append(p.Rules, capRule)
	case 1:
		p.Rules = append(p.Rules, keep, excludeRule)
	case 2:
		p.Rules = append(p.Rules, capRule, keep)
	case 3:
		p.Rules = append(p.Rules, excludeRule, capRule)
	}
	return fmt.Sprintf("%d of %d", n%5, seats), p
}

// revoke revokes a borrowed seat. The borrower is offline and is not notified.
func (w *worker) revoke(ctx context.Context, a *sdkAPI) {
	listed := readLeases(ctx, w.recording, a, "", w.cfg.Borrowed, false, "")
	if listed == nil {
		return
	}
	for _, l := range listed.Leases {
		if l.State != "borrowed" {
			continue
		}
		ask := history.Return{ID: l.Id, Token: l.FencingToken}
		w.recording.do(history.Op{F: history.FRevoke, Value: &ask, Request: w.recording.newRequest()}, func() outcome {
			answer, err := a.c.Borrowing().RevokeBorrow(ctx, &pb.RevokeBorrowRequest{LeaseId: l.Id})
			if err != nil {
				return outcome{err: err}
			}
			got := ask
			got.Result = history.Done
			return outcome{value: &got, index: answer.RaftIndex, term: answer.Term}
		})
		return
	}
}
