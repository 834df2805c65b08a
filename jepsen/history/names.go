package history

import "strings"

// NamesVersion is the first log version that compares names as this file does.
const NamesVersion = 10

// Domain is the only domain in the logins of a run. No credentials prove them, so a login with the domain is never a guest's.
const Domain = "corp"

// Person returns the spelling that all logins of one user have in common. Letter case and the run's domain do not matter.
func Person(login string) string {
	return strings.TrimPrefix(strings.TrimSuffix(strings.ToLower(login), "@"+Domain), Domain+`\`)
}

// SameUser reports whether two logins are one user's.
func SameUser(x, y string) bool { return Person(x) == Person(y) }

// Machine returns the spelling under which a host shares seats. Letter case does not matter, but the domain does.
func Machine(host string) string { return strings.ToLower(host) }

// sameHost reports whether a selection by host matches. A name without a domain matches the same name with one.
func sameHost(x, y string) bool {
	shortX, domainX, _ := strings.Cut(Machine(x), ".")
	shortY, domainY, _ := strings.Cut(Machine(y), ".")
	return shortX == shortY && (domainX == domainY || domainX == "" || domainY == "")
}
