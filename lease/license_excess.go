package lease

import (
	"cmp"
	"slices"
)

// If a family has more seats in use than its licenses cover, the ledger chooses the excess seats. All other seats are
// kept. A pool's seats are covered by its own licenses, or by room in the pools that continue it. No session can join an
// excess seat, and a license with the term EndAtExpiry ends its leases.
//
// The choice is made when the licensed totals change, and it is stored with each charge and draw. If it were derived,
// each heartbeat would have to rank all seats, and users could keep every seat by opening and closing programs in turn.
// An excess seat is kept again as soon as there is room for it.

// keepRank is the order in which seats are kept, lowest first. Seats with running programs have the ranks below
// rankSilent; see runningRank. Ties go to the lowest seat number.
type keepRank uint8

const (
	// rankKept is the rank of a borrowed seat, which is always kept because its holder may be offline. It is also the
	// stored rank of every seat that is not an excess seat.
	rankKept keepRank = 0
	// rankSilent is for a seat whose programs have missed their heartbeats, or have not yet collected it.
	rankSilent keepRank = rankedSizes*MaxShareSessions + 1
	// rankPaysForExcess is for license tokens and suite seats that pay only for excess seats.
	rankPaysForExcess = rankSilent + 1
	// rankIdle is for a seat that no program uses, such as a lingering one. Idle seats are never kept while their
	// family is overused, but some can be reused; see coversIdle.
	rankIdle = rankSilent + 2
	// rankSpared is for a seat that a new log version has put in excess. EndAtExpiry ends its leases only after the tenant's
	// licenses have changed again, so that an upgrade stops no program.
	rankSpared = rankSilent + 3
)

// rankedSizes is the number of seats per program beyond which all charges rank alike.
const rankedSizes = 30

// runningRank ranks seats so that as many programs as possible keep running. The fewest seats per program come first, and
// then the most programs.
func runningRank(seats, programs int) keepRank {
	perProgram := min((seats+programs-1)/programs, rankedSizes)
	return keepRank(perProgram*MaxShareSessions - min(programs, MaxShareSessions) + 1)
}

// groupInPool is a charge or draw with its pool, which is still known after the charge or draw has ended.
type groupInPool struct {
	pool  poolSlot
	group seatGroup
}

// groupsOf returns the charge of a lease and the draw that pays for it. The second element is zero if there is no draw.
func (ld *Ledger) groupsOf(slot leaseSlot) (groups [2]groupInPool) {
	charge := ld.leases.At(slot).Charge
	groups[0] = groupInPool{ld.poolAt(slot), seatGroup(charge)}
	if draw := ld.drawOf(charge); draw != 0 {
		groups[1] = groupInPool{ld.draws.At(draw).Pool, groupOfDraw(draw)}
	}
	return groups
}

func (ld *Ledger) poolOfGroup(g seatGroup) poolSlot {
	if draw := g.draw(); draw != 0 {
		return ld.draws.At(draw).Pool
	}
	return ld.charges.At(g.charge()).Pool
}

func (ld *Ledger) leasesOfGroup(g seatGroup) []leaseSlot {
	if draw := g.draw(); draw != 0 {
		return ld.leasesOn(draw)
	}
	return ld.members(g.charge())
}

// isExcess reports whether programs are using seats that the license no longer covers.
func (ld *Ledger) isExcess(g seatGroup) bool {
	rank := ld.storedRank(g)
	return rank != rankKept && rank != rankIdle
}

// mayNotBeReusable reports whether a charge, or the license tokens that pay for it, are not kept.
func (ld *Ledger) mayNotBeReusable(g seatGroup) bool {
	if len(ld.excess.byPool) == 0 || g.draw() != 0 || !ld.applies(seatsFollowTheirProduct) {
		return false
	}
	draw := ld.drawOf(g.charge())
	return ld.storedRank(g) != rankKept || draw != 0 && ld.storedRank(groupOfDraw(draw)) != rankKept
}

// stillCovered reports whether the license covers a program that uses some of the seats of a charge or draw. Programs
// that share seats can need different numbers of them, so a small one may fit where a large one does not. Several
// small programs can count on the same room, but only until the large ones have ended at their next heartbeats.
func (ld *Ledger) stillCovered(g seatGroup, seats int) bool {
	return !ld.isExcess(g) || ld.storedRank(g) == rankSpared || seats < len(ld.seatsAt(g)) && seats <= ld.roomOf(ld.poolOfGroup(g))
}

