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
func (b *Ledger) recount() {
	for _, tenant := range b.tenantsMatching("") {
		b.recountTenant(tenant)
	}
	b.findNextDate()
	b.rebuildWaitlists()
}

// licensesChanged updates a tenant's derived data after one of its licenses was installed or removed.
func (b *Ledger) licensesChanged(tenant string) {
	c := b.catalogs[tenant]
	before := c.nextDate
	b.recountTenant(tenant)
	if before != 0 && before == b.nextDate && before != c.nextDate { // another tenant may now have the earliest start or expiry date
		b.findNextDate()
	}
	b.nextDate = earlierDate(b.nextDate, c.nextDate)
	b.adjustToTotals(tenant)
	if b.legacy() {
		tenant = "" // before log version 5, the unused pools of all tenants are removed
	}
	for _, name := range b.tenantsMatching(tenant) {
		b.dropUnusedPools(name)
	}
}

// recountDueTenants recomputes the seat totals of each tenant whose license has just started or expired.
func (b *Ledger) recountDueTenants() {
	var due []string
	for tenant, c := range b.catalogs {
		if c.nextDate != 0 && c.nextDate <= b.Header.Calendar {
			due = append(due, tenant)
		}
	}
	slices.Sort(due)
	for _, tenant := range due {
		b.recountTenant(tenant)
	}
	b.findNextDate()
	b.adjustToTotals(due...)
	b.settleReservations()
}

func (b *Ledger) findNextDate() {
	b.nextDate = 0
	for _, c := range b.catalogs {
		b.nextDate = earlierDate(b.nextDate, c.nextDate)
	}
}

// adjustToTotals updates the waiting requests and bookings of tenants whose seat totals have changed.
func (b *Ledger) adjustToTotals(tenants ...string) {
	if b.legacy() {
		b.rebuildWaitlists()
		b.rebook()
		return
	}
	for _, tenant := range tenants {
		b.rebuildWaitlistsOf(tenant)
		b.rebookTenant(tenant)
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
func (b *Ledger) recountTenant(tenant string) {
	b.noteRecounted(tenant)
	b.countTotals(tenant)
	if t := b.compiled.tenants[tenant]; t != nil && b.rulesDependOnLines(t) {
		b.compilePolicy(t.policy)
	} else {
		b.compilePools(tenant)
	}
	b.groupSiblings(tenant)
}

// countTotals computes how many seats each of a tenant's pools has now, and the date of the next change. If a pool has
// more seats in use than its new total, the existing leases stay valid, and the pool grants no seats until enough have
// been released.
func (b *Ledger) countTotals(tenant string) {
	c, licenses, now := b.catalogs[tenant], b.licensesOf(tenant), b.Header.Calendar
	origins := make([]Origin, len(c.pools))
	for n, i := range c.pools {
		origins[n].Variant = b.pools.At(i).Variant
		b.state[i] = poolState{seats: b.state[i].seats, origin: &origins[n]}
	}
	c.nextDate, c.packages, c.superseded = 0, map[string]*Entitlement{}, b.superseded(tenant, licenses)
	for _, x := range b.cutoffsOf(tenant) {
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
				t.pool = b.findPool(x.poolKey(line))
				seats := min(line.Count, MaxSeats)
				if line.Uncounted {
					seats = MaxSeats
				}
				terms = append(terms, termSeats{t, &b.pools.At(t.pool).PoolKey, seats, seats})
				st := &b.state[t.pool]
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
		b.state[i].sortTerms()
		b.boundByPayers(i)
	}
	b.countEnds(terms)
	for _, i := range c.pools {
		b.countExternalTotal(i)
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
func (b *Ledger) boundByPayers(pool uint32) {
	p, st := b.pools.At(pool), &b.state[pool]
	if p.Draw.Of == "" || !st.valid {
		return
	}
	sum, most := 0, 0
	for _, t := range b.payers(p) {
		seats := b.state[t].total * p.Draw.Per / p.Draw.Cost
		sum, most = min(sum+seats, MaxSeats), max(most, seats)
	}
	st.total, st.most = min(st.total, sum), min(most, MaxCount*p.Draw.Per/p.Draw.Cost)
}

// countPaidOverdraft computes the overdraft of a feature that costs license tokens or suite seats. The result takes the
// overdraft of those tokens or suite seats into account.
func (b *Ledger) countPaidOverdraft(pool uint32, p *PoolRecord) {
	st := &b.state[pool]
	sum, most := 0, 0
	for _, payer := range b.payers(p) {
		seats := b.seatsOf(payer) * p.Draw.Per / p.Draw.Cost
		sum, most = sum+seats, max(most, seats)
	}
	st.paidOverdraft = min(st.signed+b.policyOverdraft(pool), sum, MaxSeatNumber) - st.total
	st.mostOverdrawn = min(most, MaxCount*p.Draw.Per/p.Draw.Cost)
}

// componentsOf lists the components of a package for a message. It returns "" for any other name.
func (b *Ledger) componentsOf(tenant, name string) string {
	c := b.catalogs[tenant]
	if c == nil || c.packages[name] == nil {
		return ""
	}
	var parts []string
	for _, part := range c.packages[name].Package.Components {
		parts = append(parts, part.Feature)
	}
	return strings.Join(parts, ", ")
}

// dropUnusedPools removes the pools of a tenant that have no entitlement, no seat in use and no booking. Removing a
// pool discards the last fencing token of each seat. dropUnusedPools therefore raises the minimum fencing token
// (Header.Floor), so that new tokens are still higher than the discarded ones.
func (b *Ledger) dropUnusedPools(tenant string) {
	drop := map[uint32]bool{}
	for _, i := range b.poolsOf(tenant) {
		if b.state[i].license == "" && !b.state[i].valid && b.pools.At(i).Charged == 0 {
			drop[i] = true
		}
	}
	for slot := range b.booking.ofTenant[tenant] {
		for _, l := range b.bookingAt(slot).Lines {
			delete(drop, l.Pool)
			delete(drop, l.Payer)
		}
	}
	if len(drop) == 0 {
		return
	}
	features, payers := map[featureKey]bool{}, map[featureKey]bool{}
	for _, i := range slices.Sorted(maps.Keys(drop)) {
		p := b.pools.Edit(b.gen, i)
		features[p.feature()], payers[featureKey{tenant, p.Draw.Of}] = true, true
		b.countPool(tenant, -1)
		*p, b.state[i] = PoolRecord{}, poolState{}
		if b.rulesOf(i) != nil {
			b.compiled.pools[i] = nil
		}
		b.poolSlots.Put(i)
	}
	dropped := func(i uint32) bool { return drop[i] }
	prune := func(index map[featureKey][]uint32, keys map[featureKey]bool) {
		for k := range keys {
			if index[k] = slices.DeleteFunc(index[k], dropped); len(index[k]) == 0 {
				delete(index, k)
			}
		}
	}
	prune(b.poolsByFeature, features)
	prune(b.drawers, payers)
	c := b.catalogs[tenant]
	if c.pools = slices.DeleteFunc(c.pools, dropped); len(c.pools) == 0 {
		delete(b.catalogs, tenant)
	}
	b.Floor = max(b.Floor, b.High)
	b.compilePools(tenant)
	b.groupSiblings(tenant)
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
