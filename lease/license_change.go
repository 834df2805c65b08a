package lease

import (
	"fmt"
	"slices"
)

// This file decides what a license change does to running leases. A license changes when it is installed, replaced or
// removed, and when one of its lines starts or expires. The ledger then recounts the tenant's seats. Running leases stay
// valid, even if they now exceed the license, and no seat is granted until enough of them have been released. Only a
// license with the term EndAtExpiry ends its excess leases; see mustEnd.

// licensesChanged updates a tenant's derived data after one of its licenses was installed or removed.
func (ld *Ledger) licensesChanged(tenant string) {
	c := ld.poolIndex.catalogs[tenant]
	before := c.nextDate
	ld.recountTenant(tenant)
	if before != 0 && before == ld.poolIndex.nextDate && before != c.nextDate { // another tenant may now have the earliest start or expiry date
		ld.findNextDate()
	}
	ld.poolIndex.nextDate = earlierDate(ld.poolIndex.nextDate, c.nextDate)
	ld.adjustToTotals(tenant)
	if !ld.applies(changesStayInTenant) {
		tenant = "" // before log version 5, the unused pools of all tenants are removed
	}
	for _, name := range ld.tenantsMatching(tenant) {
		ld.dropUnusedPools(name)
	}
}

// recountDueTenants recomputes the seat totals of each tenant whose license has just started or expired.
func (ld *Ledger) recountDueTenants() {
	if ld.poolIndex.nextDate == 0 || ld.Header.Calendar < ld.poolIndex.nextDate {
		return
	}
	var due []string
	for tenant, c := range ld.poolIndex.catalogs {
		if c.nextDate != 0 && c.nextDate <= ld.Header.Calendar {
			due = append(due, tenant)
		}
	}
	slices.Sort(due)
	for _, tenant := range due {
		ld.recountTenant(tenant)
	}
	ld.findNextDate()
	ld.adjustToTotals(due...)
	ld.settleReservations()
}

func (ld *Ledger) findNextDate() {
	ld.poolIndex.nextDate = 0
	for _, c := range ld.poolIndex.catalogs {
		ld.poolIndex.nextDate = earlierDate(ld.poolIndex.nextDate, c.nextDate)
	}
}

// adjustToTotals updates the waiting requests and bookings of tenants whose seat totals have changed.
func (ld *Ledger) adjustToTotals(tenants ...string) {
	if !ld.applies(changesStayInTenant) {
		ld.rebuildWaitlists()
		ld.rebook()
		return
	}
	for _, tenant := range tenants {
		ld.rebuildWaitlistsOf(tenant)
		ld.rebookTenant(tenant)
	}
}

// recountTenant recomputes a tenant's seat totals and the parts of its compiled policy that depend on them.
func (ld *Ledger) recountTenant(tenant string) {
	ld.noteRecounted(tenant)
	ld.countTotals(tenant)
	ld.recompilePolicy(tenant)
	ld.groupSiblings(tenant)
}

// recount recomputes the seat totals of all tenants. It is needed only when loading a snapshot or restoring a
// backup.
func (ld *Ledger) recount() {
	for _, tenant := range ld.tenantsMatching("") {
		ld.recountTenant(tenant)
	}
	ld.findNextDate()
	ld.rebuildWaitlists()
}

// When a license is replaced, its seats may move to a different pool because the version or terms have changed. Leases
// in the old pool stay valid until they are released. For each seat that is still in use in the old pool, the
// feature's other pools withhold (hold back) one seat. The pools together therefore never grant more seats than are
// licensed. The withheld seats are derived from the seats in use and the licensed totals, so snapshots omit them.

// siblings lists the pools of one feature and vendor, lowest version first. A feature with only one pool has no such
// list, and neither have external pools, because each is limited by its own server.
type siblings struct {
	pools []poolSlot
	over  int // the total number of seats in use beyond each pool's capacity
}

