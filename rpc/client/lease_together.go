package client

import (
	"context"
	"slices"

	"github.com/seatkeeper/seatkeeper/internal/sleep"
)

// ReacquireTogether makes the session get the seats of the given leases back all at once, instead of independently.
// It blocks until ctx is done or the session is closed, and requires SessionConfig.Reacquire.
//
// If one of the leases is lost and can come back, the session releases the others, except for borrowed seats and machine
// licenses. Two programs therefore cannot each hold a seat that the other waits for.
// Call it only while the program does no work.
func (s *Session) ReacquireTogether(ctx context.Context, leases ...*Lease) {
	group := func(change int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, l := range leases {
			l.grouped += change
			l.abandonAttempt()
		}
		s.signalChange()
	}
	group(1)
	defer group(-1)

	for ; ctx.Err() == nil && s.ctx.Err() == nil; sleep.For(ctx, lookEvery) {
		if s.releaseRest(ctx, leases) {
			s.attemptTogether(ctx, leases)
		}
	}
}

// divide returns the records that the cluster may still hold, and the seats that are certainly lost. A seat of an idle
// user is in neither list. The caller must hold mu.
func (s *Session) divide(leases []*Lease) (held []*leaseRecord, lost []lostSeat) {
	for _, l := range leases {
		switch h := l.h; {
		case l.closed, h.idleFor > 0 && s.wantsBack(h):
		case h.awaitsHeartbeat():
			held = append(held, h)
		case l.state(s.c.now()) == Lost:
			lost = append(lost, lostSeat{l, h, h.item()})
		}
	}
	return held, lost
}

// releaseRest releases the other leases if one is lost and can come back. It reports whether one is lost and the others are released.
func (s *Session) releaseRest(ctx context.Context, leases []*Lease) bool {
	s.mu.Lock()
	held, lost := s.divide(leases)
	hopeless := slices.ContainsFunc(lost, func(seat lostSeat) bool { return !s.wantsBack(seat.old) })
	s.mu.Unlock()
	// A lease that an operator has just revoked must not pass for a released one, which would be checked out again.
	if len(lost) == 0 || hopeless || len(held) > 0 && s.Renew(ctx) != nil {
		return false
	}

	s.mu.Lock()
	for _, h := range held {
		if h.awaitsHeartbeat() {
			s.markForRelease(h)
		}
	}
	back := s.pendingCheckIns()
	s.mu.Unlock()
	return s.checkInAll(ctx, back) == nil
}

// attemptTogether makes one attempt to get all lost seats, unless one of them will never come back.
func (s *Session) attemptTogether(ctx context.Context, leases []*Lease) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.mu.Lock()
	held, lost := s.divide(leases)
	due := len(held) == 0 && len(lost) > 0
	for _, seat := range lost {
		due = due && s.wantsBack(seat.old)
		seat.lease.cancelAttempt = &cancel
	}
	s.mu.Unlock()
	if !due {
		return
	}

	// An abandoned attempt may have been granted a seat, which no heartbeat would release during the wait.
	s.wait()
	s.releaseOrphans(ctx, nil)
	s.stopWaiting()

	s.attempt(ctx, lost...)
}
