package lease

// Reports on a frozen view. Freezing takes constant time, so a server freezes the ledger under its lock
// and computes these afterward, while commands continue.

// withoutIndexes returns a ledger for read-only methods that use nothing but the tables.
func (f *Frozen) withoutIndexes() *Book { return &Book{tables: f.t} }

// ExplainPolicy is Book.ExplainPolicy.
func (f *Frozen) ExplainPolicy(p Policy) []Finding {
	if p.Tenant == "" {
		p.Tenant = DefaultTenant
	}
	b := NewBook()
	b.tables = f.t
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

// TryLicence is Book.TryLicence.
func (f *Frozen) TryLicence(x Licence) ([]PoolStatus, []Standing, *Refusal) {
	return f.withoutIndexes().TryLicence(x)
}

// LiveUsage is Book.LiveUsage.
func (f *Frozen) LiveUsage(tenant string) []UsageRecord { return f.withoutIndexes().LiveUsage(tenant) }

// UsageGroups is Book.UsageGroups.
func (f *Frozen) UsageGroups(hosts bool) *UsageGroups { return f.withoutIndexes().UsageGroups(hosts) }

// LicencesOf lists the licenses of a tenant ("" = all) by tenant and id, with the standings of their
// entitlements.
func (f *Frozen) LicencesOf(tenant string) (list []Licence, standings [][]Standing) {
	licences, now := f.t.licences, f.t.Calendar
	if tenant != "" {
		licences = f.t.licencesOf(tenant)
	}
	before := superseded(licences, now)
	for _, x := range licences {
		list, standings = append(list, *x), append(standings, x.standings(before, now))
	}
	return list, standings
}

// CheckLicenceSize refuses a license that would exceed a limit of the expanded size.
func (f *Frozen) CheckLicenceSize(x *Licence) *Refusal { return f.t.checkLicenceSize(x) }

// CheckPolicySize refuses a policy that would exceed a limit of the expanded size.
func (f *Frozen) CheckPolicySize(p *Policy) *Refusal { return f.t.checkPolicySize(p) }
