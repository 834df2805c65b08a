package client

import (
	"cmp"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/disk"
)

// This file measures the borrow period on a clock that the user can set. A seat's file records the latest time (Seen)
// and the deadline on the same clock (NotAfter). If the clock is set back, both move back with it, so the rest of the
// period stays the same.

// seenStep is how far the clock must move before the seat's file is updated.
const seenStep = time.Second

// countdown measures the rest of a borrow period on the client's clock, which cannot be set back.
type countdown struct {
	token string  // the borrow token that is measured, or "" if there is none
	end   Instant // the seat's NotAfter on the client's clock
}

// running reports whether the seat has been verified. Trouble with its files then does not end it.
func (c countdown) running() bool { return c.token != "" }

// countFrom sets the deadline of a verified seat, given the current wall clock time. The caller must hold mu.
func (s *BorrowedSeat) countFrom(now time.Time) {
	s.until = s.clock().Add(s.end().Sub(now))
	if s.countdown.token != s.saved.Token {
		s.countdown = countdown{s.saved.Token, s.clock().Add(s.saved.deadline(s.Claims).Sub(now))}
	}
}

// deadline returns when the borrow period ends on this machine's clock.
func (f *savedSeat) deadline(c offline.Claims) time.Time { return cmp.Or(f.NotAfter, c.Until()) }

// checkTime records the current time in the seat's file, and returns an error unless it is within the borrow period.
func (s *BorrowedSeat) checkTime(c offline.Claims, now time.Time) error {
	s.mu.Lock()
	saved := s.saved
	counted := s.countdown
	left := counted.end.Sub(s.clock())
	s.mu.Unlock()
	// A time long after the end is not recorded, because it may come from a wrong clock that the user then corrects.
	if left < -reloadEvery {
		counted = countdown{}
	}
	justEnded := counted.token == saved.Token && left < reloadEvery
	if !now.Before(c.Until()) && !justEnded {
		return c.At(now)
	}
	setBack := func(f *savedSeat) time.Duration {
		if f.Token == counted.token {
			return max(f.Seen.Sub(now), f.deadline(c).Sub(now)-left)
		}
		return f.Seen.Sub(now)
	}
	back := setBack(&saved)
	if back > proof.ClockLeeway {
		return &offline.Error{
			Code: offline.ClockBack,
			Message: fmt.Sprintf("the system clock shows %s, but it has already shown %s: correct the clock, or connect to the license server to renew the borrowed seat",
				now.UTC().Format(time.RFC3339), now.Add(back).UTC().Format(time.RFC3339)),
		}
	}
	if back > seenStep || now.Sub(saved.Seen) > seenStep {
		err := s.amend(func(f *savedSeat) {
			if back := setBack(f); back > seenStep {
				f.NotAfter = f.deadline(c).Add(-back)
				f.Seen = now
			}
			f.Seen = later(f.Seen, now)
		})
		if err != nil && (!counted.running() || disk.Deleted(s.path, err)) {
			return &offline.Error{
				Code:    offline.Unreadable,
				Message: "cannot use the borrowed seat, because the current time cannot be saved to its file: " + err.Error(),
			}
		}
	}
	end := s.Until()
	if !now.Before(end) {
		return c.At(c.Until()) // the seat has expired on this machine's clock
	}
	behindCluster := c.Until().Sub(end)
	return c.At(now.Add(min(behindCluster, proof.ClockLeeway)))
}

func later(x, y time.Time) time.Time {
	if x.After(y) {
		return x
	}
	return y
}

// wallClock returns the time without a monotonic reading, which would hide changes of the clock from comparisons.
func wallClock() time.Time { return time.Now().Round(0) }
