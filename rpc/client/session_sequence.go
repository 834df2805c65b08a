package client

import (
	"context"

	"github.com/seatkeeper/seatkeeper/lease"
)

// numbering holds the session credentials and the retry settings of one request. seq is the request's sequence number,
// or 0 if the request has none.
type numbering struct {
	gen, incarnation, seq uint64
	id, secret            string
	plan                  plan
	overtakes             bool // see mayOvertakeOpening
}

// identity returns the session's current credentials, for a request with the given plan. The caller must hold mu.
func (s *Session) identity(p plan) numbering {
	return numbering{gen: s.gen, incarnation: s.incarnation, id: s.id.String(), secret: s.secret, plan: p, overtakes: s.mayOvertakeOpening()}
}

// mayOvertakeOpening reports whether a request that is sent now may arrive before the request that opens the session.
// If the cluster does not know the session at that moment, it may still know it by the time the refusal arrives. The
// caller must hold mu.
func (s *Session) mayOvertakeOpening() bool { return s.c.now() < s.doubtUntil }

// enter waits until the session has no other checkout or check-in in flight, and assigns the next sequence number to a
// request. The context must come from Session.within. Each successful call to enter must be followed by one call to
// exit. It calls makePlan while it holds mu.
func (s *Session) enter(ctx context.Context, makePlan func() plan) (numbering, error) {
	select {
	case s.calls <- struct{}{}:
	case <-ctx.Done():
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.over != nil {
			return numbering{}, s.over
		}
		return numbering{}, &Error{Reason: Unreachable, Message: "gave up waiting for another call on this session to finish", Cause: ctx.Err()}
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
	n := s.identity(makePlan())
	n.seq = s.seq + 1
	return n, nil
}

// exit finishes a checkout or check-in, so that the session's next one can start. The sequence number counts as used
// even if the request was denied, because the cluster may record denials too. The number is reused only if the request
// certainly never reached the cluster. exit returns the request's error, unless the session was closed or replaced in
// the meantime. The caller must hold mu.
func (s *Session) exit(n numbering, a answer, err error) error {
	s.numbered++
	<-s.calls
	reason := ReasonOf(err)
	if n.gen == s.gen {
		if err == nil || a.doubted || a.queued || reason != Unreachable {
			s.seq = n.seq
		}
		if err == nil || a.doubted || a.queued || reason == lease.InQueue { // a queue entry also opens the session
			s.opened = true
		}
	}
	if n.gen == s.gen {
		switch {
		case err == nil || reason == lease.InQueue:
			s.doubtUntil = 0
			s.bindToCluster(a.cluster)
		case a.doubted && n.seq == 1:
			s.doubtUntil = s.c.now().Add(lateOpenWindow)
		}
	}
	switch {
	case s.over != nil:
		return s.over
	case n.gen != s.gen:
		return &Error{Reason: lease.SessionUnknown, Message: "the session expired while the request was in progress"}
	case reason == lease.SessionUnknown && s.epoch != s.c.links.access.Load().epoch:
		s.restart(n.gen)
	case reason == lease.SessionUnknown && !s.opened && n.seq > 1:
		s.seq = 0 // denied requests do not open a session, so restart the sequence numbers
	case a.unknownToOne && !s.opened:
		// Some clusters have recorded this session's sequence numbers and others have not, so no next number is valid
		// for all of them. Start again with a new session ID.
		s.mint()
		return &Error{Reason: lease.SessionUnknown, Message: "the session does not exist on any cluster"}
	case reason == lease.SessionUnknown && (n.overtakes || s.mayOvertakeOpening()):
	case reason == lease.SessionUnknown:
		s.restart(n.gen)
	}
	if e, ok := err.(*Error); ok && a.doubted {
		e.doubted = true
		s.beatNow()
	}
	return err
}

// resolveDoubt triggers a heartbeat to learn whether a request with an unknown outcome was granted. The
// heartbeat releases any seats that the application did not receive.
func (s *Session) resolveDoubt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.beatNow()
}

// beatNow schedules an immediate heartbeat that is not batched with those of other sessions. The caller must hold mu.
func (s *Session) beatNow() {
	s.nextBeat = s.c.now()
	s.fullBeat = true
	s.wakeHeartbeat()
}
