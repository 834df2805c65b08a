package invariants

import (
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// A site is a test cluster with several pools of the feature "cad", and policy rules that apply to some of those pools. The
// cluster's licenses never change.
type site struct {
	*cluster
	pools []sitePool
	rules []siteRule
}

// A sitePool is the seats of one vendor, variant and version.
type sitePool struct {
	selection
	total int
}

// A selection is a filter for pools. An empty field matches every pool.
type selection struct{ vendor, variant, version string }

// A siteRule is a policy rule for one user and some pools.
type siteRule struct {
	kind  lease.RuleKind
	on    selection
	user  string
	seats int
}

func (r *run) newSite(share lease.ShareRule) *site {
	s := &site{cluster: r.newClusterWith(accountChecks | consistencyChecks)}
	for n := range r.Between(2, 4) {
		p := sitePool{selection{pick(r, "acme", "acme", "beta"), pick(r, "basic", "pro"), pick(r, "1", "2")}, r.Between(1, 3)}
		if slices.ContainsFunc(s.pools, func(other sitePool) bool { return other.selection == p.selection }) {
			continue
		}
		line := seats("cad", p.total)
		line.Variant = p.variant
		line.Version = p.version
		line.Share = share
		s.must(install(tenant, p.vendor, fmt.Sprint("file-", n), line))
		s.pools = append(s.pools, p)
	}
	return s
}

// somePools returns a selection that matches at least one pool.
func (s *site) somePools() selection {
	p := pick(s.run, s.pools...)
	choices := []selection{{vendor: p.vendor}, {version: p.version}}
	if s.run.version >= 6 {
		choices = append(choices, selection{variant: p.variant}, p.selection)
	}
	return pick(s.run, choices...)
}

func (x selection) matches(p sitePool) bool {
	return (x.vendor == "" || x.vendor == p.vendor) && (x.variant == "" || x.variant == p.variant) && (x.version == "" || x.version == p.version)
}

// String formats the pool filter in the syntax of a policy rule, such as "cad:VERSION=2".
func (x selection) String() string {
	text := "cad"
	for _, term := range [][2]string{{"VARIANT", x.variant}, {"VERSION", x.version}, {"VENDOR", x.vendor}} {
		if term[1] != "" {
			text += ":" + term[0] + "=" + term[1]
		}
	}
	return text
}

// accessRules returns random include and exclude rules.
func (s *site) accessRules() (rules []siteRule) {
	for range s.run.IntN(4) {
		kind := pick(s.run, lease.RuleExclude, lease.RuleExclude, lease.RuleInclude)
		rules = append(rules, siteRule{kind: kind, on: s.somePools(), user: pick(s.run, users...)})
	}
	return rules
}

func (s *site) apply(rules []siteRule) result {
	s.rules = rules
	var list []lease.Rule
	for _, x := range rules {
		list = append(list, lease.Rule{Kind: x.kind, Feature: x.on.String(), Who: user(x.user), Seats: x.seats})
	}
	return s.must(policy(tenant, list...))
}

func (s *site) item(count int) lease.Item {
	item := cad(count)
	item.Version = pick(s.run, "", "", "", "2")
	item.Accept.Variant = pick(s.run, "", "", "", "basic", "pro")
	return item
}

// serves reports whether a pool has the version and variant that an item asks for.
func (p sitePool) serves(item lease.Item) bool {
	return versionNumber(item.Version) <= versionNumber(p.version) && selection{variant: item.Accept.Variant}.matches(p)
}

// allows reports whether the include and exclude rules let a user into a pool.
func (s *site) allows(name string, p sitePool) bool {
	restricted, included := false, false
	for _, x := range s.rules {
		switch {
		case !x.on.matches(p):
		case x.kind == lease.RuleExclude && x.user == name:
			return false
		case x.kind == lease.RuleInclude:
			restricted = true
			included = included || x.user == name
		}
	}
	return included || !restricted
}

func (s *site) poolOf(h *holding) sitePool {
	at := slices.IndexFunc(s.pools, func(p sitePool) bool { return p.selection == selection{h.vendor, h.variant, h.version} })
	require(at >= 0, "lease %v has a seat of %v, version %s, which nobody has licensed", h.ID, h.family, h.version)
	return s.pools[at]
}

// seatsIn returns how many seats a user holds in the selected pools. An empty name counts the seats of all users.
func (s *site) seatsIn(pools selection, name string) (n int) {
	counted := map[int]bool{} // keyed by the ID of a group of seats, so that shared seats count once
	for _, h := range s.held {
		if pools.matches(s.poolOf(h)) && (name == "" || h.who.User == name) && !counted[h.charge] {
			counted[h.charge] = true
			n += h.count
		}
	}
	return n
}

func (s *site) free(p sitePool) int { return p.total - s.seatsIn(p.selection, "") }

// checkInAny checks in a random lease, if there is one.
func (s *site) checkInAny() (done result) {
	if h := pick(s.run, s.held...); h != nil {
		done = s.must(client{number: h.client}.checkIn())
	}
	return done
}
