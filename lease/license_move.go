package lease

import "slices"

// If a pool has more seats in use than it provides, they move to the pools of its family that continue it. A moved seat is
// then an ordinary seat of its new pool, so sharing, lingering, caps and proofs need no rule for renewals. This file decides
// which seats move, and lease_move.go moves them.

// maxUnmovable limits how many seats that cannot move are examined in one pool, because each release looks again.
const maxUnmovable = 256

// moveInFamilies moves the seats of the families that familiesToChooseIn returns.
func (ld *Ledger) moveInFamilies(families [][]poolSlot) {
	for _, family := range slices.Backward(families) { // a seat can follow a new price only after its payment has moved
		ld.moveToRenewals(family)
	}
}

// moveToRenewals moves the seats of a family that their own pools do not provide. A move of several seats can leave room
// in their old pool, so it continues until no more seats can move.
func (ld *Ledger) moveToRenewals(family []poolSlot) {
	for len(family) > 1 && ld.familyOverused(family[0]) && (ld.moveKeptSeats(family) || ld.moveIdleSeats(family)) {
		ld.keepWhatFits(family)
	}
}

// moveKeptSeats moves kept seats, and reports whether there were any. Higher versions come first, because fewer pools
// continue them.
func (ld *Ledger) moveKeptSeats(family []poolSlot) (moved bool) {
	kept := func(g seatGroup) bool { return ld.storedRank(g) == rankKept }
	for _, pool := range slices.Backward(family) {
		surplus := func() int { return ld.keptSeats(pool) - ld.ownSeats(pool) }
		if surplus() <= 0 {
			continue
		}
		renewals := ld.renewalsWithRoom(pool)
		if len(renewals) == 0 {
			continue
		}
		overdraft := ld.overdraftGrantsIn(renewals)
		for _, above := range slices.Compact([]int{ld.ownSeats(pool), 0}) { // seats with numbers beyond the count come first
			if surplus() <= 0 {
				break
			}
			for _, g := range ld.groupsAbove(pool, above, surplus()+maxUnmovable, kept) {
				if surplus() > 0 && ld.moveGroup(g, renewals, overdraft) {
					moved = true
				}
			}
		}
	}
	return moved
}

// moveIdleSeats moves the idle seats for which the kept ones leave room, and reports whether there were any.
func (ld *Ledger) moveIdleSeats(family []poolSlot) (moved bool) {
	for _, pool := range slices.Backward(family) {
		if ld.shortage(pool) == 0 || !ld.excess.hasIdle(pool) {
			continue
		}
		renewals := ld.renewalsWithRoom(pool)
		if len(renewals) == 0 {
			continue
		}
		overdraft := ld.overdraftGrantsIn(renewals)
		for _, g := range ld.idleGroups(pool) {
			if ld.shortage(pool) > 0 && len(ld.seatsAt(g)) <= ld.roomOf(pool) && ld.moveGroup(g, renewals, overdraft) {
				moved = true
			}
		}
	}
	return moved
}

// renewalsWithRoom returns the pools to which seats of a pool can move now, lowest version first.
func (ld *Ledger) renewalsWithRoom(pool poolSlot) []poolSlot {
	return slices.DeleteFunc(ld.renewalsOf(pool), func(i poolSlot) bool { return ld.spare(i) == 0 || !ld.mayTakeOver(i, pool) })
}

// mayTakeOver reports whether a pool may take over the seats of another. Its licenses must have all keys and the binding of
// the old ones. Otherwise a forged license could take over running programs while the genuine one granted its seats again.
// The seats of a third-party server stay in the pool in which it reports them.
func (ld *Ledger) mayTakeOver(pool, from poolSlot) bool {
	old := ld.pools.At(from)
	if len(old.Former) >= maxFormerLicenses || ld.hasExternalPools(old.feature()) || ld.hasExternalPools(ld.pools.At(pool).feature()) {
		return false
	}
	earlier := slices.Clone(ld.poolIndex.provenances(from))
	for _, x := range old.Former {
		earlier = append(earlier, x.Provenance)
	}
	for _, p := range ld.poolIndex.provenances(pool) {
		for _, was := range earlier {
			was.Bound = was.Bound || p.Bound
			if !p.extends(was) {
				return false
			}
		}
	}
	return true
}

