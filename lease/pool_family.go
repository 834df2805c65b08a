package lease

import (
	"fmt"
	"slices"
)

// A family is the pools that hold the seats of one product: the separate seats of a feature in one variant, a suite, or
// license tokens. The pools of a feature that one suite or one kind of license tokens pays for are a family of their own.
//
// A renewal puts its seats in another pool of the family if it has a different version or different terms. The seats in
// use move there as far as they fit (license_move.go). For each seat that remains in use beyond a pool's total, the other
// pools of the family hold back one seat, so that the family never grants more seats than are licensed. The seats that are
// held back are derived from the seats in use and the licensed totals, so snapshots omit them.

// editionKey identifies one variant of a vendor's feature or suite, however its seats are paid for.
type editionKey struct {
	tenant, vendor, feature, variant string
	suite                            bool
}

func (k *PoolKey) edition() editionKey {
	return editionKey{k.Tenant, k.Vendor, k.Feature, k.Variant, k.Suite}
}

// familyKey identifies a family.
type familyKey struct {
	editionKey
	payer       string
	paidBySuite bool
}

func (k *PoolKey) family() familyKey { return familyKey{k.edition(), k.Draw.Of, k.Draw.Suite} }

// Continues reports whether the seats of a pool can take over from those of another pool. The two must be the same
// feature and variant from the same vendor, and the new seats must cover the old version.
func (k *PoolKey) Continues(old *PoolKey) bool {
	return k.edition() == old.edition() && k.covers(old.Version)
}

// family lists the pools of a family, lowest version first. A family with only one pool has no such list, and neither
// have external pools, because each is limited by its own server.
type family struct {
	pools []poolSlot
	over  int // the sum of poolState.over
}

// familyKeyOf returns the family of a pool. The pool of a replaced variant belongs to the family of its successor.
func (ld *Ledger) familyKeyOf(p *PoolRecord) familyKey {
	k := p.family()
	if !ld.applies(seatsFollowTheirProduct) {
		k = ld.familyKeyV6(p)
	}
	if p.ReplacedBy != nil {
		k.variant = *p.ReplacedBy
	}
	return k
}

// familyOf returns the pools of a pool's family, lowest version first. The caller must not change the slice.
func (ld *Ledger) familyOf(pool poolSlot) []poolSlot {
	if f := ld.poolIndex.states[pool].family; f != nil {
		return f.pools
	}
	return []poolSlot{pool}
}

// hasSiblings reports whether a pool's family has other pools.
func (x *poolIndex) hasSiblings(pool poolSlot) bool { return x.states[pool].family != nil }

// renewalsOf returns the other pools of a pool's family whose valid licenses continue it.
func (ld *Ledger) renewalsOf(pool poolSlot) []poolSlot {
	if !ld.poolIndex.hasSiblings(pool) {
		return nil
	}
	return ld.continuing(pool, ld.familyOf(pool))
}

// continuing returns those of some pools whose valid licenses continue another pool.
func (ld *Ledger) continuing(pool poolSlot, among []poolSlot) (list []poolSlot) {
	if !ld.applies(renewalsCoverLeases) {
		return nil
	}
	for _, i := range among {
		if i != pool && ld.poolIndex.valid(i) && ld.pools.At(i).Continues(&ld.pools.At(pool).PoolKey) {
			list = append(list, i)
		}
	}
	return list
}

// groupFamilies groups a tenant's pools into families, and computes how many seats each pool holds back. Call it after
// pools, seat counts or overdrafts have changed.
func (ld *Ledger) groupFamilies(tenant string) {
	for _, i := range ld.poolsOf(tenant) {
		st := &ld.poolIndex.states[i]
		st.holding = holding{}
		if p := ld.pools.At(i); st.valid && p.Draw.Of != "" {
			ld.countPaidOverdraft(i, p)
		}
	}
	var families []*family
	for _, i := range ld.poolsOf(tenant) {
		if list := ld.poolIndex.ofFeature(ld.pools.At(i).feature()); len(list) > 1 && list[0] == i {
			families = append(families, ld.familiesAmong(list)...)
		}
	}
	for _, f := range families {
		for _, i := range f.pools {
			st := &ld.poolIndex.states[i]
			st.family = f
			st.over = ld.shortage(i)
			f.over += st.over
		}
	}
	// The order in which waitlists are marked is part of the replicated state, so follow the order of the slots.
	slices.SortFunc(families, func(f, g *family) int { return int(slices.Min(f.pools)) - int(slices.Min(g.pools)) })
	for _, f := range families {
		ld.holdBack(f)
	}
	ld.groupMirrored(tenant)
}

