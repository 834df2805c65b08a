package rpc

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (

	// knownFor is how long the node caches the fact that a tenant exists. The cache must expire because the tenant's
	// license may be removed.
	knownFor = 5 * time.Second
	// A request with an unknown tenant name refreshes the tenant cache, but at most once per refreshEvery. The interval
	// is short, so that a newly licensed tenant is recognized quickly. Even a flood of unknown names causes at most
	// five refreshes per second.
	refreshEvery = 200 * time.Millisecond
)

// bucketFor returns the tenant name that admission control uses for a call. A tenant gets separate concurrency limits
// if it has a license, seats in use or an access token. All other tenants share one limit, so that a client cannot gain
// capacity by inventing tenant names. The shared limit does not apply to callers with a role other than client, because
// they need to install the first license of a new tenant.
func (s *Server) bucketFor(tenant string, who auth.Caller) string {
	switch {
	case who.Token != nil && (who.Token.Tenant == tenant || who.Token.Role != access.Client):
	case tenant == lease.DefaultTenant: // used by every request that names no tenant
	case s.known.has(tenant):
	default:
		s.metrics.Strangers.Inc()
		return admission.UnknownTenants
	}
	return tenant
}

// knownTenants caches the names of tenants that have a license, seats in use or an access token.
type knownTenants struct {
	node  Node
	mu    sync.Mutex // held during a refresh
	found atomic.Pointer[tenantsFound]
}

type tenantsFound struct {
	names map[string]struct{}
	at    time.Time
}

func (k *knownTenants) has(tenant string) bool {
	known, fresh := k.found.Load().has(tenant)
	if fresh {
		return known
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if known, fresh = k.found.Load().has(tenant); !fresh {
		k.refresh()
		known, _ = k.found.Load().has(tenant)
	}
	return known
}

func (f *tenantsFound) has(tenant string) (known, fresh bool) {
	if f == nil {
		return false, false
	}
	_, known = f.names[tenant]
	limit := refreshEvery
	if known {
		limit = knownFor
	}
	return known, time.Since(f.at) < limit
}

// refresh reloads the cache from this node's local state. A lagging follower briefly treats new tenants as unknown.
func (k *knownTenants) refresh() {
	names := make(map[string]struct{})
	k.node.ReadStale(func(b *lease.Ledger) {
		for _, name := range b.LicensedTenants() {
			names[name] = struct{}{}
		}
	})
	for name := range tokensByTenant(k.node.Access()) {
		names[name] = struct{}{}
	}
	k.found.Store(&tenantsFound{names: names, at: time.Now()})
}

// tokensByTenant counts the unexpired access tokens that are scoped to each tenant.
func tokensByTenant(table *access.Table, today lease.Date) map[string]int {
	n := map[string]int{}
	for _, x := range table.List() {
		if x.Tenant != "" && !x.Expired(today) {
			n[x.Tenant]++
		}
	}
	return n
}

// tenantsService implements the Tenants service.
type tenantsService struct {
	pb.UnimplementedTenantsServer
	s *Server
}

func (h *tenantsService) TenantList(ctx context.Context, r *pb.TenantListRequest) (*pb.TenantListResponse, error) {
	if err := decode.CheckNames("tenant", r.GetTenant(), "after", r.GetAfter()); err != nil {
		return nil, err
	}
	tokens := tokensByTenant(h.s.cfg.Node.Access())
	var also []string
	if r.GetTenant() != "" {
		also = append(also, r.GetTenant())
	}
	for name := range tokens {
		also = append(also, name)
	}
	var list []lease.TenantStatus
	var others lease.UnknownTenants
	st, err := h.s.cfg.Node.Read(ctx, func(b *lease.Ledger) { list, others = b.Tenants(also) })
	if err != nil {
		return nil, err
	}
	answer := &pb.TenantListResponse{RaftIndex: st.AppliedIndex, Limits: h.s.admission.LimitsOf(r.GetTenant())}
	limit := decode.MaxPage
	if n := int(r.GetLimit()); n > 0 {
		limit = min(n, decode.MaxPage)
	}
	for i := range list {
		t := &list[i]
		if r.GetTenant() != "" && t.Name != r.GetTenant() || t.Name <= r.GetAfter() {
			continue
		}
		if len(answer.Tenants) == limit {
			answer.Next = answer.Tenants[limit-1].Name
			break
		}
		answer.Tenants = append(answer.Tenants, tenantPB(t, tokens[t.Name], h.s.admission.Traffic(t.Name)))
	}
	if r.GetTenant() == "" {
		answer.Strangers = &pb.StrangersUse{Tenants: uint32(others.Tenants), Sessions: uint32(others.Sessions),
			SessionsUnleased: uint32(others.Unleased), Traffic: h.s.admission.Traffic(admission.UnknownTenants)}
	}
	return answer, nil
}

func tenantPB(t *lease.TenantStatus, tokens int, traffic *pb.TenantTraffic) *pb.TenantUse {
	return &pb.TenantUse{
		Name: t.Name, Known: t.Pools > 0 || tokens > 0 || t.Name == lease.DefaultTenant,
		Licenses: uint32(t.Licences), Pools: uint32(t.Pools), Uncounted: t.Uncounted,
		Seats: uint32(t.Seats), InUse: uint32(t.InUse), Reserved: uint32(t.Reserved), Queued: uint32(t.Queued),
		Leases: uint32(t.Leases), Sessions: uint32(t.Sessions), SessionsUnleased: uint32(t.Unleased),
		Tokens: uint32(tokens), Policy: t.Policy, Traffic: traffic,
	}
}
