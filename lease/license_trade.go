package lease

import (
	"cmp"
	"slices"
)

// A trade-in is a file that replaces or supersedes license lines of one product, and adds seats to another. The seats that
// the old product no longer covers move to the new one, even if they are excess seats there. The ledger therefore need not
// remember which product replaced which.

// tradeIn describes one change of a tenant's licenses.
type tradeIn struct {
	// pools lists the pools that can take part, in the order of their slots.
	pools []poolSlot
	// lost has the families with a line that was replaced or superseded. gained has those to which that file added seats.
	lost, gained map[familyKey]bool
}

func newTradeIn(pools []poolSlot) tradeIn {
	return tradeIn{pools, map[familyKey]bool{}, map[familyKey]bool{}}
}

// poolsBesideSeatsInUse returns the pools of a tenant's features that have seats in use. Only those can take part in
// a trade-in.
func (ld *Ledger) poolsBesideSeatsInUse(tenant string) (pools []poolSlot) {
	inUse := map[string]bool{}
	for _, i := range ld.poolsOf(tenant) {
		if p := ld.pools.At(i); p.ReplacedBy != nil || p.Charged > 0 && len(ld.poolIndex.ofFeature(p.feature())) > 1 {
			inUse[p.Feature] = true
		}
	}
	for _, i := range ld.poolsOf(tenant) {
		if inUse[ld.pools.At(i).Feature] {
			pools = append(pools, i)
		}
	}
	return pools
}

// withPayers adds the pools of the license tokens and suites that some pools cost.
func (ld *Ledger) withPayers(pools []poolSlot) []poolSlot {
	added := map[string]bool{"": true}
	for _, i := range pools {
		if p := ld.pools.At(i); !added[p.Draw.Of] {
			added[p.Draw.Of] = true
			pools = append(pools, ld.poolIndex.ofFeature(featureKey{p.Tenant, p.Draw.Of})...)
		}
	}
	slices.Sort(pools)
	return slices.Compact(pools)
}

// sold sums up the license lines of a family.
type sold struct{ seats, supersededLines int }

func (ld *Ledger) soldIn(pools []poolSlot) map[familyKey]sold {
	sums := map[familyKey]sold{}
	for _, i := range pools {
		k := ld.pools.At(i).family()
		own := ld.poolIndex.sold(i)
		seats := sums[k].seats + own.seats
		if k.paidBySuite { // a component has no count of its own, so only its first valid pool adds seats
			seats = min(seats, 1)
		}
		sums[k] = sold{seats, sums[k].supersededLines + own.supersededLines}
	}
	return sums
}

// findTradeIn compares what is sold in some pools with what was sold before a change. The last argument is the license that
// the change has replaced, or nil.
func (ld *Ledger) findTradeIn(pools []poolSlot, before map[familyKey]sold, replaced *License) tradeIn {
	trade := newTradeIn(pools)
	if len(pools) == 0 {
		return trade
	}
	if replaced != nil {
		replaced.eachLine(func(line *Entitlement, _ string) {
			k := replaced.poolKey(line)
			trade.lost[k.family()] = true
		})
	}
	takesOver := map[*License]bool{}
	for _, x := range ld.licensesOf(ld.pools.At(pools[0]).Tenant) {
		supersedes := slices.ContainsFunc(x.Entitlements, func(e Entitlement) bool { return len(e.Supersedes) > 0 })
		takesOver[x] = supersedes || replaced != nil && compareLicenses(x, replaced) == 0
	}
	after := ld.soldIn(pools)
	for _, i := range pools {
		k := ld.pools.At(i).family()
		if after[k].supersededLines > before[k].supersededLines {
			trade.lost[k] = true
		}
		if after[k].seats > before[k].seats && slices.ContainsFunc(ld.poolIndex.sources(i), func(s Source) bool { return takesOver[s.License] }) {
			trade.gained[k] = true
		}
	}
	return trade
}

