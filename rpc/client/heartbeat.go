package client

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/proofcheck"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// maxNap bounds how long the heartbeat sleeps without a look at the clock: timers
	// do not count suspend, the clock does.
	maxNap = 5 * time.Second
	// minNap keeps a local clock that is slower than the timers from a busy loop.
	minNap = time.Millisecond
	// minHeartbeat is the shortest interval a server can ask for: a third of the
	// shortest lifespan.
	minHeartbeat = lease.MinLifespan / lease.HeartbeatFraction
	// beatBudget is how long one heartbeat goes on trying before it is counted as
	// failed and begun anew with what is held then.
	beatBudget = 10 * time.Second
	// jitterShare is the part of the interval by which a heartbeat may come early, so
	// that clients that started together do not beat together. It is never late.
	jitterShare = 0.2
)

// nudge makes the heartbeat look at its state again.
func (s *Session) nudge() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// nudgeFor does so if new leases bring something before it would look by itself. The caller
// holds mu.
func (s *Session) nudgeFor(leases []*Lease) {
	now, due := s.c.now(), s.nextBeat
	for _, l := range leases {
		if at, ok := l.h.belief.NextChange(now); ok {
			due = min(due, at)
		}
	}
	if due < s.wakesAt || s.c.membersDue(s.cluster) {
		s.nudge()
	}
}

// run is the one goroutine of a session: it announces what the clock changes, sends the
// heartbeats and does what goes with them, each in a goroutine that ends with its answer,
// so that a heartbeat that hangs delays no announcement and nothing delays a heartbeat.
func (s *Session) run() {
	defer close(s.exited)
	var beating, tidying chan struct{}
	timer := time.NewTimer(maxNap)
	defer timer.Stop()
	for {
		if beating == nil && s.ctx.Err() == nil && s.beatDue() {
			beating = inBackground(s.upkeep)
		}
		if tidying == nil && beating == nil && s.ctx.Err() == nil && s.tidyDue() {
			tidying = inBackground(s.tidy)
		}
		timer.Reset(s.announce(beating != nil))
		select {
		case <-beating:
			beating = nil
		case <-tidying:
			tidying = nil
		case <-s.wake:
		case <-timer.C:
		case <-s.ctx.Done():
			for _, last := range []chan struct{}{beating, tidying} {
				if last != nil {
					<-last
				}
			}
			return
		}
	}
}

// inBackground runs do beside; the channel is closed when it has ended.
func inBackground(do func()) chan struct{} {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		do()
	}()
	return ended
}

// announce reports what has changed by now and says how long nothing will.
func (s *Session) announce(beating bool) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.c.now()
	nap := maxNap
	for _, h := range s.held {
		s.show(h, now)
		if at, ok := h.belief.NextChange(now); ok {
			nap = min(nap, at.Sub(now))
		}
	}
	if s.opened && !beating {
		nap = min(nap, s.nextBeat.Sub(now))
	}
	nap = max(nap, minNap)
	s.wakesAt = now.Add(nap)
	return nap
}

// beatDue says whether it is time for the session's heartbeat.
func (s *Session) beatDue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.opened && s.c.now() >= s.nextBeat
}

// upkeep is one heartbeat.
func (s *Session) upkeep() {
	ctx, cancel := s.budget()
	defer cancel()
	if s.beatAsDue(ctx) == nil {
		s.mu.Lock()
		now := s.c.now()
		s.letGoUnasked(func(h *holding) bool { return now >= h.unasked })
		s.untidy = len(s.returning) > 0
		s.mu.Unlock()
	}
}

// budget is the time for one heartbeat, or for what goes with it.
func (s *Session) budget() (context.Context, context.CancelFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return context.WithTimeout(s.ctx, max(s.heartbeat, beatBudget))
}

func (s *Session) tidyDue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.opened && (s.untidy || s.c.membersDue(s.cluster))
}

// tidy does what goes with heartbeats: leases are given back that nobody holds any more,
// and the member list is learnt. Another call may have the session's turn for as long as
// it waits for seats, and a node may be silent.
func (s *Session) tidy() {
	ctx, cancel := s.budget()
	defer cancel()
	s.mu.Lock()
	s.untidy = false
	back, cluster := s.toReturn(), s.cluster
	s.mu.Unlock()
	_ = s.giveAllBack(ctx, back) // what stays shows in the next heartbeat
	if s.c.membersDue(cluster) {
		s.c.refreshMembers(ctx, cluster)
	}
}

// beat sends one heartbeat and takes in its answer.
func (s *Session) beat(ctx context.Context) error {
	_, err := s.beatFor(ctx, "")
	return err
}

