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
func (b *Ledger) externalPoolOf(pool uint32) *ExternalPoolRecord {
	k := &b.pools.At(pool).PoolKey
	if !k.mirrored() {
		return nil
	}
	p := b.externalPoolAt(b.external.pools[mirrorKey{k.Tenant, k.Source.Mirror}][ExternalKey{k.Source.Server, k.Vendor, k.Feature, k.Version}])
	if p == nil || !p.hasOwnPool() {
		return nil
	}
	return p
}

// versionLimit returns the highest version for which a pool grants seats. The result is false if the version is
// unknown, in which case only the third-party server can check it.
func (b *Ledger) versionLimit(pool uint32) (version string, known bool) {
	if p := b.externalPoolOf(pool); p != nil && p.Version == "" {
		return p.Highest, p.Highest != ""
	}
	return b.pools.At(pool).Version, true
}

// countExternalTotal sets the total and the expiry of a pool from its report. The seats stay valid past their expiry
// date for as long as the server lists them.
func (b *Ledger) countExternalTotal(pool uint32) {
	p, st := b.externalPoolOf(pool), &b.state[pool]
	if p == nil {
		return
	}
	st.valid, st.total, st.signed, st.expiry, st.zone, st.ends = true, p.Total, p.Total, 0, 0, nil
	for _, end := range p.Ends {
		if st.expiry, st.zone = end.At, end.Zone; end.At != 0 {
			st.ends = append(st.ends, End{Seats: end.Seats, At: end.At, Zone: end.Zone})
		}
	}
	st.origin = &Origin{End: st.expiry}
}

// installedPools returns the pools of installed licenses that can count a feature's external seats.
func (b *Ledger) installedPools(k featureKey) (pools []uint32) {
	for _, i := range b.poolsByFeature[k] {
		if b.pools.At(i).canMirror() {
			pools = append(pools, i)
		}
	}
	return pools
}

func (b *Ledger) usesLicense(p *ExternalPoolRecord) bool {
	return p.UseLicense && (b.findMirror(p.mirror()).Legacy || slices.ContainsFunc(b.installedPools(p.feature()), func(i uint32) bool { return b.state[i].valid }))
}

func (b *Ledger) slotOfChange(k mirrorKey, c *ExternalChange) uint32 {
	return cmp.Or(b.external.pools[k][c.ExternalKey], b.external.pools[k][c.Was])
}

// poolUpdate collects what must be recomputed after external pools have changed.
type poolUpdate struct {
	features         map[string]bool
	resized, renamed bool
	added            []uint32
}

// changePools applies changes to a mirror's pools and ends checkouts. It does not add the new checkouts. At the end of a
// complete report, it also checks which features now have an installed license.
func (b *Ledger) changePools(k mirrorKey, changes []ExternalChange, complete bool) {
	for i := range changes { // first, because ending a lease needs the counters to match the records
		b.endCheckouts(b.slotOfChange(k, &changes[i]), &changes[i])
	}
	next := map[uint32]*ExternalPoolRecord{}
	for i := range changes {
		if slot, p := b.changedPool(k, &changes[i]); slot != 0 {
			next[slot] = p
		}
	}
	if complete {
		for _, slot := range b.external.pools[k] { // the results are sorted below
			if _, changed := next[slot]; !changed && b.externalPoolAt(slot).Licensed != b.usesLicense(b.externalPoolAt(slot)) {
				next[slot] = new(*b.externalPoolAt(slot))
			}
		}
	}
	slots := slices.Sorted(maps.Keys(next))
	for _, slot := range slots {
		if old, p := b.externalPoolAt(slot), next[slot]; p != nil {
			if p.Licensed = b.usesLicense(p); old != nil && (old.Licensed != p.Licensed || old.hasOwnPool() != p.hasOwnPool()) {
				b.loosenCheckouts(slot) // they are counted again in the right pool
			}
		}
	}
	u := poolUpdate{features: map[string]bool{}}
	for _, slot := range slots {
		b.setExternalPool(slot, next[slot], &u)
	}
	b.finishPoolUpdate(k.tenant, &u)
}

