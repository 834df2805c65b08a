package lease

import "slices"

// Namesakes in different domains have the same share key, because each of them can share a seat with the short name. One seat that is
// shared by user never has two of them.

// mayJoin reports whether a client may share the seats of a group that has its share key.
func (ld *Ledger) mayJoin(g seatGroup, who Principal) bool {
	if draw := g.draw(); draw != 0 {
		return ld.sharesWithAll(ld.draws.At(draw).Pool, ld.leasesOn(draw), who)
	}
	return ld.sharesWithAll(ld.charges.At(g.charge()).Pool, ld.members(g.charge()), who)
}

// sharesWithAll reports whether the share rule of a pool takes a client for the user of some leases that have its share key.
func (ld *Ledger) sharesWithAll(pool poolSlot, leases []leaseSlot, who Principal) bool {
	isNamesake := func(slot leaseSlot) bool { return !ld.shareAsOneUser(pool, ld.holderOf(slot), who) }
	return !ld.applies(namesHaveOneRule) || ld.pools.At(pool).Share.By&MaskUser == 0 || !slices.ContainsFunc(leases, isNamesake)
}

// shareAsOneUser reports whether two clients are one user for the seats of a pool. A named seat belongs to one place. Two places that
// shared a seat would block one of them, and a guest whom the policy names must be able to join the short name on her own seat.
func (ld *Ledger) shareAsOneUser(pool poolSlot, x, y Principal) bool {
	rules := ld.rulesOf(pool)
	if rules == nil || rules.list == nil {
		return ld.sameUser(x, y)
	}
	return rules.list.users.keyOfClient(x) == rules.list.users.keyOfClient(y) && ld.sameName(SubjectUser, x.User, y.User)
}

// eachGroupOpenTo is like eachGroupOf, but skips the groups of a client's namesakes.
func (ld *Ledger) eachGroupOpenTo(k shareKey, who Principal, visit func(g seatGroup)) {
	ld.eachGroupOf(k, func(g seatGroup) {
		if ld.mayJoin(g, who) {
			visit(g)
		}
	})
}

// firstOpenTo is like firstOpen, but skips the groups of a client's namesakes. It must visit all groups of the key.
func (ld *Ledger) firstOpenTo(k shareKey, who Principal) (first seatGroup) {
	earliest := Never
	ld.eachGroupOf(k, func(g seatGroup) {
		from, _ := ld.openFrom(k.pool, g)
		if (from < earliest || from == earliest && first != 0 && ld.seatsAt(g)[0] < ld.seatsAt(first)[0]) && ld.mayJoin(g, who) {
			first, earliest = g, from
		}
	})
	return first
}

// lingeringOf returns the lingering leases that a client may reuse in a pool, oldest first. The caller must not change the slice.
func (ld *Ledger) lingeringOf(pool poolSlot, who Principal) []leaseSlot {
	list := ld.lingering[lingerKey{pool, ld.seatKeyOf(who)}]
	ofNamesake := func(slot leaseSlot) bool {
		return !ld.sameUser(ld.holderOf(slot), who) || !ld.mayJoin(ld.groupOf(slot), who)
	}
	if slices.ContainsFunc(list, ofNamesake) {
		return slices.DeleteFunc(slices.Clone(list), ofNamesake)
	}
	return list
}
