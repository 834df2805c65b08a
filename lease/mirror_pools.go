package lease

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// This file turns the external pools of a report into pools of the ledger, and decides when their report is stale.

// ownKey returns the key of the ledger pool that counts the seats, unless an installed license describes them. Seats
// are not shared, because the third-party server may count each process.
func (p *ExternalPoolRecord) ownKey() PoolKey {
	return PoolKey{Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Feature, Version: p.Version, Profile: DefaultProfile, Source: p.source()}
}

func (p *ExternalPoolRecord) hasOwnPool() bool { return !p.Licensed && p.Total != UnknownTotal }

// externalPoolOf returns the record that a ledger pool was created for, or nil.
func (ld *Ledger) externalPoolOf(pool poolSlot) *ExternalPoolRecord {
	k := &ld.pools.At(pool).PoolKey
	if !k.mirrored() {
		return nil
	}
	p := ld.externalPoolAt(ld.external.pools[mirrorKey{k.Tenant, k.Source.Mirror}][ExternalKey{k.Source.Server, k.Vendor, k.Feature, k.Version}])
	if p == nil || !p.hasOwnPool() {
		return nil
	}
	return p
}

// versionLimit returns the highest version for which a pool grants seats. The result is false if the version is
// unknown, in which case only the third-party server can check it.
func (ld *Ledger) versionLimit(pool poolSlot) (version string, known bool) {
	if p := ld.externalPoolOf(pool); p != nil && p.Version == "" {
		return p.Highest, p.Highest != ""
	}
	return ld.pools.At(pool).Version, true
}

// countExternalTotal sets the total and the expiry of a pool from its report. The seats stay valid past their expiry
// date for as long as the server lists them.
func (ld *Ledger) countExternalTotal(pool poolSlot) {
	if p := ld.externalPoolOf(pool); p != nil {
		ld.poolIndex.setReported(pool, p.Total, p.Ends)
	}
}

// installedPools returns the pools of installed licenses that can count a feature's external seats.
func (ld *Ledger) installedPools(k featureKey) (pools []poolSlot) {
	for _, i := range ld.poolIndex.ofFeature(k) {
		if ld.pools.At(i).canMirror() {
			pools = append(pools, i)
		}
	}
	return pools
}

func (ld *Ledger) usesLicense(p *ExternalPoolRecord) bool {
	return p.UseLicense && (ld.findMirror(p.mirror()).Legacy || slices.ContainsFunc(ld.installedPools(p.feature()), ld.poolIndex.valid))
}

func (ld *Ledger) slotOfChange(k mirrorKey, c *ExternalChange) externalPoolSlot {
	return cmp.Or(ld.external.pools[k][c.ExternalKey], ld.external.pools[k][c.Was])
}

// poolUpdate collects what must be recomputed after external pools have changed.
type poolUpdate struct {
	features         map[string]bool
	resized, renamed bool
	added            []poolSlot
}

// changePools applies changes to a mirror's pools and ends checkouts. It does not add the new checkouts. At the end of a
// complete report, it also checks which features now have an installed license.
func (ld *Ledger) changePools(k mirrorKey, changes []ExternalChange, complete bool) {
	for i := range changes { // first, because ending a lease needs the counters to match the records
		ld.endCheckouts(ld.slotOfChange(k, &changes[i]), &changes[i])
	}
	next := map[externalPoolSlot]*ExternalPoolRecord{}
	for i := range changes {
		if slot, p := ld.changedPool(k, &changes[i]); slot != 0 {
			next[slot] = p
		}
	}
	if complete {
		for _, slot := range ld.external.pools[k] { // the results are sorted below
			if _, changed := next[slot]; !changed && ld.externalPoolAt(slot).Licensed != ld.usesLicense(ld.externalPoolAt(slot)) {
				next[slot] = new(*ld.externalPoolAt(slot))
			}
		}
	}
	slots := slices.Sorted(maps.Keys(next))
	for _, slot := range slots {
		if old, p := ld.externalPoolAt(slot), next[slot]; p != nil {
			p.Licensed = ld.usesLicense(p)
			if old != nil && (old.Licensed != p.Licensed || old.hasOwnPool() != p.hasOwnPool()) {
				ld.loosenCheckouts(slot) // they are counted again in the right pool
			}
		}
	}
	u := poolUpdate{features: map[string]bool{}}
	for _, slot := range slots {
		ld.setExternalPool(slot, next[slot], &u)
	}
	ld.finishPoolUpdate(k.tenant, &u)
}

