//go:build unix && !linux

package filelock

import (
	"io/fs"
	"os"
	"syscall"
)

func identify(_ *os.File, info fs.FileInfo) Identity {
	return Identity{Number: uint64(info.Sys().(*syscall.Stat_t).Ino)}
}
