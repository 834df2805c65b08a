package lease

// post counts n more seats of a pool toward the MAX limits and reservations of their holder. A negative n subtracts
// seats. No other function writes these counters. The seats may belong to a lease or a booking, or may be license
// tokens or suite seats that pay for a lease.
func (b *Ledger) post(pool uint32, n int, who matched, booking bool) {
	x := b.rulesOf(pool)
	for _, rule := range x.rules[RuleMax] {
		if who.is.has(x.tenant.who[rule]) && (!booking || x.tenant.capCountsBooking(rule, who)) {
			k := x.tenant.capShareOf(rule, &who.Principal)
			if x.underCaps[k] += n; x.underCaps[k] == 0 {
				delete(x.underCaps, k)
			}
		}
	}
	if !x.counting {
		b.markOtherVersions(pool)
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
		b.compiled.stale = append(b.compiled.stale, x.reservations)
	}
	if !x.counting && n < 0 && !b.legacy() { // the reservation has an unused seat again, and may hold it in the pool of another version
		b.markOtherVersions(pool)
	}
}

// settleReservations recomputes the reservations whose seat counts have changed. Every command must call
// settleReservations before it returns, because readers run concurrently and must not modify the counts.
func (b *Ledger) settleReservations() {
	for _, x := range b.compiled.stale {
		x.settled()
	}
	b.compiled.stale = b.compiled.stale[:0]
}

// countsHolders reports whether the policy needs to know who holds the seats of a pool.
func (x *poolRules) countsHolders() bool {
	return x != nil && len(x.rules[RuleMax])+len(x.rules[RuleReserve]) > 0
}

// postCharge adds a group of seats to the counters of MAX limits and reservations (sign 1), or
// subtracts it (sign -1). Code that changes a group must subtract it first and add it again
// afterward.
func (b *Ledger) postCharge(slot uint32, sign int, who matched) {
	pool := b.groups.At(slot).Pool
	if x := b.rulesOf(pool); x.countsHolders() && len(b.members(slot)) > 0 {
		b.post(pool, sign*len(b.seats(slot)), b.holderOfCharge(x, slot, who), false)
	}
}

// postDraw adds license tokens or suite seats to the counters of MAX limits and reservations (sign 1), or subtracts
// them (sign -1).
func (b *Ledger) postDraw(slot uint32, sign int, who matched) {
	if slot == 0 {
		return
	}
	d := b.draws.At(slot)
	if x := b.rulesOf(d.Pool); x.countsHolders() && len(d.Charges) > 0 {
		b.post(d.Pool, sign*len(d.Seats), b.holderOfCharge(x, d.Charges[0], who), false)
	}
}

// postBookedLine adds the unused seats of one item of a booking to the counters (sign 1), or subtracts them (sign -1).
func (b *Ledger) postBookedLine(r *BookingRecord, l *BookedLine, sign int) {
	for _, pool := range [...]uint32{l.Pool, l.Payer} {
		if pool == 0 {
			continue
		}
		if b.booking.kept[pool] += sign * b.seatsKeptBy(l, pool); b.booking.kept[pool] == 0 {
			delete(b.booking.kept, pool)
		}
	}
	b.booking.digest += uint64(sign) * l.digest(r.Number)
	b.postBooker(r, l, sign)
	b.postMirrored(l.Pool, r.booker(), sign*(l.Item.Count-l.Used))
}

// postBooker counts the unused seats of a booked item toward the MAX limits and reservations of the booking's user,
// host and project.
func (b *Ledger) postBooker(r *BookingRecord, l *BookedLine, sign int) {
	for _, pool := range [...]uint32{l.Pool, l.Payer} {
		if !b.legacy() && b.rulesOf(pool).countsHolders() && l.Used < l.Item.Count {
			b.post(pool, sign*b.seatsKeptBy(l, pool), b.match(r.Tenant, r.booker()), true)
		}
	}
}

// capCountsBooking reports whether a MAX rule counts the seats that are booked for a principal. A cap
// per user or host cannot count a booking that names no user or host.
func (t *tenantRules) capCountsBooking(rule uint16, booker matched) bool {
	per := t.policy.Rules[rule].Per
	return booker.is.has(t.who[rule]) && (per != SubjectUser || booker.User != "") && (per != SubjectHost || booker.Host != "")
}
