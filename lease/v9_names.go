package lease

import (
	"cmp"
	"net/netip"
	"strings"
)

// This file has the comparisons of names from before log version 10. They were exact, except in the rules of a policy, which ignored
// the case and the domain of a user from version 9 on, and in mirrors.

// localNameV9 returns a login without its domain, which has the form DOMAIN\name or name@domain.
func localNameV9(login string) string {
	name, _, _ := strings.Cut(login[strings.LastIndexByte(login, '\\')+1:], "@")
	return cmp.Or(name, login)
}

// spellingsV9 returns the names under which a policy can list a login, in lower case. The second has no domain, unless it is a guest's.
func (p *Principal) spellingsV9() (full, local string) {
	full = strings.ToLower(p.User)
	if p.guest {
		return full, full
	}
	return full, localNameV9(full)
}

// collectShortUserV9 adds the subjects that match a login without its domain.
func (m *nameIndex) collectShortUserV9(who *Principal, set *subjects) {
	if full, local := who.spellingsV9(); local != full {
		m.collectName(SubjectUser, local, set)
	}
}

func (t *tenantRules) capShareOfV9(rule uint16, who *Principal) capShare {
	r := &t.policy.Rules[rule]
	name := who.User
	switch {
	case r.Per == Everybody:
		return capShare{rule: rule}
	case r.Per == SubjectHost:
		name = who.Host
	case t.match.rules == nameRulesV9:
		full, local := who.spellingsV9()
		name = local
		if full != local && t.match.namesUser(full) && !t.match.namesUser(local) {
			name = full
		}
	}

	if t.policy.foldsFor(r.Vendor) {
		name = strings.ToLower(name)
	}
	return capShare{rule: rule, name: name}
}

func (u *userNames) keyOfClientV9(who Principal) string {
	if u.rules == exactNames {
		return u.key(who.User)
	}
	full, local := who.spellingsV9()
	if _, known := u.number[full]; known {
		return full
	}
	return local
}

func jobNameOfV9(who Principal) jobName {
	host := who.Host
	if _, err := netip.ParseAddr(host); err != nil {
		host, _, _ = strings.Cut(host, ".")
	}
	return jobName{strings.ToLower(who.User[strings.LastIndex(who.User, `\`)+1:]), strings.ToLower(host)}
}