// rankOf ranks a charge or draw by the current state of its leases.
func (ld *Ledger) rankOf(g seatGroup) keepRank {
	rank := rankIdle
	running := 0
	for _, slot := range ld.leasesOfGroup(g) {
		switch pin := ld.pinAt(slot); {
		case pin == nil && ld.deadlineOf(slot) > ld.Now():
			running++
		case pin == nil || pin.Kind == PinOffered:
			rank = rankSilent
		case pin.Kind == PinBorrowed || pin.external():
			return rankKept
		}
	}
	if running > 0 {
		rank = runningRank(len(ld.seatsAt(g)), running)
	}
	kept := func(charge chargeSlot) bool { return ld.storedRank(seatGroup(charge)) == rankKept }
	if draw := g.draw(); draw != 0 && !slices.ContainsFunc(ld.draws.At(draw).Charges, kept) {
		return max(rank, rankPaysForExcess)
	}
	return rank
}

// keptSeats returns how many seats of a pool are in use and kept.
func (ld *Ledger) keptSeats(pool poolSlot) int {
	kept := int(ld.pools.At(pool).Charged)
	if x := ld.excess.byPool[pool]; x != nil {
		kept -= x.seats
	}
	return kept
}

// capacity returns how many seats the vendor lets a pool keep, including the whole overdraft. License tokens and suite
// seats do not limit it, because the paying pool chooses its own excess.
func (ld *Ledger) capacity(pool poolSlot) int {
	st := &ld.poolIndex.states[pool]
	if ld.pools.At(pool).Draw.Of != "" && !ld.applies(seatsFollowTheirProduct) {
		return ld.paidCapacityV6(pool)
	}
	return st.signed + st.overdraft
}

// roomIn returns how many more seats each pool of a family could keep, without taking room that other kept seats need.
// The last element is negative if the licenses do not cover all kept seats.
func (ld *Ledger) roomIn(family []poolSlot) []int {
	room := make([]int, len(family))
	var versions [][2]int
	ld.eachVersion(family, func(from, to int) { versions = append(versions, [2]int{from, to}) })
	left := 0
	for _, bounds := range slices.Backward(versions) { // lower versions can use the room that higher ones leave
		left = max(left, 0)
		for _, pool := range family[bounds[0]:bounds[1]] {
			if ld.pools.At(pool).ReplacedBy == nil { // a borrowed seat of a replaced variant displaces no program
				left += ld.capacity(pool) - ld.keptSeats(pool)
			}
		}
		for at := bounds[0]; at < bounds[1]; at++ {
			room[at] = left
		}
	}
	for at := 1; at < len(room); at++ {
		room[at] = min(room[at], room[at-1])
	}
	return room
}

func (ld *Ledger) roomOf(pool poolSlot) int {
	family := ld.familyOf(pool)
	return ld.roomIn(family)[slices.Index(family, pool)]
}

// mayReuse reports whether a new lease may use the seats that a usage reuses. Only admit decides with it. The planner
// calls it to skip seats that admit would refuse.
func (ld *Ledger) mayReuse(u usage) bool {
	if u.reused == 0 || u.held || !ld.applies(reusedSeatsAreChecked) {
		return true
	}
	if u.group != 0 && u.accept.verifies() && ld.mirroredIn(u.pool) == nil && !ld.provable(u.pool, u.group) {
		return false
	}
	mirrored := ld.mirroredIn(u.pool)
	if mirrored == nil && !ld.familyOverused(u.pool) {
		return true
	}
	if u.group != 0 && ld.rankOf(u.group) != rankIdle {
		return !ld.isExcess(u.group)
	}
	if mirrored != nil { // the third-party server may have granted an idle seat to someone else
		return ld.overUse(u.pool) == 0 && !ld.grantsNothing(mirrored)
	}
	if ld.overUse(u.pool) > 0 && ld.applies(coveredIdleSeatsAreReused) {
		g := cmp.Or(u.group, u.lingering)
		if g == 0 { // an earlier item of the request was admitted to this suite seat
			return true
		}
		return ld.coversIdle(u.pool, g) && (!u.accept.verifies() || ld.provable(u.pool, g))
	}
	seats := u.reused
	if u.group != 0 {
		seats = len(ld.seatsAt(u.group))
	}
	return ld.overUse(u.pool) == 0 && seats <= ld.roomOf(u.pool)
}

// choosesExcess reports whether the ledger chooses excess seats in a pool. A third-party server enforces its own license.
func (ld *Ledger) choosesExcess(pool poolSlot) bool {
	return ld.applies(excessSeatsAreChosen) && !ld.pools.At(pool).mirrored()
}

// chooseAllExcess runs chooseExcess for all tenants.
func (ld *Ledger) chooseAllExcess() {
	for _, tenant := range ld.tenantsMatching("") {
		ld.chooseExcess(tenant)
		ld.settleExcess()
	}
}

