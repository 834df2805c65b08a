package cluster

import (
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// A log entry has an overhead on every node equal to about 30 commands, so commands are delayed
// briefly to form larger batches.
const (
	// maxGather is how long a heartbeat may wait for other commands. The delay is safe because a client measures
	// its lease from when it sent the heartbeat, and the shortest TTL is one second.
	maxGather = 20 * time.Millisecond
	// A batch is proposed without further delay once it has maxGathered heartbeats or maxGatheredBytes of commands.
	maxGathered      = 64
	maxGatheredBytes = 64 << 10
	// Heartbeats are delayed only if at least gatherThreshold of them arrived within the last maxGather. With
	// fewer, batching saves little.
	gatherThreshold = 4
	// If at least regroupThreshold calls are concurrent, commands other than heartbeats are delayed by up
	// to maxRegroupDelay after an entry completes. The callers of the completed entry are about to send
	// their next commands, which can then share one entry.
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

// batching decides how long queued calls wait for more calls before they become an entry. It is guarded by the
// queue's lock.
type batching struct {
	first  time.Time                  // arrival time of the oldest queued heartbeat
	newest [gatherThreshold]time.Time // ring buffer of recent heartbeat arrival times; the oldest is at next
	next   int
	urgent time.Time // arrival time of the oldest queued call that is not a heartbeat
	over   time.Time // when the last entry completed
	// most is the peak concurrency in the window that began at the time in the since field. The before
	// field is the peak in the previous window.
	most, before int
	since        time.Time
}

// recordHeartbeat records the arrival of a heartbeat. first is true if no other heartbeat is queued.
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
		g.before, g.most, g.since = g.most, 0, now
		if age > 2*concurrencyWindow {
			g.before = 0
		}
	}
	g.most = max(g.most, calls)
}

// size returns the recent peak number of concurrent calls.
func (g *batching) size() int { return max(g.most, g.before) }

// recordEntry records how many calls a new entry contains. If that number is well below the recent
// peak concurrency, the peak is lowered. Otherwise, after a burst, every single call would wait for
// others that never arrive.
func (g *batching) recordEntry(taken, inFlight int) {
	if concurrency := g.size(); inFlight == 0 && concurrency >= regroupThreshold && 8*taken < 7*concurrency {
		g.most, g.before = taken, 0
	}
}

// wait returns how much longer the queued calls should wait. The urgent argument counts the queued
// calls that are not heartbeats. If no entry is in flight and nearly all recent callers are already
// queued, no more calls are expected and wait returns 0.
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

// minLatencyWindow is the period over which the minimum commit latency is measured. A sample counts for up to two
// windows.
const minLatencyWindow = 5 * time.Second

// minLatency tracks the lowest commit latency among recent entries. The minimum approximates the
// network and disk latency regardless of load, because a busy CPU delays many entries but not every
// one of thousands. BBR estimates round-trip time in the same way (Cardwell et al., "BBR:
// Congestion-Based Congestion Control", 2016). Only get may be called concurrently with other methods.
type minLatency struct {
	since         time.Time
	least, before time.Duration // minimums of the current and the previous window; 0 if it had no entry
	known         atomic.Int64
}

// note records the commit latency of one entry.
func (q *minLatency) note(now time.Time, took time.Duration) {
	if age := now.Sub(q.since); age > minLatencyWindow {
		q.before, q.least, q.since = q.least, 0, now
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
