package lease

// This file computes reports from a read-only snapshot of the ledger (a View). Taking the snapshot is a
// constant-time operation. A server therefore holds its lock only briefly, and commands can run while the report is
// computed.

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
		list, standings = append(list, *x), append(standings, x.standings(before, now))
	}
	return list, standings
}

// CheckLicenseSize refuses a license that would exceed a size limit once its packages are expanded.
func (f *View) CheckLicenseSize(x *License) *Refusal { return f.t.checkLicenseSize(x) }

// CheckPolicySize refuses a policy that would exceed a size limit when it is applied to the tenant's current licenses.
func (f *View) CheckPolicySize(p *Policy) *Refusal { return f.t.checkPolicySize(p) }
