package lease

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// PoolStatus is one pool as it is shown.
type PoolStatus struct {
	Tenant, Vendor, Feature, Version string
	Total, InUse, Reserved, Queued   int
	// Free is how many seats of Total anybody could have now: not in use, kept for somebody or claimed
	// in the queue, and no more than free tokens or seats of a suite pay for.
	Free int
	// Expiring counts leases of the pool past their deadline.
	Expiring int
	// OverdraftAllowed is how many seats above Total the policy lets be used.
	OverdraftAllowed int
	// ReservedFor says for whom the reserved seats are kept.
	ReservedFor []Reservation
	// Expiry is when the last valid entitlement ends, or if none is valid, ended; 0 means
	// never.
	Expiry Calendar
	// Zone is that of the licence whose end Expiry is, as Entitlement.Zone.
	Zone int
	Terms
	Share ShareRule
	// Uncounted: the feature has no number of seats, nor has what pays for it. Total is then
	// only how many the ledger could number.
	Uncounted bool
	// OverUse is how many seats are in use beyond Total and what a policy allows above it:
	// they stay until they are returned.
	OverUse int
	// HeldBack is how many seats of Total cannot be had, because as many are in use beyond
	// what other pools of the feature have: seats of an earlier version or file.
	HeldBack int
	// Drawn is how many of InUse pay for other features, as tokens or as seats of a suite.
	Drawn int
	// InGrace is how many of Total are past their last day; the first end at GraceEnd.
	InGrace  int
	GraceEnd Calendar
	// LicensedOverdraft is how many seats above Total a policy may allow, by the licence.
	LicensedOverdraft int
	// Packages are those that bring seats of the pool.
	Packages []string
	// Ends are the next dates at which seats end that are not renewed, the soonest first. One in the
	// past is of seats in grace, or of the last that served this version.
	Ends []End
}

// Filter narrows a listing; empty fields match everything.
type Filter struct {
	Tenant, Feature, User, Host string
	State                       State
	Session                     SessionID
	ID                          ID
	Handle                      Handle
	Search                      string // see matchesSearch
}

// PreviewItem is what one item of a checkout would come to.
type PreviewItem struct {
	Item    Item
	Refusal *Refusal // nil: it would be granted
	Free    int      // seats free in the pools it could use
	// Position is where it would stand in the queue if it waited; 0: no wait would help.
	Position int
}

// Pools lists the pools of a tenant ("" = all), by tenant, feature, version.
func (b *Book) Pools(tenant string) []PoolStatus {
	var out []PoolStatus
	tenants, n := b.tenantsMatching(tenant), 0
	for _, name := range tenants {
		n += len(b.poolsOf(name))
	}
	out = slices.Grow(out, n)
	for _, name := range tenants {
		drawn := map[uint32]int{}
		b.eachDrawOf(name, func(draw uint32) {
			d := b.draws.At(draw)
			drawn[d.Pool] += len(d.Seats)
		})
		for _, i := range b.listedPools(name) {
			p, st := b.pools.At(i), &b.state[i]
			out = append(out, PoolStatus{
				Terms: p.Terms, Share: p.Share, Uncounted: b.uncounted(p), OverUse: b.overUse(i), HeldBack: st.heldBack, Drawn: drawn[i],
				InGrace: st.inGrace, GraceEnd: st.graceEnd, LicensedOverdraft: st.overdraft, Packages: st.packages, Ends: st.ends,
				Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Feature, Version: p.Version,
				Total: st.total, Free: b.freeForAnybody(i), InUse: int(p.Charged), Reserved: b.keptByReservations(i) + b.booked(i), Queued: b.waiting(i),
				ReservedFor: b.reserved(i), OverdraftAllowed: b.overdraft(i), Expiring: b.expiringIn(i), Expiry: st.expiry, Zone: st.zone,
			})
		}
	}
	if len(out) == 0 {
		return nil
	}
	return out
}

