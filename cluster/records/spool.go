package records

import (
	"sync"
	"time"
)

// closeTimeout limits the wait for the last background write, so that a hung disk cannot block
// shutdown.
const closeTimeout = time.Second

// batch holds the items that were queued for one write.
type batch[T any] struct {
	items       []T
	size        int
	dropped     int // number of later items that were dropped because the spool was full
	lastDropped T
	sync        bool          // sync the file after the write
	written     chan struct{} // closed after the write; nil unless flush is waiting
}

// spool writes items in order in the background. Adding an item never blocks.
type spool[T any] struct {
	limit int           // maximum total size of the queued items
	delay time.Duration // how long items are collected before a write
	due   chan struct{} // signaled when the next batch should be written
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
		b.sync = b.sync || last
		if b.sync || len(b.items) > 0 || b.dropped > 0 {
			write(b)
		}
		if b.written != nil {
			close(b.written)
		}
	}
}

// add queues an item and reports whether it fit. Once an item is dropped, all further items are dropped until the next
// write begins. Items can therefore be missing only from the end of a batch.
func (s *spool[T]) add(item T, size int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := &s.next
	if b.dropped > 0 || b.size+size > s.limit {
		b.dropped++
		b.lastDropped = item
		s.wake()
		return false
	}
	b.items = append(b.items, item)
	b.size += size
	switch {
	case s.delay == 0 || b.size > s.limit/2:
		s.wake()
	case len(b.items) == 1:
		time.AfterFunc(s.delay, s.wake)
	}
	return true
}

// overflowing reports whether add is currently dropping all items.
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

// flush waits until all added items are written. If sync is true, it also waits until they are synced to disk. flush
// returns early if the spool is closed.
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

// close writes and syncs the queued items, and reports whether that finished within closeTimeout. If
// the write did not finish, the file is still in use.
func (s *spool[T]) close() bool {
	close(s.stop)
	select {
	case <-s.done:
		return true
	case <-time.After(closeTimeout):
		return false
	}
}
