package invariants

import (
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

// After a license has shrunk, more seats can be in use than are licensed. The ledger chooses which of them are the excess.
// The account does not repeat that choice. It checks that a license can cover the seats that the ledger treats as covered,
// and that no license could cover a seat whose lease the ledger ends.

// updateEra starts a new era if a command or a date may make the ledger choose different seats as the excess.
func (a *account) updateEra(s result) {
	switch s.cmd.(type) {
	case lease.InstallLicense, lease.RemoveLicense:
		a.era++
	case lease.Borrow:
		if len(s.Leases) > 0 && a.find(s.Leases[0].ID) != nil { // an existing lease becomes borrowed, so it cannot be excess any more
			a.era++
		}
	}
	today := generator.DateAt(a.now)
	if today == a.eraDate {
		return
	}
	for date := range a.dates {
		if a.eraDate < date && date <= today {
			a.era++
		}
	}
	a.eraDate = today
}

// A lineKind has the properties that can put the license entries of one family into different pools.
type lineKind struct {
	version, cluster, keys string
	terms                  lease.Terms
}

func (a *account) notePools(file *licenseFile) {
	for _, l := range file.lines {
		kind := lineKind{l.Version, file.Cluster, fmt.Sprint(file.keys), l.Terms}
		if !slices.Contains(a.pools[l.family()], kind) {
			a.pools[l.family()] = append(a.pools[l.family()], kind)
		}
	}
}

// checkCovered verifies that the licenses can cover a lease together with the others that the ledger has treated as covered
// since the last change. Shared and lingering seats are no exception, so the excess from a reduction can only shrink.
func (a *account) checkCovered(h *holding) {
	if slices.ContainsFunc(a.held, func(x *holding) bool { return x.borrowedUntil != 0 && x.sharesSeatWith(h) }) {
		return // a borrowed seat is kept until it is reclaimed, and checkBorrow has checked it
	}
	// A program on a larger shared seat may continue on room that is promised to nobody, until the larger programs have ended.
	if !slices.ContainsFunc(a.held, func(x *holding) bool { return a.outsizes(x, h) && x.coveredIn != a.era }) {
		h.coveredIn = a.era
	}
	others := a.where(func(x *holding) bool {
		running := !x.released && x.usableUntil.Sub(a.now) > x.grace
		// Borrowed seats come first in their own pool, but do not displace the seats of a pool that continues it.
		borrowedInPool := x.borrowedUntil > a.now && x.family == h.family && len(a.pools[h.family]) == 1
		return running && x.coveredIn == a.era || borrowedInPool
	})
	for _, f := range a.payers(h.family) {
		require(a.fits(f, h, others), "lease %v uses seats of %v that the licenses do not cover", h.ID, f)
	}
}

// checkHeartbeat verifies that a lease with the term EndAtExpiry survives a heartbeat only if it is covered.
func (a *account) checkHeartbeat(s result) {
	if _, renews := s.cmd.(lease.Renew); !renews {
		return
	}
	for _, l := range s.Leases {
		if h := a.find(l.ID); l.State == lease.Active && a.endsAtExpiry(h) {
			a.checkCovered(h)
			a.run.Note("lease continues under a renewal", a.capacity(h.family)[versionNumber(h.version)] == 0)
		}
	}
}

// checkEndIsNeeded verifies that a license change ends a program's lease only if the vendor's terms require it, and only if
// no assignment of the licensed seats could cover it together with the other running programs.
func (a *account) checkEndIsNeeded(h *holding, held []*holding) {
	require(a.endsAtExpiry(h), "lease %v ended with its license, which does not have the term EndAtExpiry", h.ID)
	// A seat of a running program is as large as its largest lease, even if that lease only lingers.
	others := slices.DeleteFunc(slices.Clone(held), func(idle *holding) bool {
		return !slices.ContainsFunc(held, func(x *holding) bool { return !x.released && x.sharesSeatWith(idle) })
	})
	needed := slices.ContainsFunc(a.payers(h.family), func(f family) bool { return !a.fits(f, h, others) })
	require(needed, "lease %v ended although the licenses can cover it together with all other running programs", h.ID)
	a.run.Note("lease ends with its license", true)
}

// sharesSeatWith reports whether two leases have the same seats, or pay with the same ones.
func (h *holding) sharesSeatWith(other *holding) bool {
	return h.charge == other.charge || h.drawn.ID != 0 && h.drawn.ID == other.drawn.ID
}

// outsizes reports whether a lease shares seats with another one and needs more of them.
func (a *account) outsizes(x, h *holding) bool {
	return x.sharesSeatWith(h) && slices.ContainsFunc(a.payers(h.family), func(f family) bool { return a.cost(x, f) > a.cost(h, f) })
}

func (a *account) endsAtExpiry(h *holding) bool {
	return slices.ContainsFunc(a.payers(h.family), func(f family) bool { return a.terms[f.product].EndAtExpiry })
}

// seatsByVersion counts the seats of one family.
type seatsByVersion map[float64]int

// capacity returns the seats that the licenses allow today, including their overdraft.
func (a *account) capacity(f family) seatsByVersion {
	seats := seatsByVersion{}
	for l := range a.lines(f) {
		if a.valid(l, generator.DateAt(a.now)) {
			seats[versionNumber(l.Version)] += l.seats() + l.Overdraft
		}
	}
	return seats
}

// A seatGroup identifies seats of one family that several leases may share.
type seatGroup struct {
	version      float64
	charge, draw int
}

func (h *holding) groupIn(f family) seatGroup {
	if h.family == f {
		return seatGroup{version: versionNumber(h.version), charge: h.charge}
	}
	return seatGroup{version: versionNumber(h.drawn.Version), draw: int(h.drawn.ID)}
}

// fits reports whether the licenses of a family can cover the seats of a lease without covering fewer seats of other leases.
func (a *account) fits(f family, h *holding, others []*holding) bool {
	own := h.groupIn(f)
	sizes := map[seatGroup]int{own: a.cost(h, f)}
	for _, x := range others {
		if cost := a.cost(x, f); cost > 0 {
			sizes[x.groupIn(f)] = max(sizes[x.groupIn(f)], cost)
		}
	}
	inUse := seatsByVersion{}
	for group, size := range sizes {
		inUse[group.version] += size
	}
	capacity := a.capacity(f)
	with := uncovered(inUse, capacity)
	inUse[own.version] -= sizes[own]
	return with == uncovered(inUse, capacity)
}

// uncovered returns how many seats in use the best assignment leaves without a licensed seat. A licensed seat covers its own
// version and all lower ones.
func uncovered(inUse, capacity seatsByVersion) (seats int) {
	for version := range inUse {
		lacking := 0
		for other, n := range inUse {
			if other >= version {
				lacking += n
			}
		}
		for other, n := range capacity {
			if other >= version {
				lacking -= n
			}
		}
		seats = max(seats, lacking)
	}
	return seats
}
