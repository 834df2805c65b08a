package lease

import (
	"math"
	"slices"
)

// This file serves the wait queue and plans bookings in log versions 1 to 4. In those versions, booked seats do not
// count toward MAX limits or reservations.

const (
	// serveTries limits how many waiting requests of one pool a command may try to serve without success. The other
	// waiting requests are tried when their clients repeat them.
	serveTries  = 64
	serveWorkV4 = serveTries * MaxItems
)

func (ld *Ledger) markAllForService() {
	if ld.queue.empty() {
		return
	}
	all := []queueMark{unfitEntries}
	ld.pools.All(func(i poolSlot, _ *PoolRecord) bool {
		if ld.waitlistsV5().claims[i] != nil {
			all = append(all, markOf(i))
		}
		return true
	})
	ld.toServe = all
}

// adjustToTotalsV4 updates the waiting requests and bookings of all tenants after the seat totals of any have changed.
func (ld *Ledger) adjustToTotalsV4() {
	ld.waitlistsV5().rebuildAll(ld)
	ld.rebookV4()
}

// serveQueueV4 grants free seats to waiting requests. If a command reaches its work limit, the next command serves the
// remaining pools. The log index decides which pool is served first, so that no pool is always left until last.
func (ld *Ledger) serveQueueV4(index uint64) {
	ld.updateClaims()
	for left := serveWorkV4; len(ld.toServe) > 0 && left > 0 && ld.Now() >= ld.FenceUntil; {
		list := slices.Sorted(slices.Values(ld.toServe))
		ld.toServe = nil
		first := int(index % uint64(len(list)))
		for _, mark := range slices.Concat(list[first:], list[:first]) {
			if mark == unfitEntries {
				ld.serveUnfit(index)
			} else {
				left = ld.serveWaitlistV4(index, mark.pool(), left)
			}
		}
	}
}

// serveWaitlistV4 serves the requests that wait for one pool, in order. Once no seat is free, the function serves only
// requests that can use shared, lingering, booked or reserved seats. The result is how much more work the command may
// do; see serveWorkV4.
func (ld *Ledger) serveWaitlistV4(index uint64, pool poolSlot, work int) int {
	last := claim{priority: math.MaxInt}
	for tries := 0; tries < serveTries; {
		l := ld.waitlistsV5().claims[pool]
		if l == nil {
			return work
		}
		kept := ld.keptByReservations(pool) + ld.booking.booked(pool)
		free := ld.freeSeats(pool) - kept
		mayGetSeats := func(entry entrySlot) bool {
			if free > 0 || kept > 0 && ld.keepsFor(pool, entry) {
				return true
			}
			return ld.reusesV4(pool, ld.entryAt(entry).session())
		}
		at := -1
		for i, x := range l {
			if free <= 0 && kept == 0 && ld.lingering.empty() && ld.pools.At(pool).Share.By == 0 {
				return work
			}
			if x.retry && compareClaims(x.claim, last) > 0 && mayGetSeats(x.entry) {
				at = i
				break
			}
			if !x.aside {
				free -= x.need
			}
		}
		if at < 0 {
			return work
		}
		if work <= 0 {
			ld.markForService(pool)
			return work
		}
		last = l[at].claim
		work -= len(ld.entryAt(last.entry).Items)
		if !ld.serveEntryV5(index, last.entry) {
			tries++
		}
	}
	return work
}

// reusesV4 reports whether a session could share a seat of the pool, or take over a lingering one.
func (ld *Ledger) reusesV4(pool poolSlot, session sessionSlot) bool {
	who := ld.principalOf(session)
	shares := false
	switch p := ld.pools.At(pool); {
	case !ld.shares(p.Share.By, who):
	case ld.applies(nextSeat):
		shares = ld.canShare(pool, session, who)
	case p.Suite: // a suite's seats are recorded in a draw instead of a charge
		d := ld.findDraw(ld.holderKeyOf(pool, 0, who))
		return d != 0 && !ld.drawFullV1(d, 0)
	default:
		ch := ld.findCharge(ld.shareKeyOf(pool, p.Share.By, who))
		shares = ch != 0 && (len(ld.members(ch)) < p.Share.MaxSessions || ld.lingeringMember(ch) != 0)
	}
	return shares || ld.lingeringForV4(pool, who) != 0
}

