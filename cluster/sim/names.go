package sim

import (
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// This file has the spellings of the clients' names, and the monitor's own comparison of them. It must not use package names.

// siteDomain is the only domain of the simulated users, and no credentials prove it.
const siteDomain = "corp"

// principal returns the client's identity as one of its sessions spells it.
func (c *client) principal(session lease.SessionID) lease.Principal {
	var n int
	for _, b := range session {
		n += int(b)
	}
	users := []string{c.user, strings.ToUpper(c.user), c.user + "@" + siteDomain, strings.ToUpper(siteDomain) + `\` + c.user}
	hosts := []string{c.host, c.host, strings.ToUpper(c.host)}
	return lease.Principal{User: users[n%len(users)], Host: hosts[n%len(hosts)]}
}

// personOf returns a login in lower case and without its domain.
func personOf(login string) string {
	return strings.TrimPrefix(strings.TrimSuffix(strings.ToLower(login), "@"+siteDomain), siteDomain+`\`)
}

// sameClient reports whether two identities are one user's on one machine.
func sameClient(x, y lease.Principal) bool {
	return personOf(x.User) == personOf(y.User) && strings.EqualFold(x.Host, y.Host)
}
