package lease

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// This file tracks the resources of each tenant. A tenant is just a name in a request, so any client can make one up.
// To prevent memory exhaustion, all tenants without a license share a single limit on their sessions.

// DefaultTenant is used when a request specifies no tenant.
const DefaultTenant = "default"

const (
	// MaxUnleased limits how many sessions a tenant can have that never got a lease. The ledger keeps a refused
	// client's session so that a duplicate request gets the same response. Without a limit, a client could add a
	// session with every request.
	//
	// At the limit, these sessions take 16 MB. In normal use, 400 clients per second would have to be refused for four
	// minutes to reach the limit. All tenants without a license count toward a single shared limit.
	MaxUnleased = 100_000
	// unleasedRetry is how long a client should wait when MaxUnleased is reached. A short wait is enough, because old
	// sessions expire continuously. The limit never blocks a request that gets a seat.
	unleasedRetry = 5 * time.Second
	// unleasedRev is the value of the heartbeat counter (Rev) in a session that has never had a lease. The counter
	// exists to stop an outdated Expire command from ending a renewed lease. A session that has never had a lease has
	// nothing to protect, so its counter can stay constant.
	unleasedRev = 1
)

// tenantUse counts the sessions and pools of one tenant.
type tenantUse struct {
	sessions int // live sessions
	unleased int // live or closed sessions that never had a lease
	pools    int
}

// tenantIndex counts the sessions and pools of all tenants.
type tenantIndex struct {
	use map[string]*tenantUse
	// unleased counts the sessions that never had a lease, and unlicensed counts those of tenants without a license.
	unleased, unlicensed int
}

func newTenantIndex() tenantIndex { return tenantIndex{use: map[string]*tenantUse{}} }

// TenantStatus describes a tenant in responses and listings.
type TenantStatus struct {
	Name string
	// Licenses counts the installed licenses. Pools counts the pools that are licensed or still have seats in use.
	Licenses, Pools int
	// The next four fields are totals over all of the tenant's pools. Seats counts the licensed seats, except in pools
	// with unlimited seats. InUse counts the seats in use, Reserved counts the reserved or booked seats, and Queued
	// counts the waiting requests.
	Seats, InUse, Reserved, Queued int
	Uncounted                      bool
	Leases                         int
	// Sessions counts the live sessions. Unleased counts the sessions that never had a lease, including closed
	// ones.
	Sessions, Unleased int
	// Policy is true if the tenant has a policy.
	Policy bool
}

// Licensed reports whether a tenant has a license or still has seats in use. A tenant with neither is only a name that
// has appeared in requests.
func (ld *Ledger) Licensed(tenant string) bool {
	u := ld.tenants.use[tenant]
	return u != nil && u.pools > 0
}

// LicensedTenants returns the tenants that have a license or still have seats in use, in no particular order.
func (ld *Ledger) LicensedTenants() (names []string) {
	for name, u := range ld.tenants.use {
		if u.pools > 0 {
			names = append(names, name)
		}
	}
	return names
}

// Unleased returns the number of stored sessions that never had a lease, and how many of those belong to
// tenants without a license.
func (ld *Ledger) Unleased() (all, unlicensed int) { return ld.tenants.unleased, ld.tenants.unlicensed }

// CountsOf returns how many live sessions and leases a tenant has. An empty tenant means all tenants. The running time
// depends on the number of pools, not on the number of leases.
func (ld *Ledger) CountsOf(tenant string) (sessions, leases int) {
	if tenant == "" {
		return ld.Counts()
	}
	if u := ld.tenants.use[tenant]; u != nil {
		sessions = u.sessions
	}
	for _, i := range ld.poolsOf(tenant) {
		p := ld.pools.At(i)
		leases += int(p.Grants - p.Releases)
	}
	return sessions, leases
}

// LeasesOfVendor returns the number of a vendor's current leases in a tenant. An empty tenant means all tenants.
func (ld *Ledger) LeasesOfVendor(tenant, vendor string) (leases int) {
	for _, i := range ld.slotsOfPools(tenant) {
		if p := ld.pools.At(i); p.Vendor == vendor {
			leases += int(p.Grants - p.Releases)
		}
	}
	return leases
}

// TenantStatus returns the status of a tenant. The call costs about as much as listing the tenant's pools.
func (ld *Ledger) TenantStatus(name string) TenantStatus {
	t := TenantStatus{Name: name, Licenses: len(ld.licensesOf(name))}
	t.Policy = ld.policyOf(name) != nil
	if u := ld.tenants.use[name]; u != nil {
		t.Sessions = u.sessions
		t.Unleased = u.unleased
	}
	for _, i := range ld.poolsOf(name) {
		p := ld.pools.At(i)
		t.Pools++
		if ld.uncounted(p) {
			t.Uncounted = true
		} else {
			t.Seats = min(t.Seats+ld.poolIndex.total(i), MaxSeats)
		}
		t.Leases += int(p.Grants - p.Releases)
		t.InUse += int(p.Charged)
		t.Reserved += ld.keptByReservations(i) + ld.booking.booked(i)
		t.Queued += ld.waiting(i)
	}
	return t
}

