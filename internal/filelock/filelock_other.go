//go:build !(darwin || dragonfly || freebsd || linux || netbsd || openbsd || solaris || windows)

package filelock

import (
	"errors"
	"os"
)

// tryLock fails on platforms without file locks, because callers depend on exclusive access.
func tryLock(*os.File) error { return errors.ErrUnsupported }

func unlock(*os.File) {}
