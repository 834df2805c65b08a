package contract

import (
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// This file has the spellings that programs report, and the checker's own comparison of them. It must not use package names.

const (
	// namesVersion is the first log version in which sessions with different spellings share a seat.
	namesVersion = 10
	// domain is the only domain of the users, and no credentials prove it.
	domain = "corp.example.com"
	// otherDesk is another machine than "desk".
	otherDesk = "desk.lab.example.com"
)

// principal returns a user and a host as a session spells them. The checker knows only the names themselves.
func (u setup) principal(session int, user, host string) lease.Principal {
	if u.logVersion < namesVersion {
		return lease.Principal{User: user, Host: host}
	}
	logins := []string{user, strings.ToUpper(user), user + "@" + domain, user, strings.ToUpper(domain) + `\` + user}
	hosts := []string{host, host, strings.ToUpper(host)}
	return lease.Principal{User: logins[session%len(logins)], Host: hosts[session%len(hosts)]}
}

// personOf returns a login in lower case and without its domain.
func personOf(login string) string {
	return strings.TrimPrefix(strings.TrimSuffix(strings.ToLower(login), "@"+domain), domain+`\`)
}

func sameUser(x, y string) bool { return personOf(x) == personOf(y) }
