package lease

import (
	"fmt"
	"slices"
)

// A family is the pools that hold the seats of one thing that a vendor sells: one feature in one variant. A renewal
// puts its seats in another pool of the family if it has a different version or different terms. Leases stay in the old
// pool until they are released. For each seat that is in use beyond a pool's total, the other pools of the family hold
// back one seat, so that the family never grants more seats than are licensed. The seats that are held back are derived
// from the seats in use and the licensed totals, so snapshots omit them.

// familyKey identifies a family.
type familyKey struct {
	tenant, vendor, feature, variant string
	suite                            bool
}

func (k *PoolKey) family() familyKey {
	return familyKey{k.Tenant, k.Vendor, k.Feature, k.Variant, k.Suite}
}

// Continues reports whether the seats of a pool can take over from those of another pool. The two must be the same
// feature and variant from the same vendor, and the new seats must cover the old version.
func (k *PoolKey) Continues(old *PoolKey) bool {
	return k.family() == old.family() && k.covers(old.Version)
}

// family lists the pools of a family, lowest version first. A family with only one pool has no such list, and neither
// have external pools, because each is limited by its own server.
type family struct {
	pools []poolSlot
	over  int // the sum of poolState.over
}

// familyKeyOf returns the family of a pool at the ledger's log version.
func (ld *Ledger) familyKeyOf(p *PoolRecord) familyKey {
	k := p.family()
	if !ld.applies(variantsAreSeparate) {
		k.variant = ""
	}
	if p.ReplacedBy != nil {
		k.variant = *p.ReplacedBy
	}
	return k
}

// poolsBesideSeatsInUse returns the pools of a tenant's features that have seats in use. Only those can take part in
// replaceVariants.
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

// validFamilies returns the families in which one of some pools has a valid license.
func (ld *Ledger) validFamilies(pools []poolSlot) map[familyKey]bool {
	valid := map[familyKey]bool{}
	for _, i := range pools {
		if p := ld.pools.At(i); ld.poolIndex.valid(i) && !p.mirrored() {
			valid[p.family()] = true
		}
	}
	return valid
}

