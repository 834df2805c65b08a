package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"
)

// This file tracks the resources of each tenant. A tenant is just a name in a request, so any client can make
// one up. Tenants without a license therefore share one limit on the memory that they can use.

const (
	// MaxUnleased bounds the sessions of a tenant that have never had a lease. Such sessions exist so that
	// a duplicate of a refused request gets the same response, and a client can open one with every
	// request. At the limit these sessions take 16 MB. In normal use, reaching the limit takes 400 refused
	// clients per second for four minutes. All tenants without a license share one such limit.
	MaxUnleased = 100_000
	// unleasedRetry is how long a client should wait when MaxUnleased is reached. The oldest sessions expire
	// continuously, and the limit never blocks a request that gets a seat.
	unleasedRetry = 5 * time.Second
	// unleasedRev is the revision of a session that has never had a lease. The revision only protects leases
	// from outdated Expire commands, so the heartbeats of such a session do not increase it.
	unleasedRev = 1
)

// tenantUse holds the derived counters of one tenant.
type tenantUse struct {
	sessions int // live sessions
	unleased int // live or closed sessions that never had a lease
	pools    int
}

// TenantStatus describes a tenant in responses and listings.
type TenantStatus struct {
	Name string
	// Licences counts the installed licenses. Pools counts the pools that they provide or that still have seats
	// in use.
	Licences, Pools int
	// Seats, InUse, Reserved and Queued are totals over all pools of the licensed seats, the seats in use, the
	// reserved or booked seats, and the waiting requests. Seats does not include uncounted pools.
	Seats, InUse, Reserved, Queued int
	Uncounted                      bool
	Leases                         int
	// Sessions counts the live sessions. Unleased counts the sessions that never had a lease, including closed
	// ones.
	Sessions, Unleased int
	// Policy is true if the tenant has a policy.
	Policy bool
}

// Licensed reports whether a tenant has a license or still has seats in use. Any other tenant is only a name
// that has appeared in requests.
func (b *Book) Licensed(tenant string) bool {
	u := b.tenants[tenant]
	return u != nil && u.pools > 0
}

// LicensedTenants returns the tenants for which Licensed is true, in no particular order.
func (b *Book) LicensedTenants() (names []string) {
	for name, u := range b.tenants {
		if u.pools > 0 {
			names = append(names, name)
		}
	}
	return names
}

// Unleased returns the number of stored sessions that never had a lease, and how many of those belong to
// tenants without a license.
func (b *Book) Unleased() (all, unlicensed int) { return b.unleased, b.unlicensed }

// CountsOf returns the numbers of live sessions and leases of a tenant. An empty tenant means all tenants. Its
// cost depends on the number of pools, not on the number of leases.
func (b *Book) CountsOf(tenant string) (sessions, leases int) {
	if tenant == "" {
		return b.Counts()
	}
	if u := b.tenants[tenant]; u != nil {
		sessions = u.sessions
	}
	for _, i := range b.poolsOf(tenant) {
		p := b.pools.At(i)
		leases += int(p.Grants - p.Releases)
	}
	return sessions, leases
}

