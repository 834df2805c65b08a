package main

import (
	"cmp"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// The borrow method converts a checked-out seat to a borrowed seat without changing its handle. Borrowing invalidates
// the old lease, so the method then checks out again to get a lease on the borrowed seat. Between those two steps,
// other threads must not see the seat as lost. All seats that share the lease are therefore reported as valid
// until the new checkout finishes. A seat is never reported as valid beyond the expiry of the old lease or the end of
// the borrow period.
func (s *seat) borrow(term time.Duration) error {
	l, err := s.granted()
	if err != nil {
		return err
	}
	if term <= 0 {
		return invalid("the borrow period must be greater than 0")
	}
	s.session.borrowing.Lock()
	defer s.session.borrowing.Unlock()
	defer s.session.announce()

	until := client.SystemClock().Add(min(term, l.Remaining()))
	var sharing []*client.Lease
	for _, other := range s.session.allSeats() {
		if shared, err := other.granted(); err == nil && shared.Ref() == l.Ref() && !shared.FromMachineLicense() {
			sharing = append(sharing, shared)
			other.bridge(until)
			defer other.bridge(0)
		}
	}
	borrowed, err := l.Borrow(s.ctx, term, s.session.config.BorrowFolder)
	if err != nil {
		return err
	}
	borrowed.Release()
	for _, shared := range sharing {
		if failed := shared.Retake(s.session.ctx); client.ReasonOf(failed) != client.Closed {
			err = cmp.Or(err, failed)
		}
	}
	return err
}

func (s *seat) bridge(until client.Instant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bridgedUntil = until
	s.slot.bridge(until)
}

// The bridged method returns how much longer the seat counts as valid while its lease is being converted to a borrowed
// lease. The caller must hold mu.
func (s *seat) bridged() time.Duration {
	if s.bridgedUntil == 0 {
		return 0
	}
	if reason := string(s.lease.Reason()); reason != "" && reason != lease.Borrowed.String() {
		return 0
	}
	return max(0, s.bridgedUntil.Sub(client.SystemClock()))
}

func (s *seat) returnBorrowed() error {
	l, err := s.granted()
	if err != nil {
		return err
	}
	borrowed := l.Borrowed()
	if borrowed == nil {
		return invalid("the seat of %s is not borrowed: check it in instead", l.Feature())
	}
	defer s.session.announce()
	return s.session.client.ReturnBorrowed(s.ctx, borrowed)
}
