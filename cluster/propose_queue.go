package cluster

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// queue holds the commands that are waiting to be batched. The queue's lock also guards the state field of each queued
// command.
type queue struct {
	mu         sync.Mutex
	calls      []*call
	live       int       // queued calls that are not withdrawn
	urgent     int       // live calls that are not deferrable
	background int       // live calls that nobody waits for
	bytes      int       // total size of the live calls
	lastTick   time.Time // when the last entry with deferrable calls was built
	batching   batching
	inFlight   int // urgent calls in entries that have not completed
	unanswered int // urgent in-flight calls whose outcome has not been delivered
	limit      int
	over       error         // set when closed
	wake       chan struct{} // signaled when there may be work; capacity 1
}

func newQueue(limit int) *queue {
	return &queue{limit: limit, wake: make(chan struct{}, 1)}
}

// push queues all commands of a submission in order, or none of them. Commands that come from the node itself ignore
// the queue's size limit, because expirations must still free seats when the queue is full.
func (q *queue) push(w *submission) error {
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
		if !c.deferrable {
			if q.urgent == 0 {
				q.batching.urgent = now
			}
			q.urgent++
		}
		if w.background {
			q.background++
		}
		q.live++
		q.bytes += c.size
	}
	q.batching.recordConcurrency(now, q.urgent+q.unanswered)
	// Wake makeEntries if an entry is due now, or earlier than its timer would fire.
	wait := q.delay(now)
	earlier := wait > 0 && (before < 0 || wait < before)
	if wait == 0 || earlier {
		q.signal()
	}
	return nil
}

// delay returns how much longer the queued commands should wait before they are proposed as a log entry. A negative
// result means that the commands must wait until more commands arrive or an entry completes.
func (q *queue) delay(now time.Time) time.Duration {
	switch {
	case q.live >= fsm.MaxBatch:
		return 0
	case q.live == 0 || q.urgent > 0 && q.urgent < q.inFlight:
		return -1
	case q.bytes >= maxGatheredBytes || q.live-q.urgent >= maxDeferred:
		return 0
	case q.urgent == 0 && q.background == q.live:
		return max(0, q.lastTick.Add(backgroundTick).Sub(now))
	case q.urgent == 0:
		return max(0, q.lastTick.Add(heartbeatTick).Sub(now))
	}
	return q.batching.wait(now, q.urgent, q.inFlight)
}

func (q *queue) uncount(c *call) {
	q.live--
	q.bytes -= c.size
	if c.submission.background {
		q.background--
	}
	if !c.deferrable {
		q.urgent--
	}
}

func countUrgent(batch []*call) (n int) {
	for _, c := range batch {
		if !c.deferrable {
			n++
		}
	}
	return n
}

func (q *queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// withdraw removes a submission's commands from the queue, unless they are already part of a log entry. The result
// shows which of the commands were removed.
func (q *queue) withdraw(w *submission) []bool {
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

// yieldTurns is how many times the proposer yields to other goroutines before it builds an entry. Yielding lets callers
// that just received a response queue their next commands.
const yieldTurns = 3

// yieldToCallers lets other callers run. It does nothing if there is only one caller, because each yield may wake a
// thread, which adds latency.
func (q *queue) yieldToCallers() {
	q.mu.Lock()
	concurrency := q.batching.size()
	q.mu.Unlock()
	if concurrency > 1 {
		for range yieldTurns {
			runtime.Gosched()
		}
	}
}

// await blocks until the queue is signaled, ctx is done, or the timeout passes. If the wait argument
// is not positive, there is no timeout.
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

// take removes and returns the commands for the next log entry, along with the number of commands left in the queue. If
// the commands should wait longer, take returns only the remaining delay. While log entries are in flight, a new entry
// is built only if it would be full or hold at least as many urgent commands as they do. Each entry costs every node a
// write and an fsync, so sending a small entry alongside a large one only slows both down.
func (q *queue) take() (batch []*call, left int, wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	wait = q.delay(now)
	if wait != 0 {
		return nil, q.live, wait
	}
	if q.urgent > 0 {
		q.batching.recordEntry(q.urgent, q.inFlight)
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
	clear(q.calls[:n]) // let the garbage collector free the removed calls
	q.calls = q.calls[n:]
	if len(q.calls) == 0 {
		q.calls = nil
	} else {
		q.signal()
	}
	urgent := countUrgent(batch)
	if urgent < len(batch) {
		q.lastTick = now
	}
	q.inFlight += urgent
	q.unanswered += urgent
	return batch, q.live, 0
}

// beginAnswers must be called before the outcomes of n urgent commands are delivered. If it were called later, a caller that
// immediately sent another command would count as two concurrent callers.
func (q *queue) beginAnswers(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unanswered -= n
}

func (q *queue) endEntry(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.inFlight -= n
	if n > 0 {
		q.batching.over = time.Now()
	}
}

// close rejects all queued and future commands with err.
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
	q.calls = nil
	q.live = 0
	q.urgent = 0
	q.background = 0
	q.bytes = 0
}