// chooseExcess chooses the excess seats of a tenant after its licensed totals have changed, and moves the seats that
// another pool of their family covers. Call settleExcess afterward.
func (ld *Ledger) chooseExcess(tenant string) {
	families := ld.familiesToChooseIn(tenant)
	if !ld.applies(seatsFollowTheirProduct) {
		ld.chooseExcessV6(families)
		return
	}
	for _, family := range families {
		ld.chooseInFamily(family)
	}
	ld.moveInFamilies(families)
}

// familiesToChooseIn returns the families of a tenant that need a choice. Features that cost license tokens or suite seats
// come first, so that the paying pools can give up the payments of seats that are excess anyway.
func (ld *Ledger) familiesToChooseIn(tenant string) [][]poolSlot {
	paid := func(pool poolSlot) bool { return ld.pools.At(pool).Draw.Of != "" }
	var features, others [][]poolSlot
	for _, pool := range ld.poolsOf(tenant) {
		family := ld.familyOf(pool)
		switch {
		case family[0] != pool || !ld.needsChoice(pool):
		case slices.ContainsFunc(family, paid):
			features = append(features, family)
		default:
			others = append(others, family)
		}
	}
	return slices.Concat(features, others)
}

// needsChoice reports whether a pool's family is overused, or still has seats that are not kept.
func (ld *Ledger) needsChoice(pool poolSlot) bool {
	if !ld.applies(excessSeatsAreChosen) {
		return false
	}
	hasExcess := func(i poolSlot) bool { return ld.excess.byPool[i] != nil }
	return ld.familyOverused(pool) || len(ld.excess.byPool) > 0 && slices.ContainsFunc(ld.familyOf(pool), hasExcess)
}

// chooseInFamily chooses the excess seats of a family. An earlier choice stands as long as the licenses cover the seats
// that it kept, so that an unrelated change ends no other programs.
func (ld *Ledger) chooseInFamily(family []poolSlot) {
	for _, pool := range family {
		if !ld.choosesExcess(pool) {
			ld.keepAll(pool)
			continue
		}
		for _, g := range slices.Backward(ld.idleGroups(pool)) {
			ld.setRank(g, rankIdle)
			ld.excess.idled = append(ld.excess.idled, groupInPool{pool, g})
		}
		ld.rankSparedAgain(pool)
		if ld.pools.At(pool).ReplacedBy != nil {
			ld.rankAll(pool)
		}
	}
	if ld.roomIn(family)[len(family)-1] < 0 {
		for _, pool := range family {
			if ld.choosesExcess(pool) && ld.keptSeats(pool) > ld.capacity(pool) {
				ld.rankAll(pool)
			}
			ld.keepWithin(pool, ld.capacity(pool)-ld.keptSeats(pool)) // a pool's own seats come before those that it continues
		}
	}
	ld.keepWhatFits(family)
}

// idleGroups returns the charges and draws of a pool that no program uses, in the order of their seat numbers.
func (ld *Ledger) idleGroups(pool poolSlot) (groups []seatGroup) {
	if !ld.pinned.has(pool) {
		return nil
	}
	for g := range ld.pinned.groupsIn(pool) {
		if ld.rankOf(g) == rankIdle {
			groups = append(groups, g)
		}
	}
	slices.SortFunc(groups, func(g, h seatGroup) int { return cmp.Compare(ld.seatsAt(g)[0], ld.seatsAt(h)[0]) })
	return groups
}

// rankAll makes all seats of a pool excess seats, except for the borrowed ones.
func (ld *Ledger) rankAll(pool poolSlot) {
	for number, seat := range ld.pools.At(pool).EachSeat {
		g := seat.group()
		if g == 0 || ld.seatsAt(g)[0] != number || ld.storedRank(g) != rankKept {
			continue
		}
		if rank := ld.rankOf(g); rank != rankKept {
			ld.storeRank(g, rank)
			ld.listExcess(g)
			ld.reindexGroup(g)
		}
	}
	if x := ld.excess.byPool[pool]; x != nil {
		slices.SortFunc(x.inUse, compareExcess)
	}
}

// rankSparedAgain makes the spared seats of a pool ordinary excess seats.
func (ld *Ledger) rankSparedAgain(pool poolSlot) {
	ld.changeRanks(pool, func(s excessSeat) keepRank {
		if s.rank == rankSpared {
			return ld.rankOf(s.group)
		}
		return s.rank
	})
}

// keepWhatFits keeps the excess seats of a family for which there is room. Higher versions come first, because fewer
// pools continue them. No pool continues a replaced variant, so its seats stay excess seats.
func (ld *Ledger) keepWhatFits(family []poolSlot) {
	room := ld.roomIn(family)
	for at, pool := range slices.Backward(family) {
		if ld.pools.At(pool).ReplacedBy == nil && ld.keepWithin(pool, room[at]) {
			room = ld.roomIn(family)
		}
	}
	if !ld.familyOverused(family[0]) && !ld.excess.reusing {
		for _, pool := range family {
			ld.keepAll(pool)
		}
	}
}

