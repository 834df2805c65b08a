package lease

import (
	"maps"
	"slices"
	"time"
)

// This file applies the policy and the borrowing limits in log versions 1 to 4.

// forbidsV4 returns a refusal if the policy does not let a principal take n more seats of a pool. The
// charged argument counts the lingering or shared seats that the principal would also use. EXCLUDE
// rules are checked first, and seats that are reserved for the principal are exempt from MAX and
// INCLUDE rules.
func (ld *Ledger) forbidsV4(pool poolSlot, who matched, n, charged int) *Refusal {
	x := ld.rulesOf(pool)
	if x == nil {
		return nil
	}
	if at := x.firstRule(RuleExclude, who.is); at >= 0 {
		return refuse(Excluded, "feature %s: the policy excludes %s", x.feature, x.tenant.subjectText(at, who.Principal))
	}
	if x.notIncluded(who.is) && !x.fillsOwn(who.is, n, charged) {
		if own := x.couldFill(who.is, n+charged); own > 0 && own == n+charged {
			return refuse(ReservedForOthers, "feature %s: requested %s, but the policy lets %s use only reserved seats (%d free); try again later", x.feature, seatsText(n), nameOf(who.Principal), ld.ownReserved(x, who, n))
		}
		return refuse(NotIncluded, "feature %s: the policy limits it to certain users or hosts, and %s is not included", x.feature, nameOf(who.Principal))
	}
	own := 0
	if len(x.rules[RuleReserve]) > 0 {
		own = ld.ownReserved(x, who, n)
	}
	if own < n {
		return x.capped(x.rules[RuleMax], n-own, who)
	}
	return nil
}

// fillsOwn reports whether all seats of a request, both new and reused, are reserved for the requester.
func (x *poolRules) fillsOwn(is *subjects, n, charged int) bool {
	if len(x.rules[RuleReserve]) == 0 || n+charged == 0 {
		return false
	}
	c := x.classOf(is)
	if c.empty() || x.held[c] < charged {
		return false
	}
	return x.shortWith(c, -charged)-x.shortWith(c, n) == n+charged
}

// capped returns a refusal if n more seats would exceed one of the given MAX limits.
func (x *poolRules) capped(caps []uint16, n int, who matched) *Refusal {
	for _, i := range caps {
		if !who.is.has(x.tenant.who[i]) {
			continue
		}
		r := &x.tenant.policy.Rules[i]
		if held := x.underCaps[x.tenant.capShareOf(i, &who.Principal)]; held+n > r.Seats {
			refusal := refuse(MaxReached, "feature %s: the policy limits %s to %s (%d in use); try again when one is released", x.feature, x.tenant.subjectText(int(i), who.Principal), seatsText(r.Seats), held)
			if n > r.Seats {
				refusal = refuse(MaxReached, "feature %s: the policy limits %s to %s, but the request is for %d", x.feature, x.tenant.subjectText(int(i), who.Principal), seatsText(r.Seats), n)
				refusal.Final = true
			}
			return refusal
		}
	}
	return nil
}

// forbidTogetherV4 checks an item against the policy together with the request's earlier items. The check includes all
// seats of the same feature that the earlier items take, even those taken as license tokens or suite seats.
func (ld *Ledger) forbidTogetherV4(who matched, before []plan, p *plan) {
	if p.refusal != nil || p.held != 0 || p.seats == 0 {
		return
	}
	var others []newSeats
	for i := range before {
		if before[i].held == 0 && before[i].refusal == nil && before[i].item.Feature == p.item.Feature {
			others = append(others, newSeats{before[i].pool, before[i].seats})
		}
		if d := before[i].draw.pool; d != 0 && ld.pools.At(d).Feature == p.item.Feature {
			others = append(others, newSeats{d, before[i].draw.extra})
		}
	}
	p.refusal = ld.forbidsWithV4(newSeats{p.pool, p.seats}, who, others)
}

// forbidsWithV4 returns a refusal if the policy forbids an item's new seats in combination with the
// request's other seats of the same feature. Each rule counts only the pools that it applies to.
func (ld *Ledger) forbidsWithV4(t newSeats, who matched, others []newSeats) *Refusal {
	x := ld.rulesOf(t.pool)
	if x == nil || len(others) == 0 {
		return nil
	}
	// beyond returns how many of the requested seats fall under a rule and are not reserved for the requester.
	beyond := func(counts func(*poolRules) bool) (n int) {
		held := maps.Clone(x.held)
		for _, o := range append(others, t) {
			if y := ld.rulesOf(o.pool); y != nil && counts(y) {
				held[y.classOf(who.is)] += o.n
				n += o.n
			}
		}
		return n - (x.shortfall() - x.shortOf(held))
	}
	if x.notIncluded(who.is) && beyond(func(y *poolRules) bool { return y.notIncluded(who.is) }) > 0 {
		return refuse(NotIncluded, "feature %s: the policy limits it to certain users or hosts, and %s is not included", x.feature, nameOf(who.Principal))
	}
	for k, i := range x.rules[RuleMax] {
		if !who.is.has(x.tenant.who[i]) {
			continue
		}
		if n := beyond(func(y *poolRules) bool { return slices.Contains(y.rules[RuleMax], i) }); n > 0 {
			if r := x.capped(x.rules[RuleMax][k:k+1], n, who); r != nil {
				return r
			}
		}
	}
	return nil
}