// beatFor is beat with somebody else's nonce, if there is one.
func (s *Session) beatFor(ctx context.Context, nonce string) (*pb.RenewResponse, error) {
	idle := s.idle()
	s.mu.Lock()
	gen, numbered := s.gen, s.numbered
	req := &pb.RenewRequest{SessionId: s.id.String(), SessionSecret: s.secret, Incarnation: s.incarnation, Tenant: s.c.cfg.Tenant, IdleMs: idle}
	for ref := range s.heldRefs() {
		req.Held = append(req.Held, &pb.LeaseRef{Id: uint64(ref.ID), FencingToken: uint64(ref.Token)})
	}
	var challenge proofcheck.Challenge
	if nonce == "" && s.proofDue() {
		challenge = s.c.examiner.Challenge()
	}
	req.Nonce, req.KnownLicenses = cmp.Or(nonce, challenge.Nonce), challenge.Known
	adopting := s.resuming
	p := s.plan(0)
	p.patient = true
	p.starting = adopting && s.cfg.Remember == nil // an agent resumes for programs that run
	s.mu.Unlock()
	var resp *pb.RenewResponse
	a, err := s.c.do(ctx, p, func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) (err error) {
		resp, err = s.c.seatsOver(cc).Renew(ctx, req, opts...)
		return err
	})
	var ev evidence
	if err == nil {
		ev = s.c.examine(challenge, resp.Proof)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if gen != s.gen || s.over != nil {
		return nil, err // about an id that is no longer ours
	}
	if err != nil {
		s.whole = true // it may have been told of losses in an answer that did not arrive
		return nil, s.beatFailed(gen, err)
	}
	s.knownTo(a.cluster)
	s.failures, s.resuming, s.whole, s.doubtUntil = 0, false, false, 0
	s.setHeartbeat(resp.Session, resp.Leases, a.sent, true)
	// With a numbered request beside it the answer may be older than what we know.
	quiet := numbered == s.numbered && numbered%2 == 0 && s.waiting == 0
	s.takeIn(a.sent, req.Held, resp, ev, adopting, quiet)
	s.paceByProofs(a.sent)
	return resp, nil
}

// idle asks the application how long nobody has worked with it; nil: it does not say.
func (s *Session) idle() *uint64 {
	if s.cfg.Idle == nil {
		return nil
	}
	ms := millisOf(s.cfg.Idle())
	return &ms
}

// beatFailed decides what a heartbeat without success means. The caller holds mu.
func (s *Session) beatFailed(gen uint64, err error) error {
	e, ok := err.(*Error)
	if !ok {
		return err
	}
	switch e.Reason {
	case lease.SessionUnknown:
		if now := s.c.now(); now < s.doubtUntil {
			s.nextBeat = now.Add(stragglePause)
			return err
		}
		s.restart(gen)
	case lease.Fenced:
		return s.fence(e)
	default:
		limit := s.plan(0).pauseLimit
		s.nextBeat = s.c.now().Add(max(fullJitter(s.failures, limit, s.c.jitter()), minNap))
		s.failures++
	}
	return err
}

// heldRefs goes through what the session believes it holds. The caller holds mu.
func (s *Session) heldRefs() func(yield func(lease.Ref) bool) {
	return func(yield func(lease.Ref) bool) {
		for _, h := range s.held {
			if !yield(h.ref) {
				return
			}
		}
	}
}

// takeIn makes the answer to a heartbeat our view. adopting: unknown leases are those
// of the run before. quiet: no numbered request ran beside it, so an unknown lease is
// one that a call gave up on. The caller holds mu.
func (s *Session) takeIn(sent Instant, asked []*pb.LeaseRef, resp *pb.RenewResponse, ev evidence, adopting, quiet bool) {
	now := s.c.now()
	alive := map[lease.ID]bool{}
	for _, l := range resp.Leases {
		ref := refOf(l)
		alive[ref.ID] = true
		h := s.held[ref.ID]
		switch {
		case h != nil && h.ref == ref:
		case l.State == lease.Borrowed.String():
			continue // whoever has its token has the seat
		case h == nil && adopting:
			h = s.hold(ref)
			h.unasked = now.Add((time.Duration(l.RemainingMs) + time.Duration(l.GraceMs)) * time.Millisecond)
		case h == nil && quiet:
			s.returning[ref.ID] = ref
			continue
		default:
			continue
		}
		if s.passesProof(h, l, sent, ev) {
			h.confirm(sent, l)
			s.show(h, now)
		}
	}
	for _, l := range resp.Lost {
		alive[lease.ID(l.Id)] = true // dealt with
		s.drop(lease.Ref{ID: lease.ID(l.Id), Token: lease.Token(l.FencingToken)}, lease.Reason(l.Reason))
	}
	for _, r := range asked {
		if !alive[lease.ID(r.Id)] {
			s.drop(lease.Ref{ID: lease.ID(r.Id), Token: lease.Token(r.FencingToken)}, lease.Fenced)
		}
	}
	if quiet {
		for id := range s.returning {
			if !alive[id] {
				delete(s.returning, id)
			}
		}
	}
}

// drop ends a lease that the cluster says is not ours. The caller holds mu.
func (s *Session) drop(ref lease.Ref, reason lease.Reason) {
	if reason == "" || reason == "release_0" {
		reason = lease.Fenced // the cluster does not remember, but it is not ours
	}
	if h := s.held[ref.ID]; h != nil && h.ref == ref {
		s.end(h, reason)
		delete(s.held, ref.ID)
	}
}

// setHeartbeat plans the next heartbeat after an answer: as often as the server asks,
// more often if the application wants, a little early by chance. A checkout never puts
// off a heartbeat that is due earlier: it need not extend the leases held before. The
// caller holds mu.
func (s *Session) setHeartbeat(info *pb.Session, leases []*pb.Lease, sent Instant, renewed bool) {
	every := time.Duration(info.GetHeartbeatMs()) * time.Millisecond
	for _, l := range leases {
		if every == 0 && l.RemainingMs > 0 {
			every = time.Duration(l.RemainingMs) * time.Millisecond / lease.HeartbeatFraction
		}
	}
	if every == 0 {
		every = lease.DefaultProfile.Lifespan / lease.HeartbeatFraction
	}
	if s.c.cfg.CheckInterval > 0 {
		every = min(every, s.c.cfg.CheckInterval)
	}
	s.heartbeat = max(every, minHeartbeat)
	early := time.Duration(s.c.jitter() * jitterShare * float64(s.heartbeat))
	if next := sent.Add(s.heartbeat - early); renewed || s.nextBeat == 0 || next < s.nextBeat {
		s.nextBeat = next
	}
}
