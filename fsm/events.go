package fsm

import (
	"sync/atomic"

	"github.com/seatkeeper/seatkeeper/lease"
)

// keepEvents is how many Dequeued events a node keeps, so that waiting requests can learn that they have left the
// queue. A reader that falls more than this many events behind must query the ledger instead.
const keepEvents = 8 << 10

// ring holds all events of the most recent log entry, and a buffer of recent Dequeued events.
type ring struct {
	last  []lease.Event
	kept  []lease.Event // ring buffer of Dequeued events
	next  uint64        // total number of events added; kept[next%keepEvents] is written next
	gaps  uint64        // number of times the state was replaced
	more  chan struct{} // closed when new events are available
	asked atomic.Bool   // true if a reader is waiting for new events
}

func newRing() ring { return ring{more: make(chan struct{})} }

func (r *ring) add(events []lease.Event) {
	r.last = events
	before := r.next
	for _, e := range events {
		switch {
		case e.Kind != lease.Dequeued:
			continue
		case len(r.kept) < keepEvents:
			r.kept = append(r.kept, e)
		default:
			r.kept[r.next%keepEvents] = e
		}
		r.next++
	}
	if r.next > before {
		r.wake()
	}
}

// gap records that a snapshot, restore or recovery replaced the state. Queue entries may then have disappeared without
// a Dequeued event.
func (r *ring) gap() {
	r.gaps++
	r.wake()
}

func (r *ring) wake() {
	if r.asked.Swap(false) {
		close(r.more)
		r.more = make(chan struct{})
	}
}

// Mark is a reader's position in a node's stream of Dequeued events.
type Mark struct {
	Next uint64 // the number of the next event
	Gaps uint64 // number of times the state was replaced
}

// Mark returns the position after the newest event.
func (f *FSM) Mark() Mark {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return Mark{f.events.next, f.events.gaps}
}

// DequeuedSince returns the Dequeued events since the given position, and the position to pass to the next call. The
// returned channel is closed when further events arrive. The boolean result is false if events were missed, because
// the reader was too slow or the state was replaced.
func (f *FSM) DequeuedSince(m Mark) (events []lease.Event, to Mark, whole bool, more <-chan struct{}) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	r := &f.events
	r.asked.Store(true)
	first := max(m.Next, r.next-uint64(len(r.kept)))
	for n := first; n < r.next; n++ {
		events = append(events, r.kept[n%keepEvents])
	}
	return events, Mark{r.next, r.gaps}, first == m.Next && m.Gaps == r.gaps, r.more
}
