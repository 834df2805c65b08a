package auth

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file admits calls by a session's secret or a borrow token, instead of an access token. Anybody may release seats
// that way. Only a session that was opened before authentication was enabled may also keep them; see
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

// ownerBySecret returns the tenant of the session or borrowed seat whose secret a request has, or "" if the secret is
// wrong. With onlyExempt, only exempt sessions count. Only the leader decides, because a follower may not know the session
// or the signing key yet.
//
// A batch needs one exempt session, so that a session that has expired does not cost the others their seats. The IDs of
// the other sessions are erased from the request, and the response reports those sessions as unknown.
func (a *Authenticator) ownerBySecret(req any, onlyExempt bool) (tenant string, err error) {
	if !a.Node.Leading() {
		return "", &cluster.NotLeaderError{}
	}
	if r, ok := req.(*pb.ReturnBorrowRequest); ok {
		claims, _ := offline.Read(r.GetToken(), a.BorrowKeys()) // an invalid borrow token has no claims
		return claims.Tenant, nil
	}

	sessions := secretsOf(req)
	admitted := make([]bool, len(sessions))
	a.Node.ReadStale(func(ld *lease.Ledger) {
		for i, s := range sessions {
			valid, exempt := ld.CheckSecret(s.ID, s.Digest)
			if admitted[i] = exempt || valid && !onlyExempt; admitted[i] && tenant == "" {
				tenant = ld.TenantOf(s.ID)
			}
		}
	})
	if batch, ok := req.(*pb.RenewBatchRequest); ok && tenant != "" {
		for i := range sessions {
			if !admitted[i] {
				clear(batch.SessionIds[i*sessionIDBytes:][:sessionIDBytes])
			}
		}
	}
	return tenant, nil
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

// BorrowKeys returns the public keys for borrow tokens from this node's local state.
func (a *Authenticator) BorrowKeys() offline.Keys {
	var keys []lease.BorrowKey
	a.Node.ReadStale(func(ld *lease.Ledger) { keys = ld.BorrowKeys() })
	set := offline.Keys{Keys: []offline.Key{}}
	for _, k := range keys {
		set.Keys = append(set.Keys, offline.NewKey(k.Kid, k.Public))
	}
	return set
}
