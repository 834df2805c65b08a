package client

import (
	"context"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/statefile"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file handles the sessions of other jobs in the state file. The lock on the file shows that those jobs have ended. Each
// checkout names their sessions until the cluster has ended them, and the file keeps them for as long.

// crashedSessions returns the sessions that the next checkout replaces. The caller must not hold mu.
func (s *Session) crashedSessions() []statefile.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.crashed
}

func wireCrashed(sessions []statefile.State) (list []*pb.CrashedSession) {
	for _, old := range sessions {
		list = append(list, &pb.CrashedSession{SessionId: old.SessionID, SessionSecret: old.Secret, Incarnation: old.Incarnation})
	}
	return list
}

// forgetCrashed is called once those sessions have ended. The caller must hold mu.
func (s *Session) forgetCrashed() {
	if len(s.crashed) > 0 {
		s.crashed = nil
		s.stored = false
	}
}

// releaseCrashed follows a checkout whose response did not confirm the replacement. The ledger replaces no session of another
// tenant. The result is true if this or an earlier call has released anything.
func (s *Session) releaseCrashed(ctx context.Context) bool {
	s.releasingCrashed.Lock()
	defer s.releasingCrashed.Unlock()
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()

	for _, old := range s.crashedSessions() {
		released, err := s.checkInCrashed(ctx, old)
		s.releasedCrashed = s.releasedCrashed || released
		switch ReasonOf(err) {
		case Unreachable, UnknownOutcome, lease.Overloaded:
			return s.releasedCrashed // the next checkout tries again
		}
	}

	s.mu.Lock()
	s.forgetCrashed()
	s.mu.Unlock()
	select {
	case s.calls <- struct{}{}:
		_ = s.store() // the next request repeats it
		<-s.calls
	case <-ctx.Done():
	}
	return s.releasedCrashed
}

// checkInCrashed closes a crashed job's session. A lease whose seats would then linger beyond its expiry is left to expire
// instead, because the job would be charged for that time.
func (s *Session) checkInCrashed(ctx context.Context, old statefile.State) (released bool, err error) {
	tenant := s.c.cfg.Tenant
	if old.Owner != nil {
		tenant = old.Owner.Tenant
	}
	held, err := s.c.Seats().Renew(ctx, &pb.RenewRequest{SessionId: old.SessionID, SessionSecret: old.Secret, Incarnation: old.Incarnation, Tenant: tenant})
	if err != nil {
		return false, err
	}

	ask := &pb.PreviewRequest{SessionId: old.SessionID, Tenant: tenant}
	for _, l := range held.Leases[:min(len(held.Leases), lease.MaxItems)] {
		ask.Items = append(ask.Items, &pb.Item{Feature: l.Feature, Version: l.Version, Count: l.Count})
	}
	var preview *pb.PreviewResponse
	if len(ask.Items) > 0 {
		if preview, err = s.c.Seats().Preview(ctx, ask); err != nil {
			return false, err
		}
	}

	req := &pb.CheckinRequest{SessionId: old.SessionID, SessionSecret: old.Secret, Incarnation: old.Incarnation, Tenant: tenant}
	for _, l := range held.Leases {
		lingers := func(it *pb.PreviewItem) bool {
			return it.Feature == l.Feature && uint64(it.GetLingerMs()) > uint64(l.RemainingMs)+uint64(l.GraceMs)
		}
		if !slices.ContainsFunc(preview.GetItems(), lingers) {
			req.LeaseIds = append(req.LeaseIds, l.Id)
		}
	}
	req.Close = len(req.LeaseIds) == len(held.Leases)
	if !req.Close && len(req.LeaseIds) == 0 {
		return false, nil
	}
	_, err = s.c.Seats().Checkin(ctx, req)
	return err == nil, err
}

// forgetState removes this session from the state file after it was closed. The file passes the crashed sessions on to the next start.
func (s *Session) forgetState() error {
	if crashed := s.crashedSessions(); len(crashed) > 0 {
		return s.state.Remember(statefile.Join(crashed[0], crashed[1:]))
	}
	return s.state.Forget()
}
