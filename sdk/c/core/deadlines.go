package main

// #include "deadline.h"
import "C"

import (
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// A deadlineTable allocates the entries of the table in shared memory that deadline.h describes.
type deadlineTable struct {
	mu      sync.Mutex
	entries []C.deadline
	used    int
}

var deadlines deadlineTable

func (t *deadlineTable) attach(first *C.deadline) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.entries = unsafe.Slice(first, C.DEADLINES)
}

// The allocate method returns a new handle whose entry is free, and claims that entry. If the table is full, the slot is
// nil, and seatkeeper_valid has to ask the Go part about the seat.
func (t *deadlineTable) allocate() (handle, *slot) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.used < len(t.entries) {
		id := newHandle()
		if entry := &t.entries[id%C.DEADLINES]; entry.seat == 0 {
			t.used++
			atomic.StoreUint64((*uint64)(&entry.seat), uint64(id))
			return id, &slot{entry: entry}
		}
	}
	return newHandle(), nil
}

func (t *deadlineTable) free(entry *C.deadline) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.used--
	atomic.StoreUint64((*uint64)(&entry.seat), 0)
}

// A slot keeps one seat's entry up to date. The SDK calls follow with its session locked, so no method of a slot may
// call a lease or a session. The bridge and release methods do nothing on a nil slot.
type slot struct {
	mu    sync.Mutex
	entry *C.deadline // nil after release

	until, bridgedUntil client.Instant
	ended               lease.Reason
}

// The follow method is the callback for Lease.WatchDeadline.
func (s *slot) follow(until client.Instant, ended lease.Reason) {
	s.update(func() { s.until, s.ended = until, ended })
}

// The bridge method keeps the seat valid while its lease is converted to a borrowed lease. See seat.borrow.
func (s *slot) bridge(until client.Instant) { s.update(func() { s.bridgedUntil = until }) }

// The release method makes the seat permanently invalid and frees its entry.
func (s *slot) release() {
	s.update(func() {
		s.store(C.clock_reading{})
		deadlines.free(s.entry)
		s.entry = nil
	})
}

func (s *slot) update(change func()) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entry != nil {
		change()
	}
	if s.entry != nil {
		s.store(s.onCClocks())
	}
}

// The onCClocks method converts the deadline from the SDK's clock to those of deadline.h. It reads the SDK's clock last,
// so that a delay between the readings makes the result earlier, never later.
func (s *slot) onCClocks() C.clock_reading {
	until := s.until
	if s.bridgedUntil != 0 && string(s.ended) == lease.Borrowed.String() {
		until = s.bridgedUntil
	}
	now := C.read_clocks()
	left := C.int64_t(until.Sub(client.SystemClock()))
	if until == 0 || left <= 0 {
		return C.clock_reading{}
	}
	return C.clock_reading{boot: now.boot + left, wall: now.wall + left}
}

func (s *slot) store(until C.clock_reading) {
	atomic.StoreInt64((*int64)(&s.entry.until.boot), int64(until.boot))
	atomic.StoreInt64((*int64)(&s.entry.until.wall), int64(until.wall))
}
