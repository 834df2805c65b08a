//go:build !windows

package setup

import (
	"context"
	"net"
	"strings"
	"time"
)

// lookupTimeout limits the lookup of this host's full name, which is optional.
const lookupTimeout = 2 * time.Second

// fullName returns this host's name with its domain, or "" if that is unknown.
func fullName(ctx context.Context, name string) string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	full, _ := net.DefaultResolver.LookupCNAME(ctx, name)
	return strings.TrimSuffix(full, ".")
}
