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
	sessionSlots, leaseSlots, groupSlots, poolSlots table.Numbers
	sessionByID                                     table.Index
	groupByShare                                    table.Index // shared groups of seats, by share key
	leaseByHandle                                   table.Index
	crowds                                          crowds // for users or hosts that have several groups of shared seats
	poolsByFeature                                  map[featureKey][]uint32
	drawers                                         map[featureKey][]uint32 // pools that cost license tokens or suite seats, by the name of the token or suite
	state                                           []poolState             // by pool slot
	drawByHolder                                    table.Index             // suite seats in use, by their holder
	drawOf                                          map[uint32]uint32       // maps each group of seats to the license tokens or suite seats that pay for it; never iterated
	drawSlots                                       table.Numbers
	dueLeases                                       table.DueByPool[Time]
	dueSessions                                     table.Due[Time] // sessions without a lease
	liveSessions, liveLeases                        int
	tenants                                         map[string]*tenantUse
	unleased, unlicensed                            int                     // sessions that never had a lease, in all tenants and in tenants without a license
	pinned                                          map[uint32]*pinnedSeats // by pool slot
	reclaimed                                       map[uint32]bool         // sessions not yet told that an operator killed a lease
	fenceEnds                                       map[string]Time         // by tenant, including lifted fences
	lastFenceEnd                                    Time
	catalogs                                        map[string]*catalog // by tenant, for those that have pools
	serials                                         map[vendorSerial]*License
	queue                                           queueState
	booking                                         bookingState
	external                                        externalIndex
	offers                                          int // leases granted from the queue but not yet accepted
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
	seats   table.Numbers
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
	b := &Ledger{gen: 1, spanUse: spanUse{at: map[Profile]uint32{}}}
	b.LogVersion = LatestLogVersion
	_ = b.reindex() // cannot fail on an empty ledger
	return b
}

// Now returns the cluster time of the last call to Advance.
func (b *Ledger) Now() Time { return b.Header.Now }

// Calendar returns the current date of the license calendar, which decides whether licenses are valid.
func (b *Ledger) Calendar() Date { return b.Header.Calendar }

// Apply executes one command. The index argument is the Raft index of the log entry that contains the command.
func (b *Ledger) Apply(index uint64, cmd Command) Reply {
	r := b.dispatch(index, cmd)
	if len(b.toServe) > 0 || len(b.queue.changed) > 0 {
		b.serveQueue(index)
	}
	b.settleReservations()
	return r
}

func (b *Ledger) dispatch(index uint64, cmd Command) Reply {
	switch c := cmd.(type) {
	case Checkout:
		return b.checkout(index, c)
	case Renew:
		return b.renew(c)
	case RenewMany:
		return b.renewMany(c)
	case RenewAt:
		return b.renewAt(c)
	case CheckIn:
		return b.checkIn(c)
	case Expire:
		return b.expire(c)
	case ExpireSession:
		return b.expireSession(c)
	case Kill:
		return b.kill(c)
	case InstallLicense:
		return b.installLicense(c)
	case RemoveLicense:
		return b.removeLicense(c)
	case ApplyPolicy:
		return b.applyPolicy(c)
	case Fence:
		return b.fence()
	case LiftFence:
		return b.liftFence(c)
	case CancelWaiter:
		return b.cancelWaiter(c)
	case Leave:
		return b.leave(c)
	case Dequeue:
		return b.dequeue(c)
	case MakeBooking:
		return b.makeBooking(c)
	case HoldBooking:
		return b.holdBooking(c)
	case CancelBooking:
		return b.cancelBooking(c)
	case ExpireBooking:
		return b.expireBooking(c)
	case Tick:
		b.acceptAgreedDate(c.Agreed)
		return Reply{}
	case Borrow:
		return b.borrow(index, c)
	case RenewBorrow:
		return b.renewBorrow(c)
	case ReturnEarly:
		return b.returnEarly(c)
	case RevokeBorrow:
		return b.revokeBorrow(c)
	case RotateBorrowKey:
		return b.rotateBorrowKey(c)
	case SetNote:
		return b.setNote(c)
	case TrustKey:
		return b.trustKey(c)
	case SetPrices:
		return b.setPrices(c)
	case ClaimMirror:
		return b.claimMirror(index, c)
	case UpdateMirror:
		return b.updateMirror(index, c)
	case RemoveMirror:
		return b.removeMirror(c)
	case ReserveForMirror:
		return b.reserveForMirror(c)
	case SetClusterKey:
		b.offerClusterKey(c.Seed)
		return Reply{}
	}
	return Reply{Refusal: refuse(Invalid, "unknown command %v", reflect.TypeOf(cmd))} // %T would make every command escape to the heap
}

// Freeze returns an immutable view of the ledger in constant time. Table pages are copied when they are next
// modified. Freeze may run concurrently with readers, but not with another call to Freeze.
func (b *Ledger) Freeze() *View {
	f := &View{b.tables}
	b.gen++
	return f
}

// Counts returns the numbers of live sessions and leases.
func (b *Ledger) Counts() (sessions, leases int) { return b.liveSessions, b.liveLeases }

func (b *Ledger) poolAt(slot uint32) uint32 { return b.groups.At(b.leases.At(slot).Group).Pool }

