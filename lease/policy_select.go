package lease

import (
	"slices"
	"strings"
	"time"
)

// Which pools a rule reaches. A rule names licence lines, but the seats of a pool are not told apart,
// so it reaches every pool to which such a line gives seats now.

// selector is Rule.Feature taken apart.
type selector struct {
	name, key, value string
	keyed            bool
}

// SplitSelector takes NAME or NAME:KEY=VALUE apart. A name may have colons. keyed says that more than a
// name is meant, also by the mistakes cad:2026.0 and cad:VERSION, whose value is empty.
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

// needsLines reports whether the key of a pool may be too little to decide.
func (s selector) needsLines() bool { return s.keyed && s.key != "VERSION" && s.key != "VENDOR" }

// matchesTerms compares KEY=VALUE with what all lines of a pool have in common.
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

// matchesAttribute compares KEY=VALUE with what a single line has.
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

// selectsLine reports whether the selector means the seats of a feature that a line gives: by the
// line's own name, which may be a package's, or by the feature's name and an attribute.
func (s selector) selectsLine(vendor string, line *Entitlement, feature string) bool {
	return s.name == line.Feature && s.matchesTerms(vendor, line.Version, line.Variant) ||
		(s.name == line.Feature || s.name == feature) && s.matchesAttribute(line)
}

// Selects reports whether the rule names a vendor's licence line, or one of its components with an
// attribute of the line.
func (r *Rule) Selects(vendor string, line *Entitlement) bool {
	s := selectorOf(r.Feature)
	return s.selectsLine(vendor, line, line.Feature) ||
		slices.ContainsFunc(line.Package.Components, func(c Component) bool { return s.selectsLine(vendor, line, c.Feature) })
}

// variantHas says whether a term stands in a variant, which has them in a row: HOSTID=any
// VENDOR_STRING=site A.
func variantHas(variant, term string) bool {
	for rest := variant; ; {
		before, after, found := strings.Cut(rest, term)
		if !found {
			return false
		}
		next, _, keyed := strings.Cut(strings.TrimPrefix(after, " "), "=")
		if (before == "" || strings.HasSuffix(before, " ")) && (after == "" || after[0] == ' ' && keyed && next != "" && !strings.ContainsFunc(next, notOfKey)) {
			return true
		}
		rest = after
	}
}

func notOfKey(r rune) bool { return (r < 'A' || r > 'Z') && r != '_' }

// judgedOnSuite reports whether a rule for a suite is judged on the suite's own seats, which its
// components pay with. Other rules pass on to the components.
func (k RuleKind) judgedOnSuite() bool {
	return k == RuleInclude || k == RuleMax || k == RuleReserve || k == RuleMaxOverdraft || k == RuleSoftLimit
}

// indexRules finds the features that each rule may reach: the one it names, and the components of
// packages of that name.
func (b *Book) indexRules(t *tenantRules) {
	split := selectorOf
	if !b.corrects(rulesSelectLines) {
		split = splitAtFirstColon
	}
	packages := b.packagesOf(t.policy.Tenant)
	for i := range t.policy.Rules {
		r := &t.policy.Rules[i]
		s := split(r.Feature)
		features := []string{s.name}
		for _, line := range packages[s.name] {
			for _, c := range line.Package.Components {
				if !line.Package.Suite || !r.Kind.judgedOnSuite() {
					features = append(features, c.Feature)
				}
			}
		}
		slices.Sort(features)
		features = slices.Compact(features)
		t.selectors, t.features = append(t.selectors, s), append(t.features, features)
		if r.Feature == "" {
			t.every = append(t.every, uint16(i))
			continue
		}
		for _, name := range features {
			t.named[name] = append(t.named[name], uint16(i))
		}
	}
}

// packagesOf returns a tenant's package lines by name.
func (b *Book) packagesOf(tenant string) map[string][]*Entitlement {
	if !b.corrects(rulesSelectLines) {
		return nil
	}
	packages := map[string][]*Entitlement{}
	from, _ := b.findLicence(&Licence{Tenant: tenant})
	for _, x := range b.licences[from:] {
		if x.Tenant != tenant {
			break
		}
		for i := range x.Entitlements {
			if e := &x.Entitlements[i]; len(e.Package.Components) > 0 {
				packages[e.Feature] = append(packages[e.Feature], e)
			}
		}
	}
	return packages
}

// rulesDependOnLines reports whether a change of licences or dates can change which pools a rule reaches.
func (b *Book) rulesDependOnLines() bool {
	if !b.corrects(rulesSelectLines) {
		return false
	}
	for tenant, t := range b.compiled.tenants {
		for i, s := range t.selectors {
			if s.needsLines() || len(t.features[i]) > 1 || b.packages[featureKey{tenant, s.name}] != "" {
				return true
			}
		}
	}
	return false
}

// reaches reports whether a rule applies to a pool, and to how many lines of it that it does not name.
func (b *Book) reaches(t *tenantRules, rule uint16, pool uint32) (reached bool, otherLines int) {
	r, s, p := &t.policy.Rules[rule], t.selectors[rule], b.pools.At(pool)
	switch {
	case r.Vendor != "" && r.Vendor != p.Vendor:
		return false, 0
	case r.Feature == "", s.name == p.Feature && s.matchesTerms(p.Vendor, p.Version, p.Variant):
		return true, 0
	case !b.corrects(rulesSelectLines), s.name != p.Feature && p.Draw.Suite && r.Kind.judgedOnSuite():
		return false, 0
	}
	for _, line := range b.state[pool].lines {
		if s.selectsLine(p.Vendor, line, p.Feature) {
			reached = true
		} else {
			otherLines++
		}
	}
	return reached, otherLines
}
