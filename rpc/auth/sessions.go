package auth

import (
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// CheckSessions refuses a request if the caller is scoped to one tenant and the request acts on another tenant's
// session. A leaked session secret is therefore useless to other tenants.
func (a *Authenticator) CheckSessions(who Caller, req any) error {
	if who.Tenant() == "" {
		return nil
	}
	ids := sessionsOf(req)
	if len(ids) == 0 {
		return nil
	}
	var foreign bool
	a.Node.ReadStale(func(ld *lease.Ledger) {
		foreign = slices.ContainsFunc(ids, func(id lease.SessionID) bool {
			tenant := ld.TenantOf(id)
			return tenant != "" && tenant != who.Tenant()
		})
	})
	if foreign {
		return who.NotOwn("session")
	}
	return nil
}

// NotOwn returns the refusal for an object that belongs to another tenant. The message does not name the other tenant.
func (c Caller) NotOwn(what string) error {
	return apierror.Forbidden(fmt.Sprintf("%s are scoped to tenant %.80q, but this %s belongs to another tenant", c.credentials("tenant"), c.Tenant(), what))
}

// sessionRequest is a request that acts on one session.
type sessionRequest interface {
	GetSessionId() string
	GetSessionSecret() string
}

// sessionsOf returns the sessions that a request acts on. Malformed session IDs are skipped here, because the request's
// handler refuses them.
func sessionsOf(req any) (ids []lease.SessionID) {
	switch r := req.(type) {
	case *pb.RenewBatchRequest:
		for rest := r.GetSessionIds(); len(rest) >= len(lease.SessionID{}); rest = rest[len(lease.SessionID{}):] {
			ids = append(ids, lease.SessionID(rest))
		}
	case sessionRequest:
		if id, err := lease.ParseSessionID(r.GetSessionId()); err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}
