package lease

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// A pool holds the interchangeable seats of one feature. Its seats are numbered, and come from all license lines that
// have the same PoolKey.

// PoolKey holds the properties that all seats of a pool have in common. Entitlements with equal keys add up to
// one pool.
type PoolKey struct {
	Tenant, Vendor, Feature, Version string
	Profile                          Profile
	Share                            ShareRule
	Terms
	// Partition is that of the pool's licenses.
	Partition uint32
	// Source is set if the pool was created for an external pool.
	Source ExternalSource
}

// reusable reports whether a session's lease in a pool satisfies a repeated request. The lease remains valid even if its
// license has been removed, so the signatures are not compared.
func (k *PoolKey) reusable(it Item) bool {
	return k.Feature == it.Feature && k.covers(it.Version) && it.Accept.Matches(k.Vendor, k.Variant)
}

func (k *PoolKey) mirrored() bool { return k.Source.Mirror != "" }

// canMirror reports whether a pool of an installed license can count the seats of a third-party server.
func (k *PoolKey) canMirror() bool {
	return !k.mirrored() && !k.Suite && !k.Uncounted && k.Draw.Of == ""
}

// covers reports whether a lease of the pool can satisfy a request for a version.
func (k *PoolKey) covers(version string) bool {
	return k.mirrored() && k.Version == "" || CompareVersions(k.Version, version) >= 0
}

func (k *PoolKey) feature() featureKey { return featureKey{k.Tenant, k.Feature} }

// compare defines the order in which the pools of a feature are used. The lowest matching version comes first, which
// leaves newer seats for requests that need them. Within a version, seats that cost nothing come first, which saves
// license tokens and suite seats for other features. Different pools never compare as equal.
func (k *PoolKey) compare(o *PoolKey) int {
	return cmp.Or(
		k.compareWithoutSuite(o),
		compareBool(k.Suite, o.Suite),
		cmp.Compare(k.Partition, o.Partition),
		cmp.Compare(k.Source.Mirror, o.Source.Mirror),
		cmp.Compare(k.Source.Server, o.Source.Server),
	)
}

func (k *PoolKey) compareWithoutSuite(o *PoolKey) int {
	return cmp.Or(
		CompareVersions(k.Version, o.Version),
		compareBool(k.Draw.Of != "", o.Draw.Of != ""),
		cmp.Compare(k.Vendor, o.Vendor),
		cmp.Compare(k.Version, o.Version),
		cmp.Compare(k.Profile.Lifespan, o.Profile.Lifespan),
		cmp.Compare(k.Profile.Grace, o.Profile.Grace),
		cmp.Compare(k.Share.By, o.Share.By),
		cmp.Compare(k.Share.MaxSessions, o.Share.MaxSessions),
		cmp.Compare(k.Share.Total, o.Share.Total),
		compareTerms(&k.Terms, &o.Terms),
	)
}

type featureKey struct{ tenant, feature string }

func compareFeatures(x, y featureKey) int {
	return cmp.Or(cmp.Compare(x.tenant, y.tenant), cmp.Compare(x.feature, y.feature))
}

// PoolRecord is one pool.
type PoolRecord struct {
	PoolKey          // Feature is empty if the slot is free
	Seats            table.Rows[uint32, SeatRecord]
	Charged          uint32
	Grants, Releases uint64
	// SeatMillis is the total usage of all leases that have ended, in seats × milliseconds of cluster time.
	SeatMillis uint64
	// Former lists the licenses that have left the pool since all of its seats were last free.
	Former []FormerLicense
	// ReplacedBy is the variant that took over when the pool's own variant had seats in use but no valid license.
	ReplacedBy *string
}

// SeatRecord is one numbered seat.
type SeatRecord struct {
	Group uint32 // zero if the seat is free
	Last  Token  // the highest fencing token issued for this seat
}

func (s SeatRecord) group() seatGroup { return seatGroup(s.Group) }

// EachSeat calls yield for each seat of the pool that was ever used, in order.
func (p *PoolRecord) EachSeat(yield func(number uint32, s SeatRecord) bool) {
	p.Seats.All(func(i uint32, s *SeatRecord) bool { return *s == SeatRecord{} || yield(i, *s) })
}

