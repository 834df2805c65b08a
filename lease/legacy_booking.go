package lease

import "slices"

// This file chooses the seats for bookings in log versions 1 to 4. In those versions, booked seats do not count toward
// MAX limits or reservations.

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
		line, ok := BookedLine{Item: it}, false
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
			if ok = r == nil; ok {
				break
			}
			denied = preferTemporary(denied, r)
		}
		if !ok && denied != nil {
			return lines, denied
		}
		if !ok {
			return lines, refuse(NoSeats, "feature %s: not enough free seats to book %d (%s); try again later", it.Feature, it.Count, ld.usageText(req, pools))
		}
		if slices.ContainsFunc(lines, func(l BookedLine) bool { return l.pool() == line.pool() }) {
			return lines, refuse(Invalid, "feature %s is listed twice; list it once with the total count", it.Feature)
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

// jobForbidden checks whether the policy would let the job check out the last of the given booked items, and returns a
// refusal if not. The result is nil if the decision depends on details of the job that are not known yet.
func (ld *Ledger) jobForbidden(who matched, lines []BookedLine) *Refusal {
	last := len(lines) - 1
	for _, pool := range [...]poolSlot{lines[last].pool(), lines[last].payer()} {
		x := ld.rulesOf(pool)
		if x == nil {
			continue
		}
		var others []newSeats
		for k := range lines {
			for _, i := range [...]poolSlot{lines[k].pool(), lines[k].payer()} {
				if i != 0 && (k != last || i != pool) && ld.pools.At(i).Feature == x.feature {
					others = append(others, newSeats{i, ld.seatsKeptBy(&lines[k], i)})
				}
			}
		}
		n := ld.seatsKeptBy(&lines[last], pool)
		r := ld.forbidsV4(pool, who, n, 0)
		if r == nil {
			r = ld.forbidsWithV4(newSeats{pool, n}, who, others)
		}
		if r != nil && (r.Reason == Excluded || !x.mayExempt(who.Principal)) {
			return r
		}
	}
	return nil
}

// cappedWithBookings temporarily refuses an item that could exceed a MAX limit. The check assumes that all other jobs
// under the same limit will check out their booked seats. The check scans all bookings, but only if a MAX rule applies.
func (ld *Ledger) cappedWithBookings(who matched, line *BookedLine) *Refusal {
	for _, pool := range [...]poolSlot{line.pool(), line.payer()} {
		x := ld.rulesOf(pool)
		if x == nil {
			continue
		}
		for _, rule := range x.rules[RuleMax] {
			r := &x.tenant.policy.Rules[rule]
			unknown := r.Per == SubjectUser && who.User == "" || r.Per == SubjectHost && who.Host == ""
			if unknown || !who.is.has(x.tenant.who[rule]) {
				continue
			}
			booked, held := ld.bookedUnderCap(ld.pools.At(pool).feature(), rule, who.Principal), x.underCaps[x.tenant.capShareOf(rule, &who.Principal)]
			if booked > 0 && held+booked+ld.seatsKeptBy(line, pool) > r.Seats {
				return refuse(MaxReached, "feature %s: the policy limits %s to %s (%d in use, %d booked); try again when one is released",
					x.feature, x.tenant.subjectText(int(rule), who.Principal), seatsText(r.Seats), held, booked)
			}
		}
	}
	return nil
}

// bookedUnderCap counts a feature's booked seats that are not checked out yet. A booking is included only if it counts
// toward the same MAX limit as the given user or host.
func (ld *Ledger) bookedUnderCap(feature featureKey, rule uint16, with Principal) (seats int) {
	for _, pool := range ld.poolIndex.ofFeature(feature) {
		x := ld.rulesOf(pool)
		if x == nil || ld.booking.booked(pool) == 0 || !slices.Contains(x.rules[RuleMax], rule) {
			continue
		}
		counts := func(who Principal) bool {
			return x.tenant.capShareOf(rule, &who) == x.tenant.capShareOf(rule, &with) && ld.match(feature.tenant, who).is.has(x.tenant.who[rule])
		}
		ld.bookings.All(func(_ bookingSlot, r **BookingRecord) bool {
			if *r == nil {
				return true
			}
			for k := range (*r).Lines {
				if n := ld.seatsKeptBy(&(*r).Lines[k], pool); n > 0 && counts((*r).Only) {
					seats += n
				}
			}
			return true
		})
	}
	return seats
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
		own.Lines = slices.Clone(own.Lines) // read-only copies of the ledger share the old slice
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
	return l.Used == 0 && (!ld.poolIndex.valid(l.pool()) || l.payer() != 0 && !ld.poolIndex.valid(l.payer()))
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

// decidingBookingRefusalV4 chooses the refusal to report for a booking in which one item lacks seats. The function
// prefers a refusal that would remain even if seats became free. For a final refusal, the function also returns the
// index of its item.
func (ld *Ledger) decidingBookingRefusalV4(req *request, short int, decides *Refusal) (int, *Refusal) {
	if !queueHelps(decides) {
		return short, decides
	}
	for n, it := range req.Items {
		if r := ld.refuseDespiteSeats(req, it); r != nil && r.Final {
			return n, r
		} else if r != nil && !queueHelps(r) {
			decides = r
		}
	}
	return short, decides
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
