package cluster

import (
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Each log entry costs every node about as much work as 30 commands, so commands are delayed briefly to form larger
// batches.
const (
	// heartbeatTick is the shortest time between two log entries that are written only for heartbeats. The delay is
	// safe because a client measures its lease from when it sent the heartbeat.
	heartbeatTick = 100 * time.Millisecond
	// backgroundTick replaces heartbeatTick while nobody waits for any of the queued heartbeats.
	backgroundTick = 500 * time.Millisecond
	// maxDeferred heartbeats do not wait for the tick. A pipeline has no more calls in flight than that, so waiting
	// heartbeats cannot keep its checkouts out.
	maxDeferred = 256
	// expiryMargin is how close a lease must be to the end of its TTL for its heartbeat to skip that delay.
	expiryMargin = time.Second
	// A batch is proposed without further delay once it has maxGatheredBytes of commands.
	maxGatheredBytes = 64 << 10
	// Under load, urgent commands wait up to maxRegroupDelay after a log entry completes. The delay applies if at least
	// regroupThreshold of them are pending at once. The clients that just received responses are about to send their
	// next commands, and the delay lets those commands share one entry.
	maxRegroupDelay  = 2 * time.Millisecond
	regroupThreshold = 16
	// maxEntryWait is how long those commands wait for the entry to complete.
	maxEntryWait = 20 * time.Millisecond
	// concurrencyWindow is the period over which peak concurrency is measured. A peak is remembered for up to two
	// windows.
	concurrencyWindow = 100 * time.Millisecond
)

// deferrable reports whether a command may wait for the next heartbeatTick. That is true for a heartbeat, unless one of
// its leases is about to expire. All other commands are urgent.
func (p *proposer) deferrable(cmd lease.Command) bool {
	switch cmd.(type) {
	case lease.Renew, lease.RenewMany, lease.RenewAt:
		return !p.renewsWithin(cmd, expiryMargin)
	}
	return false
}

// batching decides how long urgent commands wait for more of them before they are proposed as one log entry. It ignores
// deferrable commands, because their callers do not send again soon. The queue's lock guards all fields.
type batching struct {
	urgent time.Time // arrival time of the oldest queued call
	over   time.Time // when the last entry completed
	// The fields most and before hold the peak concurrency of the current and the previous window. The since field is
	// the start of the current window.
	most, before int
	since        time.Time
}

// recordConcurrency records the number of pending calls, both queued and in flight.
func (g *batching) recordConcurrency(now time.Time, calls int) {
	if age := now.Sub(g.since); age > concurrencyWindow {
		g.before = g.most
		g.most = 0
		g.since = now
		if age > 2*concurrencyWindow {
			g.before = 0
		}
	}
	g.most = max(g.most, calls)
}

// size returns the recent peak number of concurrent calls.
func (g *batching) size() int { return max(g.most, g.before) }

// recordEntry records how many commands a new log entry contains. If the entry holds far fewer commands than were
// recently pending at once, the estimate of concurrency is lowered. Without this correction, each command after a burst
// would wait for other commands that never arrive.
func (g *batching) recordEntry(taken, inFlight int) {
	if concurrency := g.size(); inFlight == 0 && concurrency >= regroupThreshold && 8*taken < 7*concurrency {
		g.most = taken
		g.before = 0
	}
}

// wait returns how much longer the queued commands should wait before they are proposed. The result is 0 if no entry is
// in flight and nearly all recent callers have queued a command, because no more commands are expected.
func (g *batching) wait(now time.Time, queued, inFlight int) time.Duration {
	concurrency := g.size()
	var until time.Time
	switch {
	case concurrency < regroupThreshold, inFlight == 0 && 8*queued >= 7*concurrency:
		return 0
	case inFlight > 0:
		until = g.urgent.Add(maxEntryWait)
	case g.over.After(g.urgent):
		until = g.over.Add(maxRegroupDelay)
	default:
		until = g.urgent.Add(maxRegroupDelay)
	}
	return max(0, until.Sub(now))
}

// minLatencyWindow is the period over which the minimum commit latency is measured. A measurement is remembered for up
// to two windows.
const minLatencyWindow = 5 * time.Second

// minLatency tracks the lowest commit latency among recent entries. The minimum approximates the network and disk
// latency even under load, because a few entries out of thousands are never delayed by a busy CPU. BBR estimates
// round-trip time in the same way (Cardwell et al., "BBR: Congestion-Based Congestion Control", 2016). Only get may be
// called concurrently with other methods.
type minLatency struct {
	since         time.Time
	least, before time.Duration // minimums of the current and the previous window; 0 if it had no entry
	known         atomic.Int64
}

func (q *minLatency) note(now time.Time, took time.Duration) {
	if age := now.Sub(q.since); age > minLatencyWindow {
		q.before = q.least
		q.least = 0
		q.since = now
		if age > 2*minLatencyWindow {
			q.before = 0
		}
	}
	if q.least == 0 || took < q.least {
		q.least = took
	}
	least := q.least
	if q.before > 0 {
		least = min(least, q.before)
	}
	q.known.Store(int64(least))
}

// get returns the minimum latency, or 0 if no entry has been recorded.
func (q *minLatency) get() time.Duration { return time.Duration(q.known.Load()) }
