package contract

import (
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
)

const (
	firstVersion = 2026
	tokenFeature = "units"
)

var (
	features   = []string{"paint", "sculpt", "cad"}
	shareRules = []shareRule{{"user+host", 4}, {"none", 1}, {"user+host", 2}, {"user", 3}}
)

// A sale is one way in which a vendor changes an installed license. It edits a copy of the document.
type sale struct {
	name string
	edit func(*vendor, *document)
}

var sales = []sale{
	{"a top-up", (*vendor).topUp},
	{"a renewal that replaces", (*vendor).renewInPlace},
	{"a renewal with a new ID", (*vendor).renewWithNewID},
	{"a renewal with a new ID", (*vendor).renewWithNewID},
	{"an upgrade", (*vendor).upgrade},
	{"a reduction", (*vendor).reduce},
	{"a trade-in that replaces", (*vendor).tradeByReplacing},
	{"a trade-in that supersedes", (*vendor).tradeBySuperseding},
	{"another edition", (*vendor).changeEdition},
	{"new terms", (*vendor).changeTerms},
}

// A vendor writes random documents.
type vendor struct {
	*proptest.Run
	note     func(event string, occurred bool)
	today    day
	editions []string
	orders   int
	strict   bool // most entries have end-at-expiry
	// The list of leases names license tokens only by their version, so a version always has the same terms.
	tokenTerms map[int]terms
	// A version of a suite always has the same components.
	components map[string][]component
}

func (v *vendor) newID(d *document) {
	v.orders++
	d.id = fmt.Sprintf("order-%02d", v.orders)
}

// purchase returns a new license, which may have been in use for a while.
func (v *vendor) purchase(to account) *document {
	d := &document{account: to, issued: v.today - proptest.Pick[day](v, 300, 0, 30)}
	v.newID(d)
	base := entry{version: firstVersion + v.IntN(2), terms: v.terms(), edition: proptest.Pick(v, v.editions...)}
	base.start = proptest.Pick(v, immediately, d.issued, d.issued, v.today+day(v.IntN(5)))
	base.expiry = proptest.Pick(v, never, v.today+5, v.today+5, v.today+day(v.Between(5, 30)), v.today+day(v.Between(55, 70)))
	if base.expiry != never {
		base.grace = proptest.Pick[day](v, 0, 14, 14, 3)
	}
	d.add(v.offer(base, proptest.Pick(v, features...)))
	if v.OneIn(3) {
		base.edition = proptest.Pick(v, v.editions...)
		d.add(v.offer(base, proptest.Pick(v, features...)))
	}
	return d
}

// add adds the entries that the document does not have yet.
func (d *document) add(entries []entry) {
	for _, e := range entries {
		same := func(other entry) bool {
			return other.name == e.name && other.edition == e.edition && other.tokens == e.tokens
		}
		if !slices.ContainsFunc(d.entries, same) {
			d.entries = append(d.entries, e)
		}
	}
}

func (v *vendor) terms() terms {
	t := terms{share: shareRules[v.Weighted([]int{6, 1, 1, 1})], borrow: !v.OneIn(4), endAtExpiry: v.OneIn(5) || v.strict && v.OneIn(2)}
	if v.OneIn(5) {
		t.lingerHours = proptest.Pick(v, 1, 24)
	}
	return t
}

// offer returns the entries of a random product, with the version, edition, dates and terms of the base.
func (v *vendor) offer(base entry, feature string) []entry {
	e := entry{kind: "feature", name: feature, edition: base.edition, version: base.version, count: v.Between(1, 4),
		start: base.start, expiry: base.expiry, grace: base.grace, terms: base.terms}
	if v.OneIn(4) {
		e.overdraft = v.Between(1, 2)
	}
	switch v.Weighted([]int{10, 5, 2, 4, 1}) {
	case 1:
		e.kind = "suite"
		e.name = proptest.Pick(v, "studio", "studio", "atelier")
	case 2:
		e.kind = "package"
		e.name = proptest.Pick(v, "office", "office", "bundle")
		e.components = []component{{"paint", 1}, {"cad", v.Between(1, 2)}}
		e.overdraft = 0
	case 3:
		return v.tokenOffer(e)
	case 4:
		if v.OneIn(3) {
			e.count = uncounted
			e.overdraft = 0
		}
	}
	return []entry{e}
}

// tokenOffer returns license tokens, a price list, or both.
func (v *vendor) tokenOffer(base entry) []entry {
	tokens := base
	tokens.name = tokenFeature
	tokens.edition = ""
	tokens.count = v.Between(3, 10)
	var prices []entry
	for _, name := range []string{base.name, proptest.Pick(v, features...)} {
		e := base
		e.name = name
		e.count = proptest.Pick(v, uncounted, uncounted, uncounted, 2)
		e.overdraft = 0
		e.price = v.Between(1, 3)
		e.tokens = tokenFeature
		prices = append(prices, e)
	}
	both := append([]entry{tokens}, prices...)
	return proptest.Pick(v, both, both, both, prices, both[:1])
}

