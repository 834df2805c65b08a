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
	"github.com/seatkeeper/seatkeeper/lease/offline"
)

const (
	// When a checkout uses a borrowed seat, it asks the cluster whether the seat was revoked. checkEvery is the minimum
	// time between these checks, and checkTimeout limits the wait for the response. Checking at checkout lets
	// short-lived programs notice a revocation, and the minimum interval keeps them from flooding the cluster.
	checkEvery   = 10 * time.Minute
	checkTimeout = time.Second
	// reloadEvery is how often a running program rereads the file of its borrowed seat. Rereading detects that the seat
	// was returned or revoked, or that the clock was set back.
	reloadEvery = time.Minute
)

// checkout satisfies items from borrowed seats where possible, and requests the rest from the cluster.
func (s *Session) checkout(ctx context.Context, wait time.Duration, partial bool, items []Item) ([]*Lease, []Refused, error) {
	if len(items) == 0 || len(items) > lease.MaxItems {
		return nil, nil, &Error{Reason: lease.Invalid, Message: "a checkout must request 1 to 64 features", Final: true}
	}
	items = s.withVariant(items)
	if s.cfg.BorrowFolder == "" || !s.cfg.BookingOptional {
		return s.fromCluster(ctx, wait, partial, items)
	}
	var leases []*Lease
	var rest []Item
	var unusable error
	for _, it := range items {
		l, err := s.fromBorrowed(ctx, it)
		if l != nil {
			leases = append(leases, l)
			continue
		}
		rest = append(rest, it)
		unusable = cmp.Or(unusable, err)
	}
	if len(rest) == 0 {
		return leases, nil, nil
	}
	granted, refused, err := s.fromCluster(ctx, wait, partial, rest)
	if e, ok := err.(*Error); ok && partial && len(leases) > 0 {
		for _, it := range rest {
			refused = append(refused, Refused{it, e})
		}
	} else if err != nil {
		for _, l := range leases {
			_ = l.CheckIn(ctx)
		}
		return nil, nil, withUnusable(err, unusable)
	}
	leases = append(leases, granted...)
	place := func(l *Lease) int {
		return slices.IndexFunc(items, func(it Item) bool { return it.Feature == l.Feature() })
	}
	slices.SortStableFunc(leases, func(a, b *Lease) int { return place(a) - place(b) })
	return leases, refused, nil
}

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
	s.borrowing.Lock()
	defer s.borrowing.Unlock()
	if l, held := s.heldAlready(it); held || it.Count < 0 {
		return l, nil
	}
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
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over != nil {
		return nil, seat.Close()
	}
	keeping, stop := context.WithCancel(s.ctx)
	h := &leaseRecord{ref: seat.ref(), feature: it.Feature, version: seat.Version(), asked: it.Version, accept: it.Accept, count: max(1, it.Count),
		license: seat.License(), published: Active, lost: make(chan struct{}), claims: 1, borrowed: seat, stopKeeping: stop}
	seat.onDeadline = func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		h.reportDeadline(s.c.now())
	}
	s.borrowed = append(s.borrowed, h)
	go s.keepBorrowed(keeping, h)
	return &Lease{s: s, h: h, claimed: true}, nil
}

// checkSuits returns an error that says why a borrowed seat of the item's feature is not meant for this checkout.
func (s *Session) checkSuits(seat *BorrowedSeat, it Item) error {
	c := &seat.Claims
	h := s.holder()
	if s.defaultUser {
		h.User = seat.userFor(h.User)
	}
	switch {
	case c.InstanceID == "" && c.User != "" && c.User != h.User: // an agent serves several users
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
	return fmt.Errorf("the borrowed seat of %s comes from another vendor or variant than the requested one", it.Feature)
}

// heldAlready reports whether the session already holds the item, in which case a checkout must reuse that
// seat. If the seat is borrowed, heldAlready also returns a new Lease for it.
func (s *Session) heldAlready(it Item) (l *Lease, held bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.borrowed {
		if !h.borrowed.Valid() {
			continue
		}
		sameSeats := h.feature == it.Feature && h.count == max(1, it.Count)
		if sameSeats && lease.CompareVersions(h.version, it.Version) >= 0 && h.license.acceptedBy(it) {
			h.claims++
			return &Lease{s: s, h: h, claimed: true}, true
		}
	}
	for _, h := range s.held {
		held = held || h.feature == it.Feature && h.license.acceptedBy(it) && h.state(s.c.now()) != Lost
	}
	return nil, held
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

// keepBorrowed renews the borrowed seat that a lease uses, whenever the cluster is reachable. It marks the lease as
// lost when the seat becomes invalid.
func (s *Session) keepBorrowed(ctx context.Context, h *leaseRecord) {
	seat := h.borrowed
	refused := inBackground(func() {
		if sleep.For(ctx, min(seat.term()/10, seat.Remaining()/2)) == nil {
			_ = s.c.KeepBorrowed(ctx, seat)
		}
	})
	var err error
	for err == nil {
		select {
		case <-ctx.Done():
			return
		case <-refused:
			refused = nil
		case <-time.After(max(min(reloadEvery, seat.Remaining()), minSleep)):
		}
		if ctx.Err() != nil {
			return
		}
		err = seat.reload(s.holder())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !h.belief.Ended() {
		s.end(h, cmp.Or(ReasonOf(err), lease.Reason(offline.CodeOf(err))))
		s.leaveBorrowed(h)
	}
}

// leaveBorrowed unlocks the borrowed seat of a lost or closed lease, so that other programs can use it. The
// caller must hold mu.
func (s *Session) leaveBorrowed(h *leaseRecord) {
	s.forgetBorrowed(h)
	_ = h.borrowed.Close()
}

// forgetBorrowed stops renewing the borrowed seat of a lease and removes the lease from the session. The
// caller must hold mu.
func (s *Session) forgetBorrowed(h *leaseRecord) {
	h.stopKeeping()
	s.borrowed = slices.DeleteFunc(s.borrowed, func(x *leaseRecord) bool { return x == h })
}

// Borrowed returns the borrowed seat that the lease represents, or nil if the cluster granted the lease. A lease for a
// borrowed seat has no handle and no seat numbers. If the lease is lost, its Reason is an [offline.Code].
func (l *Lease) Borrowed() *BorrowedSeat {
	return readLease(l, func(h *leaseRecord) *BorrowedSeat { return h.borrowed })
}

// borrowLonger implements Lease.Borrow for a seat that is already borrowed.
func (s *Session) borrowLonger(ctx context.Context, h *leaseRecord, term time.Duration) (*BorrowedSeat, error) {
	if err := s.c.RenewBorrowed(ctx, h.borrowed, term); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	h.end(lease.Borrowed.String())
	s.forgetBorrowed(h)
	return h.borrowed, nil
}
