package cluster

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// queue holds commands that wait for a batch. One lock guards it and the state of
// every call in it.
type queue struct {
	mu         sync.Mutex
	calls      []*call
	live       int // calls not withdrawn
	patient    int // of these, calls that may wait for company
	bytes      int // of the calls not withdrawn, by their size
	company    company
	inFlight   int // calls taken whose entry is not over
	unanswered int // of these, calls that are not answered
	limit      int
	over       error         // set when closed
	wake       chan struct{} // holds one token when there may be work
}

func newQueue(limit int) *queue {
	return &queue{limit: limit, wake: make(chan struct{}, 1)}
}

// push adds the calls of a party in order, all or none. The node's own commands
// do not count against the limit: expirations are what frees seats when all are waiting.
func (q *queue) push(w *party) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.over != nil {
		return q.over
	}
	if !w.own && q.live+len(w.calls) > q.limit {
		return ErrOverloaded
	}
	now := time.Now()
	before := q.delay(now)
	for i := range w.calls {
		c := &w.calls[i]
		q.calls = append(q.calls, c)
		switch {
		case c.patient:
			q.company.recordHeartbeat(now, q.patient == 0)
			q.patient++
		case q.live == q.patient:
			q.company.eager = now
		}
		q.live++
		q.bytes += c.size
	}
	q.company.recordCrowd(now, q.live+q.unanswered)
	// Wake makeEntries if an entry is due now, or sooner than its timer is set for.
	if wait := q.delay(now); wait == 0 || wait > 0 && (before < 0 || wait < before) {
		q.signal()
	}
	return nil
}

// delay is how long the queued calls still wait before they become an entry. Less than 0 means until
// more calls come or an entry ends.
func (q *queue) delay(now time.Time) time.Duration {
	switch {
	case q.live == 0 || q.live < min(q.inFlight, fsm.MaxBatch):
		return -1
	case q.live >= fsm.MaxBatch || q.bytes >= maxGatheredBytes:
		return 0
	}
	return q.company.wait(now, q.live, q.live-q.patient, q.inFlight)
}

// uncount notes that a call is no longer in the queue.
func (q *queue) uncount(c *call) {
	q.live--
	q.bytes -= c.size
	if c.patient {
		q.patient--
	}
}

func (q *queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// withdraw takes out what of the party has not been taken, and says which that is.
func (q *queue) withdraw(w *party) []bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	out := make([]bool, len(w.calls))
	for i := range w.calls {
		c := &w.calls[i]
		if c.state == callQueued {
			c.state = callWithdrawn
			q.uncount(c)
		}
		out[i] = c.state == callWithdrawn
	}
	return out
}

// yieldTurns is how often the proposer lets other goroutines run before it makes an entry, so that
// callers who were just answered can queue their next commands.
const yieldTurns = 3

// yieldToCallers does nothing for a lone caller: each turn may wake a thread, which takes time.
func (q *queue) yieldToCallers() {
	q.mu.Lock()
	crowd := q.company.size()
	q.mu.Unlock()
	if crowd > 1 {
		for range yieldTurns {
			runtime.Gosched()
		}
	}
}

// await returns when there may be something to take: at once if something comes, after wait
// if that is more than 0, and when ctx ends.
func (q *queue) await(ctx context.Context, timer *time.Timer, wait time.Duration) {
	var late <-chan time.Time
	if wait > 0 {
		timer.Reset(wait)
		late = timer.C
	}
	select {
	case <-q.wake:
	case <-late:
	case <-ctx.Done():
	}
}

// take removes the calls of the next entry and returns how many are left, or else the delay. A second
// entry needs at least as many calls as are in flight: each entry costs every node a write and a sync,
// so a small one next to a large one only slows both.
func (q *queue) take() (batch []*call, left int, wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if wait = q.delay(time.Now()); wait != 0 {
		return nil, q.live, wait
	}
	if q.live > q.patient {
		q.company.recordEntry(q.live, q.inFlight)
	}
	bytes, n := 0, 0
	for _, c := range q.calls {
		if c.state == callQueued {
			if len(batch) == fsm.MaxBatch || len(batch) > 0 && bytes+c.size > maxCommandBytes {
				break
			}
			c.state = callTaken
			q.uncount(c)
			bytes += c.size
			batch = append(batch, c)
		}
		n++
	}
	clear(q.calls[:n]) // let go of what was answered
	if q.calls = q.calls[n:]; len(q.calls) == 0 {
		q.calls = nil
	} else {
		q.signal()
	}
	q.inFlight += len(batch)
	q.unanswered += len(batch)
	return batch, q.live, 0
}

// beginAnswers is called before n calls are answered, so that a caller who comes back at once is not
// counted twice.
func (q *queue) beginAnswers(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unanswered -= n
}

// endEntry notes that an entry of n calls is no longer in flight.
func (q *queue) endEntry(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.inFlight -= n
	q.company.over = time.Now()
}

// close refuses all that waits and all that comes with err.
func (q *queue) close(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.over = err
	for _, c := range q.calls {
		if c.state == callQueued {
			c.state = callWithdrawn
			deliver([]*call{c}, []Proposed{{Err: err}})
		}
	}
	q.calls, q.live, q.patient, q.bytes = nil, 0, 0, 0
}
