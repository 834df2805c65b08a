package model

import (
	"cmp"
	"math/big"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// pool is a set of interchangeable seats.
type pool struct {
	tenant, vendor string
	terms          history.Entitlement // feature, version, TTL, grace period and share rule
	licensed       int                 // total seats of the entitlements that are valid now
	over, early    bool                // some entitlement has expired (over) or not started yet (early)
	retired        bool                // the server has deleted the pool; see retirePools
	occupied       map[int]*seatGroup  // the seats in use, by number
	lastToken      map[int]uint64
	seatGroups     map[string][]*seatGroup // share groups by key
}

// seatGroup is a single lease, or several leases that share the same seats of a pool.
type seatGroup struct {
	pool     *pool
	key      string // share key; empty if the seats are not shared
	occupied []int
	leases   []*lease
}

// sameKind reports whether an entitlement belongs to the pool.
func (p *pool) sameKind(x *history.LicenseFile, e *history.Entitlement) bool {
	t := &p.terms
	return p.tenant == x.Tenant && p.vendor == x.Vendor && t.Feature == e.Feature && t.Version == e.Version &&
		t.LifespanNS == e.LifespanNS && t.GraceNS == e.GraceNS && t.ShareBy == e.ShareBy && t.ShareMax == e.ShareMax && t.ShareTotal == e.ShareTotal
}

// free returns how many seats can still be granted.
func (p *pool) free() int { return max(0, p.licensed-len(p.occupied)) }

// known reports whether any installed license has an entitlement for the pool.
func (p *pool) known() bool { return p.licensed > 0 || p.over || p.early }

// shareKey returns the key of the session's share group, or "" if the session cannot share seats.
func (p *pool) shareKey(s *session) string {
	if p.terms.ShareBy == "" {
		return ""
	}
	var parts []string
	for _, letter := range p.terms.ShareBy {
		x := map[rune]string{'u': history.Person(s.user), 'h': history.Machine(s.host), 'd': s.display, 'v': s.vendorDefined}[letter]
		if x == "" {
			return ""
		}
		parts = append(parts, x)
	}
	return strings.Join(parts, "\x00")
}

// join chooses the existing seats that a new lease will share. Among the seat groups with room for another lease, join
// prefers the group with the most seats. If no group has room, the new lease replaces the lease that is furthest past
// its deadline. If no lease is overdue, join returns no group and reports whether the license's session limit has been
// reached.
func (p *pool) join(key string, now int64) (at *seatGroup, replaces *lease, crowded bool) {
	all := 0
	var silent *lease
	for _, y := range p.seatGroups[key] {
		members := y.members()
		all += len(members)
		if len(members) < p.terms.ShareMax && (at == nil || len(y.occupied) > len(at.occupied) || len(y.occupied) == len(at.occupied) && y.occupied[0] < at.occupied[0]) {
			at = y
		}
		for _, t := range members {
			if t.deadline() <= now && (silent == nil || t.deadline() < silent.deadline() || t.deadline() == silent.deadline() && y.occupied[0] < silent.seatGroup.occupied[0]) {
				silent = t
			}
		}
	}
	bound := p.terms.ShareTotal > 0 && all >= p.terms.ShareTotal
	switch {
	case at != nil && !bound:
		return at, nil, false
	case silent != nil:
		return silent.seatGroup, silent, false
	}
	return nil, nil, bound
}

// members returns the leases in the seat group, except for overdue leases that another lease has replaced.
func (y *seatGroup) members() (list []*lease) {
	for _, t := range y.leases {
		if t.over == 0 {
			list = append(list, t)
		}
	}
	return list
}

// compareVersions compares versions as decimal numbers. The empty version is the lowest.
func compareVersions(a, b string) int {
	if a == "" || b == "" {
		return cmp.Compare(len(a), len(b))
	}
	x, okA := new(big.Rat).SetString(a)
	y, okB := new(big.Rat).SetString(b)
	if !okA || !okB {
		return strings.Compare(a, b)
	}
	return x.Cmp(y)
}

// recount recomputes the size of each pool from the entitlements that are valid on the current date.
func (h *House) recount() {
	for _, p := range h.pools {
		p.licensed, p.over, p.early = 0, false, false
	}
	h.dated = false
	for _, x := range h.licenses {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			p := h.poolOf(x, e)
			p.retired = false
			h.dated = h.dated || e.StartMS != 0 || e.ExpiryMS != 0
			switch {
			case e.ExpiryMS != 0 && e.ExpiryMS <= h.Calendar:
				p.over = true
			case e.StartMS > h.Calendar:
				p.early = true
			default:
				p.licensed += e.Count
			}
		}
	}
}

