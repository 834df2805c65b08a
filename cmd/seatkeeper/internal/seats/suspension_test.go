package seats

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// "seatkeeper run" delays the termination of its program only if the process has just resumed from a suspension. It must not
// do so during an ordinary outage, because the cluster may then grant the seat to someone else.
func TestJustResumedIsTrueOnlyShortlyAfterTheProcessWasSuspended(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		var asleep atomic.Int64
		w := watchSuspensions(t.Context(), func() client.Instant { return client.Instant(int64(time.Since(start)) + asleep.Load()) })
		if time.Sleep(time.Minute); w.justResumed() {
			t.Error("a process that kept running counts as resumed")
		}
		asleep.Add(int64(time.Minute))
		if !w.justResumed() {
			t.Error("the suspension is not noticed before the next tick")
		}
		if time.Sleep(time.Second); !w.justResumed() {
			t.Error("the suspension is forgotten at the next tick")
		}
		if time.Sleep(time.Minute); w.justResumed() {
			t.Error("an old suspension still counts")
		}
	})
}
