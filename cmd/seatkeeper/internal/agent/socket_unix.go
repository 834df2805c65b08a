//go:build unix

package agent

import "golang.org/x/sys/unix"

// hasFileModes reports whether this system has Unix file permissions.
const hasFileModes = true

// ownerOnly sets the umask so that new files are accessible only to their owner. The returned function restores the old
// umask. The umask affects the whole process, so call ownerOnly before other goroutines create files.
func ownerOnly() (restore func()) {
	old := unix.Umask(0o177)
	return func() { unix.Umask(old) }
}
