package server

import (
	"os"
	"runtime/debug"
)

// The garbage collector runs when the heap has grown by half of its live data plus 64 MiB.
const (
	// gcPercent is half of Go's default, because most of a large node's memory is connections and leases that stay live.
	gcPercent = 50
	// ballastBytes is the size of an allocation that the server never touches, so it uses no physical memory. Without it,
	// a small heap would be collected several times a second under load. A larger one would let a flood of requests use
	// more memory (see TestFloodsOfEveryPortCostBoundedMemoryAndNobodyElseATurn).
	ballastBytes = 128 << 20
)

// tuneCollector configures the garbage collector, unless GOGC or GOMEMLIMIT is set. The caller must keep the result alive.
func tuneCollector() (ballast []byte) {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return nil
	}
	debug.SetGCPercent(gcPercent)
	return make([]byte, ballastBytes)
}
