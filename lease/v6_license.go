package lease

import (
	"cmp"
	"slices"
)

// This file holds the license rules of log version 6 that version 7 replaced. Their behavior must not change. A seat never
// left its pool, and a family was all pools of an edition, however their seats were paid for.

func (ld *Ledger) familyKeyV6(p *PoolRecord) familyKey {
	k := familyKey{editionKey: p.edition()}
	if !ld.applies(variantsAreSeparate) {
		k.variant = ""
	}
	return k
}

// recountChangedV6 recomputes the seat totals of a tenant whose valid licenses have changed.
func (ld *Ledger) recountChangedV6(tenant string) {
	pools := ld.poolsBesideSeatsInUse(tenant)
	before := ld.validEditionsV6(pools)
	ld.recountTenant(tenant)
	if ld.applies(variantsAreSeparate) {
		ld.replaceVariantsV6(tenant, pools, before)
	}
}

// validEditionsV6 returns the editions in which one of some pools has a valid license.
func (ld *Ledger) validEditionsV6(pools []poolSlot) map[editionKey]bool {
	valid := map[editionKey]bool{}
	for _, i := range pools {
		if p := ld.pools.At(i); ld.poolIndex.valid(i) && !p.mirrored() {
			valid[p.edition()] = true
		}
	}
	return valid
}

// replaceVariantsV6 handles a renewal that changes the variant, as a FlexNet license with a new VENDOR_STRING does. If a
// variant has seats in use but no valid license, its pools join the family of a variant that has just become valid.
// Variants that were valid before are other products, and hold back nothing.
func (ld *Ledger) replaceVariantsV6(tenant string, pools []poolSlot, before map[editionKey]bool) {
	valid := ld.validEditionsV6(pools)
	withVariant := func(p *PoolRecord, variant string) editionKey {
		k := p.edition()
		k.variant = variant
		return k
	}
	added := map[editionKey]*string{}
	for _, i := range pools {
		p := ld.pools.At(i)
		if valid[p.edition()] && !before[p.edition()] && added[withVariant(p, "")] == nil {
			variant := p.Variant
			added[withVariant(p, "")] = &variant
		}
	}
	changed := false
	for _, i := range pools {
		p := ld.pools.At(i)
		by := p.ReplacedBy
		switch {
		case p.Charged == 0 || p.mirrored() || valid[p.edition()]:
			by = nil
		case by == nil || !valid[withVariant(p, *by)]:
			by = added[withVariant(p, "")]
		}
		if by != p.ReplacedBy {
			ld.pools.Edit(ld.gen, i).ReplacedBy = by
			changed = true
		}
	}
	if changed {
		ld.groupFamilies(tenant)
	}
}

// holdBackTokensV6 holds back the license tokens that the held-back seats of a family cost. Without this, leases from
// before a change to license tokens would run for free, while other features spent the same tokens. A pool
// "owes" what its held-back seats cost, and the pool of license tokens is "owed" the sum.
func (ld *Ledger) holdBackTokensV6(f *family) {
	if !ld.applies(heldBackSeatsCostTokens) || ld.applies(seatsFollowTheirProduct) {
		return
	}
	for _, i := range f.pools {
		p := ld.pools.At(i)
		st := &ld.poolIndex.states[i]
		if !p.Draw.costsTokens() || st.heldBack == 0 && st.owes == 0 {
			continue
		}
		unpaid := 0
		for _, other := range f.pools {
			if ld.pools.At(other).Draw.Of != p.Draw.Of {
				unpaid += ld.poolIndex.states[other].over
			}
		}
		more := p.Draw.cost(min(st.heldBack, unpaid)) - st.owes
		if more == 0 {
			continue
		}
		payer := ld.payers(p)[0] // the pool has seats, so it has a payer
		st.owes += more
		ld.poolIndex.states[payer].owed += more
		ld.updateHeldBack(payer)
		if more < 0 {
			ld.markForService(payer)
		}
	}
}

// paidCapacityV6 returns the capacity of a pool that costs license tokens or suite seats. It has room for other pools only
// as far as those can pay.
func (ld *Ledger) paidCapacityV6(pool poolSlot) int {
	st := &ld.poolIndex.states[pool]
	return min(st.signed+st.overdraft, max(st.payable, int(ld.pools.At(pool).Charged)))
}

func (ld *Ledger) chooseExcessV6(families [][]poolSlot) {
	for _, family := range families {
		ld.chooseInFamily(family)
		ld.settleExcess()
	}
}

