package lease

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// PoolStatus describes a pool in responses and listings.
type PoolStatus struct {
	Tenant, Vendor, Feature, Version string
	Total, InUse, Reserved, Queued   int
	// Booked is the part of Reserved that is booked for jobs and not checked out.
	Booked int
	// Free is how many of the licensed seats any user could check out now. Free excludes seats that are in use,
	// reserved, booked or held for waiting requests. If a seat costs license tokens or suite seats, Free is also
	// limited by how many of those are available.
	Free int
	// Provenances says who signed the pool's licenses, and whether they are bound. Callers must not change it.
	Provenances []Provenance
	// Expiring counts the pool's leases that are in their grace period.
	Expiring int
	// OverdraftAllowed is how many seats beyond Total the policy allows.
	OverdraftAllowed int
	// ReservedFor lists the reservations that are holding free seats.
	ReservedFor []Reservation
	// Expiry is the latest expiry date among the pool's valid license lines, or 0 if a valid line never expires. If no
	// line is valid, Expiry is the date when the last line expired.
	Expiry Date
	// Zone is the UTC offset in which to display Expiry; see Entitlement.Zone.
	Zone int
	Terms
	Share ShareRule
	// Uncounted is true if the feature has unlimited seats, and so does any feature that pays for it. Total is
	// then only the ledger's technical limit.
	Uncounted bool
	// OverUse is how many seats are in use beyond Total plus the allowed overdraft. The leases on these extra seats
	// stay valid until they are released.
	OverUse int
	// HeldBack is how many seats this pool withholds because other pools of the feature have too many seats in use.
	// Seats are withheld after a license is replaced while its seats are in use.
	HeldBack int
	// Drawn is how many of the pool's seats are being spent on other features, as license tokens or suite seats.
	Drawn int
	// InGrace is how many seats come from licenses that have expired but are still in their grace days. GraceEnd is
	// when the first of these licenses stops working.
	InGrace  int
	GraceEnd Date
	// LicensedOverdraft is how many extra seats the license permits beyond Total. A policy cannot allow more.
	LicensedOverdraft int
	// Packages lists the packages that provide seats to the pool.
	Packages []string
	// Ends lists the next dates when seats expire unless the license is renewed, earliest first. A past date is listed
	// if the seats are still in their grace days, or if this version has no other licensed seats.
	Ends []End
	// External is nil unless the seats belong to a third-party license server. Reserved then includes the seats that the
	// mirror keeps free, and Queued includes that server's own queue.
	External *ExternalStatus
}

// Filter selects the leases in a listing. An empty field matches every lease.
type Filter struct {
	Tenant, Feature, User, Host string
	State                       State
	Session                     SessionID
	ID                          ID
	Handle                      Handle
	Search                      string // see matchesSearch
	Vendor                      string
	// IncludeDrawn makes Feature also match the leases that its license tokens or suite seats pay for.
	IncludeDrawn bool
}

// PreviewItem is the predicted result for one item of a checkout.
type PreviewItem struct {
	Item    Item
	Refusal *Refusal // nil if the item would be granted
	Free    int      // the seats available to the request in all matching pools
	// Position is the position that the request would get in the wait queue, or 0 if it would not wait there.
	Position int
}

// Pools returns the pools of a tenant, sorted by tenant, feature and version. An empty tenant means all
// tenants.
func (ld *Ledger) Pools(tenant string) []PoolStatus {
	var out []PoolStatus
	tenants, n := ld.tenantsMatching(tenant), 0
	for _, name := range tenants {
		n += len(ld.poolsOf(name))
	}
	out = slices.Grow(out, n)
	for _, name := range tenants {
		drawn := map[poolSlot]int{}
		ld.eachDrawOf(name, func(draw drawSlot) {
			d := ld.draws.At(draw)
			drawn[d.Pool] += len(d.Seats)
		})
		for _, i := range ld.listedPools(name) {
			p, st := ld.pools.At(i), &ld.poolIndex.states[i]
			out = append(out, PoolStatus{
				Terms: p.Terms, Share: p.Share, Uncounted: ld.uncounted(p), OverUse: ld.overUse(i), HeldBack: st.heldBack, Drawn: drawn[i],
				InGrace: st.inGrace, GraceEnd: st.graceEnd, LicensedOverdraft: st.overdraft, Packages: st.packages, Ends: st.ends, Provenances: st.provenances,
				Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Feature, Version: p.Version,
				Total: st.total, Free: ld.freeForAnybody(i), InUse: int(p.Charged), Reserved: ld.keptByReservations(i) + ld.booking.booked(i), Booked: ld.booking.booked(i), Queued: ld.queue.waiting(i),
				ReservedFor: append(ld.reserved(i), ld.reservedExternally(i)...), OverdraftAllowed: ld.overdraft(i), Expiring: ld.expiringIn(i), Expiry: st.expiry, Zone: st.zone,
			})
			if x := ld.showExternal(i); x != nil {
				out[len(out)-1].External = x
				out[len(out)-1].Queued += len(x.Queue)
			}
		}
	}
	if len(out) == 0 {
		return nil
	}
	return out
}

