package lease

// Taking a View is a constant-time operation. A server therefore holds its lock only briefly, and commands can run while
// it writes a snapshot or computes a report from the view.

// View is an immutable view of a Ledger, used for snapshots and reports.
type View struct{ t tables }

// Freeze returns an immutable view of the ledger in constant time. Table pages are copied when they are next
// modified. Freeze may run concurrently with readers, but not with another call to Freeze.
func (ld *Ledger) Freeze() *View {
	f := &View{ld.tables}
	ld.gen++
	return f
}

// Header returns the part of the ledger that is not stored in a table.
func (f *View) Header() Header { return f.t.Header }

// withoutIndexes returns a Ledger that has the tables but no indexes. Callers may use only read-only methods that need
// no index.
func (f *View) withoutIndexes() *Ledger { return &Ledger{tables: f.t} }

// ExplainPolicy runs [Ledger.ExplainPolicy] on the frozen view.
func (f *View) ExplainPolicy(p Policy) []Finding {
	if p.Tenant == "" {
		p.Tenant = DefaultTenant
	}
	ld := NewLedger()
	ld.tables = f.t
	ld.indexExternalPools()
	f.t.eachPool(func(i poolSlot, pool *PoolRecord) bool {
		if pool.Tenant == p.Tenant {
			ld.indexPool(i, pool)
		}
		return true
	})
	if ld.poolIndex.hasPools(p.Tenant) {
		ld.countTotals(p.Tenant)
	}
	return ld.ExplainPolicy(p)
}

// TryLicense runs [Ledger.TryLicense] on the frozen view.
func (f *View) TryLicense(x License) ([]PoolStatus, []Standing, *Refusal) {
	return f.withoutIndexes().TryLicense(x)
}

// LiveUsage runs [Ledger.LiveUsage] on the frozen view.
func (f *View) LiveUsage(tenant string) []UsageRecord { return f.withoutIndexes().LiveUsage(tenant) }

// LicensesOf returns the licenses of a tenant, sorted by tenant and ID, and the status of each of their
// entitlements. An empty tenant means all tenants.
func (f *View) LicensesOf(tenant string) (list []License, standings [][]Standing) {
	licenses, now := f.t.licenses, f.t.Calendar
	if tenant != "" {
		licenses = f.t.licensesOf(tenant)
	}
	before := f.t.superseded(tenant, licenses)
	for _, x := range licenses {
		list = append(list, *x)
		standings = append(standings, x.standings(before, now))
	}
	return list, standings
}

// CheckLicenseSize refuses a license that would exceed a size limit once its packages are expanded.
func (f *View) CheckLicenseSize(x *License) *Refusal { return f.t.checkLicenseSize(x) }

// CheckPolicySize refuses a policy that would exceed a size limit when it is applied to the tenant's current licenses.
func (f *View) CheckPolicySize(p *Policy) *Refusal { return f.t.checkPolicySize(p) }

// Licenses returns the installed licenses, sorted by tenant and ID.
func (f *View) Licenses() []*License { return f.t.licenses }

// Sessions calls yield for each session in slot order. The record is valid only until yield returns, but the data that
// it points to may be kept. The records that Leases, Charges and Pools yield have the same lifetime.
func (f *View) Sessions(yield func(slot uint32, r *SessionRecord) bool) {
	var x SessionRecord
	f.t.eachSession(func(i sessionSlot, r *sessionRow) bool {
		x = f.t.sessionRecord(i, r)
		return yield(uint32(i), &x)
	})
}

// Leases calls yield for each live lease in slot order.
func (f *View) Leases(yield func(slot uint32, r *LeaseRecord) bool) {
	var x LeaseRecord
	f.t.eachLease(func(i leaseSlot, r *leaseRow) bool {
		x = r.record(i)
		x.RequestedVersion = f.t.requestedVersion(i)
		x.RequestedWait = f.t.requestedWait(i)
		if h := f.t.handles.At(i); h != nil {
			x.Handle = *h
		}
		if p := f.t.profiles.At(i); p != nil {
			x.Profile = *p
		}
		return yield(uint32(i), &x)
	})
}

