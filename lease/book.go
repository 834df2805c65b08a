package lease

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// Book is the ledger: all tenants, pools, sessions and leases of one cluster. It is
// not safe for concurrent use; fsm guards it. Every command costs O(log n) at worst in
// live leases, apart from license and policy changes (which visit one tenant) and reclaiming what
// is due (each lease once).
type Book struct {
	tables
	// gen owns the pages that may be written; Freeze starts a new one.
	gen uint64

	spanUse spanUse
	// lastRefused is the refusal remembered last, to be shared.
	lastRefused *sessionMore

	// What follows is derived from the tables and rebuilt by reindex.
	sessionSlots, leaseSlots, groupSlots, poolSlots table.Numbers
	sessionByID                                     table.Index
	groupByShare                                    table.Index // of shared charges
	leaseByHandle                                   table.Index
	crowds                                          crowds // of share keys with several charges
	poolsByFeature                                  map[featureKey][]uint32
	drawers                                         map[featureKey][]uint32 // pools by what their seats draw on
	state                                           []poolState             // by pool slot
	drawByHolder                                    table.Index             // of suites
	drawOf                                          map[uint32]uint32       // charge to draw; never iterated
	drawSlots                                       table.Numbers
	dueLeases                                       table.DueByPool[Time]
	dueSessions                                     table.Due[Time] // those without a lease
	liveSessions, liveLeases                        int
	tenants                                         map[string]*tenantUse
	unleased, unlicensed                            int                     // sessions that never had a lease; those of tenants without pools
	pinned                                          map[uint32]*pinnedSeats // by pool slot
	reclaimed                                       map[uint32]bool         // sessions that have not heard of a forced reclaim
	fenceEnds                                       map[string]Time         // by tenant, including lifted fences
	lastFenceEnd                                    Time
	catalogs                                        map[string]*catalog // by tenant, for those that have pools
	serials                                         map[vendorSerial]*Licence
	queue                                           queueState
	booking                                         bookingState
	offers                                          int // leases from the queue that were not accepted
	// nextDate is the earliest nextDate of any catalog. 0 means that none has one.
	nextDate Calendar

	events   []Event
	compiled compiledPolicies
}

// poolState is what is derived for one pool.
type poolState struct {
	total   int
	expiry  Calendar // last end among the valid entitlements, else among the expired; 0 = never
	zone    int      // of the day that expiry is, as Entitlement.Zone
	expired bool     // has entitlements, all past
	early   bool     // has entitlements, none started
	seats   table.Numbers
	// overdraft is how many seats above total a policy may allow: the sum of what the
	// entitlements valid now say.
	overdraft int
	valid     bool           // has an entitlement that counts now
	inGrace   int            // of total: seats that are past their last day
	graceEnd  Calendar       // when the first of these end
	most      int            // with a draw: the largest that one payer could pay
	packages  []string       // that bring seats now
	lines     []*Entitlement // that count now, as signed: of a component, its package
	ends      []End
	licence   string // the first license that has a line for the pool, valid or not
	allLines  int    // how many lines it has, valid or not
	// signed is the sum of the lines that count now, whatever can pay for them. expiring says when they end.
	signed   int
	expiring []expiringSeats
	// paidOverdraft is how many seats above total the overdraft of a pool with a draw and of its payers
	// allows. mostOverdrawn is most with that overdraft.
	paidOverdraft, mostOverdrawn int
	// origin and sources are made anew by each recount, because answers share them.
	origin  *Origin
	sources []Source
	// siblings is nil for the only pool of a feature; over and heldBack are then 0. See holdBack.
	siblings       *siblings
	over, heldBack int
}

// licensed says whether an installed licence has the pool, valid now or not.
func (st *poolState) licensed() bool { return st.valid || st.expired || st.early }

type featureKey struct{ tenant, feature string }

func compareFeatures(x, y featureKey) int {
	return cmp.Or(cmp.Compare(x.tenant, y.tenant), cmp.Compare(x.feature, y.feature))
}

// NewBook returns an empty ledger at time 0, with the latest rules.
func NewBook() *Book {
	b := &Book{gen: 1, spanUse: spanUse{at: map[Profile]uint32{}}}
	b.LogVersion = LatestLogVersion
	_ = b.reindex() // of nothing
	return b
}

// Now is the cluster time of the last Advance.
func (b *Book) Now() Time { return b.Header.Now }

// Calendar is the calendar date the licence dates are judged by.
func (b *Book) Calendar() Calendar { return b.Header.Calendar }

// Apply carries out one command at log position index (the raft index of its entry).
func (b *Book) Apply(index uint64, cmd Command) Reply {
	r := b.dispatch(index, cmd)
	if len(b.toServe) > 0 || len(b.queue.changed) > 0 {
		b.serveQueue(index)
	}
	b.settleReservations()
	return r
}