// poolKey returns the key of the pool that an entitlement's seats belong to.
func (x *License) poolKey(e *Entitlement) PoolKey {
	return PoolKey{
		Tenant:    x.Tenant,
		Vendor:    x.Vendor,
		Feature:   e.Feature,
		Version:   e.Version,
		Profile:   e.Profile,
		Share:     e.Share,
		Terms:     e.Terms,
		Partition: x.partitionOf(e),
	}
}

// findPool returns the slot of the pool with the given key, or 0 if there is none.
func (ld *Ledger) findPool(k PoolKey) poolSlot {
	const short = 8 // up to this length, a linear scan is faster than a binary search
	list := ld.poolIndex.ofFeature(k.feature())
	if len(list) > short && ld.applies(suitePoolsSortLast) {
		at, _ := ld.searchPools(list, &k)
		list = list[at:min(at+1, len(list))]
	}
	for _, i := range list {
		if ld.pools.At(i).PoolKey == k {
			return i
		}
	}
	return 0
}

func (ld *Ledger) searchPools(list []poolSlot, k *PoolKey) (at int, found bool) {
	return slices.BinarySearchFunc(list, 0, func(i poolSlot, _ int) int { return ld.pools.At(i).compare(k) })
}

// ensurePool creates the pool with the given key if it does not exist, and reports whether it did so.
func (ld *Ledger) ensurePool(k PoolKey) (added bool) {
	if ld.findPool(k) != 0 {
		return false
	}
	i := ld.poolIndex.slots.Take()
	p := ld.pools.Edit(ld.gen, i)
	*p = PoolRecord{PoolKey: k}
	ld.indexPool(i, p)
	return true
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
	if ld.applies(renamesRaiseTokens) { // a new pool may take the old name
		ld.Floor = max(ld.Floor, ld.High)
	}
	return true
}

// dropUnusedPools removes the pools of a tenant that have no entitlement, no seat in use and no booking. Removing a
// pool discards the last fencing token of each seat. dropUnusedPools therefore raises the minimum fencing token
// (Header.Floor), so that new tokens are still higher than the discarded ones.
func (ld *Ledger) dropUnusedPools(tenant string) {
	drop := map[poolSlot]bool{}
	for _, i := range ld.poolsOf(tenant) {
		if ld.poolIndex.states[i].license == "" && !ld.poolIndex.states[i].valid && ld.pools.At(i).Charged == 0 {
			drop[i] = true
		}
	}
	for slot := range ld.booking.all(tenant) {
		for _, l := range ld.bookingAt(slot).Lines {
			delete(drop, l.pool())
			delete(drop, l.payer())
		}
	}
	if len(drop) == 0 {
		return
	}
	features, payers := map[featureKey]bool{}, map[featureKey]bool{}
	for _, i := range slices.Sorted(maps.Keys(drop)) {
		p := ld.pools.Edit(ld.gen, i)
		features[p.feature()] = true
		payers[featureKey{tenant, p.Draw.Of}] = true
		ld.tenants.countPool(tenant, -1)
		*p = PoolRecord{}
		ld.poolIndex.states[i] = poolState{}
		ld.compiled.setRules(i, nil)
		ld.poolIndex.slots.Put(i)
	}
	dropped := func(i poolSlot) bool { return drop[i] }
	prune := func(index map[featureKey][]poolSlot, keys map[featureKey]bool) {
		for k := range keys {
			index[k] = slices.DeleteFunc(index[k], dropped)
			if len(index[k]) == 0 {
				delete(index, k)
			}
		}
	}
	prune(ld.poolIndex.byFeature, features)
	prune(ld.poolIndex.byPayer, payers)
	c := ld.poolIndex.catalogs[tenant]
	c.pools = slices.DeleteFunc(c.pools, dropped)
	if len(c.pools) == 0 {
		delete(ld.poolIndex.catalogs, tenant)
	}
	ld.freezePoolsOf(tenant)
	ld.Floor = max(ld.Floor, ld.High)
	ld.compilePools(tenant)
	ld.groupFamilies(tenant)
}

// takeSeats appends the n lowest free seats of a pool to a list, and assigns them to a charge or draw.
func (ld *Ledger) takeSeats(seats []uint32, pool poolSlot, n int, g seatGroup) []uint32 {
	p := ld.pools.Edit(ld.gen, pool)
	for range n {
		number := ld.poolIndex.seatNumbers(pool).Take()
		p.Seats.Edit(ld.gen, number).Group = uint32(g)
		seats = append(seats, number)
	}
	p.Charged += uint32(n)
	ld.resizeExcess(g, n)
	ld.recordOverdraft(pool, g, seats[len(seats)-n:])
	return seats
}

