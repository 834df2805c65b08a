package lease

import "slices"

// This file decides what a license change does to running leases. A license changes when it is installed, replaced or
// removed, and when one of its lines starts or expires. The ledger then recounts the tenant's seats. Running leases stay
// valid, even if they now exceed the license, and no seat is granted until enough of them have been released. Seats move
// to what renews (license_move.go) or replaces (license_trade.go) their license. The ledger chooses the excess seats
// (license_excess.go), and only a license with the term EndAtExpiry ends their leases.

// licensesChanged updates a tenant's derived data after one of its licenses was installed or removed. The last argument is
// the license that a new file has replaced, or nil.
func (ld *Ledger) licensesChanged(tenant string, replaced *License) {
	c := ld.poolIndex.catalogs[tenant]
	before := c.nextDate
	trade := ld.recountChanged(tenant, replaced)
	ld.forgetFormerLicenses(tenant)
	if before != 0 && before == ld.poolIndex.nextDate && before != c.nextDate { // another tenant may now have the earliest start or expiry date
		ld.findNextDate()
	}
	ld.poolIndex.nextDate = earlierDate(ld.poolIndex.nextDate, c.nextDate)
	ld.fitSeats(tenant, trade)
	ld.adjustToTotals(tenant)
	if !ld.applies(changesStayInTenant) {
		tenant = "" // before log version 5, the unused pools of all tenants are removed
	}
	for _, name := range ld.tenantsMatching(tenant) {
		ld.dropUnusedPools(name)
	}
}

// recountDueTenants recomputes the seat totals of each tenant whose license has just started or expired.
func (ld *Ledger) recountDueTenants() {
	if ld.poolIndex.nextDate == 0 || ld.Header.Calendar < ld.poolIndex.nextDate {
		return
	}
	var due []string
	for tenant, c := range ld.poolIndex.catalogs {
		if c.nextDate != 0 && c.nextDate <= ld.Header.Calendar {
			due = append(due, tenant)
		}
	}
	slices.Sort(due)
	ld.datesChanged(due)
}

// datesChanged recomputes the seat totals of tenants after the calendar has moved.
func (ld *Ledger) datesChanged(tenants []string) {
	trades := make([]tradeIn, len(tenants))
	for i, tenant := range tenants {
		trades[i] = ld.recountChanged(tenant, nil)
	}
	ld.findNextDate()
	for i, tenant := range tenants {
		ld.fitSeats(tenant, trades[i])
	}
	ld.adjustToTotals(tenants...)
	ld.settleReservations()
}

func (ld *Ledger) findNextDate() {
	ld.poolIndex.nextDate = 0
	for _, c := range ld.poolIndex.catalogs {
		ld.poolIndex.nextDate = earlierDate(ld.poolIndex.nextDate, c.nextDate)
	}
}

// adjustToTotals updates the waiting requests and bookings of tenants whose seat totals have changed.
func (ld *Ledger) adjustToTotals(tenants ...string) {
	if !ld.applies(changesStayInTenant) {
		ld.adjustToTotalsV4()
		return
	}
	for _, tenant := range tenants {
		ld.reviewQueueOf(tenant)
		ld.rebookTenant(tenant)
	}
}

// recountChanged recomputes the seat totals of a tenant whose valid licenses have changed, and returns what the change
// trades in.
func (ld *Ledger) recountChanged(tenant string, replaced *License) tradeIn {
	if !ld.applies(seatsFollowTheirProduct) {
		ld.recountChangedV6(tenant)
		return tradeIn{}
	}
	pools := ld.withPayers(ld.poolsBesideSeatsInUse(tenant))
	before := ld.soldIn(pools)
	ld.recountTenant(tenant)
	trade := ld.findTradeIn(pools, before, replaced)
	ld.replaceVariants(tenant, trade)
	return trade
}

// fitSeats decides where the seats in use count after a tenant's totals have changed.
func (ld *Ledger) fitSeats(tenant string, trade tradeIn) {
	ld.chooseExcess(tenant)
	if ld.moveTradedSeats(trade) {
		ld.chooseExcess(tenant)
	}
	ld.settleExcess()
	if ld.applies(seatsFollowTheirProduct) { // lower prices and freed seats may have left license tokens for higher prices
		ld.moveInFamilies(ld.familiesToChooseIn(tenant))
		ld.settleExcess()
	}
}

// recountTenant recomputes a tenant's seat totals and the parts of its compiled policy that depend on them.
func (ld *Ledger) recountTenant(tenant string) {
	ld.noteRecounted(tenant)
	ld.freezePoolsOf(tenant)
	ld.countTotals(tenant)
	ld.recompilePolicy(tenant)
	ld.groupFamilies(tenant)
}

// recount recomputes the seat totals of all tenants. It is needed only when loading a snapshot or restoring a
// backup.
func (ld *Ledger) recount() {
	for _, tenant := range ld.tenantsMatching("") {
		ld.recountTenant(tenant)
	}
	ld.findNextDate()
}

// mustEnd reports whether a running lease has the term EndAtExpiry and is on an excess seat.
func (ld *Ledger) mustEnd(slot leaseSlot) bool {
	l := ld.leases.At(slot)
	pool := ld.poolAt(slot)
	p := ld.pools.At(pool)
	endsAtExpiry := p.EndAtExpiry || p.Draw.Of != "" && ld.termsOf(slot).EndAtExpiry
	if !endsAtExpiry || ld.pinAt(slot) != nil {
		return false
	}
	draw := ld.drawOf(l.Charge)
	if !ld.applies(excessSeatsAreChosen) {
		return ld.beyondLicenseV5(pool, ld.seats(l.Charge)[:l.Count]) || draw != 0 && ld.beyondLicenseV5(ld.draws.At(draw).Pool, ld.draws.At(draw).Seats)
	}
	if p.ReplacedBy != nil || !ld.stillCovered(seatGroup(l.Charge), int(l.Count)) {
		return true
	}
	return draw != 0 && !ld.stillCovered(groupOfDraw(draw), p.Draw.cost(int(l.Count)))
}

// endUnlicensed ends the leases of a session that must end. Only Renew calls it, because that response tells the client.
func (ld *Ledger) endUnlicensed(session sessionSlot) {
	var candidates []leaseSlot
	ld.eachLeaseOf(ld.sessions.At(session), func(slot leaseSlot, _ *leaseRow) {
		if ld.mustEnd(slot) {
			candidates = append(candidates, slot)
		}
	})
	for _, slot := range candidates {
		if ld.mustEnd(slot) { // ending an earlier lease may have been enough
			ld.end(slot, licenseEnded, ReleasedLicenseExpired, ld.matchSession(session))
		}
	}
}
