package lease

import "github.com/seatkeeper/seatkeeper/lease/names"

// capShare identifies one counter of a MAX rule. A rule has a single counter, or one for each user or host if Rule.Per is set.
type capShare struct {
	rule uint16
	name string
	// domain is the domain of a host. Hosts in different domains are counted separately, and a host without one with each of them.
	domain string
	// guest is the name of a guest to whom the rule applies only because of the short name.
	guest string
}

// anyDomain stands for the counter that sums up the domains of one host name. No host has this domain, because it is in upper case.
const anyDomain = "ANY"

func (t *tenantRules) capShareOf(rule uint16, who *Principal) capShare {
	if t.match.rules != CurrentNameRules {
		return t.capShareOfV9(rule, who)
	}

	share := capShare{rule: rule}
	switch t.policy.Rules[rule].Per {
	case SubjectUser:
		share.name = t.match.countedUser(who)
		return share
	case SubjectHost:
		host := names.Host(who.Host)
		share.name, share.domain = host.Short, host.Domain
	}

	if subject := t.who[rule]; who.guest && t.match.limits.has(subject) {
		var own subjects
		if t.match.collect(who, &own); !own.has(subject) {
			share.guest = names.Fold(who.User)
		}
	}
	return share
}

// countedUser returns the name under which a cap for each user counts a client. A guest is counted separately, and so is a login that
// the policy names only with its domain.
func (m *matcher) countedUser(who *Principal) string {
	name := UserNameOf(*who)
	if name.Guest || name.Domain != "" && m.namesUser(who.User) && !m.namesUser(name.Short) {
		return names.Fold(who.User)
	}
	return name.Short
}

func (s capShare) in(domain string) capShare {
	s.domain = domain
	return s
}

// overlaps reports whether the seats of each counter count toward the other's limit.
func (s capShare) overlaps(other capShare) bool {
	return s.in("") == other.in("") && names.Name{Domain: s.domain}.Matches(names.Name{Domain: other.domain})
}

// capCounts holds the seats that count toward the MAX limits of one feature.
type capCounts map[capShare]int

func (c capCounts) add(share capShare, n int) {
	if c[share] += n; c[share] == 0 {
		delete(c, share)
	}
	if share.domain != "" && share.domain != anyDomain {
		c.add(share.in(anyDomain), n)
	}
}

// held returns the seats of all counters that overlap one.
func (c capCounts) held(share capShare) int {
	if share.domain == "" {
		return c[share] + c[share.in(anyDomain)]
	}
	return c[share] + c[share.in("")]
}
