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
	// maxSleep is the longest time that the heartbeat goroutine sleeps before it reads the clock again.
	// Timers stop while the machine is suspended, so one long timer could fire too late.
	maxSleep = 5 * time.Second
	// minSleep prevents a busy loop if the client's clock runs slower than Go's timers.
	minSleep = time.Millisecond
	// minHeartbeat is the shortest heartbeat interval that a server can request. The value is a third of the shortest
	// lease TTL.
	minHeartbeat = lease.MinTTL / lease.HeartbeatFraction
	// beatBudget is the minimum time that the SDK keeps retrying one heartbeat. When the retries time out, the SDK
	// builds a new heartbeat from the session's current leases.
	beatBudget = 10 * time.Second
	// A heartbeat is sent early by a random fraction of its interval, up to jitterShare. The randomness spreads out the
	// heartbeats of clients that started together. Jitter never delays a heartbeat.
	jitterShare = 0.2
	// The leader may delay a scheduled heartbeat by backgroundDelay if no lease reaches a deadline within backgroundMargin.
	backgroundDelay  = 500 * time.Millisecond
	backgroundMargin = 30 * time.Second
)

// wakeHeartbeat wakes the heartbeat goroutine, so that it reevaluates the session's state.
func (s *Session) wakeHeartbeat() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// wakeIfDue wakes the heartbeat goroutine if it would otherwise sleep past the next heartbeat or a deadline of the new
// leases. The goroutine is also woken if the member list needs a refresh. The caller must hold mu.
func (s *Session) wakeIfDue(leases []*Lease) {
	now := s.c.now()
	due := s.nextBeat
	for _, l := range leases {
		if at, ok := l.h.belief.NextChange(now); ok {
			due = min(due, at)
		}
	}
	if due < s.wakesAt || s.c.membersDue(s.cluster) {
		s.wakeHeartbeat()
	}
}

// run is the session's heartbeat goroutine. The goroutine starts heartbeats and cleanups, and notifies the application
// when a lease passes a deadline. Heartbeats and cleanups run in separate goroutines. A stalled heartbeat therefore
// cannot delay a notification, and a cleanup cannot delay a heartbeat.
func (s *Session) run() {
	defer close(s.exited)
	var beating, cleaning chan struct{}
	timer := time.NewTimer(maxSleep)
	defer timer.Stop()
	for {
		if beating == nil && s.ctx.Err() == nil && s.beatDue() {
			beating = inBackground(s.scheduledBeat)
		}
		if cleaning == nil && beating == nil && s.ctx.Err() == nil && s.cleanupDue() {
			cleaning = inBackground(s.cleanUp)
		}
		timer.Reset(s.announce(beating != nil))
		select {
		case <-beating:
			beating = nil
		case <-cleaning:
			cleaning = nil
		case <-s.wake:
		case <-timer.C:
		case <-s.ctx.Done():
			for _, last := range []chan struct{}{beating, cleaning} {
				if last != nil {
					<-last
				}
			}
			return
		}
	}
}

// inBackground runs do in a new goroutine, and returns a channel that is closed when do returns.
func inBackground(do func()) chan struct{} {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		do()
	}()
	return ended
}

// announce notifies the application of changes in lease state, and returns how long the heartbeat goroutine can sleep.
func (s *Session) announce(beating bool) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.c.now()
	delay := maxSleep
	for _, h := range s.held {
		s.publishState(h, now)
		if at, ok := h.belief.NextChange(now); ok {
			delay = min(delay, at.Sub(now))
		}
	}
	if s.opened && !beating {
		delay = min(delay, s.nextBeat.Sub(now))
	}
	delay = max(delay, minSleep)
	s.wakesAt = now.Add(delay)
	return delay
}

// UntilHeartbeat returns the time until the next heartbeat of a session that holds a lease is due. The result is
// negative while that heartbeat is in flight.
func (s *Session) UntilHeartbeat() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nextBeat.Sub(s.c.now())
}

func (s *Session) beatDue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.opened && s.c.now() >= s.nextBeat
}

// scheduled is a context key that marks a heartbeat that the application did not ask for.
type scheduled struct{}

