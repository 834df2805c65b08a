package license

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// This file matches rules in options files to license lines. Both parsers normalize attributes the same way.

func isSignature(key string) bool {
	return strings.HasPrefix(key, "SIGN") || key == "KEY" || key == "AUTH"
}

// attributeValue normalizes a value so that line wrapping does not affect it. A long signature is
// replaced by its digest.
func attributeValue(key, value string) string {
	const longSignature = 24
	words := strings.Fields(value)
	if !isSignature(key) {
		return fit(strings.Join(words, " "))
	}
	if value = strings.ToUpper(strings.Join(words, "")); len(value) > longSignature {
		return "~" + digest(value)
	}
	return fit(value)
}

// keep stores a key and its value as an attribute of the entitlement.
func (f *flexFeature) keep(key, value string) {
	if value = attributeValue(key, value); value != "" {
		f.e.Attributes = append(f.e.Attributes, key+"="+value)
	}
}

// selectorKeys lists the keys that a selector may use, in addition to those in flexVariant and flexSilent.
var selectorKeys = []string{"VENDOR", "KEY", "START", "ISSUED", "DUP_GROUP", "SUITE_DUP_GROUP", "BORROW", "MAX_BORROW_HOURS", "OVERDRAFT", "LINGER",
	"SUPERSEDE", "ASSET_INFO", "DIST_INFO", "USER_INFO", "VENDOR_INFO"}

// selector parses the part of a rule that selects seats: a feature name, "feature:KEY=VALUE", or the quoted
// form "feature KEY=VALUE". It rejects a selector that no license line could match, because an exclusion with
// that selector would silently have no effect.
func selector(w flexWord) (string, error) {
	text := strings.TrimSpace(w.text)
	if name, rest, blank := strings.Cut(text, " "); blank && !strings.Contains(name, "=") {
		if !strings.Contains(rest, "=") {
			return "", fmt.Errorf("%q is neither a name nor NAME:KEY=VALUE", printable(text))
		}
		text = strings.TrimSuffix(name, ":") + ":" + strings.TrimSpace(rest)
	}
	name, key, value, keyed := lease.SplitSelector(text)
	if name == "" {
		return "", errors.New("the feature name is empty")
	}
	if err := checkFeature(name); err != nil || !keyed || value == "" {
		return text, err // Policy.Faults reports the missing value
	}
	value, err := selectorValue(key, value)
	return name + ":" + key + "=" + value, err
}

func selectorValue(key, value string) (string, error) {
	switch _, varies := flexVariant[key]; {
	case key == "VERSION":
		return flexVersion(value)
	case key == "EXPDATE":
		day, never, _, err := flexDate(value)
		if never {
			return "permanent", nil
		}
		return strings.ToLower(day.Format("2-Jan-2006")), err
	case !varies && !slices.Contains(flexSilent, key) && !slices.Contains(selectorKeys, key):
		return "", fmt.Errorf("%q is not a license line key: use a key such as VERSION, EXPDATE, SN, VENDOR_STRING or asset_info", printable(key))
	}
	return attributeValue(key, value), nil
}

// selectors returns one rule for each distinct selector in the site's policy.
func (m *importer) selectors() []lease.Rule {
	if m.options.Policy == nil {
		return nil
	}
	rules := slices.SortedFunc(slices.Values(m.options.Policy.Rules), func(a, b lease.Rule) int { return strings.Compare(a.Feature, b.Feature) })
	return slices.CompactFunc(rules, func(a, b lease.Rule) bool { return a.Feature == b.Feature })
}

// keepSelectedApart gives a license line its own pool if a rule selects that line but not the rest of
// its pool. It does so by changing the line's variant. Lines selected by the same rules stay in one
// pool.
func (m *importer) keepSelectedApart() {
	type pool struct{ vendor, feature, version, variant string }
	pools := map[pool][]*flexFeature{}
	for _, f := range m.features {
		if f.gone {
			continue
		}
		for _, e := range (&lease.Licence{Entitlements: []lease.Entitlement{f.e}}).Lines() {
			if k := (pool{f.vendor, e.Feature, e.Version, e.Variant}); !e.Draw.Suite {
				pools[k] = append(pools[k], f)
			}
		}
	}
	apart := map[*flexFeature][]string{}
	for _, r := range m.selectors() {
		for k, lines := range pools {
			if len(lines) == 1 || r.Feature == k.feature {
				continue
			}
			selected := slices.DeleteFunc(slices.Clone(lines), func(f *flexFeature) bool { return !r.Selects(f.vendor, &f.e) })
			for _, f := range selected {
				if len(selected) < len(lines) && !slices.Contains(apart[f], r.Feature) {
					apart[f] = append(apart[f], r.Feature)
				}
			}
		}
	}
	for f, selectors := range apart {
		names := strings.Join(selectors, ",")
		f.e.Variant = fit(strings.TrimSpace(f.e.Variant + " RULES=" + names))
		f.account.note(f.account.start(), "policy rules select this line as %s, so its seats are kept in a separate pool", printable(names))
	}
}

// dropUnusedAttributes shrinks a document by removing the attributes that no known rule refers to.
func (m *importer) dropUnusedAttributes(lines []*flexFeature) {
	named := map[string]bool{}
	for _, r := range m.selectors() {
		_, key, value, _ := lease.SplitSelector(r.Feature)
		named[key+"="+value] = true
	}
	for _, f := range lines {
		if f.e.Attributes = slices.DeleteFunc(f.e.Attributes, func(a string) bool { return !named[a] }); len(f.e.Attributes) == 0 {
			f.e.Attributes = nil
		}
	}
	a := lines[0].account
	a.note(a.start(), "the document would be too large with all attributes, so it keeps only those used by the rules in --options")
}
