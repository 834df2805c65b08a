package lease

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// This file chooses the seats of a booking, tracks how the job's leases take and return them, and moves a booking when
// its license changes.

// bookingsFenced refuses a booking request while any of the tenant's features is blocked after a
// restore.
func (ld *Ledger) bookingsFenced(tenant string) *Refusal {
	left := ld.FenceLeft(tenant)
	if left <= 0 {
		return nil
	}
	r := refuse(Overloaded, "the cluster was restored from a backup; bookings"+resumePhrase+"%v", left.Round(time.Second))
	r.Detail = DetailRestoreFence
	r.RetryAfter = left
	return r
}

// planBookingReclaiming is like planBooking, but reclaims expired leases before it refuses the booking for lack
// of seats.
func (ld *Ledger) planBookingReclaiming(req *request) (lines []BookedLine, refusal *Refusal) {
	if r := ld.refuseCostlyRequest(req); r != nil {
		return nil, r
	}
	defer func() { ld.entryWork.planned += req.scan.work }()
	decided := func() bool {
		lines, refusal = ld.planBooking(req)
		return refusal == nil || !reclaimHelps(refusal)
	}
	if !decided() && !ld.reclaimFor(req, decided) {
		return nil, reclaimBacklog()
	}
	return lines, refusal
}

// planBooking chooses the seats for a booking, as it would for a checkout that shares no seats. If an item is refused,
// planBooking returns the items before it together with the refusal.
func (ld *Ledger) planBooking(req *request) (lines []BookedLine, refusal *Refusal) {
	if !ld.applies(oneAdmissionPath) {
		return ld.planBookingV4(req)
	}
	plans, refusal := ld.planCheckout(req, nil)
	for _, p := range plans {
		if p.refusal == nil {
			lines = append(lines, BookedLine{Item: p.item, Pool: uint32(p.pool), Payer: uint32(p.draw.pool)})
		}
	}
	return lines, refusal
}

// bookable returns the pools in which an item can be booked, lowest version first. Components of suites are left out,
// because a suite seat belongs to one user, who is not known when the booking is made.
func (ld *Ledger) bookable(tenant string, it Item) ([]poolSlot, *Refusal) {
	pools, r := ld.fittingPools(tenant, it)
	if r != nil {
		return nil, r
	}
	first := ld.pools.At(pools[0])
	largest := 0
	pools = slices.DeleteFunc(pools, func(i poolSlot) bool { return ld.pools.At(i).belongsToHolder() })
	if len(pools) == 0 && first.hasNamedSeats() {
		return nil, refuse(Invalid, "feature %s cannot be booked, because it is licensed to named users; let the job check it out under the name of its owner", it.Feature)
	}
	if len(pools) == 0 {
		return nil, refuse(Invalid, "feature %s cannot be booked, because it is a component of the suite %s, and a suite seat belongs to the user who checks it out; let the job wait for it instead (wait_ms, --wait)", it.Feature, first.Draw.Of)
	}
	for _, i := range pools {
		largest = max(largest, ld.largestCheckout(i))
	}
	if it.Count > largest {
		return nil, refuse(TooManyRequested, "feature %s: requested %s, but at most %d can be booked, because the seats of a suite or of named users cannot be booked", it.Feature, seatsText(it.Count), largest)
	}
	return pools, nil
}

// belongsToHolder reports whether a pool's seats cannot be booked, because a booking has no holder yet.
func (k *PoolKey) belongsToHolder() bool { return k.Draw.Suite || k.NamedUsers }