// Tenants returns the tenants that have a license, seats in use or a policy, sorted by name. The also
// argument names further tenants to include. The result unlicensed holds the totals of all other
// tenants. The call costs about as much as listing the pools.
func (b *Book) Tenants(also []string) (list []TenantStatus, unlicensed Strangers) {
	by := map[string]*TenantStatus{}
	of := func(name string) *TenantStatus {
		if by[name] == nil {
			by[name] = &TenantStatus{Name: name}
		}
		return by[name]
	}
	for _, name := range also {
		of(name)
	}
	for _, x := range b.licences {
		of(x.Tenant).Licences++
	}
	for _, p := range b.policies {
		of(p.Tenant).Policy = true
	}
	b.pools.All(func(i uint32, p *PoolRecord) bool {
		if p.Feature == "" {
			return true
		}
		t := of(p.Tenant)
		t.Pools++
		if b.uncounted(p) {
			t.Uncounted = true
		} else {
			t.Seats = min(t.Seats+b.state[i].total, MaxSeats)
		}
		t.Leases += int(p.Grants - p.Releases)
		t.InUse, t.Reserved, t.Queued = t.InUse+int(p.Charged), t.Reserved+b.keptByReservations(i)+b.booked(i), t.Queued+b.waiting(i)
		return true
	})
	for name, u := range b.tenants {
		t := by[name]
		if t == nil {
			unlicensed.Tenants++
			unlicensed.Sessions += u.sessions
			unlicensed.Unleased += u.unleased
			continue
		}
		t.Sessions, t.Unleased = u.sessions, u.unleased
	}
	for _, t := range by {
		list = append(list, *t)
	}
	slices.SortFunc(list, func(x, y TenantStatus) int { return cmp.Compare(x.Name, y.Name) })
	return list, unlicensed
}

// Strangers holds the totals of unknown tenants, which exist only as names in requests.
type Strangers struct{ Tenants, Sessions, Unleased int }

// countSession adjusts a tenant's counts of live sessions and of sessions that never had a lease.
func (b *Book) countSession(tenant string, live, unleased int) {
	u := b.useOf(tenant)
	u.sessions += live
	u.unleased += unleased
	b.unleased += unleased
	if u.pools == 0 {
		b.unlicensed += unleased
	}
	b.dropTenantIfUnused(tenant, u)
}

// countPool adds n to a tenant's count of pools. A tenant without pools counts as unlicensed.
func (b *Book) countPool(tenant string, n int) {
	u := b.useOf(tenant)
	if u.pools == 0 {
		b.unlicensed -= u.unleased
	}
	if u.pools += n; u.pools == 0 {
		b.unlicensed += u.unleased
	}
	b.dropTenantIfUnused(tenant, u)
}

func (b *Book) useOf(tenant string) *tenantUse {
	u := b.tenants[tenant]
	if u == nil {
		u = &tenantUse{}
		b.tenants[strings.Clone(tenant)] = u // do not keep a larger string alive
	}
	return u
}

func (b *Book) dropTenantIfUnused(tenant string, u *tenantUse) {
	if *u == (tenantUse{}) {
		delete(b.tenants, tenant)
	}
}

// refuseUnleased returns a refusal if MaxUnleased has been reached. The ledger calls it before opening
// a session for a request that got no seat. The refusal is not stored, so the request has no effect.
func (b *Book) refuseUnleased(tenant string) *Refusal {
	n, whose := b.unlicensed, "tenants without a license have"
	if b.Licensed(tenant) {
		n, whose = b.tenants[tenant].unleased, "tenant "+tenant+" has"
	}
	if n < MaxUnleased {
		return nil
	}
	r := refuse(Overloaded, "no seat was granted, and %s reached the limit of %d sessions that never got a seat; try again later", whose, n)
	r.RetryAfter = unleasedRetry
	return r
}

// checkTenants verifies the counters of each tenant by recounting them.
func (b *Book) checkTenants() error {
	again := Book{tenants: map[string]*tenantUse{}}
	b.pools.All(func(_ uint32, p *PoolRecord) bool {
		if p.Feature != "" {
			again.countPool(p.Tenant, 1)
		}
		return true
	})
	b.eachSession(func(i uint32, s *sessionRow) bool {
		again.countSession(b.owner(i).tenant(), s.liveCount(), s.unleasedCount())
		return true
	})
	if b.unleased != again.unleased || b.unlicensed != again.unlicensed || len(b.tenants) != len(again.tenants) {
		return fmt.Errorf("the tenant counters are wrong (sessions without a lease: %d and %d unlicensed, expected %d and %d; tenants: %d, expected %d)",
			b.unleased, b.unlicensed, again.unleased, again.unlicensed, len(b.tenants), len(again.tenants))
	}
	for name, c := range b.catalogs {
		if u := again.tenants[name]; u == nil || u.pools == 0 || u.pools != len(c.pools) {
			return fmt.Errorf("tenant %s: its %d indexed pools do not match the table", name, len(c.pools))
		}
	}
	for name, u := range again.tenants {
		if have := b.tenants[name]; have == nil || *have != *u {
			return fmt.Errorf("tenant %s: the counters are %+v, expected %+v", name, have, *u)
		}
	}
	return nil
}

