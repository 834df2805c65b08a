package lease

import (
	"cmp"
	"fmt"
	"iter"
	"reflect"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// Ledger is the ledger, which holds all tenants, pools, sessions and leases of one cluster. It is not safe for
// concurrent use, so package fsm guards it with a lock.
//
// A command costs at most O(log n) for n live leases. Installing a license or policy takes longer, because the tenant's
// seats are recounted. A command that reclaims expired leases also takes longer, but each lease is reclaimed only once.
type Ledger struct {
	tables
	// gen is the current generation number for copy-on-write. A table page from an older generation must be copied
	// before it is modified. Freeze starts a new generation.
	gen uint64
	// spanUse and lastRefused let sessions share equal values, which saves memory.
	spanUse     spanUse
	lastRefused *sessionExtra

	// The indexes are derived from the tables, and reindex rebuilds them. Only the files of an index's own subject use
	// its fields. All other code calls the methods that those files declare.
	sessionIndex sessionIndex
	leaseIndex   leaseIndex
	handleIndex  table.Index[leaseSlot]
	chargeSlots  table.Numbers[chargeSlot]
	drawIndex    drawIndex
	shareIndex   shareIndex
	pinned       pinIndex
	lingering    lingerIndex
	queue        queueIndex
	booking      bookingIndex
	serials      serialIndex
	poolIndex    poolIndex
	compiled     compiledPolicies
	external     externalIndex
	tenants      tenantIndex
	fenceIndex   fenceIndex

	events    []Event
	recounted map[string]bool // tenants whose seats were recounted since the last call of TakeRecounted
}

// poolState holds the derived data of one pool.
type poolState struct {
	total   int
	expiry  Date // when the last valid license line expires (or the last one expired); 0 means never
	zone    int  // UTC offset of expiry; see Entitlement.Zone
	expired bool // an entitlement has expired
	early   bool // an entitlement is not valid yet
	seats   table.Numbers[uint32]
	// overdraft is how many seats beyond total a policy may allow. It is the sum of the overdrafts of the
	// currently valid entitlements.
	overdraft int
	valid     bool           // an entitlement is currently valid
	inGrace   int            // seats that have expired but are still usable during their grace days
	graceEnd  Date           // when the first of those grace periods ends
	most      int            // the most seats that a single license token or suite pool can pay for
	packages  []string       // the packages that currently provide seats
	lines     []*Entitlement // the currently valid license lines; a package stands in for its components
	ends      []End
	license   string // ID of the first license with a line for this pool, valid or not
	allLines  int    // number of license lines for this pool, valid or not
	// signed is the total count of the valid license lines, even if the license tokens or suite seats cannot pay for
	// that many seats. expiring lists the dates on which the valid license lines expire.
	signed   int
	expiring []expiringSeats
	// paidOverdraft and mostOverdrawn apply to a feature that costs license tokens or suite seats. paidOverdraft is how
	// many seats the pool may grant above its total. mostOverdrawn is the most seats that one token or suite pool can
	// pay for, including its overdraft.
	paidOverdraft, mostOverdrawn int
	// origin and sources are allocated again whenever the seats are recounted, because earlier responses still point to
	// the old values.
	origin  *Origin
	sources []Source
	// provenances has one element, unless licenses that were installed before log version 5 share the pool.
	provenances []Provenance
	// siblings lists all pools of the same feature and vendor. If the feature has only one pool, siblings is nil and
	// the next two fields are 0. See holdBack.
	siblings       *siblings
	over, heldBack int
	// mirrored is nil unless the seats belong to a third-party license server.
	mirrored *mirrorGroup
}

// licensed reports whether an installed license has a line for the pool, whether or not it is currently valid.
func (st *poolState) licensed() bool { return st.valid || st.expired || st.early }

type featureKey struct{ tenant, feature string }

func compareFeatures(x, y featureKey) int {
	return cmp.Or(cmp.Compare(x.tenant, y.tenant), cmp.Compare(x.feature, y.feature))
}

// NewLedger returns an empty ledger at time 0 that uses the rules of the latest log version.
func NewLedger() *Ledger {
	ld := &Ledger{gen: 1, spanUse: spanUse{at: map[Profile]spanSlot{}}}
	ld.LogVersion = LatestLogVersion
	_ = ld.reindex() // cannot fail on an empty ledger
	return ld
}

// Now returns the cluster time of the last call to Advance.
func (ld *Ledger) Now() Time { return ld.Header.Now }

// Calendar returns the current date of the license calendar, which decides whether licenses are valid.
func (ld *Ledger) Calendar() Date { return ld.Header.Calendar }

// Apply executes one command. The index argument is the Raft index of the log entry that contains the command.
func (ld *Ledger) Apply(index uint64, cmd Command) Reply {
	r := ld.dispatch(index, cmd)
	if len(ld.toServe) > 0 || ld.queue.claimsOutdated() {
		ld.serveQueue(index)
	}
	ld.settleReservations()
	return r
}

func (ld *Ledger) dispatch(index uint64, cmd Command) Reply {
	switch c := cmd.(type) {
	case Checkout:
		return ld.checkout(index, c)
	case Renew:
		return ld.renew(c)
	case RenewMany:
		return ld.renewMany(c)
	case RenewAt:
		return ld.renewAt(c)
	case CheckIn:
		return ld.checkIn(c)
	case Expire:
		return ld.expire(c)
	case ExpireSession:
		return ld.expireSession(c)
	case Kill:
		return ld.kill(c)
	case InstallLicense:
		return ld.installLicense(c)
	case RemoveLicense:
		return ld.removeLicense(c)
	case ApplyPolicy:
		return ld.applyPolicy(c)
	case Fence:
		return ld.fence()
	case LiftFence:
		return ld.liftFence(c)
	case CancelWaiter:
		return ld.cancelWaiter(c)
	case Leave:
		return ld.leave(c)
	case Dequeue:
		return ld.dequeue(c)
	case MakeBooking:
		return ld.makeBooking(c)
	case HoldBooking:
		return ld.holdBooking(c)
	case CancelBooking:
		return ld.cancelBooking(c)
	case ExpireBooking:
		return ld.expireBooking(c)
	case Tick:
		ld.acceptAgreedDate(c.Agreed)
		return Reply{}
	case Borrow:
		return ld.borrow(index, c)
	case RenewBorrow:
		return ld.renewBorrow(c)
	case ReturnEarly:
		return ld.returnEarly(c)
	case RevokeBorrow:
		return ld.revokeBorrow(c)
	case RotateBorrowKey:
		return ld.rotateBorrowKey(c)
	case SetNote:
		return ld.setNote(c)
	case TrustKey:
		return ld.trustKey(c)
	case SetPrices:
		return ld.setPrices(c)
	case ClaimMirror:
		return ld.claimMirror(index, c)
	case UpdateMirror:
		return ld.updateMirror(index, c)
	case RemoveMirror:
		return ld.removeMirror(c)
	case ReserveForMirror:
		return ld.reserveForMirror(c)
	case SetClusterKey:
		ld.offerClusterKey(c.Seed)
		return Reply{}
	}
	return Reply{Refusal: refuse(Invalid, "unknown command %v", reflect.TypeOf(cmd))} // %T would make every command escape to the heap
}

// Freeze returns an immutable view of the ledger in constant time. Table pages are copied when they are next
// modified. Freeze may run concurrently with readers, but not with another call to Freeze.
func (ld *Ledger) Freeze() *View {
	f := &View{ld.tables}
	ld.gen++
	return f
}

// Counts returns the numbers of live sessions and leases.
func (ld *Ledger) Counts() (sessions, leases int) {
	return ld.sessionIndex.liveCount(), ld.leaseIndex.liveCount()
}

func (ld *Ledger) poolAt(slot leaseSlot) poolSlot {
	return ld.charges.At(ld.leases.At(slot).Charge).Pool
}

// findLease returns the slot of the live lease with the given ID, or 0 if there is none.
func (ld *Ledger) findLease(id ID) leaseSlot {
	slot := leaseSlot(id & maxSlot)
	if l := ld.leases.At(slot); id != 0 && l != nil && !l.free() && l.id(slot) == id {
		return slot
	}
	return 0
}

// A lease ID has two parts. The low bits hold the lease's row number in the lease table, and the high bits hold the
// number of leases granted so far.
const (
	slotBits = table.SlotBits
	maxSlot  = table.MaxSlot
)

// MaxLeases and MaxSessions bound the size of the ledger. Both limits are well below the number of table rows that a
// lease ID can address.
const (
	MaxLeases   = 10_000_000
	MaxSessions = 10_000_000
	// MaxSeats bounds the seats of one pool, even if its entitlements add up to more. It equals MaxLeases.
	MaxSeats = 10_000_000
	// MaxSeatNumber is the highest possible seat number. An overdraft can double the seats of a pool.
	MaxSeatNumber = 2 * MaxSeats
)

// reindex rebuilds everything that is derived from the tables. It fails if it finds a duplicate key.
func (ld *Ledger) reindex() error {
	ld.compiled = compiledPolicies{}
	ld.tenants = newTenantIndex()
	ld.shareIndex = newShareIndex()
	ld.indexPools()
	sessionErr := ld.indexSessions()
	ld.indexLeases()
	ld.indexCharges()
	if err := cmp.Or(sessionErr, ld.indexSharedCharges(), ld.indexHandles()); err != nil {
		return err
	}
	ld.indexSerials()
	ld.indexProfiles()
	ld.indexDraws()
	ld.indexPins()
	ld.reindexLingering()
	ld.indexFences()
	ld.reindexQueue()
	ld.reindexBookings()
	ld.reindexExternal()
	toServe := ld.toServe // rebuilding the indexes must not cause waiting requests to be retried
	ld.recount()
	ld.compilePolicies()
	ld.rebuildWaitlists() // the policy's overdraft affects which pools a request can wait for
	ld.toServe = toServe
	return nil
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
	// nextDate is the next date on which an entitlement of any tenant starts or ends, or 0 if there is none.
	nextDate Date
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

// valid reports whether a license line of the pool is currently valid.
func (x *poolIndex) valid(pool poolSlot) bool { return x.states[pool].valid }

// licensed reports whether an installed license has a line for the pool, whether or not it is currently valid.
func (x *poolIndex) licensed(pool poolSlot) bool { return x.states[pool].licensed() }

// invalidLines reports whether the pool has license lines that have expired, and lines that are not valid yet.
func (x *poolIndex) invalidLines(pool poolSlot) (expired, early bool) {
	return x.states[pool].expired, x.states[pool].early
}

// total returns the seats that the pool's valid license lines provide.
func (x *poolIndex) total(pool poolSlot) int { return x.states[pool].total }

// licensedOverdraft returns how many seats beyond its total the pool's licenses let a policy allow.
func (x *poolIndex) licensedOverdraft(pool poolSlot) int { return x.states[pool].overdraft }

// expiry returns when the last valid license line of the pool expires, or 0 if one never does.
func (x *poolIndex) expiry(pool poolSlot) Date { return x.states[pool].expiry }

// validLines returns the pool's valid license lines. A package stands for its components.
func (x *poolIndex) validLines(pool poolSlot) []*Entitlement { return x.states[pool].lines }

// lineCount returns the number of the pool's license lines, valid or not.
func (x *poolIndex) lineCount(pool poolSlot) int { return x.states[pool].allLines }

// provenances returns who signed the pool's licenses, and whether they are bound.
func (x *poolIndex) provenances(pool poolSlot) []Provenance { return x.states[pool].provenances }

// heldBack returns how many seats the pool withholds because other pools of the feature have too many in use.
func (x *poolIndex) heldBack(pool poolSlot) int { return x.states[pool].heldBack }

// siblingsOf returns all pools of the same feature and vendor, or nil if the pool is the only one.
func (x *poolIndex) siblingsOf(pool poolSlot) []poolSlot {
	if k := x.states[pool].siblings; k != nil {
		return k.pools
	}
	return nil
}

// expiryDates appends the dates on which the pool's valid license lines expire.
func (x *poolIndex) expiryDates(dates []Date, pool poolSlot) []Date {
	for _, line := range x.states[pool].expiring {
		dates = append(dates, line.end)
	}
	return dates
}

// setMirrored links a pool to the external pools whose seats it counts. A nil group removes the link.
func (x *poolIndex) setMirrored(pool poolSlot, g *mirrorGroup) { x.states[pool].mirrored = g }

// withOwnStates returns a copy of the index in which a consistency check can recompute the state of each pool.
func (x *poolIndex) withOwnStates() poolIndex {
	own := *x
	own.states = slices.Clone(x.states)
	return own
}

// setReported gives a pool the total and the expiry dates that a mirror reports for it.
func (x *poolIndex) setReported(pool poolSlot, total int, ends []ExternalEnd) {
	st := &x.states[pool]
	st.valid = true
	st.total, st.signed = total, total
	st.expiry, st.zone = 0, 0
	st.ends = nil
	for _, end := range ends {
		st.expiry, st.zone = end.At, end.Zone
		if end.At != 0 {
			st.ends = append(st.ends, End{Seats: end.Seats, At: end.At, Zone: end.Zone})
		}
	}
	st.origin = &Origin{End: st.expiry}
}

// seatNumbers returns the allocator of a pool's seat numbers.
func (x *poolIndex) seatNumbers(pool poolSlot) *table.Numbers[uint32] { return &x.states[pool].seats }

// takeSeats appends the n lowest free seats of a pool to a list, and assigns them to a charge or draw.
func (ld *Ledger) takeSeats(seats []uint32, pool poolSlot, n int, g seatGroup) []uint32 {
	p := ld.pools.Edit(ld.gen, pool)
	for range n {
		number := ld.poolIndex.seatNumbers(pool).Take()
		p.Seats.Edit(ld.gen, number).Group = uint32(g)
		seats = append(seats, number)
	}
	p.Charged += uint32(n)
	return seats
}

// returnSeats frees seats of a pool.
func (ld *Ledger) returnSeats(pool poolSlot, seats []uint32) {
	p := ld.pools.Edit(ld.gen, pool)
	for _, number := range seats {
		p.Seats.Edit(ld.gen, number).Group = 0
		ld.poolIndex.seatNumbers(pool).Put(number)
	}
	p.Charged -= uint32(len(seats))
}

func newPoolIndex() poolIndex {
	return poolIndex{byFeature: map[featureKey][]poolSlot{}, byPayer: map[featureKey][]poolSlot{}, catalogs: map[string]*catalog{}}
}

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

// sessionIndex holds the data that is derived from the sessions.
type sessionIndex struct {
	slots table.Numbers[sessionSlot]
	byID  table.Index[sessionSlot]
	due   table.Due[sessionSlot, Time] // the sessions without a lease
	live  int                          // the sessions that are not closed
	// unaware holds the sessions that have not been told yet that an operator killed a lease.
	unaware map[sessionSlot]bool
}

// liveCount returns the number of sessions that are not closed.
func (x *sessionIndex) liveCount() int { return x.live }

// full reports whether the ledger has MaxSessions sessions, including closed ones.
func (x *sessionIndex) full() bool { return x.byID.Len() >= MaxSessions }

// byDeadline returns the index of the sessions that have no lease, which expire unless they send heartbeats.
func (x *sessionIndex) byDeadline() *table.Due[sessionSlot, Time] { return &x.due }

// indexSessions rebuilds the session index. It fails if two sessions have the same ID.
func (ld *Ledger) indexSessions() error {
	ld.sessionIndex = sessionIndex{byID: table.NewIndex[sessionSlot]()}
	x := &ld.sessionIndex
	ld.eachSession(func(slot sessionSlot, s *sessionRow) bool {
		x.slots.MarkTaken(slot)
		if s.Leases == 0 {
			x.due.Push(slot, ld.sessionDue(slot))
		}
		x.live += s.liveCount()
		ld.tenants.countSession(ld.owner(slot).tenant(), s.liveCount(), s.unleasedCount())
		return true
	})
	ld.indexUnaware()
	sessions := func(yield func(slot sessionSlot) bool) {
		ld.eachSession(func(slot sessionSlot, _ *sessionRow) bool { return yield(slot) })
	}
	sameID := func(i, j sessionSlot) bool { return ld.sessions.At(i).ID == ld.sessions.At(j).ID }
	if duplicates := x.byID.Fill(sessions, ld.sessionHash, sameID); len(duplicates) > 0 {
		return fmt.Errorf("duplicate session %s", ld.sessions.At(duplicates[0]).ID)
	}
	return nil
}

// leaseIndex holds the data that is derived from the leases.
type leaseIndex struct {
	slots table.Numbers[leaseSlot]
	due   table.DueByPool[poolSlot, leaseSlot, Time]
	live  int
}

// liveCount returns the number of leases.
func (x *leaseIndex) liveCount() int { return x.live }

// inPool yields the leases of a pool in no particular order. No lease may begin or end during the iteration.
func (x *leaseIndex) inPool(pool poolSlot) iter.Seq[leaseSlot] { return x.due.SlotsOf(pool) }

// byDeadline returns the index of the times at which leases may be reclaimed.
func (x *leaseIndex) byDeadline() *table.DueByPool[poolSlot, leaseSlot, Time] { return &x.due }

// freeSlots returns the allocator of lease slots.
func (x *leaseIndex) freeSlots() *table.Numbers[leaseSlot] { return &x.slots }

// add indexes a lease whose slot has already been taken.
func (x *leaseIndex) add(pool poolSlot, slot leaseSlot, due Time) {
	x.due.Push(pool, slot, due)
	x.live++
}

// remove frees the slot of a lease that is no longer in the index of deadlines.
func (x *leaseIndex) remove(slot leaseSlot) {
	x.slots.Put(slot)
	x.live--
}

func (ld *Ledger) indexLeases() {
	ld.leaseIndex = leaseIndex{}
	ld.eachLease(func(slot leaseSlot, _ *leaseRow) bool {
		ld.leaseIndex.slots.MarkTaken(slot)
		ld.leaseIndex.add(ld.poolAt(slot), slot, ld.leaseDue(slot))
		return true
	})
}

func (ld *Ledger) indexCharges() {
	ld.chargeSlots = table.Numbers[chargeSlot]{}
	ld.eachCharge(func(slot chargeSlot, _ *chargeRow) bool {
		ld.chargeSlots.MarkTaken(slot)
		return true
	})
}

// newCharge creates a charge that has no seats and no leases yet.
func (ld *Ledger) newCharge(pool poolSlot, shared bool) chargeSlot {
	slot := ld.chargeSlots.Take()
	*ld.charges.Edit(ld.gen, slot) = chargeRow{Pool: pool, Shared: shared}
	return slot
}

// drawIndex holds the data that is derived from the draws.
type drawIndex struct {
	slots    table.Numbers[drawSlot]
	ofCharge map[chargeSlot]drawSlot // never iterated
}

// drawOf returns the draw that pays for a charge, or 0 if its seats cost nothing.
func (ld *Ledger) drawOf(charge chargeSlot) drawSlot { return ld.drawIndex.ofCharge[charge] }

// indexSharedCharges adds all shared charges to an empty share index. In log version 1, it fails if two of them have
// the same share key.
func (ld *Ledger) indexSharedCharges() error {
	shared := func(yield func(slot chargeSlot) bool) {
		ld.eachCharge(func(i chargeSlot, g *chargeRow) bool { return !g.Shared || ld.sharedByDraw(g.Pool) || yield(i) })
	}
	sameKey := func(x, y chargeSlot) bool { return ld.shareKeyAt(x) == ld.shareKeyAt(y) }
	duplicates := ld.shareIndex.charges.Fill(shared, ld.chargeHash, sameKey)
	if len(duplicates) > 0 && !ld.applies(nextSeat) {
		return fmt.Errorf("seat allocation %d has the same share key as another seat allocation", duplicates[0])
	}
	for _, duplicate := range duplicates {
		ld.addGroup(ld.shareKeyAt(duplicate), seatGroup(duplicate))
	}
	ld.countAllJobGroups()
	return nil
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
