//go:build unix

package files

import (
	"io/fs"
	"os"
	"syscall"
)

// CopyOwner gives a file the owner and the group of another. If it may not set the owner, it still sets the group.
func CopyOwner(path string, from fs.FileInfo) error {
	stat, ok := from.Sys().(*syscall.Stat_t)
	if !ok {
		return nil
	}
	groupErr := os.Chown(path, -1, int(stat.Gid))
	if err := os.Chown(path, int(stat.Uid), -1); err != nil {
		return err
	}
	return groupErr
}
