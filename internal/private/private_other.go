//go:build !windows

package private

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Create opens a file for writing. The flag os.O_EXCL or os.O_TRUNC says what happens to an existing file.
func Create(path string, flag int, _ Access) (*os.File, error) {
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|flag, 0o600)
}

// Mkdir creates a directory.
func Mkdir(dir string, _ Access) error { return os.Mkdir(dir, 0o700) }

// MkdirAll creates a directory for state files, and its parents.
func MkdirAll(dir string) error { return os.MkdirAll(dir, 0o700) }

func restrict(f *os.File, info fs.FileInfo) error {
	if info.Mode()&0o077 == 0 {
		return nil
	}

	// Root could change any file, but the readers of a shared log must keep their access.
	flags, _ := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0)
	if flags&unix.O_APPEND != 0 && int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return errors.New("it belongs to another user")
	}
	return f.Chmod(info.Mode() &^ 0o077)
}