// listedPools returns the pools of a tenant that a listing shows, in its order.
func (b *Book) listedPools(tenant string) []uint32 {
	list := slices.DeleteFunc(slices.Clone(b.poolsOf(tenant)), b.obsolete)
	slices.SortFunc(list, func(i, j uint32) int {
		x, y := b.pools.At(i), b.pools.At(j)
		if x.Feature != y.Feature {
			return strings.Compare(x.Feature, y.Feature)
		}
		return cmp.Or(CompareVersions(x.Version, y.Version), cmp.Compare(x.Vendor, y.Vendor), cmp.Compare(i, j))
	})
	return list
}

// slotsOfPools returns the pools of a tenant ("" = all) in slot order.
func (b *Book) slotsOfPools(tenant string) (slots []uint32) {
	for _, name := range b.tenantsMatching(tenant) {
		slots = append(slots, b.poolsOf(name)...)
	}
	slices.Sort(slots)
	return slots
}

// obsolete reports whether a pool has no licence line left and no seat that is charged or booked.
func (b *Book) obsolete(i uint32) bool {
	return !b.state[i].licensed() && b.pools.At(i).Charged == 0 && b.booking.kept[i] == 0
}

// expiringIn counts the leases of a pool that are past their deadline. It visits only those that the due
// index cannot rule out.
func (b *Book) expiringIn(pool uint32) (n int) {
	p := b.pools.At(pool)
	if p.Charged == 0 {
		return 0
	}
	b.dueLeases.WalkPool(pool, b.Now().Add(max(p.Profile.Grace, time.Duration(b.catalogs[p.Tenant].policyGrace))), func(slot uint32) bool {
		if b.stateOf(slot) == Expiring {
			n++
		}
		return true
	})
	return n
}

// Leases lists live leases that match f in slot order, starting after the slot named by
// cursor (0 = from the start), at most limit (at least 1); next is 0 at the end.
func (b *Book) Leases(f Filter, cursor uint64, limit int) (leases []Lease, next uint64) {
	limit = max(limit, 1)
	add := func(slot uint32) bool {
		if slot <= uint32(min(cursor, maxSlot)) || !b.matches(slot, f) {
			return true
		}
		if len(leases) == limit {
			next = uint64(leases[limit-1].ID & maxSlot)
			return false
		}
		leases = append(leases, b.showLease(slot))
		return true
	}
	switch {
	case f.ID != 0:
		if slot := b.findLease(f.ID); slot != 0 {
			add(slot)
		}
	case f.Handle != 0:
		if slot := b.leaseNamed(f.Handle); slot != 0 {
			add(slot)
		}
	case !f.Session.IsZero():
		var slots []uint32
		if s := b.findSession(f.Session); s != 0 {
			b.eachLeaseOf(b.sessions.At(s), func(slot uint32, _ *leaseRow) { slots = append(slots, slot) })
		}
		slices.Sort(slots)
		for _, slot := range slots {
			if !add(slot) {
				break
			}
		}
	default:
		b.leases.From(uint32(min(cursor, maxSlot)), func(i uint32, l *leaseRow) bool { return l.free() || add(i) })
	}
	return leases, next
}

// Together lists a live lease and all that are charged with it: its seats are free when the last of
// them has ended.
func (b *Book) Together(id ID) (leases []Lease) {
	if slot := b.findLease(id); slot != 0 {
		for _, m := range b.members(b.leases.At(slot).Group) {
			leases = append(leases, b.showLease(m))
		}
	}
	return leases
}

func (b *Book) matches(slot uint32, f Filter) bool {
	l := b.leases.At(slot)
	s := b.sessions.At(l.Session)
	p := b.pools.At(b.groups.At(l.Group).Pool)
	return (f.Tenant == "" || f.Tenant == p.Tenant) && (f.Feature == "" || f.Feature == p.Feature) &&
		(f.User == "" || f.User == b.principalOf(l.Session).User) && (f.Host == "" || f.Host == b.principalOf(l.Session).Host) &&
		(f.State == 0 || f.State == b.stateOf(slot)) && (f.Session.IsZero() || f.Session == s.ID) &&
		(f.ID == 0 || f.ID == l.id(slot)) && (f.Handle == 0 || f.Handle == b.handleOf(slot)) && (f.Search == "" || b.matchesSearch(slot, f.Search))
}

