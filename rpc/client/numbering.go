package client

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// numbering is the identity of one request; seq is 0 if it is not numbered.
type numbering struct {
	gen, incarnation, seq uint64
	id, secret            string
	plan                  plan
}

// identity is what a request says of the session; a node may keep it for wait. The caller
// holds mu.
func (s *Session) identity(wait time.Duration) numbering {
	p := s.plan(wait)
	p.laps, p.bounded = s.c.cfg.RetryCount, true
	p.starting = !s.answered
	return numbering{gen: s.gen, incarnation: s.incarnation, id: s.id.String(), secret: s.secret, plan: p}
}

// enter waits for the session's turn and numbers a request. ctx is one of within. Every enter
// without error is followed by one exit.
func (s *Session) enter(ctx context.Context) (numbering, error) {
	select {
	case s.calls <- struct{}{}:
	case <-ctx.Done():
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.over != nil {
			return numbering{}, s.over
		}
		return numbering{}, &Error{Reason: Unreachable, Message: "another call of the session did not end", Cause: ctx.Err()}
	}
	err := s.store()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over != nil {
		err = s.over
	}
	if err != nil {
		<-s.calls
		return numbering{}, err
	}
	s.numbered++
	n := s.identity(0)
	n.seq = s.seq + 1
	return n, nil
}

// exit ends a numbered request. Its number is used up, for the cluster may remember a
// refusal too, unless the request certainly never got there. err is the request's
// outcome, rewritten if the session ended meanwhile. The caller holds mu.
func (s *Session) exit(n numbering, a answer, err error) error {
	s.numbered++
	<-s.calls
	reason := ReasonOf(err)
	if n.gen == s.gen {
		if err == nil || a.doubted || a.placed || reason != Unreachable {
			s.seq = n.seq
		}
		if err == nil || a.doubted || a.placed || reason == lease.InQueue { // a place in the queue is the session's
			s.opened = true
		}
	}
	if n.gen == s.gen {
		switch {
		case err == nil || reason == lease.InQueue:
			s.doubtUntil = 0
			s.knownTo(a.cluster)
		case a.doubted && n.seq == 1:
			s.doubtUntil = s.c.now().Add(straggle)
		}
	}
	switch {
	case s.over != nil:
		return s.over
	case n.gen != s.gen:
		return &Error{Reason: lease.SessionUnknown, Message: "the session was reclaimed meanwhile"}
	case reason == lease.SessionUnknown && !s.opened && n.seq > 1:
		s.seq = 0 // refusals alone did not open it: the numbers begin anew
	case a.unknownToOne && !s.opened:
		// Some clusters remember its refusals and others do not: only a new id can ask them all.
		s.mint()
		return &Error{Reason: lease.SessionUnknown, Message: "no cluster has opened the session"}
	case reason == lease.SessionUnknown && s.c.now() < s.doubtUntil:
	case reason == lease.SessionUnknown:
		s.restart(n.gen)
	}
	if e, ok := err.(*Error); ok && a.doubted {
		e.doubted = true
		s.beatNow()
	}
	return err
}

// showDoubt has a heartbeat show what came of a request in doubt, and return what nobody wants.
func (s *Session) showDoubt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.beatNow()
}

// beatNow has the next heartbeat, a whole one, go at once. The caller holds mu.
func (s *Session) beatNow() {
	s.nextBeat, s.whole = s.c.now(), true
	s.nudge()
}
