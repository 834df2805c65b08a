package lease

import (
	"cmp"
	"slices"
)

const (
	// RenewalOverlapDays is how long before the end of a line its renewal may begin. Files do not
	// say what renews what; a line that began earlier counts as a purchase of its own.
	RenewalOverlapDays = 60
	// maxEnds bounds the dates shown for one pool: later ones move up as time passes.
	maxEnds = 8
)

// End is a date at which a pool loses seats that no other line renews.
type End struct {
	Seats int
	// At is the first instant after their last day, which is a day of Zone.
	At   Calendar
	Zone int
	// GraceEnd is until when they can still be used after At; 0: they have no days of grace.
	GraceEnd Calendar
}

// term is what the lines of one pool with the same dates have in common.
type term struct {
	pool          uint32
	start, issued Calendar
	end, graceEnd Calendar // 0: never
	zone          int
	standing      Standing
}

func (t *term) begins() Calendar { return cmp.Or(t.start, t.issued) }

// termSeats are the seats of a term; spare of them have not renewed others yet.
type termSeats struct {
	term
	key          *PoolKey
	seats, spare int
}

// continues reports whether t serves the programs of old when that ends, without a gap.
func (t *termSeats) continues(old *termSeats) bool {
	return t.start <= old.graceEnd && (t.end == 0 || t.end > old.end) && t.serves(old)
}

func (t *termSeats) serves(old *termSeats) bool {
	return CompareVersions(t.key.Version, old.key.Version) >= 0
}

func (t *termSeats) newerThan(old *termSeats) bool {
	return t.start > old.start || t.issued > old.issued || !old.serves(t)
}

// countEnds derives the Ends of a tenant's pools. It is the one rule for every warning of license dates.
// lines has the term and seats of each line, in the order of the licenses.
func (b *Book) countEnds(lines []termSeats) {
	byFeature, known := map[[2]string][]*termSeats{}, map[term]*termSeats{}
	for i := range lines {
		line := &lines[i]
		if st := &b.state[line.pool]; st.allLines == 1 && len(b.poolsByFeature[line.key.feature()]) == 1 { // nothing can renew it
			if line.end != 0 && line.standing != Superseded {
				st.addEnd(line, line.seats)
			}
		} else if sum := known[line.term]; sum != nil {
			sum.seats = min(sum.seats+line.seats, MaxSeats)
			sum.spare = sum.seats
		} else {
			k := [2]string{line.key.Vendor, line.key.Feature}
			known[line.term], byFeature[k] = line, append(byFeature[k], line)
		}
	}
	for _, terms := range byFeature { // each has its own pools, so the order does not matter
		slices.SortStableFunc(terms, func(x, y *termSeats) int {
			return cmp.Or(cmp.Compare(x.begins(), y.begins()), CompareVersions(x.key.Version, y.key.Version))
		})
		uncounted := slices.DeleteFunc(slices.Clone(terms), func(t *termSeats) bool { return !t.key.Uncounted })
		begun := slices.DeleteFunc(slices.Clone(terms), func(t *termSeats) bool { return t.standing == NotYet || t.standing == Superseded })
		slices.Reverse(begun) // the newest is the likeliest to serve
		ending := slices.DeleteFunc(slices.Clone(terms), func(t *termSeats) bool { return t.end == 0 })
		slices.SortStableFunc(ending, func(x, y *termSeats) int {
			return cmp.Or(cmp.Compare(x.end, y.end), CompareVersions(y.key.Version, x.key.Version))
		})
		for _, old := range ending {
			// Each end is later than the last, so a line that begins too early for it renews no more.
			for len(terms) > 0 && (terms[0].spare == 0 || terms[0].begins() < old.end-RenewalOverlapDays*msPerDay) {
				terms = terms[1:]
			}
			// Lines that are over take their renewals too, or these would count a second time.
			if seats := takeRenewals(old, terms); seats > 0 && !outlasted(old, uncounted) && missed(old, begun) {
				b.state[old.pool].addEnd(old, seats)
			}
		}
	}
}

// takeRenewals uses up the seats that renew those of old, and returns how many are left without.
func takeRenewals(old *termSeats, recent []*termSeats) (left int) {
	left = old.seats
	for _, t := range recent {
		if t.spare > 0 && t.continues(old) && t.newerThan(old) {
			n := min(left, t.spare)
			if left, t.spare = left-n, t.spare-n; left == 0 {
				break
			}
		}
	}
	return left
}

// outlasted reports whether an uncounted line of any age goes on serving, at no new cost.
func outlasted(old *termSeats, uncounted []*termSeats) bool {
	return slices.ContainsFunc(uncounted, func(t *termSeats) bool {
		return t.continues(old) && (t.key.Draw.Of == "" || t.key.Draw.Of == old.key.Draw.Of)
	})
}

// missed reports whether an end still matters: it is to come, or it was the last of its feature.
func missed(old *termSeats, begun []*termSeats) bool {
	if old.standing != Expired {
		return old.standing != Superseded
	}
	return !slices.ContainsFunc(begun, func(t *termSeats) bool { return (t.standing != Expired || t.end > old.end) && t.serves(old) })
}

func (st *poolState) addEnd(t *termSeats, seats int) {
	most := MaxSeats
	if t.standing == Valid || t.standing == InGrace {
		most = cmp.Or(st.total, most) // what pays for the seats may bound them
	}
	end := End{Seats: min(seats, most), At: t.end, Zone: t.zone}
	if t.graceEnd > t.end {
		end.GraceEnd = t.graceEnd
	}
	switch n := len(st.ends); {
	case n > 0 && st.ends[n-1].At == end.At:
		last := &st.ends[n-1]
		last.Seats, last.GraceEnd = min(last.Seats+seats, most), max(last.GraceEnd, end.GraceEnd)
	case n < maxEnds:
		st.ends = append(st.ends, end)
	}
}

// termOf returns the dates of an entitlement, which all its lines share. The pool is left 0.
func termOf(x *Licence, e *Entitlement, s Standing, superseding map[vendorFeature][]term) term {
	t := term{start: e.Start, issued: x.issued(e), end: e.Expiry, graceEnd: e.GraceEnd(), zone: e.Zone, standing: s}
	for _, s := range superseding[vendorFeature{x.Tenant, x.Vendor, e.Feature}] {
		if s.issued > t.issued && (t.end == 0 || s.begins() <= t.end) {
			t.end, t.graceEnd, t.zone = s.begins(), s.begins(), s.zone
		}
	}
	return t
}

// supersedingTerms lists for each feature the dates of the lines that supersede it, now or later.
func supersedingTerms(licences []*Licence) map[vendorFeature][]term {
	terms := map[vendorFeature][]term{}
	for _, x := range licences {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			for _, name := range e.Supersedes {
				k := vendorFeature{x.Tenant, x.Vendor, name}
				terms[k] = append(terms[k], term{start: e.Start, issued: x.issued(e), zone: e.Zone})
			}
		}
	}
	return terms
}