// Verify returns the live lease that r names, if its token is current and it is not past
// deadline and grace.
func (b *Book) Verify(r Ref) (Lease, bool) {
	slot := b.findLease(r.ID)
	if slot == 0 || b.leases.At(slot).Token != r.Token || b.leaseDue(slot) <= b.Now() || !b.stillHeld(slot) {
		return Lease{}, false
	}
	return b.showLease(slot), true
}

// Preview says what the checkout would get, changing nothing. ok says whether all items
// together would be granted. Seats that are due but not reclaimed yet count as taken.
func (b *Book) Preview(c Checkout) (items []PreviewItem, ok bool) {
	if c.Session.ID.IsZero() {
		c.Session.ID = SessionID{1} // nobody's: a checkout without a session opens one
	}
	if r := normalize(&c); r != nil {
		return []PreviewItem{{Refusal: r}}, false
	}
	slot := b.findSession(c.Session.ID)
	if slot != 0 && (b.sessions.At(slot).closed() || b.owner(slot).tenant() != c.Tenant) {
		slot = 0
	}
	req := b.newRequest(&c, slot)
	ok = true
	for _, it := range c.Items {
		p := b.planItem(&req, it, nil)
		x := PreviewItem{Item: it, Refusal: p.refusal}
		if pools, refusal := b.fittingPools(c.Tenant, it); refusal == nil {
			for _, i := range pools {
				x.Free += b.available(i, &req)
				if p.refusal != nil && queueHelps(p.refusal) {
					_, places := b.claimsAhead(i, &req)
					x.Position = max(x.Position, places+1)
				}
			}
		}
		ok = ok && p.refusal == nil
		items = append(items, x)
	}
	if plans, refusal := b.planCheckout(&req, nil); refusal != nil {
		ok = false
		refuseTogether(items, plans, refusal)
	}
	return items, ok
}

// refuseTogether records a refusal that no item alone gives: on the item that met it, or
// on all if it is meant for the whole request.
func refuseTogether(items []PreviewItem, plans []plan, refusal *Refusal) {
	if n := len(plans); n > 0 && plans[n-1].refusal == refusal {
		items[n-1].Refusal = refusal
		return
	}
	for i := range items {
		items[i].Refusal = refusal
	}
}

// Licences lists the installed licences of a tenant ("" = all), by tenant and id.
func (b *Book) Licences(tenant string) []Licence {
	var out []Licence
	list := b.licences
	if tenant != "" {
		list = b.licencesOf(tenant)
	}
	for _, x := range list {
		out = append(out, *x)
	}
	return out
}

// matchesSearch reports whether text is the handle of a lease or, in any case of letters, part of
// its holder or feature.
func (b *Book) matchesSearch(slot uint32, text string) bool {
	l := b.leases.At(slot)
	if strconv.FormatUint(uint64(b.handleOf(slot)), 10) == text {
		return true
	}
	who := b.principalOf(l.Session)
	for _, field := range [...]string{who.User, who.Host, who.Display, b.owner(l.Session).instance(), b.pools.At(b.groups.At(l.Group).Pool).Feature} {
		if containsFold(field, text) {
			return true
		}
	}
	return false
}

// containsFold is strings.Contains without regard to case. It allocates nothing; letters
// whose two cases differ in length are told apart.
func containsFold(s, part string) bool {
	for i := 0; len(s)-i >= len(part); {
		if strings.EqualFold(s[i:i+len(part)], part) {
			return true
		}
		_, size := utf8.DecodeRuneInString(s[i:])
		i += size
	}
	return part == ""
}
