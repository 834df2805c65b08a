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

// What each tenant has in the ledger. A tenant is a name that requests bring, so anybody
// who may ask at all can invent one: what an invented one may cost is bounded here for all
// of them together.

const (
	// MaxUnleased bounds the sessions of a tenant that never had a seat. They exist so that a
	// repeated request gets the same answer, and a client can open one with every request. They take
	// 16 MB; honest use reaches the limit at 400 refused programs a second for four minutes. All
	// tenants without a licence share one such limit.
	MaxUnleased = 100_000
	// unleasedRetry is when it makes sense to ask again then: the oldest are forgotten one by
	// one, and a request that does get a seat is never stopped.
	unleasedRetry = 5 * time.Second
	// unleasedRev is the revision of a session that never had a lease: there is none that
	// could expire by it, so its heartbeats do not raise it.
	unleasedRev = 1
)

// tenantUse is what is counted for one tenant; it is derived.
type tenantUse struct {
	sessions int // that are live
	unleased int // remembered, live or closed, that never had a lease
	pools    int
}

// TenantStatus is a tenant as it is shown.
type TenantStatus struct {
	Name string
	// Licences installed, and the pools that they bring or that are still in use.
	Licences, Pools int
	// Seats licensed now, in use, kept for somebody and waited for, over all pools. An
	// uncounted pool has no number of seats.
	Seats, InUse, Reserved, Queued int
	Uncounted                      bool
	Leases                         int
	// Sessions that are live; Unleased are those that never had a lease, closed ones too.
	Sessions, Unleased int
	// Policy says whether it has a policy.
	Policy bool
}

// Licensed says whether a tenant has a licence, or seats that are still in use. All others
// are names that somebody has used.
func (b *Book) Licensed(tenant string) bool {
	u := b.tenants[tenant]
	return u != nil && u.pools > 0
}

// LicensedTenants lists the tenants that Licensed is true of, in no order.
func (b *Book) LicensedTenants() (names []string) {
	for name, u := range b.tenants {
		if u.pools > 0 {
			names = append(names, name)
		}
	}
	return names
}

// Unleased is how many sessions are remembered that never had a lease: of all tenants, and
// those of tenants without a licence among them.
func (b *Book) Unleased() (all, unlicensed int) { return b.unleased, b.unlicensed }

// CountsOf returns how many sessions and leases of a tenant ("" = all) are live. It looks at
// the pools, not at the leases.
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

// Tenants lists the tenants that have a licence, seats in use or a policy, and those named
// in also, by name; and what all others have together. It costs as much as a listing of
// the pools.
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

// Strangers sums up the tenants that exist only as a name in requests.
type Strangers struct{ Tenants, Sessions, Unleased int }

// countSession adds to what a tenant has: live sessions, and those that never had a lease.
func (b *Book) countSession(tenant string, live, unleased int) {
	u := b.useOf(tenant)
	u.sessions += live
	u.unleased += unleased
	b.unleased += unleased
	if u.pools == 0 {
		b.unlicensed += unleased
	}
	b.tidyTenant(tenant, u)
}

// countPool adds n to the pools of a tenant. A tenant without any counts as unlicensed.
func (b *Book) countPool(tenant string, n int) {
	u := b.useOf(tenant)
	if u.pools == 0 {
		b.unlicensed -= u.unleased
	}
	if u.pools += n; u.pools == 0 {
		b.unlicensed += u.unleased
	}
	b.tidyTenant(tenant, u)
}

func (b *Book) useOf(tenant string) *tenantUse {
	u := b.tenants[tenant]
	if u == nil {
		u = &tenantUse{}
		b.tenants[strings.Clone(tenant)] = u // the name may be part of a larger string
	}
	return u
}

func (b *Book) tidyTenant(tenant string, u *tenantUse) {
	if *u == (tenantUse{}) {
		delete(b.tenants, tenant)
	}
}

// refuseUnleased refuses to open a session for a request that gets no seat once MaxUnleased is
// reached. The refusal is not remembered, and the request has no effect.
func (b *Book) refuseUnleased(tenant string) *Refusal {
	n, whose := b.unlicensed, "tenants without a licence have"
	if b.Licensed(tenant) {
		n, whose = b.tenants[tenant].unleased, "tenant "+tenant+" has"
	}
	if n < MaxUnleased {
		return nil
	}
	r := refuse(Overloaded, "no seat, and %s %d sessions already that never had one, the most that are remembered; nothing was done, try again later", whose, n)
	r.RetryAfter = unleasedRetry
	return r
}

// checkTenants counts again what is counted for tenants.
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
		return fmt.Errorf("sessions without a lease: %d and %d of unlicensed counted, %d and %d there; %d tenants, %d there",
			b.unleased, b.unlicensed, again.unleased, again.unlicensed, len(b.tenants), len(again.tenants))
	}
	for name, c := range b.catalogs {
		if u := again.tenants[name]; u == nil || u.pools == 0 || u.pools != len(c.pools) {
			return fmt.Errorf("tenant %s: its %d indexed pools do not match the table", name, len(c.pools))
		}
	}
	for name, u := range again.tenants {
		if have := b.tenants[name]; have == nil || *have != *u {
			return fmt.Errorf("tenant %s: %+v counted, %+v there", name, have, *u)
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

// catalog is what is derived from the licenses of one tenant. It lets a license change, a policy change
// or a report visit that tenant alone.
type catalog struct {
	pools      []uint32                // in slot order
	packages   map[string]*Entitlement // the last line of each package
	superseded map[vendorFeature]Calendar
	// nextDate is the next date at which an entitlement starts or ends. 0 means never.
	nextDate Calendar
	// policyGrace is at least the longest grace period that a policy gave to a live lease.
	policyGrace graceBound
}

// graceBound only limits a search, so it may differ between replicas.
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

// licencesOf returns the licenses of a tenant, sorted by id. The caller must not change the slice.
func (t *tables) licencesOf(tenant string) []*Licence {
	from := sort.Search(len(t.licences), func(i int) bool { return t.licences[i].Tenant >= tenant })
	to := sort.Search(len(t.licences), func(i int) bool { return t.licences[i].Tenant > tenant })
	return t.licences[from:to:to]
}

// eachChargeIn visits the charges of a pool in no particular order.
func (b *Book) eachChargeIn(pool uint32, visit func(charge uint32)) {
	for slot := range b.dueLeases.SlotsOf(pool) {
		if charge := b.leases.At(slot).Group; b.members(charge)[0] == slot {
			visit(charge)
		}
	}
}

// eachDrawOf visits the draws of a tenant in no particular order.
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
