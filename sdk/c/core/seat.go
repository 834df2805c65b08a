package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// A seat tracks one checkout from the request until the check-in.
type seat struct {
	id      handle
	session *session
	slot    *slot
	ctx     context.Context // canceled when the seat starts closing
	cancel  context.CancelFunc

	answered chan struct{} // closed once the checkout has been granted or denied
	lease    *client.Lease
	refusal  error

	mu sync.Mutex
	// While the lease is being converted to a borrowed lease, the seat counts as valid until bridgedUntil.
	bridgedUntil client.Instant

	watched atomic.Bool
}

// The answer method records the result of the checkout. It holds mu, so that the state method reports the seat as valid
// only after the deadline is in shared memory.
func (s *seat) answer(l *client.Lease, refusal error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lease, s.refusal = l, refusal
	close(s.answered)
	if l != nil && s.slot != nil {
		l.WatchDeadline(s.slot.follow)
	}
}

// The granted method returns the seat's lease. The method returns an error if the checkout is pending or was denied, or
// if the seat is closed.
func (s *seat) granted() (*client.Lease, error) {
	select {
	case <-s.answered:
		if s.ctx.Err() == nil {
			return s.lease, s.refusal
		}
	default:
		if s.ctx.Err() == nil {
			return nil, errPending
		}
	}
	return nil, errSeatClosed
}

// The state method returns the seat's current state. If the seat is not valid, the error explains why.
func (s *seat) state() (state, error) {
	l, err := s.granted()
	if err == errPending {
		return pending, err
	}
	if err != nil {
		return lost, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	loss := l.Err()
	switch {
	case loss == nil && l.State() == client.Expiring:
		return expiring, nil
	case loss == nil, s.bridged() > 0:
		return active, nil
	case s.ctx.Err() != nil:
		return lost, errSeatClosed
	}
	return lost, loss
}

// A status is everything whose change the program is notified of. It includes the lease, so that a seat that was lost and
// granted again between two checks counts as changed.
type status struct {
	state       state
	reacquiring bool
	lease       lease.ID
}

func (s *seat) status() (status, error) {
	now, why := s.state()
	l, err := s.granted()
	if err != nil {
		return status{state: now}, why
	}
	e, _ := errors.AsType[*client.Error](why)
	reacquiring := now == lost && e != nil && !e.Final && e.Reason != client.Closed
	return status{state: now, reacquiring: reacquiring, lease: l.ID()}, why
}

func (s *seat) remaining() time.Duration {
	l, err := s.granted()
	if err != nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(l.Remaining(), s.bridged())
}

// The await method returns the seat's status as soon as done accepts it, the seat is closed or the timeout has passed. A
// negative timeout never passes.
func (s *seat) await(timeout time.Duration, done func(status) bool) (status, error) {
	var over <-chan time.Time
	if timeout > 0 {
		over = time.After(timeout)
	}
	for {
		changed := s.session.nextChange() // get the channel before reading the status, so that no change is missed
		if now, why := s.status(); done(now) || timeout == 0 {
			return now, why
		}
		select {
		case <-changed:
		case <-s.ctx.Done():
			return status{state: lost}, errSeatClosed
		case <-over:
			return s.status()
		}
	}
}

func (s *seat) wait(known state, timeout time.Duration) (state, error) {
	now, why := s.await(timeout, func(now status) bool { return now.state != known })
	return now.state, why
}

// The noticeActivity method makes the SDK look at the idle time now, instead of within a second. If the idle timeout has
// reclaimed the seat and the user has been active since, the seat is then being reacquired.
func (s *seat) noticeActivity() {
	if l, err := s.granted(); err == nil {
		ctx, cancel := context.WithCancel(s.ctx)
		cancel()
		_ = l.WaitValid(ctx) // the seat's status has the result
	}
}

func (s *seat) waitValid(timeout time.Duration) error {
	s.noticeActivity()
	now, why := s.await(timeout, func(now status) bool { return now.state != pending && !now.reacquiring })
	if now.reacquiring {
		_, message := describe(why)
		return &client.Error{Reason: client.Reacquiring, Message: message}
	}
	return why
}

// callbackTurn is a lock that allows only one callback to run at a time in the whole process. A callback can therefore
// close any seat without waiting, because no other callback can be running.
var callbackTurn = make(chan struct{}, 1)

// The watch method calls the callback with the seat's current state, and again after each change, until the seat is
// closed.
func (s *seat) watch(callback func(state)) {
	s.watched.Store(true)
	last, _ := s.status()
	for s.ctx.Err() == nil {
		callbackTurn <- struct{}{}
		if s.ctx.Err() == nil {
			callback(last.state)
		}
		<-callbackTurn
		last, _ = s.await(-1, func(now status) bool { return now != last })
	}
}

func (s *seat) awaitCallback() {
	if s.watched.Load() {
		callbackTurn <- struct{}{}
		<-callbackTurn
	}
}

func (s *seat) checkIn(awaitCallback bool) error {
	s.slot.release()
	s.cancel()
	defer s.session.forget(s, awaitCallback)
	<-s.answered
	if s.lease == nil {
		return nil
	}
	return s.lease.Close()
}

func (s *seat) renew() error {
	l, err := s.granted()
	if err != nil {
		return err
	}
	defer s.session.announce()
	if borrowed := l.Borrowed(); borrowed != nil && l.Valid() {
		return s.session.client.RenewBorrowed(s.ctx, borrowed, 0)
	}
	if l.Valid() && !l.FromMachineLicense() {
		if err := l.Session().Renew(s.ctx); l.Valid() {
			return err
		}
	}
	return l.Retake(s.ctx)
}

func (s *seat) detail(name string) (string, error) {
	l, err := s.granted()
	if err != nil {
		return "", err
	}
	if name == "revision" {
		now, _ := s.status()
		return fmt.Sprintf("%d-%d-%t", now.lease, now.state, now.reacquiring), nil
	}
	license, expires := l.License(), ""
	if key, ok := strings.CutPrefix(name, "attribute."); ok {
		return license.Attributes.Get(key), nil
	}
	if !license.Expires.IsZero() {
		// A license that is valid through 9999-12-31 expires in the year 10000, which few languages can
		// parse.
		last := time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
		expires = time.Unix(min(license.Expires.Unix(), last.Unix()), 0).UTC().Format(time.RFC3339)
	}
	value, known := map[string]any{
		"feature": l.Feature(), "version": l.Version(), "count": l.Count(),
		"lease_id": uint64(l.ID()), "fencing_token": uint64(l.Token()), "borrowed": l.Borrowed() != nil,
		"license_id": license.ID, "customer": license.Customer, "vendor": license.Vendor,
		"variant": license.Variant, "expires": expires, "attributes": string(license.Attributes),
		"machine_license": l.FromMachineLicense(),
	}[name]
	if !known {
		return "", invalid("unknown detail %.40q: check its spelling", name)
	}
	return fmt.Sprint(value), nil
}