// checkNamesV3 refuses a policy in which a feature name contains a colon. It has no effect from log version 4
// on.
func (ld *Ledger) checkNamesV3(p *Policy) *Refusal {
	for i := range p.Rules {
		if s := splitAtFirstColon(p.Rules[i].Feature); s.keyed && s.value == "" && !ld.applies(rulesSelectLines) {
			return refuse(Invalid, "feature %q is neither a name nor NAME:KEY=VALUE", p.Rules[i].Feature)
		}
	}
	return nil
}

// checkGroupNamesV4 refuses a policy in which a group and a host group have the same name. It has no effect from log
// version 5 on.
func (ld *Ledger) checkGroupNamesV4(p *Policy) *Refusal {
	if ld.applies(hostGroupsHaveOwnNames) {
		return nil
	}
	seen := map[string]bool{}
	for _, g := range p.Groups {
		if seen[p.fold(g.Name)] {
			return refuse(Invalid, "a group and a host group are both named %s, which needs log version 5; rename one of them, or finish upgrading the cluster", g.Name)
		}
		seen[p.fold(g.Name)] = true
	}
	return nil
}

// borrowRefusalV4 returns a refusal if a request may not borrow n more seats of the pool.
func (ld *Ledger) borrowRefusalV4(pool poolSlot, req *request, n int) *Refusal {
	p := ld.pools.At(pool)
	expiry := ld.poolIndex.expiry(pool)
	hours, home, refusal := ld.borrowAllowed(pool, req.who, false)
	most := time.Duration(p.Terms.BorrowHours) * time.Hour
	if hours > 0 {
		most = min(most, time.Duration(hours)*time.Hour)
	}
	switch {
	case req.who.Host == "" && req.InstanceID == "":
		return refuse(Invalid, "a borrowed seat must be bound to a host or an instance ID; specify one of them")
	case most == 0:
		return refuse(BorrowOff, "feature %s: its license does not allow borrowing", p.Feature)
	case !ld.poolIndex.valid(pool): // the lease was granted before its license ended
		return refuse(BorrowOff, "feature %s: the license of this seat has expired, or was removed or replaced; return the seat and borrow another", p.Feature)
	case refusal != nil:
		return refusal
	case req.borrow > most:
		return refuse(BorrowTooLong, "feature %s: a seat may be borrowed for at most %s", p.Feature, Plural(int(most/time.Hour), "hour"))
	case expiry != 0 && ld.Calendar()+Date(req.borrow.Milliseconds()) > expiry:
		return refuse(BorrowTooLong, "feature %s: its license expires on %s, before the borrow period would end; borrow for a shorter time", p.Feature, expiry.Time().Format(time.DateTime))
	case n > 0 && !p.Terms.Uncounted:
		seats, lent := ld.borrowableV4(pool, req.who, home)
		if lent+n <= seats && ld.pinned.borrowedInPool(pool)+n <= ld.poolIndex.total(pool) {
			return nil
		}
		return refuse(BorrowNoneLeft, "feature %s: no seat is left to borrow (%d borrowed, and the limit is %d); try again when one is returned", p.Feature, lent, max(0, seats))
	}
	return nil
}

// borrowableV4 returns how many seats may be borrowed at once and how many are currently borrowed. Both numbers include
// all pools that the borrow_low_water rule applies to.
func (ld *Ledger) borrowableV4(pool poolSlot, who matched, lowWater *Rule) (most, lent int) {
	if lowWater == nil {
		return ld.poolIndex.total(pool), ld.pinned.borrowedInPool(pool)
	}
	p := ld.pools.At(pool)
	for _, i := range ld.poolIndex.ofFeature(p.feature()) {
		if x := ld.rulesOf(i); i == pool || x.setting(RuleBorrowLow, who.is) == lowWater {
			most += ld.poolIndex.total(i)
			lent += ld.pinned.borrowedInPool(i)
		}
	}
	return most - lowWater.Seats, lent
}

// newSeats is a number of free seats that a request would take from a pool.
type newSeats struct {
	pool poolSlot
	n    int
}

// borrowedInCharge returns how many seats of a charge are borrowed. A shared seat counts once.
func (ld *Ledger) borrowedInCharge(charge chargeSlot) (n int) {
	for _, slot := range ld.members(charge) {
		if p := ld.pinAt(slot); p != nil && p.Kind == PinBorrowed {
			n = max(n, int(ld.leases.At(slot).Count))
		}
	}
	return n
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
				ownSeats := k == last && i == pool
				if i != 0 && !ownSeats && ld.pools.At(i).Feature == x.feature {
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
			if !x.tenant.capCountsBooking(rule, who) {
				continue
			}
			booked := ld.bookedUnderCap(ld.pools.At(pool).feature(), rule, who.Principal)
			held := x.underCaps[x.tenant.capShareOf(rule, &who.Principal)]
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