// changedPool returns a pool's slot and its record after a change. The record is nil if the pool is removed, and the
// slot is 0 if the record stays the same.
func (ld *Ledger) changedPool(k mirrorKey, c *ExternalChange) (externalPoolSlot, *ExternalPoolRecord) {
	slot := ld.slotOfChange(k, c)
	old := ld.externalPoolAt(slot)
	switch {
	case c.Presence == PoolRemoved:
		return slot, nil
	case c.Presence == PoolMissing && (old == nil || !old.Listed):
		return 0, nil
	case c.Presence == PoolMissing:
		p := *old
		p.Listed = false
		p.LastListed = ld.findMirror(k).Reported
		return slot, &p
	case old == nil:
		slot = ld.external.poolSlots.Take()
	case old.Listed && c.Presence == PoolListed && old.ExternalKey == c.ExternalKey && old.ExternalFacts.Equal(&c.ExternalFacts):
		return 0, nil
	}
	p := &ExternalPoolRecord{
		Tenant:        k.tenant,
		Mirror:        k.name,
		ExternalKey:   c.ExternalKey,
		ExternalFacts: c.ExternalFacts,
		Listed:        c.Presence == PoolListed,
	}
	if !p.Listed {
		p.LastListed.At = ld.Now()
	}
	return slot, p
}

// setExternalPool replaces a record, or removes it if the new one is nil. The caller must call finishPoolUpdate.
func (ld *Ledger) setExternalPool(slot externalPoolSlot, p *ExternalPoolRecord, u *poolUpdate) {
	old := ld.externalPoolAt(slot)
	if old != nil {
		ld.indexExternalPool(slot, old, -1)
	}
	*ld.externalPools.Edit(ld.gen, slot) = p
	u.features[cmp.Or(p, old).Feature] = true
	hadPool := old != nil && old.hasOwnPool()
	hasPool := p != nil && p.hasOwnPool()
	if hadPool != hasPool {
		u.resized = true
	} else if hasPool && (old.Total != p.Total || old.ExternalKey != p.ExternalKey) {
		u.resized = true
	}
	if p == nil {
		ld.external.poolSlots.Put(slot)
		return
	}
	ld.indexExternalPool(slot, p, 1)
	if !p.Listed {
		ld.watchAge(ld.findMirror(p.mirror()), p.LastListed)
	}
	if hadPool && hasPool && ld.renamePool(old.ownKey(), p.ownKey()) {
		u.renamed = true
	}
	if hasPool && ld.ensurePool(p.ownKey()) {
		u.added = append(u.added, ld.findPool(p.ownKey()))
	}
}

// finishPoolUpdate recomputes the derived data. It recounts the whole tenant only if a number of seats has changed.
func (ld *Ledger) finishPoolUpdate(tenant string, u *poolUpdate) {
	if len(u.features) == 0 || !ld.poolIndex.hasPools(tenant) {
		return
	}
	ld.noteRecounted(tenant)
	ld.fenceNewPools(u.added)
	if policy := ld.policyOf(tenant); policy != nil && u.renamed { // other rules may apply to the new vendor or version
		ld.countTotals(tenant)
		ld.compilePolicy(policy)
	}
	if u.resized || u.renamed {
		ld.licensesChanged(tenant, nil)
		return
	}
	var pools []poolSlot
	for feature := range u.features { // the order does not affect the result
		pools = append(pools, ld.poolIndex.ofFeature(featureKey{tenant, feature})...)
	}
	for _, i := range pools {
		ld.countExternalTotal(i)
	}
	ld.groupMirroredPools(tenant, pools)
	if slices.ContainsFunc(pools, func(i poolSlot) bool { return ld.waitlists.hasWaiters(ld, i) }) {
		ld.reviewQueueOf(tenant)
	}
}

// outdated reports whether one of a mirror's reports is too old to be trusted.
func (h *Header) outdated(m *MirrorRecord, reported Moment) bool {
	return m.StaleAfter > 0 && (reported.Date == 0 || h.reached(reported.add(m.StaleAfter)))
}

// reportOf returns the mirror of a pool, and the time of the last report that listed the pool.
func (t *tables) reportOf(p *ExternalPoolRecord) (*MirrorRecord, Moment) {
	m := t.findMirror(p.mirror())
	if p.Listed || m.Reported.Date == 0 {
		return m, m.Reported
	}
	return m, p.LastListed
}

// stale reports whether the ledger no longer knows which seats of an external pool are free. It needs no command to
// take effect, so a pool closes even if the mirror has died or cannot write.
func (t *tables) stale(p *ExternalPoolRecord) bool { return t.outdated(t.reportOf(p)) }

