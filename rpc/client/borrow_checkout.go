package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/sleep"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/lease/offline"
)

const (
	// When a checkout uses a borrowed seat, it asks the cluster whether the seat was revoked. checkEvery is the minimum
	// time between these checks, and checkTimeout limits the wait for the response. Checking at checkout lets
	// short-lived programs notice a revocation, and the minimum interval keeps them from flooding the cluster.
	checkEvery   = 10 * time.Minute
	checkTimeout = time.Second
)

// mayUseBorrowed reports whether the session's checkouts look for borrowed seats.
func (s *Session) mayUseBorrowed() bool { return s.cfg.BorrowFolder != "" && s.cfg.BookingOptional }

// withUnusable extends the cluster's error with the reason why a borrowed seat could not be used.
func withUnusable(err, unusable error) error {
	e, ok := err.(*Error)
	if !ok || unusable == nil {
		return err
	}
	if e.Reason == Unreachable && reasonIs(unusable, NotGenuine) {
		return unusable
	}
	both := *e
	both.Message += "; " + unusable.Error()
	return &both
}

// holder returns the user, host and instance ID that a borrow token must match for this session to use it.
func (s *Session) holder() offline.Holder {
	return offline.Holder{User: s.cfg.Principal.User, Host: s.cfg.Principal.Host, InstanceID: s.cfg.InstanceID}
}

// hasBorrowed reports whether a valid borrowed seat is available, so that the session may be able to work
// offline.
func (s *Session) hasBorrowed() bool {
	if s.cfg.BorrowFolder == "" {
		return false
	}
	seats, _ := answeredSeats(s.cfg.BorrowFolder, s.c.examiner)
	return slices.ContainsFunc(seats, func(seat *BorrowedSeat) bool { return seat.Verify(s.holder()) == nil })
}

// fromBorrowed returns a lease for a borrowed seat that satisfies the item. If a seat of the feature is borrowed but
// cannot be used, the error explains why. If none is borrowed, both results are nil.
func (s *Session) fromBorrowed(ctx context.Context, it Item) (*Lease, error) {
	var unsuitable error // reported only if no seat suits the item
	seat, err := findBorrowed(s.cfg.BorrowFolder, s.c.examiner, Item{Feature: it.Feature}, func(seat *BorrowedSeat) error {
		if s.defaultUser {
			s.c.noteOwnUser(ctx, seat)
		}
		if err := s.checkSuits(seat, it); err != nil {
			unsuitable = cmp.Or(unsuitable, err)
			return fs.ErrNotExist
		}
		seat.clock = s.c.now
		err := seat.verifyAndUse(s.holder(), it.Count)
		if offline.CodeOf(err) == offline.ClockBack && s.c.renewIfReachable(ctx, seat) {
			err = seat.verifyAndUse(s.holder(), it.Count)
		}
		if err != nil {
			return err
		}
		if !seat.License().acceptedBy(it) { // now according to the signed license
			seat.Release()
			unsuitable = cmp.Or(unsuitable, otherLicense(it))
			return fs.ErrNotExist
		}
		return s.c.checkIfDue(ctx, seat)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, unsuitable
	}
	if err != nil {
		return nil, err
	}
	return s.holdLocal(it, seat), nil
}

// checkSuits returns an error that says why a borrowed seat of the item's feature is not meant for this checkout.
func (s *Session) checkSuits(seat *BorrowedSeat, it Item) error {
	c := &seat.Claims
	h := s.holder()
	if s.defaultUser {
		h.User = seat.userFor(h.User)
	}
	switch {
	case c.InstanceID == "" && c.User != "" && !names.User(c.User).Matches(names.User(h.User)): // an agent serves several users
		return fmt.Errorf("the borrowed seat of %s belongs to another user than %s", c.Feature, h.User)
	case s.c.cfg.Tenant != "" && c.Tenant != s.c.cfg.Tenant:
		return fmt.Errorf("the borrowed seat of %s belongs to tenant %s, not to %s", c.Feature, c.Tenant, s.c.cfg.Tenant)
	case lease.CompareVersions(c.Version, it.Version) < 0:
		return fmt.Errorf("the borrowed seat of %s covers only versions up to %s", c.Feature, c.Version)
	case c.Count < it.Count:
		return fmt.Errorf("%d seats of %s are needed, but the borrow token covers only %d", it.Count, c.Feature, c.Count)
	case !seat.Covers(it), !s.c.accept.Matches(c.Vendor, ""):
		return otherLicense(it)
	}
	return c.For(h)
}

func otherLicense(it Item) error {
	return fmt.Errorf("the borrowed seat of %s comes from another vendor or edition than the requested one", it.Feature)
}

// checkIfDue asks the cluster whether the seat was revoked, unless a check was made recently. checkIfDue closes the
// seat if it was revoked. An unreachable cluster is not an error.
func (c *Client) checkIfDue(ctx context.Context, seat *BorrowedSeat) error {
	now := seat.wall()
	if now.Sub(seat.saved.Checked).Abs() < checkEvery {
		return nil
	}
	_ = seat.amend(func(f *savedSeat) { f.Checked = now }) // if this fails, the next checkout checks again
	ctx, cancel := briefly(ctx)
	defer cancel()
	if err := c.CheckBorrowed(ctx, seat); offline.CodeOf(err) != "" {
		_ = seat.Close()
		return err
	}
	return nil
}

// briefly limits a request that must not delay a program that is offline.
func briefly(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithValue(ctx, oneLap{}, true), checkTimeout)
}

// renewIfReachable makes one attempt to renew a seat, and reports whether it succeeded.
func (c *Client) renewIfReachable(ctx context.Context, seat *BorrowedSeat) bool {
	ctx, cancel := briefly(ctx)
	defer cancel()
	return c.RenewBorrowed(ctx, seat, 0) == nil
}

// attach implements localSeat. It renews the seat whenever the cluster is reachable.
func (s *BorrowedSeat) attach(ctx context.Context, session *Session, h *leaseRecord) <-chan struct{} {
	h.ref = s.ref()
	h.version = s.Version()
	h.license = s.License()
	s.onDeadline = func() {
		session.mu.Lock()
		defer session.mu.Unlock()
		h.reportDeadline(session.c.now())
	}
	return inBackground(func() {
		if sleep.For(ctx, min(s.term()/10, s.Remaining()/2)) == nil {
			_ = session.c.KeepBorrowed(ctx, s)
		}
	})
}

// Borrowed returns the borrowed seat that the lease represents, or nil if it is not borrowed. A lease for a
// borrowed seat has no handle and no seat numbers. If the lease is lost, its Reason is an [offline.Code].
func (l *Lease) Borrowed() *BorrowedSeat {
	return readLease(l, func(h *leaseRecord) *BorrowedSeat {
		seat, _ := h.local.(*BorrowedSeat)
		return seat
	})
}

// borrowLonger implements Lease.Borrow for a local seat.
func (s *Session) borrowLonger(ctx context.Context, h *leaseRecord, term time.Duration) (*BorrowedSeat, error) {
	seat, borrowed := h.local.(*BorrowedSeat)
	if !borrowed {
		return nil, &Error{Reason: lease.BorrowOff, Message: "the seat comes from a machine license, which works offline without borrowing", Final: true}
	}
	if err := s.c.RenewBorrowed(ctx, seat, term); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	h.end(lease.Borrowed.String())
	s.forgetLocal(h)
	return seat, nil
}