// shareRenewedSeatV6 plans an item on a seat that the user got before a renewal. Such a pool has no license of its own, but
// one of the given pools holds back seats for it and has the same share rule. This is the last resort, because the
// license proof of the old pool names no license, and some programs verify their seats without saying so in the request.
func (ld *Ledger) shareRenewedSeatV6(req *request, it Item, fit []poolSlot, earlier []plan) (plan, bool) {
	if !ld.applies(sharedSeatsComeFirst) || ld.applies(seatsFollowTheirProduct) || req.books != nil {
		return plan{}, false
	}
	for _, pool := range ld.poolIndex.ofFeature(featureKey{req.Tenant, it.Feature}) {
		x := ld.pools.At(pool)
		if x.Charged == 0 || ld.poolIndex.valid(pool) || !x.reusable(it) {
			continue
		}
		sharesAlike := func(i poolSlot) bool { return ld.pools.At(i).Continues(&x.PoolKey) && ld.pools.At(i).Share == x.Share }
		if !slices.ContainsFunc(fit, sharesAlike) {
			continue
		}
		p := plan{item: it, pool: pool}
		if ld.planInPool(&p, req, othersFor(pool, earlier)).Refusal == nil {
			return p, true
		}
	}
	return plan{}, false
}

// preferPoolsV6 reorders each vendor's pools of the same version. Bound licenses come first, so that a customer who has paid
// does not get a seat of a leftover trial. A program that names its keys then takes the seats that the fewest other programs
// can use: those with the fewest signatures, and of these the ones that were installed last.
//
// The vendors keep their positions, because a released program works only if its own vendor's pool comes first.
func (ld *Ledger) preferPoolsV6(pools []poolSlot, a Accept) {
	if !ld.applies(boundLicensesComeFirst) {
		return
	}
	sorted := slices.Clone(pools)
	positions := make([]int, len(pools))
	for at := range positions {
		positions[at] = at
	}
	slices.SortStableFunc(positions, func(x, y int) int { return cmp.Compare(ld.pools.At(pools[x]).Vendor, ld.pools.At(pools[y]).Vendor) })
	slices.SortStableFunc(sorted, func(i, j poolSlot) int {
		p, q := ld.pools.At(i), ld.pools.At(j)
		order := cmp.Or(
			cmp.Compare(p.Vendor, q.Vendor),
			CompareVersions(p.Version, q.Version),
			compareBool(ld.isBound(j), ld.isBound(i)),
			compareBool(p.Draw.Of != "", q.Draw.Of != ""),
		)
		if order == 0 && a.Keys != "" {
			return cmp.Or(cmp.Compare(ld.signatures(i), ld.signatures(j)), cmp.Compare(q.Partition, p.Partition))
		}
		return order
	})
	for n, at := range positions {
		pools[at] = sorted[n]
	}
}

// migrateSeatsV6 counts the seats in use by the rules of log version 7, without ending a running lease.
func (ld *Ledger) migrateSeatsV6() {
	for _, tenant := range ld.tenantsMatching("") {
		for _, pool := range ld.poolsOf(tenant) {
			ld.recordOverdraftV6(pool)
		}
		ld.fitSeats(tenant, ld.earlierTradeInsV6(tenant))
		for _, pool := range ld.poolsOf(tenant) {
			ld.changeRanks(pool, func(excessSeat) keepRank { return rankSpared })
		}
	}
}

// recordOverdraftV6 marks the seats as overdraft whose numbers are within the overdraft of a pool's licenses.
func (ld *Ledger) recordOverdraftV6(pool poolSlot) {
	total, highest := ld.poolIndex.total(pool), ld.poolIndex.highestSeat(pool)
	if highest == total {
		return
	}
	for number, seat := range ld.pools.At(pool).EachSeat {
		if seat.group() != 0 && between(int(number), total+1, highest) {
			ld.setGrantedAsOverdraft(seat.group(), true)
		}
	}
}

// earlierTradeInsV6 treats every license that is gone as traded in for any other product. The state does not say what
// replaced it, and its seats counted against all products until now.
func (ld *Ledger) earlierTradeInsV6(tenant string) tradeIn {
	trade := newTradeIn(ld.withPayers(ld.poolsBesideSeatsInUse(tenant)))
	for _, pool := range trade.pools {
		k := ld.familyKeyOf(ld.pools.At(pool))
		trade.gained[k] = trade.gained[k] || ld.poolIndex.valid(pool)
		trade.lost[k] = trade.lost[k] || !ld.poolIndex.licensed(pool)
	}
	return trade
}

// The limits of all tenants together.
const (
	maxLicensesV6   = 10_000
	maxPoliciesV6   = 1000
	maxAllCutoffsV6 = 100_000
)

func (t *tables) checkRoomForLicenseV6() *Refusal {
	if t.licenses.Len() >= maxLicensesV6 {
		return refuse(Overloaded, "the cluster has reached its limit of %d licenses; remove licenses that are no longer needed", maxLicensesV6)
	}
	return nil
}

func (t *tables) checkRoomForPolicyV6(p *Policy) *Refusal {
	if t.policyOf(p.Tenant) == nil && t.policies.Len() >= maxPoliciesV6 {
		return refuse(Overloaded, "the cluster has reached its limit of %d policies", maxPoliciesV6)
	}
	return nil
}