func (r *sessionRow) liveCount() int {
	if r.closed() {
		return 0
	}
	return 1
}

func (r *sessionRow) unleasedCount() int {
	if r.Rev == unleasedRev {
		return 1
	}
	return 0
}

// slotsByTenant is a set of table slots for each tenant.
type slotsByTenant map[string]map[uint32]bool

func (s slotsByTenant) add(tenant string, slot uint32) {
	if s[tenant] == nil {
		s[tenant] = map[uint32]bool{}
	}
	s[tenant][slot] = true
}

func (s slotsByTenant) remove(tenant string, slot uint32) {
	if delete(s[tenant], slot); len(s[tenant]) == 0 {
		delete(s, tenant)
	}
}

// catalog holds the data that is derived from the licenses of one tenant. It lets license changes, policy
// changes and reports visit only that tenant.
type catalog struct {
	pools      []uint32                // in slot order
	packages   map[string]*Entitlement // the last line of each package
	superseded map[vendorFeature]Calendar
	// nextDate is the next date at which an entitlement starts or ends. 0 means never.
	nextDate Calendar
	// policyGrace is an upper bound on the grace period that a policy has given to any live lease.
	policyGrace graceBound
}

// graceBound is a duration that only narrows a search and never affects a result, so it may differ between
// replicas.
type graceBound time.Duration

// poolsOf returns the pools of a tenant in slot order. The caller must not change the slice.
func (b *Book) poolsOf(tenant string) []uint32 {
	if c := b.catalogs[tenant]; c != nil {
		return c.pools
	}
	return nil
}

// tenantsMatching returns the tenant itself or, for "", the sorted names of all tenants that have pools.
func (b *Book) tenantsMatching(tenant string) []string {
	if tenant != "" {
		return []string{tenant}
	}
	return slices.Sorted(maps.Keys(b.catalogs))
}

// licencesOf returns the licenses of a tenant, sorted by ID. The caller must not change the slice.
func (t *tables) licencesOf(tenant string) []*Licence {
	from := sort.Search(len(t.licences), func(i int) bool { return t.licences[i].Tenant >= tenant })
	to := sort.Search(len(t.licences), func(i int) bool { return t.licences[i].Tenant > tenant })
	return t.licences[from:to:to]
}

// eachChargeIn visits the groups of seats in use in a pool, in no particular
// order.
func (b *Book) eachChargeIn(pool uint32, visit func(charge uint32)) {
	for slot := range b.dueLeases.SlotsOf(pool) {
		if charge := b.leases.At(slot).Group; b.members(charge)[0] == slot {
			visit(charge)
		}
	}
}

// eachDrawOf visits a tenant's payments of license tokens and suite seats, in
// no particular order.
func (b *Book) eachDrawOf(tenant string, visit func(draw uint32)) {
	for _, pool := range b.poolsOf(tenant) {
		if b.pools.At(pool).Draw.Of == "" {
			continue
		}
		b.eachChargeIn(pool, func(charge uint32) {
			if draw := b.drawOf[charge]; draw != 0 && b.draws.At(draw).Charges[0] == charge {
				visit(draw)
			}
		})
	}
}

// TenantNames returns the sorted names of the tenants that have a license, seats in use or a policy.
func (b *Book) TenantNames() []string {
	names := slices.Collect(maps.Keys(b.catalogs))
	for _, p := range b.policies {
		names = append(names, p.Tenant)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
