package lease

import (
	"cmp"
	"fmt"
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

	spanUse spanUse
	// lastRefused is the most recently stored refusal. To save memory, sessions that get an identical refusal point to
	// this copy.
	lastRefused *sessionExtra

	// The remaining fields are derived from the tables, and reindex rebuilds them.
	sessionSlots             table.Numbers[sessionSlot]
	leaseSlots               table.Numbers[leaseSlot]
	chargeSlots              table.Numbers[chargeSlot]
	poolSlots                table.Numbers[poolSlot]
	sessionByID              table.Index[sessionSlot]
	chargeByShare            table.Index[chargeSlot] // shared groups of seats, by share key
	handleIndex              table.Index[leaseSlot]
	crowds                   crowds // for users or hosts that have several groups of shared seats
	poolsByFeature           map[featureKey][]poolSlot
	paidFrom                 map[featureKey][]poolSlot // pools that cost license tokens or suite seats, by the name of the token or suite
	poolStates               []poolState               // by pool slot
	drawByHolder             table.Index[drawSlot]     // suite seats in use, by their holder
	drawOf                   map[chargeSlot]drawSlot   // maps each group of seats to the license tokens or suite seats that pay for it; never iterated
	drawSlots                table.Numbers[drawSlot]
	dueLeases                table.DueByPool[poolSlot, leaseSlot, Time]
	dueSessions              table.Due[sessionSlot, Time] // sessions without a lease
	liveSessions, liveLeases int
	tenants                  map[string]*tenantUse
	unleased, unlicensed     int                       // sessions that never had a lease, in all tenants and in tenants without a license
	pinned                   map[poolSlot]*pinnedSeats // by pool slot
	reclaimed                map[sessionSlot]bool      // sessions not yet told that an operator killed a lease
	fenceEnds                map[string]Time           // by tenant, including lifted fences
	lastFenceEnd             Time
	catalogs                 map[string]*catalog // by tenant, for those that have pools
	serials                  map[vendorSerial]*License
	queue                    queueIndex
	booking                  bookingIndex
	external                 externalIndex
	offers                   int // leases granted from the queue but not yet accepted
	// nextDate is the next date on which an entitlement of any tenant starts or ends, or 0 if there is none.
	nextDate Date

	events    []Event
	recounted map[string]bool // tenants whose seats were recounted since the last call of TakeRecounted
	compiled  compiledPolicies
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
	if len(ld.toServe) > 0 || len(ld.queue.changed) > 0 {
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
func (ld *Ledger) Counts() (sessions, leases int) { return ld.liveSessions, ld.liveLeases }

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
	ld.poolsByFeature, ld.paidFrom = map[featureKey][]poolSlot{}, map[featureKey][]poolSlot{}
	ld.poolStates, ld.compiled, ld.catalogs = nil, compiledPolicies{}, map[string]*catalog{}
	ld.dueLeases, ld.dueSessions = table.DueByPool[poolSlot, leaseSlot, Time]{}, table.Due[sessionSlot, Time]{}
	ld.crowds = crowds{of: map[shareKey]*table.Due[uint32, Time]{}, seats: map[poolSlot]*table.Positions{}, jobs: map[shareKey]map[uint64]int{}}
	ld.liveSessions, ld.liveLeases = 0, 0
	ld.tenants, ld.unleased, ld.unlicensed = map[string]*tenantUse{}, 0, 0
	ld.poolSlots, ld.sessionSlots, ld.leaseSlots, ld.chargeSlots = table.Numbers[poolSlot]{}, table.Numbers[sessionSlot]{}, table.Numbers[leaseSlot]{}, table.Numbers[chargeSlot]{}
	ld.eachPool(func(i poolSlot, p *PoolRecord) bool {
		ld.poolSlots.MarkTaken(i)
		ld.indexPool(i, p)
		seats := &ld.poolStates[i].seats
		p.EachSeat(func(n uint32, s SeatRecord) bool {
			if s.group() != 0 {
				seats.MarkTaken(n)
			}
			return true
		})
		return true
	})
	ld.eachSession(func(i sessionSlot, s *sessionRow) bool {
		ld.sessionSlots.MarkTaken(i)
		if s.Leases == 0 {
			ld.dueSessions.Push(i, ld.sessionDue(i))
		}
		ld.liveSessions += s.liveCount()
		ld.countSession(ld.owner(i).tenant(), s.liveCount(), s.unleasedCount())
		return true
	})
	ld.eachLease(func(i leaseSlot, l *leaseRow) bool {
		ld.leaseSlots.MarkTaken(i)
		ld.liveLeases++
		ld.dueLeases.Push(ld.poolAt(i), i, ld.leaseDue(i))
		return true
	})
	ld.eachCharge(func(i chargeSlot, _ *chargeRow) bool {
		ld.chargeSlots.MarkTaken(i)
		return true
	})
	err := ld.indexKeys()
	ld.indexSerials()
	ld.indexProfiles()
	ld.indexDraws()
	ld.indexPins()
	ld.indexFences()
	ld.indexReclaimed()
	ld.reindexQueue()
	ld.reindexBookings()
	ld.reindexExternal()
	toServe := ld.toServe // rebuilding the indexes must not cause waiting requests to be retried
	ld.recount()
	ld.compilePolicies()
	ld.rebuildWaitlists() // the policy's overdraft affects which pools a request can wait for
	ld.toServe = toServe
	return err
}

func (ld *Ledger) indexKeys() error {
	ld.sessionByID, ld.chargeByShare = table.NewIndex[sessionSlot](), table.NewIndex[chargeSlot]()
	sessions := func(yield func(slot sessionSlot) bool) {
		ld.eachSession(func(i sessionSlot, _ *sessionRow) bool { return yield(i) })
	}
	if duplicates := ld.sessionByID.Fill(sessions, ld.sessionHash, func(x, y sessionSlot) bool { return ld.sessions.At(x).ID == ld.sessions.At(y).ID }); len(duplicates) > 0 {
		return fmt.Errorf("duplicate session %s", ld.sessions.At(duplicates[0]).ID)
	}
	shared := func(yield func(slot chargeSlot) bool) {
		ld.eachCharge(func(i chargeSlot, g *chargeRow) bool { return !g.Shared || ld.sharedByDraw(g.Pool) || yield(i) })
	}
	duplicates := ld.chargeByShare.Fill(shared, ld.chargeHash, func(x, y chargeSlot) bool { return ld.shareKeyAt(x) == ld.shareKeyAt(y) })
	if len(duplicates) > 0 && !ld.applies(nextSeat) {
		return fmt.Errorf("seat allocation %d has the same share key as another seat allocation", duplicates[0])
	}
	for _, duplicate := range duplicates {
		ld.addGroup(ld.shareKeyAt(duplicate), seatGroup(duplicate))
	}
	ld.countAllJobGroups()
	return ld.indexHandles()
}

// indexPool adds a pool to the indexes by tenant and by feature. A feature's pools are sorted by version,
// lowest first.
func (ld *Ledger) indexPool(i poolSlot, p *PoolRecord) {
	for int(i) >= len(ld.poolStates) {
		ld.poolStates = append(ld.poolStates, poolState{})
	}
	ld.poolStates[i] = poolState{}
	ld.countPool(p.Tenant, 1)
	if ld.catalogs[p.Tenant] == nil {
		ld.catalogs[p.Tenant] = &catalog{}
	}
	c := ld.catalogs[p.Tenant]
	at, _ := slices.BinarySearch(c.pools, i)
	c.pools = slices.Insert(c.pools, at, i)
	k := p.feature()
	list := ld.poolsByFeature[k]
	if ld.applies(suitePoolsSortLast) {
		at, _ := ld.searchPools(list, &p.PoolKey)
		list = slices.Insert(list, at, i)
	} else {
		list = append(list, i)
		slices.SortFunc(list, func(x, y poolSlot) int { return ld.pools.At(x).compareWithoutSuite(&ld.pools.At(y).PoolKey) })
	}
	ld.poolsByFeature[k] = list
	if p.Draw.Of != "" {
		k := featureKey{p.Tenant, p.Draw.Of}
		at, _ := slices.BinarySearch(ld.paidFrom[k], i)
		ld.paidFrom[k] = slices.Insert(ld.paidFrom[k], at, i)
	}
}
