package lease

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease/names"
)

// This file holds the policy's part of admit, and the counters of seats under MAX limits and reservations.

// admitByPolicy applies the EXCLUDE, INCLUDE and MAX rules. Seats that are reserved for the principal are
// exempt from INCLUDE and MAX.
func (ld *Ledger) admitByPolicy(req *request, x *poolRules, u usage, earlier []plan) denial {
	who := req.who
	if at := x.firstRule(RuleExclude, who.is); at >= 0 {
		r := req.refuse(Excluded, func() string {
			return fmt.Sprintf("feature %s: the policy excludes %s", x.feature, x.tenant.subjectText(at, who.Principal))
		})
		return denial{Refusal: ld.causedBy(x.rule(at), r)}
	}
	// A booking gives only some of the job's user, host and project, so the job may still match an INCLUDE rule when it
	// starts.
	if x.notIncluded(who.is) && (req.books == nil || !x.mayExempt(who.Principal)) {
		uses := ld.usesUnder(x, u, earlier, func(y *poolRules) bool { return y.notIncluded(who.is) })
		if ld.outsideReservations(req, x, uses) > 0 {
			return denial{Refusal: ld.causedBy(x.rule(int(x.rules[RuleInclude][0])), ld.refuseNotIncluded(x, who, uses))}
		}
	}
	var first denial
	for _, rule := range x.rules[RuleMax] {
		if u.seats > 0 && who.is.has(x.tenant.who[rule]) {
			uses := ld.usesUnder(x, u, earlier, func(y *poolRules) bool { return slices.Contains(y.rules[RuleMax], rule) })
			d := ld.admitByCap(req, x, rule, uses)
			d.Refusal = ld.causedBy(x.rule(int(rule)), d.Refusal)
			if d.Refusal != nil && d.Final { // waiting for another MAX limit would not help
				return d
			}
			// If the request is already waiting for one of the MAX rules, report that rule, so that the
			// request keeps its position among the rule's waiters.
			if first.Refusal == nil || d.cap != 0 && d.cap == ld.claimedCap(req) {
				first = d
			}
		}
	}
	return first
}

// usesUnder collects all seats of one feature that a request takes, for the current item and for earlier items. An
// earlier item is included only if the applies function accepts the rules of its pool.
func (ld *Ledger) usesUnder(x *poolRules, u usage, earlier []plan, applies func(*poolRules) bool) []usage {
	uses := []usage{u}
	for i := range earlier {
		for _, other := range earlier[i].uses {
			if y := ld.rulesOf(other.pool); y != nil && y.feature == x.feature && applies(y) {
				uses = append(uses, other)
			}
		}
	}
	return uses
}

func (ld *Ledger) refuseNotIncluded(x *poolRules, who matched, uses []usage) *Refusal {
	n := 0
	for _, u := range uses {
		n += u.seats + u.reused
	}
	if x.couldFill(who.is, n) == n {
		return refuse(ReservedForOthers, "feature %s: requested %s, but the policy lets %s use only reserved seats (%d free); try again later",
			x.feature, seatsText(uses[0].seats), nameOf(who.Principal), ld.ownReserved(x, who, uses[0].seats))
	}
	return refuse(NotIncluded, "feature %s: the policy limits it to certain users or hosts, and %s is not included", x.feature, nameOf(who.Principal))
}

// admitByCap applies one MAX rule. Seats in use, booked seats and earlier requests that are waiting for the
// same cap all count toward the limit.
func (ld *Ledger) admitByCap(req *request, x *poolRules, rule uint16, uses []usage) denial {
	t := x.tenant
	limit := x.tenant.policy.Rules[rule].Seats
	counted := req.Booking != "" && t.capCountsBooking(rule, ld.bookerOf(req))
	for i := range uses {
		u := &uses[i]
		u.reused = 0
		if counted {
			u.seats -= u.booked
			u.booked = 0
		}
	}
	if ld.outsideReservations(req, x, uses) == 0 {
		return denial{}
	}
	// Reserved seats count toward the MAX limit once they are in use, so include this request's reserved
	// seats.
	n := 0
	for _, u := range uses {
		n += u.seats
	}
	if n > limit {
		r := refuse(MaxReached, "feature %s: the policy limits %s to %s, but the request is for %d", x.feature, t.subjectText(int(rule), req.who.Principal), seatsText(limit), n)
		r.Final = len(x.reserve) == 0 || x.couldFill(req.who.is, n) < n
		if r.Final {
			return denial{Refusal: r}
		}
		return denial{cap: rule + 1, Refusal: r} // the request will fit once the principal's reserved seats are free
	}
	if req.books != nil && !t.capCountsBooking(rule, req.who) {
		return denial{}
	}
	share := t.capShareOf(rule, &req.who.Principal)
	held := x.underCaps.held(share)
	if held+n > limit {
		return denial{cap: rule + 1, Refusal: req.refuse(MaxReached, func() string {
			return fmt.Sprintf("feature %s: the policy limits %s to %s (%d in use or booked); try again when one is released",
				x.feature, t.subjectText(int(rule), req.who.Principal), seatsText(limit), held)
		})}
	}
	if claimed := ld.capClaimsAhead(req, uses[0].pool, share); held+claimed+n > limit {
		return denial{cap: rule + 1, Refusal: req.refuse(MaxReached, func() string {
			return fmt.Sprintf("feature %s: the policy limits %s to %s (%d in use or booked, %d held for earlier requests); try again later",
				x.feature, t.subjectText(int(rule), req.who.Principal), seatsText(limit), held, claimed)
		})}
	}
	return denial{}
}

