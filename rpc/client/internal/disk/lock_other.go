//go:build !(darwin || dragonfly || freebsd || linux || netbsd || openbsd || windows)

package disk

import (
	"errors"
	"os"
)

// Lock fails: without a lock two processes could share one session.
func Lock(*os.File) error { return errors.ErrUnsupported }

func syncDir(string) error { return nil }
