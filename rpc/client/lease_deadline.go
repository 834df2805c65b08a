package client

import (
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// WatchDeadline reports the instant at which the lease becomes invalid, now and whenever that instant may have changed.
// Use it to mirror the deadline in a place that can be read without a lock, such as shared memory. If the lease has
// ended before its deadline, until is 0 and the reason says why. The callback learns this before the SDK asks the cluster
// to release the seats.
//
// The callback runs while the session is locked, so it must return quickly and must not call the SDK's sessions or
// leases. A second call to WatchDeadline replaces the callback.
func (l *Lease) WatchDeadline(report func(until Instant, ended lease.Reason)) {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	l.stopWatching()
	l.onDeadline = nil
	if report != nil {
		l.onDeadline = &report
	}
	l.startWatching()
}

// startWatching subscribes the lease's callback to its current record. The caller must hold mu.
func (l *Lease) startWatching() {
	switch {
	case l.onDeadline == nil:
	case l.closed:
		(*l.onDeadline)(0, lease.Reason(lease.ReleasedNormal.String()))
	default:
		now := l.s.c.now()
		l.h.watchers = append(l.h.watchers, l)
		l.h.reportDeadline(now)
		(*l.onDeadline)(l.h.deadline(now)) // in case the report was skipped as a repetition
	}
}

// stopWatching undoes startWatching. The caller must hold mu.
func (l *Lease) stopWatching() {
	if l.onDeadline != nil {
		l.h.watchers = slices.DeleteFunc(l.h.watchers, func(other *Lease) bool { return other == l })
	}
}

// reportDeadline calls the callbacks of all leases that share the record. It repeats an unchanged deadline at most once
// a second, so that a mirror on other clocks can follow their corrections. The caller must hold mu.
func (h *leaseRecord) reportDeadline(now Instant) {
	if len(h.watchers) == 0 {
		return
	}
	until, ended := h.deadline(now)
	if ended == "" && until == h.reportedUntil && now.Sub(h.reportedAt) < time.Second {
		return
	}
	h.reportedUntil = until
	h.reportedAt = now
	for _, l := range h.watchers {
		(*l.onDeadline)(until, ended)
	}
}

func (h *leaseRecord) deadline(now Instant) (until Instant, ended lease.Reason) {
	switch {
	case h.belief.Ended():
		return 0, h.reason
	case h.local != nil:
		return h.local.deadline(), ""
	}
	return now.Add(h.belief.Remaining(now)), ""
}

func (s *BorrowedSeat) deadline() Instant {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.until
}

// deadlineChanged tells the lease that uses the seat, if there is one, that the seat's deadline may have changed. The
// caller must hold no lock.
func (s *BorrowedSeat) deadlineChanged() {
	if s.onDeadline != nil {
		s.onDeadline()
	}
}
