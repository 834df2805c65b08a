package invariants

import (
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

// This file checks what happens when a license is reduced to fewer seats than are in use. The state machine may choose which
// leases to keep. The leases that it counts as licensed must fit within the licenses, and it must not end a lease that would also
// fit.

// updateEra increments the counter a.era when a license is installed or removed, starts or expires, or when an existing lease is
// borrowed. Each of these events can change which leases are covered by a license.
func (a *account) updateEra(s result) {
	switch s.cmd.(type) {
	case lease.InstallLicense, lease.RemoveLicense:
		a.era++
	case lease.Borrow:
		// A borrowed lease always counts as licensed, so borrowing an existing lease can leave a different lease without a
		// license.
		if len(s.Leases) > 0 && a.find(s.Leases[0].ID) != nil {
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

// A lineKind holds the fields of a license entry that determine its pool. Entries for one variant of a feature share a pool if
// these fields are equal.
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

// checkCovered verifies that there are enough licensed seats for the lease h, in addition to the leases that have passed this
// check since the last license change. The check also applies if h shares a seat or reuses a lingering one.
func (a *account) checkCovered(h *holding) {
	if slices.ContainsFunc(a.held, func(x *holding) bool { return x.borrowedUntil != 0 && x.sharesSeatWith(h) }) {
		return // borrowed seats survive license changes, and checkBorrow checks them instead
	}
	// Mark the lease h as covered by a license, unless it shares its seats with a larger lease that is not covered. In that case
	// h may only be using spare seats, which it can lose again.
	if !slices.ContainsFunc(a.held, func(x *holding) bool { return a.outsizes(x, h) && x.coveredIn != a.era }) {
		h.coveredIn = a.era
	}
	others := a.where(func(x *holding) bool {
		running := !x.released && x.usableUntil.Sub(a.now) > x.grace
		// Count a borrowed lease only if its feature has always had a single pool. A borrowed lease gets licensed seats first in
		// its own pool, but has no such priority in a pool that a later license creates.
		borrowedInPool := x.borrowedUntil > a.now && x.family == h.family && len(a.pools[h.family]) == 1
		return running && x.coveredIn == a.era || borrowedInPool
	})
	for _, f := range a.payers(h.family) {
		require(a.fits(f, h, others), "lease %v uses seats of %v that the licenses do not cover", h.ID, f)
	}
}

// checkHeartbeat verifies that a lease whose license has the term EndAtExpiry survives a heartbeat only if a valid license still
// covers the lease.
func (a *account) checkHeartbeat(s result) {
	if _, renews := s.cmd.(lease.Renew); !renews {
		return
	}
	for _, l := range s.Leases {
		if h := a.find(l.ID); l.State == lease.Active && a.endsAtExpiry(h) {
			a.checkCovered(h)
		}
	}
}

// checkEndIsNeeded verifies that a license change had to end the lease h: the license has the term EndAtExpiry, and there are too
// few licensed seats for both h and the other running programs.
func (a *account) checkEndIsNeeded(h *holding, held []*holding) {
	require(a.endsAtExpiry(h), "lease %v ended with its license, which does not have the term EndAtExpiry", h.ID)
	// Ignore released leases, except those that share seats with a running program. A group of leases that share seats uses as
	// many seats as its largest lease, even if that lease has been released and is lingering.
	others := slices.DeleteFunc(slices.Clone(held), func(idle *holding) bool {
		return !slices.ContainsFunc(held, func(x *holding) bool { return !x.released && x.sharesSeatWith(idle) })
	})
	needed := slices.ContainsFunc(a.payers(h.family), func(f family) bool { return !a.fits(f, h, others) })
	require(needed, "lease %v ended although the licenses can cover it together with all other running programs", h.ID)
	a.run.Note("lease ends with its license", true)
}

// sharesSeatWith reports whether two leases share their seats, or share the license tokens or suite seats that pay for them.
func (h *holding) sharesSeatWith(other *holding) bool {
	return h.charge == other.charge || h.drawn.ID != 0 && h.drawn.ID == other.drawn.ID
}

// outsizes reports whether the lease x shares seats with the lease h and needs more seats than h does.
func (a *account) outsizes(x, h *holding) bool {
	return x.sharesSeatWith(h) && slices.ContainsFunc(a.payers(h.family), func(f family) bool { return a.cost(x, f) > a.cost(h, f) })
}

func (a *account) endsAtExpiry(h *holding) bool {
	return slices.ContainsFunc(a.payers(h.family), func(f family) bool { return a.terms[f.product].EndAtExpiry })
}

// seatsByVersion maps each version of a feature to a number of seats.
type seatsByVersion map[float64]int

// capacity returns the seats that the licenses allow today, including their overdraft.
func (a *account) capacity(f family) seatsByVersion {
	seats := seatsByVersion{}
	for l := range a.lines(f) {
		count, overdraft := a.provided(l, generator.DateAt(a.now))
		seats[versionNumber(l.Version)] += count + overdraft
	}
	return seats
}

// A seatGroup identifies a group of seats of one feature that several leases may share.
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

// fits reports whether the feature f has enough licensed seats for the lease h, without taking any from the leases in others.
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

// uncovered returns how many of the seats in use exceed the licensed capacity. A seat that is licensed for one version can also
// be used for any lower version.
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