// finish fills in what depends only on an entry's version.
func (v *vendor) finish(d *document) {
	for i := range d.entries {
		e := &d.entries[i]
		if e.name == tokenFeature {
			if _, known := v.tokenTerms[e.version]; !known {
				v.tokenTerms[e.version] = terms{share: shareRules[0], borrow: true, endAtExpiry: v.OneIn(5)}
			}
			e.terms = v.tokenTerms[e.version]
		}
		if e.kind == "suite" {
			release := fmt.Sprint(e.name, e.version)
			if v.components[release] == nil {
				all := []component{{"paint", 1}, {"sculpt", 1}, {"cad", 1}}
				v.components[release] = proptest.Pick(v, all[:2], all[:2], all[:2], all, all[1:])
			}
			e.components = v.components[release]
		}
	}
}

func (d *document) each(edit func(*entry)) {
	for i := range d.entries {
		edit(&d.entries[i])
	}
}

// resize changes the count of an entry, and leaves it at least one seat.
func (e *entry) resize(by int) {
	if e.count != uncounted {
		e.count = max(1, e.count+by)
	}
}

// base returns an entry whose terms the vendor chose freely.
func (d *document) base() entry {
	return d.entries[max(0, slices.IndexFunc(d.entries, func(e entry) bool { return e.name != tokenFeature }))]
}

func (v *vendor) topUp(d *document) {
	v.newID(d)
	e := proptest.Pick(v, d.entries...)
	e.resize(-v.IntN(3))
	e.supersedes = nil
	e.start = proptest.Pick(v, v.today, immediately)
	e.version += v.Weighted([]int{3, 1})
	if e.expiry != never {
		e.expiry = proptest.Pick(v, e.expiry, v.today+90)
	}
	d.entries = []entry{e}
}

// extend makes the changes that come with a renewal.
func (v *vendor) extend(d *document) {
	period := proptest.Pick[day](v, 365, 30, 10)
	versions := v.IntN(2)
	d.each(func(e *entry) {
		e.expiry = min(never, max(e.expiry, v.today)+period)
		e.version += versions
		e.resize(proptest.Pick(v, 0, 0, 0, -1, -2, 1))
	})
	if v.OneIn(5) {
		v.changeTerms(d)
	}
}

func (v *vendor) renewInPlace(d *document) {
	v.note("a late renewal", d.base().expiry < v.today)
	v.extend(d)
}

func (v *vendor) renewWithNewID(d *document) {
	v.newID(d)
	start := v.today + day(v.IntN(5))
	if old := d.base(); old.expiry != never {
		start = proptest.Pick(v, old.expiry+1, old.expiry+1, old.expiry+1, old.expiry-3, old.expiry+4, old.expiry+old.grace+1, v.today, immediately)
	}
	v.note("a renewal in advance", start > v.today)
	supersedes := v.OneIn(5)
	v.extend(d)
	d.each(func(e *entry) {
		e.start = min(start, e.expiry)
		e.supersedes = nil
		if supersedes {
			e.supersedes = []string{e.name}
		}
	})
}

// upgrade raises the version of all entries, or of one.
func (v *vendor) upgrade(d *document) {
	if v.OneIn(3) {
		d.entries[v.IntN(len(d.entries))].version++
		return
	}
	d.each(func(e *entry) { e.version++ })
}

func (v *vendor) reduce(d *document) {
	i := v.IntN(len(d.entries))
	switch e := &d.entries[i]; {
	case len(d.entries) > 1 && v.OneIn(3):
		d.entries = slices.Delete(d.entries, i, i+1)
	case e.version > firstVersion && v.OneIn(5):
		e.version--
	default:
		e.resize(-v.Between(1, 3))
	}
}

// tradeFor returns another offer for a feature of an entry.
func (v *vendor) tradeFor(d *document, old entry) []entry {
	feature := old.name
	if !slices.Contains(features, feature) {
		feature = proptest.Pick(v, features...)
	}
	old.terms = d.base().terms
	old.version += v.Weighted([]int{3, 1})
	if old.expiry != never {
		old.expiry = max(old.expiry, v.today+10)
	}
	return v.offer(old, feature)
}

func (v *vendor) tradeByReplacing(d *document) {
	i := v.IntN(len(d.entries))
	offer := v.tradeFor(d, d.entries[i])
	switch v.IntN(3) {
	case 0:
		d.entries = nil
	case 1:
		d.entries = slices.Delete(d.entries, i, i+1)
	case 2:
		d.entries[i].resize(-1)
	}
	d.add(offer)
}

func (v *vendor) tradeBySuperseding(d *document) {
	v.newID(d)
	old := proptest.Pick(v, d.entries...)
	old.start = v.today + proptest.Pick[day](v, 0, 0, 2)
	offer := v.tradeFor(d, old)
	d.entries = nil
	d.add(offer)
	d.each(func(e *entry) { e.supersedes = []string{old.name} })
	if v.OneIn(3) {
		v.changeTerms(d)
	}
}

func (v *vendor) changeEdition(d *document) {
	edition := proptest.Pick(v, v.editions...)
	entries := d.entries
	d.entries = nil
	for _, e := range entries {
		if e.name != tokenFeature {
			e.edition = edition
		}
		d.add([]entry{e})
	}
}

// changeTerms also changes the prices.
func (v *vendor) changeTerms(d *document) {
	t := v.terms()
	t.share = proptest.Pick(v, shareRules...)
	d.each(func(e *entry) {
		e.terms = t
		if e.price > 0 {
			e.price = v.Between(1, 3)
		}
	})
}
