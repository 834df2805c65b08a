package lease

// This file computes reports from a read-only snapshot of the ledger (a Frozen). Taking the snapshot is a
// constant-time operation. A server therefore holds its lock only briefly, and commands can run while the report is
// computed.

// withoutIndexes returns a Book that has the tables but no indexes. Callers may use only read-only methods that need
// no index.
func (f *Frozen) withoutIndexes() *Book { return &Book{tables: f.t} }

// ExplainPolicy runs [Book.ExplainPolicy] on the frozen view.
func (f *Frozen) ExplainPolicy(p Policy) []Finding {
	if p.Tenant == "" {
		p.Tenant = DefaultTenant
	}
	b := NewBook()
	b.tables = f.t
	b.indexExternalPools()
	f.Pools(func(i uint32, pool *PoolRecord) bool {
		if pool.Tenant == p.Tenant {
			b.indexPool(i, pool)
		}
		return true
	})
	if b.catalogs[p.Tenant] != nil {
		b.countTotals(p.Tenant)
	}
	return b.ExplainPolicy(p)
}

// TryLicence runs [Book.TryLicence] on the frozen view.
func (f *Frozen) TryLicence(x Licence) ([]PoolStatus, []Standing, *Refusal) {
	return f.withoutIndexes().TryLicence(x)
}

// LiveUsage runs [Book.LiveUsage] on the frozen view.
func (f *Frozen) LiveUsage(tenant string) []UsageRecord { return f.withoutIndexes().LiveUsage(tenant) }

// LicencesOf returns the licenses of a tenant, sorted by tenant and ID, and the status of each of their
// entitlements. An empty tenant means all tenants.
func (f *Frozen) LicencesOf(tenant string) (list []Licence, standings [][]Standing) {
	licences, now := f.t.licences, f.t.Calendar
	if tenant != "" {
		licences = f.t.licencesOf(tenant)
	}
	before := f.t.superseded(tenant, licences)
	for _, x := range licences {
		list, standings = append(list, *x), append(standings, x.standings(before, now))
	}
	return list, standings
}

// CheckLicenceSize refuses a license that would exceed a size limit once its packages are expanded.
func (f *Frozen) CheckLicenceSize(x *Licence) *Refusal { return f.t.checkLicenceSize(x) }

// CheckPolicySize refuses a policy that would exceed a size limit when it is applied to the tenant's current licenses.
func (f *Frozen) CheckPolicySize(p *Policy) *Refusal { return f.t.checkPolicySize(p) }
