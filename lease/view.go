package lease

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// Taking a View is a constant-time operation. A server therefore holds its lock only briefly, and commands can run while
// it writes a snapshot or computes a report from the view.

// View is an immutable view of a Ledger, used for snapshots and reports.
type View struct {
	t     tables
	pools table.Groups[poolSlot] // by tenant
}

// Freeze returns an immutable view of the ledger in constant time. Table pages are copied when they are next
// modified. Freeze may run concurrently with readers, but not with another call to Freeze.
func (ld *Ledger) Freeze() *View {
	v := &View{ld.tables, ld.poolIndex.frozen}
	ld.gen++
	return v
}

// Header returns the part of the ledger that is not stored in a table.
func (v *View) Header() Header { return v.t.Header }

// withoutIndexes returns a Ledger that has the tables but no indexes. Callers may use only read-only methods that need
// no index.
func (v *View) withoutIndexes() *Ledger {
	ld := &Ledger{tables: v.t}
	ld.chooseMechanisms()
	return ld
}

// withPoolsOf returns a ledger that has only one tenant's pools, with their totals, charges, draws and bookings. The pools
// get the lowest slots, because the indexes grow with the highest slot. Callers may reach leases only through the charges.
func (v *View) withPoolsOf(tenant string) *Ledger {
	ld := NewLedger()
	empty := ld.tables
	ld.tables = v.t
	ld.pools = empty.pools
	ld.charges = empty.charges
	ld.draws = empty.draws
	ld.bookings = empty.bookings
	ld.indexExternalPools()
	slots := map[poolSlot]uint32{}
	for _, original := range v.pools.Of(tenant) {
		pool := ld.poolIndex.slots.Take()
		slots[original] = uint32(pool)
		p := ld.pools.Edit(ld.gen, pool)
		*p = *v.t.pools.At(original)
		ld.indexPool(pool, p)
		for _, seat := range p.EachSeat {
			if g := seat.group(); g.draw() != 0 {
				d := ld.draws.Edit(ld.gen, g.draw())
				*d = *v.t.draws.At(g.draw())
				d.Pool = pool
			} else if g != 0 {
				ch := ld.charges.Edit(ld.gen, g.charge())
				*ch = *v.t.charges.At(g.charge())
				ch.Pool = pool
			}
		}
	}
	if ld.poolIndex.hasPools(tenant) {
		ld.countTotals(tenant)
	}
	v.t.eachBooking(func(slot bookingSlot, r *BookingRecord) bool {
		if r.Tenant == tenant {
			own := *r
			own.Lines = slices.Clone(r.Lines)
			for i, l := range r.Lines {
				own.Lines[i].Pool = slots[l.pool()]
				own.Lines[i].Payer = slots[l.payer()]
			}
			*ld.bookings.Edit(ld.gen, slot) = &own
		}
		return true
	})
	return ld
}

// TryLicense runs [Ledger.TryLicense] on the view.
func (v *View) TryLicense(x License) ([]PoolStatus, []Standing, *Refusal) {
	return v.withoutIndexes().TryLicense(x)
}

// LiveUsage runs [Ledger.LiveUsage] on the view.
func (v *View) LiveUsage(tenant string) []UsageRecord { return v.withoutIndexes().LiveUsage(tenant) }

// LicensesOf returns the licenses of a tenant, sorted by tenant and ID, and the status of each of their
// entitlements. An empty tenant means all tenants.
func (v *View) LicensesOf(tenant string) (list []License, standings [][]Standing) {
	licenses, now := v.t.licensesMatching(tenant), v.t.Calendar
	before := v.t.superseded(tenant, licenses)
	for _, x := range licenses {
		list = append(list, *x)
		standings = append(standings, x.standings(before, now))
	}
	return list, standings
}

// CheckLicenseSize refuses a license that would exceed a size limit once its packages are expanded.
func (v *View) CheckLicenseSize(x *License) *Refusal { return v.t.checkLicenseSize(x) }

// CheckPolicySize refuses a policy that would exceed a size limit when it is applied to the tenant's current licenses.
func (v *View) CheckPolicySize(p *Policy) *Refusal { return v.t.checkPolicySize(p) }

// Licenses returns the installed licenses, sorted by tenant and ID.
func (v *View) Licenses() []*License { return slices.Collect(v.t.licenses.All) }

// Sessions calls yield for each session in slot order. The record is valid only until yield returns, but the data that
// it points to may be kept. The records that Leases, Charges and Pools yield have the same lifetime.
func (v *View) Sessions(yield func(slot uint32, r *SessionRecord) bool) {
	var x SessionRecord
	v.t.eachSession(func(i sessionSlot, r *sessionRow) bool {
		x = v.t.sessionRecord(i, r)
		return yield(uint32(i), &x)
	})
}

