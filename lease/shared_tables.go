package lease

// This file holds the limits of the tables that all tenants share.

const (
	// MaxLicenses bounds the licenses of all tenants. An expired license is never dropped automatically, because it
	// still supersedes other entries and decides which entries count as renewed.
	MaxLicenses = 50_000
	// MaxTenantLicenses bounds the licenses of one tenant, and therefore those in one proof.
	MaxTenantLicenses = 10_000
	// MaxPolicies bounds the tenants that have a policy, because each policy is compiled and kept in memory. An empty
	// policy does not count.
	MaxPolicies = 50_000
	// MaxLargePolicies bounds the policies that are larger than MaxSmallPolicy. It limits the memory of all policies,
	// and still lets no tenant take more than one place.
	MaxLargePolicies = 1000
	// MaxSmallPolicy is the size of the names and the text, plus policyItemBytes for each rule, group and member.
	MaxSmallPolicy  = 16 << 10
	policyItemBytes = 64
)

// TableUse says how full a table is that all tenants share.
type TableUse struct {
	// Name is a plural, such as "licenses".
	Name        string
	Used, Limit int
}

// SharedTables returns the use of every table that all tenants share. An expired note counts until any note is set or
// removed.
func (ld *Ledger) SharedTables() []TableUse {
	return []TableUse{
		{"licenses", ld.licenses.Len(), MaxLicenses},
		{"policies", ld.policyUse.places, MaxPolicies},
		{"large policies", ld.policyUse.large, MaxLargePolicies},
		{"final or revoked licenses", ld.cutoffs.Len(), ld.maxAllCutoffs()},
		{"prices", len(ld.prices), MaxAllPrices},
		{"products", len(ld.products), MaxAllProducts},
		{"price dates", countDates(ld.prices, ld.products), MaxAllDates},
		{"notes", len(ld.notes), MaxAllNotes},
		{"mirrors", len(ld.mirrors), MaxMirrors},
	}
}

func (h *Header) maxAllCutoffs() int {
	if !h.applies(tablesFitManyTenants) {
		return maxAllCutoffsV6
	}
	return MaxAllCutoffs
}

// checkRoomForLicense refuses a license with a new ID if its tenant or the cluster has too many.
func (t *tables) checkRoomForLicense(x *License) *Refusal {
	const full = "license %s was not installed, because %s has reached its limit of %d licenses; remove expired licenses, or replace a license with a file that has the same ID"
	switch {
	case !t.applies(tablesFitManyTenants):
		return t.checkRoomForLicenseV6()
	case len(t.licensesOf(x.Tenant)) >= MaxTenantLicenses:
		return refuse(Invalid, full, x.ID, "tenant "+x.Tenant, MaxTenantLicenses)
	case t.licenses.Len() >= MaxLicenses:
		return refuse(Invalid, full, x.ID, "the cluster", MaxLicenses)
	}
	return nil
}

// policyUse counts the policies that are not empty, and those that are large.
type policyUse struct{ places, large int }

// plus adds a policy to the counts (sign 1), or subtracts it (sign -1). The policy may be nil.
func (u policyUse) plus(p *Policy, sign int) policyUse {
	if p == nil || p.empty() {
		return u
	}
	u.places += sign
	items := len(p.Rules) + len(p.Groups) + len(p.FoldCaseOf)
	for _, g := range p.Groups {
		items += len(g.Members)
	}
	if p.size()+len(p.Text)+items*policyItemBytes > MaxSmallPolicy {
		u.large += sign
	}
	return u
}

func (p *Policy) empty() bool {
	return len(p.Rules) == 0 && len(p.Groups) == 0 && len(p.FoldCaseOf) == 0 && !p.FoldCase && p.Text == ""
}

func (t *tables) countPolicies() (u policyUse) {
	for p := range t.policies.All {
		u = u.plus(p, 1)
	}
	return u
}

// checkRoomForPolicy refuses a policy that needs a place in a full table.
func (ld *Ledger) checkRoomForPolicy(p *Policy) *Refusal {
	after := ld.policyUse.plus(ld.policyOf(p.Tenant), -1).plus(p, 1)
	switch {
	case !ld.applies(tablesFitManyTenants):
		return ld.checkRoomForPolicyV6(p)
	case after.places > MaxPolicies:
		return refuse(Invalid, "the policy was not applied, because the cluster has reached its limit of %d policies; apply the empty policy {} for tenants that no longer need one", MaxPolicies)
	case after.large > MaxLargePolicies:
		return refuse(Invalid, "the policy was not applied, because the cluster has reached its limit of %d policies that are larger than %d KiB; shorten the policy or its comments",
			MaxLargePolicies, MaxSmallPolicy>>10)
	}
	return nil
}

// dropEmptyPolicies frees the places of empty policies once the table needs them. Until then, an empty policy is kept, so
// that its tenant's policy versions keep increasing.
func (ld *Ledger) dropEmptyPolicies() {
	if ld.policies.Len() <= MaxPolicies {
		return
	}
	for p := range ld.policies.All {
		if p.empty() {
			ld.setPolicy(p.Tenant, nil)
			delete(ld.compiled.tenants, p.Tenant)
		}
	}
}
