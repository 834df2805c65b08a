package invariants

import (
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

// After a license has shrunk, more seats can be in use than are licensed. The state machine chooses which of these seats are the
// excess, and the tests do not predict that choice. They check that a license can cover the seats that the state machine treats
// as covered, and that no license could cover a seat whose lease the state machine ends.

// updateEra increments the counter a.era if a command or a new date may change which seats in use the state machine treats as
// exceeding the license.
func (a *account) updateEra(s result) {
	switch s.cmd.(type) {
	case lease.InstallLicense, lease.RemoveLicense:
		a.era++
	case lease.Borrow:
		// An existing lease has become borrowed, so it can no longer be among the leases that exceed the license.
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

// A lineKind has the properties in which two license entries for one variant of a feature can differ so that their seats go into
// different pools.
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

// checkCovered verifies that the licenses can cover the lease h together with all leases that the state machine has treated as
// covered since the last license change. Shared and lingering seats are no exception, so the overuse after a license reduction
// can only shrink.
func (a *account) checkCovered(h *holding) {
	if slices.ContainsFunc(a.held, func(x *holding) bool { return x.borrowedUntil != 0 && x.sharesSeatWith(h) }) {
		return // a borrowed seat is kept until it is reclaimed, and checkBorrow has checked it
	}
	// If h shares its seats with a lease that needs more of them, h may continue on spare seats that are not guaranteed to it. So
	// h does not count as covered while such a larger lease exists and is not covered itself.
	if !slices.ContainsFunc(a.held, func(x *holding) bool { return a.outsizes(x, h) && x.coveredIn != a.era }) {
		h.coveredIn = a.era
	}
	others := a.where(func(x *holding) bool {
		running := !x.released && x.usableUntil.Sub(a.now) > x.grace
		// Borrowed seats have priority for the licensed seats of their own pool, but not for those of a pool that replaces it
		// after a license change. So they count here only if the feature has always had a single pool.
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
			a.run.Note("lease continues under a renewal", a.capacity(h.family)[versionNumber(h.version)] == 0)
		}
	}
}

// checkEndIsNeeded verifies that a license change ends the lease h only if the vendor's terms require that, and only if no
// assignment of the licensed seats could cover h together with the leases of the other running programs.
func (a *account) checkEndIsNeeded(h *holding, held []*holding) {
	require(a.endsAtExpiry(h), "lease %v ended with its license, which does not have the term EndAtExpiry", h.ID)
	// Leases that share seats take as many as the largest of them, even if that one only lingers. So a lingering lease counts if
	// it shares seats with a running program.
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
		if a.valid(l, generator.DateAt(a.now)) {
			seats[versionNumber(l.Version)] += l.seats() + l.Overdraft
		}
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

// fits reports whether the licenses for the feature f can cover the seats of the lease h without covering fewer seats of the
// other leases.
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
