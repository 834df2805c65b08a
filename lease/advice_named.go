package lease

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease/names"
)

// maxListedUsers limits the names in one list of a finding.
const maxListedUsers = 50

// namedFindings says who has the places of each named product, and which floating seats only they can reach. A later period
// adds only the findings that differ from those of the period before it.
func namedFindings(periods []namedPeriod, holders floatingHolders) (list []Finding) {
	var previous map[Finding]bool
	for n, period := range periods {
		var findings []Finding
		var unnamed []string
		for _, p := range period.places {
			if p.Unnamed() {
				unnamed = append(unnamed, p.Name())
				if len(unnamed) > maxWarningsOfAKind {
					continue
				}
			}
			f := Finding{Rule: -1, Group: -1, Means: period.ld.productName(p) + " is licensed for " + Plural(p.Count, "named user")}
			f.Severity, f.Now = p.list.describe(p.Feature)
			findings = append(findings, f)
			if names := period.ld.excludedFrom(p); len(names) > 0 {
				findings = append(findings, Finding{Rule: -1, Group: -1, Severity: FindingWarning, Means: "an exclude rule frees no place of " + period.ld.productName(p),
					Now: "these users have a place that they cannot use: " + nameList(names) + "; remove them from the include rules or groups instead"})
			}
		}
		findings = append(findings, otherProducts(unnamed, "named seats without any names")...)
		findings = append(findings, closedSeatFindings(periods[n:])...)
		findings = append(findings, holders.findings(period)...)
		current := map[Finding]bool{}
		for _, f := range findings {
			known := previous[f] || current[f]
			current[f] = true
			if period.from != "" {
				f.Means = "from " + period.from + ", " + f.Means
			}
			if !known {
				list = append(list, f)
			}
		}
		previous = current
	}
	return list
}

// otherProducts returns one warning for the products after the first maxWarningsOfAKind of a list, if there are any.
func otherProducts(names []string, fault string) []Finding {
	if len(names) <= maxWarningsOfAKind {
		return nil
	}
	rest := names[maxWarningsOfAKind:]
	return []Finding{{Rule: -1, Group: -1, Severity: FindingWarning, Means: fault + " also affect " + Plural(len(rest), "other product"),
		Now: someOf(rest[:min(len(rest), maxListedUsers)], len(rest))}}
}

// floatingHolders has the users who hold floating seats of each vendor's feature.
type floatingHolders map[vendorFeature][]Principal

// floatingHolders leaves out the seats of third-party servers, which no installed license ends.
func (ld *Ledger) floatingHolders(tenant string) floatingHolders {
	holders := floatingHolders{}
	add := func(pool poolSlot, slot leaseSlot) {
		if p := ld.pools.At(pool); p.Tenant == tenant && !p.NamedUsers && !p.mirrored() {
			key := vendorFeature{tenant, p.Vendor, p.Feature}
			holders[key] = append(holders[key], ld.holderOf(slot))
		}
	}
	ld.eachCharge(func(charge chargeSlot, ch *chargeRow) bool {
		for _, slot := range ld.members(charge) {
			add(ch.Pool, slot)
		}
		return true
	})
	ld.eachDraw(func(draw drawSlot, d *drawRow) bool {
		for _, slot := range ld.leasesOn(draw) {
			add(d.Pool, slot)
		}
		return true
	})
	return holders
}

// findings names the holders who can use no pool of their feature in a future period, because all of them have named seats.
func (holders floatingHolders) findings(period namedPeriod) (list []Finding) {
	ld := period.ld
	for _, p := range period.places {
		if period.from == "" || p.Unnamed() { // other findings cover these cases
			continue
		}
		pools := ld.poolIndex.ofFeature(featureKey{p.Tenant, p.Feature})
		served := func(who Principal) bool {
			return slices.ContainsFunc(pools, func(i poolSlot) bool {
				return ld.pools.At(i).Vendor == p.Vendor && ld.hasSeats(i) && !ld.lacksPlace(i, who)
			})
		}
		var names []string
		for _, who := range holders[vendorFeature{p.Tenant, p.Vendor, p.Feature}] {
			if !served(who) {
				names = append(names, who.User)
			}
		}
		names = slices.Compact(slices.Sorted(slices.Values(names)))
		if len(names) > 0 {
			p.Variant = "" // the finding concerns all editions
			list = append(list, Finding{Rule: -1, Group: -1, Severity: FindingWarning, Means: ld.productName(p) + " has no floating seats",
				Now: "these current holders will have no place: " + someOf(names[:min(len(names), maxListedUsers)], len(names))})
		}
	}
	return list
}

// productName adds the vendor to the name of a product if several have its feature.
func (ld *Ledger) productName(p Places) string {
	otherVendor := func(i poolSlot) bool { return ld.pools.At(i).Vendor != p.Vendor }
	if slices.ContainsFunc(ld.poolIndex.ofFeature(featureKey{p.Tenant, p.Feature}), otherVendor) {
		return p.Name() + " of vendor " + p.Vendor
	}
	return p.Name()
}

