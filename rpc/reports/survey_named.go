package reports

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	// maxIdleUsers limits the users without a checkout that a row lists, and maxIdleInNote those that its note names.
	maxIdleUsers  = 1000
	maxIdleInNote = 50
)

// noteIdleUsers gives the rows of named products the users who have a place and no checkout, and returns a note for each.
func (s *survey) noteIdleUsers(rows []*row) (notes []string) {
	if len(s.users) >= maxSums { // further users have no number, so their checkouts are unknown
		return nil
	}
	byFeature := map[tenantFeature][]*row{}
	for _, x := range rows {
		byFeature[tenantFeature{x.Tenant, x.Feature}] = append(byFeature[tenantFeature{x.Tenant, x.Feature}], x)
	}
	for _, p := range s.places {
		candidates := byFeature[tenantFeature{p.Tenant, p.Feature}]
		at := slices.IndexFunc(candidates, func(x *row) bool {
			return x.feature != nil && x.Vendor == p.Vendor && (x.Version == "" || x.Variant == p.Variant) && s.hasNamedSeats(x)
		})
		if at < 0 {
			continue
		}
		x := candidates[at]
		idle := s.idleUsers(p, x.feature)
		if len(idle) == 0 {
			continue
		}
		x.IdleUsers = append(x.IdleUsers, idle[:min(len(idle), maxIdleUsers)]...)
		notes = append(notes, s.idleNote(p, x, idle))
	}
	return notes
}

// idleUsers returns the users with a place who have no checkout of its edition. Use without an edition counts too, because old
// records have none. The use of an excluded user is unknown.
func (s *survey) idleUsers(p lease.Places, f *featureUse) (idle []string) {
	active := map[string]bool{}
	for user, n := range s.users {
		for _, use := range []*poolUse{f.editions[p.Variant], f.editions[""]} {
			if use != nil && use.users.Bit(n) == 1 {
				active[p.NameKey(user)] = true
			}
		}
	}
	for user := range p.Users() {
		excluded := func(name string) bool { return strings.EqualFold(name, user) }
		if !active[p.NameKey(user)] && !slices.ContainsFunc(s.exclusions.users, excluded) {
			idle = append(idle, user)
		}
	}
	return idle
}

func (s *survey) idleNote(p lease.Places, x *row, idle []string) string {
	name := p.Name() + " from " + p.Vendor
	if len(s.rules) > 1 {
		name += " for tenant " + p.Tenant
	}
	names := strings.Join(idle[:min(len(idle), maxIdleInNote)], ", ")
	if more := len(idle) - maxIdleInNote; more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	note := fmt.Sprintf("These users have a place for %s, but had no checkout in the %g observed days: %s.", name, x.ObservedDays, names)
	if x.observed >= minObserved {
		note += " Unless they were named recently, give their places to others in the policy, or renew fewer seats."
	}
	return note
}
