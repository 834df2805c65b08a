package lease

import (
	"slices"
)

// Limits on the total size of licenses and policies. The lines of a file, the components of a package and the rules of
// a policy each have a separate limit. Those numbers multiply, so the totals need limits too. A node checks the totals
// before it proposes a change. From log version 5 on, the ledger checks them again.
const (
	// MaxLicenseLines bounds the lines of one license, counting each component of a package as a line.
	// Installing the license may create a pool for each line.
	MaxLicenseLines = 10_000
	// MaxTenantLines bounds the lines of all licenses of a tenant, including package components. Every
	// license change visits all of the tenant's lines.
	MaxTenantLines = 30_000
	// MaxPolicyReach limits how many license lines the rules of a policy apply to in total, including the components of
	// packages. A line counts once for each rule. Rules for all features are compiled only once, so they do not count.
	MaxPolicyReach = 1_000_000
)

func (e *Entitlement) expandedLines() int {
	if e.Package.Suite {
		return len(e.Package.Components) + 1
	}
	return max(1, len(e.Package.Components))
}

func countLines(licenses ...*License) (n int) {
	for _, x := range licenses {
		for i := range x.Entitlements {
			n += x.Entitlements[i].expandedLines()
		}
	}
	return n
}

// ExpandedLines returns the number of lines in the license, counting each component of a package. The result must not
// exceed MaxLicenseLines.
func (x *License) ExpandedLines() int { return countLines(x) }

// policySize measures how many license lines and reservations a policy involves with a given set of licenses.
type policySize struct {
	reach int
	// most is the highest number of reservations of any feature, and feature is the first feature that has that many.
	most    int
	feature string
}

func sizeOfPolicy(p *Policy, licenses []*License) (size policySize) {
	rules, reserved := map[string]int{}, map[string]int{}
	for i := range p.Rules {
		r := &p.Rules[i]
		name := selectorOf(r.Feature).name
		if rules[name]++; r.Kind == RuleReserve {
			reserved[name]++
		}
	}
	for _, x := range licenses {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			size.reach += rules[e.Feature] * e.expandedLines()
			for _, c := range e.Package.Components {
				size.reach += rules[c.Feature]
			}
		}
	}
	packages := packagesIn(licenses, func(name string) bool { return reserved[name] > 0 })
	total := map[string]int{}
	for name, n := range reserved {
		features := []string{name}
		if pkg := packages[name]; pkg != nil {
			features = pkg.outsideSuites
		}
		for _, feature := range features {
			total[feature] += n
		}
	}
	for feature, n := range total {
		if n > size.most || n == size.most && feature < size.feature {
			size.most, size.feature = n, feature
		}
	}
	return size
}

// refuse returns a refusal if the policy exceeds a limit and is also larger than the size that the caller tolerates.
// Before log version 5, excess reservations are ignored instead of refused.
func (s policySize) refuse(tolerated policySize, limitReservations bool) *Refusal {
	switch {
	case s.reach > max(MaxPolicyReach, tolerated.reach):
		return refuse(Invalid, "the rules of the policy would apply to %d license entries in total, counting each component of a package; the limit is %d, so combine rules by using groups", s.reach, MaxPolicyReach)
	case limitReservations && s.most > max(MaxReservations, tolerated.most):
		return refuse(Invalid, "feature %s would have %d reservations, including those of its packages; the limit is %d, so reserve seats for groups instead", s.feature, s.most, MaxReservations)
	}
	return nil
}

// checkPolicySize refuses a policy that is too large for its tenant's licenses.
func (t *tables) checkPolicySize(p *Policy) *Refusal {
	return sizeOfPolicy(p, t.licensesOf(p.Tenant)).refuse(policySize{}, t.applies(expandedSizeIsLimited))
}

// checkLicenseSize refuses a license that is too large, alone or with the other licenses and the policy of its tenant.
// A license from an earlier release may already exceed a limit. Its replacement is accepted unless it exceeds the limit
// by more.
func (t *tables) checkLicenseSize(x *License) *Refusal {
	before := t.licensesOf(x.Tenant)
	after, replaced := append(slices.Clone(before), x), 0
	if at, found := slices.BinarySearchFunc(before, x, compareLicenses); found {
		after, replaced = slices.Delete(after, at, at+1), countLines(before[at])
	}
	lines := countLines(x)
	if lines > max(MaxLicenseLines, replaced) {
		return refuse(Invalid, "license %s has %d entries, counting each component of a package; the limit is %d, so ask the vendor to split it", x.ID, lines, MaxLicenseLines)
	}
	if total := countLines(after...); total > MaxTenantLines && lines > replaced {
		return refuse(Invalid, "with license %s, tenant %s would have %d license entries, counting each component of a package; the limit is %d, so remove expired licenses first", x.ID, x.Tenant, total, MaxTenantLines)
	}
	at, found := t.findPolicy(x.Tenant)
	if !found {
		return nil
	}
	size, limitReservations := sizeOfPolicy(t.policies[at], after), t.applies(expandedSizeIsLimited)
	if size.refuse(policySize{}, limitReservations) == nil {
		return nil
	}
	refusal := size.refuse(sizeOfPolicy(t.policies[at], before), limitReservations)
	if refusal != nil {
		refusal.Message = "license " + x.ID + " does not fit the tenant's policy: " + refusal.Message
	}
	return refusal
}