// bookingOf returns the slot of the booking that a checkout refers to. The checkout is refused if the booking does not
// exist or is for another user, host or project.
func (ld *Ledger) bookingOf(req *request) (slot bookingSlot, refusal *Refusal) {
	if req.Booking == "" {
		return 0, nil
	}
	slot = ld.booking.byID[bookingKey{req.Tenant, req.Booking}]
	if slot == 0 || ld.bookingAt(slot).Until <= ld.Now() {
		return 0, unknownBooking(req.Booking)
	}
	only := ld.bookingAt(slot).Only
	otherThan := func(t SubjectType, want, have string) *Refusal {
		return refuse(Forbidden, "booking %s is for %s %s, not for %q", req.Booking, t, want, have)
	}
	switch who := req.who.Principal; {
	case only.User != "" && !ld.sameUser(only, who):
		return 0, otherThan(SubjectUser, only.User, who.User)
	case only.Host != "" && !ld.sameName(SubjectHost, only.Host, who.Host):
		return 0, otherThan(SubjectHost, only.Host, who.Host)
	case only.Project != "" && !ld.sameName(SubjectProject, only.Project, who.Project):
		return 0, otherThan(SubjectProject, only.Project, who.Project)
	}
	return slot, nil
}

// bookerOf returns the user, host and project that the request's booking was made for.
func (ld *Ledger) bookerOf(req *request) matched {
	slot, _ := ld.bookingOf(req)
	if slot == 0 {
		return req.who
	}
	return ld.match(req.Tenant, ld.bookingAt(slot).booker())
}

// bookedIn finds unused seats of a pool in the request's booking. The Seats field of the result is how many booked
// or requeued seats the request's earlier items leave over, or 0 if there are none.
func (ld *Ledger) bookedIn(pool poolSlot, req *request, earlier []plan) BookedLease {
	slot, _ := ld.bookingOf(req)
	if slot == 0 {
		return BookedLease{}
	}
	r := ld.bookingAt(slot)
	for n, l := range r.Lines {
		left := l.wanted().Count - l.Used
		for i := 0; l.pool() == pool && i < len(earlier); i++ {
			if earlier[i].booked.Line == uint32(n) {
				left -= earlier[i].taken
			}
		}
		if l.pool() == pool && left > 0 {
			return BookedLease{Booking: uint32(slot), Number: r.Number, Line: uint32(n), Seats: uint32(left)}
		}
	}
	return BookedLease{}
}

// bookedFor finds unused seats of a pool in the request's booking. If there are none, bookedFor looks for booked
// license tokens that can pay for seats of the pool.
func (ld *Ledger) bookedFor(pool poolSlot, a Accept, req *request, earlier []plan) BookedLease {
	if req.Booking == "" {
		return BookedLease{}
	}
	line := ld.bookedIn(pool, req, earlier)
	if p := ld.pools.At(pool); line.Seats == 0 && p.Draw.costsTokens() && ld.applies(bookedTokensPay) {
		for _, payer := range ld.acceptedPayers(p, a) {
			line = ld.bookedIn(payer, req, earlier)
			if line.Seats > 0 {
				break
			}
		}
	}
	if line.Seats == 0 {
		return ld.requeuedElsewhere(pool, req, earlier)
	}
	return line
}

// bookedFirst sorts the pools so that those with seats booked for the request come first.
func (ld *Ledger) bookedFirst(pools []poolSlot, a Accept, req *request) []poolSlot {
	slices.SortStableFunc(pools, func(x, y poolSlot) int {
		return int(min(1, ld.bookedFor(y, a, req, nil).Seats)) - int(min(1, ld.bookedFor(x, a, req, nil).Seats))
	})
	return pools
}

// planBooked works out how an item uses the request's booking. If the item reuses shared or lingering seats, planBooked
// records which of them are already booked. The first result is how many more seats the item may take from the booking.
// The second result is true if the booking holds license tokens instead of seats.
func (ld *Ledger) planBooked(p *plan, offered BookedLease) (left int, tokens bool) {
	p.kept = 0
	switch {
	case p.charge != 0:
		p.booked = ld.bookedOfCharge(p.charge)
	case p.lingers != 0 && ld.bookedPart(p.lingers).Number != 0:
		p.booked = ld.bookedPart(p.lingers)
	case offered.Seats > 0:
		p.booked = offered
		p.booked.Seats = 0
	}
	if p.booked.Number == offered.Number && p.booked.Line == offered.Line {
		left = int(offered.Seats)
		p.kept = ld.keptOf(offered)
	}
	line := ld.bookedLine(p.booked)
	return left, line != nil && ld.paysInTokens(line, p.pool)
}

