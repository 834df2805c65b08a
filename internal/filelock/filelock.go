// Package filelock takes exclusive advisory locks on files. The operating system releases a lock
// when its file is closed or the process exits, so a crash never leaves a stale lock.
package filelock

import (
	"errors"
	"os"
)

// ErrLocked is returned by TryLock if the lock is already held.
var ErrLocked = errors.New("locked by another process")

// TryLock locks f without waiting. Close f to release the lock.
func TryLock(f *os.File) error { return tryLock(f) }

// Close unlocks and closes a file. Closing alone would leave it locked while a forked child has a copy of its descriptor.
func Close(f *os.File) error {
	unlock(f)
	return f.Close()
}
