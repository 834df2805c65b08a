package server

import (
	"os"
	"runtime/debug"
)

// With these settings, garbage collection starts when the heap has grown by 64 MiB plus half the size of the live data.
const (
	// gcPercent is half of Go's default GOGC, because most of a large node's memory holds long-lived connections and
	// leases.
	gcPercent = 50
	// ballastBytes is the size of an unused allocation that makes garbage collection less frequent. The server never
	// touches the ballast, so the ballast uses no physical memory. Without the ballast, a small heap would be collected
	// several times a second under load. A larger ballast would let a flood of requests use more memory (see
	// TestLeaderServesClientsWithBoundedMemoryDuringATrafficFlood).
	ballastBytes = 128 << 20
	// The ballast is allocated in pieces, because the runtime clears a whole allocation if any part of it was used before.
	ballastPiece = 1 << 20
)

// tuneCollector configures the garbage collector, unless GOGC or GOMEMLIMIT is set. The caller must keep a reference to
// the returned ballast.
func tuneCollector() (ballast [][]byte) {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return nil
	}
	debug.SetGCPercent(gcPercent)
	for range ballastBytes / ballastPiece {
		ballast = append(ballast, make([]byte, ballastPiece))
	}
	return ballast
}
