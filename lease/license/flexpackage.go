package license

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// flexPackage is a PACKAGE line.
type flexPackage struct {
	account    *LineAccount
	version    string
	components []lease.Component
	suite      bool
	share      *lease.ShareRule
	issued     lease.Date
	used       bool
}

// pack reads a PACKAGE line.
func (m *importer) pack(a *LineAccount, words []flexWord) {
	if len(words) < 4 {
		a.reject(words[len(words)-1], "fields are missing: expected PACKAGE name vendor [version] COMPONENTS=\"feature ...\"")
		return
	}
	name, vendor := words[1], words[2]
	if err := checkFeature(name.text); err != nil {
		a.reject(name, "%v", err)
		return
	}
	if err := checkVendor(vendor.text); err != nil {
		a.reject(vendor, "%v", err)
		return
	}
	p := &flexPackage{account: a}
	rest := words[3:]
	if !strings.Contains(rest[0].text, "=") {
		v, err := flexVersion(rest[0].text)
		if err != nil {
			a.reject(rest[0], "%v", err)
			return
		}
		p.version = v
		rest = rest[1:]
	}
	for _, w := range rest {
		if err := p.take(w); err != nil {
			a.reject(w, "%v", err)
			return
		}
	}
	switch {
	case p.components == nil:
		a.reject(a.start(), "the package has no COMPONENTS")
		return
	case slices.ContainsFunc(p.components, func(c lease.Component) bool { return c.Feature == name.text }):
		a.reject(a.start(), "the package %s has itself as a component", name.text)
		return
	}
	a.Outcome = Imported
	a.Became = p.text()
	k := [2]string{vendor.text, name.text}
	switch old := findPackage(m.packages[k], p.version); {
	case old != nil && p.issued <= old.issued:
		a.Outcome = Replaced
		a.Became = "superseded by the package at " + old.account.place() + ", which comes first or was issued later"
		return
	case old != nil:
		old.account.Outcome = Replaced
		old.account.Became = "superseded by " + a.place() + ", issued later"
		m.packages[k] = slices.DeleteFunc(m.packages[k], func(x *flexPackage) bool { return x == old })
	}
	m.packages[k] = append(m.packages[k], p)
	m.order = append(m.order, p)
}

// suiteShare parses SUITE_DUP_GROUP, which may appear on a PACKAGE line or on the line that licenses the package.
func suiteShare(a *LineAccount, value string, w flexWord) (*lease.ShareRule, error) {
	rule, site, err := flexShare(value)
	if site {
		a.note(w, "SUITE_DUP_GROUP=SITE is treated as NONE")
	}
	noteVendorValue(a, rule, w)
	return &rule, err
}

func (p *flexPackage) text() string {
	kind := "a package"
	if p.suite {
		kind = "a suite"
	}
	var parts []string
	for _, c := range p.components {
		parts = append(parts, formatComponent(c))
	}
	return kind + " of " + strings.Join(parts, ", ")
}

// take reads one KEY=value of a PACKAGE line.
func (p *flexPackage) take(w flexWord) (err error) {
	name, value, keyed := strings.Cut(w.text, "=")
	key := strings.ToUpper(name)
	switch {
	case key == "COMPONENTS":
		p.components, err = flexComponents(value)
	case key == "OPTIONS":
		for _, option := range strings.Fields(strings.ToUpper(value)) {
			switch option {
			case "SUITE":
				p.suite = true
			case "SUITE_RESERVED":
				p.suite = true
				p.account.note(w, "SUITE_RESERVED is treated as SUITE")
			default:
				return fmt.Errorf("the option %s is not recognized and may restrict the package: ask the vendor", printable(option))
			}
		}
	case key == "SUITE_DUP_GROUP":
		p.share, err = suiteShare(p.account, value, w)
	case key == "ISSUED":
		day, never, _, bad := flexDate(value)
		err = bad
		if err == nil && !never {
			p.issued = lease.DateOf(day)
		}
	case key == "SUPERSEDE", keyed && name == strings.ToLower(name), !keyed && isHex(w.text), slices.Contains(flexSilent, key), isSignature(key):
	default:
		return unknownWord(w)
	}
	return err
}

// open adds a package's components to each FEATURE or INCREMENT line that grants seats of the package.
func (m *importer) open() {
	rejected := map[string]*LineAccount{}
	for _, a := range m.accounts {
		if a.Keyword == "PACKAGE" && a.Outcome == NotTaken {
			rejected[a.Name] = a
		}
	}
	for _, f := range m.features {
		list := m.packages[[2]string{f.vendor, f.e.Feature}]
		if f.gone {
			continue
		}
		p := findPackage(list, f.e.Version)
		if p == nil {
			p = findPackage(list, "")
		}
		switch a := rejected[f.account.Name]; {
		case p != nil:
		case a != nil:
			f.rejected("its package was rejected at %s: correct that line", a.place())
			continue
		case len(list) == 0:
			continue
		default:
			f.account.note(f.account.start(), "the package %s at %s has a different version (%s), so this line is imported as a plain feature without components",
				f.e.Feature, list[0].account.place(), list[0].version)
			continue
		}
		p.used = true
		f.e.Package = lease.Package{Suite: p.suite, Components: slices.Clone(p.components)}
		if share := cmp.Or(f.suite, p.share); share != nil {
			f.e.Share = *share
		}
		f.as = ", as " + p.text()
		if r := f.e.Check(); r != nil {
			f.rejected("%s", r.Message)
		}
	}
}

// findPackage returns the package with the given version. An empty version matches a package without a version.
func findPackage(list []*flexPackage, version string) *flexPackage {
	for _, p := range list {
		bothVersioned := p.version != "" && version != ""
		if p.version == version || bothVersioned && lease.CompareVersions(p.version, version) == 0 {
			return p
		}
	}
	return nil
}

func (m *importer) leaveUnusedPackages() {
	for _, p := range m.order {
		if !p.used && p.account.Outcome == Imported {
			p.account.reject(p.account.start(), "no FEATURE or INCREMENT line licenses the package %s", p.account.Name)
		}
	}
}
