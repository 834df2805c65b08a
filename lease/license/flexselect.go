package license

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// This file matches the rules in options files to license lines. Attributes are normalized in the same way in both
// kinds of file, so that they can be compared.

func isSignature(key string) bool {
	return strings.HasPrefix(key, "SIGN") || key == "KEY" || key == "AUTH"
}

// attributeValue normalizes the value of a license attribute, so that line wrapping does not affect comparisons. A
// long signature is replaced by its hash.
func attributeValue(key, value string) string {
	const longSignature = 24
	words := strings.Fields(value)
	if !isSignature(key) {
		return fit(strings.Join(words, " "))
	}
	value = strings.ToUpper(strings.Join(words, ""))
	if len(value) > longSignature {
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

// selectorKeys lists the attributes that a rule may use to select license lines. The keys in flexVariant and
// flexSilent are also allowed.
var selectorKeys = []string{"VENDOR", "KEY", "START", "ISSUED", "DUP_GROUP", "SUITE_DUP_GROUP", "BORROW", "MAX_BORROW_HOURS", "OVERDRAFT", "LINGER",
	"SUPERSEDE", "ASSET_INFO", "DIST_INFO", "USER_INFO", "VENDOR_INFO"}

// selector parses the part of a rule that says which seats the rule applies to. The accepted forms are a feature name,
// "feature:KEY=VALUE" and the quoted "feature KEY=VALUE". A selector that could never match a license line is
// rejected, because an EXCLUDE rule would otherwise silently have no effect.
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

// keepSelectedApart moves a license line to a separate pool if a rule applies to that line but not to the rest of the
// pool. The move is done by changing the line's variant name. Lines that match the same rules stay in one pool.
func (m *importer) keepSelectedApart() {
	type pool struct{ vendor, feature, version, variant string }
	pools := map[pool][]*flexFeature{}
	for _, f := range m.features {
		if f.gone {
			continue
		}
		for _, e := range (&lease.License{Entitlements: []lease.Entitlement{f.e}}).Lines() {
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
