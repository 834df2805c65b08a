package lease

// post counts n more seats of a pool toward the MAX limits and reservations of their holder. A negative n subtracts
// seats. No other function writes these counters. The seats may belong to a lease or a booking, or may be license
// tokens or suite seats that pay for a lease.
func (ld *Ledger) post(pool poolSlot, n int, who matched, booking bool) {
	x := ld.rulesOf(pool)
	for _, rule := range x.rules[RuleMax] {
		if who.is.has(x.tenant.who[rule]) && (!booking || x.tenant.capCountsBooking(rule, who)) {
			k := x.tenant.capShareOf(rule, &who.Principal)
			if x.underCaps[k] += n; x.underCaps[k] == 0 {
				delete(x.underCaps, k)
			}
		}
	}
	if !x.counting {
		ld.markOtherVersions(pool)
	}
	c := x.classOf(who.is)
	if c.empty() {
		return
	}
	if x.held[c] += n; x.held[c] == 0 {
		delete(x.held, c)
	}
	if !x.counting && !x.stale && (x.short > 0 || n < 0) { // more seats change nothing if all reserved seats are already in use
		x.stale = true
		ld.compiled.stale = append(ld.compiled.stale, x.reservations)
	}
	if !x.counting && n < 0 && ld.applies(reservationsWakeWaiters) { // the reservation has an unused seat again, and may hold it in the pool of another version
		ld.markOtherVersions(pool)
	}
}

// settleReservations recomputes the reservations whose seat counts have changed. Every command must call
// settleReservations before it returns, because readers run concurrently and must not modify the counts.
func (ld *Ledger) settleReservations() {
	for _, x := range ld.compiled.stale {
		x.settled()
	}
	ld.compiled.stale = ld.compiled.stale[:0]
}

// countsHolders reports whether the policy needs to know who holds the seats of a pool.
func (x *poolRules) countsHolders() bool {
	return x != nil && len(x.rules[RuleMax])+len(x.rules[RuleReserve]) > 0
}

// postCharge adds a group of seats to the counters of MAX limits and reservations (sign 1), or
// subtracts it (sign -1). Code that changes a group must subtract it first and add it again
// afterward.
func (ld *Ledger) postCharge(slot chargeSlot, sign int, who matched) {
	pool := ld.charges.At(slot).Pool
	if x := ld.rulesOf(pool); x.countsHolders() && len(ld.members(slot)) > 0 {
		ld.post(pool, sign*len(ld.seats(slot)), ld.holderOfCharge(x, slot, who), false)
	}
}

// postDraw adds license tokens or suite seats to the counters of MAX limits and reservations (sign 1), or subtracts
// them (sign -1).
func (ld *Ledger) postDraw(slot drawSlot, sign int, who matched) {
	if slot == 0 {
		return
	}
	d := ld.draws.At(slot)
	if x := ld.rulesOf(d.Pool); x.countsHolders() && len(d.Charges) > 0 {
		ld.post(d.Pool, sign*len(d.Seats), ld.holderOfCharge(x, d.Charges[0], who), false)
	}
}

// postBookedLine adds the unused seats of one item of a booking to the counters (sign 1), or subtracts them (sign -1).
func (ld *Ledger) postBookedLine(r *BookingRecord, l *BookedLine, sign int) {
	for _, pool := range [...]poolSlot{l.pool(), l.payer()} {
		if pool == 0 {
			continue
		}
		if ld.booking.kept[pool] += sign * ld.seatsKeptBy(l, pool); ld.booking.kept[pool] == 0 {
			delete(ld.booking.kept, pool)
		}
	}
	ld.booking.digest += uint64(sign) * l.digest(r.Number)
	ld.postBooker(r, l, sign)
	ld.postMirrored(l.pool(), r.booker(), sign*(l.Item.Count-l.Used))
}

// postBooker counts the unused seats of a booked item toward the MAX limits and reservations of the booking's user,
// host and project.
func (ld *Ledger) postBooker(r *BookingRecord, l *BookedLine, sign int) {
	for _, pool := range [...]poolSlot{l.pool(), l.payer()} {
		if ld.applies(bookingsCountTowardPolicy) && ld.rulesOf(pool).countsHolders() && l.Used < l.Item.Count {
			ld.post(pool, sign*ld.seatsKeptBy(l, pool), ld.match(r.Tenant, r.booker()), true)
		}
	}
}

// capCountsBooking reports whether a MAX rule counts the seats that are booked for a principal. A cap
// per user or host cannot count a booking that names no user or host.
func (t *tenantRules) capCountsBooking(rule uint16, booker matched) bool {
	per := t.policy.Rules[rule].Per
	return booker.is.has(t.who[rule]) && (per != SubjectUser || booker.User != "") && (per != SubjectHost || booker.Host != "")
}
