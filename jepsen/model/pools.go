package model

import (
	"cmp"
	"math/big"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// pool is a set of chairs that may be used alike.
type pool struct {
	tenant, vendor string
	terms          history.Entitlement // feature, version, profile and share rule
	licensed       int                 // chairs that entitlements valid now add up to
	over, early    bool                // some entitlement has expired, or not begun
	retired        bool                // the server has deleted it; see retirePools
	chairs         map[int]*party      // taken ones
	lastToken      map[int]uint64
	parties        map[string][]*party // share groups by key
}

// party sits on the chairs of one pool together: one ticket, or some of a share key.
type party struct {
	pool    *pool
	key     string // who shares; empty: sits alone
	chairs  []int
	tickets []*ticket
}

// sameKind says whether an entitlement adds to the pool.
func (p *pool) sameKind(x *history.LicenceFile, e *history.Entitlement) bool {
	t := &p.terms
	return p.tenant == x.Tenant && p.vendor == x.Vendor && t.Feature == e.Feature && t.Version == e.Version &&
		t.LifespanNS == e.LifespanNS && t.GraceNS == e.GraceNS && t.ShareBy == e.ShareBy && t.ShareMax == e.ShareMax && t.ShareTotal == e.ShareTotal
}

// free is how many chairs may still be given.
func (p *pool) free() int { return max(0, p.licensed-len(p.chairs)) }

// known says whether an installed licence has the pool at all.
func (p *pool) known() bool { return p.licensed > 0 || p.over || p.early }

// shareKey names the share group of a principal; empty if it cannot share.
func (p *pool) shareKey(s *session) string {
	if p.terms.ShareBy == "" {
		return ""
	}
	var parts []string
	for _, letter := range p.terms.ShareBy {
		x := map[rune]string{'u': s.user, 'h': s.host, 'd': s.display, 'v': s.vendorDefined}[letter]
		if x == "" {
			return ""
		}
		parts = append(parts, x)
	}
	return strings.Join(parts, "\x00")
}

// join finds where somebody with a share key sits down: on the largest chairs with room, else in the place of
// who was not heard for longest, else nowhere yet. crowded: there are as many as the licence allows.
func (p *pool) join(key string, now int64) (at *party, instead *ticket, crowded bool) {
	all := 0
	var silent *ticket
	for _, y := range p.parties[key] {
		sitting := y.sitting()
		all += len(sitting)
		if len(sitting) < p.terms.ShareMax && (at == nil || len(y.chairs) > len(at.chairs) || len(y.chairs) == len(at.chairs) && y.chairs[0] < at.chairs[0]) {
			at = y
		}
		for _, t := range sitting {
			if t.deadline() <= now && (silent == nil || t.deadline() < silent.deadline() || t.deadline() == silent.deadline() && y.chairs[0] < silent.party.chairs[0]) {
				silent = t
			}
		}
	}
	bound := p.terms.ShareTotal > 0 && all >= p.terms.ShareTotal
	switch {
	case at != nil && !bound:
		return at, nil, false
	case silent != nil:
		return silent.party, silent, false
	}
	return nil, nil, bound
}

// sitting are those of a party whose place nobody has taken.
func (y *party) sitting() (list []*ticket) {
	for _, t := range y.tickets {
		if t.over == 0 {
			list = append(list, t)
		}
	}
	return list
}

// compareVersions compares decimals; the empty version is below all.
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

// recount adds the entitlements that are valid at the calendar.
func (h *House) recount() {
	for _, p := range h.pools {
		p.licensed, p.over, p.early = 0, false, false
	}
	h.dated = false
	for _, x := range h.licences {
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

func (h *House) poolOf(x *history.LicenceFile, e *history.Entitlement) *pool {
	for _, p := range h.pools {
		if p.sameKind(x, e) {
			return p
		}
	}
	p := &pool{tenant: x.Tenant, vendor: x.Vendor, terms: *e,
		chairs: map[int]*party{}, lastToken: map[int]uint64{}, parties: map[string][]*party{}}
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
	x := c.Licence
	if x == nil {
		h.wrong("the dump does not show the licence")
		return
	}
	at := slices.IndexFunc(h.licences, func(o *history.LicenceFile) bool { return o.Tenant == x.Tenant && o.Vendor == x.Vendor && o.ID == x.ID })
	want := ""
	if at >= 0 && !c.Replace || h.countedTwice(x) {
		want = "invalid"
	}
	h.agree(c, want)
	if c.Result.Reason != "" {
		return
	}
	if at >= 0 {
		h.licences = slices.Delete(h.licences, at, at+1)
		h.lifted = true // a pool that goes may lift the tokens
	}
	h.licences = append(h.licences, x)
	h.recount()
	h.retirePools()
}

// retirePools marks the pools that have neither a license nor a lease. The server deletes
// them whenever a license is installed or removed. The model keeps them, so that it can
// check that fencing tokens still increase if the license is installed again.
func (h *House) retirePools() {
	for _, p := range h.pools {
		p.retired = !p.known() && len(p.chairs) == 0
	}
}

// featureOf names a feature of a tenant.
type featureOf struct{ tenant, feature string }

// fenceFor refuses all checkouts for a minimum time, and those of each feature for the longest TTL plus
// grace period that it has in one of the states. Retired pools do not count.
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

// fencedUntil is when the last fence of a tenant ends.
func (h *House) fencedUntil(tenant string) int64 {
	end := h.closedUntil
	for k, until := range h.fences {
		if k.tenant == tenant {
			end = max(end, until)
		}
	}
	return end
}

// countedTwice says whether a serial of the licence is counted elsewhere already.
func (h *House) countedTwice(x *history.LicenceFile) bool {
	seen := map[string]bool{}
	for _, o := range h.licences {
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
	for i, o := range h.licences {
		if o.Tenant == c.Tenant && o.ID == c.LicenceID && (c.LicenceVendor == "" || o.Vendor == c.LicenceVendor) {
			at, found = i, found+1
		}
	}
	want := ""
	if found != 1 {
		want = "invalid"
	}
	if h.agree(c, want) {
		h.licences = slices.Delete(h.licences, at, at+1)
		h.lifted = true
		h.recount()
		h.retirePools()
	}
}

// fence is the start of the time after a restore.
func (h *House) fence(c *history.Command) {
	h.agree(c, "")
	h.fenceFor(standardLife+standardGrace, h)
	h.minToken = max(h.minToken, h.topToken+restoreLift)
	h.lifted = true
}

// PoolUse is how full the pools of one feature and version are.
type PoolUse struct{ Licensed, Taken int }

// Pools gives the use of all pools by tenant, feature and version.
func (h *House) Pools() map[[3]string]PoolUse {
	m := map[[3]string]PoolUse{}
	for _, p := range h.pools {
		if !p.known() && len(p.chairs) == 0 {
			continue
		}
		k := [3]string{p.tenant, p.terms.Feature, p.terms.Version}
		u := m[k]
		m[k] = PoolUse{u.Licensed + p.licensed, u.Taken + len(p.chairs)}
	}
	return m
}
