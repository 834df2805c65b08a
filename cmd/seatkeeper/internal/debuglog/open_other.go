//go:build !windows

package debuglog

import "os"

func openShared(path string) (*os.File, error) { return os.Open(path) }
