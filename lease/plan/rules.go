package plan

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Rules are the licenses and the policy under which the requests for one feature are replayed.
type Rules struct {
	// Pools has the feature's current pools. Policy has its current rules, except for the reservations.
	Pools  []lease.PoolStatus
	Policy lease.Policy
	// Trial is an optional policy to simulate instead of the current one. It has no reservations either.
	Trial *lease.Policy
	// Reserved has the reservations of the simulated policy. Their idle seats leave no record.
	Reserved []lease.Reserved

	digest string
}

// Digest identifies everything in the rules that the need of a feature depends on. It is empty for a trial policy.
func (r *Rules) Digest() string {
	if r.digest == "" && r.Trial == nil {
		owners := r.Policy
		owners.Rules, owners.Version, owners.Text = nil, 0, ""
		owners.Groups = slices.DeleteFunc(slices.Clone(owners.Groups), func(g lease.PolicyGroup) bool {
			return !slices.ContainsFunc(r.Reserved, func(x lease.Reserved) bool {
				return x.Rule.Who.Matches(lease.Subject{Type: g.SubjectType(), Name: g.Name})
			})
		})
		r.digest = fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%#v %#v %#v", owners, r.Reserved, r.editions())))
	}
	return r.digest
}

func (r *Rules) editions() (list []lease.Edition) {
	for _, p := range r.Pools {
		list = append(list, lease.Edition{Version: p.Version, Variant: p.Variant})
	}
	return list
}

// Only returns the rules for a day on which the feature had only one edition. If the feature now has that and others, the
// reservations in the others do not count toward it.
func (r Rules) Only(e lease.Edition) Rules {
	if !slices.Contains(r.editions(), e) {
		return r
	}
	reserved := r.Reserved
	r.Reserved, r.digest = nil, ""
	for _, x := range reserved {
		x.Held = slices.DeleteFunc(slices.Clone(x.Held), func(h lease.HeldSeats) bool { return h.Edition != e && h.Edition != lease.Edition{} })
		r.Reserved = append(r.Reserved, x)
	}
	return r
}

// simulated returns the policy for a replay, without reservations.
func (r *Rules) simulated() lease.Policy { return *cmp.Or(r.Trial, &r.Policy) }

// withReservations is like simulated, and adds a rule for each reservation.
func (r *Rules) withReservations(feature string) lease.Policy {
	p := r.simulated()
	p.Rules = slices.Clip(p.Rules)
	for _, x := range r.Reserved {
		rule := x.Rule
		if len(x.Others) == 0 {
			rule.Feature = feature
			p.Rules = append(p.Rules, rule)
			continue
		}
		for _, h := range x.Held {
			rule.Feature, rule.Seats = h.Selector(feature), h.Seats
			p.Rules = append(p.Rules, rule)
		}
	}
	return p
}
