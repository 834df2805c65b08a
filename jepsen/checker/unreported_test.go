package checker

import (
	"cmp"
	"slices"
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// These tests cover leases that no response reported to their holder.

func checkoutOfOneSeat(result history.Result) *history.Checkout {
	return &history.Checkout{Items: []history.Item{{Feature: "cad", Count: 1}}, Result: result}
}

func unanswered(ops []history.Op) []history.Op {
	ops[1].Type = history.Info
	ops[1].RaftIndex = 0
	return ops
}

func statusAt(at int64, inUse int) []history.Op {
	status := &history.Status{Result: history.Done, Pools: []history.PoolUse{{Feature: "cad", Total: 3, InUse: inUse}}}
	return completedOp(at, at+2, 9, history.FStatus, "", status)
}

func inTimeOrder(parts ...[]history.Op) []history.Op {
	ops := slices.Concat(parts...)
	slices.SortStableFunc(ops, func(x, y history.Op) int { return cmp.Compare(x.Time, y.Time) })
	return ops
}

// A client retries within one operation. If the first attempt's lease is revoked in the meantime, the result is "fenced".
func TestFencedCheckoutMayHoldASeatUntilItsResponse(t *testing.T) {
	for _, c := range []struct {
		name   string
		result history.Result
		inUse  int
		want   Result
	}{
		{"the checkout held a seat", history.Fenced, 1, Valid},
		{"the checkout held no seat", history.Fenced, 0, Valid},
		{"the checkout held too many seats", history.Fenced, 2, Invalid},
		{"another refusal held a seat", "invalid", 1, Invalid},
	} {
		ops := inTimeOrder(statusAt(0, 0), completedOp(5, 20, 0, history.FCheckout, "a", checkoutOfOneSeat(c.result)), statusAt(10, c.inUse), statusAt(30, 0))
		for at := range 2 {
			if got := searchWindow(t, ops, at, 0); got != c.want {
				t.Errorf("%s, from step %d: %s, want %s", c.name, at, got, c.want)
			}
		}
	}
	for inUse, want := range map[int]Result{0: Valid, 1: Invalid} {
		ops := inTimeOrder(statusAt(0, 0), completedOp(5, 20, 0, history.FCheckout, "a", checkoutOfOneSeat(history.Fenced)), statusAt(25, 0), statusAt(30, inUse))
		if got := searchWindow(t, ops, 2, 0); got != want {
			t.Errorf("%d in use after the response: %s, want %s", inUse, got, want)
		}
	}
}

// The check-in may concern another pool, so its response says nothing about the checkout.
func TestRefusedCheckinDoesNotSettleAnUnansweredCheckout(t *testing.T) {
	for inUse, want := range map[int]Result{1: Valid, 2: Invalid} {
		ops := inTimeOrder(unanswered(completedOp(0, 5, 0, history.FCheckout, "a", checkoutOfOneSeat(""))),
			completedOp(10, 12, 1, history.FCheckin, "a", &history.Checkin{Result: history.Fenced}), statusAt(20, inUse))
		if got := searchWindow(t, ops, 2, 0); got != want {
			t.Errorf("%d in use: %s, want %s", inUse, got, want)
		}
	}
}

// Only the operator's list of leases shows whose lease an unanswered kill may have revoked.
func TestUnansweredKillMayRevokeAnUnreportedLease(t *testing.T) {
	for owner, want := range map[string]Result{"a": Valid, "b": Invalid} {
		listed := &history.Leases{Result: history.Done, Leases: []history.Lease{{ID: 7, Feature: "cad", Session: owner}}}
		ops := inTimeOrder(unanswered(completedOp(0, 5, 0, history.FCheckout, "a", checkoutOfOneSeat(""))), statusAt(10, 1),
			completedOp(14, 16, 1, history.FLeases, "", listed),
			unanswered(completedOp(20, 22, 1, history.FKill, "", &history.Kill{IDs: []uint64{7}})), statusAt(30, 0))
		if got := searchWindow(t, ops, 0, 0); got != want {
			t.Errorf("lease of session %s: %s, want %s", owner, got, want)
		}
	}
}
