package lease

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// One person's name has several spellings. A policy ignores the case of a user name, and the domain of a login that a client
// reports itself. In a verified name, the domain can mark a guest.

// localName returns a login without its domain, which has the form DOMAIN\name or name@domain.
func localName(login string) string {
	name, _, _ := strings.Cut(login[strings.LastIndexByte(login, '\\')+1:], "@")
	return cmp.Or(name, login)
}

// Spellings returns the names under which a policy can list a reported login, in lower case. The second has no domain.
func Spellings(login string) (full, local string) {
	full = strings.ToLower(login)
	return full, localName(full)
}

// spellings is like Spellings, but keeps the domain of a guest in both names.
func (p *Principal) spellings() (full, local string) {
	full, local = Spellings(p.User)
	if p.guest {
		return full, full
	}
	return full, local
}

// withVerifiedUser returns the identity of a client whose credentials prove its user.
func (h *Header) withVerifiedUser(p Principal) Principal {
	p.guest = h.applies(usersHaveSpellings) && localName(p.User) != p.User
	return p
}

// verifyUser records that credentials have proved the user of an existing session. Its seats may then count for another
// user than before.
func (ld *Ledger) verifyUser(session sessionSlot) {
	charges := map[chargeSlot]bool{}
	draws := map[drawSlot]bool{}
	who := ld.principalOf(session)
	changes := ld.withVerifiedUser(who) != who
	if changes {
		ld.eachLeaseOf(ld.sessions.At(session), func(_ leaseSlot, l *leaseRow) {
			charges[l.Charge] = true
			draws[ld.drawOf(l.Charge)] = true
		})
	}
	post := func(sign int) { // the map order does not affect the sums
		for charge := range charges {
			ld.postCharge(charge, sign, matched{})
		}
		for draw := range draws {
			ld.postDraw(draw, sign, matched{})
		}
	}

	post(-1)
	ld.sessions.Edit(ld.gen, session).flags |= userVerified
	post(1)
	if changes {
		ld.reviewQueueOf(ld.owner(session).tenant())
	}
}

// countedUser returns the name under which a cap for each user counts a client. A policy that names a login only with its
// domain keeps that person apart.
func (m *matcher) countedUser(who *Principal) string {
	full, local := who.spellings()
	if full != local && m.namesUser(full) && !m.namesUser(local) {
		return full
	}
	return local
}

func (m *matcher) namesUser(name string) bool {
	return slices.ContainsFunc(m.indexes, func(x *nameIndex) bool { return x.plain[SubjectUser][name] != nil })
}

// SynonymWarnings returns a warning for each user name in a policy that can mean the same user as another of its names.
func (p *Policy) SynonymWarnings() (list []Finding) {
	type mention struct {
		name        string
		rule, group int
	}
	var mentions []mention
	first := map[string]string{} // the first spelling of each name, by its lowercase form
	seen := map[string]bool{}
	add := func(name string, rule, group int) {
		if !seen[name] {
			seen[name] = true
			mentions = append(mentions, mention{name, rule, group})
			first[strings.ToLower(name)] = cmp.Or(first[strings.ToLower(name)], name)
		}
	}
	for i, g := range p.Groups {
		for _, name := range g.Members {
			if !g.Hosts {
				add(name, -1, i)
			}
		}
	}
	for i, r := range p.Rules {
		if r.Who.Type == SubjectUser {
			add(r.Who.Name, i, -1)
		}
	}

	for _, x := range mentions {
		f := Finding{Rule: x.rule, Group: x.group, Severity: FindingWarning, Means: "the user " + x.name}
		switch full, local := Spellings(x.name); {
		case first[full] != x.name:
			f.Now = fmt.Sprintf("%s and %s are the same user, because letter case is ignored; use one spelling", first[full], x.name)
		case local != full && first[local] != "" && !isPattern(local):
			f.Now = fmt.Sprintf("%s also matches the login %s; if these are two people, write both names with their domains", first[local], x.name)
		default:
			continue
		}
		list = append(list, f)
	}
	return list
}
