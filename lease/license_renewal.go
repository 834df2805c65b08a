package lease

import "slices"

// A lease stays in its pool when its license expires or is replaced. If the renewal has a higher version or other terms,
// its seats are in another pool. This file finds those pools, and ends the leases that the vendor no longer covers.

// renewalsOf returns the other pools whose valid licenses could cover the leases of a pool.
func (b *Ledger) renewalsOf(pool uint32) (list []uint32) {
	p, k := b.pools.At(pool), b.state[pool].siblings
	if k == nil || b.legacy() {
		return nil
	}
	for _, i := range k.pools {
		if q := b.pools.At(i); i != pool && b.state[i].valid && q.Variant == p.Variant && q.covers(p.Version) {
			list = append(list, i)
		}
	}
	return list
}

// lapsed reports whether all of a pool's license lines have been removed or have passed their expiry date.
func (b *Ledger) lapsed(pool uint32) bool {
	st := &b.state[pool]
	return !st.valid || st.expiry != 0 && st.expiry <= b.Calendar()
}

// originOf returns the license that a pool's leases show. That is a renewal if the pool's own licenses have lapsed.
func (b *Ledger) originOf(pool uint32) *Origin {
	origin := b.state[pool].origin
	if b.state[pool].siblings == nil || !b.lapsed(pool) {
		return origin
	}
	for _, i := range b.renewalsOf(pool) {
		if other := b.state[i].origin; origin.EndsBefore(other.End) {
			origin = other
		}
	}
	return origin
}

// beyondLicense reports whether some of the given seats are beyond what the vendor licenses now. The seats of a renewal count
// as far as it holds them back for this pool's leases.
func (b *Ledger) beyondLicense(pool uint32, seats []uint32) bool {
	licensed := b.state[pool].signed + b.state[pool].overdraft
	excess := int(b.pools.At(pool).Charged) - licensed
	if excess <= 0 || int(slices.Max(seats)) <= licensed {
		return false
	}
	for _, i := range b.renewalsOf(pool) {
		excess -= b.state[i].heldBack
	}
	return excess > 0
}

// mustEnd reports whether a running lease has the term EndAtExpiry and has lost its license.
func (b *Ledger) mustEnd(slot uint32) bool {
	l, pool := b.leases.At(slot), b.poolAt(slot)
	if p := b.pools.At(pool); !p.EndAtExpiry && (p.Draw.Of == "" || !b.termsOf(slot).EndAtExpiry) || b.pinAt(slot) != nil {
		return false
	}
	draw := b.drawOf[l.Group]
	return b.beyondLicense(pool, b.seats(l.Group)[:l.Count]) || draw != 0 && b.beyondLicense(b.draws.At(draw).Pool, b.draws.At(draw).Seats)
}

// endUnlicensed ends the leases of a session that must end. Only Renew calls it, because that response tells the client.
func (b *Ledger) endUnlicensed(session uint32) {
	var candidates []uint32
	b.eachLeaseOf(b.sessions.At(session), func(slot uint32, _ *leaseRow) {
		if b.mustEnd(slot) {
			candidates = append(candidates, slot)
		}
	})
	for _, slot := range candidates {
		if b.mustEnd(slot) { // ending an earlier lease may have been enough
			b.end(slot, licenseEnded, ReleasedLicenseExpired, b.matchSession(session))
		}
	}
}