// replaceVariants handles a file that drops one variant and adds seats to another, as a FlexNet renewal with a new
// VENDOR_STRING does. A seat never changes its variant, so the old pools join the family of the new variant instead.
func (ld *Ledger) replaceVariants(tenant string, trade tradeIn) {
	anyVariant := func(k familyKey) familyKey {
		k.variant = ""
		return k
	}
	valid := map[familyKey]bool{}
	successors := map[familyKey]*string{}
	for _, i := range trade.pools {
		p := ld.pools.At(i)
		k := p.family()
		valid[k] = valid[k] || ld.poolIndex.valid(i) && !p.mirrored()
		if trade.gained[k] && successors[anyVariant(k)] == nil {
			successors[anyVariant(k)] = new(p.Variant)
		}
	}
	for _, i := range trade.pools {
		p := ld.pools.At(i)
		if k := anyVariant(p.family()); successors[k] == nil && ld.gainedTokens(i, trade) {
			successors[k] = new(p.Variant)
		}
	}
	changed := false
	for _, i := range trade.pools {
		p := ld.pools.At(i)
		by := p.ReplacedBy
		switch k := ld.familyKeyOf(p); {
		case p.Charged == 0 || p.mirrored() || valid[p.family()]:
			by = nil
		case !valid[k] && trade.lost[k] && successors[anyVariant(k)] != nil:
			by = successors[anyVariant(k)]
		}
		if by != p.ReplacedBy {
			ld.pools.Edit(ld.gen, i).ReplacedBy = by
			changed = true
		}
	}
	if changed {
		ld.groupFamilies(tenant)
	}
}

// gainedTokens reports whether a pool has a valid price in license tokens that a trade-in has added to.
func (ld *Ledger) gainedTokens(pool poolSlot, trade tradeIn) bool {
	p := ld.pools.At(pool)
	if p.Draw.Of == "" || p.Draw.Suite || !ld.poolIndex.valid(pool) {
		return false
	}
	return slices.ContainsFunc(ld.payers(p), func(payer poolSlot) bool { return trade.gained[ld.pools.At(payer).family()] })
}

// tradedPool lists the holders of a pool that lacks seats, in the order in which they move to another product.
type tradedPool struct {
	lacking int
	holders []tradedHolder
}

// tradedHolder is a charge, or the charges of a draw, each with the pool that it leaves.
type tradedHolder struct {
	seats   int
	charges []chargeInPool
}

// moveTradedSeats moves the seats that their own family does not cover to the products that replace it. It reports whether
// there were any. The excess seats must have been chosen.
func (ld *Ledger) moveTradedSeats(trade tradeIn) (moved bool) {
	if len(trade.lost) == 0 || len(trade.gained) == 0 {
		return false
	}
	var pools []tradedPool // a pool can both lose and gain holders, so list all of them first
	successors := map[poolSlot][]destination{}
	for _, pool := range trade.pools {
		p := ld.pools.At(pool)
		if p.Charged > 0 {
			successors[pool] = ld.successorsOf(pool, trade)
		}
		if lacking := ld.uncoveredSeats(pool); lacking > 0 && trade.lost[p.family()] {
			pools = append(pools, tradedPool{lacking, ld.holdersToTrade(pool)})
		}
	}
	hasLeft := func(x chargeInPool) bool { return ld.charges.At(x.charge).Pool != x.pool }
	mustStay := func(x chargeInPool) bool {
		return !hasLeft(x) && ld.rankOf(seatGroup(x.charge)) != rankIdle && ld.chooseSuccessor(x.charge, successors[x.pool]).pool == 0
	}
	for _, pool := range pools {
		for _, holder := range pool.holders {
			if pool.lacking <= 0 || slices.ContainsFunc(holder.charges, mustStay) {
				continue
			}
			pool.lacking -= holder.seats
			for _, x := range holder.charges {
				if to := ld.chooseSuccessor(x.charge, successors[x.pool]); !hasLeft(x) && to.pool != 0 {
					ld.tradeCharge(x.charge, to)
					moved = true
				}
			}
		}
	}
	return moved
}

// uncoveredSeats returns how many seats of a pool are in use although neither it nor its renewals provide them.
func (ld *Ledger) uncoveredSeats(pool poolSlot) int {
	seats := ld.shortage(pool)
	if seats == 0 {
		return 0
	}
	for _, i := range ld.renewalsOf(pool) {
		seats -= ld.spare(i)
	}
	return seats
}

// holdersToTrade lists the holders of a pool. Those with excess or idle seats come first, and then the highest seat numbers.
func (ld *Ledger) holdersToTrade(pool poolSlot) (holders []tradedHolder) {
	groups := ld.groupsAbove(pool, 0, MaxSeatNumber, func(seatGroup) bool { return true })
	slices.Reverse(groups)
	slices.SortStableFunc(groups, func(g, h seatGroup) int {
		return compareBool(ld.storedRank(g) == rankKept, ld.storedRank(h) == rankKept)
	})
	for _, g := range groups {
		holder := tradedHolder{seats: len(ld.seatsAt(g))}
		for _, charge := range ld.chargesOf(g) {
			holder.charges = append(holder.charges, chargeInPool{charge, ld.charges.At(charge).Pool})
		}
		holders = append(holders, holder)
	}
	return holders
}

// destination is a pool with one of the pools that can pay for it. The payer is 0 if the seats cost nothing.
type destination struct{ pool, payer poolSlot }