// claimsAheadV4 returns how many seats of a pool are needed by the requests that are ahead of a checkout in the queue.
// A new checkout counts as if it joined the queue at the position that its priority gives it.
func (ld *Ledger) claimsAheadV4(pool poolSlot, req *request) (seats, entries int) {
	ld.updateClaims()
	l := ld.waitlistsV5().claims[pool]
	if l == nil {
		return 0, 0
	}
	entry := entrySlot(0)
	if session := ld.findSession(req.Session.ID); session != 0 {
		entry = ld.entryFor(session, req)
	}
	own := claim{ticket: ld.Places + 1}
	if entry != 0 {
		p := ld.entryAt(entry)
		own.priority = p.Priority
		own.ticket = p.Ticket
	} else {
		own.priority = ld.priority(req.Tenant, req.who)
	}
	for i := range l {
		if x := &l[i]; compareClaims(x.claim, own) >= 0 {
			break
		} else if !x.aside {
			seats += x.need
			entries++
		}
	}
	return seats, entries
}

func (ld *Ledger) whyWaitsV4(req *request, plans []plan, first *Refusal) ([]plan, waitReason) {
	plans, first = ld.decidingRefusalV4(req, plans, first)
	return plans, waitReason{denial{Refusal: first}, max(0, len(plans)-1)}
}

// decidingRefusalV4 checks the remaining items of a request after one item found too few free seats. If a later item
// can never be granted, the caller can refuse the request without waiting for seats. The returned list then ends with
// the item that can never be granted. If a later item is blocked by something other than a lack of seats, such as a MAX
// limit, other requests may overtake this request.
func (ld *Ledger) decidingRefusalV4(req *request, plans []plan, first *Refusal) ([]plan, *Refusal) {
	decides := first
	all := plans
	if !queueHelps(first) {
		return plans, first
	}
	for _, it := range req.Items[len(plans):] {
		p := ld.planItemV4(req, it, all)
		ld.forbidTogetherV4(req.who, all, &p)
		all = append(all, p)
		r := p.refusal
		if r == nil {
			continue
		}
		if r.Final {
			return all, r
		}
		if !queueHelps(r) {
			decides = r
		}
		last := &all[len(all)-1]
		last.seats = 0
		last.draw = drawPlan{}
		last.booked = BookedLease{}
	}
	return plans, decides
}

// planBookingV4 finds a pool with enough seats for each item. If an item is refused, the function returns the items
// before it together with the refusal.
func (ld *Ledger) planBookingV4(req *request) (lines []BookedLine, refusal *Refusal) {
	if r := ld.bookingsFenced(req.Tenant); r != nil {
		return nil, r
	}
	for _, it := range req.Items {
		pools, r := ld.bookable(req.Tenant, it)
		if r != nil {
			return lines, r
		}
		line := BookedLine{Item: it}
		ok := false
		var denied *Refusal
		for _, i := range pools {
			var pool, payer poolSlot
			pool, payer, ok = ld.bookFrom(req, i, it.Count, lines)
			line.moveTo(pool, payer)
			if !ok {
				continue
			}
			r := ld.jobForbidden(req.who, append(slices.Clip(lines), line))
			if r == nil && req.books != nil {
				r = ld.cappedWithBookings(req.who, &line)
			}
			ok = r == nil
			if ok {
				break
			}
			denied = preferTemporary(denied, r)
		}
		if !ok && denied != nil {
			return lines, denied
		}
		if !ok {
			return lines, refuse(NoSeats, "feature %s: not enough free seats to book %d (%s); try again later", it.Feature, it.Count, ld.usageText(req, it.Count, pools))
		}
		if slices.ContainsFunc(lines, func(l BookedLine) bool { return l.pool() == line.pool() }) {
			return lines, listedTwice(it.Feature)
		}
		lines = append(lines, line)
	}
	return lines, nil
}

