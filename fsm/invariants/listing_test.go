package invariants

import (
	"github.com/seatkeeper/seatkeeper/lease"
)

// A listing is what the ledger shows between two commands.
type listing struct {
	now      lease.Time
	leases   []*listedLease
	byID     map[lease.ID]*listedLease
	pools    []lease.PoolStatus
	sessions map[lease.SessionID]lease.SessionRecord
	queue    []lease.QueueEntry
	// seatMillis is the usage that each pool has counted for its ended leases.
	seatMillis map[lease.PoolKey]uint64
	// live has the events with which the usage history describes the live leases and bookings.
	live map[lease.ID]lease.Event
}

type listedLease struct {
	lease.Lease
	pool lease.PoolKey
	// end is the earliest time at which the lease may be reclaimed, or the time of the listing if that has passed.
	end lease.Time
	// pinned is true if heartbeats do not change the end.
	pinned bool
}

// lent reports whether a client may use the lease offline.
func (l *listedLease) lent() bool { return l.State == lease.Borrowed || l.State == lease.Quarantined }

func listingOf(ledger *lease.Ledger) *listing {
	v := &listing{
		now: ledger.Now(), pools: ledger.Pools(""), queue: ledger.Queue("", "", lease.MaxQueueEntries),
		byID: map[lease.ID]*listedLease{}, sessions: map[lease.SessionID]lease.SessionRecord{}, seatMillis: map[lease.PoolKey]uint64{},
	}
	records := ledger.Freeze()
	v.live = map[lease.ID]lease.Event{}
	for e := range records.LiveLeases {
		_, taken := v.live[e.Lease.ID]
		require(!taken, "two live leases or bookings have the ID %v", e.Lease.ID)
		v.live[e.Lease.ID] = *e
	}
	for _, session := range records.Sessions {
		v.sessions[session.ID] = *session
	}
	pools := map[uint32]*lease.PoolKey{}
	for slot, pool := range records.Pools {
		key := pool.PoolKey
		pools[slot] = &key
		v.seatMillis[key] = pool.SeatMillis
	}
	poolOfCharge := map[uint32]*lease.PoolKey{}
	for slot, charge := range records.Charges {
		poolOfCharge[slot] = pools[charge.Pool]
	}
	leases, _ := ledger.Leases(lease.Filter{}, 0, 10_000)
	for _, l := range leases {
		listed := &listedLease{Lease: l, pool: *poolOfCharge[l.Charge], end: max(v.now, l.Deadline).Add(l.Grace)}
		v.leases = append(v.leases, listed)
		v.byID[l.ID] = listed
	}
	pinned := map[uint32]bool{}
	for pin := range records.Pins {
		pinned[pin.Slot] = true
	}
	for slot, l := range records.Leases {
		v.byID[l.ID].pinned = pinned[slot]
	}
	return v
}

// A change is one command with the listings before and after it. Time may have passed between them.
type change struct {
	result
	before, after *listing
	ledger        *lease.Ledger // after the command
}

// A listingChecker checks invariants that relate the listings, responses and events of consecutive commands. Unlike
// the account, it does not need to understand licenses or policies, but it trusts what the listings say about them.
type listingChecker struct {
	last *listing

	seats    seatChecker
	requests requestChecker
	usage    usageChecker
	previews previewChecker
}

func newListingChecker(r *run) *listingChecker {
	return &listingChecker{
		last:  &listing{},
		seats: newSeatChecker(), requests: newRequestChecker(r), usage: newUsageChecker(),
		previews: previewChecker{run: r, canceled: map[lease.SessionID]bool{}},
	}
}

func (k *listingChecker) beforeEntry(ledger *lease.Ledger, at lease.Time, cmds []lease.Command) {
	k.previews.ask(ledger, at, cmds[0])
}

func (k *listingChecker) afterCommand(s result, ledger *lease.Ledger) {
	c := &change{result: s, before: k.last, after: listingOf(ledger), ledger: ledger}
	k.last = c.after

	// listing_seats_test.go
	if _, reports := s.cmd.(lease.UpdateMirror); !reports && !c.restored() { // a third-party server may exceed its total
		c.checkCapacity()
	}
	c.after.checkSeatsHaveOneCharge()
	c.after.checkPayments()
	k.seats.check(c)

	// listing_leases_test.go
	if c.restored() {
		c.checkBorrowedLeasesSurvive()
	} else {
		c.checkEnds()
		checkDeadlines(c.before, c.after)
	}
	c.checkCheckInIsComplete()

	// listing_sessions_test.go
	k.requests.check(c)
	c.after.checkOneLeasePerPool()
	c.checkSessionsAreSmall()

	// listing_usage_test.go
	k.usage.check(c)

	// listing_bookings_test.go
	c.checkBookingEvents()
	c.checkDescribedSeats()

	// listing_previews_test.go
	k.previews.compare(c)
	c.checkNoServableWaiter()
	c.checkBookingIsUsable()
}

// afterRecovery accepts that a recovery renews all sessions and empties the queue without events.
func (k *listingChecker) afterRecovery(ledger *lease.Ledger) {
	recovered := listingOf(ledger)
	checkDeadlines(k.last, recovered)
	k.last = recovered
	clear(k.usage.waiting)
}
