package lease

import (
	"fmt"
	"slices"
)

// Loader builds a Ledger from the records of a snapshot. A Loader remembers the first invalid record, and Finish reports
// it as an error.
type Loader struct {
	ledger *Ledger
	err    error
}

// NewLoader returns a Loader for a new Ledger.
func NewLoader(h Header) *Loader {
	ld := NewLedger()
	ld.Header = h
	ld.chooseMechanisms()
	return &Loader{ledger: ld}
}

// Finish builds the indexes and returns the Ledger. Finish fails if the records are inconsistent or break a licensing
// rule.
func (l *Loader) Finish() (*Ledger, error) {
	l.checkRecords()
	if l.err != nil {
		return nil, l.err
	}
	if err := l.ledger.reindex(); err != nil {
		return nil, err
	}
	if err := l.ledger.checkRules(); err != nil {
		return nil, err
	}
	return l.ledger, nil
}

func (l *Loader) fail(format string, args ...any) {
	if l.err == nil {
		l.err = fmt.Errorf("snapshot: "+format, args...)
	}
}

func (l *Loader) fresh(what string, slot uint32, used, free bool) {
	if !used || !free {
		l.fail("%s %d is empty or duplicated", what, slot)
	}
}

// Session adds a session at the given slot.
func (l *Loader) Session(row uint32, r SessionRecord) {
	slot := sessionSlot(row)
	l.fresh("session", row, !r.ID.IsZero(), l.ledger.sessions.Edit(l.ledger.gen, slot).ID.IsZero())
	if r.Leases > MaxLeasesPerSession {
		l.fail("session %d has %d leases", row, r.Leases)
	}
	if l.err == nil {
		l.ledger.putSession(slot, &r)
	}
}

// Lease adds a lease at the given slot.
func (l *Loader) Lease(row uint32, r LeaseRecord) {
	slot := leaseSlot(row)
	to := l.ledger.leases.Edit(l.ledger.gen, slot)
	l.fresh("lease", row, r.ID>>slotBits != 0, to.free())
	if uint32(r.ID&maxSlot) != row || r.Next > maxSlot {
		l.fail("lease %d is stored in the wrong slot (%d)", r.ID, slot)
	}
	*to = rowOfLease(&r)
	if r.Handle != 0 {
		*l.ledger.handles.Edit(l.ledger.gen, slot) = r.Handle
	}
	l.profile(slot, r.Profile)
	l.ledger.setRequestedVersion(slot, r.RequestedVersion)
	l.ledger.setRequestedWait(slot, r.RequestedWait)
	l.ledger.setJobOwner(slot, r.Job)
}

// profile stores the TTL and grace period that a policy set for the lease at slot.
func (l *Loader) profile(slot leaseSlot, p Profile) {
	if p == (Profile{}) {
		return
	}
	if p.Lifespan < MinTTL || p.Lifespan > MaxTTL || p.Grace < 0 || p.Grace > MaxGrace {
		l.fail("lease slot %d has an invalid profile", slot)
		return
	}
	*l.ledger.profiles.Edit(l.ledger.gen, slot) = p
}

// Pin loads the fixed end time of a lease. The lease must already be loaded.
func (l *Loader) Pin(r PinRecord) {
	slot := leaseSlot(r.Slot)
	x := l.ledger.leases.At(slot)
	switch {
	case x == nil || x.free():
		l.fail("a fixed end time is stored for row %d of the lease table, but the row is empty", r.Slot)
	case l.ledger.pinAt(slot) != nil:
		l.fail("the lease in row %d has two fixed end times", r.Slot)
	case !r.possible():
		l.fail("the lease in row %d has an invalid record of its fixed end time", r.Slot)
	default:
		kept := r.Pin
		*l.ledger.pins.Edit(l.ledger.gen, slot) = &kept
	}
}

// Charge adds a charge at the given slot.
func (l *Loader) Charge(row uint32, r ChargeRecord) {
	slot := chargeSlot(row)
	l.fresh("seat allocation", row, r.Pool != 0, l.ledger.charges.Edit(l.ledger.gen, slot).Pool == 0)
	if r.N > maxMembers {
		l.fail("seat allocation %d has too many leases (%d)", row, r.N)
		return
	}
	if l.err == nil {
		l.ledger.putCharge(slot, &r)
	}
}

