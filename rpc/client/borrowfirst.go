package client

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
)

const (
	// A checkout asks whether a borrowed seat was revoked once in checkEvery, for checkPatience at
	// most: so programs that run for a moment hear of it too, and a thousand of them cost one request.
	checkEvery    = 10 * time.Minute
	checkPatience = time.Second
	// reloadEvery is how often a running program reads its seat's file: by then it sees that the
	// seat was returned or revoked, or that the clock was wound back.
	reloadEvery = time.Minute
)

// checkout takes the items from borrowed seats where it can, and the rest from the cluster.
func (s *Session) checkout(ctx context.Context, wait time.Duration, partial bool, items []Item) ([]*Lease, []Refused, error) {
	if len(items) == 0 || len(items) > lease.MaxItems {
		return nil, nil, &Error{Reason: lease.Invalid, Message: "a checkout names 1 to 64 features", Final: true}
	}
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
		rest, unusable = append(rest, it), cmp.Or(unusable, err)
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

// withUnusable adds to the cluster's error why a borrowed seat did not help.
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

// holder is whom borrowed seats must be bound to.
func (s *Session) holder() offline.Holder {
	return offline.Holder{User: s.cfg.Principal.User, Host: s.cfg.Principal.Host, InstanceID: s.cfg.InstanceID}
}

// hasBorrowed says whether the session may get by without a cluster.
func (s *Session) hasBorrowed() bool {
	if s.cfg.BorrowFolder == "" {
		return false
	}
	seats, _ := answeredSeats(s.cfg.BorrowFolder, s.c.examiner)
	return slices.ContainsFunc(seats, func(seat *BorrowedSeat) bool { return seat.Verify(s.holder()) == nil })
}

// fromBorrowed makes a lease of a borrowed seat. Without a lease, the error says what is wrong
// with a seat that is there.
func (s *Session) fromBorrowed(ctx context.Context, it Item) (*Lease, error) {
	s.borrowing.Lock()
	defer s.borrowing.Unlock()
	if l, held := s.heldAlready(it); held || it.Count < 0 {
		return l, nil
	}
	seat, err := findBorrowed(s.cfg.BorrowFolder, s.c.examiner, it, func(seat *BorrowedSeat) error {
		if tenant := s.c.cfg.Tenant; tenant != "" && seat.Claims.Tenant != tenant || seat.Claims.For(s.holder()) != nil {
			return fs.ErrNotExist
		}
		seat.clock = s.c.now
		if err := seat.verifyAndUse(s.holder(), it.Count); err != nil {
			return err
		}
		return s.c.checkIfDue(ctx, seat)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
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
	h := &holding{ref: seat.ref(), feature: it.Feature, version: seat.Version(), asked: it.Version, count: max(1, it.Count),
		licence: seat.Licence(), shown: Active, lost: make(chan struct{}), claims: 1, borrowed: seat, stopKeeping: stop}
	s.borrowed = append(s.borrowed, h)
	go s.keepBorrowed(keeping, h)
	return &Lease{s: s, h: h, claimed: true}, nil
}

// heldAlready says whether the session has the item, for asking again gives the same seat. If that
// is a borrowed one, here is a lease for it.
func (s *Session) heldAlready(it Item) (l *Lease, held bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.borrowed {
		if h.borrowed.Valid() && h.feature == it.Feature && h.count == max(1, it.Count) && lease.CompareVersions(h.version, it.Version) >= 0 {
			h.claims++
			return &Lease{s: s, h: h, claimed: true}, true
		}
	}
	for _, h := range s.held {
		held = held || h.feature == it.Feature && h.state(s.c.now()) != Lost
	}
	return nil, held
}

// checkIfDue closes a seat that the cluster has revoked, if it is time to ask and it answers.
func (c *Client) checkIfDue(ctx context.Context, seat *BorrowedSeat) error {
	now := seat.wall()
	if now.Sub(seat.saved.Checked).Abs() < checkEvery {
		return nil
	}
	_ = seat.amend(func(f *savedSeat) { f.Checked = now }) // else the next checkout asks again
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, oneLap{}, true), checkPatience)
	defer cancel()
	if err := c.CheckBorrowed(ctx, seat); offline.CodeOf(err) != "" {
		_ = seat.Close()
		return err
	}
	return nil
}

// keepBorrowed renews the seat of a lease whenever the cluster can be reached, and ends the lease
// with the seat.
func (s *Session) keepBorrowed(ctx context.Context, h *holding) {
	seat := h.borrowed
	refused := inBackground(func() {
		if sleep(ctx, min(seat.term()/10, seat.Remaining()/2)) == nil && ctx.Err() == nil {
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
		case <-time.After(max(min(reloadEvery, seat.Remaining()), minNap)):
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

// leaveBorrowed leaves the seat of a lease that has ended to other programs. The caller holds mu.
func (s *Session) leaveBorrowed(h *holding) {
	s.forgetBorrowed(h)
	_ = h.borrowed.Close()
}

// forgetBorrowed stops keeping the seat of a lease. The caller holds mu.
func (s *Session) forgetBorrowed(h *holding) {
	h.stopKeeping()
	s.borrowed = slices.DeleteFunc(s.borrowed, func(x *holding) bool { return x == h })
}

// Borrowed is the borrowed seat that the lease stands for, or nil if the cluster granted it. Such a
// lease has neither handle nor seat numbers; when it is lost, its reason is an offline.Code.
func (l *Lease) Borrowed() *BorrowedSeat {
	return get(l, func(h *holding) *BorrowedSeat { return h.borrowed })
}

// borrowLonger is Lease.Borrow for a seat that is borrowed already.
func (s *Session) borrowLonger(ctx context.Context, h *holding, term time.Duration) (*BorrowedSeat, error) {
	if err := s.c.RenewBorrowed(ctx, h.borrowed, term); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	h.end(lease.Borrowed.String())
	s.forgetBorrowed(h)
	return h.borrowed, nil
}
