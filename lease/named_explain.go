package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// maxListedUsers limits the names in one list of a finding.
const maxListedUsers = 50

// namedFindings says who has the places of each named product. The receiver must come from withPolicy.
func (ld *Ledger) namedFindings(tenant string) (list []Finding) {
	products := ld.namedProducts(tenant)
	byName := func(x, y familyKey) int {
		return cmp.Or(cmp.Compare(x.feature, y.feature), cmp.Compare(x.variant, y.variant), cmp.Compare(x.vendor, y.vendor), compareBool(x.suite, y.suite))
	}
	for _, product := range slices.SortedFunc(maps.Keys(products), byName) {
		l := ld.rulesOf(products[product][0]).list
		if l.places == 0 {
			continue
		}
		name := editionText(product.feature, product.variant)
		otherVendor := func(i poolSlot) bool { return ld.pools.At(i).Vendor != product.vendor }
		if slices.ContainsFunc(ld.poolIndex.ofFeature(featureKey{tenant, product.feature}), otherVendor) {
			name += " of vendor " + product.vendor
		}
		f := Finding{Rule: -1, Group: -1, Means: name + " is licensed for " + countText(l.places, "named user")}
		f.Severity, f.Now = l.describe(product.feature)
		list = append(list, f)
	}
	return list
}

func (l *namedList) describe(feature string) (Severity, string) {
	var placed, rest []string
	count := 0
	for n := range l.each() {
		names := &placed
		if count >= l.places {
			names = &rest
		}
		if len(*names) < maxListedUsers {
			*names = append(*names, l.users.names[n])
		}
		count++
	}
	switch {
	case count == 0:
		return FindingWarning, "no users are named, so these seats cannot be used; name the users in an include rule for " + feature
	case count > l.places:
		return FindingWarning, fmt.Sprintf("%d named (%s), 0 free; no place is left for %s", l.places, someOf(placed, l.places), someOf(rest, count-l.places))
	}
	return FindingOK, fmt.Sprintf("%d named (%s), %d free", count, someOf(placed, count), l.places-count)
}

// someOf lists the first names of a total.
func someOf(names []string, total int) string {
	text := strings.Join(names, ", ")
	if total > len(names) {
		text += fmt.Sprintf(" and %d more", total-len(names))
	}
	return text
}

// NamedUserFindings says who has the places of the named products that a license changes, once it is installed. It also
// describes the places after the license has started and the seats that it renews have ended, if they are different.
func (v *View) NamedUserFindings(x *License) (list []Finding) {
	named := func(x *License) bool {
		return slices.ContainsFunc(x.Entitlements, func(e Entitlement) bool { return e.NamedUsers })
	}
	if !named(x) && !slices.ContainsFunc(v.t.licensesOf(x.Tenant), named) {
		return nil
	}
	whole, names := v.wholePreview(x)
	if whole == nil {
		return nil
	}
	p := whole.narrowedTo(names)
	policy := cmp.Or(v.t.policyOf(x.Tenant), &Policy{Tenant: x.Tenant})
	findingsOn := func(date Date) []Finding {
		ld := p.count(&p.after, date)
		return ld.withPolicy(ld.compileTenant(policy)).namedFindings(x.Tenant)
	}
	today := findingsOn(v.t.Calendar)
	list = today
	later := calendarDate{at: p.takeoverDate()}
	for i := range x.Entitlements {
		if e := &x.Entitlements[i]; e.NamedUsers {
			later = calendarDate{max(later.at, e.Start), e.Zone}
		}
	}
	for _, f := range findingsOn(later.at) {
		if !slices.Contains(today, f) {
			f.Means = "from " + later.String() + ", " + f.Means
			list = append(list, f)
		}
	}
	return list
}
