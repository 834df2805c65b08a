package lease

import (
	"fmt"
	"slices"
	"strings"
)

// recount derives the totals of all pools from the entitlements valid now, and when
// that next changes. A pool may charge more than its new total: those seats stay until
// they are returned, and none is granted meanwhile.
func (b *Book) recount() {
	b.pools.All(func(i uint32, p *PoolRecord) bool {
		if p.Feature != "" {
			b.state[i] = poolState{seats: b.state[i].seats, origin: &Origin{Variant: p.Variant}}
		}
		return true
	})
	b.nextDate = 0
	now := b.Header.Calendar
	next := func(d Calendar) {
		if d > now && (b.nextDate == 0 || d < b.nextDate) {
			b.nextDate = d
		}
	}
	before, superseding := b.superseded(), b.supersedingTerms()
	for _, x := range b.licences {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			next(e.Start)
			next(e.Expiry)
			next(e.GraceEnd())
			stands := standing(x, e, before, now) // a package's components stand and fall with it
			end := endOfLine(x, e, superseding)
			e.eachLine(func(line *Entitlement, pkg string) {
				st := &b.state[b.findPool(x.poolKey(line))]
				st.add(line, pkg, stands)
				st.addSource(x, line, stands)
				if stands == Valid || stands == InGrace {
					st.lines = append(st.lines, e)
					st.addTerm(line, end)
				}
			})
		}
	}
	for i := range b.state {
		b.state[i].sortTerms()
	}
	b.recountDraws()
	b.countEnds(before)
	b.countPackages()
	if b.rulesDependOnLines() {
		b.compilePolicies()
	} else {
		b.compilePools()
	}
	b.groupSiblings()
	b.rebuildWaitlists()
}

// add counts one line.
func (st *poolState) add(e *Entitlement, pkg string, s Standing) {
	switch s {
	case Expired:
		if st.expired = true; !st.valid && e.Expiry > st.expiry { // shown until another line is valid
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

// recountDraws bounds the pools that draw on others by what these have.
func (b *Book) recountDraws() {
	b.pools.All(func(i uint32, p *PoolRecord) bool {
		if p.Feature == "" || p.Draw.Of == "" || !b.state[i].valid {
			return true
		}
		st := &b.state[i]
		sum, most := 0, 0
		for _, t := range b.payers(p) {
			seats := b.state[t].total * p.Draw.Per / p.Draw.Cost
			sum, most = min(sum+seats, MaxSeats), max(most, seats)
		}
		st.total, st.most = min(st.total, sum), min(most, MaxCount*p.Draw.Per/p.Draw.Cost)
		return true
	})
}

// countPaidOverdraft derives how far the overdraft of its payers lets a pool with a draw exceed its total.
func (b *Book) countPaidOverdraft(pool uint32, p *PoolRecord) {
	st := &b.state[pool]
	sum, most := 0, 0
	for _, payer := range b.payers(p) {
		seats := b.seatsOf(payer) * p.Draw.Per / p.Draw.Cost
		sum, most = sum+seats, max(most, seats)
	}
	st.paidOverdraft = min(st.signed+b.policyOverdraft(pool), sum, MaxSeatNumber) - st.total
	st.mostOverdrawn = min(most, MaxCount*p.Draw.Per/p.Draw.Cost)
}

// countPackages records what each package consists of.
func (b *Book) countPackages() {
	b.packages = map[featureKey]string{}
	for _, x := range b.licences {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			var parts []string
			for _, c := range e.Package.Components {
				parts = append(parts, c.Feature)
			}
			if parts != nil {
				b.packages[featureKey{x.Tenant, e.Feature}] = strings.Join(parts, ", ")
			}
		}
	}
}

// dropUnusedPools forgets pools without entitlement and without a charged seat that no booking
// names. Their seats' tokens are covered by the floor from then on.
func (b *Book) dropUnusedPools() {
	used := map[uint32]bool{}
	for _, x := range b.licences {
		x.eachLine(func(e *Entitlement, _ string) { used[b.findPool(x.poolKey(e))] = true })
	}
	b.bookings.All(func(_ uint32, r **BookingRecord) bool {
		if *r != nil {
			for _, l := range (*r).Lines {
				used[l.Pool], used[l.Payer] = true, true
			}
		}
		return true
	})
	var drop []uint32
	b.pools.All(func(i uint32, p *PoolRecord) bool {
		if p.Feature != "" && p.Charged == 0 && !used[i] {
			drop = append(drop, i)
		}
		return true
	})
	for _, i := range drop {
		p := b.pools.Edit(b.gen, i)
		k := p.feature()
		b.poolsByFeature[k] = slices.DeleteFunc(b.poolsByFeature[k], func(x uint32) bool { return x == i })
		if len(b.poolsByFeature[k]) == 0 {
			delete(b.poolsByFeature, k)
		}
		if p.Draw.Of != "" {
			k := featureKey{p.Tenant, p.Draw.Of}
			b.drawers[k] = slices.DeleteFunc(b.drawers[k], func(x uint32) bool { return x == i })
			if len(b.drawers[k]) == 0 {
				delete(b.drawers, k)
			}
		}
		b.countPool(p.Tenant, -1)
		*p = PoolRecord{}
		b.state[i] = poolState{}
		b.poolSlots.Put(i)
	}
	if len(drop) > 0 {
		b.Floor = max(b.Floor, b.High)
		b.compilePools()
		b.groupSiblings()
	}
}

// graceAlarm warns of seats that are there by grace alone.
func (st *poolState) graceAlarm(p *PoolRecord) string {
	what := fmt.Sprintf("%d seats are", st.inGrace)
	if p.Uncounted {
		what = "its licence is"
	}
	return fmt.Sprintf("feature %s: %s past the last day and usable by grace until %s; install a new licence",
		p.Feature, what, st.graceEnd.Time().Format("2006-01-02 15:04 UTC"))
}