// findLease returns the slot of the live lease with the given ID, or 0 if there is none.
func (b *Ledger) findLease(id ID) uint32 {
	slot := uint32(id & maxSlot)
	if l := b.leases.At(slot); id != 0 && l != nil && !l.free() && l.id(slot) == id {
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
func (b *Ledger) reindex() error {
	b.poolsByFeature, b.drawers = map[featureKey][]uint32{}, map[featureKey][]uint32{}
	b.state, b.compiled, b.catalogs = nil, compiledPolicies{}, map[string]*catalog{}
	b.dueLeases, b.dueSessions = table.DueByPool[Time]{}, table.Due[Time]{}
	b.crowds = crowds{of: map[shareKey]*table.Due[Time]{}, seats: map[uint32]*table.Positions{}, jobs: map[shareKey]map[uint64]int{}}
	b.liveSessions, b.liveLeases = 0, 0
	b.tenants, b.unleased, b.unlicensed = map[string]*tenantUse{}, 0, 0
	b.poolSlots, b.sessionSlots, b.leaseSlots, b.groupSlots = table.Numbers{}, table.Numbers{}, table.Numbers{}, table.Numbers{}
	f := View{b.tables}
	f.Pools(func(i uint32, p *PoolRecord) bool {
		b.poolSlots.MarkTaken(i)
		b.indexPool(i, p)
		seats := &b.state[i].seats
		p.EachSeat(func(n uint32, s SeatRecord) bool {
			if s.Group != 0 {
				seats.MarkTaken(n)
			}
			return true
		})
		return true
	})
	b.eachSession(func(i uint32, s *sessionRow) bool {
		b.sessionSlots.MarkTaken(i)
		if s.Leases == 0 {
			b.dueSessions.Push(i, b.sessionDue(i))
		}
		b.liveSessions += s.liveCount()
		b.countSession(b.owner(i).tenant(), s.liveCount(), s.unleasedCount())
		return true
	})
	b.eachLease(func(i uint32, l *leaseRow) bool {
		b.leaseSlots.MarkTaken(i)
		b.liveLeases++
		b.dueLeases.Push(b.poolAt(i), i, b.leaseDue(i))
		return true
	})
	b.eachGroup(func(i uint32, _ *groupRow) bool {
		b.groupSlots.MarkTaken(i)
		return true
	})
	err := b.indexKeys()
	b.indexSerials()
	b.indexProfiles()
	b.indexDraws()
	b.indexPins()
	b.indexFences()
	b.indexReclaimed()
	b.reindexQueue()
	b.reindexBookings()
	b.reindexExternal()
	toServe := b.toServe // rebuilding the indexes must not cause waiting requests to be retried
	b.recount()
	b.compilePolicies()
	b.rebuildWaitlists() // the policy's overdraft affects which pools a request can wait for
	b.toServe = toServe
	return err
}

func (b *Ledger) indexKeys() error {
	b.sessionByID, b.groupByShare = table.NewIndex(), table.NewIndex()
	sessions := func(yield func(slot uint32) bool) {
		b.eachSession(func(i uint32, _ *sessionRow) bool { return yield(i) })
	}
	if duplicates := b.sessionByID.Fill(sessions, b.sessionHash, func(x, y uint32) bool { return b.sessions.At(x).ID == b.sessions.At(y).ID }); len(duplicates) > 0 {
		return fmt.Errorf("duplicate session %s", b.sessions.At(duplicates[0]).ID)
	}
	shared := func(yield func(slot uint32) bool) {
		b.eachGroup(func(i uint32, g *groupRow) bool { return !g.Shared || b.sharedByDraw(g.Pool) || yield(i) })
	}
	duplicates := b.groupByShare.Fill(shared, b.groupHash, func(x, y uint32) bool { return b.shareKeyAt(x) == b.shareKeyAt(y) })
	if len(duplicates) > 0 && !b.corrects(nextSeat) {
		return fmt.Errorf("seat allocation %d has the same share key as another seat allocation", duplicates[0])
	}
	for _, duplicate := range duplicates {
		b.addGroup(b.shareKeyAt(duplicate), seatGroup(duplicate))
	}
	b.countAllJobGroups()
	return b.indexHandles()
}

// indexPool adds a pool to the indexes by tenant and by feature. A feature's pools are sorted by version,
// lowest first.
func (b *Ledger) indexPool(i uint32, p *PoolRecord) {
	for int(i) >= len(b.state) {
		b.state = append(b.state, poolState{})
	}
	b.state[i] = poolState{}
	b.countPool(p.Tenant, 1)
	if b.catalogs[p.Tenant] == nil {
		b.catalogs[p.Tenant] = &catalog{}
	}
	c := b.catalogs[p.Tenant]
	at, _ := slices.BinarySearch(c.pools, i)
	c.pools = slices.Insert(c.pools, at, i)
	k := p.feature()
	list := b.poolsByFeature[k]
	if b.corrects(suitePoolsSortLast) {
		at, _ := b.searchPools(list, &p.PoolKey)
		list = slices.Insert(list, at, i)
	} else {
		list = append(list, i)
		slices.SortFunc(list, func(x, y uint32) int { return b.pools.At(x).compareWithoutSuite(&b.pools.At(y).PoolKey) })
	}
	b.poolsByFeature[k] = list
	if p.Draw.Of != "" {
		k := featureKey{p.Tenant, p.Draw.Of}
		at, _ := slices.BinarySearch(b.drawers[k], i)
		b.drawers[k] = slices.Insert(b.drawers[k], at, i)
	}
}