// groupsAbove returns up to limit charges and draws that have a seat of a pool above a number, lowest seat first.
func (ld *Ledger) groupsAbove(pool poolSlot, number, limit int, selected func(seatGroup) bool) (groups []seatGroup) {
	seen := map[seatGroup]bool{}
	for n, seat := range ld.pools.At(pool).EachSeat {
		g := seat.group()
		if g == 0 || int(n) <= number || !selected(g) || seen[g] {
			continue
		}
		if len(ld.seatsAt(g)) > 1 {
			seen[g] = true
		}
		groups = append(groups, g)
		if len(groups) == limit {
			break
		}
	}
	return groups
}

// chargesOf returns a charge, or the charges that a draw pays for.
func (ld *Ledger) chargesOf(g seatGroup) []chargeSlot {
	if draw := g.draw(); draw != 0 {
		return ld.draws.At(draw).Charges
	}
	return []chargeSlot{g.charge()}
}

// moveGroup moves a charge or draw to the first of some pools that can hold it. Only overdraft moves to overdraft, because
// other seats would use it without being reported. The overdraft seats that a pool already has take no room from paid ones.
func (ld *Ledger) moveGroup(g seatGroup, renewals []poolSlot, overdraft map[poolSlot]int) (moved bool) {
	if ld.moveWithin(ld.sparePaid, g, renewals) {
		return true
	}
	if ld.grantedAsOverdraft(g) {
		return ld.moveWithin(ld.spare, g, renewals)
	}
	besideOverdraft := func(pool poolSlot) int {
		return max(0, ld.balance(pool)-max(0, ld.policyOverdraft(pool)-overdraft[pool]))
	}
	return len(overdraft) > 0 && ld.moveWithin(besideOverdraft, g, renewals)
}

// overdraftGrantsIn counts the seats of some pools that were granted as overdraft.
func (ld *Ledger) overdraftGrantsIn(pools []poolSlot) map[poolSlot]int {
	seats := map[poolSlot]int{}
	for _, pool := range pools {
		if ld.policyOverdraft(pool) == 0 || !ld.applies(overdraftLeavesPaidRoom) {
			continue
		}
		for _, seat := range ld.pools.At(pool).EachSeat {
			if g := seat.group(); g != 0 && ld.grantedAsOverdraft(g) {
				seats[pool]++
			}
		}
	}
	return seats
}

func (ld *Ledger) moveWithin(roomIn func(poolSlot) int, g seatGroup, renewals []poolSlot) (moved bool) {
	for _, pool := range renewals {
		room := roomIn(pool)
		if room == 0 {
			continue
		}
		if m, ok := ld.planMove(g, pool, room); ok {
			ld.move(m)
			return true
		}
	}
	return false
}

// planMove decides whether a charge or draw can move to a pool that has some room.
func (ld *Ledger) planMove(g seatGroup, to poolSlot, room int) (m seatMove, ok bool) {
	draw := g.draw()
	switch {
	case draw == 0:
		return ld.planChargeMove(g.charge(), to, room)
	case ld.pools.At(to).Suite:
		return ld.planSuiteMove(draw, to, room)
	}
	return seatMove{draw: draw, payer: to}, len(ld.seatsAt(g)) <= room
}

// planChargeMove plans to move a charge whose payment, if it has one, stays in its pool.
func (ld *Ledger) planChargeMove(charge chargeSlot, to poolSlot, room int) (m seatMove, ok bool) {
	seats := len(ld.seats(charge))
	m = seatMove{charges: []chargeInPool{{charge, to}}, draw: ld.drawOf(charge), payer: ld.payerOf(charge)}
	if m.draw != 0 {
		p := ld.pools.At(to)
		more := p.Draw.cost(seats) - len(ld.draws.At(m.draw).Seats)
		if !p.paidBy(ld.pools.At(m.payer)) || more > max(0, ld.freeSeats(m.payer)-ld.overdraft(m.payer)) {
			return m, false
		}
	}
	return m, seats <= room && ld.canHold(charge, to)
}