// returnSeats frees seats of a pool.
func (ld *Ledger) returnSeats(pool poolSlot, seats []uint32) {
	if len(seats) > 0 {
		ld.resizeExcess(ld.groupOn(pool, seats[0]), -len(seats))
	}
	p := ld.pools.Edit(ld.gen, pool)
	for _, number := range seats {
		p.Seats.Edit(ld.gen, number).Group = 0
		ld.poolIndex.seatNumbers(pool).Put(number)
	}
	p.Charged -= uint32(len(seats))
	if p.Charged == 0 {
		p.Former = nil
	}
}

// poolIndex holds the data that is derived from the pools and their licenses.
type poolIndex struct {
	slots  table.Numbers[poolSlot]
	states []poolState // by pool slot
	// byFeature lists the pools of each feature, in the order of PoolKey.compare.
	byFeature map[featureKey][]poolSlot
	// byPayer lists the pools that cost license tokens or suite seats, by the name of the tokens or the suite.
	byPayer  map[featureKey][]poolSlot
	catalogs map[string]*catalog // by tenant, for those that have pools
	// frozen has a copy of each catalog's pools that views can share.
	frozen table.Groups[poolSlot]
	// nextDate is the next date on which an entitlement of any tenant starts or ends, or 0 if there is none.
	nextDate Date
}

func newPoolIndex() poolIndex {
	return poolIndex{byFeature: map[featureKey][]poolSlot{}, byPayer: map[featureKey][]poolSlot{}, catalogs: map[string]*catalog{}}
}

// catalog holds the data that is computed from the licenses of one tenant. With this data, a report or a change of
// licenses or policy need not scan other tenants.
type catalog struct {
	pools      []poolSlot              // sorted by slot
	packages   map[string]*Entitlement // the last license line that defines each package
	superseded map[vendorFeature]Date
	// nextDate is the next date when one of the tenant's license lines starts or expires, or 0 if there is none.
	nextDate Date
	// policyGrace is an upper bound on the grace period that a policy has given to any live lease.
	policyGrace graceBound
}

// graceBound is an upper bound on grace periods that is used only to speed up a search. The bound never affects a
// result, so it may differ between replicas.
type graceBound time.Duration

// indexPools rebuilds the pool index, except for the seat totals.
func (ld *Ledger) indexPools() {
	ld.poolIndex = newPoolIndex()
	ld.eachPool(func(pool poolSlot, p *PoolRecord) bool {
		ld.poolIndex.slots.MarkTaken(pool)
		ld.indexPool(pool, p)
		for number, s := range p.EachSeat {
			if s.group() != 0 {
				ld.poolIndex.seatNumbers(pool).MarkTaken(number)
			}
		}
		return true
	})
}

// indexPool adds a pool to the indexes by tenant and by feature. A feature's pools are sorted by version,
// lowest first.
func (ld *Ledger) indexPool(i poolSlot, p *PoolRecord) {
	for int(i) >= len(ld.poolIndex.states) {
		ld.poolIndex.states = append(ld.poolIndex.states, poolState{})
	}
	ld.poolIndex.states[i] = poolState{}
	ld.tenants.countPool(p.Tenant, 1)
	if ld.poolIndex.catalogs[p.Tenant] == nil {
		ld.poolIndex.catalogs[p.Tenant] = &catalog{}
	}
	c := ld.poolIndex.catalogs[p.Tenant]
	at, _ := slices.BinarySearch(c.pools, i)
	c.pools = slices.Insert(c.pools, at, i)
	k := p.feature()
	list := ld.poolIndex.ofFeature(k)
	if ld.applies(suitePoolsSortLast) {
		at, _ := ld.searchPools(list, &p.PoolKey)
		list = slices.Insert(list, at, i)
	} else {
		list = append(list, i)
		slices.SortFunc(list, func(x, y poolSlot) int { return ld.pools.At(x).compareWithoutSuite(&ld.pools.At(y).PoolKey) })
	}
	ld.poolIndex.byFeature[k] = list
	if p.Draw.Of != "" {
		k := featureKey{p.Tenant, p.Draw.Of}
		at, _ := slices.BinarySearch(ld.poolIndex.byPayer[k], i)
		ld.poolIndex.byPayer[k] = slices.Insert(ld.poolIndex.byPayer[k], at, i)
	}
}