// Draw adds a payment of license tokens or suite seats at the given slot. The pools, charges and leases that it refers
// to may be added in any order.
func (l *Loader) Draw(slot uint32, d DrawRecord) {
	to := l.ledger.draws.Edit(l.ledger.gen, drawSlot(slot))
	l.fresh("license token allocation", slot, d.Pool != 0, to.Pool == 0)
	if len(d.Charges) > MaxLeasesPerSession*maxMembers || len(d.Seats) > MaxSeatNumber {
		l.fail("license token allocation %d is too large (seat allocations: %d, tokens: %d)", slot, len(d.Charges), len(d.Seats))
		return
	}
	*to = drawRow{Pool: poolSlot(d.Pool), Seats: d.Seats, Charges: convertSlots[chargeSlot](d.Charges), excess: keepRank(d.Excess), overdraft: d.Overdraft}
}

// Pool adds a pool at the given slot. Call Seat afterward to add its seats.
func (l *Loader) Pool(slot uint32, r PoolRecord) {
	to := l.ledger.pools.Edit(l.ledger.gen, poolSlot(slot))
	l.fresh("pool", slot, r.Feature != "", to.Feature == "")
	*to = r
}

// Seat adds a seat to a pool that was added earlier.
func (l *Loader) Seat(row, number uint32, s SeatRecord) {
	pool := poolSlot(row)
	if p := l.ledger.pools.At(pool); p == nil || p.Feature == "" {
		l.fail("seat %d belongs to no pool", number)
		return
	}
	*l.ledger.pools.Edit(l.ledger.gen, pool).Seats.Edit(l.ledger.gen, number) = s
}

// License adds an installed license. Licenses must be added in sorted order.
func (l *Loader) License(x *License) {
	if last := l.ledger.licenses.Last(); last != nil && compareLicenses(last, x) >= 0 {
		l.fail("license %q is out of order", x.ID)
	}
	l.ledger.licenses.Set(x.Tenant, append(l.ledger.licenses.Of(x.Tenant), x))
}

// Partition sets the partition of one feature of the license that was added last.
func (l *Loader) Partition(p FeaturePartition) {
	if l.ledger.licenses.Len() == 0 {
		l.fail("the partition of feature %s belongs to no license", p.Feature)
		return
	}
	l.ledger.licenses.Last().setPartition(partitionKey{p.Feature, p.Version, p.Variant}, p.Partition)
}

// Cutoff adds a cutoff. Cutoffs must be added in sorted order.
func (l *Loader) Cutoff(c Cutoff) {
	if last := l.ledger.cutoffs.Last(); c.Kind > FinalSupersession || last != nil && compareCutoffs(last, &c) >= 0 {
		l.fail("the cutoff of %q is invalid or out of order", c.Name)
	}
	l.ledger.cutoffs.Set(c.Tenant, append(l.ledger.cutoffs.Of(c.Tenant), &c))
}

// ClusterSeed sets the cluster key.
func (l *Loader) ClusterSeed(seed ClusterSeed) {
	if _, twice := l.ledger.ClusterSeed(); twice || seed == (ClusterSeed{}) {
		l.fail("the cluster key is empty or duplicated")
	}
	l.ledger.clusterSeed = seed
}

// TrustedKey adds a trusted key. Keys must be added in sorted order.
func (l *Loader) TrustedKey(key string) {
	if last := len(l.ledger.trustedKeys) - 1; last >= 0 && l.ledger.trustedKeys[last] >= key {
		l.fail("the trusted key %.80q is out of order", key)
	}
	l.ledger.trustedKeys = append(l.ledger.trustedKeys, key)
}

// Policy adds a policy. Policies must be added in the order of their tenants.
func (l *Loader) Policy(p *Policy) {
	if last := l.ledger.policies.Last(); last != nil && last.Tenant >= p.Tenant {
		l.fail("the policy of tenant %q is out of order", p.Tenant)
	}
	if r := p.Check(); r != nil || p.Version == 0 || p.Tenant == "" {
		l.fail("the policy of tenant %q is not valid", p.Tenant)
		return
	}
	l.ledger.setPolicy(p.Tenant, p)
}

// QueueEntry loads a queue entry into the given slot.
func (l *Loader) QueueEntry(row uint32, r QueueRecord) {
	slot := entrySlot(row)
	l.fresh("queue entry", row, r.Ticket != 0, l.ledger.entryAt(slot) == nil)
	l.ledger.setEntry(slot, r)
}