// successorsOf returns the pools of other products that a trade-in offers to the seats of a pool.
func (ld *Ledger) successorsOf(from poolSlot, trade tradeIn) (list []destination) {
	old := ld.pools.At(from)
	gained := func(i poolSlot) bool { return trade.gained[ld.pools.At(i).family()] }
	for _, pool := range ld.continuing(from, ld.poolIndex.ofFeature(old.feature())) {
		p := ld.pools.At(pool)
		if p.family() == old.family() || !ld.mayTakeOver(pool, from) {
			continue
		}
		if p.Draw.Of == "" && gained(pool) {
			list = append(list, destination{pool, 0})
		}
		for _, payer := range ld.payers(p) {
			if (gained(pool) || gained(payer)) && ld.mayTakeOver(payer, from) {
				list = append(list, destination{pool, payer})
			}
		}
	}
	return list
}

// chooseSuccessor returns the first destination that has room for a charge, or else the first one that can hold it. The result
// is zero if there is none.
func (ld *Ledger) chooseSuccessor(charge chargeSlot, list []destination) (first destination) {
	seats := len(ld.seats(charge))
	for _, to := range list {
		if ld.alreadyHolds(charge, to.pool) {
			continue
		}
		paid := to.payer == 0 || ld.spare(to.payer) >= ld.pools.At(to.pool).Draw.cost(seats) || ld.suiteSeatFor(ld.members(charge), to) != 0
		if paid && ld.spare(to.pool) >= seats {
			return to
		}
		first = cmp.Or(first, to)
	}
	return first
}

// tradeCharge moves the leases of a charge to another product. They share seats there as far as its rule allows.
func (ld *Ledger) tradeCharge(charge chargeSlot, to destination) {
	leases := slices.Clone(ld.members(charge))
	suite := ld.pools.At(to.pool).Draw.Suite
	ld.whileMoving(leases, func() {
		old := ld.drawOf(charge)
		ld.postDraw(old, -1, matched{})
		ld.reduceDraw(charge, true, ld.leases.At(leases[0]).Session, ld.matchHolder(leases[0]))
		if old != 0 {
			ld.reindexGroup(groupOfDraw(old))
		}
		ld.liftCharge(charge)
		for _, slot := range leases {
			if suite { // a suite seat belongs to sessions, and not to a job
				ld.setJobOwner(slot, JobOwner{})
			}
		}
		if suite || len(ld.shareGroups(leases, to.pool)) > 1 || !ld.fitsBooking(charge, to.pool) {
			ld.leaveBooking(charge)
		}
		for n, members := range ld.shareGroups(leases, to.pool) {
			if n > 0 {
				charge = ld.newCharge(to.pool, false)
			}
			ld.setCharge(charge, members, nil)
			for _, slot := range members {
				ld.leases.Edit(ld.gen, slot).Charge = charge
			}
			ld.placeCharge(charge, to.pool)
			ld.payAfterTrade(charge, to)
			ld.setGrantedAsOverdraft(seatGroup(charge), false)
		}
	})
}

// payAfterTrade takes the license tokens or suite seats for a charge that has moved to another product.
func (ld *Ledger) payAfterTrade(charge chargeSlot, to destination) {
	if to.payer == 0 {
		return
	}
	join := ld.suiteSeatFor(ld.members(charge), to)
	overdraft := join != 0 && ld.grantedAsOverdraft(groupOfDraw(join))
	ld.payWith(charge, join, to.payer, matched{})
	ld.setGrantedAsOverdraft(groupOfDraw(ld.drawOf(charge)), overdraft)
}

// suiteSeatFor returns a suite seat in use that can also cover some leases of one holder, or 0.
func (ld *Ledger) suiteSeatFor(leases []leaseSlot, to destination) drawSlot {
	suite := ld.pools.At(to.payer)
	if !suite.Suite {
		return 0
	}
	session := ld.leases.At(leases[0]).Session
	who := ld.principalOf(session)
	found, _ := ld.findDrawFor(to.payer, session, who, nil)
	draw := found.group.draw()
	if draw == 0 || !ld.shares(suite.Share.By, who) {
		return draw
	}
	sessions := map[sessionSlot]bool{}
	for _, slot := range slices.Concat(leases, ld.leasesOn(draw)) {
		if !ld.replaced(slot) && !ld.lingers(slot) {
			sessions[ld.leases.At(slot).Session] = true
		}
	}
	hasComponent := slices.ContainsFunc(ld.draws.At(draw).Charges, func(charge chargeSlot) bool { return ld.charges.At(charge).Pool == to.pool })
	if hasComponent || len(sessions) > suite.Share.MaxSessions {
		return 0
	}
	return draw
}
