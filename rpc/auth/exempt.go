package auth

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file admits the calls of sessions that were opened before authentication was enabled; see
// lease.Ledger.ExemptSessions. Until the first access token exists, that is true of every session.

const sessionIDBytes = len(lease.SessionID{})

func hasAuthorization(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, "authorization")) > 0
}

// mayOpenPipeline reports whether a caller without an access token may open a pipeline. Each call on the stream is
// authenticated separately, and a follower only redirects the caller.
func (a *Authenticator) mayOpenPipeline(enforced bool) bool {
	return !a.Node.Leading() || a.hasExemptSessions(enforced)
}

func (a *Authenticator) hasExemptSessions(enforced bool) bool {
	var needed bool
	a.Node.ReadStale(func(ld *lease.Ledger) {
		sessions, _ := ld.Counts()
		needed = ld.HasExemptSessions() || !enforced && sessions > 0
	})
	return needed
}

// isExempt reports whether a request has the secret of an exempt session. Only the leader decides, because a follower
// may not know the session yet.
//
// A batch needs one exempt session, so that a session that has expired does not cost the others their seats. The IDs of
// the other sessions are erased from the request, and the response reports those sessions as unknown.
func (a *Authenticator) isExempt(req any, enforced bool) (bool, error) {
	if !a.Node.Leading() {
		return false, &cluster.NotLeaderError{}
	}
	sessions := secretsOf(req)
	exempt := make([]bool, len(sessions))
	found := false
	a.Node.ReadStale(func(ld *lease.Ledger) {
		for i, s := range sessions {
			valid, marked := ld.CheckSecret(s.ID, s.Digest)
			exempt[i] = marked || valid && !enforced
			found = found || exempt[i]
		}
	})
	if batch, ok := req.(*pb.RenewBatchRequest); ok && found {
		for i := range sessions {
			if !exempt[i] {
				clear(batch.SessionIds[i*sessionIDBytes:][:sessionIDBytes])
			}
		}
	}
	return found, nil
}

// secretsOf returns the sessions that a request acts on, with the digests of their secrets. It returns nil for a
// malformed request.
func secretsOf(req any) []lease.Heartbeat {
	switch r := req.(type) {
	case *pb.RenewBatchRequest:
		cmd, err := decode.RenewMany(r)
		if err == nil {
			return cmd.Sessions
		}
	case sessionRequest:
		ref, err := decode.SessionRef(r.GetSessionId(), r.GetSessionSecret(), 0, 0)
		if err == nil {
			return []lease.Heartbeat{{ID: ref.ID, Digest: ref.Digest}}
		}
	}
	return nil
}
