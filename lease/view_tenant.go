package lease

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// SeatsOf returns a view that has only what decides about one tenant's seats. Rows keep their slots. A table that is read
// only by the slots of another one stays whole.
func (v *View) SeatsOf(tenant string) *View {
	all, own := &v.t, &View{t: v.t}
	ownSession := func(slot sessionSlot) bool { return slot != 0 && all.owner(slot).tenant() == tenant }
	ownPool := func(slot poolSlot) bool { return slot != 0 && all.pools.At(slot).Tenant == tenant }
	t := &own.t

	t.sessions = rowsWhere(&all.sessions, func(slot sessionSlot, r *sessionRow) bool { return !r.ID.IsZero() && ownSession(slot) })
	t.leases = rowsWhere(&all.leases, func(slot leaseSlot, r *leaseRow) bool { return !r.free() && ownPool(all.poolAt(slot)) })
	t.charges = rowsWhere(&all.charges, func(_ chargeSlot, r *chargeRow) bool { return ownPool(r.Pool) })
	t.draws = rowsWhere(&all.draws, func(_ drawSlot, r *drawRow) bool { return ownPool(r.Pool) })
	t.pools = rowsWhere(&all.pools, func(_ poolSlot, r *PoolRecord) bool { return r.Tenant == tenant })
	t.pins = rowsWhere(&all.pins, func(slot leaseSlot, r **Pin) bool { return *r != nil && ownPool(all.poolAt(slot)) })
	t.entries = rowsWhere(&all.entries, func(_ entrySlot, r **QueueRecord) bool { return *r != nil && ownSession((*r).session()) })
	t.retries = rowsWhere(&all.retries, func(slot entrySlot, r *retry) bool { return *r != 0 && t.entryAt(slot) != nil })
	t.bookings = rowsWhere(&all.bookings, func(_ bookingSlot, r **BookingRecord) bool { return *r != nil && (*r).Tenant == tenant })
	t.bookedLeases = rowsWhere(&all.bookedLeases, func(slot leaseSlot, r *BookedLease) bool { return r.Number != 0 && ownPool(all.poolAt(slot)) })
	t.externalPools = rowsWhere(&all.externalPools, func(_ externalPoolSlot, r **ExternalPoolRecord) bool { return *r != nil && (*r).Tenant == tenant })
	t.externalCheckouts = rowsWhere(&all.externalCheckouts, func(_ externalCheckoutSlot, r **ExternalCheckoutRecord) bool {
		return *r != nil && t.externalPoolAt((*r).pool()) != nil
	})

	t.licenses, t.cutoffs, t.policies = groupOf(all.licenses, tenant), groupOf(all.cutoffs, tenant), groupOf(all.policies, tenant)
	t.mirrors = slices.DeleteFunc(slices.Clone(all.mirrors), func(m *MirrorRecord) bool { return m.Tenant != tenant })
	t.prices, t.products, t.notes, t.logImports = nil, nil, nil, nil
	own.pools = groupOf(v.pools, tenant)
	return own
}

func rowsWhere[S table.Slot, T any](all *table.Rows[S, T], keep func(S, *T) bool) (kept table.Rows[S, T]) {
	for slot, row := range all.All {
		if keep(slot, row) {
			*kept.Edit(0, slot) = *row
		}
	}
	return kept
}

func groupOf[T any](all table.Groups[T], name string) (one table.Groups[T]) {
	one.Set(name, all.Of(name))
	return one
}