// outsideReservations returns how many of the requested seats are not reserved for the requester. Booked and reused
// seats already count toward reservations, so the function subtracts them first to avoid counting them twice.
func (ld *Ledger) outsideReservations(req *request, x *poolRules, uses []usage) int {
	n, counted := 0, 0
	for _, u := range uses {
		n += u.seats + u.reused
		counted += u.booked + u.reused
	}
	if n == 0 || len(x.reserve) == 0 || req.probe {
		return n
	}
	if counted == 0 && x.shortfall() == 0 {
		return n
	}
	held := maps.Clone(x.held)
	added := map[class]int{}
	for _, u := range uses {
		y := ld.rulesOf(u.pool)
		own := y.classOf(req.who.is)
		if y.reservations != x.reservations || own.empty() || held[own] < u.reused {
			continue
		}
		if u.booked > 0 {
			held[y.classOf(ld.bookerOf(req).is)] -= u.booked
		}
		held[own] -= u.reused
		added[own] += u.seats + u.reused
	}
	if len(added) == 0 {
		return n
	}
	before := x.shortfall()
	if counted > 0 {
		before = x.shortOf(held)
	}
	for c, seats := range added {
		held[c] += seats
	}
	return n - (before - x.shortOf(held))
}

// borrowAllowed returns the policy's limits on borrowing from a pool. maxHours is the longest borrow period, or 0 for
// no limit. lowWater is the rule that keeps seats available for online use, or nil. When checking the license tokens
// that pay for a borrowed feature, the function skips rules that apply to all features. A general rule could otherwise
// override a more specific rule for the borrowed feature.
func (ld *Ledger) borrowAllowed(pool poolSlot, who matched, pays bool) (maxHours int, lowWater *Rule, refusal *Refusal) {
	x := ld.rulesOf(pool)
	if x == nil {
		return 0, nil, nil
	}
	lowWater = x.setting(RuleBorrowLow, who.is)
	if pays && ld.pools.At(pool).Suite { // the suite's other borrowing rules were already checked for the component
		return 0, lowWater, nil
	}
	applies := func(i uint16) bool { return !pays || x.tenant.policy.Rules[i].Feature != "" }
	if at := x.firstRule(RuleExcludeBorrow, who.is); at >= 0 {
		r := refuse(BorrowOff, "feature %s: the policy does not allow %s to borrow it", x.feature, nameOf(who.Principal))
		return 0, nil, ld.causedBy(x.rule(at), r)
	}
	if i := slices.IndexFunc(x.rules[RuleIncludeBorrow], applies); i >= 0 && x.firstRule(RuleIncludeBorrow, who.is) < 0 {
		r := refuse(BorrowOff, "feature %s: the policy limits borrowing to certain users or hosts, and %s is not included", x.feature, nameOf(who.Principal))
		return 0, nil, ld.causedBy(x.rule(int(x.rules[RuleIncludeBorrow][i])), r)
	}
	if at := x.firstRule(RuleMaxBorrow, who.is); at >= 0 && applies(uint16(at)) {
		maxHours = x.rule(at).Seats
		if maxHours == 0 {
			r := refuse(BorrowOff, "feature %s: the policy does not allow borrowing (max_borrow_hours is 0)", x.feature)
			return 0, nil, ld.causedBy(x.rule(at), r)
		}
	}
	return maxHours, lowWater, nil
}

// rule returns the rule with the given index in the tenant's policy.
func (x *poolRules) rule(at int) *Rule { return &x.tenant.policy.Rules[at] }

// mayExempt reports whether a RESERVE or INCLUDE rule could match a job once its user, host and project are all known.
func (x *poolRules) mayExempt(known Principal) bool {
	for _, k := range [...]RuleKind{RuleReserve, RuleInclude} {
		for _, i := range x.rules[k] {
			if x.tenant.policy.Rules[i].Who.mayMatch(known) {
				return true
			}
		}
	}
	return false
}