// bookFrom reports whether a pool has n seats to book in addition to those of the booking's earlier items. The function
// also returns the pool of license tokens that would pay for the seats.
func (ld *Ledger) bookFrom(req *request, pool poolSlot, n int, before []BookedLine) (_, payer poolSlot, ok bool) {
	if slices.ContainsFunc(before, func(l BookedLine) bool { return l.pool() == pool }) {
		return pool, 0, n <= ld.available(pool, req) // a duplicate item, which planBookingV4 refuses
	}
	fits := func(i poolSlot, n int) bool {
		for k := range before {
			n += ld.seatsKeptBy(&before[k], i)
		}
		return n <= ld.available(i, req)
	}
	if !fits(pool, n) {
		return 0, 0, false
	}
	p := ld.pools.At(pool)
	if p.Draw.Of == "" {
		return pool, 0, true
	}
	for _, i := range ld.payers(p) {
		if fits(i, p.Draw.cost(n)) {
			return pool, i, true
		}
	}
	return 0, 0, false
}

// rebookV4 moves booked seats out of pools that no longer have a valid license. The new pool must
// serve the same items and have enough unreserved seats. rebookV4 runs when licenses change and when a
// license line starts or expires, because the new license may provide the seats in a different pool.
// Seats that the job has checked out stay where they are.
func (ld *Ledger) rebookV4() {
	var slots []bookingSlot
	ld.bookings.All(func(slot bookingSlot, r **BookingRecord) bool {
		if *r != nil && slices.ContainsFunc((*r).Lines, ld.needsNewPool) {
			slots = append(slots, slot)
		}
		return true
	})
	for _, slot := range slots {
		own := *ld.bookingAt(slot)
		own.Lines = slices.Clone(own.Lines) // views share the old slice
		for k := range own.Lines {
			if ld.needsNewPool(own.Lines[k]) {
				ld.rebookItem(&own, k)
			}
		}
		*ld.bookings.Edit(ld.gen, slot) = &own
	}
}

// needsNewPool reports whether an unused item of a booking has lost the license for its seats or for its license
// tokens.
func (ld *Ledger) needsNewPool(l BookedLine) bool {
	return l.Used == 0 && ld.lostLicense(l)
}

// rebookItem moves one item of a booking to another pool. If no pool has room, the item stays where it is.
func (ld *Ledger) rebookItem(r *BookingRecord, k int) {
	l := &r.Lines[k]
	fit, _ := ld.bookable(r.Tenant, l.Item)
	ld.postBookedLine(r, l, -1)
	fits := func(pool poolSlot, n int) bool {
		return n <= ld.freeSeats(pool)-ld.booking.booked(pool)-ld.keptByReservations(pool)
	}
	for _, i := range fit {
		p := ld.pools.At(i)
		taken := slices.ContainsFunc(r.Lines, func(o BookedLine) bool { return o != *l && o.pool() == i })
		if taken || !fits(i, l.Item.Count) {
			continue
		}
		payer := poolSlot(0)
		if p.Draw.Of != "" {
			payers := ld.payers(p)
			at := slices.IndexFunc(payers, func(t poolSlot) bool { return fits(t, p.Draw.cost(l.Item.Count)) })
			if at < 0 {
				continue
			}
			payer = payers[at]
		}
		l.moveTo(i, payer)
		break
	}
	ld.postBookedLine(r, l, 1)
}

// whyBookingWaitsV4 chooses the refusal to report for a booking in which one item lacks seats. The function
// prefers a refusal that would remain even if seats became free. For a final refusal, the function also returns the
// index of its item.
func (ld *Ledger) whyBookingWaitsV4(req *request, short int, decides *Refusal) waitReason {
	if !queueHelps(decides) {
		return waitReason{denial{Refusal: decides}, short}
	}
	for n, it := range req.Items {
		if r := ld.refuseDespiteSeats(req, it); r != nil && r.Final {
			return waitReason{denial{Refusal: r}, n}
		} else if r != nil && !queueHelps(r) {
			decides = r
		}
	}
	return waitReason{denial{Refusal: decides}, short}
}

// refuseDespiteSeats returns a refusal if an item could not be booked even if its seats were free.
func (ld *Ledger) refuseDespiteSeats(req *request, it Item) *Refusal {
	pools, refusal := ld.bookable(req.Tenant, it)
	for _, pool := range pools {
		r := ld.jobForbidden(req.who, []BookedLine{{Item: it, Pool: uint32(pool)}})
		if r == nil {
			return nil
		}
		refusal = preferTemporary(refusal, r)
	}
	return refusal
}
