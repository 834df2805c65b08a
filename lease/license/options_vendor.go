package license

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// An options file belongs to one vendor's daemon; a policy holds the rules for all vendors of a tenant.

// VendorNames lists the features and packages of a tenant by vendor.
type VendorNames map[string][]string

func (v VendorNames) has(vendor string, r lease.Rule) bool {
	name, _, _, _ := lease.SplitSelector(r.Feature)
	return slices.Contains(v[vendor], name)
}

// Candidates returns the vendors that an options file may belong to: those that have every licensed
// feature that it names, narrowed by a vendor's name in the name of the file.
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
	// A file that names only unknown features is of a vendor whose licence is still to come.
	if slices.ContainsFunc(rules, func(r lease.Rule) bool { return r.Feature != "" }) && len(vendors) > 0 &&
		!slices.ContainsFunc(rules, func(r lease.Rule) bool { return v.has(vendors[0], r) }) {
		return nil
	}
	return vendors
}

// Merge returns the policy in which the rules and groups of a vendor's options file replace what old says
// about that vendor; the vendor "" stands for the rules that name none. The file's rules and groups keep
// their indexes. removed are the rules that hold no longer.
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

// replaces reports whether a vendor's options file takes the place of a rule: one that such a file can
// express, and that reaches no other vendor.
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

// mergeGroups adds to a file's policy the old groups that stay. A group of the file whose name is taken
// by one of them gets the vendor's name as a suffix.
func mergeGroups(p *lease.Policy, old []lease.PolicyGroup, kept []lease.Rule, foldCase bool, vendor string) {
	inUse := func(g lease.PolicyGroup) bool {
		return slices.ContainsFunc(kept, func(r lease.Rule) bool {
			return r.Who.Type >= lease.SubjectGroup && strings.EqualFold(r.Who.Name, g.Name)
		})
	}
	old, asWritten := slices.Clone(old), slices.Clone(p.Rules)
	for i := range p.Groups {
		g := &p.Groups[i]
		name := g.Name
		for g.Vendor = vendor; ; g.Name += "_" + vendor {
			at := slices.IndexFunc(old, func(x lease.PolicyGroup) bool {
				return x.Name == g.Name || p.FoldCase && strings.EqualFold(x.Name, g.Name)
			})
			if at < 0 {
				break
			}
			if x := old[at]; x.Vendor == vendor || x.Vendor == "" && !inUse(x) {
				g.Priority, old = x.Priority, slices.Delete(old, at, at+1)
				break
			}
		}
		for n, r := range asWritten {
			if r.Who.Type >= lease.SubjectGroup && (r.Who.Name == name || foldCase && strings.EqualFold(r.Who.Name, name)) {
				p.Rules[n].Who.Name = g.Name
			}
		}
	}
	p.Groups = append(p.Groups, slices.DeleteFunc(old, func(g lease.PolicyGroup) bool { return g.Vendor == vendor && !inUse(g) })...)
}
