package invariants

import (
	"strings"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

// This file is the tests' own comparison of names. It follows the manual, and must not use package names.

// namesVersion is the first log version in which all decisions ignore the spelling of a name.
const namesVersion = 10

// spellings returns the scope that spells names in several ways, if the rules of the run ignore the spelling.
func (r *run) spellings() generator.Scope {
	if r.version < namesVersion {
		return 0
	}
	return generator.Spellings
}

// splitLogin divides a login of the form name@domain or DOMAIN\name, and returns the parts in lower case.
func splitLogin(login string) (short, domain string) {
	login = strings.ToLower(login)
	if domain, short, found := strings.Cut(login, `\`); found {
		return short, domain
	}
	short, domain, _ = strings.Cut(login, "@")
	return short, domain
}

// sameUser reports whether two reported logins can be one person's.
func sameUser(x, y string) bool {
	shortX, domainX := splitLogin(x)
	shortY, domainY := splitLogin(y)
	return shortX == shortY && (domainX == domainY || domainX == "" || domainY == "")
}

// sameMachine compares hosts for shared and lingering seats, where the domain always counts.
func sameMachine(x, y string) bool { return strings.EqualFold(x, y) }

// plainSpelling returns a client's identity in lower case and without the user's domain. It suits programs that have only one domain.
func plainSpelling(who lease.Principal) lease.Principal {
	who.User, _ = splitLogin(who.User)
	who.Host = strings.ToLower(who.Host)
	who.Project = strings.ToLower(who.Project)
	return who
}
