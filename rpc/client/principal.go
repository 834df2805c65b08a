package client

import (
	"cmp"
	"os"
	"os/user"
	"strings"
	"sync"

	"github.com/seatkeeper/seatkeeper/lease"
)

// fillPrincipal sets an empty User or Host in p to that of this process.
func fillPrincipal(p lease.Principal) lease.Principal {
	here := whoAmI()
	p.User = cmp.Or(p.User, here.User)
	p.Host = cmp.Or(p.Host, here.Host)
	return p
}

var whoAmI = sync.OnceValue(func() lease.Principal {
	name := cmp.Or(os.Getenv("USER"), os.Getenv("LOGNAME"), os.Getenv("USERNAME"))
	if u, err := user.Current(); err == nil && u.Username != "" {
		name = u.Username
	}
	if _, after, ok := strings.Cut(name, `\`); ok {
		name = after // strip the DOMAIN\ prefix of a Windows user name
	}
	host, err := os.Hostname()
	if err != nil {
		host = ""
	}
	return lease.Principal{User: shortName(name), Host: shortName(host)}
})

// shortName truncates a name to the maximum length that the cluster accepts.
func shortName(s string) string { return s[:min(len(s), lease.MaxNameLen)] }
