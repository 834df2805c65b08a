package lease

import (
	"cmp"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// This file counts the seats that the installed licenses give each pool.

// poolState holds the derived data of one pool.
type poolState struct {
	total   int
	expiry  Date // the last expiry of the valid lines, or else of the expired ones, or else of the future ones; 0 means never
	zone    int  // UTC offset of expiry; see Entitlement.Zone
	expired bool // an entitlement has expired
	early   bool // an entitlement is not valid yet
	seats   table.Numbers[uint32]
	// overdraft is how many seats beyond total a policy may allow. It is the sum of the overdrafts of the
	// currently valid entitlements.
	overdraft int
	valid     bool           // an entitlement is currently valid
	inGrace   int            // seats that have expired but are still usable during their grace days
	graceEnd  Date           // when the first of those seats has no grace days left
	most      int            // the most seats that a single license token or suite pool can pay for
	packages  []string       // the packages that currently provide seats
	lines     []*Entitlement // the currently valid license lines; a package stands in for its components
	ends      []End
	license   string // ID of the first license with a line for this pool, valid or not
	allLines  int    // number of license lines for this pool, valid or not
	// supersededLines is how many of those lines are superseded.
	supersededLines int
	listing         listing
	// signed is the total count of the valid license lines, even if the license tokens or suite seats cannot pay for
	// that many seats. expiring lists the dates on which the valid license lines expire.
	signed   int
	expiring []expiringSeats
	// paidOverdraft and mostOverdrawn apply to a feature that costs license tokens or suite seats. paidOverdraft is how
	// many seats the pool may grant above its total. mostOverdrawn is the most seats that one token or suite pool can
	// pay for, including its overdraft.
	paidOverdraft, mostOverdrawn int
	// payable is how many seats the license tokens or suite seats could pay for if a policy allowed their whole overdraft.
	payable int
	// origin and sources are allocated again whenever the seats are recounted, because earlier responses still point to
	// the old values.
	origin  *Origin
	sources []Source
	// attributes is empty unless the valid license lines have different attributes.
	attributes SeatAttributes
	// provenances has one element, unless licenses that were installed before log version 5 share the pool.
	provenances []Provenance
	holding
	// mirrored is nil unless the seats belong to a third-party license server.
	mirrored *mirrorGroup
}

// licensed reports whether an installed license has a line for the pool, whether or not it is currently valid.
func (st *poolState) licensed() bool { return st.valid || st.expired || st.early }

// earlierDate returns the earlier of two dates, where 0 means never.
func earlierDate(x, y Date) Date {
	if x == 0 || y != 0 && y < x {
		return y
	}
	return x
}

// countTotals computes how many seats each of a tenant's pools has now, and the date of the next change. If a pool has
// more seats in use than its new total, the existing leases stay valid, and the pool grants no seats until enough have
// been released.
func (ld *Ledger) countTotals(tenant string) {
	c := ld.poolIndex.catalogs[tenant]
	licenses := ld.licensesOf(tenant)
	now := ld.Header.Calendar
	origins := make([]Origin, len(c.pools))
	for n, i := range c.pools {
		origins[n].Variant = ld.pools.At(i).Variant
		ld.poolIndex.states[i] = poolState{seats: ld.poolIndex.states[i].seats, origin: &origins[n]}
	}
	c.nextDate = 0
	c.packages = map[string]*Entitlement{}
	c.superseded = ld.superseded(tenant, licenses)
	var announced []*Cutoff
	for _, x := range ld.cutoffsOf(tenant) {
		if x.Start <= now {
			continue
		}
		c.nextDate = earlierDate(c.nextDate, x.Start)
		if ld.applies(cutoffsEndTerms) {
			announced = append(announced, x)
		}
	}
	superseding := supersessionsIn(licenses, announced)
	terms := make([]termSeats, 0, countLines(licenses...))
	renewed := ld.renewedInGrace(licenses, c.superseded)
	for position, x := range licenses {
		provenance := x.Provenance()
		var entries entryCounter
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
			end := endOfLine(x, e, superseding)
			t := termOf(x, e, stands, superseding)
			grace := renewed[e]
			e.eachLine(func(line *Entitlement, pkg string) {
				terms = append(terms, ld.termSeatsOf(t, x, e, line, pkg))
				pool := terms[len(terms)-1].pool
				st := &ld.poolIndex.states[pool]
				st.license = cmp.Or(st.license, x.ID)
				st.allLines++
				if !slices.Contains(st.provenances, provenance) {
					st.provenances = append(st.provenances, provenance)
				}
				st.addSource(x, line, stands) // programs verify seats from before the renewal against the whole line
				line, provides := grace.next(line, stands)
				st.add(line, pkg, provides)
				if provides != Valid && provides != InGrace {
					return
				}
				st.lines = append(st.lines, e)
				st.addTerm(line, end)
				st.listing.license = cmp.Or(st.listing.license, int32(position+1))
				if len(ld.poolIndex.ofFeature(featureKey{tenant, line.Feature})) > 1 {
					st.listing.entry = max(st.listing.entry, entries.numberOf(line))
				}
			})
		}
	}
	for _, i := range c.pools {
		ld.poolIndex.states[i].sortTerms()
		ld.poolIndex.states[i].attributes.Assign()
		ld.boundByPayers(i)
	}
	ld.countEnds(terms)
	for _, i := range c.pools {
		ld.countExternalTotal(i)
	}
}

