package checker

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

func TestOpenConnectionsDoNotHideAnOutageOfNewOnes(t *testing.T) {
	for outage, want := range map[int64]Result{5 * sec: Valid, 12 * sec: Invalid} {
		r := &Run{Facts: Facts{Test: miniTest(), Faults: []Window{{From: sec, To: 20 * sec}}, End: 30 * sec}}
		for at := sec; at < r.End; at += sec {
			for _, client := range []string{"grpc-1", history.Newcomer + "-1"} {
				ops := completedOp(at, at+sec/10, 1, history.FCheckout, client, grantOfSeatOne(1))
				ops[0].Client = client
				if client != "grpc-1" && at <= outage {
					ops[1].Type = history.Fail
				}
				r.Pairs = append(r.Pairs, history.Pair{Invoke: &ops[0], Done: &ops[1]})
			}
		}
		if got := CheckAvailable(r); got.Result != want {
			t.Errorf("new connections fail for %s: %+v, want %s", seconds(outage), got, want)
		}
	}
}