// watchAge makes sure that noteStaleReports notices when a report becomes stale.
func (ld *Ledger) watchAge(m *MirrorRecord, reported Moment) {
	if m.StaleAfter > 0 && !ld.outdated(m, reported) {
		next := &ld.external.nextStale
		end := reported.add(m.StaleAfter)
		next.At = min(next.At, end.At)
		next.Date = min(next.Date, end.Date)
	}
}

// noteStaleReports tells the usage history that capacities may have become stale. It changes no replicated state.
func (ld *Ledger) noteStaleReports() {
	if len(ld.mirrors) == 0 || !ld.reached(ld.external.nextStale) {
		return
	}
	ld.external.nextStale = Moment{Never, Date(Never)}
	for _, m := range ld.mirrors {
		ld.watchAge(m, m.Reported)
		stale := ld.outdated(m, m.Reported)
		for _, slot := range ld.external.pools[m.key()] {
			if p := ld.externalPoolAt(slot); !p.Listed {
				ld.watchAge(m, p.LastListed)
				stale = stale || ld.stale(p)
			}
		}
		if stale {
			ld.noteRecounted(m.Tenant)
		}
	}
}

// externalIndex holds the data that is derived from the records of mirrors.
type externalIndex struct {
	poolSlots     table.Numbers[externalPoolSlot]
	checkoutSlots table.Numbers[externalCheckoutSlot]
	pools         map[mirrorKey]map[ExternalKey]externalPoolSlot
	ofFeature     map[featureKey][]externalPoolSlot                    // the external pools of each feature, in slot order
	checkouts     map[externalPoolSlot]map[uint64]externalCheckoutSlot // the checkouts of each external pool, by ID
	use           map[string]externalUse                               // by tenant
	// checkoutsOf lists the checkouts that each lease counts, and confirmed is the sum of their seats.
	checkoutsOf map[leaseSlot][]externalCheckoutSlot
	confirmed   map[leaseSlot]int
	loose       map[mirrorKey]map[externalCheckoutSlot]bool // the checkouts with seats that no lease counts
	jobLeases   map[uint64]map[leaseSlot]bool               // by booking number: the leases that were created for the job's checkouts
	// nextStale is the earliest moment at which a report can become stale.
	nextStale Moment
}

// externalUse is what counts toward the limits of a tenant.
type externalUse struct{ pools, checkouts, seats int }

func (x *externalIndex) count(tenant string, more externalUse) {
	u := x.use[tenant]
	x.use[tenant] = (externalUse{u.pools + more.pools, u.checkouts + more.checkouts, u.seats + more.seats})
	if x.use[tenant] == (externalUse{}) {
		delete(x.use, tenant)
	}
}

// putIn and dropFrom edit a map of maps, which never contains an empty map.
func putIn[K, L comparable, V any](m map[K]map[L]V, k K, l L, v V) {
	if m[k] == nil {
		m[k] = map[L]V{}
	}
	m[k][l] = v
}

func dropFrom[K, L comparable, V any](m map[K]map[L]V, k K, l L) {
	delete(m[k], l)
	if len(m[k]) == 0 {
		delete(m, k)
	}
}

// setMember adds a slot to a sorted list in a map, or removes it.
func setMember[K comparable, S table.Slot](m map[K][]S, k K, slot S, member bool) {
	at, _ := slices.BinarySearch(m[k], slot)
	if member {
		m[k] = slices.Insert(m[k], at, slot)
		return
	}
	m[k] = slices.Delete(m[k], at, at+1)
	if len(m[k]) == 0 {
		delete(m, k)
	}
}

func (ld *Ledger) reindexExternal() {
	ld.indexExternalPools()
	for slot, h := range ld.eachExternalCheckout {
		ld.external.checkoutSlots.MarkTaken(slot)
		ld.indexExternalCheckout(slot, h, 1)
	}
}

// indexExternalPools starts a new index that has the external pools, but not their checkouts.
func (ld *Ledger) indexExternalPools() {
	ld.external = externalIndex{
		pools:       map[mirrorKey]map[ExternalKey]externalPoolSlot{},
		ofFeature:   map[featureKey][]externalPoolSlot{},
		checkouts:   map[externalPoolSlot]map[uint64]externalCheckoutSlot{},
		use:         map[string]externalUse{},
		checkoutsOf: map[leaseSlot][]externalCheckoutSlot{},
		confirmed:   map[leaseSlot]int{},
		loose:       map[mirrorKey]map[externalCheckoutSlot]bool{},
		jobLeases:   map[uint64]map[leaseSlot]bool{},
	}
	for slot, p := range ld.eachExternalPool {
		ld.external.poolSlots.MarkTaken(slot)
		ld.indexExternalPool(slot, p, 1)
	}
}

