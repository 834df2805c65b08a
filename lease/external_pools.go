package lease

import (
	"cmp"
	"maps"
	"slices"
)

// This file turns the external pools of a report into pools of the ledger, and decides when their report is stale.

// ownKey returns the key of the ledger pool that counts the seats, unless an installed license describes them. Seats
// are not shared, because the third-party server may count each process.
func (p *ExternalPoolRecord) ownKey() PoolKey {
	return PoolKey{Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Feature, Version: p.Version, Profile: DefaultProfile, Source: p.source()}
}

func (p *ExternalPoolRecord) hasOwnPool() bool { return !p.Licensed && p.Total != UnknownTotal }

func (k *PoolKey) mirrored() bool { return k.Source.Mirror != "" }

// canMirror reports whether a pool of an installed license can count the seats of a third-party server.
func (k *PoolKey) canMirror() bool {
	return !k.mirrored() && !k.Suite && !k.Uncounted && k.Draw.Of == ""
}

// covers reports whether a lease of the pool can satisfy a request for a version.
func (k *PoolKey) covers(version string) bool {
	return k.mirrored() && k.Version == "" || CompareVersions(k.Version, version) >= 0
}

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
	return p.UseLicense && (ld.findMirror(p.mirror()).Legacy || slices.ContainsFunc(ld.installedPools(p.feature()), func(i poolSlot) bool { return ld.poolIndex.valid(i) }))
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
			if p.Licensed = ld.usesLicense(p); old != nil && (old.Licensed != p.Licensed || old.hasOwnPool() != p.hasOwnPool()) {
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
		p.Listed, p.LastListed = false, ld.findMirror(k).Reported
		return slot, &p
	case old == nil:
		slot = ld.external.poolSlots.Take()
	case old.Listed && c.Presence == PoolListed && old.ExternalKey == c.ExternalKey && old.ExternalFacts.Equal(&c.ExternalFacts):
		return 0, nil
	}
	p := &ExternalPoolRecord{Tenant: k.tenant, Mirror: k.name, ExternalKey: c.ExternalKey, ExternalFacts: c.ExternalFacts, Listed: c.Presence == PoolListed}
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
	hadPool, hasPool := old != nil && old.hasOwnPool(), p != nil && p.hasOwnPool()
	u.resized = u.resized || hadPool != hasPool || hasPool && (old.Total != p.Total || old.ExternalKey != p.ExternalKey)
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

// renamePool gives a pool another key of the same feature, unless a pool with that key exists.
func (ld *Ledger) renamePool(from, to PoolKey) (renamed bool) {
	pool := ld.findPool(from)
	if pool == 0 || ld.findPool(to) != 0 {
		return false
	}
	list := slices.DeleteFunc(ld.poolIndex.ofFeature(from.feature()), func(i poolSlot) bool { return i == pool })
	ld.pools.Edit(ld.gen, pool).PoolKey = to
	at, _ := ld.searchPools(list, &to)
	ld.poolIndex.byFeature[to.feature()] = slices.Insert(list, at, pool)
	return true
}

// finishPoolUpdate recomputes the derived data. It recounts the whole tenant only if a number of seats has changed.
func (ld *Ledger) finishPoolUpdate(tenant string, u *poolUpdate) {
	if len(u.features) == 0 || !ld.poolIndex.hasPools(tenant) {
		return
	}
	ld.noteRecounted(tenant)
	ld.fenceNewPools(u.added)
	if at, found := ld.findPolicy(tenant); found && u.renamed { // other rules may apply to the new vendor or version
		ld.countTotals(tenant)
		ld.compilePolicy(ld.policies[at])
	}
	if u.resized || u.renamed {
		ld.licensesChanged(tenant)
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
	if slices.ContainsFunc(pools, func(i poolSlot) bool { return ld.queue.waiting(i) > 0 }) {
		ld.rebuildWaitlistsOf(tenant)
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
		next, end := &ld.external.nextStale, reported.add(m.StaleAfter)
		next.At, next.Date = min(next.At, end.At), min(next.Date, end.Date)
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