// takeBooked takes as many of an item's new seats as possible from the booking, and returns how many
// of them were set aside. Seats that replace a lingering lease also come from the booking.
func (p *plan) takeBooked(left int, u usage) int {
	have := int(p.booked.Seats)
	p.taken = min(left, u.seats)
	if p.charge == 0 {
		p.taken = min(left, max(0, u.seats+u.reused-have))
	}
	p.booked.Seats = uint32(min(have+p.taken, u.seats+u.reused))
	return min(p.taken, p.kept, u.seats)
}

// paysInTokens reports whether an entry of a booking holds license tokens to pay for a pool's seats, instead of holding
// the seats.
func (ld *Ledger) paysInTokens(line *BookedLine, pool poolSlot) bool {
	return line.Item.Feature != ld.pools.At(pool).Feature
}

// bookedPayerOf returns the pool of the booked license tokens that pay for an item, or 0.
func (ld *Ledger) bookedPayerOf(p *plan) poolSlot {
	switch line := ld.bookedLine(p.booked); {
	case line == nil:
	case ld.paysInTokens(line, p.pool):
		return line.pool()
	case line.payer() != 0 && line.Item.Count > 0 && ld.poolIndex.valid(line.payer()):
		return line.payer()
	}
	return 0
}

// bookedLine returns the booking item that a lease uses, or nil if its booking has ended.
func (ld *Ledger) bookedLine(x BookedLease) *BookedLine {
	if r := ld.bookingAt(x.booking()); r != nil && r.Number == x.Number {
		return &r.Lines[x.Line]
	}
	return nil
}

// bookedLease returns the booked seats that a lease uses, even if the booking has ended.
func (ld *Ledger) bookedLease(slot leaseSlot) BookedLease {
	if x := ld.bookedLeases.At(slot); x != nil {
		return *x
	}
	return BookedLease{}
}

// bookedOfCharge returns the booked seats that are used by a charge.
func (ld *Ledger) bookedOfCharge(charge chargeSlot) (largest BookedLease) {
	for _, slot := range ld.members(charge) {
		if x := ld.bookedLease(slot); x.Seats > largest.Seats {
			largest = x
		}
	}
	return largest
}

// useBooked records that a lease uses booked seats. Call useBooked before adding the lease to its charge.
func (ld *Ledger) useBooked(lease leaseSlot, charge chargeSlot, x BookedLease) {
	x.Ended = 0 // a lease that shares the seats of an ended booking was never counted by it
	x.InTokens = false
	*ld.bookedLeases.Edit(ld.gen, lease) = x
	ld.booking.addLease(x.Number, lease)
	ld.moveBooked(x, max(0, int(x.Seats)-int(ld.bookedOfCharge(charge).Seats)))
}

// returnBooked gives a lease's seats back to the booking that they came from, unless they were requeued. Call returnBooked
// after removing the lease from its charge.
func (ld *Ledger) returnBooked(lease leaseSlot, charge chargeSlot, why Release) {
	x := ld.bookedLease(lease)
	if x.Number == 0 {
		return
	}
	*ld.bookedLeases.Edit(ld.gen, lease) = BookedLease{}
	ld.booking.removeLease(x.Number, lease)
	seats := max(0, int(x.Seats)-int(ld.bookedOfCharge(charge).Seats))
	ld.moveBooked(x, -seats)
	if why == ReleasedRequeued && ld.bookedLine(x) != nil {
		ld.changeLines(x.booking(), func(lines []BookedLine) { lines[x.Line].giveUp(seats) })
	}
	if line := ld.bookedLine(x); line != nil && ld.applies(bookingsFollowLicenses) { // the booking may have moved to another pool
		ld.markForService(line.pool())
	}
}

