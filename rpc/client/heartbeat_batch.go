package client

import (
	"context"
	"encoding/hex"
	"time"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/statefile"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// A session's heartbeat may be sent early so that it can join a batch. batchShare is how early, as a fraction of
	// the heartbeat interval. With a value of 0.5, sessions that started at different times end up in one batch after
	// two intervals.
	batchShare = 0.5
	// listEvery is the longest time between two individual heartbeats of a session. Only they show a renewed license.
	listEvery = time.Hour
)

// batcher coordinates the batched heartbeats of a client's sessions.
type batcher struct {
	// turn is a semaphore that allows one batch at a time. A session that waits for the semaphore usually finds that
	// the previous batch has already renewed it.
	turn chan struct{}
}

// member is one session in a heartbeat batch. The gen field detects whether the session got a new ID while the batch
// was in flight.
type member struct {
	s   *Session
	gen uint64
}

// beatAsDue sends the session's scheduled heartbeat. If batching is enabled, the heartbeat is combined with those of
// other sessions where possible.
func (s *Session) beatAsDue(ctx context.Context) error {
	t := s.c.batcher
	if t == nil {
		return s.beat(ctx)
	}
	select {
	case t.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	done, err := s.beatBatch(ctx, t)
	<-t.turn
	if done {
		return err
	}
	return s.beat(ctx)
}

// beatBatch sends one request that renews this session and all other sessions whose heartbeat is due soon. If the
// boolean result is false, this session still has to send an individual heartbeat. The caller must hold t.turn.
func (s *Session) beatBatch(ctx context.Context, t *batcher) (done bool, err error) {
	if !s.beatDue() {
		return true, nil // another session's batch has renewed this one
	}
	s.mu.Lock()
	p := s.plan(batchPolicy)
	s.mu.Unlock()
	members, req := s.c.collectBatch(s, p)
	if len(members) < 2 || members[0].s != s {
		return false, nil
	}
	var resp *pb.RenewBatchResponse
	a, err := s.c.do(ctx, p, func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) (err error) {
		resp, err = pb.NewSeatsClient(cc).RenewBatch(ctx, req, opts...)
		return err
	})
	n := len(members)
	if err == nil && (len(resp.Results) != n || len(resp.RemainingMs) != n || len(resp.GraceMs) != n || len(resp.HeldSums) != n) {
		return false, nil
	}
	early := s.c.jitter() * jitterShare
	for i, m := range members {
		m.s.mu.Lock()
		switch {
		case m.gen != m.s.gen || m.s.over != nil:
		case err == nil:
			m.s.applyBatchResult(a.sent, resp, i, early)
		case m.s.c.now() >= m.s.nextBeat:
			_ = m.s.beatFailed(m.gen, false, err)
		}
		m.s.mu.Unlock()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return err != nil || !s.fullBeat, err
}

// collectBatch builds a heartbeat batch for one cluster from the sessions whose heartbeat is due soon. If the given
// session can be batched, it comes first in the batch.
func (c *Client) collectBatch(first *Session, p plan) ([]member, *pb.RenewBatchRequest) {
	c.mu.Lock()
	all := make([]*Session, 1, len(c.sessions)+1)
	all[0] = first
	for s := range c.sessions {
		if s != first {
			all = append(all, s)
		}
	}
	c.mu.Unlock()
	var members []member
	req := &pb.RenewBatchRequest{Tenant: c.cfg.Tenant}
	now := c.now()
	for _, s := range all {
		s.mu.Lock()
		soon := s.nextBeat <= now.Add(time.Duration(batchShare*float64(s.heartbeat)))
		openHere := s.opened && s.over == nil && s.cluster == p.cluster && s.epoch == p.epoch
		if openHere && soon && !s.needsFullBeat() && len(members) < lease.MaxRenewMany {
			members = append(members, member{s, s.gen})
			req.SessionIds = append(req.SessionIds, s.id[:]...)
			req.SessionSecrets = append(req.SessionSecrets, s.secret...)
			req.Incarnations = append(req.Incarnations, s.incarnation)
		}
		s.mu.Unlock()
	}
	return members, req
}

// needsFullBeat reports whether the session's next heartbeat must be sent individually. A batch cannot carry
// lease lists, proofs or idle times. The caller must hold mu.
func (s *Session) needsFullBeat() bool {
	if s.fullBeat || s.c.now().Sub(s.listed) >= listEvery {
		return true
	}
	unsettled := s.resuming || s.heartbeat == 0 || len(s.returning) > 0
	unbatchable := s.cfg.Idle != nil || len(s.secret) != hex.EncodedLen(statefile.SecretLen)
	return unsettled || unbatchable || s.proofDue()
}

// applyBatchResult applies the session's entry in the response to a heartbeat batch. The entry has a checksum of the
// leases that the cluster renewed. If the checksum matches the leases that the session holds, their deadlines are
// extended. Otherwise the session immediately sends an individual heartbeat. The early argument is the jitter for the
// next heartbeat, and is the same for all sessions in the batch. The caller must hold mu.
func (s *Session) applyBatchResult(sent Instant, r *pb.RenewBatchResponse, i int, early float64) {
	remaining := time.Duration(r.RemainingMs[i]) * time.Millisecond
	grace := time.Duration(r.GraceMs[i]) * time.Millisecond
	if r.Results[i] != pb.RenewResult_RENEW_RESULT_RENEWED || remaining <= 0 || r.HeldSums[i] != lease.SumRefs(s.heldRefs()) {
		s.fullBeat = true
		s.nextBeat = s.c.now()
		s.wakeHeartbeat()
		return
	}
	now := s.c.now()
	for _, h := range s.held {
		h.extend(sent, remaining, grace)
		s.publishState(h, now)
	}
	every := remaining / lease.HeartbeatFraction
	if s.c.cfg.CheckInterval > 0 {
		every = min(every, s.c.cfg.CheckInterval)
	}
	s.heartbeat = max(every, minHeartbeat)
	s.nextBeat = sent.Add(s.heartbeat - time.Duration(early*float64(s.heartbeat)))
	s.paceByProofs(sent)
}