func (ld *Ledger) listedPools(tenant string) []poolSlot {
	list := slices.DeleteFunc(slices.Clone(ld.poolsOf(tenant)), ld.obsolete)
	slices.SortFunc(list, func(i, j poolSlot) int {
		x, y := ld.pools.At(i), ld.pools.At(j)
		if x.Feature != y.Feature {
			return strings.Compare(x.Feature, y.Feature)
		}
		return cmp.Or(CompareVersions(x.Version, y.Version), cmp.Compare(x.Vendor, y.Vendor), cmp.Compare(x.Source.Server, y.Source.Server), cmp.Compare(i, j))
	})
	return list
}

// slotsOfPools returns the row numbers of a tenant's pools in ascending order. An empty tenant means all tenants.
func (ld *Ledger) slotsOfPools(tenant string) (slots []poolSlot) {
	for _, name := range ld.tenantsMatching(tenant) {
		slots = append(slots, ld.poolsOf(name)...)
	}
	slices.Sort(slots)
	return slots
}

// obsolete reports whether a pool has no license line left and no seat that is in use or booked.
func (ld *Ledger) obsolete(i poolSlot) bool {
	return !ld.poolIndex.licensed(i) && ld.pools.At(i).Charged == 0 && ld.booking.booked(i) == 0
}

// expiringIn counts the leases of a pool that are in their grace period. The expiry index lets it skip most of the
// other leases.
func (ld *Ledger) expiringIn(pool poolSlot) (n int) {
	p := ld.pools.At(pool)
	if p.Charged == 0 {
		return 0
	}
	ld.leaseIndex.byDeadline().WalkPool(pool, ld.Now().Add(max(p.Profile.Grace, time.Duration(ld.poolIndex.catalogs[p.Tenant].policyGrace))), func(slot leaseSlot) bool {
		if ld.stateOf(slot) == Expiring {
			n++
		}
		return true
	})
	return n
}

// Leases returns one page of the live leases that match the filter, in table order. The page has at most limit leases,
// and a limit below 1 counts as 1. Pass 0 as the cursor for the first page. The second result is the cursor for the
// following page, or 0 after the last page.
func (ld *Ledger) Leases(f Filter, cursor uint64, limit int) (leases []Lease, next uint64) {
	limit = max(limit, 1)
	add := func(slot leaseSlot) bool {
		if slot <= leaseSlot(min(cursor, maxSlot)) || !ld.matches(slot, f) {
			return true
		}
		if len(leases) == limit {
			next = uint64(leases[limit-1].ID & maxSlot)
			return false
		}
		leases = append(leases, ld.showLease(slot))
		return true
	}
	switch {
	case f.ID != 0:
		if slot := ld.findLease(f.ID); slot != 0 {
			add(slot)
		}
	case f.Handle != 0:
		if slot := ld.leaseByHandle(f.Handle); slot != 0 {
			add(slot)
		}
	case !f.Session.IsZero():
		var slots []leaseSlot
		if s := ld.findSession(f.Session); s != 0 {
			ld.eachLeaseOf(ld.sessions.At(s), func(slot leaseSlot, _ *leaseRow) { slots = append(slots, slot) })
		}
		slices.Sort(slots)
		for _, slot := range slots {
			if !add(slot) {
				break
			}
		}
	default:
		ld.leases.From(leaseSlot(min(cursor, maxSlot)), func(i leaseSlot, l *leaseRow) bool { return l.free() || add(i) })
	}
	return leases, next
}

// Together returns a live lease and all leases that share its seats. The seats become free when the last of
// these leases ends.
func (ld *Ledger) Together(id ID) (leases []Lease) {
	if slot := ld.findLease(id); slot != 0 {
		for _, m := range ld.members(ld.leases.At(slot).Charge) {
			leases = append(leases, ld.showLease(m))
		}
	}
	return leases
}