func (ld *Ledger) moveBooked(x BookedLease, n int) {
	r := ld.bookingAt(x.booking())
	if r == nil || r.Number != x.Number {
		return
	}
	own := *r
	own.Lines = slices.Clone(r.Lines) // views share the old slice
	l := &own.Lines[x.Line]
	ld.postBookedLine(r, l, -1)
	l.Used += n
	ld.postBookedLine(r, l, 1)
	if n < 0 && own.unused() && ld.applies(bookingUseIsKept) {
		own.LastUsed = ld.Now()
	}
	*ld.bookings.Edit(ld.gen, x.booking()) = &own
}

// bookedPart is like bookedLease, but returns the zero value if the booking has ended.
func (ld *Ledger) bookedPart(lease leaseSlot) BookedLease {
	if x := ld.bookedLease(lease); ld.bookedLine(x) != nil {
		return x
	}
	return BookedLease{}
}

// LeasesToTakeBack returns the leases that use a booking's seats and that the policy allows an operator to kill. Only
// leases that depend on heartbeats are included. A lease that remains after the job has finished belongs to a process
// that was killed before it could check in.
func (ld *Ledger) LeasesToTakeBack(tenant, booking string) (refs []Ref) {
	own := ld.booking.byID[bookingKey{cmp.Or(tenant, DefaultTenant), booking}]
	if own == 0 {
		return nil
	}
	for _, slot := range ld.booking.leasesOf(ld.bookingAt(own).Number) {
		if ld.pinAt(slot) == nil && ld.killRefused(slot, false) == nil {
			l := ld.leases.At(slot)
			refs = append(refs, Ref{l.id(slot), l.Token})
		}
	}
	return refs
}

// BookingWait returns how long a checkout would have to wait for the existing leases on its booked seats to expire. The
// result assumes that none of the leases is renewed. BookingWait returns 0 if the booking could not serve the checkout
// even after those leases expire. It returns MaxWait if the job must get requeued seats back from the queue.
func (ld *Ledger) BookingWait(c Checkout) time.Duration {
	if c.Booking == "" {
		return 0
	}
	c.Session.ID = (SessionID{1})
	if normalize(&c) != nil {
		return 0
	}
	req := ld.newRequest(&c, 0)
	booking, _ := ld.bookingOf(&req)
	if booking != 0 && ld.lacksRequeued(ld.bookingAt(booking), c.Items) {
		return MaxWait
	}
	if booking == 0 || slices.ContainsFunc(c.Items, func(it Item) bool { return !ld.bookingCovers(ld.bookingAt(booking), it) }) {
		return 0
	}
	end := ld.Now()
	for _, slot := range ld.booking.leasesOf(ld.bookingAt(booking).Number) {
		end = max(end, ld.leaseDue(slot))
	}
	return end.Sub(ld.Now())
}

// bookingCovers reports whether a booking is large enough for an item, either in seats or in the license tokens
// that pay for them.
func (ld *Ledger) bookingCovers(r *BookingRecord, it Item) bool {
	pools, _ := ld.fittingPools(r.Tenant, it)
	return slices.ContainsFunc(pools, func(i poolSlot) bool { return ld.bookingCoversIn(r, i, it.Count) })
}

// bookingCoversIn is like bookingCovers, for seats of one pool.
func (ld *Ledger) bookingCoversIn(r *BookingRecord, pool poolSlot, seats int) bool {
	p := ld.pools.At(pool)
	return slices.ContainsFunc(r.Lines, func(l BookedLine) bool {
		hasSeats := l.pool() == pool && l.Item.Count >= seats
		booksTokens := p.Draw.costsTokens() && slices.Contains(ld.payers(p), l.pool())
		return hasSeats || booksTokens && l.Item.Count >= p.Draw.cost(seats)
	})
}

func (ld *Ledger) rebook() {
	if !ld.applies(bookingsFollowLicenses) {
		ld.rebookV4()
		return
	}
	for _, tenant := range slices.Sorted(maps.Keys(ld.booking.ofTenant)) {
		ld.rebookTenant(tenant)
	}
}

