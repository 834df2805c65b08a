package lease

import (
	"cmp"
	"slices"
)

// Unlimited is the number of seats in the Capacity of an uncounted feature.
const Unlimited = -1

// Capacity is the number of licensed seats of one version and edition of a feature on one server.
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
	Variant       string
	// Source is the third-party license server that the seats belong to, if any.
	Source ExternalSource
}

// Compare orders capacities by tenant, feature, vendor, server, version and edition.
func (c Capacity) Compare(o Capacity) int {
	return cmp.Or(cmp.Compare(c.Tenant, o.Tenant), cmp.Compare(c.Feature, o.Feature), cmp.Compare(c.Vendor, o.Vendor),
		cmp.Compare(c.Source.Server, o.Source.Server), cmp.Compare(c.Source.Mirror, o.Source.Mirror),
		CompareVersions(c.Version, o.Version), cmp.Compare(c.Version, o.Version), cmp.Compare(c.Variant, o.Variant))
}

// Add includes the seats of another pool. A pool without valid seats matters only if no pool has any.
func (c *Capacity) Add(o Capacity) {
	switch {
	case c.Seats == 0 && (o.Seats != 0 || o.Expiry > c.Expiry):
		*c = o
	case o.Seats != 0:
		c.Seats = AddSeats(c.Seats, o.Seats)
		c.Expiry = earlierDate(c.Expiry, o.Expiry)
		c.Mirrored = c.Mirrored || o.Mirrored
		c.Stale = c.Stale || o.Stale
		c.ExpiryUnknown = c.Expiry == 0 && (c.ExpiryUnknown || o.ExpiryUnknown)
		if c.PaidBy != o.PaidBy {
			c.PaidBy = ""
		}
	}
}

// AddSeats adds two numbers of seats, either of which may be Unlimited.
func AddSeats(a, b int) int {
	if a == Unlimited || b == Unlimited {
		return Unlimited
	}
	return a + b
}

// Capacities returns the capacity of each pool that a tenant has a license line for, sorted. Pools that differ only in
// terms other than the edition are added up. An empty tenant means all tenants.
func (ld *Ledger) Capacities(tenant string) []Capacity {
	var list []Capacity
	for _, i := range ld.slotsOfPools(tenant) {
		p := ld.pools.At(i)
		st := &ld.poolIndex.states[i]
		if !st.licensed() {
			continue
		}
		c := Capacity{
			Tenant:  p.Tenant,
			Vendor:  p.Vendor,
			Feature: p.Feature,
			Version: p.Version,
			Seats:   st.total,
			Expiry:  st.expiry,
			PaidBy:  p.Draw.Of,
			Variant: p.Variant,
			Source:  ld.sourceOf(i),
		}
		if st.valid && ld.uncounted(p) {
			c.Seats = Unlimited
		}
		for _, line := range st.lines {
			c.Expiry = earlierDate(c.Expiry, line.Expiry)
		}
		if g := st.mirrored; g != nil {
			c.Mirrored = true
			c.Stale = ld.staleRecord(g) != nil
		}
		if x := ld.externalPoolOf(i); x != nil {
			c.ExpiryUnknown = len(x.Ends) == 0
			if !c.ExpiryUnknown {
				c.Expiry = x.Ends[0].At
			}
		}
		list = append(list, c)
	}
	return mergeCapacities(list)
}

// mergeCapacities sorts a list, and adds up the entries of the same pool.
func mergeCapacities(list []Capacity) []Capacity {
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

// PackageCapacity is the number of licensed seats of a package that is not a suite.
type PackageCapacity struct {
	Capacity
	// Components has the seats that the package adds to each pool, sorted.
	Components []Capacity
}

// PackageCapacities returns the packages that currently provide seats to a tenant, sorted. An empty tenant means all tenants.
func (ld *Ledger) PackageCapacities(tenant string) []PackageCapacity {
	var packages []Capacity
	components := map[Capacity][]Capacity{}
	name := func(c Capacity) Capacity {
		return Capacity{Tenant: c.Tenant, Vendor: c.Vendor, Feature: c.Feature, Version: c.Version, Variant: c.Variant}
	}
	seen := map[*Entitlement]bool{}
	for _, i := range ld.slotsOfPools(tenant) {
		p := ld.pools.At(i)
		for _, line := range ld.poolIndex.states[i].lines {
			if len(line.Package.Components) == 0 || line.Package.Suite || seen[line] {
				continue
			}
			seen[line] = true
			pkg := line.capacity(p.Tenant, p.Vendor)
			packages = append(packages, pkg)
			for _, c := range line.Package.Components {
				part := line.part(c)
				components[name(pkg)] = append(components[name(pkg)], part.capacity(p.Tenant, p.Vendor))
			}
		}
	}
	var list []PackageCapacity
	for _, pkg := range mergeCapacities(packages) {
		list = append(list, PackageCapacity{pkg, mergeCapacities(components[name(pkg)])})
	}
	return list
}

func (e *Entitlement) capacity(tenant, vendor string) Capacity {
	c := Capacity{Tenant: tenant, Vendor: vendor, Feature: e.Feature, Version: e.Version, Variant: e.Variant, Seats: e.Count, Expiry: e.Expiry}
	if e.Uncounted {
		c.Seats = Unlimited
	}
	return c
}
