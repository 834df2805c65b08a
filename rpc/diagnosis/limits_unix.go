//go:build unix

package diagnosis

import "golang.org/x/sys/unix"

// OpenFileLimits returns the soft and hard limits on this process's open files, which include connections.
func OpenFileLimits() (soft, hard uint64) {
	var l unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &l) != nil {
		return 0, 0
	}
	return uint64(l.Cur), uint64(l.Max)
}
