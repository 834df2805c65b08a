package lease

import (
	"slices"
	"strings"
	"time"
)

// This file decides which pools a policy rule applies to. A rule selects license lines, but the seats of a pool
// are interchangeable, so the rule applies to every pool that currently gets seats from a selected line.

// selector is the parsed form of Rule.Feature.
type selector struct {
	name, key, value string
	keyed            bool
}

// SplitSelector parses NAME or NAME:KEY=VALUE. A name may contain colons. The last result (keyed) is true if the text
// is more than a plain name. The common mistakes "cad:2026.0" and "cad:VERSION" also count as keyed, and return an
// empty value.
func SplitSelector(s string) (name, key, value string, keyed bool) {
	x := selectorOf(s)
	return x.name, x.key, x.value, x.keyed
}

func selectorOf(s string) selector {
	before, value, valued := strings.Cut(s, "=")
	at := strings.LastIndexByte(before, ':')
	switch key := strings.ToUpper(before[at+1:]); {
	case at < 0, s[0] == ':', len(before) > MaxNameLen, CheckVersion(key) == nil:
	case valued:
		return selector{before[:at], key, value, true}
	case key != "VERSION" && key != "VENDOR":
		return selector{name: s}
	}
	return splitAtFirstColon(s)
}

func splitAtFirstColon(s string) selector {
	name, rest, keyed := strings.Cut(s, ":")
	key, value, _ := strings.Cut(rest, "=")
	return selector{name, strings.ToUpper(key), value, keyed}
}

// needsLines reports whether the selector may depend on individual license lines, instead of only on the pool's vendor
// and version.
func (s selector) needsLines() bool { return s.keyed && s.key != "VERSION" && s.key != "VENDOR" }

// matchesTerms matches KEY=VALUE against the vendor, version and variant, which all lines of a pool have in
// common.
func (s selector) matchesTerms(vendor, version, variant string) bool {
	switch {
	case !s.keyed:
		return true
	case s.key == "VERSION":
		return CheckVersion(s.value) == nil && CompareVersions(s.value, version) == 0
	case s.key == "VENDOR":
		return s.value == vendor
	}
	return variantHas(variant, s.key+"="+s.value)
}

// matchesAttribute matches KEY=VALUE against the attributes or expiry date of one license line.
func (s selector) matchesAttribute(line *Entitlement) bool {
	switch {
	case s.key != "EXPDATE":
		return slices.Contains(line.Attributes, s.key+"="+s.value)
	case line.Expiry == 0:
		return strings.EqualFold(s.value, "permanent")
	}
	lastDay := (line.Expiry - 1).Time().Add(time.Duration(line.Zone) * time.Minute)
	return strings.EqualFold(strings.TrimPrefix(s.value, "0"), lastDay.Format("2-Jan-2006"))
}

// selectsLine reports whether a rule's selector matches a license line that provides the given feature. A selector
// matches if it names the line, which may be a package. A selector also matches if it names the feature together with
// an attribute of the line.
func (s selector) selectsLine(vendor string, line *Entitlement, feature string) bool {
	return s.name == line.Feature && s.matchesTerms(vendor, line.Version, line.Variant) ||
		(s.name == line.Feature || s.name == feature) && s.matchesAttribute(line)
}

// Selects reports whether the rule applies to a vendor's license line. If the line is a package, the rule also applies
// if it names a component together with an attribute of the package.
func (r *Rule) Selects(vendor string, line *Entitlement) bool {
	s := selectorOf(r.Feature)
	return s.selectsLine(vendor, line, line.Feature) ||
		slices.ContainsFunc(line.Package.Components, func(c Component) bool { return s.selectsLine(vendor, line, c.Feature) })
}

// variantHas reports whether a variant contains a KEY=VALUE term. The terms of a variant are separated by
// spaces, and values may contain spaces too, as in "HOSTID=any VENDOR_STRING=site A".
func variantHas(variant, term string) bool {
	for rest := variant; ; {
		before, after, found := strings.Cut(rest, term)
		if !found {
			return false
		}
		next, _, keyed := strings.Cut(strings.TrimPrefix(after, " "), "=")
		if (before == "" || strings.HasSuffix(before, " ")) && (after == "" || after[0] == ' ' && keyed && next != "" && !strings.ContainsFunc(next, invalidKeyRune)) {
			return true
		}
		rest = after
	}
}

func invalidKeyRune(r rune) bool { return (r < 'A' || r > 'Z') && r != '_' }

// appliesToSuiteSeats reports whether this kind of rule, when it names a suite, applies to the suite seats. The other
// kinds of rules apply to the suite's components.
func (k RuleKind) appliesToSuiteSeats() bool {
	return k == RuleInclude || k == RuleMax || k == RuleReserve || k == RuleMaxOverdraft || k == RuleSoftLimit
}

// packageFeatures lists the features that a rule for a package may apply to. The lists are sorted and include the
// package's own name. All rules for the package share the same lists.
type packageFeatures struct {
	all           []string
	outsideSuites []string // without the components of suites; see RuleKind.appliesToSuiteSeats
}

