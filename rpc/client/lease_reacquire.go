package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/sleep"
	"github.com/seatkeeper/seatkeeper/internal/startwait"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
)

// This file checks out lost seats again, either on request or in the background.

const (
	// reacquirePause is the shortest delay after a failed attempt to get a seat again. The longest is twice as long.
	reacquirePause = 2 * time.Second
	// deniedPause is about the delay after a final denial, whose cause an administrator may correct.
	deniedPause = time.Minute
	// lookEvery is how often a lost lease looks for a local seat, or for the activity of an idle user.
	lookEvery = time.Second
)

// Retake checks out the seats of a lost lease again, for example after a laptop has slept for longer than the lease's
// TTL and grace period. After Retake, the lease has a new ID and fencing token. If the lease is still valid, Retake
// does nothing.
//
// Retake does not wait for a free seat. Retake fails if an operator or the idle timeout revoked the lease. Most programs
// use [WithReacquire] instead.
func (l *Lease) Retake(ctx context.Context) error {
	s := l.s
	s.mu.Lock()
	old := l.h
	state := l.state(s.c.now())
	closed := l.closed
	item := old.item()
	reason := old.reason
	s.mu.Unlock()
	switch {
	case closed:
		return closedError("lease")
	case state != Lost:
		return nil
	case isRevocation(reason):
		return &Error{Reason: reason, Message: "the lease for " + item.Feature + " was revoked by an operator or the idle timeout: start a new checkout", Final: true}
	}
	return s.replace(ctx, 0, lostSeat{l, old, item})
}

func isRevocation(reason lease.Reason) bool {
	return string(reason) == lease.ReleasedByAdmin.String() || string(reason) == lease.ReleasedTimeout.String()
}

// item returns what a checkout must request to get the same seats.
func (h *leaseRecord) item() Item {
	return Item{Feature: h.feature, Version: h.asked, Count: h.count, Accept: h.accept}
}

// lostSeat is a lease, its lost record, and the item that gets the same seats.
type lostSeat struct {
	lease *Lease
	old   *leaseRecord
	item  Item
}

// replace checks out all of the lost seats or none, and gives each lease its new record. If a lease was closed or got
// another record in the meantime, replace releases its new seats.
func (s *Session) replace(ctx context.Context, wait time.Duration, lost ...lostSeat) error {
	var items []Item
	for _, seat := range lost {
		items = append(items, seat.item)
	}
	spares, _, err := s.checkout(ctx, wait, false, items)
	if err != nil {
		return err
	}

	for i, seat := range lost {
		seat.lease.adopt(seat.old, spares[i])
		if !seat.lease.Valid() {
			err = &Error{Reason: cmp.Or(seat.lease.Reason(), Closed), Message: "the lease for " + seat.item.Feature + " was lost again immediately after the checkout"}
		}
	}
	return err
}

// adopt gives the lease the seats of spare, unless it has been closed or no longer has the record old.
func (l *Lease) adopt(old *leaseRecord, spare *Lease) {
	l.s.mu.Lock()
	if !l.closed && l.h == old {
		l.swapRecords(spare)
	}
	l.s.mu.Unlock()
	_ = spare.Close() // if the check-in fails, the session retries it
}

// swapRecords gives l the record of a lease that was just checked out, and gives that lease the lost record of l. The
// caller must hold mu.
func (l *Lease) swapRecords(spare *Lease) {
	s := l.s
	old := l.h
	l.abandonAttempt()
	l.stopWatching()
	l.h, spare.h = spare.h, old
	l.startWatching()
	spare.claimed = l.claimed
	if !l.claimed {
		l.claimed = true
		s.keep(l)
	}
	if (old.reacquiring || s.wantsBack(old)) && !l.h.replacement {
		l.h.replacement = true // several leases can share the record, but the application is told only once
		s.report(Change{Lease: &Lease{s: s, h: l.h}, From: Lost, To: l.h.published, Reason: l.h.reason, Reacquiring: l.h.reacquiring, Replaces: old.ref.ID})
	}
	s.signalChange()
}

// keep makes the session get the seats of the given leases again whenever they are lost, if it is configured to.
// It also ends the wait for the program's first seat.
func (s *Session) keep(leases ...*Lease) {
	if len(leases) > 0 {
		startwait.Over.Store(true)
	}
	if !s.cfg.Reacquire {
		return
	}
	for _, l := range leases {
		go l.reacquire()
	}
}

// wantsBack reports whether the session may ever get the seats of a lost lease again. The caller must hold mu.
func (s *Session) wantsBack(h *leaseRecord) bool {
	wanted := s.cfg.Reacquire && s.over == nil && h.claims > 0
	revoked := string(h.reason) == lease.ReleasedByAdmin.String() || h.reason == lease.Reason(offline.Revoked)
	converted := string(h.reason) == lease.Borrowed.String()
	forked := h.denial != nil && h.denial.Reason == Forked
	neverActive := h.reason == idleTimeout && s.cfg.Idle == nil
	return wanted && !revoked && !converted && !forked && !neverActive
}

