package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// recount recomputes the seat totals of all tenants. It is needed only when loading a snapshot or restoring a
// backup.
func (ld *Ledger) recount() {
	for _, tenant := range ld.tenantsMatching("") {
		ld.recountTenant(tenant)
	}
	ld.findNextDate()
	ld.rebuildWaitlists()
}

// licensesChanged updates a tenant's derived data after one of its licenses was installed or removed.
func (ld *Ledger) licensesChanged(tenant string) {
	c := ld.poolIndex.catalogs[tenant]
	before := c.nextDate
	ld.recountTenant(tenant)
	if before != 0 && before == ld.poolIndex.nextDate && before != c.nextDate { // another tenant may now have the earliest start or expiry date
		ld.findNextDate()
	}
	ld.poolIndex.nextDate = earlierDate(ld.poolIndex.nextDate, c.nextDate)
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
	for _, tenant := range due {
		ld.recountTenant(tenant)
	}
	ld.findNextDate()
	ld.adjustToTotals(due...)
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
		ld.rebuildWaitlists()
		ld.rebook()
		return
	}
	for _, tenant := range tenants {
		ld.rebuildWaitlistsOf(tenant)
		ld.rebookTenant(tenant)
	}
}

// earlierDate returns the earlier of two dates, where 0 means never.
func earlierDate(x, y Date) Date {
	if x == 0 || y != 0 && y < x {
		return y
	}
	return x
}

// recountTenant recomputes a tenant's seat totals and the parts of its compiled policy that depend on them.
func (ld *Ledger) recountTenant(tenant string) {
	ld.noteRecounted(tenant)
	ld.countTotals(tenant)
	ld.recompilePolicy(tenant)
	ld.groupSiblings(tenant)
}

// countTotals computes how many seats each of a tenant's pools has now, and the date of the next change. If a pool has
// more seats in use than its new total, the existing leases stay valid, and the pool grants no seats until enough have
// been released.
func (ld *Ledger) countTotals(tenant string) {
	c, licenses, now := ld.poolIndex.catalogs[tenant], ld.licensesOf(tenant), ld.Header.Calendar
	origins := make([]Origin, len(c.pools))
	for n, i := range c.pools {
		origins[n].Variant = ld.pools.At(i).Variant
		ld.poolIndex.states[i] = poolState{seats: ld.poolIndex.states[i].seats, origin: &origins[n]}
	}
	c.nextDate, c.packages, c.superseded = 0, map[string]*Entitlement{}, ld.superseded(tenant, licenses)
	for _, x := range ld.cutoffsOf(tenant) {
		if x.Start > now {
			c.nextDate = earlierDate(c.nextDate, x.Start)
		}
	}
	superseding := supersedingTerms(licenses)
	terms := make([]termSeats, 0, countLines(licenses...))
	for _, x := range licenses {
		provenance := x.Provenance()
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			for _, date := range [...]Date{e.Start, e.Expiry, e.GraceEnd()} {
				if date > now {
					c.nextDate = earlierDate(c.nextDate, date)
				}
			}
			if len(e.Package.Components) > 0 {
				c.packages[e.Feature] = e
			}
			stands := standing(x, e, c.superseded, now) // the components of a package have the same status
			end, t := endOfLine(x, e, superseding), termOf(x, e, stands, superseding)
			e.eachLine(func(line *Entitlement, pkg string) {
				t.pool = ld.findPool(x.poolKey(line))
				seats := min(line.Count, MaxSeats)
				if line.Uncounted {
					seats = MaxSeats
				}
				terms = append(terms, termSeats{t, &ld.pools.At(t.pool).PoolKey, seats, seats})
				st := &ld.poolIndex.states[t.pool]
				st.license, st.allLines = cmp.Or(st.license, x.ID), st.allLines+1
				if !slices.Contains(st.provenances, provenance) {
					st.provenances = append(st.provenances, provenance)
				}
				st.add(line, pkg, stands)
				st.addSource(x, line, stands)
				if stands == Valid || stands == InGrace {
					st.lines = append(st.lines, e)
					st.addTerm(line, end)
				}
			})
		}
	}
	for _, i := range c.pools {
		ld.poolIndex.states[i].sortTerms()
		ld.boundByPayers(i)
	}
	ld.countEnds(terms)
	for _, i := range c.pools {
		ld.countExternalTotal(i)
	}
}

func (st *poolState) add(e *Entitlement, pkg string, s Standing) {
	switch s {
	case Expired:
		if st.expired = true; !st.valid && e.Expiry > st.expiry { // report this expiry unless another line is valid
			st.expiry, st.zone = e.Expiry, e.Zone
		}
		return
	case NotYet:
		st.early = true
		return
	case Superseded:
		return
	}
	if !st.valid || st.expiry != 0 && (e.Expiry == 0 || e.Expiry > st.expiry) {
		st.expiry, st.zone = e.Expiry, e.Zone
	}
	st.valid = true
	seats := e.Count
	if e.Uncounted {
		seats = MaxSeats
	}
	st.total = min(st.total+seats, MaxSeats)
	st.overdraft = min(st.overdraft+e.Overdraft, MaxSeats)
	if s == InGrace {
		st.inGrace = min(st.inGrace+seats, MaxSeats)
		if st.graceEnd == 0 || e.GraceEnd() < st.graceEnd {
			st.graceEnd = e.GraceEnd()
		}
	}
	if pkg != "" && !slices.Contains(st.packages, pkg) {
		st.packages = append(st.packages, pkg)
	}
}