// Charges calls yield for each group of seats in use, in slot order.
func (f *View) Charges(yield func(slot uint32, r *ChargeRecord) bool) {
	var x ChargeRecord
	f.t.eachCharge(func(i chargeSlot, r *chargeRow) bool {
		x = f.t.chargeRecord(i, r)
		return yield(uint32(i), &x)
	})
}

// Pools calls yield for each pool in slot order.
func (f *View) Pools(yield func(slot uint32, r *PoolRecord) bool) {
	f.t.eachPool(untyped[poolSlot](yield))
}

// Bookings calls yield for each booking in slot order.
func (f *View) Bookings(yield func(slot uint32, r *BookingRecord) bool) {
	f.t.eachBooking(untyped[bookingSlot](yield))
}

// BookedLeases calls yield for each lease that has seats of a booking, in slot order.
func (f *View) BookedLeases(yield func(slot uint32, r BookedLease) bool) {
	f.t.eachBookedLease(untyped[leaseSlot](yield))
}

// BorrowKeys returns all keys for borrow tokens, including the private key of the current signing key.
func (f *View) BorrowKeys() []*BorrowKey { return f.t.keys }

// Overdrawn returns the borrowed seats that operators have freed early.
func (f *View) Overdrawn() []Overdrawn { return f.t.overdrawn }

// Draws calls yield for each payment of license tokens or suite seats, in slot order.
func (f *View) Draws(yield func(slot uint32, d *DrawRecord) bool) {
	var x DrawRecord
	f.t.eachDraw(func(slot drawSlot, d *drawRow) bool {
		x = DrawRecord{Pool: uint32(d.Pool), Seats: d.Seats, Charges: convertSlots[uint32](d.Charges)}
		return yield(uint32(slot), &x)
	})
}

// Mirrors returns all mirrors, sorted by tenant and name.
func (f *View) Mirrors() []*MirrorRecord { return f.t.mirrors }

// ExternalPools calls yield for each external pool in slot order.
func (f *View) ExternalPools(yield func(slot uint32, r *ExternalPoolRecord) bool) {
	f.t.eachExternalPool(untyped[externalPoolSlot](yield))
}

// ExternalCheckouts calls yield for each listed checkout in slot order.
func (f *View) ExternalCheckouts(yield func(slot uint32, r *ExternalCheckoutRecord) bool) {
	f.t.eachExternalCheckout(untyped[externalCheckoutSlot](yield))
}

// Fences returns the fences of individual features, sorted by tenant and feature.
func (f *View) Fences() []FenceRecord { return f.t.fences }

// ClusterSeed returns the cluster's private key. ok is false if the cluster has no key yet.
func (f *View) ClusterSeed() (seed ClusterSeed, ok bool) {
	return f.t.clusterSeed, f.t.clusterSeed != ClusterSeed{}
}

// Notes returns all notes, sorted by tenant and key.
func (f *View) Notes() []*NoteRecord { return f.t.notes }

// Policies returns all policies, sorted by tenant.
func (f *View) Policies() []*Policy { return f.t.policies }

// Prices returns all prices, sorted by tenant, vendor, feature and version.
func (f *View) Prices() []*Price { return f.t.prices }

// AllPolicies returns the policies of the frozen view.
func (f *View) AllPolicies() Policies { return Policies{f.t.policies} }

// QueueMarks returns the pools whose waitlists the next command must serve.
func (f *View) QueueMarks() []uint32 { return convertSlots[uint32](f.t.toServe) }

// QueueEntries calls yield for each queue entry in slot order.
func (f *View) QueueEntries(yield func(slot uint32, r *QueueRecord) bool) {
	f.t.eachEntry(untyped[entrySlot](yield))
}

// Pins calls yield for each lease that has a fixed end time, in table order.
func (f *View) Pins(yield func(r *PinRecord) bool) {
	f.t.pins.All(func(i leaseSlot, p **Pin) bool { return *p == nil || yield(&PinRecord{uint32(i), **p}) })
}

// TrustedKeys is like Ledger.TrustedKeys.
func (f *View) TrustedKeys() []string { return f.t.trustedKeys }
