package lease

import "slices"

// A lease stays in its pool when its license expires or is replaced. If the renewal has a higher version or other terms,
// its seats are in another pool. This file finds those pools, and ends the leases that the vendor no longer covers.

// renewalsOf returns the other pools whose valid licenses could cover the leases of a pool.
func (ld *Ledger) renewalsOf(pool poolSlot) (list []poolSlot) {
	p, k := ld.pools.At(pool), ld.poolIndex.states[pool].siblings
	if k == nil || !ld.applies(renewalsCoverLeases) {
		return nil
	}
	for _, i := range k.pools {
		if q := ld.pools.At(i); i != pool && ld.poolIndex.states[i].valid && q.Variant == p.Variant && q.covers(p.Version) {
			list = append(list, i)
		}
	}
	return list
}

// lapsed reports whether all of a pool's license lines have been removed or have passed their expiry date.
func (ld *Ledger) lapsed(pool poolSlot) bool {
	st := &ld.poolIndex.states[pool]
	return !st.valid || st.expiry != 0 && st.expiry <= ld.Calendar()
}

// originOf returns the license that a pool's leases show. That is a renewal if the pool's own licenses have lapsed.
func (ld *Ledger) originOf(pool poolSlot) *Origin {
	origin := ld.poolIndex.states[pool].origin
	if ld.poolIndex.states[pool].siblings == nil || !ld.lapsed(pool) {
		return origin
	}
	for _, i := range ld.renewalsOf(pool) {
		if other := ld.poolIndex.states[i].origin; origin.EndsBefore(other.End) {
			origin = other
		}
	}
	return origin
}

// beyondLicense reports whether some of the given seats are beyond what the vendor licenses now. The seats of a renewal count
// as far as it holds them back for this pool's leases.
func (ld *Ledger) beyondLicense(pool poolSlot, seats []uint32) bool {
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

// mustEnd reports whether a running lease has the term EndAtExpiry and has lost its license.
func (ld *Ledger) mustEnd(slot leaseSlot) bool {
	l, pool := ld.leases.At(slot), ld.poolAt(slot)
	if p := ld.pools.At(pool); !p.EndAtExpiry && (p.Draw.Of == "" || !ld.termsOf(slot).EndAtExpiry) || ld.pinAt(slot) != nil {
		return false
	}
	draw := ld.drawOf(l.Charge)
	return ld.beyondLicense(pool, ld.seats(l.Charge)[:l.Count]) || draw != 0 && ld.beyondLicense(ld.draws.At(draw).Pool, ld.draws.At(draw).Seats)
}

// endUnlicensed ends the leases of a session that must end. Only Renew calls it, because that response tells the client.
func (ld *Ledger) endUnlicensed(session sessionSlot) {
	var candidates []leaseSlot
	ld.eachLeaseOf(ld.sessions.At(session), func(slot leaseSlot, _ *leaseRow) {
		if ld.mustEnd(slot) {
			candidates = append(candidates, slot)
		}
	})
	for _, slot := range candidates {
		if ld.mustEnd(slot) { // ending an earlier lease may have been enough
			ld.end(slot, licenseEnded, ReleasedLicenseExpired, ld.matchSession(session))
		}
	}
}