// boundByPayers limits a pool's total to the number of seats that its license tokens or suite seats can pay
// for.
func (ld *Ledger) boundByPayers(pool poolSlot) {
	p, st := ld.pools.At(pool), &ld.poolIndex.states[pool]
	if p.Draw.Of == "" || !st.valid {
		return
	}
	sum, most := 0, 0
	for _, t := range ld.payers(p) {
		seats := ld.poolIndex.states[t].total * p.Draw.Per / p.Draw.Cost
		sum, most = min(sum+seats, MaxSeats), max(most, seats)
	}
	st.total, st.most = min(st.total, sum), min(most, MaxCount*p.Draw.Per/p.Draw.Cost)
}

// countPaidOverdraft computes the overdraft of a feature that costs license tokens or suite seats. The result takes the
// overdraft of those tokens or suite seats into account.
func (ld *Ledger) countPaidOverdraft(pool poolSlot, p *PoolRecord) {
	st := &ld.poolIndex.states[pool]
	sum, most := 0, 0
	for _, payer := range ld.payers(p) {
		seats := ld.seatsOf(payer) * p.Draw.Per / p.Draw.Cost
		sum, most = sum+seats, max(most, seats)
	}
	st.paidOverdraft = min(st.signed+ld.policyOverdraft(pool), sum, MaxSeatNumber) - st.total
	st.mostOverdrawn = min(most, MaxCount*p.Draw.Per/p.Draw.Cost)
}

// componentsOf lists the components of a package for a message. It returns "" for any other name.
func (ld *Ledger) componentsOf(tenant, name string) string {
	pkg := ld.poolIndex.packageNamed(tenant, name)
	if pkg == nil {
		return ""
	}
	var parts []string
	for _, part := range pkg.Package.Components {
		parts = append(parts, part.Feature)
	}
	return strings.Join(parts, ", ")
}

// dropUnusedPools removes the pools of a tenant that have no entitlement, no seat in use and no booking. Removing a
// pool discards the last fencing token of each seat. dropUnusedPools therefore raises the minimum fencing token
// (Header.Floor), so that new tokens are still higher than the discarded ones.
func (ld *Ledger) dropUnusedPools(tenant string) {
	drop := map[poolSlot]bool{}
	for _, i := range ld.poolsOf(tenant) {
		if ld.poolIndex.states[i].license == "" && !ld.poolIndex.states[i].valid && ld.pools.At(i).Charged == 0 {
			drop[i] = true
		}
	}
	for slot := range ld.booking.all(tenant) {
		for _, l := range ld.bookingAt(slot).Lines {
			delete(drop, l.pool())
			delete(drop, l.payer())
		}
	}
	if len(drop) == 0 {
		return
	}
	features, payers := map[featureKey]bool{}, map[featureKey]bool{}
	for _, i := range slices.Sorted(maps.Keys(drop)) {
		p := ld.pools.Edit(ld.gen, i)
		features[p.feature()], payers[featureKey{tenant, p.Draw.Of}] = true, true
		ld.tenants.countPool(tenant, -1)
		*p, ld.poolIndex.states[i] = PoolRecord{}, poolState{}
		ld.compiled.setRules(i, nil)
		ld.poolIndex.slots.Put(i)
	}
	dropped := func(i poolSlot) bool { return drop[i] }
	prune := func(index map[featureKey][]poolSlot, keys map[featureKey]bool) {
		for k := range keys {
			if index[k] = slices.DeleteFunc(index[k], dropped); len(index[k]) == 0 {
				delete(index, k)
			}
		}
	}
	prune(ld.poolIndex.byFeature, features)
	prune(ld.poolIndex.byPayer, payers)
	c := ld.poolIndex.catalogs[tenant]
	if c.pools = slices.DeleteFunc(c.pools, dropped); len(c.pools) == 0 {
		delete(ld.poolIndex.catalogs, tenant)
	}
	ld.Floor = max(ld.Floor, ld.High)
	ld.compilePools(tenant)
	ld.groupSiblings(tenant)
}

// graceAlarm returns the alarm text for seats whose license has expired but is still in its grace days.
func (st *poolState) graceAlarm(p *PoolRecord) string {
	what := "the license for " + seatsText(st.inGrace)
	if p.Uncounted {
		what = "its license"
	}
	return fmt.Sprintf("feature %s: %s has expired, and its grace period ends on %s; install a new license",
		p.Feature, what, st.graceEnd.Time().Format("2006-01-02 15:04 UTC"))
}