func (b *Book) dispatch(index uint64, cmd Command) Reply {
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
	case InstallLicence:
		return b.installLicence(c)
	case RemoveLicence:
		return b.removeLicence(c)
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
	case SetClusterKey:
		b.offerClusterKey(c.Seed)
		return Reply{}
	}
	return Reply{Refusal: refuse(Invalid, "unknown command %v", reflect.TypeOf(cmd))} // %T would move each command to the heap
}

// Freeze returns a view that does not change. It costs a few words; pages that are written afterward
// are copied once. It changes nothing that other readers use, but two calls must not run concurrently.
func (b *Book) Freeze() *Frozen {
	f := &Frozen{b.tables}
	b.gen++
	return f
}

// Counts returns how many sessions and leases are live.
func (b *Book) Counts() (sessions, leases int) { return b.liveSessions, b.liveLeases }

// poolAt is the pool of a live lease.
func (b *Book) poolAt(slot uint32) uint32 { return b.groups.At(b.leases.At(slot).Group).Pool }

// findLease finds the slot of a live lease by id; 0 if there is none.
func (b *Book) findLease(id ID) uint32 {
	slot := uint32(id & maxSlot)
	if l := b.leases.At(slot); id != 0 && l != nil && !l.free() && l.id(slot) == id {
		return slot
	}
	return 0
}

// slotBits is how much of a lease id names its slot; the rest counts grants.
const (
	slotBits = table.SlotBits
	maxSlot  = table.MaxSlot
)

// MaxLeases and MaxSessions bound the ledger: the slots that an id can name, less a margin.
const (
	MaxLeases   = 10_000_000
	MaxSessions = 10_000_000
	// MaxSeats bounds the seats of one pool, whatever its entitlements add up to: more
	// could not all be charged to somebody (MaxLeases).
	MaxSeats = 10_000_000
	// MaxSeatNumber is the highest that a seat can have: an overdraft may double the count.
	MaxSeatNumber = 2 * MaxSeats
)

// reindex rebuilds everything that is derived from the tables. A duplicate key is an error.
func (b *Book) reindex() error {
	b.poolsByFeature, b.drawers = map[featureKey][]uint32{}, map[featureKey][]uint32{}
	b.state, b.compiled, b.catalogs = nil, compiledPolicies{}, map[string]*catalog{}
	b.dueLeases, b.dueSessions = table.DueByPool[Time]{}, table.Due[Time]{}
	b.crowds = crowds{of: map[shareKey]*table.Due[Time]{}, seats: map[uint32]*table.Positions{}, jobs: map[shareKey]map[uint64]int{}}
	b.liveSessions, b.liveLeases = 0, 0
	b.tenants, b.unleased, b.unlicensed = map[string]*tenantUse{}, 0, 0
	b.poolSlots, b.sessionSlots, b.leaseSlots, b.groupSlots = table.Numbers{}, table.Numbers{}, table.Numbers{}, table.Numbers{}
	f := Frozen{b.tables}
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
	toServe := b.toServe // rebuilding must not add marks
	b.recount()
	b.compilePolicies()
	b.rebuildWaitlists() // what a policy allows above the totals decides where one can wait
	b.toServe = toServe
	return err
}

// indexKeys makes sessions findable by their id, shared charges by who shares them, and leases by
// their handle.
func (b *Book) indexKeys() error {
	b.sessionByID, b.groupByShare = table.NewIndex(), table.NewIndex()
	sessions := func(yield func(slot uint32) bool) {
		b.eachSession(func(i uint32, _ *sessionRow) bool { return yield(i) })
	}
	if twins := b.sessionByID.Fill(sessions, b.sessionHash, func(x, y uint32) bool { return b.sessions.At(x).ID == b.sessions.At(y).ID }); len(twins) > 0 {
		return fmt.Errorf("session %s is there twice", b.sessions.At(twins[0]).ID)
	}
	shared := func(yield func(slot uint32) bool) {
		b.eachGroup(func(i uint32, g *groupRow) bool { return !g.Shared || b.sharedByDraw(g.Pool) || yield(i) })
	}
	twins := b.groupByShare.Fill(shared, b.groupHash, func(x, y uint32) bool { return b.shareKeyAt(x) == b.shareKeyAt(y) })
	if len(twins) > 0 && !b.corrects(nextSeat) {
		return fmt.Errorf("charge %d is shared by a principal that shares another one", twins[0])
	}
	for _, twin := range twins {
		b.addGroup(b.shareKeyAt(twin), seatGroup(twin))
	}
	b.countAllJobGroups()
	return b.indexHandles()
}

// indexPool makes a pool findable by tenant and by feature, lowest version first.
func (b *Book) indexPool(i uint32, p *PoolRecord) {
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
	if b.corrects(suiteSeatsHaveAPlace) {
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
