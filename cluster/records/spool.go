package records

import (
	"sync"
	"time"
)

// closeTimeout bounds the wait for a spool's last write: a hung disk must not keep a node from stopping.
const closeTimeout = time.Second

// batch is what a spool has gathered for one write.
type batch[T any] struct {
	items       []T
	size        int
	dropped     int // how many items came after these and did not fit
	lastDropped T
	sync        bool          // the file is to be synced after the write
	written     chan struct{} // closed after the write; nil while nobody waits for it
}

// spool writes items in the background, in order. Adding never waits.
type spool[T any] struct {
	limit int           // of the sum of the sizes that are queued
	delay time.Duration // for which items gather before a write
	due   chan struct{} // holds a token when the next batch is to be written
	stop  chan struct{}
	done  chan struct{}

	mu   sync.Mutex
	next batch[T]
}

// startSpool starts the goroutine that calls write.
func startSpool[T any](limit int, delay time.Duration, write func(batch[T])) *spool[T] {
	s := &spool[T]{limit: limit, delay: delay, due: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{})}
	go s.run(write)
	return s
}

func (s *spool[T]) run(write func(batch[T])) {
	defer close(s.done)
	for last := false; !last; {
		select {
		case <-s.due:
		case <-s.stop:
			last = true
		}
		s.mu.Lock()
		b := s.next
		s.next = batch[T]{}
		s.mu.Unlock()
		if b.sync = b.sync || last; b.sync || len(b.items) > 0 || b.dropped > 0 {
			write(b)
		}
		if b.written != nil {
			close(b.written)
		}
	}
}

// add queues an item and reports whether it fitted. After one that did not, none does until the
// next write begins, so a batch has at most one gap, at its end.
func (s *spool[T]) add(item T, size int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := &s.next
	if b.dropped > 0 || b.size+size > s.limit {
		b.dropped, b.lastDropped = b.dropped+1, item
		s.wake()
		return false
	}
	b.items, b.size = append(b.items, item), b.size+size
	switch {
	case s.delay == 0 || b.size > s.limit/2:
		s.wake()
	case len(b.items) == 1:
		time.AfterFunc(s.delay, s.wake)
	}
	return true
}

// overflowing reports whether add drops every item at present.
func (s *spool[T]) overflowing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.next.dropped > 0
}

func (s *spool[T]) wake() {
	select {
	case s.due <- struct{}{}:
	default:
	}
}

// flush returns when all that was added is written, and synced if that is asked for, or when the
// spool is closed.
func (s *spool[T]) flush(sync bool) {
	s.mu.Lock()
	if s.next.written == nil {
		s.next.written = make(chan struct{})
	}
	written := s.next.written
	s.next.sync = s.next.sync || sync
	s.mu.Unlock()
	s.wake()
	select {
	case <-written:
	case <-s.stop:
	}
}

// close writes and syncs what is queued, and reports whether that ended in time. If not, the file
// is still in use.
func (s *spool[T]) close() bool {
	close(s.stop)
	select {
	case <-s.done:
		return true
	case <-time.After(closeTimeout):
		return false
	}
}
