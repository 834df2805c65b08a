package lease

import "cmp"

// This file records which licenses provide the seats of each pool. license_proof.go reports them for a lease.

// addSource records that a license line provides seats to the pool. An expired line provides no seats, but leases that
// were granted before the expiry can still name it as their Origin.
func (st *poolState) addSource(x *License, line *Entitlement, s Standing) {
	if s == NotYet || s == Superseded {
		return
	}
	st.origin.Include(x, line)
	if s != Expired {
		st.sources = append(st.sources, Source{x, line.Serial})
		st.attributes.Add(line)
	}
}

// sources returns the license lines that currently provide a pool's seats.
func (x *poolIndex) sources(pool poolSlot) []Source { return x.states[pool].sources }

// highestSeat returns the highest seat number that the pool's licenses provide.
func (x *poolIndex) highestSeat(pool poolSlot) int {
	st := &x.states[pool]
	return st.total + max(st.overdraft, st.paidOverdraft)
}

// licenseOf returns the ID of the license that provides the pool's seats, directly or through a package. If
// there are several, it returns the lowest ID.
func (ld *Ledger) licenseOf(pool poolSlot) string { return ld.poolIndex.states[pool].license }

// licenseID returns the ID of the license that provides the pool's seats, or "" if it has been removed.
func (x *poolIndex) licenseID(pool poolSlot) string {
	st := &x.states[pool]
	if st.origin == nil {
		return st.license
	}
	return cmp.Or(st.origin.Licence, st.license)
}

// lapsed reports whether the seats of a pool depend on a renewal, because all of its license lines have been removed or have
// passed their expiry date. Seats that the grace days provide have not been renewed.
func (ld *Ledger) lapsed(pool poolSlot) bool {
	st := &ld.poolIndex.states[pool]
	if st.valid && ld.overUse(pool) == 0 && ld.applies(renewalsEndGraceDays) {
		return false
	}
	return !st.valid || st.expiry != 0 && st.expiry <= ld.Calendar()
}

// originOf returns the license that a lease on seats of a pool shows. That is a renewal if the pool's own licenses have
// lapsed.
func (ld *Ledger) originOf(pool poolSlot, seats []int) *Origin {
	st := &ld.poolIndex.states[pool]
	if ld.poolIndex.hasSiblings(pool) && ld.lapsed(pool) {
		for _, i := range ld.renewalsOf(pool) {
			if other := &ld.poolIndex.states[i]; st.origin.EndsBefore(other.origin.End) {
				st = other
			}
		}
	}
	attributes, differ := st.attributes.Of(seats)
	if !differ {
		return st.origin
	}
	origin := *st.origin
	origin.Attributes = attributes
	return &origin
}