// indexExternalPool adds a pool to the index (sign 1), or removes it (sign -1).
func (ld *Ledger) indexExternalPool(slot externalPoolSlot, p *ExternalPoolRecord, sign int) {
	x := &ld.external
	x.count(p.Tenant, externalUse{pools: sign})
	setMember(x.ofFeature, p.feature(), slot, sign > 0)
	if sign > 0 {
		putIn(x.pools, p.mirror(), p.ExternalKey, slot)
	} else {
		dropFrom(x.pools, p.mirror(), p.ExternalKey)
	}
}

// indexExternalCheckout adds a checkout to the index (sign 1), or removes it (sign -1).
func (ld *Ledger) indexExternalCheckout(slot externalCheckoutSlot, h *ExternalCheckoutRecord, sign int) {
	x := &ld.external
	p := ld.externalPoolAt(h.pool())
	x.count(p.Tenant, externalUse{checkouts: sign, seats: sign * h.Count})
	if sign < 0 {
		dropFrom(x.checkouts, h.pool(), h.ID)
		dropFrom(x.loose, p.mirror(), slot)
	} else {
		putIn(x.checkouts, h.pool(), h.ID, slot)
	}
	if sign > 0 && h.loose() > 0 {
		putIn(x.loose, p.mirror(), slot, true)
	}
	for _, part := range h.Parts {
		setMember(x.checkoutsOf, part.lease(), slot, sign > 0)
		x.confirmed[part.lease()] += sign * part.Seats
		if x.confirmed[part.lease()] == 0 {
			delete(x.confirmed, part.lease())
		}
		switch pin, job := ld.pinAt(part.lease()), ld.bookedLease(part.lease()).Number; {
		case pin == nil || pin.Kind != PinExternalJob:
		case sign > 0:
			putIn(x.jobLeases, job, part.lease(), true)
		default:
			dropFrom(x.jobLeases, job, part.lease())
		}
	}
}

// setExternalCheckout replaces a listed checkout, or removes it if the record is nil.
func (ld *Ledger) setExternalCheckout(slot externalCheckoutSlot, h *ExternalCheckoutRecord) {
	if old := ld.externalCheckoutAt(slot); old != nil {
		ld.postExternalCheckout(old, -1)
		ld.indexExternalCheckout(slot, old, -1)
	}
	*ld.externalCheckouts.Edit(ld.gen, slot) = h
	if h == nil {
		ld.external.checkoutSlots.Put(slot)
		return
	}
	ld.indexExternalCheckout(slot, h, 1)
	ld.postExternalCheckout(h, 1)
}

// poolsOfMirror returns the slots of a mirror's external pools in ascending order.
func (ld *Ledger) poolsOfMirror(k mirrorKey) []externalPoolSlot {
	return slices.Sorted(maps.Values(ld.external.pools[k]))
}

// checkExternal rebuilds the index and the counters of mirrored seats, and compares them with the maintained ones.
func (ld *Ledger) checkExternal() (err error) {
	ld.eachLease(func(slot leaseSlot, l *leaseRow) bool {
		if n := ld.external.confirmed[slot]; n > int(l.Count) || ld.isExternal(slot) && n != int(l.Count) {
			err = fmt.Errorf("lease %d has %d seats, but counts %d seats of external checkouts", l.id(slot), l.Count, n)
		}
		return err == nil
	})
	if err != nil || len(ld.mirrors) == 0 && len(ld.external.use) == 0 {
		return err
	}
	fresh := *ld
	fresh.poolIndex = ld.poolIndex.withOwnStates()
	fresh.reindexExternal()
	fresh.external.poolSlots = ld.external.poolSlots
	fresh.external.checkoutSlots = ld.external.checkoutSlots
	fresh.external.nextStale = ld.external.nextStale
	if !reflect.DeepEqual(fresh.external, ld.external) {
		return errors.New("the index of external pools and checkouts does not match their records")
	}
	for _, tenant := range ld.tenantsMatching("") {
		fresh.groupMirrored(tenant)
	}
	for i := range ld.eachPool {
		if have, want := ld.mirroredIn(i), fresh.mirroredIn(i); !reflect.DeepEqual(have, want) {
			return fmt.Errorf("pool %d: the counters of mirrored seats are %+v, expected %+v", i, have, want)
		}
	}
	return nil
}

// hasExternalPools reports whether a mirror reports seats of a feature.
func (ld *Ledger) hasExternalPools(k featureKey) bool { return len(ld.external.ofFeature[k]) > 0 }
