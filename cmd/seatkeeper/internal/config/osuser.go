package config

import (
	"os"

	"github.com/seatkeeper/seatkeeper/internal/account"
)

// OSUser returns the name of the user who runs this process. Checkouts use that name by default.
func OSUser() string { return account.Current().Name }

func OSHost() string {
	h, err := os.Hostname()
	if err != nil {
		return ""
	}
	return h
}