// QueueMarks adds deferred work of the wait queue. The queue entries must already be loaded.
func (l *Loader) QueueMarks(marks []uint32) { l.ledger.waitlists.loadMarks(l, marks) }

// Booking adds a booking at the given slot.
func (l *Loader) Booking(row uint32, r BookingRecord) {
	slot := bookingSlot(row)
	l.fresh("booking", row, r.Number != 0, l.ledger.bookingAt(slot) == nil)
	*l.ledger.bookings.Edit(l.ledger.gen, slot) = &r
}

// BookedLease records which booked seats the lease at the given slot uses.
func (l *Loader) BookedLease(slot uint32, r BookedLease) {
	to := l.ledger.bookedLeases.Edit(l.ledger.gen, leaseSlot(slot))
	l.fresh("booked lease", slot, r.Number != 0, to.Number == 0)
	*to = r
}

// BorrowKey adds a key for borrow tokens. The signing key must be added last.
func (l *Loader) BorrowKey(k BorrowKey) {
	if k.Kid == "" || slices.ContainsFunc(l.ledger.keys, func(x *BorrowKey) bool { return x.Kid == k.Kid || x.Seed != [32]byte{} }) {
		l.fail("borrow key %q is empty, is duplicated or follows the signing key", k.Kid)
	}
	l.ledger.keys = append(l.ledger.keys, &k)
}

// Overdrawn adds a record of borrowed seats that an operator freed early.
func (l *Loader) Overdrawn(o Overdrawn) {
	if o.Feature == "" || o.Count < 1 || o.End < 0 {
		l.fail("the record of borrowed lease %d, which was reclaimed early, is incomplete", o.ID)
	}
	l.ledger.overdrawn = append(l.ledger.overdrawn, o)
}

// Mirror adds a mirror. Mirrors must be added in sorted order.
func (l *Loader) Mirror(m MirrorRecord) {
	if last := len(l.ledger.mirrors) - 1; last >= 0 && compareMirrors(l.ledger.mirrors[last], m.key()) >= 0 {
		l.fail("mirror %q is out of order", m.Name)
	}
	l.ledger.mirrors = append(l.ledger.mirrors, &m)
}

// ExternalPool adds an external pool at the given slot.
func (l *Loader) ExternalPool(row uint32, r ExternalPoolRecord) {
	slot := externalPoolSlot(row)
	l.fresh("external pool", row, r.Feature != "", l.ledger.externalPoolAt(slot) == nil)
	*l.ledger.externalPools.Edit(l.ledger.gen, slot) = &r
}

// ExternalCheckout adds a listed checkout at the given slot.
func (l *Loader) ExternalCheckout(row uint32, r ExternalCheckoutRecord) {
	slot := externalCheckoutSlot(row)
	l.fresh("external checkout", row, r.Count > 0, l.ledger.externalCheckoutAt(slot) == nil)
	*l.ledger.externalCheckouts.Edit(l.ledger.gen, slot) = &r
}

// Fence adds the fence of a feature. Fences must be added in sorted order.
func (l *Loader) Fence(f FenceRecord) {
	if n := len(l.ledger.fences); n > 0 && compareFeatures(l.ledger.fences[n-1].key(), f.key()) >= 0 {
		l.fail("the fence of feature %q is out of order", f.Feature)
	}
	l.ledger.fences = append(l.ledger.fences, f)
}

// Note adds a note. Notes must be added in sorted order.
func (l *Loader) Note(n NoteRecord) {
	if last := len(l.ledger.notes) - 1; last >= 0 && compareNotes(l.ledger.notes[last], n.Note) >= 0 {
		l.fail("note %q is out of order", n.Key)
	}
	l.ledger.notes = append(l.ledger.notes, &n)
}

// Price adds a price. Prices must be added in sorted order. If the price has no history, Cents becomes its oldest value.
func (l *Loader) Price(p Price) {
	if last := len(l.ledger.prices) - 1; last >= 0 && comparePrices(l.ledger.prices[last], p) >= 0 {
		l.fail("the price of %q is out of order", p.Feature)
	}
	if len(p.History) == 0 {
		p.History = Timeline{{Value: p.Cents}}
	}
	if !p.History.sorted() {
		l.fail("the dates of the price of %q are out of order", p.Feature)
	}
	p.Cents = 0
	l.ledger.prices = append(l.ledger.prices, &p)
}

