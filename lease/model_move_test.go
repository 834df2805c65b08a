package lease_test

import (
	"fmt"
	"maps"
	"slices"
)

// This file is the part of the ledger's reference model that moves seats to the pools that renew them. All pools of a feature
// have the same TTL in the model's programs, and each has a version of its own.

// moveSeats moves seats until none can move. Seats with running programs come before idle ones.
func (m *model) moveSeats() {
	for _, p := range m.pools {
		for m.moveKept(m.family(p)) || m.moveIdle(m.family(p)) {
			m.keepWhatFits(p)
		}
	}
}

func (m *model) moveKept(family []*modelPool) (moved bool) {
	for _, p := range slices.Backward(family) {
		total, _, _ := m.total(p)
		for _, above := range []int{total, 0} {
			for _, charge := range p.chargesAbove(above) {
				_, excess := p.excess[charge]
				if m.unused(p) < 0 && !excess && !m.idle(p, charge) && m.moveCharge(p, charge) {
					moved = true
				}
			}
		}
	}
	return moved
}

// chargesAbove returns the groups of shared seats that have a seat above a number, in the order of those seats.
func (p *modelPool) chargesAbove(number int) (list []string) {
	owners := map[int]string{}
	for charge, seats := range p.charges {
		for _, n := range seats {
			owners[n] = charge
		}
	}
	for _, n := range slices.Sorted(maps.Keys(owners)) {
		if n > number && !slices.Contains(list, owners[n]) {
			list = append(list, owners[n])
		}
	}
	return list
}

func (m *model) moveIdle(family []*modelPool) (moved bool) {
	for _, p := range slices.Backward(family) {
		total, _, _ := m.total(p)
		for _, charge := range slices.SortedFunc(maps.Keys(p.charges), func(x, y string) int { return p.charges[x][0] - p.charges[y][0] }) {
			if p.inUse() > total && m.idle(p, charge) && len(p.charges[charge]) <= m.room(p) && m.moveCharge(p, charge) {
				moved = true
			}
		}
	}
	return moved
}

// moveCharge moves a group of shared seats to the next higher version that can hold it.
func (m *model) moveCharge(from *modelPool, charge string) bool {
	leases := slices.DeleteFunc(slices.Clone(m.leases), func(l *modelLease) bool { return l.pool != from || l.charge != charge })
	family := m.family(from)
	for _, to := range family[slices.Index(family, from)+1:] {
		total, _, _ := m.total(to)
		if to.inUse()+len(from.charges[charge]) > total || !m.canHold(to, leases) {
			continue
		}
		name := fmt.Sprint("alone ", leases[0].slot)
		if key := to.shareKey(leases[0].session.who); key != "" {
			name = to.newCharge(key)
		}
		for range from.charges[charge] {
			to.charges[name] = append(to.charges[name], to.lowestFree())
		}
		delete(from.charges, charge)
		for _, l := range leases {
			l.pool = to
			l.charge = name
			for _, n := range to.charges[name] {
				to.last[n] = max(to.last[n], l.Token)
			}
		}
		return true
	}
	return false
}

// canHold reports whether some leases can share seats in a pool, in which none of their sessions has a lease yet. All sharing
// rules of a feature compare the same fields in the model's programs.
func (m *model) canHold(p *modelPool, leases []*modelLease) bool {
	if len(leases) > 1 && p.shareKey(leases[0].session.who) == "" {
		return false
	}
	return !slices.ContainsFunc(leases, func(l *modelLease) bool {
		return l.replacedUntil == 0 && slices.ContainsFunc(m.leasesOf(l.session), func(x *modelLease) bool { return x.pool == p })
	})
}
