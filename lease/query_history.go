package lease

import (
	"cmp"
	"maps"
	"slices"
)

// This file provides the facts that the usage history records. None of them affects who gets a seat.

// usageEvent returns an Ended event for a lease. The draw argument is the slot of the lease's payment, or 0. The method
// needs no index, so it also works on a frozen view.
func (ld *Ledger) usageEvent(slot leaseSlot, draw drawSlot) Event {
	e := ld.leaseEvent(Ended, slot)
	e.Shareable = ld.charges.At(chargeSlot(e.Charge)).Shared
	if draw != 0 {
		payer := ld.pools.At(ld.draws.At(draw).Pool)
		e.Payment = Payment{Feature: payer.Feature, Version: payer.Version, Count: int32(ld.costOf(slot))}
		if e.Shareable || payer.Suite {
			e.Payment.Draw = uint32(draw)
		}
	}
	return e
}

// licenseID returns the ID of the license that provides the pool's seats, or "" if it has been removed.
func (x *poolIndex) licenseID(pool poolSlot) string {
	st := &x.states[pool]
	if st.origin == nil {
		return st.license
	}
	return cmp.Or(st.origin.Licence, st.license)
}

// lackingPayment returns what an item costs, if license tokens or suite seats limit it: either too few of them are free,
// or the feature has no limit of its own.
func (ld *Ledger) lackingPayment(tenant string, it Item) Payment {
	vendor := ld.deniedVendor(tenant, it)
	for _, i := range ld.poolIndex.ofFeature(featureKey{tenant, it.Feature}) {
		p := ld.pools.At(i)
		if p.Draw.Of == "" || ld.applies(denialsNameCoveringVendor) && p.Vendor != vendor {
			continue
		}
		cost := min(p.Draw.cost(it.Count), MaxSeats)
		enough := func(payer poolSlot) bool { return ld.freeSeats(payer) >= cost }
		if p.Uncounted || !slices.ContainsFunc(ld.poolIndex.ofFeature(featureKey{tenant, p.Draw.Of}), enough) {
			return Payment{Feature: p.Draw.Of, Version: p.Draw.Version, Count: int32(cost)}
		}
		break
	}
	return Payment{}
}

// LiveLeases yields an Ended event for each live lease, as if the lease ended now. The events have no release reason,
// license or overdraft. Each event is valid only until yield returns.
func (f *View) LiveLeases(yield func(*Event) bool) {
	ld, drawOf := f.withoutIndexes(), map[chargeSlot]drawSlot{}
	ld.eachDraw(func(slot drawSlot, d *drawRow) bool {
		for _, charge := range d.Charges {
			drawOf[charge] = slot
		}
		return true
	})
	licensed := map[featureKey]ExternalSource{}
	for _, p := range f.t.eachExternalPool {
		if p.Licensed {
			licensed[p.feature()] = cmp.Or(licensed[p.feature()], p.source())
		}
	}
	var e Event
	ld.eachLease(func(slot leaseSlot, l *leaseRow) bool {
		e = ld.usageEvent(slot, drawOf[l.Charge])
		if p := ld.pools.At(ld.poolAt(slot)); len(licensed) > 0 && p.canMirror() {
			e.External = licensed[p.feature()]
		}
		return yield(&e)
	})
}

// Unlimited is the number of seats in the Capacity of an uncounted feature.
const Unlimited = -1

// Capacity is the number of licensed seats of one version of a feature.
type Capacity struct {
	Tenant, Vendor, Feature, Version string
	Seats                            int
	// Expiry is when the first of the seats expire, or when the last ones expired. It is 0 if no seat expires.
	Expiry Date
	// PaidBy is the feature whose license tokens or suite seats pay for all of the seats, if any.
	PaidBy string
	// Mirrored is true if some of the seats belong to a third-party license server. Stale is true while the report about
	// those seats is out of date, so that their use is unknown.
	Mirrored, Stale bool
	// ExpiryUnknown is true if Expiry is 0 only because a report does not say when some of the seats expire.
	ExpiryUnknown bool
}

// AddSeats adds two numbers of seats, either of which may be Unlimited.
func AddSeats(a, b int) int {
	if a == Unlimited || b == Unlimited {
		return Unlimited
	}
	return a + b
}

// Compare orders capacities by tenant, feature, vendor and version.
func (c Capacity) Compare(o Capacity) int {
	return cmp.Or(cmp.Compare(c.Tenant, o.Tenant), cmp.Compare(c.Feature, o.Feature), cmp.Compare(c.Vendor, o.Vendor),
		CompareVersions(c.Version, o.Version), cmp.Compare(c.Version, o.Version))
}

// Capacities returns the capacity of each feature version that a tenant has a license line for, sorted. Pools that
// differ only in their terms are added up. An empty tenant means all tenants.
func (ld *Ledger) Capacities(tenant string) []Capacity {
	var list []Capacity
	for _, i := range ld.slotsOfPools(tenant) {
		p, st := ld.pools.At(i), &ld.poolIndex.states[i]
		if !st.licensed() {
			continue
		}
		c := Capacity{Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Feature, Version: p.Version, Seats: st.total, Expiry: st.expiry, PaidBy: p.Draw.Of}
		if st.valid && ld.uncounted(p) {
			c.Seats = Unlimited
		}
		for _, line := range st.lines {
			c.Expiry = earlierDate(c.Expiry, line.Expiry)
		}
		if g := st.mirrored; g != nil {
			c.Mirrored, c.Stale = true, ld.staleRecord(g) != nil
		}
		if x := ld.externalPoolOf(i); x != nil {
			if c.ExpiryUnknown = len(x.Ends) == 0; !c.ExpiryUnknown {
				c.Expiry = x.Ends[0].At
			}
		}
		list = append(list, c)
	}
	slices.SortStableFunc(list, Capacity.Compare)
	merged := list[:0]
	for _, c := range list {
		if n := len(merged); n > 0 && merged[n-1].Compare(c) == 0 {
			merged[n-1].Add(c)
		} else {
			merged = append(merged, c)
		}
	}
	return merged
}

