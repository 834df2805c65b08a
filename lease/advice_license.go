package lease

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// This file lets the ledger count the seats of a tenant with and without a license.

// maxWarningsOfAKind bounds the products, and the policy rules, that the warnings about one license name.
const maxWarningsOfAKind = 10

const checkTheOrder = "; check that this is what you ordered"

// preview holds a license, and the state of its tenant before and after its installation.
type preview struct {
	license       *License
	before, after previewSide
	// links connects the names whose seats depend on each other: a feature with its license tokens, a package with its
	// components, and an entitlement with what it supersedes.
	links map[string][]string
}

// previewSide holds the licenses and cutoffs of one tenant.
type previewSide struct {
	Header
	licenses []*License
	cutoffs  []*Cutoff
}

// effectWarnings lists the seats and the policy rules that a tenant loses if it installs a license. The policy may be nil.
func (v *View) effectWarnings(x *License, policy *Policy) []string {
	whole, names := v.wholePreview(x)
	if whole == nil {
		return nil
	}
	p := whole.narrowedTo(names)
	list := slices.Concat(v.calendarOf(whole, names).warnings(), p.termWarnings())
	if policy != nil {
		list = append(list, p.ruleWarnings(policy)...)
	}
	return list
}

// wholePreview returns the preview of all entitlements of a license's tenant, and the names that the license changes. The
// preview is nil if the license cannot be installed.
func (v *View) wholePreview(x *License) (*preview, map[string]bool) {
	installed := v.t.licensesOf(x.Tenant)
	cutoffs, refusal := v.t.cutoffsAfter(x)
	if refusal != nil {
		return nil, nil
	}
	whole := &preview{
		license: x,
		before:  previewSide{v.t.Header, installed, v.t.cutoffsOf(x.Tenant)},
		after:   previewSide{v.t.Header, withLicense(installed, x), cutoffs},
		links:   linksIn(slices.Concat(installed, []*License{x})),
	}
	changed := x.Entitlements
	if old := v.t.findLicense(x); old != nil {
		changed = slices.Concat(changed, old.Entitlements)
	}
	names := map[string]bool{}
	for i := range changed {
		names[changed[i].Feature] = true
	}
	return whole, names
}

func linksIn(licenses []*License) map[string][]string {
	links := map[string][]string{}
	link := func(x, y string) {
		if y != "" && x != y {
			links[x] = append(links[x], y)
			links[y] = append(links[y], x)
		}
	}
	for _, x := range licenses {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			link(e.Feature, e.Draw.Of)
			for _, c := range e.Package.Components {
				link(e.Feature, c.Feature)
			}
			for _, name := range e.Supersedes {
				link(e.Feature, name)
			}
		}
	}
	return links
}

// narrowedTo returns a preview that has only the entitlements that are linked to some names, and so is faster to count.
func (p preview) narrowedTo(names map[string]bool) *preview {
	linked := p.linkedTo(names)
	p.before.licenses = withOnly(linked, p.before.licenses)
	p.after.licenses = withOnly(linked, p.after.licenses)
	return &p
}

// linkedTo returns some names, and all names that are linked to them.
func (p *preview) linkedTo(names map[string]bool) map[string]bool {
	linked := maps.Clone(names)
	pending := slices.Collect(maps.Keys(names)) // the order does not affect the result
	for i := 0; i < len(pending); i++ {
		for _, name := range p.links[pending[i]] {
			if !linked[name] {
				linked[name] = true
				pending = append(pending, name)
			}
		}
	}
	return linked
}

// withOnly returns copies of the licenses that have only the entitlements with some names.
func withOnly(names map[string]bool, licenses []*License) (list []*License) {
	for _, x := range licenses {
		part := *x
		part.Entitlements = nil
		for i := range x.Entitlements {
			if names[x.Entitlements[i].Feature] {
				part.Entitlements = append(part.Entitlements, x.Entitlements[i])
			}
		}
		if len(part.Entitlements) > 0 {
			list = append(list, &part)
		}
	}
	return list
}

// count returns a ledger that has only the licenses of one side of the preview, with their totals on a date.
func (p *preview) count(side *previewSide, date Date) *Ledger {
	return side.count(p.license.Tenant, date)
}

func (side *previewSide) count(tenant string, date Date) *Ledger {
	ld := NewLedger()
	ld.Header = side.Header
	ld.chooseMechanisms()
	ld.licenses.Set(tenant, side.licenses)
	ld.cutoffs.Set(tenant, side.cutoffs)
	for _, x := range side.licenses {
		x.eachLine(func(e *Entitlement, _ string) { ld.ensurePool(x.poolKey(e)) })
	}
	ld.countOn(tenant, date)
	return ld
}

// countOn moves a ledger from count to another date.
func (ld *Ledger) countOn(tenant string, date Date) {
	ld.Header.Calendar = date
	if ld.poolIndex.hasPools(tenant) {
		ld.countTotals(tenant)
	}
}

// calendarDate is a date with the time zone in which the vendor wrote it.
type calendarDate struct {
	at   Date
	zone int
}

func (d calendarDate) String() string {
	return dayText(d.at + Date(d.zone)*Date(time.Minute.Milliseconds()))
}

// startText returns the entitlement's first day, as the vendor wrote it.
func (e *Entitlement) startText() string {
	return calendarDate{e.Start, e.Zone}.String()
}

// name names a feature or suite with its variant.
func (k editionKey) name() string {
	if k.suite {
		return "the suite " + editionText(k.feature, k.variant)
	}
	return editionText(k.feature, k.variant)
}

// firstWarnings shortens a long list. The format describes the rest, given their number and the noun.
func firstWarnings(list []string, format, noun string) []string {
	if len(list) <= maxWarningsOfAKind {
		return list
	}
	return append(list[:maxWarningsOfAKind], fmt.Sprintf(format, Plural(len(list)-maxWarningsOfAKind, noun)))
}
