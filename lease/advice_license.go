package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// This file compares what a tenant has with and without a license, for the warnings of InstallWarnings.

const (
	// maxPreviewDates bounds the future dates that a preview compares, because all license lines are counted for each.
	maxPreviewDates = 4
	// maxWarningsOfAKind bounds the products, and the policy rules, that the warnings about one license name.
	maxWarningsOfAKind = 10
)

// preview holds a license, and the state of its tenant before and after its installation.
type preview struct {
	license       *License
	before, after previewSide
	// links connects the names whose seats depend on each other: a feature with its license tokens, a package with its
	// components, and an entitlement with what it supersedes.
	links map[string][]string
	// shrinking collects the editions that can keep fewer programs, today or later.
	shrinking map[editionKey]bool
}

// previewSide holds the licenses and cutoffs of one tenant.
type previewSide struct {
	Header
	licenses []*License
	cutoffs  []*Cutoff
}

// effectWarnings lists the seats and the policy rules that a tenant loses if it installs a license. The policy may be nil.
func (v *View) effectWarnings(x *License, policy *Policy) []string {
	if len(v.t.licensesOf(x.Tenant)) == 0 {
		return nil
	}
	whole, names := v.wholePreview(x)
	if whole == nil {
		return nil
	}
	p := whole.narrowedTo(names)
	moments := p.moments()
	list := p.seatWarnings(moments[0].before, moments[0].after)
	list = append(list, p.kindWarnings(moments)...)
	list = append(list, p.unusableWarnings(moments)...)
	list = append(list, whole.omissionWarnings()...)
	list = append(list, v.endingWarnings(p, moments)...)
	list = append(list, v.promiseWarnings(p, moments)...)
	if policy != nil {
		list = append(list, p.ruleWarnings(policy, moments)...)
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
		license:   x,
		before:    previewSide{v.t.Header, installed, v.t.cutoffsOf(x.Tenant)},
		after:     previewSide{v.t.Header, withLicense(installed, x), cutoffs},
		shrinking: map[editionKey]bool{},
		links:     linksIn(slices.Concat(installed, []*License{x})),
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
	ld.Header.Calendar = date
	ld.chooseMechanisms()
	ld.licenses.Set(tenant, side.licenses)
	ld.cutoffs.Set(tenant, side.cutoffs)
	for _, x := range side.licenses {
		x.eachLine(func(e *Entitlement, _ string) { ld.ensurePool(x.poolKey(e)) })
	}
	if ld.poolIndex.hasPools(tenant) {
		ld.countTotals(tenant)
	}
	return ld
}

// moment holds the counts of one date, without and with the license.
type moment struct {
	before, after *Ledger
	prefix        string // begins a warning about the date; empty for today
}

// moments returns the counts of today, and of the first later dates on which the license starts.
func (p *preview) moments() []moment {
	list := []moment{{p.count(&p.before, p.before.Calendar), p.count(&p.after, p.after.Calendar), ""}}
	later := p.startingLater(func(*Entitlement) bool { return true })
	for _, e := range later[:min(len(later), maxPreviewDates)] {
		list = append(list, moment{p.count(&p.before, e.Start), p.count(&p.after, e.Start), "on " + e.startText() + ", "})
	}
	return list
}

func (p *preview) laterSupersessions() []*Entitlement {
	return p.startingLater(func(e *Entitlement) bool { return len(e.Supersedes) > 0 })
}

// startingLater returns one of the selected entitlements for each future date on which they start, earliest first.
func (p *preview) startingLater(selected func(*Entitlement) bool) (list []*Entitlement) {
	for i := range p.license.Entitlements {
		if e := &p.license.Entitlements[i]; selected(e) && e.Start > p.before.Calendar {
			list = append(list, e)
		}
	}
	slices.SortStableFunc(list, func(x, y *Entitlement) int { return cmp.Compare(x.Start, y.Start) })
	return slices.CompactFunc(list, func(x, y *Entitlement) bool { return x.Start == y.Start })
}

// supersededOn returns the names that the license supersedes on a date, and the components of those that are packages.
func (p *preview) supersededOn(date Date) map[string]bool {
	names := map[string]bool{}
	for i := range p.license.Entitlements {
		if e := &p.license.Entitlements[i]; e.Start == date {
			for _, name := range e.Supersedes {
				names[name] = true
			}
		}
	}
	for _, x := range p.before.licenses {
		x.eachLine(func(line *Entitlement, pkg string) {
			if names[pkg] && !line.Draw.Suite {
				names[line.Feature] = true
			}
		})
	}
	return names
}

// seatWarnings describes the seats that are lost today or later, and the terms that become stricter. The arguments are today's counts.
func (p *preview) seatWarnings(before, after *Ledger) []string {
	reported := map[familyKey]int{}
	today := p.compareSeats(before, after, nil)
	list := today.warnings(reported)
	later := p.laterSupersessions()
	for _, e := range later[:min(len(later), maxPreviewDates)] {
		q := p.narrowedTo(p.supersededOn(e.Start))
		change := q.compareSeats(q.count(&q.before, e.Start), q.count(&q.after, e.Start), q.count(&q.before, e.Start-1))
		for _, text := range change.warnings(reported) {
			list = append(list, "on "+e.startText()+", "+text)
		}
	}
	list = append(list, p.dateWarnings(before, after, today, reported)...)
	list = firstWarnings(list, "this file also causes %s; compare the seats before and after the change", "other reduction")
	renewed := *today
	if date := p.takeoverDate(); date > after.Calendar() {
		renewed.after, _ = p.count(&p.after, date).productsOf(p.license.Tenant)
	}
	list = append(list, renewed.termWarnings(p.license)...)
	if len(later) > maxPreviewDates {
		list = append(list, fmt.Sprintf("this file supersedes entries on %d dates, and those from %s on were not fully checked",
			len(later), later[maxPreviewDates].startText()))
	}
	return list
}

// startText returns the entitlement's first day, as the vendor wrote it.
func (e *Entitlement) startText() string {
	return calendarDate{e.Start, e.Zone}.String()
}

// ruleWarnings describes the rules that apply to seats today, but not after the installation, or not after the seats that
// the license renews have ended. It also describes the reservations that stop protecting their seats.
func (p *preview) ruleWarnings(policy *Policy, moments []moment) (list []string) {
	date := p.takeoverDate()
	var explainers [][2]*explainer
	for _, m := range moments {
		explainers = append(explainers, [2]*explainer{newExplainer(m.before, policy), newExplainer(m.after, policy)})
	}
	was, now := explainers[0][0], explainers[0][1]
	later := now
	if date > p.after.Calendar {
		later = newExplainer(p.count(&p.after, date), policy)
	}
	provided := map[string]bool{}
	p.license.eachLine(func(line *Entitlement, pkg string) {
		if line.StandingAt(date) == Valid {
			provided[line.Feature] = true
			provided[pkg] = true
		}
	})
	for i := range policy.Rules {
		r := &policy.Rules[i]
		applies := r.Feature != "" && was.reachesSeats(i)
		sameVendor := r.Vendor == "" || r.Vendor == p.license.Vendor
		text := ""
		switch {
		case applies && now.whyUnmatched(i) != "":
			text = fmt.Sprintf("the policy rule %q stops applying, because %s; update the policy", r.Explain(), now.whyUnmatched(i))
		case applies && sameVendor && provided[was.t.selectors[i].name] && !later.reachesSeats(i):
			text = fmt.Sprintf("the policy rule %q does not apply to the seats of this file, so it stops applying when the installed seats end; update the policy", r.Explain())
		}
		for n := 0; text == "" && r.Kind == RuleReserve && n < len(moments); n++ {
			if why := whyUnprotected(i, was, explainers[n][0], explainers[n][1]); why != "" {
				text = fmt.Sprintf("%sthe policy rule %q stops protecting its seats, because %s", moments[n].prefix, r.Explain(), why)
			}
		}
		if text != "" {
			list = append(list, text)
		}
	}
	return firstWarnings(list, "this file also affects %s; check the policy", "other policy rule")
}

// takeoverDate returns when all lines have ended that the license supersedes or may renew. That is today at the earliest.
func (p *preview) takeoverDate() Date {
	x := p.license
	date := p.before.Calendar
	for _, e := range p.laterSupersessions() {
		date = max(date, e.Start)
	}
	byName := map[string]*Entitlement{}
	for i := range x.Entitlements {
		byName[x.Entitlements[i].Feature] = &x.Entitlements[i]
	}
	for _, other := range p.after.licenses {
		for i := range other.Entitlements {
			old := &other.Entitlements[i]
			if e := byName[old.Feature]; e != nil && other.ID != x.ID && other.Vendor == x.Vendor && (licenseLine{x, e}).follows(old) {
				date = max(date, old.GraceEnd())
			}
		}
	}
	return date
}

// follows reports whether a line starts late enough and lasts long enough to renew an old one.
func (l licenseLine) follows(old *Entitlement) bool {
	begins := cmp.Or(l.Start, l.license.issued(l.Entitlement))
	endsLater := l.Expiry == 0 || l.Expiry > old.Expiry
	return old.Expiry != 0 && endsLater && begins >= old.Expiry-RenewalOverlapDays*msPerDay
}

// firstWarnings shortens a long list. The format describes the rest, given their number and the noun.
func firstWarnings(list []string, format, noun string) []string {
	if len(list) <= maxWarningsOfAKind {
		return list
	}
	return append(list[:maxWarningsOfAKind], fmt.Sprintf(format, Plural(len(list)-maxWarningsOfAKind, noun)))
}