// mayMatch reports whether a rule's subject depends on a user, host or project that a booking leaves
// unspecified.
func (s Subject) mayMatch(known Principal) bool {
	switch s.Type {
	case Everybody:
		return false
	case SubjectUser, SubjectGroup:
		return known.User == ""
	case SubjectProject:
		return known.Project == ""
	case SubjectHost: // matches a host name or an IP address
		return known.Host == "" || known.IP == "" && strings.ContainsAny(s.Name, ".:*?/")
	case SubjectInternet:
		return known.IP == ""
	case SubjectHostGroup:
		return known.Host == "" || known.IP == ""
	}
	return true
}

// notIncluded reports whether the pool has INCLUDE rules and the client matches none of them.
func (x *poolRules) notIncluded(is *subjects) bool {
	return len(x.rules[RuleInclude]) > 0 && x.firstRule(RuleInclude, is) < 0
}

// subjectText describes whom a rule applies to, for use in a message to the given client.
func (t *tenantRules) subjectText(rule int, who Principal) string {
	if per := t.policy.Rules[rule].Per; per != Everybody {
		return "each " + per.String()
	}
	s := t.policy.Rules[rule].Who
	if s.Type == SubjectUser && names.User(s.Name).Matches(UserNameOf(who)) {
		return nameOf(who)
	}
	return s.String()
}

// hasCaps reports whether any MAX rule applies to the pool. The receiver may be nil.
func (x *poolRules) hasCaps() bool { return x != nil && len(x.rules[RuleMax]) > 0 }

// hasCap reports whether a MAX rule applies to the pool. The receiver may be nil.
func (x *poolRules) hasCap(rule uint16) bool {
	return x != nil && slices.Contains(x.rules[RuleMax], rule)
}

// capsOf yields the counter of each MAX rule that applies to a client in the pool.
func (x *poolRules) capsOf(who matched) iter.Seq[capShare] {
	return func(yield func(capShare) bool) {
		for _, rule := range x.rules[RuleMax] {
			if who.is.has(x.tenant.who[rule]) && !yield(x.capShareOf(rule, &who.Principal)) {
				return
			}
		}
	}
}

// capShareOf returns the counter of a MAX rule that a client's seats count toward.
func (x *poolRules) capShareOf(rule uint16, who *Principal) capShare {
	return x.tenant.capShareOf(rule, who)
}

// capLimit returns how many seats a MAX rule allows.
func (x *poolRules) capLimit(rule uint16) int { return x.tenant.policy.Rules[rule].Seats }

// capRoom returns how many more seats fit under a counter of a MAX rule. The result is negative if the limit is exceeded.
func (x *poolRules) capRoom(share capShare) int {
	return x.capLimit(share.rule) - x.underCaps.held(share)
}

// countsUnder reports whether a MAX rule counts a client's seats in the given counter.
func (x *poolRules) countsUnder(share capShare, who Principal) bool {
	t := x.tenant
	// Matching every waiter against the policy is slow, so compare the user names first.
	if r := &t.policy.Rules[share.rule]; r.Who.Type == SubjectUser && !isPattern(r.Who.Name) && !names.User(r.Who.Name).MatchesInAnyDomain(UserNameOf(who)) {
		return false
	}
	return t.capShareOf(share.rule, &who).overlaps(share) && t.match.of(who).has(t.who[share.rule])
}

// post counts n more seats of a pool toward the MAX limits and reservations of their holder. A negative n subtracts
// seats. No other function writes these counters. The seats may belong to a lease or a booking, or may be license
// tokens or suite seats that pay for a lease.
func (ld *Ledger) post(pool poolSlot, n int, who matched, booking bool) {
	x := ld.rulesOf(pool)
	if x.list != nil {
		x.postNamed(n, who.Principal)
	}
	for _, rule := range x.rules[RuleMax] {
		if who.is.has(x.tenant.who[rule]) && (!booking || x.tenant.capCountsBooking(rule, who)) {
			x.underCaps.add(x.tenant.capShareOf(rule, &who.Principal), n)
		}
	}
	if !x.counting {
		ld.markOtherVersions(pool)
	}
	c := x.classOf(who.is)
	if c.empty() {
		return
	}
	x.held[c] += n
	if x.held[c] == 0 {
		delete(x.held, c)
	}
	mayChangeShortfall := x.short > 0 || n < 0 // more seats change nothing if all reserved seats are already in use
	if !x.counting && !x.stale && mayChangeShortfall {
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
	return x != nil && (x.list != nil || len(x.rules[RuleMax])+len(x.rules[RuleReserve]) > 0)
}

// postCharge adds a charge to the counters of MAX limits and reservations (sign 1), or subtracts it (sign -1). Code
// that changes a charge must subtract it first and add it again afterward.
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
	unnamed := per == SubjectUser && booker.User == ""
	if per == SubjectHost {
		unnamed = booker.Host == ""
	}
	return !unnamed && booker.is.has(t.who[rule])
}