// rebookTenant moves a tenant's bookings out of pools that no longer have enough seats. The move is needed because a
// new license may provide the same feature in a different pool. A running job keeps its leases in the old pool. When
// those leases end, the booking gets the same number of seats in the new pool.
func (ld *Ledger) rebookTenant(tenant string) {
	for _, slot := range ld.bookingsOf(tenant) {
		for k, line := range ld.bookingAt(slot).Lines {
			if ld.uncovered(line) {
				ld.moveLine(slot, k)
			}
		}
	}
}

// uncovered reports whether the pools of a booking's item lack a license or seats.
func (ld *Ledger) uncovered(l BookedLine) bool {
	return ld.lostLicense(l) || ld.overbooked(l.pool()) || ld.overbooked(l.payer())
}

func (ld *Ledger) lostLicense(l BookedLine) bool {
	return !ld.poolIndex.valid(l.pool()) || l.payer() != 0 && !ld.poolIndex.valid(l.payer())
}

func (ld *Ledger) overbooked(pool poolSlot) bool {
	return pool != 0 && ld.booking.booked(pool) > ld.freeSeats(pool)
}

func (ld *Ledger) moveLine(slot bookingSlot, k int) {
	record := *ld.bookingAt(slot)
	record.Lines = slices.Clone(record.Lines) // views share the old slice
	line := &record.Lines[k]
	ld.postBookedLine(&record, line, -1)
	ld.markAfterReturn(line.pool())
	ld.markAfterReturn(line.payer())
	line.moveTo(ld.poolForLine(&record, *line))
	ld.postBookedLine(&record, line, 1)
	ld.recordChanges(ld.bookingAt(slot), ld, &record)
	*ld.bookings.Edit(ld.gen, slot) = &record
}

// poolsToMoveTo returns the pools that could take one item of a booking, and a function that reports whether a pool
// continues the item's present one.
func (ld *Ledger) poolsToMoveTo(tenant string, line BookedLine) (pools []poolSlot, continues func(poolSlot) bool) {
	if !ld.applies(seatsFollowTheirFamily) {
		return ld.poolsToMoveToV5(tenant, line)
	}
	old := ld.pools.At(line.pool())
	continues = func(i poolSlot) bool { return ld.pools.At(i).Continues(&old.PoolKey) }
	pools, _ = ld.bookable(tenant, line.Item)
	if len(pools) == 0 { // a renewal may have fewer seats than are booked
		one := line.Item
		one.Count = 1
		pools, _ = ld.bookable(tenant, one)
		pools = slices.DeleteFunc(pools, func(i poolSlot) bool { return !continues(i) })
	}
	return pools, continues
}

// poolForLine chooses the pool for one item of a booking, and the pool of license tokens that pays for the item. The
// caller must first subtract the item's seats from the counters. If the item's license is gone and no pool has room,
// the item is still assigned to a pool. The booking then gets the next seats that become free in that pool.
func (ld *Ledger) poolForLine(r *BookingRecord, line BookedLine) (pool, payer poolSlot) {
	pools, continues := ld.poolsToMoveTo(r.Tenant, line)
	// A new pool may be withholding seats because the job still has leases under the old license. Prefer that pool if
	// it continues the old one, because its seats become free when the job's leases end.
	rank := func(i poolSlot) int {
		switch {
		case line.Item.Count > ld.largestCheckout(i):
			return 3
		case !continues(i):
			return 2
		case line.Used > 0 && ld.poolIndex.heldBack(i) == 0:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(pools, func(x, y poolSlot) int { return cmp.Compare(rank(x), rank(y)) })
	req := ld.newRequest(&Checkout{Tenant: r.Tenant, Principal: r.booker()}, 0)
	req.books = &MakeBooking{}
	req.moves = true
	unused := line.Item
	unused.Count -= line.Used
	for _, i := range pools {
		if p := (plan{item: unused, pool: i}); ld.planInPool(&p, &req, nil).Refusal == nil {
			return i, p.draw.pool
		}
	}
	if len(pools) == 0 || !ld.lostLicense(line) {
		return line.pool(), line.payer()
	}
	if p := ld.pools.At(pools[0]); p.Draw.Of != "" {
		payer = ld.acceptedPayers(p, line.Item.Accept)[0]
	}
	return pools[0], payer
}