// poolsOf returns the slots of a tenant's pools in ascending order. The caller must not change the slice.
func (ld *Ledger) poolsOf(tenant string) []poolSlot {
	if c := ld.poolIndex.catalogs[tenant]; c != nil {
		return c.pools
	}
	return nil
}

// freezePoolsOf runs after a command has added or removed pools of a tenant, so that later views can find them.
func (ld *Ledger) freezePoolsOf(tenant string) {
	ld.poolIndex.frozen.Set(tenant, slices.Clone(ld.poolsOf(tenant)))
}

// tenantsMatching returns a list with only the given tenant. If the tenant is empty, it returns the sorted names of
// all tenants that have pools.
func (ld *Ledger) tenantsMatching(tenant string) []string {
	if tenant != "" {
		return []string{tenant}
	}
	return slices.Sorted(maps.Keys(ld.poolIndex.catalogs))
}

// slotsOfPools returns the slots of a tenant's pools in ascending order. An empty tenant means all tenants.
func (ld *Ledger) slotsOfPools(tenant string) (slots []poolSlot) {
	for _, name := range ld.tenantsMatching(tenant) {
		slots = append(slots, ld.poolsOf(name)...)
	}
	slices.Sort(slots)
	return slots
}

// featuresOf returns the features of a tenant in no particular order. An empty tenant means all tenants.
func (ld *Ledger) featuresOf(tenant string) (list []featureKey) {
	for _, i := range ld.slotsOfPools(tenant) {
		if k := ld.pools.At(i).feature(); ld.poolIndex.ofFeature(k)[0] == i {
			list = append(list, k)
		}
	}
	return list
}

// ofFeature returns the pools of a feature, lowest version first. The caller must not change the slice.
func (x *poolIndex) ofFeature(k featureKey) []poolSlot { return x.byFeature[k] }

// paidFrom returns the pools that cost the given license tokens or suite seats. The caller must not change the slice.
func (x *poolIndex) paidFrom(k featureKey) []poolSlot { return x.byPayer[k] }

// hasPools reports whether a tenant has any pool.
func (x *poolIndex) hasPools(tenant string) bool { return x.catalogs[tenant] != nil }

// packageNamed returns the last license line that defines a package, or nil.
func (x *poolIndex) packageNamed(tenant, name string) *Entitlement {
	if c := x.catalogs[tenant]; c != nil {
		return c.packages[name]
	}
	return nil
}

// componentsOf lists the components of a package for a message. It returns "" for any other name.
func (ld *Ledger) componentsOf(tenant, name string) string {
	pkg := ld.poolIndex.packageNamed(tenant, name)
	if pkg == nil {
		return ""
	}
	var parts []string
	for _, part := range pkg.Package.Components {
		parts = append(parts, part.Feature)
	}
	return strings.Join(parts, ", ")
}

// seatNumbers returns the allocator of a pool's seat numbers.
func (x *poolIndex) seatNumbers(pool poolSlot) *table.Numbers[uint32] { return &x.states[pool].seats }

// mirroredIn returns the mirror group of a pool, or nil if the pool is not mirrored or is 0.
func (ld *Ledger) mirroredIn(pool poolSlot) *mirrorGroup {
	if int(pool) >= len(ld.poolIndex.states) {
		return nil
	}
	return ld.poolIndex.states[pool].mirrored
}

// setMirrored links a pool to the external pools whose seats it counts. A nil group removes the link.
func (x *poolIndex) setMirrored(pool poolSlot, g *mirrorGroup) { x.states[pool].mirrored = g }

// withOwnStates returns a copy of the index in which a consistency check can recompute the state of each pool.
func (x *poolIndex) withOwnStates() poolIndex {
	own := *x
	own.states = slices.Clone(x.states)
	return own
}

// noteGrace records that the policy gave a lease in the pool this grace period; see catalog.policyGrace.
func (ld *Ledger) noteGrace(pool poolSlot, grace time.Duration) {
	c := ld.poolIndex.catalogs[ld.pools.At(pool).Tenant]
	c.policyGrace = max(c.policyGrace, graceBound(grace))
}