// groupSiblings groups a tenant's pools by feature and vendor. It then computes how many seats each pool must withhold
// to offset overuse in the other pools. Call groupSiblings after pools, seat counts or overdrafts have changed.
func (ld *Ledger) groupSiblings(tenant string) {
	for _, i := range ld.poolsOf(tenant) {
		st := &ld.poolIndex.states[i]
		st.siblings = nil
		st.over = 0
		st.heldBack = 0
		if p := ld.pools.At(i); st.valid && p.Draw.Of != "" {
			ld.countPaidOverdraft(i, p)
		}
	}
	for _, i := range ld.poolsOf(tenant) {
		p := ld.pools.At(i)
		list := ld.poolIndex.ofFeature(p.feature())
		if ld.poolIndex.states[i].siblings != nil || len(list) < 2 || p.mirrored() {
			continue
		}
		k := &siblings{}
		for _, other := range list {
			if q := ld.pools.At(other); q.Vendor == p.Vendor && q.Suite == p.Suite && !q.mirrored() {
				k.pools = append(k.pools, other)
			}
		}
		if len(k.pools) < 2 {
			continue
		}
		for _, other := range k.pools {
			st := &ld.poolIndex.states[other]
			st.siblings = k
			st.over = ld.overUse(other)
			k.over += st.over
		}
		ld.holdBack(k)
	}
	ld.groupMirrored(tenant)
}

func (ld *Ledger) overUse(pool poolSlot) int {
	return max(0, int(ld.pools.At(pool).Charged)-ld.seatsOf(pool))
}

// spare returns how many seats of a pool are unused, including seats withheld to offset overuse in other pools.
func (ld *Ledger) spare(pool poolSlot) int {
	return max(0, ld.seatsOf(pool)-int(ld.pools.At(pool).Charged))
}

// updateHeldBack runs after a grant or release, and recomputes how many seats the feature's pools withhold to offset
// overuse.
func (ld *Ledger) updateHeldBack(pool poolSlot) {
	st := &ld.poolIndex.states[pool]
	if st.siblings == nil {
		return
	}
	over := ld.overUse(pool)
	if over == 0 && st.siblings.over == 0 {
		return
	}
	st.siblings.over += over - st.over
	st.over = over
	ld.holdBack(st.siblings)
}

// holdBack decides which pools withhold seats when another pool of the feature has too many seats in use. Pools of the
// same version withhold seats first. Higher versions come next, because they could serve the same clients, and lower
// versions come last. If a pool withholds fewer seats than before, its waiting requests are retried.
func (ld *Ledger) holdBack(k *siblings) {
	share := make([]int, len(k.pools))
	debt := 0
	for at := 0; at < len(k.pools) && k.over > 0; {
		end := at
		version := ld.pools.At(k.pools[at]).Version
		for ; end < len(k.pools) && CompareVersions(ld.pools.At(k.pools[end]).Version, version) == 0; end++ {
			debt += ld.poolIndex.states[k.pools[end]].over
		}
		for ; at < end; at++ {
			share[at] = min(debt, ld.spare(k.pools[at]))
			debt -= share[at]
		}
	}
	for at := len(k.pools) - 1; at >= 0 && debt > 0; at-- {
		more := min(debt, ld.spare(k.pools[at])-share[at])
		share[at] += more
		debt -= more
	}
	for at, i := range k.pools {
		less := share[at] < ld.poolIndex.states[i].heldBack
		ld.poolIndex.states[i].heldBack = share[at]
		if less {
			ld.markForService(i)
		}
	}
}

// checkHeldBack verifies that the pools of each feature withhold the right number of seats to offset overuse.
func (ld *Ledger) checkHeldBack() (err error) {
	type name struct {
		tenant, vendor, feature string
		suite                   bool
	}
	over := map[name]int{}
	spare := map[name]int{}
	heldBack := map[name]int{}
	n := map[name]int{}
	ld.pools.All(func(i poolSlot, p *PoolRecord) bool {
		if p.Feature == "" || p.mirrored() {
			return true
		}
		k := name{p.Tenant, p.Vendor, p.Feature, p.Suite}
		held := ld.poolIndex.states[i].heldBack
		over[k] += ld.overUse(i)
		spare[k] += ld.spare(i)
		heldBack[k] += held
		n[k]++
		if held > 0 && held > ld.spare(i) {
			err = fmt.Errorf("feature %s: a pool withholds more seats (%d) than it has unused (%d)", p.Feature, held, ld.spare(i))
		}
		return err == nil
	})
	for k, want := range over {
		if n[k] < 2 {
			want = 0
		}
		want = min(want, spare[k])
		if err == nil && heldBack[k] != want {
			err = fmt.Errorf("feature %s: the number of seats in use beyond the license (%d) differs from the number that other pools withhold to offset them (%d)", k.feature, want, heldBack[k])
		}
	}
	return err
}