// Product adds a product. Products must be added in sorted order.
func (l *Loader) Product(p Product) {
	if last := len(l.ledger.products) - 1; last >= 0 && l.ledger.products[last].Compare(&p) >= 0 {
		l.fail("the product %q is out of order", p.Name)
	}
	if !p.Seats.sorted() || !p.Price.sorted() || !p.Ended.sorted() {
		l.fail("the dates of the product %q are out of order", p.Name)
	}
	l.ledger.products = append(l.ledger.products, &p)
}

// The following checks verify that records refer only to records that exist, so that reindex and Check can
// safely follow the references.

func (l *Loader) checkRecords() {
	for _, check := range []func(){
		l.checkPools,
		l.checkSessions,
		l.checkCharges,
		l.checkLeases,
		l.checkLicenses,
		l.checkDraws,
		l.checkQueue,
		l.checkBookings,
		l.checkExternal,
	} {
		if l.err == nil {
			check()
		}
	}
}

func (l *Loader) checkPools() {
	l.ledger.eachPool(func(i poolSlot, p *PoolRecord) bool {
		life := p.Profile.Lifespan
		grace := p.Profile.Grace
		share := p.Share.MaxSessions
		validProfile := between(life, MinTTL, MaxTTL) && between(grace, 0, MaxGrace)
		validShare := p.Share.By == 0 || between(share, 1, MaxShareSessions) && p.Share.Total >= 0
		if !validProfile || !validShare || !p.Draw.possible() {
			l.fail("pool %d has an invalid profile or share rule", i)
		}
		return l.err == nil
	})
}

func (l *Loader) checkSessions() {
	l.ledger.eachSession(func(i sessionSlot, s *sessionRow) bool {
		span := l.ledger.spanOf(s)
		extra := l.ledger.extra(i)
		validTimes := span.possibleMaximum() && between(s.Renewed, 0, l.ledger.Now())
		validResult := extra.done == nil || extra.done.Kind <= DoneCheckIn
		if !validTimes || !validResult || !between(extra.told, 0, len(extra.lost)) {
			l.fail("session %d is in an invalid state", i)
		}
		return l.err == nil
	})
}

func (l *Loader) checkCharges() {
	l.ledger.eachCharge(func(i chargeSlot, ch *chargeRow) bool {
		members := l.ledger.members(i)
		if p := l.ledger.pools.At(ch.Pool); p == nil || p.Feature == "" || len(members) < 1 || len(members) > maxMembers {
			l.fail("seat allocation %d has no pool or no lease", i)
			return false
		}
		for _, m := range members {
			if x := l.ledger.leases.At(m); x == nil || x.free() || x.Charge != i {
				l.fail("seat allocation %d lists lease %d, which does not belong to it", i, m)
			}
		}
		return l.err == nil
	})
}

func (l *Loader) checkLeases() {
	l.ledger.eachLease(func(i leaseSlot, x *leaseRow) bool {
		s := l.ledger.sessions.At(x.Session)
		ch := l.ledger.charges.At(x.Charge)
		if s == nil || s.ID.IsZero() || ch == nil || ch.Pool == 0 {
			l.fail("lease %d has no session or no seat allocation", i)
			return false
		}
		for _, n := range [...]leaseSlot{x.next(), x.Prev} {
			if y := l.ledger.leases.At(n); n != 0 && (y == nil || y.free()) {
				l.fail("lease %d links to lease slot %d, which is empty", i, n)
			}
		}
		var handle Handle
		if h := l.ledger.handles.At(i); h != nil {
			handle = *h
		}
		if !l.ledger.numbering.mayStore(handle) {
			l.fail("lease %d must have a handle from log version 2 on, and none before", i)
		}
		return l.err == nil
	})
}

// checkLicenses verifies that the licenses are sorted and that every entitlement has a pool.
func (l *Loader) checkLicenses() {
	pools := map[PoolKey]bool{}
	l.ledger.eachPool(func(i poolSlot, p *PoolRecord) bool {
		if pools[p.PoolKey] {
			l.fail("pool %d has the same key as another pool", i)
		}
		pools[p.PoolKey] = true
		return l.err == nil
	})
	var previous *License
	for x := range l.ledger.licenses.All {
		if previous != nil && compareLicenses(previous, x) >= 0 {
			l.fail("license %q is out of order", x.ID)
		}
		previous = x
		x.eachLine(func(e *Entitlement, _ string) {
			if !pools[x.poolKey(e)] {
				l.fail("feature %q of license %q has no pool", e.Feature, x.ID)
			}
		})
	}
}

