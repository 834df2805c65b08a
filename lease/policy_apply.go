package lease

import (
	"cmp"
	"reflect"
	"slices"
)

// AnyVersion is the value of ApplyPolicy.Expected that replaces the active policy regardless of its version.
const AnyVersion = ^uint64(0)

// ApplyPolicy atomically replaces a tenant's policy. If the new policy equals the active one, nothing changes
// and the version stays the same.
type ApplyPolicy struct {
	Policy Policy
	// Expected is the policy version that the sender expects to replace, or 0 if the sender expects no policy.
	// AnyVersion skips this check.
	Expected uint64
	By       string // who asked, for the audit trail
}

func (ApplyPolicy) isCommand() {}

func (ld *Ledger) applyPolicy(c ApplyPolicy) Reply {
	p := c.Policy
	if p.Tenant == "" {
		p.Tenant = DefaultTenant
	}
	if r := checkName("tenant", p.Tenant, false); r != nil {
		return Reply{Refusal: r}
	}
	at, found := ld.findPolicy(p.Tenant)
	p.Version = 0
	if found {
		p.Version = ld.policies[at].Version
	}
	if c.Expected != AnyVersion && c.Expected != p.Version {
		return Reply{Refusal: refuse(StaleRequest, "the policy was not applied, because the active policy of tenant %s has version %d, not %d; review it with `seatkeeper policy show` and apply again", p.Tenant, p.Version, c.Expected)}
	}
	if found && reflect.DeepEqual(*ld.policies[at], p) {
		return Reply{PolicyVersion: p.Version, PolicySame: true}
	}
	if r := cmp.Or(p.Check(), ld.checkNamesV3(&p), ld.checkGroupNamesV4(&p)); r != nil {
		r.Message += "; nothing changed"
		return Reply{Refusal: r}
	}
	if !found && len(ld.policies) >= MaxPolicies {
		return Reply{Refusal: refuse(Overloaded, "the cluster has reached its limit of %d policies", MaxPolicies)}
	}
	if ld.applies(mirrorsHaveRecords) {
		if _, _, hidden := SplitHiddenRules(p); hidden { // the command was prepared just before the log version was raised
			return Reply{Refusal: refuse(StaleRequest, "the policy was not applied, because group names that begin with %s are reserved", versionGroup)}
		}
	}
	if ld.applies(expandedSizeIsLimited) {
		if r := ld.checkPolicySize(&p); r != nil {
			r.Message += "; nothing changed"
			return Reply{Refusal: r}
		}
	}
	p.Version++
	list := slices.Clone(ld.policies)
	if found {
		list[at] = &p
	} else {
		list = slices.Insert(list, at, &p)
	}
	ld.policies = list
	ld.compilePolicy(&p)
	ld.groupSiblings(p.Tenant)
	// The policy's overdraft affects which pools a request can wait for, so the waitlists must be rebuilt.
	if !ld.applies(changesStayInTenant) {
		ld.rebuildWaitlists()
	} else {
		ld.rebuildWaitlistsOf(p.Tenant)
	}
	return Reply{PolicyVersion: p.Version}
}

// MaxPolicies bounds the number of tenants that have a policy, because each policy is compiled and kept in
// memory.
const MaxPolicies = 1000

func (t *tables) findPolicy(tenant string) (int, bool) {
	return slices.BinarySearchFunc(t.policies, tenant, func(p *Policy, tenant string) int { return cmp.Compare(p.Tenant, tenant) })
}

// Policy returns the active policy of a tenant, or of the default tenant if tenant is empty. If the tenant has no
// policy, the result has version 0. The caller must not modify the slices in the result.
func (ld *Ledger) Policy(tenant string) Policy {
	if tenant == "" {
		tenant = DefaultTenant
	}
	if at, found := ld.findPolicy(tenant); found {
		return *ld.policies[at]
	}
	return Policy{Tenant: tenant}
}

// Policies returns all policies, sorted by tenant.
func (f *View) Policies() []*Policy { return f.t.policies }

// Policy adds a policy. Policies must be added in the order of their tenants.
func (l *Loader) Policy(p *Policy) {
	if n := len(l.ledger.policies); n > 0 && l.ledger.policies[n-1].Tenant >= p.Tenant {
		l.fail("the policy of tenant %q is out of order", p.Tenant)
	}
	if r := p.Check(); r != nil || p.Version == 0 || p.Tenant == "" {
		l.fail("the policy of tenant %q is not valid", p.Tenant)
		return
	}
	l.ledger.policies = append(l.ledger.policies, p)
}