// featuresOf returns the features to which a rule may apply. The caller must not change the slice.
func (t *tenantRules) featuresOf(rule int) []string {
	name := t.selectors[rule].name
	switch pkg := t.packages[name]; {
	case pkg == nil:
		return []string{name}
	case t.policy.Rules[rule].Kind.appliesToSuiteSeats():
		return pkg.outsideSuites
	default:
		return pkg.all
	}
}

// indexRules indexes the rules by the feature or package that they name. The time needed is proportional to the number
// of rules plus the number of package components, not to their product.
func (ld *Ledger) indexRules(t *tenantRules) {
	split := selectorOf
	if !ld.applies(rulesSelectLines) {
		split = splitAtFirstColon
	}
	t.selectors = make([]selector, len(t.policy.Rules))
	for i := range t.policy.Rules {
		feature := t.policy.Rules[i].Feature
		s := split(feature)
		if t.selectors[i] = s; feature == "" {
			t.every = append(t.every, uint16(i))
		} else {
			t.named[s.name] = append(t.named[s.name], uint16(i))
		}
	}
	if ld.applies(rulesSelectLines) {
		t.packages = packagesIn(ld.licensesOf(t.policy.Tenant), func(name string) bool { return t.named[name] != nil })
	}
	ld.indexReservations(t)
}

// packagesIn returns the features of each package, keyed by package name. The wanted function selects which packages to
// include.
func packagesIn(licenses []*License, wanted func(name string) bool) map[string]*packageFeatures {
	packages := map[string]*packageFeatures{}
	for _, x := range licenses {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			if len(e.Package.Components) == 0 || !wanted(e.Feature) {
				continue
			}
			pkg := packages[e.Feature]
			if pkg == nil {
				pkg = &packageFeatures{[]string{e.Feature}, []string{e.Feature}}
				packages[e.Feature] = pkg
			}
			for _, c := range e.Package.Components {
				if pkg.all = append(pkg.all, c.Feature); !e.Package.Suite {
					pkg.outsideSuites = append(pkg.outsideSuites, c.Feature)
				}
			}
		}
	}
	for _, pkg := range packages {
		slices.Sort(pkg.all)
		slices.Sort(pkg.outsideSuites)
		pkg.all, pkg.outsideSuites = slices.Compact(pkg.all), slices.Compact(pkg.outsideSuites)
	}
	return packages
}

// indexReservations finds the RESERVE rules that apply to each feature. The components of a package share one
// list, unless they have other reservations too.
func (ld *Ledger) indexReservations(t *tenantRules) {
	t.reserves = map[string][]uint16{}
	for _, rules := range t.named { // each list ends up sorted, so the order does not matter
		var own []uint16
		for _, i := range rules {
			if t.policy.Rules[i].Kind == RuleReserve {
				own = append(own, i)
			}
		}
		if own = countedReservations(own); len(own) == 0 {
			continue
		}
		for _, feature := range t.featuresOf(int(own[0])) {
			list := own
			if others := t.reserves[feature]; others != nil {
				list = slices.Concat(others, own)
				slices.Sort(list)
				list = countedReservations(list)
			}
			t.reserves[feature] = list
		}
	}
}

// countedReservations shortens a sorted list of RESERVE rules to the maximum number that one feature may have. Only a
// policy that was applied before log version 5 can exceed the limit.
func countedReservations(rules []uint16) []uint16 { return rules[:min(len(rules), MaxReservations)] }

// rulesDependOnLines reports whether a tenant's rules may apply to different pools after a license is installed, is
// removed, starts or expires.
func (ld *Ledger) rulesDependOnLines(t *tenantRules) bool {
	if !ld.applies(rulesSelectLines) {
		return false
	}
	dependsOnLines := func(s selector) bool {
		return s.needsLines() || ld.poolIndex.packageNamed(t.policy.Tenant, s.name) != nil
	}
	return len(t.packages) > 0 || slices.ContainsFunc(t.selectors, dependsOnLines)
}

// ruleApplies reports whether a rule applies to a pool. otherLines counts the license lines in the pool that the
// rule does not select.
func (ld *Ledger) ruleApplies(t *tenantRules, rule uint16, pool poolSlot) (reached bool, otherLines int) {
	r, s, p := &t.policy.Rules[rule], t.selectors[rule], ld.pools.At(pool)
	switch {
	case r.Vendor != "" && r.Vendor != p.Vendor:
		return false, 0
	case r.Feature == "", s.name == p.Feature && s.matchesTerms(p.Vendor, p.Version, p.Variant):
		return true, 0
	case !ld.applies(rulesSelectLines), s.name != p.Feature && p.Draw.Suite && r.Kind.appliesToSuiteSeats():
		return false, 0
	}
	for _, line := range ld.poolIndex.validLines(pool) {
		if s.selectsLine(p.Vendor, line, p.Feature) {
			reached = true
		} else {
			otherLines++
		}
	}
	return reached, otherLines
}
