package filelock

import (
	"io/fs"
	"os"

	"golang.org/x/sys/windows"
)

func identify(f *os.File, _ fs.FileInfo) Identity {
	var info windows.ByHandleFileInformation
	if windows.GetFileInformationByHandle(windows.Handle(f.Fd()), &info) != nil {
		return Identity{}
	}
	return Identity{Number: uint64(info.FileIndexHigh)<<32 | uint64(info.FileIndexLow), Created: info.CreationTime.Nanoseconds()}
}
