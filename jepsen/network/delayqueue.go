package network

import (
	"container/heap"
	"sync"
	"time"
)

// delayQueue delivers each packet when its delay has passed. Packets with equal delays keep their order.
type delayQueue struct {
	deliver func(delivery)
	mu      sync.Mutex
	queue   queue
	seq     uint64
	wake    chan struct{}
	done    chan struct{}
	stop    chan struct{}
}

type waiting struct {
	delivery
	due time.Time
	seq uint64
}

type queue []waiting

func (q queue) Len() int { return len(q) }
func (q queue) Less(i, j int) bool {
	if q[i].due.Equal(q[j].due) {
		return q[i].seq < q[j].seq
	}
	return q[i].due.Before(q[j].due)
}
func (q queue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *queue) Push(x any)   { *q = append(*q, x.(waiting)) }
func (q *queue) Pop() any {
	old := *q
	last := old[len(old)-1]
	old[len(old)-1] = waiting{}
	*q = old[:len(old)-1]
	return last
}

func newDelayQueue(deliver func(delivery)) *delayQueue {
	l := &delayQueue{deliver: deliver, wake: make(chan struct{}, 1), done: make(chan struct{}), stop: make(chan struct{})}
	go l.run()
	return l
}

// put schedules a packet for delivery after the given delay. The result is false if the queue is full.
func (l *delayQueue) put(d time.Duration, p delivery) bool {
	l.mu.Lock()
	if len(l.queue) >= maxWaiting {
		l.mu.Unlock()
		return false
	}
	l.seq++
	heap.Push(&l.queue, waiting{p, time.Now().Add(d), l.seq})
	first := l.queue[0].seq == l.seq
	l.mu.Unlock()
	if first {
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
	return true
}

// idle is how long the delivery loop sleeps when the queue is empty. A new packet wakes the loop earlier.
const idle = time.Hour

func (l *delayQueue) run() {
	defer close(l.done)
	timer := time.NewTimer(idle)
	defer timer.Stop()
	for {
		timer.Reset(l.deliverDue())
		select {
		case <-timer.C:
		case <-l.wake:
		case <-l.stop:
			return
		}
	}
}

// deliverDue delivers the packets that are due, and returns the time until the next packet is due.
func (l *delayQueue) deliverDue() time.Duration {
	for {
		l.mu.Lock()
		if len(l.queue) == 0 {
			l.mu.Unlock()
			return idle
		}
		if wait := time.Until(l.queue[0].due); wait > 0 {
			l.mu.Unlock()
			return wait
		}
		w := heap.Pop(&l.queue).(waiting)
		l.mu.Unlock()
		l.deliver(w.delivery)
	}
}

func (l *delayQueue) close() {
	close(l.stop)
	<-l.done
}