func (h *House) poolOf(x *history.LicenseFile, e *history.Entitlement) *pool {
	for _, p := range h.pools {
		if p.sameKind(x, e) {
			return p
		}
	}
	p := &pool{tenant: x.Tenant, vendor: x.Vendor, terms: *e,
		occupied: map[int]*seatGroup{}, lastToken: map[int]uint64{}, seatGroups: map[string][]*seatGroup{}}
	h.pools = append(h.pools, p)
	slices.SortStableFunc(h.pools, func(a, b *pool) int {
		return cmp.Or(compareVersions(a.terms.Version, b.terms.Version), cmp.Compare(a.vendor, b.vendor), cmp.Compare(a.terms.Version, b.terms.Version),
			cmp.Compare(a.terms.LifespanNS, b.terms.LifespanNS), cmp.Compare(a.terms.GraceNS, b.terms.GraceNS),
			cmp.Compare(a.terms.ShareBy, b.terms.ShareBy), cmp.Compare(a.terms.ShareMax, b.terms.ShareMax),
			cmp.Compare(a.terms.ShareTotal, b.terms.ShareTotal))
	})
	return p
}

func (h *House) install(c *history.Command) {
	x := c.License
	if x == nil {
		h.mismatch("the log dump does not include the license")
		return
	}
	at := slices.IndexFunc(h.licenses, func(o *history.LicenseFile) bool { return o.Tenant == x.Tenant && o.Vendor == x.Vendor && o.ID == x.ID })
	want := ""
	if at >= 0 && !c.Replace || h.duplicateSerial(x) {
		want = "invalid"
	}
	h.expectReason(c, want)
	if c.Result.Reason != "" {
		return
	}
	if at >= 0 {
		h.licenses = slices.Delete(h.licenses, at, at+1)
		h.tokensRaised = true // deleting a pool may raise the fencing tokens
	}
	h.licenses = append(h.licenses, x)
	h.recount()
	h.retirePools()
}

// retirePools marks the pools that have neither a license nor a lease. The server deletes such pools whenever
// a license is installed or removed. The model keeps the pools, so that it can check that fencing tokens
// still increase if the license is installed again.
func (h *House) retirePools() {
	for _, p := range h.pools {
		p.retired = !p.known() && len(p.occupied) == 0
	}
}

// featureOf names a feature of a tenant.
type featureOf struct{ tenant, feature string }

// fenceFor blocks all checkouts for at least the given minimum time. Each feature also stays blocked until any lease of
// that feature in the given states would have expired (TTL plus grace period). Pools that the server has deleted are
// ignored.
func (h *House) fenceFor(minimum int64, states ...*House) {
	fences := map[featureOf]int64{}
	for _, state := range states {
		minimum = max(minimum, state.closedUntil-state.Now)
		for k, end := range state.fences {
			fences[k] = max(fences[k], h.Now+end-state.Now)
		}
		for _, p := range state.pools {
			if k := (featureOf{p.tenant, p.terms.Feature}); !p.retired {
				fences[k] = max(fences[k], h.Now+p.terms.LifespanNS+p.terms.GraceNS)
			}
		}
	}
	h.closedUntil, h.fences = h.Now+minimum, fences
}

// fencedUntil returns when all of a tenant's checkouts are allowed again after a restore.
func (h *House) fencedUntil(tenant string) int64 {
	end := h.closedUntil
	for k, until := range h.fences {
		if k.tenant == tenant {
			end = max(end, until)
		}
	}
	return end
}

// duplicateSerial reports whether an entitlement of the license has a serial number that is already in use.
func (h *House) duplicateSerial(x *history.LicenseFile) bool {
	seen := map[string]bool{}
	for _, o := range h.licenses {
		if o.Vendor == x.Vendor && (o.Tenant != x.Tenant || o.ID != x.ID) {
			for _, e := range o.Entitlements {
				seen[e.Serial] = true
			}
		}
	}
	for _, e := range x.Entitlements {
		if seen[e.Serial] && e.Serial != "" {
			return true
		}
		seen[e.Serial] = true
	}
	return false
}

func (h *House) remove(c *history.Command) {
	at, found := 0, 0
	for i, o := range h.licenses {
		if o.Tenant == c.Tenant && o.ID == c.LicenseID && (c.LicenseVendor == "" || o.Vendor == c.LicenseVendor) {
			at, found = i, found+1
		}
	}
	want := ""
	if found != 1 {
		want = "invalid"
	}
	if h.expectReason(c, want) {
		h.licenses = slices.Delete(h.licenses, at, at+1)
		h.tokensRaised = true
		h.recount()
		h.retirePools()
	}
}

// fence applies the command that temporarily blocks checkouts after a restore.
func (h *House) fence(c *history.Command) {
	h.expectReason(c, "")
	h.fenceFor(standardLife+standardGrace, h)
	h.minToken = max(h.minToken, h.topToken+restoreTokenGap)
	h.tokensRaised = true
}

// PoolUse is the number of licensed and used seats of one feature and version.
type PoolUse struct{ Licensed, Taken int }

// Pools returns the usage of all pools by tenant, feature and version.
func (h *House) Pools() map[[3]string]PoolUse {
	m := map[[3]string]PoolUse{}
	for _, p := range h.pools {
		if !p.known() && len(p.occupied) == 0 {
			continue
		}
		k := [3]string{p.tenant, p.terms.Feature, p.terms.Version}
		u := m[k]
		m[k] = PoolUse{u.Licensed + p.licensed, u.Taken + len(p.occupied)}
	}
	return m
}