func (st *poolState) add(e *Entitlement, pkg string, s Standing) {
	expiresLater := st.expiry != 0 && (e.Expiry == 0 || e.Expiry > st.expiry)
	switch s {
	case Expired:
		if !st.valid && (!st.expired || expiresLater) {
			st.expiry = e.Expiry
			st.zone = e.Zone
		}
		st.expired = true
		return
	case NotYet:
		if !st.valid && !st.expired && (!st.early || expiresLater) {
			st.expiry = e.Expiry
			st.zone = e.Zone
		}
		st.early = true
		return
	case Superseded:
		st.supersededLines++
		return
	}
	if !st.valid || expiresLater {
		st.expiry = e.Expiry
		st.zone = e.Zone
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
	p := ld.pools.At(pool)
	st := &ld.poolIndex.states[pool]
	if p.Draw.Of == "" || !st.valid {
		return
	}
	sum, most := 0, 0
	for _, t := range ld.payers(p) {
		seats := ld.poolIndex.states[t].total * p.Draw.Per / p.Draw.Cost
		sum = min(sum+seats, MaxSeats)
		most = max(most, seats)
		overdrawn := ld.poolIndex.states[t].total + ld.poolIndex.states[t].overdraft
		st.payable = min(st.payable+overdrawn*p.Draw.Per/p.Draw.Cost, MaxSeatNumber)
	}
	st.total = min(st.total, sum)
	st.most = min(most, MaxCount*p.Draw.Per/p.Draw.Cost)
}

// countPaidOverdraft computes the overdraft of a feature that costs license tokens or suite seats. The result takes the
// overdraft of those tokens or suite seats into account.
func (ld *Ledger) countPaidOverdraft(pool poolSlot, p *PoolRecord) {
	st := &ld.poolIndex.states[pool]
	sum, most := 0, 0
	for _, payer := range ld.payers(p) {
		seats := ld.seatsOf(payer) * p.Draw.Per / p.Draw.Cost
		sum += seats
		most = max(most, seats)
	}
	st.paidOverdraft = min(st.signed+ld.policyOverdraft(pool), sum, MaxSeatNumber) - st.total
	st.mostOverdrawn = min(most, MaxCount*p.Draw.Per/p.Draw.Cost)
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
	st.signed += seats
	if end != 0 {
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

// endOfLine returns when a license line expires or is superseded, or 0 if neither happens.
func endOfLine(x *License, e *Entitlement, superseding supersessions) Date {
	if s := superseding.after(x, e); s != nil {
		return earlierDate(e.Expiry, s.start)
	}
	return e.Expiry
}

// largestCheckout returns the most seats that one checkout can get from the pool.
func (ld *Ledger) largestCheckout(i poolSlot) int {
	st := &ld.poolIndex.states[i]
	switch {
	case st.mostOverdrawn > 0 && ld.applies(overdraftOfPayers):
		return min(ld.seatsOf(i), st.mostOverdrawn)
	case st.most > 0:
		return min(st.total+ld.overdraft(i), st.most)
	case ld.pools.At(i).Uncounted:
		return MaxUncounted
	}
	return ld.seatsOf(i) - ld.headroomOf(i)
}

// hasSeats reports whether a pool has any seat, whether it is free or not.
func (ld *Ledger) hasSeats(pool poolSlot) bool {
	st := &ld.poolIndex.states[pool]
	return st.total > 0 || st.paidOverdraft > 0 && ld.applies(overdraftOfPayers)
}

// MaxUncounted bounds the seats in one checkout of an uncounted feature. The ledger tracks each uncounted seat in order
// to report usage, so an unlimited checkout could exhaust the server's memory.
const MaxUncounted = 10_000

// overdraft returns how many seats beyond its total a pool may grant.
func (ld *Ledger) overdraft(pool poolSlot) int {
	if ld.pools.At(pool).Draw.Of != "" && ld.applies(overdraftOfPayers) {
		return ld.poolIndex.states[pool].paidOverdraft
	}
	return ld.policyOverdraft(pool)
}

// valid reports whether a license line of the pool is currently valid.
func (x *poolIndex) valid(pool poolSlot) bool { return x.states[pool].valid }

// licensed reports whether an installed license has a line for the pool, whether or not it is currently valid.
func (x *poolIndex) licensed(pool poolSlot) bool { return x.states[pool].licensed() }

// invalidLines reports whether the pool has license lines that have expired, and lines that are not valid yet.
func (x *poolIndex) invalidLines(pool poolSlot) (expired, early bool) {
	return x.states[pool].expired, x.states[pool].early
}

// total returns the seats that the pool's valid license lines provide.
func (x *poolIndex) total(pool poolSlot) int { return x.states[pool].total }

// licensedOverdraft returns how many seats beyond its total the pool's licenses let a policy allow.
func (x *poolIndex) licensedOverdraft(pool poolSlot) int { return x.states[pool].overdraft }

// expiry returns when the last valid license line of the pool expires, or 0 if one never does.
func (x *poolIndex) expiry(pool poolSlot) Date { return x.states[pool].expiry }

// validLines returns the pool's valid license lines. A package stands for its components.
func (x *poolIndex) validLines(pool poolSlot) []*Entitlement { return x.states[pool].lines }

// lineCount returns the number of the pool's license lines, valid or not.
func (x *poolIndex) lineCount(pool poolSlot) int { return x.states[pool].allLines }

// provenances returns who signed the pool's licenses, and whether they are bound.
func (x *poolIndex) provenances(pool poolSlot) []Provenance { return x.states[pool].provenances }

// sold sums up the pool's license lines.
func (x *poolIndex) sold(pool poolSlot) sold {
	return sold{x.states[pool].signed, x.states[pool].supersededLines}
}

// listing returns where the pool's valid licenses list it.
func (x *poolIndex) listing(pool poolSlot) listing { return x.states[pool].listing }

// expiryDates appends the dates on which the pool's valid license lines expire.
func (x *poolIndex) expiryDates(dates []Date, pool poolSlot) []Date {
	for _, line := range x.states[pool].expiring {
		dates = append(dates, line.end)
	}
	return dates
}

// setReported gives a pool the total and the expiry dates that a mirror reports for it.
func (x *poolIndex) setReported(pool poolSlot, total int, ends []ExternalEnd) {
	st := &x.states[pool]
	st.valid = true
	st.total = total
	st.signed = total
	st.expiry = 0
	st.zone = 0
	st.ends = nil
	for _, end := range ends {
		st.expiry = end.At
		st.zone = end.Zone
		if end.At != 0 {
			st.ends = append(st.ends, End{Seats: end.Seats, At: end.At, Zone: end.Zone})
		}
	}
	st.origin = &Origin{End: st.expiry}
}

// someExpireBy reports whether a valid license line of one of the pools expires by a date.
func (x *poolIndex) someExpireBy(pools []poolSlot, date Date) bool {
	return slices.ContainsFunc(pools, func(i poolSlot) bool {
		lines := x.states[i].expiring
		return len(lines) > 0 && lines[0].end <= date
	})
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
