//go:build !unix && !windows

package filelock

import (
	"io/fs"
	"os"
)

func identify(*os.File, fs.FileInfo) Identity { return Identity{} }
