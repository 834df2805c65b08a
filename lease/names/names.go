// Package names decides whether two names mean the same user, host or project.
//
// Letter case never matters. A name without a domain matches the same name with one, and two different domains differ. A subject
// that needs a looser or stricter comparison has its own function here.
//
// The ledger's rules depend on this package, so a change of a result needs a new log version.
package names

import (
	"net/netip"
	"slices"
	"strings"
)

// Name is a name in lower case, divided at its domain.
type Name struct {
	Short, Domain string
	// Guest is true if credentials prove the name with its domain. That person may not be the site's user with the short name.
	Guest bool
}

// Fold returns the spelling that a name has in common with all its other letter cases.
func Fold(name string) string { return strings.ToLower(name) }

// User parses a login that a client reports, or that an administrator types. Its domain has the form DOMAIN\name or name@domain.
func User(login string) Name {
	login = Fold(login)
	var prefix string
	rest := login
	if at := strings.LastIndexByte(login, '\\'); at >= 0 {
		prefix, rest = login[:at], login[at+1:]
	}

	short, domain, _ := strings.Cut(rest, "@")
	switch {
	case short == "", domain == "" && prefix == "":
		return Name{Short: login}
	case domain == "":
		return Name{Short: short, Domain: prefix}
	}
	return Name{Short: short, Domain: domain}
}

// VerifiedUser parses a login that credentials prove.
func VerifiedUser(login string) Name {
	n := User(login)
	n.Guest = n.Domain != ""
	return n
}

// Host parses a host name. An IP address has no domain.
func Host(name string) Name {
	name = Fold(name)
	short, domain, dotted := strings.Cut(name, ".")
	if !dotted || short == "" || isAddress(name) {
		return Name{Short: name}
	}
	return Name{Short: short, Domain: strings.TrimSuffix(domain, ".")}
}

// isAddress tests the cheap conditions first, because a failed parse allocates its error.
func isAddress(name string) bool {
	if last := name[len(name)-1]; (last < '0' || last > '9') && !strings.Contains(name, ":") {
		return false
	}
	_, err := netip.ParseAddr(name)
	return err == nil
}

// Project parses the name of a project, which has no domain.
func Project(name string) Name { return Name{Short: Fold(name)} }

// Matches reports whether two names can mean the same user, host or project. The relation is not transitive, because a short name
// matches two domains that differ.
func (n Name) Matches(other Name) bool {
	return n.Short == other.Short && (n.Domain == other.Domain || n.Domain == "" && !other.Guest || other.Domain == "" && !n.Guest)
}

// MatchesInAnyDomain is the looser comparison for borrowed seats and mirrors, because a laptop takes its domain from the network
// that it joins.
func (n Name) MatchesInAnyDomain(other Name) bool { return n.Short == other.Short }

// Machine returns the stricter key under which a host shares and reuses seats. The domain always counts, because two machines can
// have the same short name.
func Machine(host string) string { return Fold(host) }

// Reader is a client that may read only its own records.
type Reader struct {
	// User is the name that the client's credentials prove.
	User string
	// LoginDomains are the domains in which a login belongs to the site's own user with the short name.
	LoginDomains []string
}

// Owns is the strictest comparison. It reports whether the records of a login are the reader's, and not those of a namesake.
func (r Reader) Owns(login string) bool {
	short, domain, _ := strings.Cut(login, "@")
	return r.User != "" && (equalInAnyCase(login, r.User) || equalInAnyCase(short, r.User) && IsLoginDomain(r.LoginDomains, domain))
}

// IsLoginDomain reports whether a domain is one of the site's own.
func IsLoginDomain(loginDomains []string, domain string) bool {
	return slices.ContainsFunc(loginDomains, func(listed string) bool { return equalInAnyCase(listed, domain) })
}

// equalInAnyCase compares the lengths too, because some similar characters, such as the Kelvin sign, become ASCII letters in lower
// case. A name with such a character can have another owner.
func equalInAnyCase(x, y string) bool { return len(x) == len(y) && Fold(x) == Fold(y) }
