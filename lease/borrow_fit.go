package lease

import (
	"slices"
	"time"
)

// refuseBorrow checks the borrowing limits for a request that borrows seats or extends a borrowed lease. Only admit
// calls it.
func (ld *Ledger) refuseBorrow(req *request, u usage) *Refusal {
	p := ld.pools.At(u.pool)
	hours, lowWater, refusal := ld.borrowAllowed(u.pool, req.who, u.pays)
	longest := time.Duration(p.BorrowHours) * time.Hour
	if u.pays { // the license for the tokens or the suite does not limit the borrow period
		longest = MaxBorrowHours * time.Hour
	}
	if hours > 0 {
		longest = min(longest, time.Duration(hours)*time.Hour)
	}
	switch {
	case req.who.Host == "" && req.InstanceID == "":
		return refuse(Invalid, "a borrowed seat must be bound to a host or an instance ID; specify one of them")
	case longest == 0:
		return refuse(BorrowOff, "feature %s: its license does not allow borrowing", p.Feature)
	case !ld.poolIndex.valid(u.pool):
		return refuse(BorrowOff, "feature %s: the license of this seat has expired, or was removed or replaced; return the seat and borrow another", p.Feature)
	case refusal != nil:
		return refusal
	case req.borrow > longest:
		return refuse(BorrowTooLong, "feature %s: a seat may be borrowed for at most %s", p.Feature, countText(int(longest/time.Hour), "hour"))
	}
	if r := ld.refuseBorrowWithin(req, u, []poolSlot{u.pool}, 0); r != nil {
		return r
	}
	// Seats that were borrowed under an earlier license also count against the pools of the license that
	// replaced it.
	if siblings := ld.poolIndex.siblingsOf(u.pool); siblings != nil {
		if r := ld.refuseBorrowWithin(req, u, siblings, 0); r != nil {
			return r
		}
	}
	if lowWater == nil || ld.uncounted(p) {
		return nil
	}
	pools := slices.DeleteFunc(slices.Clone(ld.poolIndex.ofFeature(p.feature())), func(i poolSlot) bool {
		return ld.rulesOf(i).setting(RuleBorrowLow, req.who.is) != lowWater
	})
	return ld.refuseBorrowWithin(req, u, pools, lowWater.Seats)
}

// refuseBorrowWithin checks that the borrowed seats of the given pools never exceed their licensed seats during the
// requested borrow period. The online argument is how many seats must stay available to users who do not borrow.
func (ld *Ledger) refuseBorrowWithin(req *request, u usage, pools []poolSlot, online int) *Refusal {
	now, want, feature := ld.Calendar(), u.seats+u.reused, ld.pools.At(u.pool).Feature
	// The number of seats left to borrow can change only when a license line expires or an earlier borrow period for
	// the same seats ends. Only those dates are checked.
	already := ld.pinnedSteps(u.group, borrowedUntil)
	dates := []Date{now, u.borrowedUntil}
	for _, step := range already {
		dates = append(dates, Date(step.end))
	}
	for _, i := range pools {
		dates = ld.poolIndex.expiryDates(dates, i)
	}
	slices.Sort(dates)
	for _, date := range slices.Compact(dates) {
		more := max(0, want-seatsAfter(already, int64(date)))
		if date < now || date >= now+Date(req.borrow.Milliseconds()) || date < u.borrowedUntil {
			continue
		}
		licensed, borrowed := 0, 0
		for _, i := range pools {
			licensed, borrowed = licensed+ld.borrowableAt(i, date, online > 0), borrowed+ld.pinned.borrowedAt(i, date)
		}
		switch limit := max(0, licensed-online); {
		case borrowed+more <= limit:
		case licensed == 0:
			return refuse(BorrowTooLong, "feature %s: its license expires on %s, before the borrow period would end; borrow for a shorter time", feature, ld.poolIndex.lastEnd(u.pool).Time().Format(time.DateTime))
		case date == now || !ld.poolIndex.someExpireBy(pools, date):
			return refuse(BorrowNoneLeft, "feature %s: no seat is left to borrow (%d borrowed, and the limit is %d); try again when one is returned", feature, borrowed, limit)
		default:
			return refuse(BorrowTooLong, "feature %s: from %s on, the limit on borrowing drops to %s, and %d %s already borrowed; choose a borrow period that ends by then",
				feature, date.Time().Format(time.DateTime), seatsText(limit), borrowed, isOrAre(borrowed))
		}
	}
	return nil
}

// borrowableAt returns how many seats of a pool are licensed on a date. A component of a suite has no separate seat
// count, so the suite's seats determine the result.
func (ld *Ledger) borrowableAt(pool poolSlot, date Date, payable bool) int {
	seats := ld.poolIndex.licensedAt(pool, date, payable)
	if p := ld.pools.At(pool); p.Draw.Suite {
		covered := 0
		for _, suite := range ld.payers(p) {
			covered += ld.poolIndex.licensedAt(suite, date, false) * p.Draw.Per
		}
		return min(seats, covered)
	}
	return seats
}

// someExpireBy reports whether a valid license line of one of the pools expires by a date.
func (x *poolIndex) someExpireBy(pools []poolSlot, date Date) bool {
	return slices.ContainsFunc(pools, func(i poolSlot) bool {
		lines := x.states[i].expiring
		return len(lines) > 0 && lines[0].end <= date
	})
}

// expiringSeats is a date on which license lines of a pool expire or are superseded. The seats field is the total
// number of seats that have expired by that date.
type expiringSeats struct {
	end   Date
	seats int
}

// addTerm counts a license line that is currently valid. end is 0 if the line never expires.
func (st *poolState) addTerm(e *Entitlement, end Date) {
	seats := e.Count
	if e.Uncounted {
		seats = MaxSeats
	}
	if st.signed += seats; end != 0 {
		st.expiring = append(st.expiring, expiringSeats{end, seats})
	}
}

// sortTerms sorts the pool's expiry dates and turns their seat counts into running totals.
func (st *poolState) sortTerms() {
	slices.SortFunc(st.expiring, func(x, y expiringSeats) int { return int(x.end - y.end) })
	for i := 1; i < len(st.expiring); i++ {
		st.expiring[i].seats += st.expiring[i-1].seats
	}
}

// licensedAt returns how many seats the current licenses still provide on a date. Grace days and license lines that start
// later do not count, because a borrow token carries no proof of them. If payable is true, the result is also limited
// to what the license tokens or suite seats can pay for today.
func (x *poolIndex) licensedAt(pool poolSlot, date Date, payable bool) int {
	st := &x.states[pool]
	seats := st.signed
	if ended, _ := slices.BinarySearchFunc(st.expiring, date+1, func(x expiringSeats, d Date) int { return int(x.end - d) }); ended > 0 {
		seats -= st.expiring[ended-1].seats
	}
	if payable {
		return min(seats, st.total)
	}
	return min(seats, MaxSeats)
}

// lastEnd returns the latest expiry among the pool's license lines, or 0 if none of them expires.
func (x *poolIndex) lastEnd(pool poolSlot) Date {
	st := &x.states[pool]
	if len(st.expiring) == 0 {
		return 0
	}
	return st.expiring[len(st.expiring)-1].end
}

// endOfLine returns when a license line expires or is superseded, or 0 if neither happens.
func endOfLine(x *License, e *Entitlement, superseding map[vendorFeature][]term) Date {
	end := e.Expiry
	for _, s := range superseding[vendorFeature{x.Tenant, x.Vendor, e.Feature}] {
		if s.issued > x.issued(e) && (end == 0 || s.start < end) {
			end = s.start
		}
	}
	return end
}