func (ld *Ledger) matches(slot leaseSlot, f Filter) bool {
	l := ld.leases.At(slot)
	s := ld.sessions.At(l.Session)
	p := ld.pools.At(ld.charges.At(l.Charge).Pool)
	return (f.Tenant == "" || f.Tenant == p.Tenant) && (f.Vendor == "" || f.Vendor == p.Vendor) &&
		(f.Feature == "" || f.Feature == p.Feature || f.IncludeDrawn && f.Feature == p.Draw.Of) &&
		(f.User == "" || f.User == ld.principalOf(l.Session).User) && (f.Host == "" || f.Host == ld.principalOf(l.Session).Host) &&
		(f.State == 0 || f.State == ld.stateOf(slot)) && (f.Session.IsZero() || f.Session == s.ID) &&
		(f.ID == 0 || f.ID == l.id(slot)) && (f.Handle == 0 || f.Handle == ld.handleOf(slot)) && (f.Search == "" || ld.matchesSearch(slot, f.Search))
}

// Verify returns the live lease with the given reference, provided that the fencing token matches and
// the grace period is not over.
func (ld *Ledger) Verify(r Ref) (Lease, bool) {
	slot := ld.findLease(r.ID)
	if slot == 0 || ld.leases.At(slot).Token != r.Token || ld.leaseDue(slot) <= ld.Now() || !ld.stillHeld(slot) {
		return Lease{}, false
	}
	return ld.showLease(slot), true
}

// Preview predicts the result of a checkout without changing anything. The second result reports whether all items
// would be granted together. Expired leases count as in use until they are reclaimed.
func (ld *Ledger) Preview(c Checkout) (items []PreviewItem, ok bool) {
	if c.Session.ID.IsZero() {
		c.Session.ID = SessionID{1} // a placeholder for the session that the checkout would open
	}
	if r := normalize(&c); r != nil {
		return []PreviewItem{{Refusal: r}}, false
	}
	c.InstanceID = cmp.Or(c.InstanceID, c.Principal.Project) // a mirror of an earlier release previews without its instance ID
	slot := ld.findSession(c.Session.ID)
	if slot != 0 && (ld.sessions.At(slot).closed() || ld.owner(slot).tenant() != c.Tenant) {
		slot = 0
	}
	req := ld.newRequest(&c, slot)
	ok = true
	for _, it := range c.Items {
		p := ld.planItem(&req, it, nil)
		x := PreviewItem{Item: it, Refusal: p.refusal}
		if pools, refusal := ld.fittingPools(c.Tenant, it); refusal == nil {
			for _, i := range pools {
				x.Free += ld.available(i, &req)
				if p.refusal != nil && queueHelps(p.refusal) {
					_, entries := ld.claimsAhead(i, &req)
					x.Position = max(x.Position, entries+1)
				}
			}
		}
		ok = ok && p.refusal == nil
		items = append(items, x)
	}
	if plans, refusal := ld.planCheckout(&req, nil); refusal != nil {
		ok = false
		refuseTogether(items, plans, refusal)
	}
	return items, ok
}

// refuseTogether updates a preview whose items cannot all be granted together. The refusal is recorded on the item
// that failed, or on all items if the whole request was refused.
func refuseTogether(items []PreviewItem, plans []plan, refusal *Refusal) {
	if n := len(plans); n > 0 && plans[n-1].refusal == refusal {
		items[n-1].Refusal = refusal
		return
	}
	for i := range items {
		items[i].Refusal = refusal
	}
}

// Licenses returns the installed licenses of a tenant, sorted by tenant and ID. An empty tenant means all
// tenants.
func (ld *Ledger) Licenses(tenant string) []License {
	var out []License
	list := ld.licenses
	if tenant != "" {
		list = ld.licensesOf(tenant)
	}
	for _, x := range list {
		out = append(out, *x)
	}
	return out
}

// matchesSearch reports whether text equals the handle of a lease, or occurs in its user, host, display,
// instance ID or feature. The search is case-insensitive.
func (ld *Ledger) matchesSearch(slot leaseSlot, text string) bool {
	l := ld.leases.At(slot)
	if strconv.FormatUint(uint64(ld.handleOf(slot)), 10) == text {
		return true
	}
	who := ld.principalOf(l.Session)
	for _, field := range [...]string{who.User, who.Host, who.Display, ld.owner(l.Session).instance(), ld.pools.At(ld.charges.At(l.Charge).Pool).Feature} {
		if containsFold(field, text) {
			return true
		}
	}
	return false
}

// containsFold is a case-insensitive strings.Contains that does not allocate. It does not fold letters whose
// upper and lower case have different lengths in UTF-8.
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
