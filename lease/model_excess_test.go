package lease_test

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

// This file is the part of the ledger's reference model that chooses the excess seats: the seats in use that a reduced
// license no longer covers.

// family returns all pools with the same tenant, vendor and feature as the given pool, lowest version first.
func (m *model) family(of *modelPool) (pools []*modelPool) {
	for _, p := range m.pools {
		if p.tenant == of.tenant && p.vendor == of.vendor && p.ent.Feature == of.ent.Feature {
			pools = append(pools, p)
		}
	}
	slices.SortFunc(pools, func(p, q *modelPool) int {
		return cmp.Compare(versionNumber(p.ent.Version), versionNumber(q.ent.Version))
	})
	return pools
}

// unused returns a pool's licensed seats minus its seats in use. It ignores seats that are marked as exceeding the license,
// and seats whose leases have all been taken over by other sessions.
func (m *model) unused(p *modelPool) int {
	n, _, _ := m.total(p)
	for charge, seats := range p.charges {
		if _, excess := p.excess[charge]; !excess && !m.idle(p, charge) {
			n -= len(seats)
		}
	}
	return n
}

// idle reports whether every lease on the named group of shared seats has been taken over by another session. Such leases
// cannot be renewed, so no running program has to end to make room for them.
func (m *model) idle(p *modelPool, charge string) bool {
	return !slices.ContainsFunc(m.leases, func(l *modelLease) bool { return l.pool == p && l.charge == charge && l.replacedUntil == 0 })
}

// mayJoin reports whether a new session may join the named group of shared seats. If the group has no renewable lease, joining
// is like a new grant, so the group's seats must fit within the license.
func (m *model) mayJoin(p *modelPool, charge string) bool {
	overused := func(p *modelPool) bool {
		total, _, _ := m.total(p)
		return p.inUse() > total
	}
	if !m.idle(p, charge) || !slices.ContainsFunc(m.family(p), overused) {
		return true
	}
	if !overused(p) {
		return len(p.charges[charge]) <= m.room(p)
	}
	return slices.Contains(m.coveredIdle(p), charge)
}

// coveredIdle returns the idle groups of shared seats that fit into an overused pool. Those that end last come first.
func (m *model) coveredIdle(p *modelPool) (covered []string) {
	leases := slices.DeleteFunc(slices.Clone(m.leases), func(l *modelLease) bool { return l.pool != p || !m.idle(p, l.charge) })
	slices.SortFunc(leases, func(x, y *modelLease) int {
		return cmp.Or(cmp.Compare(y.replacedUntil, x.replacedUntil), cmp.Compare(y.ID, x.ID))
	})
	room := min(m.unused(p), m.room(p))
	for _, l := range leases {
		if seats := len(p.charges[l.charge]); seats <= room && !slices.Contains(covered, l.charge) {
			covered = append(covered, l.charge)
			room -= seats
		}
	}
	return covered
}

// room returns how many more seats of a pool the licenses could cover. A license covers its own version and lower ones.
func (m *model) room(of *modelPool) int {
	room := math.MaxInt
	left := 0
	for _, p := range slices.Backward(m.family(of)) {
		left = max(left, 0) + m.unused(p)
		if versionNumber(p.ent.Version) <= versionNumber(of.ent.Version) {
			room = min(room, left)
		}
	}
	return room
}

func (m *model) chooseExcess() {
	for _, last := range m.pools {
		family := m.family(last)
		if last != family[len(family)-1] {
			continue
		}
		if m.room(last) < 0 {
			for _, p := range family {
				if m.unused(p) < 0 {
					m.markAllAsExcess(p)
				}
				p.keep(m.unused(p))
			}
		}
		m.keepWhatFits(last)
	}
}

func (m *model) markAllAsExcess(p *modelPool) {
	for charge := range p.charges {
		if _, excess := p.excess[charge]; excess || m.idle(p, charge) {
			continue
		}
		running := 0
		for _, l := range m.leases {
			if l.pool == p && l.charge == charge && l.replacedUntil == 0 && m.deadline(l) > m.now {
				running++
			}
		}
		p.excess[charge] = math.MinInt32
		if running > 0 {
			seatsPerProgram := int(math.Ceil(float64(len(p.charges[charge])) / float64(running)))
			p.excess[charge] = running - 100*seatsPerProgram
		}
	}
}

func (m *model) keepWhatFits(of *modelPool) {
	for _, p := range slices.Backward(m.family(of)) {
		p.keep(m.room(p))
	}
}

// keep chooses which groups of shared seats survive a license reduction, and removes them from p.excess. The survivors have at
// most room seats in total. Groups with the fewest seats per running program are chosen first, then those with the most
// programs.
func (p *modelPool) keep(room int) {
	order := func(x, y string) int { return cmp.Or(p.excess[y]-p.excess[x], p.charges[x][0]-p.charges[y][0]) }
	for _, charge := range slices.SortedFunc(maps.Keys(p.excess), order) {
		if len(p.charges[charge]) <= room {
			room -= len(p.charges[charge])
			delete(p.excess, charge)
		}
	}
}
