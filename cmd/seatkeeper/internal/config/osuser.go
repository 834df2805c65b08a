package config

import (
	"os"
	"os/user"
	"strings"
)

// OSUser returns the name of the user who runs this process. Checkouts use that name by default. A Windows domain
// prefix is removed, because user names on other systems contain no backslash.
func OSUser() string {
	u, err := user.Current()
	if err != nil {
		return ""
	}
	if i := strings.LastIndexByte(u.Username, '\\'); i >= 0 {
		return u.Username[i+1:]
	}
	return u.Username
}

func OSHost() string {
	h, err := os.Hostname()
	if err != nil {
		return ""
	}
	return h
}
