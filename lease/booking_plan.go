package lease

import (
	"slices"
	"strings"
	"time"
)

// bookingsFenced refuses a booking request while any of the tenant's features is blocked after a
// restore.
func (ld *Ledger) bookingsFenced(tenant string) *Refusal {
	left := ld.FenceLeft(tenant)
	if left <= 0 {
		return nil
	}
	r := refuse(Overloaded, "the cluster was restored from a backup; bookings resume in %v", left.Round(time.Second))
	r.RetryAfter = left
	return r
}

// planBookingReclaiming is like planBooking, but reclaims expired leases before it refuses the booking for lack
// of seats.
func (ld *Ledger) planBookingReclaiming(req *request) (lines []BookedLine, refusal *Refusal) {
	decided := func() bool {
		lines, refusal = ld.planBooking(req)
		return refusal == nil || !reclaimHelps(refusal)
	}
	if !decided() && !ld.reclaimFor(req, decided) {
		return nil, reclaimBacklog()
	}
	return lines, refusal
}

// planBooking chooses the seats for a booking, as it would for a checkout that shares no seats. If an item is refused,
// planBooking returns the items before it together with the refusal.
func (ld *Ledger) planBooking(req *request) (lines []BookedLine, refusal *Refusal) {
	if !ld.applies(oneAdmissionPath) {
		return ld.planBookingV4(req)
	}
	plans, refusal := ld.planCheckout(req, nil)
	for _, p := range plans {
		if p.refusal == nil {
			lines = append(lines, BookedLine{Item: p.item, Pool: uint32(p.pool), Payer: uint32(p.draw.pool)})
		}
	}
	return lines, refusal
}

// bookable returns the pools in which an item can be booked, lowest version first. Components of suites are left out,
// because a suite seat belongs to one user, who is not known when the booking is made.
func (ld *Ledger) bookable(tenant string, it Item) ([]poolSlot, *Refusal) {
	pools, r := ld.fittingPools(tenant, it)
	if r != nil {
		return nil, r
	}
	suite, largest := ld.pools.At(pools[0]).Draw.Of, 0
	pools = slices.DeleteFunc(pools, func(i poolSlot) bool { return ld.pools.At(i).Draw.Suite })
	if len(pools) == 0 {
		return nil, refuse(Invalid, "feature %s cannot be booked, because it is a component of the suite %s, and a suite seat belongs to the user who checks it out; let the job wait for it instead (wait_ms, --wait)", it.Feature, suite)
	}
	for _, i := range pools {
		largest = max(largest, ld.largestCheckout(i))
	}
	if it.Count > largest {
		return nil, refuse(TooManyRequested, "feature %s: requested %s, but at most %d can be booked, because the seats of a suite cannot be booked", it.Feature, seatsText(it.Count), largest)
	}
	return pools, nil
}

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