func (l *Loader) checkBookings() {
	ld := l.ledger
	names := map[bookingKey]bool{}
	ld.eachBooking(func(i bookingSlot, r *BookingRecord) bool {
		k := bookingKey{r.Tenant, r.ID}
		validIdentity := !names[k] && r.ID != "" && r.Number <= ld.Bookings
		if !validIdentity || !between(len(r.Lines), 1, MaxItems) || r.Until < 0 {
			l.fail("booking %d is in an invalid state", i)
		}
		names[k] = true
		for _, x := range r.Lines {
			p, payer := ld.pools.At(x.pool()), ld.pools.At(x.payer())
			validItem := checkItem(x.wanted()) == nil && x.Requeued >= 0 && between(x.Used, 0, x.Item.Count)
			validItem = validItem && (x.Initial == 0 && !r.recorded() || between(x.Initial, x.wanted().Count, MaxCount))
			if p == nil || p.Feature == "" || !validItem {
				l.fail("booking %d has an invalid item", i)
				continue
			}
			rightPayer := p.Draw.costsTokens() && payer != nil && p.paidBy(payer)
			if x.payer() != 0 && !rightPayer {
				l.fail("booking %d takes its license tokens from the wrong pool", i)
			}
		}
		return l.err == nil
	})
	ld.eachBookedLease(func(i leaseSlot, x BookedLease) bool {
		r := ld.bookingAt(x.booking())
		if r != nil && r.Number == x.Number && int(x.Line) >= len(r.Lines) {
			l.fail("lease slot %d refers to an item that its booking does not have", i)
		}
		return l.err == nil
	})
}

// checkDraws verifies that every draw refers only to pools and charges that exist.
func (l *Loader) checkDraws() {
	seen := map[chargeSlot]bool{}
	l.ledger.eachDraw(func(i drawSlot, d *drawRow) bool {
		if p := l.ledger.pools.At(d.Pool); p == nil || p.Feature == "" || len(d.Charges) == 0 {
			l.fail("record %d of spent license tokens names no pool or pays for no seat", i)
			return false
		}
		for _, ch := range d.Charges {
			if x := l.ledger.charges.At(ch); x == nil || x.Pool == 0 || seen[ch] || l.ledger.pools.At(x.Pool).Draw.Of == "" {
				l.fail("license token allocation %d pays for seat allocation %d, which does not exist, costs nothing or is already paid for", i, ch)
			}
			seen[ch] = true
		}
		return l.err == nil
	})
}

func (l *Loader) checkExternal() {
	ld := l.ledger
	for slot, p := range ld.eachExternalPool {
		if ld.findMirror(p.mirror()) == nil || p.ExternalKey.check() != nil || p.ExternalFacts.check() != nil {
			l.fail("external pool %d is not valid", slot)
		}
	}
	for slot, h := range ld.eachExternalCheckout {
		broken := func(part CheckoutPart) bool {
			x := ld.leases.At(part.lease())
			return x == nil || x.free() || part.Seats < 1
		}
		if ld.externalPoolAt(h.pool()) == nil || h.check() != nil || h.loose() < 0 || slices.ContainsFunc(h.Parts, broken) {
			l.fail("external checkout %d is not valid", slot)
		}
	}
}

func (l *Loader) checkQueue() {
	ld := l.ledger
	tickets := map[uint64]bool{}
	ld.eachEntry(func(i entrySlot, p *QueueRecord) bool {
		s := ld.sessions.At(p.session())
		switch {
		case s == nil || s.ID.IsZero() || s.closed():
			l.fail("queue entry %d has no session", i)
		case !between(len(p.Items), 1, MaxItems), !between(p.Short, 0, len(p.Items)-1), !between(p.Priority, -MaxPriority, MaxPriority):
			l.fail("queue entry %d is in an invalid state", i)
		case p.Ticket > ld.Places || tickets[p.Ticket]:
			l.fail("queue entry %d has a duplicate or out-of-range ticket number", i)
		case !ld.numbering.mayStore(p.Handle):
			l.fail("queue entry %d must have a handle from log version 2 on, and none before", i)
		case p.Until < 0 || !p.Profile.possibleMaximum():
			l.fail("queue entry %d has an invalid deadline or profile", i)
		}
		for _, it := range p.Items {
			if checkItem(it) != nil {
				l.fail("queue entry %d has an invalid item", i)
			}
		}
		tickets[p.Ticket] = true
		return l.err == nil
	})
}
