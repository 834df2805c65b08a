package server

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// Between two garbage collections, the heap may grow by half of the live data plus ten seconds of allocations. A busy node
// with a small heap then rarely collects, and an idle node keeps little garbage. The memory that requests have reserved is
// subtracted from that growth, so that the garbage does not multiply the memory of a flood.
const (
	// basePercent is half of Go's default GOGC, because most of a large node's memory holds long-lived connections and
	// leases.
	basePercent = 50
	// With two seconds, the more frequent collections raise the p99 latency of a quiet tenant beside a busy one.
	allowanceSeconds = 10
	// A larger allowance would let a flood of requests use more memory (see
	// TestLeaderServesClientsWithBoundedMemoryDuringATrafficFlood).
	maxAllowance = 64 << 20
	// minGrowth, plus a tenth of the live data, remains after the subtraction. With less, a flood would keep the collector busy.
	minGrowth = 16 << 20
	// minLive is the least that the runtime applies the percentage to.
	minLive = 4 << 20
	// recheckEvery is how often a node that allocates fast recalculates the percentage. The high percentage of a small
	// heap would let a larger heap grow far past maxAllowance, and nextCollection can signal late on a busy node.
	recheckEvery = 5 * time.Millisecond
)

// gcPercent returns the GOGC for the bytes of live data, the bytes that are allocated in a second, and those that requests
// have reserved.
func gcPercent(live, allocated, reserved uint64) int {
	live = max(live, minLive)
	growth := live*basePercent/100 + min(allowanceSeconds*allocated, maxAllowance)
	dispensable := growth - min(growth, minGrowth+live/10)
	return int(100 * (growth - min(reserved, dispensable)) / live)
}

// paceCollector adjusts the garbage collector until ctx ends. It does nothing if GOGC or GOMEMLIMIT is set.
func paceCollector(ctx context.Context, reserved func() int) {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	seconds := time.NewTicker(time.Second)
	defer seconds.Stop()
	collected := nextCollection()
	var percent int
	var beforeThisSecond, inLastSecond uint64
	for {
		live, allocated := readHeap()
		perSecond := max(inLastSecond, allocated-beforeThisSecond)
		if want := gcPercent(live, perSecond, uint64(reserved())); want != percent {
			percent = want
			debug.SetGCPercent(percent)
		}
		var recheck <-chan time.Time
		if allowanceSeconds*perSecond >= maxAllowance {
			recheck = time.After(recheckEvery)
		}
		select {
		case <-ctx.Done():
			return
		case <-recheck:
		case <-collected:
			collected = nextCollection()
		case <-seconds.C:
			_, allocated = readHeap()
			inLastSecond = allocated - beforeThisSecond
			beforeThisSecond = allocated
		}
	}
}

// nextCollection returns a channel that is closed after the next garbage collection.
func nextCollection() <-chan struct{} {
	collected := make(chan struct{})
	runtime.AddCleanup(new(*byte), func(c chan struct{}) { close(c) }, collected)
	return collected
}

// readHeap returns the bytes that GOGC is a percentage of, and the bytes allocated since the start.
func readHeap() (live, allocated uint64) {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64() + s[1].Value.Uint64() + s[2].Value.Uint64(), s[3].Value.Uint64()
}