// UnknownTenants returns the totals of the tenants that have sessions, but no license, seats in use or policy. It
// leaves out the tenants that the caller knows for another reason.
func (ld *Ledger) UnknownTenants(known func(name string) bool) (total UnknownTenants) {
	for name, u := range ld.tenants.use {
		if u.pools > 0 || known(name) {
			continue
		}
		if p := ld.policyOf(name); p == nil || p.empty() {
			total.Tenants++
			total.Sessions += u.sessions
			total.Unleased += u.unleased
		}
	}
	return total
}

// UnknownTenants holds the totals of unknown tenants, which exist only as names in requests.
type UnknownTenants struct{ Tenants, Sessions, Unleased int }

// countSession adjusts a tenant's counts of live sessions and of sessions that never had a lease.
func (x *tenantIndex) countSession(tenant string, live, unleased int) {
	u := x.useOf(tenant)
	u.sessions += live
	u.unleased += unleased
	x.unleased += unleased
	if u.pools == 0 {
		x.unlicensed += unleased
	}
	x.dropTenantIfUnused(tenant, u)
}

// countPool adds n to a tenant's count of pools. A tenant without pools counts as unlicensed.
func (x *tenantIndex) countPool(tenant string, n int) {
	u := x.useOf(tenant)
	if u.pools == 0 {
		x.unlicensed -= u.unleased
	}
	u.pools += n
	if u.pools == 0 {
		x.unlicensed += u.unleased
	}
	x.dropTenantIfUnused(tenant, u)
}

func (x *tenantIndex) useOf(tenant string) *tenantUse {
	u := x.use[tenant]
	if u == nil {
		u = &tenantUse{}
		x.use[strings.Clone(tenant)] = u // do not keep a larger string alive
	}
	return u
}

func (x *tenantIndex) dropTenantIfUnused(tenant string, u *tenantUse) {
	if *u == (tenantUse{}) {
		delete(x.use, tenant)
	}
}

// refuseUnleased returns a refusal if a tenant has too many sessions that never got a lease (MaxUnleased). The ledger
// calls it before opening a session for a request that got no seat. The refusal is not stored, so the request has no
// effect.
func (ld *Ledger) refuseUnleased(tenant string) *Refusal {
	n := ld.tenants.unlicensed
	whose := "tenants without a license have"
	if ld.Licensed(tenant) {
		n = ld.tenants.use[tenant].unleased
		whose = "tenant " + tenant + " has"
	}
	if n < MaxUnleased {
		return nil
	}
	r := refuse(Overloaded, "no seat was granted, and %s reached the limit of %d sessions that never got a seat; try again later", whose, n)
	r.RetryAfter = unleasedRetry
	return r
}

// checkTenants verifies the counters of each tenant by recounting them.
func (ld *Ledger) checkTenants() error {
	have := &ld.tenants
	want := newTenantIndex()
	for _, p := range ld.eachPool {
		want.countPool(p.Tenant, 1)
	}
	for i, s := range ld.eachSession {
		want.countSession(ld.owner(i).tenant(), s.liveCount(), s.unleasedCount())
	}
	if have.unleased != want.unleased || have.unlicensed != want.unlicensed || len(have.use) != len(want.use) {
		return fmt.Errorf("the tenant counters are wrong (sessions without a lease: %d and %d unlicensed, expected %d and %d; tenants: %d, expected %d)",
			have.unleased, have.unlicensed, want.unleased, want.unlicensed, len(have.use), len(want.use))
	}
	for _, name := range ld.tenantsMatching("") {
		indexed := len(ld.poolsOf(name))
		if u := want.use[name]; u == nil || u.pools == 0 || u.pools != indexed {
			return fmt.Errorf("tenant %s: the number of pools in the index (%d) does not match the pool table", name, indexed)
		}
	}
	if ld.poolIndex.frozen.Len() != len(ld.slotsOfPools("")) {
		return fmt.Errorf("views would list %d pools, expected %d", ld.poolIndex.frozen.Len(), len(ld.slotsOfPools("")))
	}
	for name, u := range want.use {
		if listed := ld.poolIndex.frozen.Of(name); !slices.Equal(listed, ld.poolsOf(name)) {
			return fmt.Errorf("tenant %s: views would list the pools %v, expected %v", name, listed, ld.poolsOf(name))
		}
		if counted := have.use[name]; counted == nil || *counted != *u {
			return fmt.Errorf("tenant %s: the counters are %+v, expected %+v", name, counted, *u)
		}
	}
	return nil
}

// slotsByTenant holds a set of slots for each tenant.
type slotsByTenant[S table.Slot] map[string]map[S]bool

func (s slotsByTenant[S]) add(tenant string, slot S) {
	if s[tenant] == nil {
		s[tenant] = map[S]bool{}
	}
	s[tenant][slot] = true
}

func (s slotsByTenant[S]) remove(tenant string, slot S) {
	delete(s[tenant], slot)
	if len(s[tenant]) == 0 {
		delete(s, tenant)
	}
}

// TenantNames returns the sorted names of the tenants that have a license, seats in use or a policy that is not empty.
func (ld *Ledger) TenantNames() []string {
	names := ld.tenantsMatching("")
	for p := range ld.policies.All {
		if !p.empty() {
			names = append(names, p.Tenant)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