// keepWithin keeps the excess seats of a pool that fit into the given room, and reports whether there were any.
func (ld *Ledger) keepWithin(pool poolSlot, room int) bool {
	x := ld.excess.byPool[pool]
	if x == nil || room <= 0 {
		return false
	}
	left := room
	x.inUse = slices.DeleteFunc(x.inUse, func(s excessSeat) bool {
		if left == 0 || len(ld.seatsAt(s.group)) > left {
			return false
		}
		left -= len(ld.seatsAt(s.group))
		ld.storeRank(s.group, rankKept)
		ld.reindexGroup(s.group)
		return true
	})
	ld.countExcess(pool, rankSilent, left-room)
	return left < room
}

// keepAll keeps all seats of a pool, including the idle ones.
func (ld *Ledger) keepAll(pool poolSlot) {
	if ld.excess.byPool[pool] == nil {
		return
	}
	ld.keepWithin(pool, MaxSeatNumber)
	for _, g := range ld.idleGroups(pool) {
		ld.setRank(g, rankKept)
	}
}

// reviewExcess runs after a lease has begun, ended or been pinned. Its seats may have become idle or active, or may have
// made room for excess seats.
func (ld *Ledger) reviewExcess(groups [2]groupInPool) {
	for _, x := range groups {
		if x.pool == 0 || !ld.needsChoice(x.pool) {
			continue
		}
		if ld.poolOfGroup(x.group) != 0 && ld.choosesExcess(x.pool) {
			ld.rankAgain(x)
		}
		family := ld.familyOf(x.pool)
		ld.keepWhatFits(family)
		if ld.applies(seatsFollowTheirProduct) {
			ld.reviewLater(x.pool)
		}
		for _, pool := range family { // waiters may now be able to share or reuse a seat
			ld.markForService(pool)
		}
	}
}

// reviewLater makes settleExcess look for room in a pool's family.
func (ld *Ledger) reviewLater(pool poolSlot) {
	if first := ld.familyOf(pool)[0]; !slices.Contains(ld.excess.unsettled, first) {
		ld.excess.unsettled = append(ld.excess.unsettled, first)
	}
}

// rankAgain updates the stored rank of a charge or draw whose leases have changed. A seat with programs keeps its place
// when their number changes.
func (ld *Ledger) rankAgain(x groupInPool) {
	rank := ld.rankOf(x.group)
	stored := ld.storedRank(x.group)
	switch {
	case rank == rankIdle:
		ld.setRank(x.group, rankIdle)
		ld.excess.idled = append(ld.excess.idled, x)
	case rank == rankKept || stored == rankIdle: // it was borrowed, or admit has let a program reuse it
		ld.setRank(x.group, rankKept)
	case stored == rankKept && ld.keptSeats(x.pool) > ld.capacity(x.pool) && ld.roomOf(x.pool) < 0: // it was kept only because it was borrowed
		ld.setRank(x.group, rank)
	}
}

// settleExcess runs after a command, when no plan refers to a seat any more. It moves seats to the room that has become
// free in their family, and frees the idle seats for which there is none.
func (ld *Ledger) settleExcess() {
	for len(ld.excess.unsettled) > 0 || len(ld.excess.idled) > 0 {
		unsettled := ld.excess.unsettled
		ld.excess.unsettled = nil
		for _, pool := range unsettled {
			if ld.needsChoice(pool) {
				ld.keepWhatFits(ld.familyOf(pool))
				ld.moveToRenewals(ld.familyOf(pool))
			}
		}
		ld.freeIdleExcess()
	}
}

// freeIdleExcess frees the seats that have become idle during a command, if the license has no room for them. A seat
// stays in use for as long as the license's own terms require, because removing a license must not shorten those.
func (ld *Ledger) freeIdleExcess() {
	idled := ld.excess.idled
	ld.excess.idled = nil
	for _, x := range idled {
		if ld.poolOfGroup(x.group) != x.pool || ld.storedRank(x.group) != rankIdle || ld.hasRoomForIdle(x.pool) {
			continue
		}
		for _, slot := range slices.Clone(ld.leasesOfGroup(x.group)) {
			if ld.lingers(slot) && ld.inUseUntil(slot, outgrown, matched{}) < ld.pinAt(slot).End {
				ld.end(slot, outgrown, ReleasedLingerOver, ld.matchHolder(slot))
			}
		}
	}
}

func (ld *Ledger) hasRoomForIdle(pool poolSlot) bool {
	return int(ld.pools.At(pool).Charged) <= ld.capacity(pool) && ld.excess.byPool[pool].idle <= ld.roomOf(pool)
}
