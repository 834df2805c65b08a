package license

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// This file puts the imported lines in the order in which FlexNet uses them, because the cluster prefers the editions and
// suites that a license lists first.

// sortLines orders the lines by their file and their sort= value. It then sorts the lines of each name as FlexNet does.
// Those only change places with each other, so that the document stays close to the file.
func (m *importer) sortLines() {
	m.features = slices.DeleteFunc(m.features, func(f *flexFeature) bool { return f.gone })
	slices.SortStableFunc(m.features, compareRanks)
	byName := map[[2]string][]*flexFeature{}
	for _, f := range m.features {
		k := [2]string{f.vendor, f.e.Feature}
		byName[k] = append(byName[k], f)
	}
	for _, lines := range byName {
		slices.SortStableFunc(lines, compareLines)
	}
	for i, f := range m.features {
		k := [2]string{f.vendor, f.e.Feature}
		m.features[i] = byName[k][0]
		byName[k] = byName[k][1:]
	}
}

func compareRanks(a, b *flexFeature) int {
	return cmp.Or(cmp.Compare(a.source, b.source), cmp.Compare(a.rank, b.rank))
}

// compareLines orders lines of the same name. A sort= value turns off FlexNet's automatic order.
// In that order, FEATURE comes before INCREMENT, and uncounted lines come before counted ones. Then lower versions come
// first, and then later issue dates.
func compareLines(a, b *flexFeature) int {
	if c := cmp.Or(compareRanks(a, b), trueFirst(a.ranked, b.ranked)); c != 0 || a.ranked {
		return c
	}
	return cmp.Or(
		trueFirst(a.first, b.first),
		trueFirst(a.e.Uncounted, b.e.Uncounted),
		lease.CompareVersions(a.e.Version, b.e.Version),
		cmp.Compare(b.issued, a.issued),
	)
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// offer is the seats of one feature that an imported line provides.
type offer struct {
	from *flexFeature
	line lease.Entitlement
}

// compareCost orders offers as the cluster orders their pools, whatever their order in the license. It also returns the reason.
func (a *offer) compareCost(b *offer) (order int, why string) {
	if c := trueFirst(!a.line.Draw.Suite, !b.line.Draw.Suite); c != 0 {
		return c, "separate seats come before suite seats"
	}
	if c := lease.CompareVersions(a.line.Version, b.line.Version); c != 0 {
		return c, "lower versions come first"
	}
	return trueFirst(a.line.Uncounted, b.line.Uncounted), "uncounted seats come first"
}

// differsOnlyInTerms reports whether two offers of the same cost are the same edition in different pools.
func (a *offer) differsOnlyInTerms(b *offer) bool {
	sameEdition := a.line.Variant == b.line.Variant && a.line.Draw.Of == b.line.Draw.Of
	return sameEdition && (a.line.Terms != b.line.Terms || a.line.Share != b.line.Share)
}

// noteLostOrder adds a note to each line that the cluster may use before a line that FlexNet prefers. To stay linear, it
// compares a line only with the most expensive of the earlier lines.
func (m *importer) noteLostOrder() {
	dearest := map[[2]string]*offer{}
	for _, f := range m.features {
		note := "" // one is enough for all components of a package
		for _, line := range (&lease.License{Entitlements: []lease.Entitlement{f.e}}).Lines() {
			if line.Suite {
				continue
			}
			k := [2]string{f.vendor, line.Feature}
			this := &offer{f, line}
			earlier := cmp.Or(dearest[k], this)
			order, why := this.compareCost(earlier)
			if order >= 0 {
				dearest[k] = this
			}
			if earlier.from == f || !f.overlaps(earlier.from) {
				continue
			}
			if order == 0 && f.rank != earlier.from.rank && this.differsOnlyInTerms(earlier) {
				order, why = -1, "it cannot order lines of the same edition and version"
			}
			if order < 0 && note == "" {
				note = fmt.Sprintf("%s comes first for %s in FlexNet's order, but Seatkeeper may use this line first, because %s",
					earlier.from.account.place(), line.Feature, why)
			}
		}
		if note != "" {
			f.account.note(f.account.start(), "%s", note)
		}
	}
}

// noteSplitOrder adds a note to the first line of each feature whose editions or suites may be in several documents.
func noteSplitOrder(lines []*flexFeature) {
	first := map[string]*offer{}
	noted := map[*flexFeature]bool{}
	for _, f := range lines {
		for _, line := range (&lease.License{Entitlements: []lease.Entitlement{f.e}}).Lines() {
			a := first[line.Feature]
			switch {
			case a == nil:
				first[line.Feature] = &offer{f, line}
			case !noted[a.from] && (a.line.Variant != line.Variant || a.line.Draw.Of != line.Draw.Of):
				noted[a.from] = true
				a.from.account.note(a.from.account.start(), "the lines are split into several licenses, so those of %s may not keep FlexNet's order", line.Feature)
			}
		}
	}
}
