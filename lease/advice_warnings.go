package lease

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// This file warns of license changes that the vendor or the administrator probably does not intend.

// InstallWarnings lists the effects of installing a license that its vendor probably does not intend.
func (v *View) InstallWarnings(x *License) []string {
	return v.installWarnings(x, v.t.policyOf(x.Tenant))
}

// InstallWarningsWithoutRules is like InstallWarnings, for a reader who may not know the policy's rules.
func (v *View) InstallWarningsWithoutRules(x *License) []string { return v.installWarnings(x, nil) }

func (v *View) installWarnings(x *License, policy *Policy) (list []string) {
	installed := v.t.findLicense(x)
	if installed != nil && x.Issued < installed.Issued {
		list = append(list, fmt.Sprintf("this file was issued on %s, and replaces a newer one from %s; check that your contract with %s still covers it",
			dayText(x.Issued), dayText(installed.Issued), x.Vendor))
	}
	if c := v.t.findCutoff(x, Revocation); c != nil && !x.Revoked && x.Issued <= c.Issued {
		list = append(list, fmt.Sprintf("%s revoked license %s on %s; check that your contract still covers it", x.Vendor, x.ID, dayText(c.Issued)))
	}
	if x.Revoked && installed == nil && v.t.findCutoff(x, Revocation) == nil {
		list = append(list, fmt.Sprintf("no license %s of %s is installed, so this revocation removes no seats; check the license ID", x.ID, x.Vendor))
	}
	revived := v.revived(x.Tenant, func(old *License) bool { return compareLicenses(old, x) == 0 }, x)
	return slices.Concat(list, v.effectWarnings(x, policy), x.Warnings(v.t.licensesOf(x.Tenant), v.t.Calendar), v.notSuperseded(x), revived)
}

// notSuperseded names the licenses that keep providing a feature although x probably means to supersede them.
func (v *View) notSuperseded(x *License) []string {
	cutoff := map[string]Date{}
	for i := range x.Entitlements {
		for _, name := range x.Entitlements[i].Supersedes {
			cutoff[name] = max(cutoff[name], x.issued(&x.Entitlements[i]))
		}
	}
	var names []string
	for _, old := range v.t.licensesOf(x.Tenant) {
		if len(cutoff) == 0 || old.Vendor != x.Vendor || old.ID == x.ID {
			continue
		}
		old.eachLine(func(line *Entitlement, pkg string) {
			date, named := cutoff[line.Feature]
			survives := between(old.issued(line), cutoff[cmp.Or(pkg, line.Feature)], date)
			if named && survives && line.StandingAt(v.t.Calendar) != Expired {
				names = append(names, old.ID)
			}
		})
	}
	if len(names) == 0 {
		return nil
	}
	return []string{"this file does not supersede the entries of " + nameList(names) + ", because they have the same issue date or belong to a package or suite that it does not name"}
}

// RemovalWarnings says which superseded licenses would provide seats again after a removal.
func (v *View) RemovalWarnings(c RemoveLicense) []string {
	return v.revived(c.Tenant, func(old *License) bool { return old.ID == c.ID && (c.Vendor == "" || old.Vendor == c.Vendor) })
}