// excludedFrom returns the users with a place whom an EXCLUDE rule names for one of the product's valid pools.
func (ld *Ledger) excludedFrom(p Places) (names []string) {
	for _, i := range ld.poolIndex.ofFeature(featureKey{p.Tenant, p.Feature}) {
		x := ld.rulesOf(i)
		if x == nil || x.list != p.list || !ld.hasSeats(i) {
			continue
		}
		for _, rule := range x.rules[RuleExclude] {
			for _, n := range p.list.users.ofSubject[x.tenant.who[rule]] {
				if p.list.placed.has(n) {
					names = append(names, p.list.users.names[n])
				}
			}
		}
	}
	return names
}

// closedSeatFindings warns of the floating seats of the first period that only users with a place can reach. The places of
// later periods count too, because a list that is written in advance already applies to the seats that it will replace.
func closedSeatFindings(periods []namedPeriod) (list []Finding) {
	ld := periods[0].ld
	var features []string
	for _, period := range periods {
		for _, p := range period.places {
			closed := func(i poolSlot) bool {
				return ld.hasSeats(i) && !ld.pools.At(i).NamedUsers && p.list.hasAllOf(ld.rulesOf(i))
			}
			if slices.Contains(features, p.Feature) || !slices.ContainsFunc(ld.poolIndex.ofFeature(featureKey{p.Tenant, p.Feature}), closed) {
				continue
			}
			features = append(features, p.Feature)
			if len(features) <= maxWarningsOfAKind {
				list = append(list, Finding{Rule: -1, Group: -1, Severity: FindingWarning, Means: p.Feature + " also has floating seats",
					Now: fmt.Sprintf(`only users with a place can use them; to open them to everyone, add the include rule {feature: %q, user: "*"}`, p.Feature)})
			}
		}
	}
	return append(list, otherProducts(features, "floating seats that need a place")...)
}

// hasAllOf reports whether a pool has INCLUDE rules, and all users whom they admit have a place.
func (l *namedList) hasAllOf(x *poolRules) bool {
	if x == nil || len(x.rules[RuleInclude]) == 0 {
		return false
	}
	admitsOthers := func(rule uint16) bool {
		kind := x.rule(int(rule)).Who.Type
		subject := x.tenant.who[rule]
		lacksPlace := func(n int) bool { return !l.placed.has(n) }
		return kind != SubjectUser && kind != SubjectGroup || l.users.hasPattern[subject] || slices.ContainsFunc(l.users.ofSubject[subject], lacksPlace)
	}
	return !slices.ContainsFunc(x.rules[RuleInclude], admitsOthers)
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
		return FindingWarning, fmt.Sprintf("no users are named, so these seats cannot be used; name the users in an include rule for %s, "+
			"such as {feature: %[1]q, user: NAME} or {feature: %[1]q, group: GROUP}", feature)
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

// namedFindings returns the findings of today, and of each date on which the licenses change the places. Unless the ledger
// is nil, they also name its holders who will have no place.
func (side *previewSide) namedFindings(tenant string, policy *Policy, current *Ledger) []Finding {
	named := func(x *License) bool {
		return slices.ContainsFunc(x.Entitlements, func(e Entitlement) bool { return e.NamedUsers })
	}
	if !slices.ContainsFunc(side.licenses, named) {
		return nil
	}
	periods := []namedPeriod{side.periodOn(tenant, policy, calendarDate{at: side.Calendar})}
	for _, date := range side.namedDates(current != nil) {
		periods = append(periods, side.periodOn(tenant, policy, date))
	}
	var holders floatingHolders
	if current != nil && len(periods) > 1 {
		holders = current.floatingHolders(tenant)
	}
	return namedFindings(periods, holders)
}

// NamedUserFindings says who has the places of the named products that a license changes, once it is installed. It also
// describes the places after the license has started and the seats that it renews have ended, if they are different.
func (v *View) NamedUserFindings(x *License) []Finding {
	whole, names := v.wholePreview(x)
	if whole == nil {
		return nil
	}
	return whole.narrowedTo(names).after.namedFindings(x.Tenant, v.t.policyOf(x.Tenant), nil)
}

// Mentions describes the groups and rules that name a verified user without a wildcard.
func (p *Policy) Mentions(user string) string {
	same := func(listed string) bool { return names.User(listed).Matches(names.VerifiedUser(user)) }
	var list []string
	for _, g := range p.Groups {
		if !g.Hosts && slices.ContainsFunc(g.Members, same) {
			list = append(list, "the group "+g.Name)
		}
	}
	for i := range p.Rules {
		if r := &p.Rules[i]; r.Who.Type == SubjectUser && same(r.Who.Name) {
			list = append(list, fmt.Sprintf("the rule %q", r.Explain()))
		}
	}
	return someOf(list[:min(len(list), maxListedUsers)], len(list))
}
