package lease

import (
	"cmp"
	"slices"
)

// This file infers which license lines renew which, and finds the dates on which seats expire without a renewal.

const (
	// RenewalOverlapDays decides which license lines count as renewals, because license files do not say which line
	// renews which. A new line counts as a renewal if it starts at most this many days before the old line expires. A
	// line that starts earlier counts as a separate purchase.
	RenewalOverlapDays = 60
	// maxEnds bounds the expiry dates that are reported for one pool. Later dates appear as earlier ones pass.
	maxEnds = 8
	// maxRenewalCandidates bounds the license lines that are compared with each expiring line, so that the cost is not
	// quadratic. If an edition has more, a line may count as not renewed although another renews it.
	maxRenewalCandidates = 256
)

// End is a date on which seats of a pool expire without being renewed by another license line.
type End struct {
	Seats int
	// At is the moment at which the seats expire. It is the end of their last day in the time zone Zone.
	At   Date
	Zone int
	// GraceEnd is when the grace days after At end, or 0 if there are none.
	GraceEnd Date
}

// term groups the license lines of one pool that have the same dates.
type term struct {
	pool          poolSlot
	start, issued Date
	end, graceEnd Date // 0 means never
	zone          int
	standing      Standing
	pkg           string // the package or suite that the lines are components of, if any
}

func (t *term) begins() Date { return cmp.Or(t.start, t.issued) }

// termSeats counts the seats of license lines that have the same dates. The spare field is how many of the seats have
// not yet been matched to expiring seats as their renewal.
type termSeats struct {
	term
	key          *PoolKey
	entry        *Entitlement // the entitlement of the first line; those of the others supersede the same features
	seats, spare int
}

// renews reports whether these license lines continue the old lines, and take over without a gap when those expire.
func (t *termSeats) renews(old *termSeats) bool {
	endsLater := t.end == 0 || t.end > old.end
	return t.begins() <= old.graceEnd && endsLater && t.serves(old)
}

// termSeatsOf returns the seats of one line of a license. The first argument holds the dates of the line's entitlement e.
func (ld *Ledger) termSeatsOf(t term, x *License, e, line *Entitlement, pkg string) termSeats {
	t.pool = ld.findPool(x.poolKey(line))
	t.pkg = pkg
	seats := min(line.Count, MaxSeats)
	if line.Uncounted {
		seats = MaxSeats
	}
	return termSeats{t, &ld.pools.At(t.pool).PoolKey, e, seats, seats}
}

// serves reports whether these license lines can take over from the old lines. Another product can do so only if it
// supersedes them.
func (t *termSeats) serves(old *termSeats) bool {
	sameProduct := t.pkg == old.pkg && t.key.Draw.Of == old.key.Draw.Of
	return (sameProduct || t.supersedes(old)) && t.key.Continues(old.key)
}

func (t *termSeats) supersedes(old *termSeats) bool {
	return t.issued > old.issued && slices.Contains(t.entry.Supersedes, cmp.Or(old.pkg, old.key.Feature))
}

func (t *termSeats) newerThan(old *termSeats) bool {
	return t.start > old.start || t.issued > old.issued || !old.key.covers(t.key.Version)
}

// countEnds computes the dates on which a tenant's seats expire without a renewal. All license expiry warnings are
// based on these dates. The lines argument holds the dates and seat count of each license line, in the order of the
// licenses.
func (ld *Ledger) countEnds(lines []termSeats) {
	byEdition := map[editionKey][]*termSeats{}
	known := map[term]*termSeats{}
	for i := range lines {
		line := &lines[i]
		if st := &ld.poolIndex.states[line.pool]; st.allLines == 1 && len(ld.poolIndex.ofFeature(line.key.feature())) == 1 { // no other line can renew it
			if line.end != 0 && line.standing != Superseded {
				st.addEnd(line, line.seats)
			}
		} else if sum := known[line.term]; sum != nil && slices.Equal(sum.entry.Supersedes, line.entry.Supersedes) {
			sum.seats = min(sum.seats+line.seats, MaxSeats)
			sum.spare = sum.seats
		} else {
			k := line.key.edition()
			known[line.term] = line
			byEdition[k] = append(byEdition[k], line)
		}
	}
	for _, terms := range byEdition { // no two editions share a pool, so the map order does not matter
		sortByStart(terms)
		uncounted := slices.DeleteFunc(slices.Clone(terms), func(t *termSeats) bool { return !t.key.Uncounted })
		begun := slices.DeleteFunc(slices.Clone(terms), func(t *termSeats) bool { return t.standing == NotYet || t.standing == Superseded })
		slices.Reverse(begun) // the newest line is the most likely match
		matchRenewals(terms, func(old *termSeats, left int) {
			if left > 0 && !replacedByUncounted(old, firstCandidates(uncounted)) && shouldReport(old, firstCandidates(begun)) {
				ld.poolIndex.states[old.pool].addEnd(old, left)
			}
		})
	}
}

func sortByStart(terms []*termSeats) {
	slices.SortStableFunc(terms, func(x, y *termSeats) int {
		return cmp.Or(cmp.Compare(x.begins(), y.begins()), CompareVersions(x.key.Version, y.key.Version))
	})
}

