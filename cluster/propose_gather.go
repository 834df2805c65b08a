package cluster

import (
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Each log entry costs every node about as much work as 30 commands, so commands are delayed briefly to form larger
// batches.
const (
	// maxGather is how long a heartbeat may wait for other commands. The delay is safe because a client measures
	// its lease from when it sent the heartbeat, and the shortest TTL is one second.
	maxGather = 20 * time.Millisecond
	// A batch is proposed without further delay once it has maxGathered heartbeats or maxGatheredBytes of commands.
	maxGathered      = 64
	maxGatheredBytes = 64 << 10
	// Heartbeats are batched only under load, when at least gatherThreshold of them arrive within one maxGather period.
	// At a lower rate, batching saves little.
	gatherThreshold = 4
	// Under load, commands other than heartbeats wait up to maxRegroupDelay after a log entry completes. The delay
	// applies if at least regroupThreshold commands are pending at once. The clients that just received responses are
	// about to send their next commands, and the delay lets those commands share one entry.
	maxRegroupDelay  = 2 * time.Millisecond
	regroupThreshold = 16
	// concurrencyWindow is the period over which peak concurrency is measured. A peak is remembered for up to two
	// windows.
	concurrencyWindow = 100 * time.Millisecond
)

// deferrable reports whether a command is a heartbeat. Heartbeats can be delayed because no user is waiting for
// them.
func deferrable(cmd lease.Command) bool {
	switch cmd.(type) {
	case lease.Renew, lease.RenewMany, lease.RenewAt:
		return true
	}
	return false
}

// batching decides how long queued commands wait for more commands before they are proposed as one log entry. The
// queue's lock guards all fields.
type batching struct {
	first  time.Time                  // arrival time of the oldest queued heartbeat
	newest [gatherThreshold]time.Time // ring buffer of recent heartbeat arrival times; the oldest is at next
	next   int
	urgent time.Time // arrival time of the oldest queued call that is not a heartbeat
	over   time.Time // when the last entry completed
	// The fields most and before hold the peak concurrency of the current and the previous window. The since field is
	// the start of the current window.
	most, before int
	since        time.Time
}

// recordHeartbeat records the arrival of a heartbeat. The argument named first is true if no other heartbeat is queued.
func (g *batching) recordHeartbeat(now time.Time, first bool) {
	if first {
		g.first = now
	}
	g.newest[g.next] = now
	g.next = (g.next + 1) % gatherThreshold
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

// wait returns how much longer the queued commands should wait before they are proposed. The urgent argument counts the
// queued calls that are not heartbeats. The result is 0 if no entry is in flight and nearly all recent callers have
// queued a command, because no more commands are expected.
func (g *batching) wait(now time.Time, waiting, urgent, inFlight int) time.Duration {
	concurrency := g.size()
	if inFlight == 0 && 8*waiting >= 7*concurrency {
		return 0
	}
	var until time.Time
	switch lonely := now.Sub(g.newest[g.next]) > maxGather; {
	case urgent == 0 && (lonely || waiting >= maxGathered), urgent > 0 && concurrency < regroupThreshold:
		return 0
	case urgent == 0:
		until = g.first.Add(maxGather)
	case inFlight > 0:
		until = g.urgent.Add(maxGather)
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
