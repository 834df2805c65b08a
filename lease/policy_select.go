package lease

import (
	"regexp"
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
	// ofPool is set if the selector consists only of VARIANT, VERSION and VENDOR terms. All of them must match.
	ofPool *poolSelector
}

// poolSelector is the parsed form of a selector such as "cad:VARIANT=pro:VERSION=2027.0". Empty fields match every pool.
type poolSelector struct{ variant, version, vendor string }

// poolTerm matches the start of each term of a poolSelector.
var poolTerm = regexp.MustCompile(`(?i):(VARIANT|VERSION|VENDOR)=`)

// withPoolTerms parses the VARIANT, VERSION and VENDOR terms of a selector that starts with one of them.
func (s selector) withPoolTerms() selector {
	if s.key != "VARIANT" && s.key != "VERSION" && s.key != "VENDOR" || s.value == "" {
		return s
	}
	text := ":" + s.key + "=" + s.value
	values := poolTerm.Split(text, -1)[1:]
	if slices.Contains(values, "") {
		return s
	}
	s.ofPool = &poolSelector{}
	for i, term := range poolTerm.FindAllStringSubmatch(text, -1) {
		switch strings.ToUpper(term[1]) {
		case "VARIANT":
			s.ofPool.variant = values[i]
		case "VERSION":
			s.ofPool.version = values[i]
		default:
			s.ofPool.vendor = values[i]
		}
	}
	return s
}

func (s *poolSelector) matches(vendor, version, variant string) bool {
	sameVersion := s.version == "" || CheckVersion(s.version) == nil && CompareVersions(s.version, version) == 0
	sameVariant := s.variant == "" || s.variant == variant || variantHas(variant, "VARIANT="+s.variant)
	return sameVersion && sameVariant && (s.vendor == "" || s.vendor == vendor)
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
		return selector{name: before[:at], key: key, value: value, keyed: true}
	case key != "VERSION" && key != "VENDOR":
		return selector{name: s}
	}
	return splitAtFirstColon(s)
}

func splitAtFirstColon(s string) selector {
	name, rest, keyed := strings.Cut(s, ":")
	key, value, _ := strings.Cut(rest, "=")
	return selector{name: name, key: strings.ToUpper(key), value: value, keyed: keyed}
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
	case s.ofPool != nil:
		return s.ofPool.matches(vendor, version, variant)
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
	namesLine := s.name == line.Feature
	if namesLine && s.matchesTerms(vendor, line.Version, line.Variant) {
		return true
	}
	return (namesLine || s.name == feature) && s.matchesAttribute(line)
}

// Selects reports whether the rule applies to a vendor's license line. If the line is a package, the rule also applies
// if it names a component together with an attribute of the package.
func (r *Rule) Selects(vendor string, line *Entitlement) bool {
	s := selectorOf(r.Feature).withPoolTerms()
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
		startsTerm := before == "" || strings.HasSuffix(before, " ")
		validKey := keyed && next != "" && !strings.ContainsFunc(next, invalidKeyRune)
		endsTerm := after == "" || after[0] == ' ' && validKey
		if startsTerm && endsTerm {
			return true
		}
		rest = after
	}
}

func invalidKeyRune(r rune) bool { return (r < 'A' || r > 'Z') && r != '_' }

// ruleApplies reports whether a rule applies to a pool. otherLines counts the license lines in the pool that the
// rule does not select.
func (ld *Ledger) ruleApplies(t *tenantRules, rule uint16, pool poolSlot) (reached bool, otherLines int) {
	r := &t.policy.Rules[rule]
	s := t.selectors[rule]
	p := ld.pools.At(pool)
	switch {
	case r.Vendor != "" && r.Vendor != p.Vendor:
		return false, 0
	case r.Kind == RuleReserve && p.NamedUsers: // a reservation that is meant for floating seats would lock out a named user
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