// familiesAmong returns the families that have several of a feature's pools.
func (ld *Ledger) familiesAmong(pools []poolSlot) (families []*family) {
	byKey := map[familyKey]*family{}
	for _, i := range pools {
		p := ld.pools.At(i)
		if p.mirrored() {
			continue
		}
		k := ld.familyKeyOf(p)
		if byKey[k] == nil {
			byKey[k] = &family{}
			families = append(families, byKey[k])
		}
		byKey[k].pools = append(byKey[k].pools, i)
	}
	return slices.DeleteFunc(families, func(f *family) bool { return len(f.pools) < 2 })
}

// holding is the part of poolState that says how many seats a pool holds back.
type holding struct {
	// family is nil if the pool is the only one of its family. over and heldBack are then 0.
	family *family
	// over is the pool's shortage, and heldBack is how many seats it holds back for the shortage of other pools.
	over, heldBack int
	// owes and owed are 0 except in log version 6; see holdBackTokensV6.
	owes, owed int
}

// heldBack returns how many seats the pool withholds because other pools have too many in use.
func (x *poolIndex) heldBack(pool poolSlot) int { return x.states[pool].heldBack + x.states[pool].owed }

// ownSeats returns how many seats a pool's own license lines and the policy allow. It ignores whether enough license tokens
// or suite seats exist to pay for them, because the paying pool's family counts those.
func (ld *Ledger) ownSeats(pool poolSlot) int {
	if ld.pools.At(pool).Draw.Of == "" || !ld.applies(seatsFollowTheirProduct) {
		return ld.seatsOf(pool)
	}
	return min(ld.poolIndex.states[pool].signed+ld.policyOverdraft(pool), MaxSeatNumber)
}

// overUse returns how many seats of a pool are in use beyond its own seats.
func (ld *Ledger) overUse(pool poolSlot) int {
	return max(0, int(ld.pools.At(pool).Charged)-ld.ownSeats(pool))
}

// familyOverused reports whether any pool of a pool's family has too few seats.
func (ld *Ledger) familyOverused(pool poolSlot) bool {
	if f := ld.poolIndex.states[pool].family; f != nil {
		return f.over > 0
	}
	return ld.overUse(pool) > 0
}

// balance returns the seats of a pool that are neither in use nor owed. It is negative if the pool has too few.
func (ld *Ledger) balance(pool poolSlot) int {
	return ld.ownSeats(pool) - int(ld.pools.At(pool).Charged) - ld.poolIndex.states[pool].owed
}

func (ld *Ledger) shortage(pool poolSlot) int { return max(0, -ld.balance(pool)) }

func (ld *Ledger) spare(pool poolSlot) int { return max(0, ld.balance(pool)) }

// sparePaid is like spare, but leaves out the overdraft.
func (ld *Ledger) sparePaid(pool poolSlot) int {
	return max(0, ld.balance(pool)-ld.policyOverdraft(pool))
}

// updateHeldBack runs after a grant or release, and recomputes how many seats the pools of the family hold back.
func (ld *Ledger) updateHeldBack(pool poolSlot) {
	st := &ld.poolIndex.states[pool]
	if st.family == nil {
		return
	}
	over := ld.shortage(pool)
	if over == 0 && st.family.over == 0 {
		return
	}
	st.family.over += over - st.over
	st.over = over
	ld.holdBack(st.family)
}

// eachVersion visits the pools of a family that have the same version, lowest version first. The arguments of visit are
// the bounds of those pools in the list.
func (ld *Ledger) eachVersion(pools []poolSlot, visit func(from, to int)) {
	for from := 0; from < len(pools); {
		version := ld.pools.At(pools[from]).Version
		to := from + 1
		for to < len(pools) && CompareVersions(ld.pools.At(pools[to]).Version, version) == 0 {
			to++
		}
		visit(from, to)
		from = to
	}
}

