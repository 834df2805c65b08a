package rpc

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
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
	case s.knownTenants.has(tenant):
	default:
		s.metrics.Strangers.Inc()
		return admission.UnknownTenants
	}
	return tenant
}

// knownTenants caches the names of tenants that have a license or seats in use.
type knownTenants struct {
	node  Node
	mu    sync.Mutex // held during a refresh
	found atomic.Pointer[tenantsFound]
}

type tenantsFound struct {
	names map[string]struct{}
	at    time.Time
}

// has reports whether a tenant has a license, seats in use or an access token.
func (k *knownTenants) has(tenant string) bool {
	table, today := k.node.Access()
	for x := range table.OfTenant(tenant) {
		if !x.Expired(today) {
			return true
		}
	}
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
	k.node.ReadStale(func(ld *lease.Ledger) {
		for _, name := range ld.LicensedTenants() {
			names[name] = struct{}{}
		}
	})
	k.found.Store(&tenantsFound{names: names, at: time.Now()})
}
