package model

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// Means reports whether a policy rule applies to a user.
func Means(p *history.PolicyText, r *history.PolicyRule, user string) bool {
	switch r.WhoType {
	case "":
		return true
	case "user":
		return history.SameUser(r.Who, user)
	case "group":
		return slices.ContainsFunc(p.Groups, func(g history.PolicyGroup) bool { return g.Name == r.Who && isMember(g, user) })
	}
	return false
}

func isMember(g history.PolicyGroup, user string) bool {
	return slices.ContainsFunc(g.Members, func(member string) bool { return history.SameUser(member, user) })
}

// Rules returns the policy's rules of the given kind that apply to a feature.
func Rules(p *history.PolicyText, kind, feature string) (list []*history.PolicyRule) {
	if p == nil {
		return nil
	}
	for i := range p.Rules {
		if r := &p.Rules[i]; r.Kind == kind && (r.Feature == "" || r.Feature == feature) {
			list = append(list, r)
		}
	}
	return list
}

// Named reports whether the current policy has a rule of the given kind that applies to the user and feature.
func (acc *Account) Named(kind, feature, user string) bool {
	return slices.ContainsFunc(Rules(acc.Policy, kind, feature), func(r *history.PolicyRule) bool { return Means(acc.Policy, r, user) })
}

// EverNamed reports whether any policy of the run has a rule of the given kind that applies to the user and feature.
func (acc *Account) EverNamed(kind, feature, user string) bool {
	return slices.ContainsFunc(acc.policies, func(p *history.PolicyText) bool {
		return slices.ContainsFunc(Rules(p, kind, feature), func(r *history.PolicyRule) bool { return Means(p, r, user) })
	})
}

// Priority returns the queue priority that a policy gives to a user's requests.
func Priority(p *history.PolicyText, user string) int {
	most, found := 0, false
	if p != nil {
		for _, g := range p.Groups {
			if g.Priority != 0 && isMember(g, user) && (!found || g.Priority > most) {
				most, found = g.Priority, true
			}
		}
	}
	return most
}

// Priorities returns the lowest and the highest queue priority that a user has during the run.
func (acc *Account) Priorities(user string) (low, high int) {
	for _, p := range acc.policies {
		n := Priority(p, user)
		low, high = min(low, n), max(high, n)
	}
	return low, high
}

// seatsByUser counts the seats of a feature that each user holds or has booked.
func (acc *Account) seatsByUser(feature string) map[string]int {
	seats := map[string]int{}
	for _, p := range acc.Leases {
		if p.Feature == feature {
			seats[p.User] += p.Count
		}
	}
	for _, x := range acc.Bookings {
		if x.Until > acc.Now {
			seats[x.User] += x.Count[feature] - x.Used[feature]
		}
	}
	return seats
}

// Held returns how many seats of a feature the users covered by a policy rule hold or have booked.
func (acc *Account) Held(r *history.PolicyRule, feature string) (n int) {
	for user, seats := range acc.seatsByUser(feature) {
		if Means(acc.Policy, r, user) {
			n += seats
		}
	}
	return n
}

// Unfilled returns how many reserved seats their owners have neither checked out nor booked. Each seat that a user
// holds counts toward at most one reservation. Unfilled assigns the held seats to reservations so that as few reserved
// seats as possible remain unused.
func (acc *Account) Unfilled(feature string) int {
	list := Rules(acc.Policy, "reserve", feature)
	if len(list) == 0 {
		return 0
	}
	var wanted []*history.PolicyRule // one element per reserved seat
	left := 0
	if p := acc.Pools[feature]; p != nil {
		left = p.Total
	}
	for _, r := range list {
		for range min(r.Seats, left) {
			wanted = append(wanted, r)
			left--
		}
	}
	filled := make([]string, len(wanted)) // the user who fills each reserved seat
	n := len(wanted)
	for user, seats := range acc.seatsByUser(feature) {
		for range seats {
			if acc.fills(user, wanted, filled, make([]bool, len(wanted))) {
				n--
			}
		}
	}
	return n
}

// fills assigns one more of the user's held seats to a reserved seat. If necessary, fills moves earlier assignments
// along an augmenting path, as in bipartite matching.
func (acc *Account) fills(user string, wanted []*history.PolicyRule, filled []string, tried []bool) bool {
	for i, r := range wanted {
		if tried[i] || !Means(acc.Policy, r, user) {
			continue
		}
		tried[i] = true
		if filled[i] == "" || acc.fills(filled[i], wanted, filled, tried) {
			filled[i] = user
			return true
		}
	}
	return false
}

// MayHave reports whether a queued request would get the feature if enough seats were free. The queue entry must not
// have expired, and no policy rule may block the user.
func (acc *Account) MayHave(x *Place, feature string) bool {
	return !acc.Over(x) && !acc.EverNamed("max", feature, x.User) && !acc.EverNamed("include", feature, x.User) && !acc.Named("exclude", feature, x.User)
}