// holdBack decides which pools of a family hold back seats for a pool that has too few. Pools of the same version come
// first. Higher versions come next, because they continue that pool, then lower versions, and overdraft comes last. If a pool
// holds back fewer seats than before, its waiting requests are retried.
func (ld *Ledger) holdBack(f *family) {
	share := make([]int, len(f.pools))
	debt := 0
	paid := ld.sparePaid
	if !ld.applies(overdraftIsRecorded) {
		paid = ld.spare
	}
	ld.eachVersion(f.pools, func(from, to int) {
		for _, i := range f.pools[from:to] {
			debt += ld.poolIndex.states[i].over
		}
		for at := from; at < to; at++ {
			share[at] = min(debt, paid(f.pools[at]))
			debt -= share[at]
		}
	})
	for _, spare := range [...]func(poolSlot) int{paid, ld.spare} {
		for at := len(f.pools) - 1; at >= 0 && debt > 0; at-- {
			more := min(debt, spare(f.pools[at])-share[at])
			share[at] += more
			debt -= more
		}
	}
	for at, i := range f.pools {
		less := share[at] < ld.poolIndex.states[i].heldBack
		ld.poolIndex.states[i].heldBack = share[at]
		if less {
			ld.markForService(i)
		}
	}
	ld.holdBackTokensV6(f)
}

// checkHeldBack verifies that the pools of each family hold back the right number of seats.
func (ld *Ledger) checkHeldBack() (err error) {
	type sums struct{ pools, over, spare, heldBack int }
	families := map[familyKey]sums{}
	unowed := 0
	ld.pools.All(func(i poolSlot, p *PoolRecord) bool {
		if p.Feature == "" {
			return true
		}
		st := &ld.poolIndex.states[i]
		unowed += st.owes - st.owed
		if p.mirrored() {
			return true
		}
		k := ld.familyKeyOf(p)
		sum := families[k]
		families[k] = sums{sum.pools + 1, sum.over + ld.shortage(i), sum.spare + ld.spare(i), sum.heldBack + st.heldBack}
		if st.heldBack > ld.spare(i) {
			err = fmt.Errorf("feature %s: a pool withholds more seats (%d) than it has unused (%d)", p.Feature, st.heldBack, ld.spare(i))
		}
		return err == nil
	})
	for k, sum := range families {
		want := min(sum.over, sum.spare)
		if err == nil && sum.heldBack != want {
			err = fmt.Errorf("feature %s: the number of seats in use beyond the license (%d) differs from the number that other pools withhold to offset them (%d)", k.feature, want, sum.heldBack)
		}
	}
	if err == nil && unowed != 0 {
		err = fmt.Errorf("the number of license tokens that are withheld is off by %d", unowed)
	}
	return err
}

// oversoldAlarms returns the alarm messages for a pool that has more seats in use than are licensed. Seats for which a
// renewal holds back its own are licensed. If only lower versions or other variants hold back seats, those get a separate
// message. The map argument counts the held-back seats that earlier calls have used, so that none is used twice.
func (ld *Ledger) oversoldAlarms(pool poolSlot, p *PoolRecord, used map[poolSlot]int) (list []string) {
	st := &ld.poolIndex.states[pool]
	over := int(p.Charged) - st.total
	if over > 0 && st.mirrored != nil && p.mirrored() { // the mirror's alarm covers the seats that were granted to jobs
		over = ld.listedSeats(pool) - st.total
	}
	short := st.over
	offset := func(pools []poolSlot) (seats int) {
		for _, i := range pools {
			n := min(short, ld.poolIndex.states[i].heldBack-used[i])
			used[i] += n
			short -= n
			seats += n
		}
		return seats
	}
	heldBack := 0
	if short > 0 {
		over -= offset(ld.renewalsOf(pool))
		heldBack = offset(ld.familyOf(pool))
		over -= heldBack
	}
	if over > 0 {
		list = append(list, fmt.Sprintf("%s %s in use beyond the licensed count", seatsText(over), isOrAre(over)))
	}
	if heldBack > 0 {
		list = append(list, fmt.Sprintf("%s of version %s %s in use beyond the licensed count, so the feature's other pools hold back the same number",
			seatsText(heldBack), p.Version, isOrAre(heldBack)))
	}
	return list
}