// scheduledBeat sends one scheduled heartbeat. After a successful heartbeat, the session releases leases that it took
// over from a crashed run but that the application did not check out again in time.
func (s *Session) scheduledBeat() {
	s.c.stopForwarding()
	ctx, cancel := s.budget()
	defer cancel()
	if s.beatAsDue(context.WithValue(ctx, scheduled{}, true)) == nil {
		s.mu.Lock()
		now := s.c.now()
		s.markUnclaimedForRelease(func(h *leaseRecord) bool { return now >= h.unclaimedUntil })
		s.needsCleanup = len(s.returning) > 0
		s.mu.Unlock()
	}
}

// budget returns a context with the timeout for one heartbeat or one cleanup.
func (s *Session) budget() (context.Context, context.CancelFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return context.WithTimeout(s.ctx, max(s.heartbeat, beatBudget))
}

func (s *Session) cleanupDue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.opened && (s.needsCleanup || s.c.membersDue(s.cluster))
}

// cleanUp checks in leases that the application no longer holds, and refreshes the member list if that is due. The
// cleanup runs separately from the heartbeat, because the cleanup can be blocked by another call on the session or by
// an unresponsive node.
func (s *Session) cleanUp() {
	ctx, cancel := s.budget()
	defer cancel()
	s.mu.Lock()
	s.needsCleanup = false
	back := s.pendingCheckIns()
	cluster := s.cluster
	s.mu.Unlock()
	_ = s.checkInAll(ctx, back) // failed check-ins are retried after the next heartbeat
	if s.c.membersDue(cluster) {
		s.c.refreshMembers(ctx, cluster)
	}
}

// beat sends one heartbeat and applies the response.
func (s *Session) beat(ctx context.Context) error {
	_, err := s.beatFor(ctx, "")
	return err
}

// beatFor sends one heartbeat and applies the response. If another program has supplied a nonce, the heartbeat also
// requests a signed proof for that program.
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
	req.Nonce = cmp.Or(nonce, challenge.Nonce)
	req.KnownLicenses = challenge.Known
	adopting := s.resuming
	overtakes := s.mayOvertakeOpening()
	isScheduled := ctx.Value(scheduled{}) != nil
	req.Background = isScheduled && s.hasTimeToSpare()
	p := s.heartbeatPlan(isScheduled, req.Background)
	s.idleReported = time.Duration(req.GetIdleMs()) * time.Millisecond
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
		return nil, err // the response is for a session that was replaced or closed
	}
	if err != nil {
		s.fullBeat = true // the missing response may have reported lost leases
		return nil, s.beatFailed(gen, overtakes, err)
	}
	s.bindToCluster(a.cluster)
	s.c.noteAlone(s.cluster, resp.OnlyNode)
	s.failures = 0
	s.beatRefusal = nil
	s.resuming = false
	s.fullBeat = false
	s.doubtUntil = 0
	s.setHeartbeat(resp.Session, resp.Leases, a.sent, true)
	// If a checkout or check-in ran at the same time as this heartbeat, the response may be older than the local state.
	quiet := numbered == s.numbered && numbered%2 == 0 && s.waiting == 0
	s.applyRenewal(a.sent, req.Held, resp, ev, adopting, quiet)
	s.paceByProofs(a.sent)
	return resp, nil
}

// hasTimeToSpare reports whether the next heartbeat is routine, and far from every deadline. The caller must hold mu.
func (s *Session) hasTimeToSpare() bool {
	now := s.c.now()
	for _, h := range s.held {
		if at, _ := h.belief.NextChange(now); h.belief.State(now) != lease.Active || at.Sub(now) < backgroundMargin {
			return false
		}
	}
	return len(s.held) > 0 && !s.fullBeat
}

// idle returns the application's idle time in milliseconds, or nil if the application does not report it.
func (s *Session) idle() *uint64 {
	if s.cfg.Idle == nil {
		return nil
	}
	ms := millisOf(s.cfg.Idle())
	return &ms
}

// beatFailed handles a failed heartbeat. Depending on the error, beatFailed starts over with a new session ID, stops
// the session or schedules a retry. overtakes is the result of mayOvertakeOpening when the heartbeat was sent. The
// caller must hold mu.
func (s *Session) beatFailed(gen uint64, overtakes bool, err error) error {
	e, ok := err.(*Error)
	if !ok {
		return err
	}
	switch e.Reason {
	case lease.SessionUnknown:
		if overtakes || s.mayOvertakeOpening() {
			s.nextBeat = s.c.now().Add(lateOpenPause)
			return err
		}
		s.restart(gen)
	case lease.Fenced:
		return s.fence(e)
	default:
		s.nextBeat = s.c.now().Add(max(s.retryDelay(e), minSleep))
		s.failures++
		if e.Final {
			s.beatRefusal = e
			s.fullBeat = true // only an individual heartbeat clears the refusal
			s.signalChange()
		}
	}
	return err
}

