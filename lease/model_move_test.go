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
		firstBeyond := func(charge string) int {
			return slices.Min(append(slices.DeleteFunc(slices.Clone(p.charges[charge]), func(n int) bool { return n <= total }), noSeat))
		}
		for _, charge := range slices.SortedFunc(maps.Keys(p.charges), func(x, y string) int { return firstBeyond(x) - firstBeyond(y) }) {
			_, excess := p.excess[charge]
			if m.unused(p) < 0 && firstBeyond(charge) != noSeat && !excess && !m.idle(p, charge) && m.moveCharge(p, charge) {
				moved = true
			}
		}
	}
	return moved
}

// noSeat is higher than every seat number.
const noSeat = 1 << 30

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