// oversoldAlarms returns the alarm messages for a pool that has more seats in use than are licensed. If other pools
// withhold seats to offset the excess, those seats get a separate message. The map argument counts the withheld seats
// that earlier calls have reported, so that no seat is reported twice.
func (ld *Ledger) oversoldAlarms(pool poolSlot, p *PoolRecord, reported map[*siblings]int) (list []string) {
	st := &ld.poolIndex.states[pool]
	over := int(p.Charged) - st.total
	heldBack := 0
	if over > 0 && st.mirrored != nil && p.mirrored() { // the mirror's alarm covers the seats that were granted to jobs
		over = ld.listedSeats(pool) - st.total
	}
	if st.siblings != nil {
		for _, i := range st.siblings.pools {
			heldBack += ld.poolIndex.states[i].heldBack
		}
		heldBack = min(st.over, heldBack-reported[st.siblings])
		reported[st.siblings] += heldBack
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

// A lease stays in its pool when its license expires or is replaced. If the renewal has a higher version or other terms,
// its seats are in another pool. The functions below find those pools, and end the leases that the vendor no longer
// covers.

// renewalsOf returns the other pools whose valid licenses could cover the leases of a pool.
func (ld *Ledger) renewalsOf(pool poolSlot) (list []poolSlot) {
	p := ld.pools.At(pool)
	k := ld.poolIndex.states[pool].siblings
	if k == nil || !ld.applies(renewalsCoverLeases) {
		return nil
	}
	for _, i := range k.pools {
		if q := ld.pools.At(i); i != pool && ld.poolIndex.states[i].valid && q.Variant == p.Variant && q.covers(p.Version) {
			list = append(list, i)
		}
	}
	return list
}

// lapsed reports whether all of a pool's license lines have been removed or have passed their expiry date.
func (ld *Ledger) lapsed(pool poolSlot) bool {
	st := &ld.poolIndex.states[pool]
	return !st.valid || st.expiry != 0 && st.expiry <= ld.Calendar()
}

// originOf returns the license that a pool's leases show. That is a renewal if the pool's own licenses have lapsed.
func (ld *Ledger) originOf(pool poolSlot) *Origin {
	origin := ld.poolIndex.states[pool].origin
	if ld.poolIndex.states[pool].siblings == nil || !ld.lapsed(pool) {
		return origin
	}
	for _, i := range ld.renewalsOf(pool) {
		if other := ld.poolIndex.states[i].origin; origin.EndsBefore(other.End) {
			origin = other
		}
	}
	return origin
}

// beyondLicense reports whether some of the given seats are beyond what the vendor licenses now. The seats of a renewal count
// as far as it holds them back for this pool's leases.
func (ld *Ledger) beyondLicense(pool poolSlot, seats []uint32) bool {
	licensed := ld.poolIndex.states[pool].signed + ld.poolIndex.states[pool].overdraft
	excess := int(ld.pools.At(pool).Charged) - licensed
	if excess <= 0 || int(slices.Max(seats)) <= licensed {
		return false
	}
	for _, i := range ld.renewalsOf(pool) {
		excess -= ld.poolIndex.states[i].heldBack
	}
	return excess > 0
}

// mustEnd reports whether a running lease has the term EndAtExpiry and has lost its license.
func (ld *Ledger) mustEnd(slot leaseSlot) bool {
	l := ld.leases.At(slot)
	pool := ld.poolAt(slot)
	p := ld.pools.At(pool)
	endsAtExpiry := p.EndAtExpiry || p.Draw.Of != "" && ld.termsOf(slot).EndAtExpiry
	if !endsAtExpiry || ld.pinAt(slot) != nil {
		return false
	}
	draw := ld.drawOf(l.Charge)
	return ld.beyondLicense(pool, ld.seats(l.Charge)[:l.Count]) || draw != 0 && ld.beyondLicense(ld.draws.At(draw).Pool, ld.draws.At(draw).Seats)
}

// endUnlicensed ends the leases of a session that must end. Only Renew calls it, because that response tells the client.
func (ld *Ledger) endUnlicensed(session sessionSlot) {
	var candidates []leaseSlot
	ld.eachLeaseOf(ld.sessions.At(session), func(slot leaseSlot, _ *leaseRow) {
		if ld.mustEnd(slot) {
			candidates = append(candidates, slot)
		}
	})
	for _, slot := range candidates {
		if ld.mustEnd(slot) { // ending an earlier lease may have been enough
			ld.end(slot, licenseEnded, ReleasedLicenseExpired, ld.matchSession(session))
		}
	}
}
