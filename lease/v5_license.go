package lease

import (
	"maps"
	"slices"
)

// This file holds the license rules of log version 5 that version 6 replaced. Their behavior must not change.

// beyondLicenseV5 reports whether some of the given seats are beyond what the vendor licenses now. The seats of a renewal count
// as far as it holds them back for this pool's leases.
func (ld *Ledger) beyondLicenseV5(pool poolSlot, seats []uint32) bool {
	licensed := ld.poolIndex.states[pool].signed + ld.poolIndex.states[pool].overdraft
	excess := int(ld.pools.At(pool).Charged) - licensed
	if excess <= 0 || int(slices.Max(seats)) <= licensed {
		return false
	}
	for _, i := range ld.renewalsOf(pool) {
		excess -= ld.poolIndex.states[i].heldBack
	}
	return excess > 0
}

// partitionForV5 returns the partition of a license that is being installed. A license does not join a pool whose licenses
// all have another provenance. If its provenance stays the same or only gains a key, it never gets a new partition, and it
// joins an existing one only while none of its seats is in use.
func (ld *Ledger) partitionForV5(x *License) uint32 {
	own := uint32(0)
	extended := false
	if old := ld.findLicense(x); old != nil {
		inUse := false
		old.eachLine(func(e *Entitlement, _ string) { inUse = inUse || ld.pools.At(ld.findPool(old.poolKey(e))).Charged > 0 })
		own = old.Partition
		extended = x.Provenance().extends(old.Provenance())
		if extended && inUse {
			return own
		}
	}
	joinable := ld.joinablePartitionsV5(x)
	best := -1
	for partition, ok := range joinable {
		if ok {
			best = max(best, int(partition))
		}
	}
	switch _, used := joinable[own]; {
	case best >= 0:
		return uint32(best)
	case !used, extended:
		return own
	}
	return slices.Max(slices.Collect(maps.Keys(joinable))) + 1
}

// joinablePartitionsV5 returns the partitions in which a license would share pools with other licenses. The value is true if
// each of those pools has a license of the same provenance.
func (ld *Ledger) joinablePartitionsV5(x *License) map[uint32]bool {
	unpartitioned := func(x *License, e *Entitlement) PoolKey {
		k := x.poolKey(e)
		k.Partition = 0
		return k
	}
	mine := map[PoolKey]bool{}
	alike := map[PoolKey]bool{}
	provenance := x.Provenance()
	x.eachLine(func(e *Entitlement, _ string) { mine[unpartitioned(x, e)] = true })
	for _, other := range ld.licensesOf(x.Tenant) {
		if other.Vendor != x.Vendor || other.ID == x.ID {
			continue
		}
		same := other.Provenance() == provenance
		other.eachLine(func(e *Entitlement, _ string) {
			if k := other.poolKey(e); mine[unpartitioned(other, e)] {
				alike[k] = alike[k] || same
			}
		})
	}
	joinable := map[uint32]bool{}
	for k, same := range alike { // the order does not affect the result
		ok, seen := joinable[k.Partition]
		joinable[k.Partition] = same && (ok || !seen)
	}
	return joinable
}

// coveredFirstV5 moves a pool to the front of the list if the user already holds a suite seat that pays for the item in
// that pool. The item then costs nothing extra.
func (ld *Ledger) coveredFirstV5(pools []poolSlot, it Item, req *request, earlier []plan) {
	at := slices.IndexFunc(pools, func(i poolSlot) bool {
		p := ld.pools.At(i)
		return p.Draw.Suite && slices.ContainsFunc(ld.payers(p), func(t poolSlot) bool {
			x, _ := ld.findDrawFor(t, req.slot, req.who.Principal, earlier)
			return ld.covered(x.group.draw(), t, earlier) >= p.Draw.cost(it.Count)
		})
	})
	if at > 0 {
		first := pools[at]
		copy(pools[1:], pools[:at])
		pools[0] = first
	}
}