// Leases calls yield for each live lease in slot order.
func (v *View) Leases(yield func(slot uint32, r *LeaseRecord) bool) {
	var x LeaseRecord
	v.t.eachLease(func(i leaseSlot, r *leaseRow) bool {
		x = r.record(i)
		x.RequestedVersion = v.t.requestedVersion(i)
		x.RequestedWait = v.t.requestedWait(i)
		x.Job = v.t.jobOwnerOf(i)
		if h := v.t.handles.At(i); h != nil {
			x.Handle = *h
		}
		if p := v.t.profiles.At(i); p != nil {
			x.Profile = *p
		}
		return yield(uint32(i), &x)
	})
}

// Charges calls yield for each charge, in slot order.
func (v *View) Charges(yield func(slot uint32, r *ChargeRecord) bool) {
	var x ChargeRecord
	v.t.eachCharge(func(i chargeSlot, r *chargeRow) bool {
		x = v.t.chargeRecord(i, r)
		return yield(uint32(i), &x)
	})
}

// Pools calls yield for each pool in slot order.
func (v *View) Pools(yield func(slot uint32, r *PoolRecord) bool) {
	v.t.eachPool(untyped[poolSlot](yield))
}

// Bookings calls yield for each booking in slot order.
func (v *View) Bookings(yield func(slot uint32, r *BookingRecord) bool) {
	v.t.eachBooking(untyped[bookingSlot](yield))
}

// BookedLeases calls yield for each lease that has seats of a booking, in slot order.
func (v *View) BookedLeases(yield func(slot uint32, r BookedLease) bool) {
	v.t.eachBookedLease(untyped[leaseSlot](yield))
}

// BorrowKeys returns all keys for borrow tokens, including the private key of the current signing key.
func (v *View) BorrowKeys() []*BorrowKey { return v.t.keys }

// Overdrawn returns the borrowed seats that operators have freed early.
func (v *View) Overdrawn() []Overdrawn { return v.t.overdrawn }

// Draws calls yield for each payment of license tokens or suite seats, in slot order.
func (v *View) Draws(yield func(slot uint32, d *DrawRecord) bool) {
	var x DrawRecord
	v.t.eachDraw(func(slot drawSlot, d *drawRow) bool {
		x = DrawRecord{Pool: uint32(d.Pool), Seats: d.Seats, Charges: convertSlots[uint32](d.Charges), Excess: uint8(d.excess), Overdraft: d.overdraft}
		return yield(uint32(slot), &x)
	})
}

// Mirrors returns all mirrors, sorted by tenant and name.
func (v *View) Mirrors() []*MirrorRecord { return v.t.mirrors }

// ExternalPools calls yield for each external pool in slot order.
func (v *View) ExternalPools(yield func(slot uint32, r *ExternalPoolRecord) bool) {
	v.t.eachExternalPool(untyped[externalPoolSlot](yield))
}

// ExternalCheckouts calls yield for each listed checkout in slot order.
func (v *View) ExternalCheckouts(yield func(slot uint32, r *ExternalCheckoutRecord) bool) {
	v.t.eachExternalCheckout(untyped[externalCheckoutSlot](yield))
}

// Fences returns the fences of individual features, sorted by tenant and feature.
func (v *View) Fences() []FenceRecord { return v.t.fences }

// ClusterSeed returns the cluster's private key. ok is false if the cluster has no key yet.
func (v *View) ClusterSeed() (seed ClusterSeed, ok bool) {
	return v.t.clusterSeed, v.t.clusterSeed != ClusterSeed{}
}

// Notes returns all notes, sorted by tenant and key.
func (v *View) Notes() []*NoteRecord { return v.t.notes }

// Policies returns all policies, sorted by tenant.
func (v *View) Policies() []*Policy { return slices.Collect(v.t.policies.All) }

// Prices returns all prices, sorted by tenant, vendor, feature, version and variant.
func (v *View) Prices() []*Price {
	list := make([]*Price, len(v.t.prices))
	for i, p := range v.t.prices {
		list[i] = p.on(v.t.Header.Calendar)
	}
	return list
}

// Products returns all products, sorted by tenant, vendor, server and name.
func (v *View) Products() []*Product { return v.t.products }

// AllPolicies returns the policies of the view.
func (v *View) AllPolicies() Policies { return Policies{v.t.policies, v.t.nameRules()} }

// QueueEntries calls yield for each queue entry in slot order.
func (v *View) QueueEntries(yield func(slot uint32, r *QueueRecord) bool) {
	v.t.eachEntry(untyped[entrySlot](yield))
}

// Pins calls yield for each lease that has a fixed end time, in table order.
func (v *View) Pins(yield func(r *PinRecord) bool) {
	v.t.pins.All(func(i leaseSlot, p **Pin) bool { return *p == nil || yield(&PinRecord{uint32(i), **p}) })
}

// TrustedKeys is like Ledger.TrustedKeys.
func (v *View) TrustedKeys() []string { return v.t.trustedKeys }

// QueueMarks returns the deferred work of the wait queue. It is empty if no waiter is scheduled for a retry.
func (v *View) QueueMarks() []uint32 {
	marks := convertSlots[uint32](v.t.toServe)
	v.t.retries.All(func(slot entrySlot, r *retry) bool {
		if *r != 0 {
			marks = append(marks, uint32(slot)|uint32(*r))
		}
		return true
	})
	return marks
}