// mayReacquire reports whether the session expects to get the seats of a lost lease again, without any action of the
// user or an administrator. The caller must hold mu.
func (s *Session) mayReacquire(h *leaseRecord) bool {
	refused := h.denial != nil || h.awaitsHeartbeat() && s.beatRefusal != nil
	return s.wantsBack(h) && !refused && h.idleFor == 0
}

// awaitsHeartbeat reports whether only a heartbeat can tell what has become of a lost lease. The cluster may still hold
// the lease, or an operator may have revoked it, which a new checkout would undo.
func (h *leaseRecord) awaitsHeartbeat() bool { return h.local == nil && !h.belief.Ended() }

// reacquire checks out the lease's seats each time that they are lost, until the lease or its session is closed.
func (l *Lease) reacquire() {
	s := l.s
	var attempting chan struct{}
	for {
		l.noteActivity()
		s.mu.Lock()
		lost := l.state(s.c.now()) == Lost && s.wantsBack(l.h)
		h := l.h
		item := h.item()
		due := lost && h.idleFor == 0
		changed := s.nextChange()
		if l.closed || s.ctx.Err() != nil {
			s.mu.Unlock()
			return
		}
		if due && attempting == nil && !h.awaitsHeartbeat() && l.grouped == 0 {
			ctx, cancel := context.WithCancel(s.ctx)
			l.cancelAttempt = &cancel
			attempting = inBackground(func() {
				defer cancel()
				s.attempt(ctx, lostSeat{l, h, item})
			})
		}
		s.mu.Unlock()
		if due && l.takeLocal(h, item) {
			continue
		}
		var look <-chan time.Time
		if lost {
			look = time.After(lookEvery)
		}
		select {
		case <-attempting:
			attempting = nil
		case <-changed:
		case <-look:
		case <-s.ctx.Done():
		}
	}
}

// noteActivity lets the session get a seat again that the idle timeout has revoked, if the user has been active since.
func (l *Lease) noteActivity() {
	s := l.s
	if readLease(l, func(h *leaseRecord) bool { return h.idleFor == 0 || !s.wantsBack(h) }) {
		return
	}
	idle := s.cfg.Idle()
	s.mu.Lock()
	defer s.mu.Unlock()
	if idle < l.h.idleFor {
		l.h.idleFor = 0
		s.publishState(l.h, s.c.now())
	}
}

// takeLocal replaces a lost record with a machine license or a borrowed seat, and reports whether there was one. That
// needs no response from the cluster.
func (l *Lease) takeLocal(old *leaseRecord, item Item) bool {
	s := l.s
	spare, _, _ := s.fromLocal(s.ctx, s.withVariant([]Item{item})[0])
	if spare != nil {
		l.adopt(old, spare)
	}
	return spare != nil
}

// attempt waits in the queue for lost seats. If that fails, attempt records any final denial, and pauses.
func (s *Session) attempt(ctx context.Context, lost ...lostSeat) {
	setPosition := func(position int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, seat := range lost {
			seat.old.position = position
		}
	}
	err := s.replace(context.WithValue(ctx, queueObserver{}, setPosition), lease.MaxWait, lost...)
	setPosition(0)
	if err == nil || ctx.Err() != nil {
		return
	}
	pause := reacquirePause + time.Duration(s.c.jitter()*float64(reacquirePause))
	if e, ok := errors.AsType[*Error](err); ok && e.Final && e.Reason != lease.SessionUnknown {
		s.mu.Lock()
		for _, seat := range lost {
			seat.old.denial = e
			s.publishState(seat.old, s.c.now())
		}
		s.mu.Unlock()
		pause = time.Duration((1 - s.c.jitter()*jitterShare) * float64(deniedPause))
	}
	_ = sleep.For(ctx, pause)
}

// abandonAttempt cancels the lease's background checkout, if there is one. The caller must hold mu.
func (l *Lease) abandonAttempt() {
	if l.cancelAttempt != nil {
		(*l.cancelAttempt)()
	}
}

// Reacquiring reports whether the lease is lost and the session is trying to get its seats again. That happens only with
// [WithReacquire] or SessionConfig.Reacquire.
func (l *Lease) Reacquiring() bool {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	return l.state(l.s.c.now()) == Lost && !l.closed && l.h.reacquiring
}

// WaitValid returns nil as soon as the lease is valid. It blocks only while the session is [Lease.Reacquiring] the seats.
// If the lease is lost and nothing is trying to get it again, WaitValid returns [Lease.Err]. If ctx is done first, the
// error is [ErrReacquiring].
//
//	for ctx.Err() == nil && lic.WaitValid(ctx) == nil { … }
func (l *Lease) WaitValid(ctx context.Context) error {
	s := l.s
	l.noteActivity()
	for {
		s.mu.Lock()
		loss := l.loss()
		if loss == nil {
			s.mu.Unlock()
			return nil
		}
		changed := s.nextChange()
		s.mu.Unlock()
		if loss.Final {
			return loss
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return &Error{Reason: Reacquiring, Message: loss.Message, Cause: ctx.Err()}
		}
	}
}
