package plan_test

import (
	"flag"
	"fmt"
	"runtime"
	"runtime/metrics"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

var measureHeap = flag.Bool("heap", false, "measure the peak heap of plans that are at the limits")

// addNewestFirst adds one lease per minute, going back in time, until the planner's input is full. It returns how many
// leases were accepted.
func addNewestFirst(in *plan.Input, who func(int) lease.Principal) (n int) {
	for ; ; n++ {
		end := in.To - date(n)*minute - 1
		u := lease.UsageRecord{Count: 1, Principal: who(n), StartDate: end - minute/2, EndDate: end, Reason: lease.ReleasedNormal}
		if !in.AddLease(&u) {
			return n
		}
	}
}

func TestPlanUsesOnlyTheMostRecentUsageRecordsIfThereAreTooMany(t *testing.T) {
	in := inputOf(1)
	if n := addNewestFirst(&in.Input, func(int) lease.Principal { return lease.Principal{User: "ann"} }); n != plan.MaxRecords {
		t.Fatalf("%d records were accepted", n)
	}
	// Denials are added after the leases, because they come from a second query. The input is full, so they displace the
	// oldest leases.
	for i := range date(100) {
		in.Denials = append(in.Denials, usage.Denial{Date: in.To - 1 - i*day, Count: 1, Reason: lease.Excluded})
	}
	in.Denials = append(in.Denials, usage.Denial{Date: in.To - 300*day, Count: 1, Reason: lease.NoSeats})
	r, err := plan.Make(t.Context(), in.withRecords(), func() {})
	if err != nil {
		t.Fatal(err)
	}
	if r.Requests != plan.MaxRecords || r.Recorded.RefusedByPolicy != 100 || r.Recorded.Refused != 0 || (r.To-r.From)/minute != plan.MaxRecords-101 {
		t.Errorf("%+v", r)
	}
	wantNote(t, result{Result: r}, "the table covers only 104 days")
}

func longNames(i int) lease.Principal {
	return lease.Principal{User: fmt.Sprintf("%0200d", i), Host: strings.Repeat("h", 200)}
}

func TestPlannerInputLimitsTheMemoryUsedByDistinctUserAndHostNames(t *testing.T) {
	in := inputOf(1)
	if n := addNewestFirst(&in.Input, longNames); n < 10_000 || n*400 > 16<<20 {
		t.Errorf("%d records with 400 bytes of names each were accepted", n)
	}
}

func TestCapacityPlanningUsesAtMost100MBOfHeapForTheLargestInput(t *testing.T) {
	if !*measureHeap {
		t.Skip("a measurement; run it with -heap")
	}
	for _, users := range []int{200, 25_000} {
		runtime.GC()
		stop, peak := make(chan struct{}), make(chan uint64)
		go func() {
			var most uint64
			for sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}; ; {
				metrics.Read(sample)
				select {
				case <-stop:
					peak <- most
					return
				case <-time.After(time.Millisecond):
					most = max(most, sample[0].Value.Uint64())
				}
			}
		}()
		in := inputOf(10).Input
		in.Counts = []int{7, 8, 9}
		// One request in ten is first denied, so that the planner replays the history twice: once counting a repeated
		// attempt as a retry, and once as a new request.
		for i := 0; ; i++ {
			at, who := in.To-hour-date(i)*minute, lease.Principal{User: fmt.Sprint("user", i%users), Host: "desk"}
			if !in.AddLease(&lease.UsageRecord{Count: 1, Principal: who, StartDate: at, EndDate: at + 7*minute, Reason: lease.ReleasedNormal}) {
				break
			}
			if i%10 == 0 {
				in.AddDenial(&usage.Denial{Date: at - 5*minute, Count: 1, Principal: who, Reason: lease.NoSeats})
			}
		}
		began := time.Now()
		r, err := plan.Make(t.Context(), in, func() {})
		close(stop)
		if err != nil {
			t.Fatal(err)
		}
		mb := <-peak / 1e6
		if t.Logf("%d users, %d requests: %d MB in %v", users, r.Requests, mb, time.Since(began)); mb > 100 {
			t.Fail()
		}
	}
}
