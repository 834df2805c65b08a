package lease

import "github.com/seatkeeper/seatkeeper/lease/names"

// NameRules says how names are compared, which depends on the log version.
type NameRules uint8

const (
	exactNames NameRules = iota
	nameRulesV9
	// CurrentNameRules are those of package names.
	CurrentNameRules
)

func (h *Header) nameRules() NameRules {
	switch {
	case h.applies(namesHaveOneRule):
		return CurrentNameRules
	case h.applies(usersHaveSpellings):
		return nameRulesV9
	}
	return exactNames
}

// nameOfType parses the name of a user, a host or anything else that has no domain.
func nameOfType(t SubjectType, name string) names.Name {
	switch t {
	case SubjectUser:
		return names.User(name)
	case SubjectHost:
		return names.Host(name)
	}
	return names.Project(name)
}

// Matches reports whether two subjects can mean the same user, host, project or group.
func (s Subject) Matches(other Subject) bool {
	return s.Type == other.Type && nameOfType(s.Type, s.Name).Matches(nameOfType(s.Type, other.Name))
}

// UserNameOf returns a client's user in the form in which names are compared.
func UserNameOf(p Principal) names.Name {
	if p.guest {
		return names.VerifiedUser(p.User)
	}
	return names.User(p.User)
}

// sameName reports whether two names that no credentials prove mean the same user, host or project.
func (h *Header) sameName(t SubjectType, x, y string) bool {
	return x == y || h.applies(namesHaveOneRule) && nameOfType(t, x).Matches(nameOfType(t, y))
}

// sameUser reports whether two clients have the same user.
func (h *Header) sameUser(x, y Principal) bool {
	return x.User == y.User || h.applies(namesHaveOneRule) && UserNameOf(x).Matches(UserNameOf(y))
}

// sameRestriction reports whether two bookings are for the same user, host and project.
func (h *Header) sameRestriction(x, y Principal) bool {
	return h.sameUser(x, y) && h.sameName(SubjectHost, x.Host, y.Host) && h.sameName(SubjectProject, x.Project, y.Project)
}

// seatKeyOf returns the spelling under which a client shares and reuses seats. Namesakes in different domains have the same key, so
// mayJoin must agree too. The key ignores whether the client is a guest, because that can change while it has a lease.
func (h *Header) seatKeyOf(who Principal) Principal {
	who.guest = false
	if h.applies(namesHaveOneRule) {
		who.User, who.Host, who.Project = names.User(who.User).Short, names.Machine(who.Host), names.Project(who.Project).Short
	}
	return who
}

// sameClient reports whether two identities differ at most in their spelling.
func (h *Header) sameClient(x, y Principal) bool {
	return x == y || h.applies(namesHaveOneRule) && h.seatKeyOf(x) == h.seatKeyOf(y) && h.sameUser(x, y)
}

// withVerifiedUser returns the identity of a client whose credentials prove its user.
func (h *Header) withVerifiedUser(p Principal) Principal {
	switch h.nameRules() {
	case CurrentNameRules:
		p.guest = names.VerifiedUser(p.User).Guest
	case nameRulesV9:
		p.guest = localNameV9(p.User) != p.User
	default:
		p.guest = false
	}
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