// Add includes the seats of another pool. A pool without valid seats matters only if no pool has any.
func (c *Capacity) Add(o Capacity) {
	switch {
	case c.Seats == 0 && (o.Seats != 0 || o.Expiry > c.Expiry):
		*c = o
	case o.Seats != 0:
		c.Seats, c.Expiry = AddSeats(c.Seats, o.Seats), earlierDate(c.Expiry, o.Expiry)
		c.Mirrored, c.Stale, c.ExpiryUnknown = c.Mirrored || o.Mirrored, c.Stale || o.Stale, c.Expiry == 0 && (c.ExpiryUnknown || o.ExpiryUnknown)
		if c.PaidBy != o.PaidBy {
			c.PaidBy = ""
		}
	}
}

func (ld *Ledger) noteRecounted(tenant string) {
	if ld.recounted == nil {
		ld.recounted = map[string]bool{}
	}
	ld.recounted[tenant] = true
}

// PolledPool is a pool that a mirror polls on a third-party license server.
type PolledPool struct {
	ExternalSource
	Tenant, Vendor, Feature string
	// Stale is true while the report about the pool is out of date.
	Stale bool
}

// PolledPools returns the polled pools of a tenant. An empty tenant means all tenants.
func (ld *Ledger) PolledPools(tenant string) (list []PolledPool) {
	for _, m := range ld.mirrors {
		if tenant != "" && tenant != m.Tenant {
			continue
		}
		for _, slot := range ld.external.pools[m.key()] {
			p := ld.externalPoolAt(slot)
			list = append(list, PolledPool{p.source(), p.Tenant, p.Vendor, p.Feature, ld.stale(p)})
		}
	}
	return list
}

// TakeRecounted returns the tenants whose capacities may have changed since the last call, sorted.
func (ld *Ledger) TakeRecounted() []string {
	if len(ld.recounted) == 0 {
		return nil
	}
	tenants := slices.Sorted(maps.Keys(ld.recounted))
	ld.recounted = nil
	return tenants
}

// Policies is an immutable set of the policies of all tenants.
type Policies struct{ list []*Policy }

// AllPolicies returns the current policies in constant time.
func (ld *Ledger) AllPolicies() Policies { return Policies{ld.policies} }

// AllPolicies returns the policies of the frozen view.
func (f *View) AllPolicies() Policies { return Policies{f.t.policies} }

// Of returns a tenant's policy, or nil if it has none. The caller must not modify the policy.
func (p Policies) Of(tenant string) *Policy {
	if i, found := slices.BinarySearchFunc(p.list, tenant, func(x *Policy, t string) int { return cmp.Compare(x.Tenant, t) }); found {
		return p.list[i]
	}
	return nil
}

// Regroups reports whether a client can have other groups, or another spelling of its name, than under the earlier
// policies. It takes constant time if no policy was applied in between.
func (p Policies) Regroups(earlier Policies) bool {
	if len(p.list) == len(earlier.list) && (len(p.list) == 0 || &p.list[0] == &earlier.list[0]) {
		return false
	}
	differs := func(x *Policy) bool { return !sameGroups(p.Of(x.Tenant), earlier.Of(x.Tenant)) }
	return slices.ContainsFunc(p.list, differs) || slices.ContainsFunc(earlier.list, differs)
}

func sameGroups(a, b *Policy) bool {
	if a == b {
		return true
	}
	a, b = cmp.Or(a, &Policy{}), cmp.Or(b, &Policy{})
	return a.FoldCase == b.FoldCase && slices.Equal(a.FoldCaseOf, b.FoldCaseOf) && slices.EqualFunc(a.Groups, b.Groups, func(x, y PolicyGroup) bool {
		return x.Name == y.Name && x.Vendor == y.Vendor && x.Hosts == y.Hosts && slices.Equal(x.Members, y.Members)
	})
}

// Grouping finds the groups of a client according to one policy. It is safe for concurrent use.
type Grouping struct {
	policy *Policy
	match  *matcher
	number []uint16 // the subject number of each group
}

// NewGrouping compiles the groups of a policy. The policy may be nil.
func NewGrouping(p *Policy) *Grouping {
	p = cmp.Or(p, &Policy{})
	g := &Grouping{policy: p, match: newMatcher(p)}
	for _, x := range p.Groups {
		kind := SubjectGroup
		if x.Hosts {
			kind = SubjectHostGroup
		}
		g.number = append(g.number, g.match.number[p.keyOf(Subject{kind, x.Name}, x.Vendor)])
	}
	return g
}

// Of returns the user groups and the host groups of a client, in the order in which the policy defines them.
func (g *Grouping) Of(who Principal) (groups, hostGroups []string) {
	if len(g.number) == 0 {
		return nil, nil
	}
	is := g.match.of(who)
	for i, n := range g.number {
		x, list := &g.policy.Groups[i], &groups
		if x.Hosts {
			list = &hostGroups
		}
		if is.has(n) && !slices.Contains(*list, x.Name) {
			*list = append(*list, x.Name)
		}
	}
	return groups, hostGroups
}

// IgnoresCase reports whether the policy ignores the case of names for the features of a vendor.
func (g *Grouping) IgnoresCase(vendor string) bool { return g.policy.foldsFor(vendor) }
