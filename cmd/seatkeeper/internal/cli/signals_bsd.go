//go:build unix && !linux

package cli

import (
	"os/signal"
	"syscall"
)

// restoreDefaultAction makes a signal terminate this process, and reports whether it succeeded. The Go runtime offers
// that only for three signals.
func restoreDefaultAction(s syscall.Signal) bool {
	signal.Reset(s)
	return s == syscall.SIGINT || s == syscall.SIGTERM || s == syscall.SIGHUP
}
