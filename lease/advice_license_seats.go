package lease

import (
	"cmp"
	"maps"
	"slices"
)

// This file reads the seats of each edition from a ledger, and decides whether one count has fewer than another.

// EditionSeats sums up the valid seats of an edition.
type EditionSeats struct {
	Versions  []string // ascending
	ByVersion []int    // the seats of each version
	Seats     int
	Uncounted bool
	// Paid is how many of the seats cost suite seats or license tokens, which other features can also use.
	Paid int
	// Named is how many of the seats are for named users.
	Named int
	// EndAtExpiry is true if any of the seats has that term.
	EndAtExpiry bool
	// Ends lists the dates on which seats expire, earliest first. The remaining seats are permanent.
	Ends []End

	kinds map[seatKind]int
	// inGrace and unrenewed concern only the separate seats. The latter includes seats that are not valid yet.
	inGrace   int
	unrenewed map[Date]End
}

// seatKind identifies the seats of an edition that serve the same requests.
type seatKind struct {
	version     string
	named, paid bool
}

// separate returns the seats that cost no suite seats or license tokens.
func (s *EditionSeats) separate() (seats int) {
	for kind, n := range s.kinds {
		if !kind.paid {
			seats = min(seats+n, MaxSeats)
		}
	}
	return seats
}

// editionsOf returns the seats of a tenant's editions.
func (ld *Ledger) editionsOf(tenant string) map[editionKey]EditionSeats {
	pools := map[editionKey][]poolSlot{}
	for _, i := range ld.poolsOf(tenant) {
		k := ld.pools.At(i).edition()
		pools[k] = append(pools[k], i)
	}
	editions := make(map[editionKey]EditionSeats, len(pools))
	for k, list := range pools { // the editions are independent, so the map order does not matter
		slices.SortStableFunc(list, func(x, y poolSlot) int { return CompareVersions(ld.pools.At(x).Version, ld.pools.At(y).Version) })
		editions[k] = ld.sumUp(list)
	}
	return editions
}

// sumUp adds up the pools of one edition, which must be sorted by version.
func (ld *Ledger) sumUp(pools []poolSlot) EditionSeats {
	s := EditionSeats{kinds: map[seatKind]int{}, unrenewed: map[Date]End{}}
	ends := map[Date]End{}
	for _, i := range pools {
		p, st := ld.pools.At(i), &ld.poolIndex.states[i]
		if p.Draw.Of == "" {
			sumEnds(s.unrenewed, st.ends)
			s.inGrace += st.inGrace
		}
		if st.total == 0 {
			continue
		}

		seats := st.total
		if ld.uncounted(p) {
			s.Uncounted, seats = true, MaxSeats
		}
		add := func(sum int) int { return min(sum+seats, MaxSeats) }
		if n := len(s.Versions); n == 0 || CompareVersions(s.Versions[n-1], p.Version) != 0 {
			s.Versions, s.ByVersion = append(s.Versions, p.Version), append(s.ByVersion, 0)
		}
		last := len(s.Versions) - 1
		kind := seatKind{s.Versions[last], p.NamedUsers, p.Draw.Of != ""}
		s.Seats, s.ByVersion[last], s.kinds[kind] = add(s.Seats), add(s.ByVersion[last]), add(s.kinds[kind])
		if kind.paid {
			s.Paid = add(s.Paid)
		}
		if kind.named {
			s.Named = add(s.Named)
		}
		s.EndAtExpiry = s.EndAtExpiry || p.EndAtExpiry
		sumEnds(ends, st.expiries())
	}
	s.Ends = slices.SortedFunc(maps.Values(ends), func(x, y End) int { return cmp.Compare(x.At, y.At) })
	return s
}

func sumEnds(sums map[Date]End, ends []End) {
	for _, end := range ends {
		end.Seats += sums[end.At].Seats
		end.GraceEnd = max(end.GraceEnd, sums[end.At].GraceEnd)
		sums[end.At] = end
	}
}

// expiries returns the dates on which a pool's valid seats expire, whether or not they are renewed.
func (st *poolState) expiries() (list []End) {
	ended := 0
	for _, x := range st.expiring {
		list = append(list, End{Seats: min(x.seats-ended, st.total), At: x.end, Zone: st.zone})
		ended = x.seats
	}
	return list
}

func (s *EditionSeats) equal(t *EditionSeats) bool {
	return maps.Equal(s.kinds, t.kinds) && slices.Equal(s.Ends, t.Ends) && s.EndAtExpiry == t.EndAtExpiry
}

// minus returns the kinds of which the two counts have different numbers, with the difference.
func (s *EditionSeats) minus(t *EditionSeats) map[seatKind]int {
	more := map[seatKind]int{}
	maps.Copy(more, s.kinds)
	for kind, n := range t.kinds {
		if more[kind] -= n; more[kind] == 0 {
			delete(more, kind)
		}
	}
	return more
}

// A seatNeed selects the seats that some users need, because a named or a paid seat does not replace the others.
type seatNeed struct {
	adjective   string
	named, paid bool // such seats count too
}

var seatNeeds = []seatNeed{{"", true, true}, {"floating ", false, true}, {"separate ", true, false}, {"separate floating ", false, false}}

// seatLoss says that fewer seats serve a need.
type seatLoss struct {
	seatNeed
	version  string // the lowest that counts; empty if all do
	was, now int
}

func (l seatLoss) seats() int { return l.was - l.now }

// lossOf returns the largest loss between two counts. Its seats are 0 if there is none. A higher version makes up for a lower one.
func lossOf(before, after *EditionSeats) (worst seatLoss) {
	versions := slices.Compact(slices.Sorted(slices.Values(slices.Concat(before.Versions, after.Versions))))
	slices.SortStableFunc(versions, func(x, y string) int { return CompareVersions(y, x) })
	for _, d := range seatNeeds {
		var sum, most seatLoss
		for i, version := range versions {
			for _, kind := range [...]seatKind{{version, false, false}, {version, true, false}, {version, false, true}, {version, true, true}} {
				if (d.named || !kind.named) && (d.paid || !kind.paid) {
					sum.was, sum.now = min(sum.was+before.kinds[kind], MaxSeats), min(sum.now+after.kinds[kind], MaxSeats)
				}
			}
			sameFollows := i+1 < len(versions) && CompareVersions(version, versions[i+1]) == 0 // as 1 and 1.0
			if !sameFollows && sum.seats() > most.seats() {
				most = seatLoss{d, version, sum.was, sum.now}
			}
		}
		if sum.seats() == most.seats() {
			most = seatLoss{d, "", sum.was, sum.now}
		}
		if most.seats() > worst.seats() {
			worst = most
		}
	}
	return worst
}
