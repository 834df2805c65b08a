package lease_test

import (
	"cmp"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// This file is the part of the ledger's reference model that evaluates policies. Unlike the ledger, it uses no indexes,
// flow algorithm or counters. It reads the seats in use from the list of leases, and fills reservations one seat at a time.

// matchesSubject reports whether a principal matches the subject of a rule.
func matchesSubject(who lease.Principal, s lease.Subject) bool {
	switch s.Type {
	case lease.SubjectUser:
		return who.User == s.Name
	case lease.SubjectHost:
		return who.Host == s.Name
	case lease.SubjectGroup:
		members := map[string][]string{"odd": {"u1", "u3"}, "low": {"u0", "u1", "u2"}}
		return slices.Contains(members[s.Name], who.User)
	}
	return true
}

// featureState is the model's view of one feature.
type featureState struct {
	policy   lease.Policy
	status   lease.PoolStatus
	leases   []lease.Lease // oldest first, which is the order in which lingering seats are reused
	capacity int           // seats that may be used, overdraft included
	// charges has the seat count and the first holder of each charge (a group of seats that leases share), by charge ID.
	charges map[uint32]charge
}

type charge struct {
	who   lease.Principal
	seats int
}

func featureStateOf(pools []lease.PoolStatus, all []lease.Lease, policy lease.Policy, name string) featureState {
	s := featureState{policy: policy, charges: map[uint32]charge{}}
	for _, p := range pools {
		if p.Feature == name {
			s.status = p
		}
	}
	allowed := 0
	for _, x := range s.policy.Rules {
		if x.Kind == lease.RuleMaxOverdraft && x.Feature == name {
			allowed = min(x.Seats, s.status.LicensedOverdraft)
			break
		}
	}
	s.capacity = s.status.Total + allowed
	for _, l := range all {
		if l.Feature == name {
			s.leases = append(s.leases, l)
		}
		c, known := s.charges[l.Charge]
		if !known {
			c.who = l.Principal
		}
		c.seats = max(c.seats, cost(l.Feature, l.Count, name))
		s.charges[l.Charge] = c
	}
	slices.SortFunc(s.leases, func(x, y lease.Lease) int { return cmp.Compare(x.ID, y.ID) })
	return s
}

// unfilled returns how many reserved seats of the feature would not be in use by their owners if who held n more seats.
func (s *featureState) unfilled(who lease.Principal, n int) (left int) {
	var slots []lease.Subject // one for each reserved seat
	room := s.status.Total
	for _, x := range s.policy.Rules {
		if x.Kind == lease.RuleReserve && x.Feature == s.status.Feature {
			for range min(x.Seats, room) {
				slots = append(slots, x.Who)
			}
			room -= min(x.Seats, room)
		}
	}
	var seats []lease.Principal
	for _, c := range s.charges {
		for range c.seats {
			seats = append(seats, c.who)
		}
	}
	for range n {
		seats = append(seats, who)
	}
	// owner[i] is 1 plus the index of the seat in use that fills reserved seat i, or 0 if no seat fills it.
	owner := make([]int, len(slots))
	var place func(seat int, seen []bool) bool
	place = func(seat int, seen []bool) bool {
		for i, slot := range slots {
			if seen[i] || !matchesSubject(seats[seat], slot) {
				continue
			}
			seen[i] = true
			if owner[i] == 0 || place(owner[i]-1, seen) {
				owner[i] = seat + 1
				return true
			}
		}
		return false
	}
	filled := 0
	for seat := range seats {
		if place(seat, make([]bool, len(slots))) {
			filled++
		}
	}
	return len(slots) - filled
}

// covers reports whether a lingering lease fits beside the other leases. "In a reduced pool, they cover the lingering leases that
// end last."
func (s *featureState) covers(own lease.Lease) bool {
	room := s.capacity
	var idle []lease.Lease
	for _, l := range s.leases {
		if l.State == lease.Lingering {
			idle = append(idle, l)
		} else {
			room -= l.Count
		}
	}
	slices.SortFunc(idle, func(x, y lease.Lease) int {
		return cmp.Or(cmp.Compare(y.Deadline, x.Deadline), cmp.Compare(y.ID, x.ID))
	})
	for _, l := range idle {
		if l.ID == own.ID {
			break
		}
		if l.Count <= room {
			room -= l.Count
		}
	}
	return own.Count <= room
}

// expectedReason returns the reason for which a checkout of n seats by the principal must be refused, or "" if it must be
// granted.
func (s *featureState) expectedReason(who lease.Principal, n int) lease.Reason {
	if n > s.capacity {
		return lease.TooManyRequested
	}
	charged := 0
	for _, c := range s.charges {
		charged += c.seats
	}
	asked, without := n, *s
	for _, l := range s.leases { // a user gets back seats that linger after the user's check-in, unless they are in excess
		if l.State == lease.Lingering && l.Principal == who && s.covers(l) {
			n = max(0, n-s.charges[l.Charge].seats)
			without.charges = maps.Clone(s.charges)
			without.charges[l.Charge] = charge{who, s.charges[l.Charge].seats - (asked - n)}
			break
		}
	}
	if len(s.rulesFor(lease.RuleExclude, who)) > 0 {
		return lease.Excluded
	}
	before, after := s.unfilled(who, 0), s.unfilled(who, n)
	if own := without.unfilled(who, 0) - after; own < asked && s.notIncluded(who) {
		nobody := *s
		nobody.charges = nil
		if nobody.unfilled(who, 0)-nobody.unfilled(who, asked) == asked {
			return lease.ReservedForOthers // the principal has enough reserved seats, but they are in use
		}
		return lease.NotIncluded // a user who is not on the allow list may use only seats reserved for that user
	}
	if own := before - after; own < n {
		for _, x := range s.rulesFor(lease.RuleMax, who) {
			if s.heldBy(x.Who)+n > x.Seats {
				return lease.MaxReached
			}
		}
	}
	switch {
	case n > 0 && charged+n > s.capacity:
		return lease.NoSeats
	case n > 0 && charged+n+after > max(s.capacity, charged+before):
		return lease.ReservedForOthers
	}
	return ""
}

// draftCost is the number of license tokens ("units") that a seat of draft costs.
const draftCost = 2

// cost returns how many seats or license tokens a checkout of count seats of the feature takes from the given pool.
func cost(feature string, count int, pool string) int {
	switch {
	case feature == pool:
		return count
	case feature == "draft" && pool == "units":
		return draftCost * count
	}
	return 0
}

// rulesFor lists the rules of a kind that apply to the feature and the principal.
func (s *featureState) rulesFor(kind lease.RuleKind, who lease.Principal) (list []lease.Rule) {
	for _, x := range s.policy.Rules {
		if x.Kind == kind && (x.Feature == "" || x.Feature == s.status.Feature) && matchesSubject(who, x.Who) {
			list = append(list, x)
		}
	}
	return list
}

// notIncluded reports whether the feature has an allow list without the principal.
func (s *featureState) notIncluded(who lease.Principal) bool {
	return len(s.rulesFor(lease.RuleInclude, who)) == 0 &&
		slices.ContainsFunc(s.policy.Rules, func(x lease.Rule) bool { return x.Kind == lease.RuleInclude && x.Feature == s.status.Feature })
}

func (s *featureState) heldBy(subject lease.Subject) (n int) {
	for _, c := range s.charges {
		if matchesSubject(c.who, subject) {
			n += c.seats
		}
	}
	return n
}
