package cluster

import (
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// An entry costs every node as much as some thirty commands, so calls wait a moment for each other.
const (
	// maxGather is how long a heartbeat waits for others. A client counts its lease from the moment
	// of sending and the shortest term is a second, so the wait weakens no promise.
	maxGather = 20 * time.Millisecond
	// maxGathered heartbeats, or maxGatheredBytes of commands, are worth an entry and wait no longer.
	maxGathered      = 64
	maxGatheredBytes = 64 << 10
	// gatherWith heartbeats must have come within maxGather for them to wait. With fewer there is
	// little to save.
	gatherWith = 4
	// maxRally is how long other commands wait after an entry while rallyFrom calls or more are in
	// flight: the callers that it answered are about to come back, and one entry can take them all.
	maxRally  = 2 * time.Millisecond
	rallyFrom = 16
	// crowdSpan is how long the number of concurrent calls is remembered, and up to twice that.
	crowdSpan = 100 * time.Millisecond
)

// patient reports whether a command is a heartbeat, for whose answer no person waits.
func patient(cmd lease.Command) bool {
	switch cmd.(type) {
	case lease.Renew, lease.RenewMany, lease.RenewAt:
		return true
	}
	return false
}

// company decides how long calls wait for each other before they become an entry. The queue's
// lock guards it.
type company struct {
	first  time.Time             // when the oldest renewal that waits came
	newest [gatherWith]time.Time // when the last ones came, the oldest of them at next
	next   int
	eager  time.Time // when the oldest that waits and is no renewal came
	over   time.Time // when the last entry was
	// most calls were on their way at once since the time, and in the span before it.
	most, before int
	since        time.Time
}

// recordHeartbeat notes a renewal; first says that no other is waiting.
func (g *company) recordHeartbeat(now time.Time, first bool) {
	if first {
		g.first = now
	}
	g.newest[g.next] = now
	g.next = (g.next + 1) % gatherWith
}

// recordCrowd notes how many calls are on their way at once, in the queue and in entries.
func (g *company) recordCrowd(now time.Time, calls int) {
	if age := now.Sub(g.since); age > crowdSpan {
		g.before, g.most, g.since = g.most, 0, now
		if age > 2*crowdSpan {
			g.before = 0
		}
	}
	g.most = max(g.most, calls)
}

// size is how many calls were on their way at once lately.
func (g *company) size() int { return max(g.most, g.before) }

// recordEntry records that an entry takes so many calls. If they waited for a crowd that did not come, it
// is forgotten, or each lone call after a rush would wait in vain.
func (g *company) recordEntry(taken, inFlight int) {
	if crowd := g.size(); inFlight == 0 && crowd >= rallyFrom && 8*taken < 7*crowd {
		g.most, g.before = taken, 0
	}
}

// wait is how much longer the queued calls wait; eager of them are no heartbeats. If nearly all
// recent callers are queued and no entry is in flight, no further call is to be expected.
func (g *company) wait(now time.Time, waiting, eager, inFlight int) time.Duration {
	crowd := g.size()
	if inFlight == 0 && 8*waiting >= 7*crowd {
		return 0
	}
	var until time.Time
	switch lonely := now.Sub(g.newest[g.next]) > maxGather; {
	case eager == 0 && (lonely || waiting >= maxGathered), eager > 0 && crowd < rallyFrom:
		return 0
	case eager == 0:
		until = g.first.Add(maxGather)
	case inFlight > 0:
		until = g.eager.Add(maxGather)
	case g.over.After(g.eager):
		until = g.over.Add(maxRally)
	default:
		until = g.eager.Add(maxRally)
	}
	return max(0, until.Sub(now))
}

// quickestSpan is for how long an entry counts in what the quickest one took, and once more
// after that.
const quickestSpan = 5 * time.Second

// quickest knows how long the quickest of the last entries took. Network and disks take that
// whatever the load: a busy processor delays many, but not each of thousands. (The same rule
// tells BBR how long a path is: Cardwell et al., "BBR: Congestion-Based Congestion Control", 2016.)
// Only get may be called beside another method.
type quickest struct {
	since         time.Time
	least, before time.Duration // of this span and the one before; 0: there was none
	known         atomic.Int64
}

// note takes in an entry that took so long.
func (q *quickest) note(now time.Time, took time.Duration) {
	if age := now.Sub(q.since); age > quickestSpan {
		q.before, q.least, q.since = q.least, 0, now
		if age > 2*quickestSpan {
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

// get is 0 as long as there was no entry.
func (q *quickest) get() time.Duration { return time.Duration(q.known.Load()) }
