package license

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// An options file applies to one vendor, but a policy holds the rules for all vendors of a tenant. This file
// merges options files into a policy.

// VendorNames lists the features and packages of a tenant by vendor.
type VendorNames map[string][]string

func (v VendorNames) has(vendor string, r lease.Rule) bool {
	name, _, _, _ := lease.SplitSelector(r.Feature)
	return slices.Contains(v[vendor], name)
}

// Candidates returns the vendors that an options file may belong to. A vendor qualifies if it provides every licensed
// feature that the file mentions. If the file's name includes the name of a qualifying vendor, only the vendors named
// there are returned.
func (v VendorNames) Candidates(file string, rules []lease.Rule) (vendors []string) {
	for vendor := range v {
		vendors = append(vendors, vendor)
	}
	slices.Sort(vendors)
	all := slices.Clone(vendors)
	for _, r := range rules {
		if slices.ContainsFunc(all, func(vendor string) bool { return v.has(vendor, r) }) {
			vendors = slices.DeleteFunc(vendors, func(vendor string) bool { return !v.has(vendor, r) })
		}
	}
	words := strings.FieldsFunc(strings.ToLower(filepath.Base(file)), func(r rune) bool { return strings.ContainsRune(".- ", r) })
	if named := slices.DeleteFunc(slices.Clone(vendors), func(vendor string) bool { return !slices.Contains(words, strings.ToLower(vendor)) }); len(named) > 0 {
		return named
	}
	// If a file mentions only unknown features, assume that its vendor's license is not installed yet.
	if slices.ContainsFunc(rules, func(r lease.Rule) bool { return r.Feature != "" }) && len(vendors) > 0 &&
		!slices.ContainsFunc(rules, func(r lease.Rule) bool { return v.has(vendors[0], r) }) {
		return nil
	}
	return vendors
}

// Merge returns a copy of the old policy, with one vendor's rules and groups replaced by those from the vendor's
// options file. If the vendor is empty, Merge replaces the rules that name no vendor. The rules and groups from the
// file have the same indexes in the result as in the file. The second result lists the old rules that no longer apply.
func (v VendorNames) Merge(old, file lease.Policy, vendor string) (p lease.Policy, removed []lease.Rule) {
	p = lease.Policy{Tenant: old.Tenant, Groups: slices.Clone(file.Groups), Rules: slices.Clone(file.Rules)}
	var kept []lease.Rule
	for _, r := range old.Rules {
		if v.replaces(vendor, r) {
			removed = append(removed, r)
		} else {
			kept = append(kept, r)
		}
	}
	p.FoldCase = old.FoldCase && slices.ContainsFunc(kept, func(r lease.Rule) bool { return r.Vendor == "" }) || file.FoldCase && vendor == ""
	p.FoldCaseOf = slices.DeleteFunc(slices.Clone(old.FoldCaseOf), func(x string) bool { return x == vendor })
	if file.FoldCase && vendor != "" {
		p.FoldCaseOf = slices.Insert(p.FoldCaseOf, 0, vendor)
	}
	for i := range p.Rules {
		p.Rules[i].Vendor = vendor
	}
	mergeGroups(&p, old.Groups, kept, file.FoldCase, vendor)
	removed = slices.DeleteFunc(removed, func(r lease.Rule) bool { r.Vendor = vendor; return slices.Contains(p.Rules, r) })
	p.Rules = append(p.Rules, kept...)
	return p, removed
}

// replaces reports whether importing a vendor's options file replaces an existing rule. A rule is replaced if it
// applies only to that vendor and is of a kind that options files support.
func (v VendorNames) replaces(vendor string, r lease.Rule) bool {
	switch r.Kind {
	case lease.RuleProfile, lease.RuleMinCheckout, lease.RuleMinKill, lease.RuleSoftLimit:
		return false
	}
	if r.Vendor != "" || vendor == "" {
		return r.Vendor == vendor
	}
	for other := range v {
		if other != vendor && (r.Feature == "" || v.has(other, r)) {
			return false
		}
	}
	return r.Feature == "" || v.has(vendor, r)
}

// mergeGroups adds the groups that are kept from the old policy to the policy built from an options file. If a group
// in the file has the same kind and name as an old group, the vendor's name is appended to the name of the file's
// group.
func mergeGroups(p *lease.Policy, old []lease.PolicyGroup, kept []lease.Rule, foldCase bool, vendor string) {
	inUse := func(g lease.PolicyGroup) bool {
		return slices.ContainsFunc(kept, func(r lease.Rule) bool {
			return r.Who.Type == g.SubjectType() && strings.EqualFold(r.Who.Name, g.Name)
		})
	}
	old, asWritten := slices.Clone(old), slices.Clone(p.Rules)
	for i := range p.Groups {
		g := &p.Groups[i]
		name := g.Name
		for g.Vendor = vendor; ; g.Name += "_" + vendor {
			at := slices.IndexFunc(old, func(x lease.PolicyGroup) bool {
				sameName := x.Name == g.Name || p.FoldCase && strings.EqualFold(x.Name, g.Name)
				return x.Hosts == g.Hosts && sameName
			})
			if at < 0 {
				break
			}
			if x := old[at]; x.Vendor == vendor || x.Vendor == "" && !inUse(x) {
				g.Priority = x.Priority
				old = slices.Delete(old, at, at+1)
				break
			}
		}
		for n, r := range asWritten {
			sameName := r.Who.Name == name || foldCase && strings.EqualFold(r.Who.Name, name)
			if r.Who.Type == g.SubjectType() && sameName {
				p.Rules[n].Who.Name = g.Name
			}
		}
	}
	p.Groups = append(p.Groups, slices.DeleteFunc(old, func(g lease.PolicyGroup) bool { return g.Vendor == vendor && !inUse(g) })...)
}