// planSuiteMove plans to move suite seats together with all components that they pay for.
func (ld *Ledger) planSuiteMove(draw drawSlot, to poolSlot, room int) (m seatMove, ok bool) {
	m = seatMove{draw: draw, payer: to}
	suite := ld.pools.At(to)
	for _, charge := range ld.draws.At(draw).Charges {
		from := ld.charges.At(charge).Pool
		pools := ld.renewalsOf(from)
		at := slices.IndexFunc(pools, func(i poolSlot) bool {
			taken := slices.ContainsFunc(m.charges, func(x chargeInPool) bool { return x.pool == i && ld.charges.At(x.charge).Pool != from })
			p := ld.pools.At(i)
			return !taken && p.paidBy(suite) && p.Draw.cost(len(ld.seats(charge))) <= room && ld.canHold(charge, i)
		})
		if at < 0 {
			return m, false
		}
		m.charges = append(m.charges, chargeInPool{charge, pools[at]})
	}
	return m, ld.isOneHolder(draw, to)
}

// isOneHolder reports whether the sessions on some suite seats could also share a seat of another pool of the suite.
func (ld *Ledger) isOneHolder(draw drawSlot, to poolSlot) bool {
	keyOf := func(slot leaseSlot) holderKey {
		session := ld.leases.At(slot).Session
		return ld.holderKeyOf(to, session, ld.principalOf(session))
	}
	leases := ld.leasesOn(draw)
	key := keyOf(leases[0])
	if slices.ContainsFunc(leases, func(slot leaseSlot) bool {
		return keyOf(slot) != key || !ld.sharesWithAll(to, leases, ld.holderOf(slot))
	}) {
		return false
	}
	if key.session != 0 {
		return ld.findDraw(key) == 0
	}
	return len(ld.sharers(nil, groupOfDraw(draw))) <= ld.pools.At(to).Share.MaxSessions
}

// canHold reports whether the leases of a charge can be one charge in another pool.
func (ld *Ledger) canHold(charge chargeSlot, to poolSlot) bool {
	members := ld.members(charge)
	together := len(members) == 1 || len(ld.shareGroups(members, to)) == 1
	return together && !ld.alreadyHolds(charge, to)
}

// alreadyHolds reports whether a session on a charge also has a lease in a pool. A session can hold only one in each pool.
func (ld *Ledger) alreadyHolds(charge chargeSlot, pool poolSlot) (holds bool) {
	for _, member := range ld.members(charge) {
		if !ld.stillHeld(member) {
			continue
		}
		ld.eachLeaseOf(ld.sessions.At(ld.leases.At(member).Session), func(slot leaseSlot, _ *leaseRow) {
			holds = holds || ld.poolAt(slot) == pool && ld.stillHeld(slot)
		})
	}
	return holds
}

// shareGroups divides leases into the groups that can share seats by the rule of a pool.
func (ld *Ledger) shareGroups(leases []leaseSlot, pool poolSlot) (groups [][]leaseSlot) {
	rule := ld.pools.At(pool).Share
	shares := func(slot leaseSlot) bool { return ld.shares(rule.By, ld.holderOf(slot)) }
	for _, slot := range leases {
		at := slices.IndexFunc(groups, func(group []leaseSlot) bool {
			sessions := slices.DeleteFunc(append(slices.Clone(group), slot), ld.replaced)
			alike := shares(slot) && shares(group[0]) && ld.shareKeyOfLease(pool, slot) == ld.shareKeyOfLease(pool, group[0])
			return alike && ld.sharesWithAll(pool, group, ld.holderOf(slot)) && len(sessions) <= rule.MaxSessions
		})
		if at < 0 {
			groups = append(groups, []leaseSlot{slot})
		} else {
			groups[at] = append(groups[at], slot)
		}
	}
	return groups
}