// retryDelay returns the delay after a failed heartbeat. Only a person can replace a refused access token, so the session
// then keeps its usual interval. It tries more often as a lease nears a deadline, so that a token that is saved late still
// keeps the seat. The caller must hold mu.
func (s *Session) retryDelay(e *Error) time.Duration {
	limit := s.plan(heartbeatPolicy).pauseLimit
	if e.Reason != Unauthenticated {
		return fullJitter(s.failures, limit, s.c.jitter())
	}

	now := s.c.now()
	delay := max(s.heartbeat, limit)
	for _, h := range s.held {
		if at, ok := h.belief.NextChange(now); ok {
			delay = min(delay, max(at.Sub(now)/2, min(limit, MinRetryInterval)))
		}
	}
	return delay - time.Duration(s.c.jitter()*jitterShare*float64(delay))
}

// heldRefs iterates over the leases in s.held. The caller must hold mu.
func (s *Session) heldRefs() func(yield func(lease.Ref) bool) {
	return func(yield func(lease.Ref) bool) {
		for _, h := range s.held {
			if !yield(h.ref) {
				return
			}
		}
	}
}

// applyRenewal updates the session's leases from a heartbeat response. The caller must hold mu.
//
// The response can list a lease that the session does not know. If the session is being resumed (adopting), the lease
// belongs to the program's previous run, and the session takes it over. If no checkout or check-in ran during the
// heartbeat (quiet), the lease comes from an abandoned checkout, and the session releases it.
func (s *Session) applyRenewal(sent Instant, asked []*pb.LeaseRef, resp *pb.RenewResponse, ev evidence, adopting, quiet bool) {
	now := s.c.now()
	alive := map[lease.ID]bool{}
	for _, l := range resp.Leases {
		ref := refOf(l)
		alive[ref.ID] = true
		h := s.held[ref.ID]
		switch {
		case h != nil && h.ref == ref:
		case l.State == lease.Borrowed.String():
			continue // a borrowed seat belongs to the holder of its borrow token, not to the session
		case h == nil && adopting:
			h = s.hold(ref)
			h.unclaimedUntil = now.Add((time.Duration(l.RemainingMs) + time.Duration(l.GraceMs)) * time.Millisecond)
		case h == nil && quiet:
			s.returning[ref.ID] = ref
			continue
		default:
			continue
		}
		if s.passesProof(h, l, sent, ev) {
			h.confirm(sent, l)
			s.publishState(h, now)
		}
	}
	for _, l := range resp.Lost {
		alive[lease.ID(l.Id)] = true // skip this lease in the next loop
		ref := lease.Ref{ID: lease.ID(l.Id), Token: lease.Token(l.FencingToken)}
		s.drop(ref, lease.Reason(l.Reason))
		if lease.Reason(l.Reason) == idleTimeout { // the cluster keeps the seats in use until a check-in confirms the loss
			s.returning[ref.ID] = ref
			s.needsCleanup = true
			s.wakeHeartbeat()
		}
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

// drop marks a lease as lost because the session no longer holds it on the cluster. The caller must hold mu.
func (s *Session) drop(ref lease.Ref, reason lease.Reason) {
	if reason == "" || reason == "release_0" {
		reason = lease.Fenced // the cluster no longer knows why the lease was released
	}
	if h := s.held[ref.ID]; h != nil && h.ref == ref {
		s.end(h, reason)
		delete(s.held, ref.ID)
	}
}

// setHeartbeat schedules the next heartbeat after a response. The delay is the shorter of the server's interval and
// Config.CheckInterval, minus random jitter. A checkout response never postpones a heartbeat, because a checkout does
// not always extend the session's other leases. The caller must hold mu.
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
	s.listed = sent
	early := time.Duration(s.c.jitter() * jitterShare * float64(s.heartbeat))
	if next := sent.Add(s.heartbeat - early); renewed || s.nextBeat == 0 || next < s.nextBeat {
		s.nextBeat = next
	}
}