// matchRenewals visits the lines of one edition that expire, earliest first, with the number of their seats that are not
// renewed. The lines must be sorted by their start.
func matchRenewals(terms []*termSeats, visit func(old *termSeats, left int)) {
	ending := slices.DeleteFunc(slices.Clone(terms), func(t *termSeats) bool { return t.end == 0 })
	slices.SortStableFunc(ending, func(x, y *termSeats) int {
		return cmp.Or(cmp.Compare(x.end, y.end), CompareVersions(y.key.Version, x.key.Version), cmp.Compare(x.graceEnd, y.graceEnd))
	})
	for _, old := range ending {
		// The expiring lines are sorted by date. A new line that starts too early to renew this expiring line is
		// also too early for all later ones.
		for len(terms) > 0 && (terms[0].spare == 0 || terms[0].begins() < old.end-RenewalOverlapDays*msPerDay) {
			terms = terms[1:]
		}
		// Match renewals even to lines that have already expired. Otherwise the renewal of an expired line would be
		// mistaken for the renewal of another line.
		visit(old, takeRenewals(old, firstCandidates(terms)))
	}
}

func firstCandidates(lines []*termSeats) []*termSeats {
	return lines[:min(len(lines), maxRenewalCandidates)]
}

// takeRenewals pairs expiring seats with seats of newer license lines, using each counted seat only once. The result is
// how many of the expiring seats are not renewed.
func takeRenewals(old *termSeats, recent []*termSeats) (left int) {
	left = old.seats
	for _, t := range recent {
		if t.spare > 0 && t.renews(old) && t.newerThan(old) {
			n := min(left, t.spare)
			left -= n
			if !t.key.Uncounted {
				t.spare -= n
			}
			if left == 0 {
				break
			}
		}
	}
	return left
}

// replacedByUncounted reports whether a license line with unlimited seats takes over from the expiring lines. The
// unlimited line may be older than the expiring lines.
func replacedByUncounted(old *termSeats, uncounted []*termSeats) bool {
	return slices.ContainsFunc(uncounted, func(t *termSeats) bool { return t.renews(old) })
}

// shouldReport reports whether the expiry of some license lines deserves a warning. A future expiry is always reported.
// A past expiry is reported only if no later license line, of any product, provides the feature.
func shouldReport(old *termSeats, begun []*termSeats) bool {
	if old.standing != Expired {
		return old.standing != Superseded
	}
	return !slices.ContainsFunc(begun, func(t *termSeats) bool { return (t.standing != Expired || t.end > old.end) && t.key.Continues(old.key) })
}

func (st *poolState) addEnd(t *termSeats, seats int) {
	most := MaxSeats
	if t.standing == Valid || t.standing == InGrace {
		most = cmp.Or(st.total, most) // there may be too few license tokens or suite seats to pay for all seats
	}
	end := End{Seats: min(seats, most), At: t.end, Zone: t.zone}
	if t.graceEnd > t.end {
		end.GraceEnd = t.graceEnd
	}
	switch n := len(st.ends); {
	case n > 0 && st.ends[n-1].At == end.At:
		last := &st.ends[n-1]
		last.Seats = min(last.Seats+seats, most)
		last.GraceEnd = max(last.GraceEnd, end.GraceEnd)
	case n < maxEnds:
		st.ends = append(st.ends, end)
	}
}

// termOf returns the dates of an entitlement, which also apply to all components if the entitlement is a package. The
// pool field of the result is 0.
func termOf(x *License, e *Entitlement, s Standing, superseding supersessions) term {
	t := term{start: e.Start, issued: x.issued(e), end: e.Expiry, graceEnd: e.GraceEnd(), zone: e.Zone, standing: s}
	if s := superseding.after(x, e); s != nil && (t.end == 0 || s.begins <= t.end) {
		t.end = s.begins
		t.graceEnd = s.begins
		t.zone = s.zone
	}
	return t
}

// supersession holds the earliest dates of the license lines that supersede a feature and were issued on or after a
// date. begins is like start, but it uses the issue date of a line that has no start date.
type supersession struct {
	issued, start, begins Date
	zone                  int
}

// supersessions lists, for each feature, when license lines supersede it now or in the future. Each list is sorted by
// issue date.
type supersessions map[vendorFeature][]supersession

// supersessionsIn collects the supersessions of installed licenses, and those that removed final files have announced.
func supersessionsIn(licenses []*License, announced []*Cutoff) supersessions {
	all := supersessions{}
	for _, c := range announced {
		k := vendorFeature{c.Tenant, c.Vendor, c.Name}
		all[k] = append(all[k], supersession{issued: c.Issued, start: c.Start, begins: c.Start})
	}
	for _, x := range licenses {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			for _, name := range e.Supersedes {
				k := vendorFeature{x.Tenant, x.Vendor, name}
				all[k] = append(all[k], supersession{x.issued(e), e.Start, cmp.Or(e.Start, x.issued(e)), e.Zone})
			}
		}
	}
	for _, list := range all { // the lists are independent, so the map order does not matter
		slices.SortStableFunc(list, func(x, y supersession) int { return cmp.Compare(x.issued, y.issued) })
		for i := len(list) - 2; i >= 0; i-- {
			later := &list[i+1]
			list[i].start = min(list[i].start, later.start)
			if later.begins <= list[i].begins {
				list[i].begins = later.begins
				list[i].zone = later.zone
			}
		}
	}
	return all
}

// after returns when the lines that were issued after an entitlement supersede it, or nil if there are none.
func (all supersessions) after(x *License, e *Entitlement) *supersession {
	list := all[vendorFeature{x.Tenant, x.Vendor, e.Feature}]
	at, _ := slices.BinarySearchFunc(list, x.issued(e)+1, func(s supersession, issued Date) int { return cmp.Compare(s.issued, issued) })
	if at == len(list) {
		return nil
	}
	return &list[at]
}