// replaceVariants handles a renewal that changes the variant, as a FlexNet license with a new VENDOR_STRING does. If a
// variant has seats in use but no valid license, its pools join the family of a variant that has just become valid.
// Variants that were valid before are other products, and hold back nothing.
func (ld *Ledger) replaceVariants(tenant string, pools []poolSlot, before map[familyKey]bool) {
	valid := ld.validFamilies(pools)
	withVariant := func(p *PoolRecord, variant string) familyKey {
		k := p.family()
		k.variant = variant
		return k
	}
	added := map[familyKey]*string{}
	for _, i := range pools {
		p := ld.pools.At(i)
		if valid[p.family()] && !before[p.family()] && added[withVariant(p, "")] == nil {
			variant := p.Variant
			added[withVariant(p, "")] = &variant
		}
	}
	changed := false
	for _, i := range pools {
		p := ld.pools.At(i)
		by := p.ReplacedBy
		switch {
		case p.Charged == 0 || p.mirrored() || valid[p.family()]:
			by = nil
		case by == nil || !valid[withVariant(p, *by)]:
			by = added[withVariant(p, "")]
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

// familyOf returns the pools of a pool's family, lowest version first. The caller must not change the slice.
func (ld *Ledger) familyOf(pool poolSlot) []poolSlot {
	if f := ld.poolIndex.states[pool].family; f != nil {
		return f.pools
	}
	return []poolSlot{pool}
}

// hasSiblings reports whether a pool's family has other pools.
func (x *poolIndex) hasSiblings(pool poolSlot) bool { return x.states[pool].family != nil }

// renewalsOf returns the other pools whose valid licenses continue a pool.
func (ld *Ledger) renewalsOf(pool poolSlot) (list []poolSlot) {
	if !ld.poolIndex.hasSiblings(pool) || !ld.applies(renewalsCoverLeases) {
		return nil
	}
	for _, i := range ld.familyOf(pool) {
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
	// owes is what the seats that the pool holds back cost in license tokens. owed is the sum of those costs in the
	// pool of license tokens, which holds them back too.
	owes, owed int
}

// heldBack returns how many seats the pool withholds because other pools have too many in use.
func (x *poolIndex) heldBack(pool poolSlot) int { return x.states[pool].heldBack + x.states[pool].owed }

// overUse returns how many seats of a pool are in use beyond its total and its allowed overdraft.
func (ld *Ledger) overUse(pool poolSlot) int {
	return max(0, int(ld.pools.At(pool).Charged)-ld.seatsOf(pool))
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
	return ld.seatsOf(pool) - int(ld.pools.At(pool).Charged) - ld.poolIndex.states[pool].owed
}

func (ld *Ledger) shortage(pool poolSlot) int { return max(0, -ld.balance(pool)) }

func (ld *Ledger) spare(pool poolSlot) int { return max(0, ld.balance(pool)) }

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
// first. Higher versions come next, because they continue that pool, and lower versions come last. If a pool holds back
// fewer seats than before, its waiting requests are retried.
func (ld *Ledger) holdBack(f *family) {
	share := make([]int, len(f.pools))
	debt := 0
	ld.eachVersion(f.pools, func(from, to int) {
		for _, i := range f.pools[from:to] {
			debt += ld.poolIndex.states[i].over
		}
		for at := from; at < to; at++ {
			share[at] = min(debt, ld.spare(f.pools[at]))
			debt -= share[at]
		}
	})
	for at := len(f.pools) - 1; at >= 0 && debt > 0; at-- {
		more := min(debt, ld.spare(f.pools[at])-share[at])
		share[at] += more
		debt -= more
	}
	for at, i := range f.pools {
		less := share[at] < ld.poolIndex.states[i].heldBack
		ld.poolIndex.states[i].heldBack = share[at]
		if less {
			ld.markForService(i)
		}
	}
	if ld.applies(heldBackSeatsCostTokens) {
		ld.holdBackTokens(f)
	}
}

// holdBackTokens holds back the license tokens that the held-back seats of a family cost. Without this, leases from
// before a change to license tokens would run for free, while other features spent the same tokens.
func (ld *Ledger) holdBackTokens(f *family) {
	for _, i := range f.pools {
		p := ld.pools.At(i)
		st := &ld.poolIndex.states[i]
		if !p.Draw.costsTokens() || st.heldBack == 0 && st.owes == 0 {
			continue
		}
		unpaid := 0
		for _, other := range f.pools {
			if ld.pools.At(other).Draw.Of != p.Draw.Of {
				unpaid += ld.poolIndex.states[other].over
			}
		}
		more := p.Draw.cost(min(st.heldBack, unpaid)) - st.owes
		if more == 0 {
			continue
		}
		payer := ld.payers(p)[0] // the pool has seats, so it has a payer
		st.owes += more
		ld.poolIndex.states[payer].owed += more
		ld.updateHeldBack(payer)
		if more < 0 {
			ld.markForService(payer)
		}
	}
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

// oversoldAlarms returns the alarm messages for a pool that has more seats in use than are licensed. If other pools
// withhold seats to offset the excess, those seats get a separate message. The map argument counts the withheld seats
// that earlier calls have reported, so that no seat is reported twice.
func (ld *Ledger) oversoldAlarms(pool poolSlot, p *PoolRecord, reported map[*family]int) (list []string) {
	st := &ld.poolIndex.states[pool]
	over := int(p.Charged) - st.total
	heldBack := 0
	if over > 0 && st.mirrored != nil && p.mirrored() { // the mirror's alarm covers the seats that were granted to jobs
		over = ld.listedSeats(pool) - st.total
	}
	if st.family != nil {
		for _, i := range st.family.pools {
			heldBack += ld.poolIndex.states[i].heldBack
		}
		heldBack = min(st.over, heldBack-reported[st.family])
		reported[st.family] += heldBack
	}
	over -= heldBack
	if over > 0 {
		list = append(list, fmt.Sprintf("feature %s: %s %s in use beyond the licensed count", p.Feature, seatsText(over), isOrAre(over)))
	}
	if heldBack > 0 {
		list = append(list, fmt.Sprintf("feature %s: %s of version %s %s in use beyond the licensed count, so the feature's other pools hold back the same number",
			p.Feature, seatsText(heldBack), p.Version, isOrAre(heldBack)))
	}
	return list
}
