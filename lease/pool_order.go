package lease

import (
	"cmp"
	"slices"
	"strings"
)

// This file decides in which order requests and reservations take the pools of a feature.

// preference holds what decides the order of a vendor's pools. Lower values come first. Each request sorts its pools, so the
// criteria are packed into two words, with the most important one in the highest bits.
type preference struct {
	major, minor uint64
	pool         poolSlot
}

// rankBits is enough for the number of pools, entries and licenses of a tenant.
const rankBits = 20

func comparePreferences(x, y preference) int {
	if x.major != y.major {
		return cmp.Compare(x.major, y.major)
	}
	return cmp.Compare(x.minor, y.minor)
}

// preferPools sorts each vendor's pools by what a seat costs. The pools must be in the order of PoolKey.compare.
//
// The vendors keep their positions, because a released program works only if its own vendor's pool comes first.
func (ld *Ledger) preferPools(pools []poolSlot, a Accept) {
	if len(pools) < 2 {
		return
	}
	if !ld.applies(poolsAreOrderedByCost) {
		ld.preferPoolsV6(pools, a)
		return
	}
	sorted := make([]preference, len(pools))
	vendor := ld.pools.At(pools[0]).Vendor
	oneVendor := true
	ld.eachVersion(pools, func(from, to int) {
		for at := from; at < to; at++ {
			sorted[at] = ld.preferenceOf(pools[at], a, from, at)
			oneVendor = oneVendor && ld.pools.At(pools[at]).Vendor == vendor
		}
	})
	slices.SortFunc(sorted, comparePreferences)
	if oneVendor {
		for at, x := range sorted {
			pools[at] = x.pool
		}
		return
	}
	byVendor := map[string][]poolSlot{}
	for _, x := range sorted {
		vendor := ld.pools.At(x.pool).Vendor
		byVendor[vendor] = append(byVendor[vendor], x.pool)
	}
	for at, pool := range pools {
		vendor := ld.pools.At(pool).Vendor
		pools[at] = byVendor[vendor][0]
		byVendor[vendor] = byVendor[vendor][1:]
	}
}

// preferenceOf ranks a pool. The last two arguments are the positions of its version and of the pool itself in a sorted list.
func (ld *Ledger) preferenceOf(pool poolSlot, a Accept, version, position int) preference {
	p := ld.pools.At(pool)
	paid := p.Draw.Of != ""
	listed := ld.poolIndex.listing(pool)
	major := oneIf(!ld.isBound(pool))       // a customer who has paid must not get a seat of a leftover trial
	major = major<<1 | oneIf(!p.NamedUsers) // only its named user can use such a seat
	major = major<<1 | oneIf(paid)
	major = major<<2 | ld.rulesOf(pool).openness()
	major = major<<rankBits | uint64(version)
	major <<= 39
	if a.Keys != "" { // the program takes the seats that the fewest other programs can use
		major |= uint64(ld.signatures(pool))<<32 | uint64(^uint32(p.Partition))
	}
	minor := oneIf(paid || !p.Uncounted)
	minor = minor<<rankBits | uint64(listed.entry)
	minor = minor<<rankBits | uint64(listed.license)
	minor = minor<<rankBits | uint64(position)
	return preference{major, minor, pool}
}

func oneIf(condition bool) uint64 {
	if condition {
		return 1
	}
	return 0
}

// openness is lower if fewer users may have the seats of a pool. The receiver may be nil.
func (x *poolRules) openness() uint64 {
	switch {
	case x != nil && len(x.rules[RuleInclude]) > 0:
		return 0
	case x != nil && len(x.rules[RuleExclude]) > 0:
		return 1
	}
	return 2
}

// signatures returns the most keys that have signed one of a pool's licenses.
func (ld *Ledger) signatures(pool poolSlot) (n int) {
	for _, p := range ld.poolIndex.provenances(pool) {
		n = max(n, strings.Count(p.Keys, "+"))
	}
	return n
}

// listing says where the valid licenses list a pool.
type listing struct {
	// entry is how many other editions or suites a license lists before the pool. It is the highest number among the
	// licenses, so that a later purchase of only the expensive edition does not put that edition first.
	entry int32
	// license is the position of the first license in the order of the IDs, starting at 1.
	license int32
}

// entryCounter numbers the editions and suites in which one license offers each version of a feature.
type entryCounter struct {
	count  map[[2]string]int32
	number map[[4]string]int32
}

func (c *entryCounter) numberOf(line *Entitlement) int32 {
	if c.count == nil {
		*c = entryCounter{map[[2]string]int32{}, map[[4]string]int32{}}
	}
	k := [4]string{line.Feature, line.Version, line.Variant, line.Draw.Of}
	n, known := c.number[k]
	if !known {
		version := [2]string{line.Feature, line.Version}
		n = c.count[version]
		c.count[version]++
		c.number[k] = n
	}
	return n
}

// compareForReservations puts the pools first that can serve the most requests, so that the owner of a reservation can use
// its seats. Those are the pools of bound licenses and of higher versions. Pools that cost license tokens or suite seats
// come after all pools that cost nothing, because the tokens or suite seats may run out. A suite with the same name as
// the feature comes last, because its seats cannot serve requests for the feature.
func (ld *Ledger) compareForReservations(i, j poolSlot) int {
	p, q := ld.pools.At(i), ld.pools.At(j)
	if ld.applies(reserveFeatureBeforeSuite) && p.Suite != q.Suite {
		return compareBool(p.Suite, q.Suite)
	}
	bound := 0
	if ld.applies(reservationsPreferBound) {
		bound = compareBool(ld.isBound(j), ld.isBound(i))
	}
	return cmp.Or(compareBool(p.Draw.Of != "", q.Draw.Of != ""), bound, CompareVersions(q.Version, p.Version))
}

// isBound reports whether a license of the pool is bound to the cluster's key.
func (ld *Ledger) isBound(pool poolSlot) bool {
	return slices.ContainsFunc(ld.poolIndex.provenances(pool), func(p Provenance) bool { return p.Bound })
}