func (v *View) revived(tenant string, removed func(*License) bool, added ...*License) []string {
	t := &v.t
	kept := slices.DeleteFunc(slices.Clone(t.licensesOf(tenant)), removed)
	before := t.superseded(tenant, t.licensesOf(tenant))
	after := t.superseded(tenant, slices.Concat(kept, added))
	var names []string
	for _, x := range kept {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			if now := standing(x, e, after, t.Calendar); standing(x, e, before, t.Calendar) == Superseded && (now == Valid || now == InGrace) {
				names = append(names, x.ID)
				break
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{"superseded entries of " + nameList(names) + " provide seats again; check that your contract still covers them"}
}

// Warnings lists the likely mistakes in a license, given the other licenses that the customer has on a date.
func (x *License) Warnings(others []*License, now Date) (list []string) {
	if x.Revoked {
		return nil
	}
	supersedes := map[string]Date{}
	for i := range x.Entitlements {
		for _, name := range x.Entitlements[i].Supersedes {
			supersedes[name] = max(supersedes[name], x.issued(&x.Entitlements[i]))
		}
	}
	history := tables{Header: Header{Calendar: now}}
	cutoffs := history.superseded(x.Tenant, others)
	replacesFile := false
	var replaced []*License
	var superseded, kept []licenseLine
	for _, old := range others {
		if old.Vendor != x.Vendor || old.Tenant != x.Tenant {
			continue
		}
		if old.ID == x.ID {
			replacesFile = true
			if old.document() == x.document() { // the cluster keeps all signatures of one document
				continue
			}
			replaced = append(replaced, old)
		}
		before := len(superseded)
		for i := range old.Entitlements {
			switch e := &old.Entitlements[i]; {
			case e.StandingAt(now) == Expired:
			case old.ID == x.ID, old.issued(e) < supersedes[e.Feature]:
				superseded = append(superseded, licenseLine{old, e})
			case standing(old, e, cutoffs, now) != Superseded:
				kept = append(kept, licenseLine{old, e})
			}
		}
		if old.ID != x.ID && len(superseded) > before {
			replaced = append(replaced, old)
		}
	}
	return slices.Concat(x.lockedOutPrograms(replaced), x.lostEditions(superseded), x.mixedAttributes(kept), x.separateTokens(kept, now, replacesFile))
}

// licenseLine is an entitlement with its license.
type licenseLine struct {
	license *License
	*Entitlement
}

// lockedOutPrograms describes the programs that accept a replaced license, but not its replacement.
func (x *License) lockedOutPrograms(replaced []*License) (list []string) {
	own := x.Provenance()
	var dropped, bound []string
	for _, old := range replaced {
		had := old.Provenance()
		for key := range strings.FieldsSeq(had.Keys) {
			if !strings.Contains(" "+own.Keys+" ", " "+key+" ") {
				dropped = append(dropped, key)
			}
		}
		if had.Bound && !own.Bound {
			bound = append(bound, old.ID)
		}
	}
	if len(dropped) > 0 {
		list = append(list, fmt.Sprintf("this file is not signed with %s, unlike the license that it replaces or supersedes; programs that know only a missing key will be denied with %s",
			nameList(dropped), NotGenuine))
	}
	if len(bound) > 0 {
		list = append(list, fmt.Sprintf("this file is not bound to the cluster's key, unlike %s, which it replaces; programs that require a bound license will be denied with %s",
			nameList(bound), NotGenuine))
	}
	return list
}

// lostEditions describes the variants that a license replaces or supersedes without providing them.
func (x *License) lostEditions(superseded []licenseLine) []string {
	provided := map[[2]string]bool{}
	features := map[string]bool{}
	for i := range x.Entitlements {
		e := &x.Entitlements[i]
		provided[[2]string{e.Feature, e.Variant}] = true
		features[e.Feature] = true
	}
	var lost []string
	for _, e := range superseded {
		if features[e.Feature] && !provided[[2]string{e.Feature, e.Variant}] {
			lost = append(lost, fmt.Sprintf("%s (edition %q, license %s)", e.Feature, e.Variant, e.license.ID))
		}
	}
	if len(lost) == 0 {
		return nil
	}
	return []string{"this file removes the seats of " + nameList(lost) + ", and another edition does not renew them; to keep them, the file must include them"}
}

// mixedAttributes describes the pools in which an entitlement of a license has other attributes than an entitlement that
// is valid at the same time. To stay linear, it compares each entitlement only with the license's first one for the pool.
func (x *License) mixedAttributes(others []licenseLine) []string {
	first := map[PoolKey]*Entitlement{}
	var features []string
	compare := func(l licenseLine) {
		k := l.license.poolKey(l.Entitlement)
		k.Partition = 0
		e := first[k]
		switch {
		case e == nil && l.license == x:
			first[k] = l.Entitlement
		case e != nil && !slices.Equal(e.Attributes, l.Attributes) && !e.endsBefore(l.Entitlement) && !l.endsBefore(e):
			features = append(features, e.Feature)
		}
	}
	for i := range x.Entitlements {
		compare(licenseLine{x, &x.Entitlements[i]})
	}
	for _, l := range others {
		compare(l)
	}
	if len(features) == 0 {
		return nil
	}
	return []string{"entries with different attributes share a pool of " + nameList(features) +
		", so the attributes that a program gets depend on its seat; to let programs choose, give each value an edition of its own with the field variant"}
}

func (e *Entitlement) endsBefore(other *Entitlement) bool {
	return e.Expiry != 0 && e.Expiry <= other.Start
}
