package listener

import (
	"container/list"
	"context"
	"errors"
	"runtime"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// newClientShare guarantees new clients one in this many handshakes, because any client can claim priority.
	newClientShare = 8
	// longQueue is the waiting time from which the handshake queue counts as overloaded.
	longQueue = time.Second
	// maxRest limits the pause between two handshakes in one slot.
	maxRest = 10 * time.Millisecond
	// newClientRest multiplies the pause for a new client. Its connection and first request cost about three handshakes.
	newClientRest = 3
	// busyDelay is the scheduling delay from which the CPUs count as busy. It exceeds the resolution of timers.
	busyDelay = 2 * time.Millisecond
)

var errHandshakeRefused = errors.New("too many clients are connecting")

// handshakeQueue limits the TLS handshakes that use a CPU at the same time. A handshake costs as much as dozens of
// heartbeats, and happens before admission control. Without the queue, a burst of connections would put thousands of
// handshakes ahead of Raft's goroutines, and the other nodes would elect a new leader.
type handshakeQueue struct {
	length prometheus.Gauge

	mu              sync.Mutex
	free            int
	priority, other list.List // waiting turns, oldest first
	served          int       // turns taken from either list
	takeNewest      bool
}

// handshakeTurn is one connection's entry in the queue. handshakeQueue.mu guards its fields.
type handshakeTurn struct {
	in     *list.List // nil unless the turn is waiting
	entry  *list.Element
	since  time.Time // when the wait began, or when it ended
	result chan error
}

func newHandshakeQueue(concurrency int, length prometheus.Gauge) *handshakeQueue {
	return &handshakeQueue{free: concurrency, length: length}
}

// enter waits until the handshake may proceed. If it returns nil, the caller must call leave.
func (q *handshakeQueue) enter(ctx context.Context, t *handshakeTurn, priority bool) error {
	q.mu.Lock()
	if q.free > 0 {
		q.free--
		q.mu.Unlock()
		return nil
	}
	result := make(chan error, 1)
	*t = handshakeTurn{in: &q.other, since: time.Now(), result: result}
	if priority {
		t.in = &q.priority
	}
	t.entry = t.in.PushBack(t)
	q.length.Inc()
	q.mu.Unlock()
	defer context.AfterFunc(ctx, func() { q.refuse(t) })()
	return <-result
}

// pauseAndLeave passes the caller's slot on after a pause that is at least as long as the handshake took, so that
// handshakes use at most half of each CPU. If one handshake woke the next directly, Go's scheduler would keep running
// them, and would rarely get to goroutines that the network or the disk has woken, such as Raft's.
//
// A new client causes more work after its handshake, so its slot pauses longer. It pauses again if goroutines are waiting
// for a CPU, as they do during a garbage collection.
func (q *handshakeQueue) pauseAndLeave(took time.Duration, priority bool) {
	if !priority {
		took *= newClientRest
	}
	due := time.Now().Add(min(took, maxRest))
	time.AfterFunc(time.Until(due), func() {
		runtime.Gosched() // let everything that is already runnable go first
		if late := time.Since(due); !priority && late > busyDelay {
			time.Sleep(min(2*late, 2*maxRest))
		}
		q.leave()
	})
}

// leave passes the caller's slot on to the next waiting handshake.
func (q *handshakeQueue) leave() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if next := q.next(); next != nil {
		q.finish(next.Value.(*handshakeTurn), nil)
	} else {
		q.free++
	}
}

// next chooses the handshake to run next, or returns nil if none is waiting. The caller must hold mu.
func (q *handshakeQueue) next() *list.Element {
	q.served++
	from := &q.priority
	if from.Len() == 0 || q.served%newClientShare == 0 && q.other.Len() > 0 {
		from = &q.other
	}
	oldest := from.Front()
	if oldest == nil || time.Since(oldest.Value.(*handshakeTurn).since) < longQueue {
		return oldest
	}
	// In a long queue, the oldest clients may have given up, and serving only them could waste every handshake. So
	// every other handshake goes to the newest client, which is certainly still waiting.
	q.takeNewest = !q.takeNewest
	if q.takeNewest {
		return from.Back()
	}
	return oldest
}

// refuse makes a waiting handshake fail. It returns false if the handshake is not waiting.
func (q *handshakeQueue) refuse(t *handshakeTurn) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if t.in == nil {
		return false
	}
	q.finish(t, errHandshakeRefused)
	return true
}

// finish removes a turn from the queue and wakes its handshake. The caller must hold mu.
func (q *handshakeQueue) finish(t *handshakeTurn, err error) {
	t.in.Remove(t.entry)
	t.result <- err
	*t = handshakeTurn{since: time.Now()}
	q.length.Dec()
}

// state reports whether a handshake is waiting, whether it has priority, and when it last entered or left the queue.
func (q *handshakeQueue) state(t *handshakeTurn) (queued, priority bool, since time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return t.in != nil, t.in == &q.priority, t.since
}