// changedPool returns a pool's slot and its record after a change. The record is nil if the pool is removed, and the
// slot is 0 if the record stays the same.
func (b *Ledger) changedPool(k mirrorKey, c *ExternalChange) (uint32, *ExternalPoolRecord) {
	slot := b.slotOfChange(k, c)
	old := b.externalPoolAt(slot)
	switch {
	case c.Presence == PoolRemoved:
		return slot, nil
	case c.Presence == PoolMissing && (old == nil || !old.Listed):
		return 0, nil
	case c.Presence == PoolMissing:
		p := *old
		p.Listed, p.LastListed = false, b.findMirror(k).Reported
		return slot, &p
	case old == nil:
		slot = b.external.poolSlots.Take()
	case old.Listed && c.Presence == PoolListed && old.ExternalKey == c.ExternalKey && old.ExternalFacts.Equal(&c.ExternalFacts):
		return 0, nil
	}
	p := &ExternalPoolRecord{Tenant: k.tenant, Mirror: k.name, ExternalKey: c.ExternalKey, ExternalFacts: c.ExternalFacts, Listed: c.Presence == PoolListed}
	if !p.Listed {
		p.LastListed.At = b.Now()
	}
	return slot, p
}

// setExternalPool replaces a record, or removes it if the new one is nil. The caller must call finishPoolUpdate.
func (b *Ledger) setExternalPool(slot uint32, p *ExternalPoolRecord, u *poolUpdate) {
	old := b.externalPoolAt(slot)
	if old != nil {
		b.indexExternalPool(slot, old, -1)
	}
	*b.externalPools.Edit(b.gen, slot) = p
	u.features[cmp.Or(p, old).Feature] = true
	hadPool, hasPool := old != nil && old.hasOwnPool(), p != nil && p.hasOwnPool()
	u.resized = u.resized || hadPool != hasPool || hasPool && (old.Total != p.Total || old.ExternalKey != p.ExternalKey)
	if p == nil {
		b.external.poolSlots.Put(slot)
		return
	}
	b.indexExternalPool(slot, p, 1)
	if !p.Listed {
		b.watchAge(b.findMirror(p.mirror()), p.LastListed)
	}
	if hadPool && hasPool {
		b.renamePool(old.ownKey(), p.ownKey(), u)
	}
	if hasPool && b.ensurePool(p.ownKey()) {
		u.added = append(u.added, b.findPool(p.ownKey()))
	}
}

// renamePool gives a pool another key of the same feature, unless a pool with that key exists.
func (b *Ledger) renamePool(from, to PoolKey, u *poolUpdate) {
	pool := b.findPool(from)
	if pool == 0 || b.findPool(to) != 0 {
		return
	}
	list := slices.DeleteFunc(b.poolsByFeature[from.feature()], func(i uint32) bool { return i == pool })
	b.pools.Edit(b.gen, pool).PoolKey = to
	at, _ := b.searchPools(list, &to)
	b.poolsByFeature[to.feature()] = slices.Insert(list, at, pool)
	u.renamed = true
}

// finishPoolUpdate recomputes the derived data. It recounts the whole tenant only if a number of seats has changed.
func (b *Ledger) finishPoolUpdate(tenant string, u *poolUpdate) {
	if len(u.features) == 0 || b.catalogs[tenant] == nil {
		return
	}
	b.noteRecounted(tenant)
	b.fenceNewPools(u.added)
	if t := b.compiled.tenants[tenant]; t != nil && u.renamed { // other rules may apply to the new vendor or version
		b.countTotals(tenant)
		b.compilePolicy(t.policy)
	}
	if u.resized || u.renamed {
		b.licensesChanged(tenant)
		return
	}
	var pools []uint32
	for feature := range u.features { // the order does not affect the result
		pools = append(pools, b.poolsByFeature[featureKey{tenant, feature}]...)
	}
	for _, i := range pools {
		b.countExternalTotal(i)
	}
	b.groupMirroredPools(tenant, pools)
	if slices.ContainsFunc(pools, func(i uint32) bool { return b.waiting(i) > 0 }) {
		b.rebuildWaitlistsOf(tenant)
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
func (b *Ledger) watchAge(m *MirrorRecord, reported Moment) {
	if m.StaleAfter > 0 && !b.outdated(m, reported) {
		next, end := &b.external.nextStale, reported.add(m.StaleAfter)
		next.At, next.Date = min(next.At, end.At), min(next.Date, end.Date)
	}
}

// noteStaleReports tells the usage history that capacities may have become stale. It changes no replicated state.
func (b *Ledger) noteStaleReports() {
	if len(b.mirrors) == 0 || !b.reached(b.external.nextStale) {
		return
	}
	b.external.nextStale = Moment{Never, Date(Never)}
	for _, m := range b.mirrors {
		b.watchAge(m, m.Reported)
		stale := b.outdated(m, m.Reported)
		for _, slot := range b.external.pools[m.key()] {
			if p := b.externalPoolAt(slot); !p.Listed {
				b.watchAge(m, p.LastListed)
				stale = stale || b.stale(p)
			}
		}
		if stale {
			b.noteRecounted(m.Tenant)
		}
	}
}
