package lease

import (
	"cmp"
	"slices"
	"strings"
)

// This file decides in which order requests and reservations take the pools of a feature.

// preference holds what decides the order of a vendor's pools, most important first. Lower values come first.
type preference [10]int32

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
	type candidate struct {
		preference
		pool poolSlot
	}
	byVendor := map[string][]candidate{}
	ld.eachVersion(pools, func(from, to int) {
		for at := from; at < to; at++ {
			vendor := ld.pools.At(pools[at]).Vendor
			if byVendor[vendor] == nil {
				byVendor[vendor] = make([]candidate, 0, len(pools)-at)
			}
			byVendor[vendor] = append(byVendor[vendor], candidate{ld.preferenceOf(pools[at], a, from, at), pools[at]})
		}
	})
	for _, list := range byVendor { // the lists are independent, so the map order does not matter
		slices.SortFunc(list, func(x, y candidate) int { return slices.Compare(x.preference[:], y.preference[:]) })
	}
	for at, pool := range pools {
		vendor := ld.pools.At(pool).Vendor
		pools[at] = byVendor[vendor][0].pool
		byVendor[vendor] = byVendor[vendor][1:]
	}
}

// preferenceOf ranks a pool. The last two arguments are the positions of its version and of the pool itself in a sorted list.
func (ld *Ledger) preferenceOf(pool poolSlot, a Accept, version, position int) preference {
	p := ld.pools.At(pool)
	paid := p.Draw.Of != ""
	listed := ld.poolIndex.listing(pool)
	var signatures, older int32
	if a.Keys != "" { // the program takes the seats that the fewest other programs can use
		signatures = int32(ld.signatures(pool))
		older = -int32(p.Partition)
	}
	return preference{
		oneIf(!ld.isBound(pool)), // a customer who has paid must not get a seat of a leftover trial
		oneIf(paid),
		ld.rulesOf(pool).openness(),
		int32(version),
		signatures,
		older,
		oneIf(paid || !p.Uncounted),
		listed.entry,
		listed.license,
		int32(position),
	}
}

func oneIf(condition bool) int32 {
	if condition {
		return 1
	}
	return 0
}

// openness is lower if fewer users may have the seats of a pool. The receiver may be nil.
func (x *poolRules) openness() int32 {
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
