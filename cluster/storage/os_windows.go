package storage

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

func mapFile(*os.File, int) ([]byte, error) { return nil, errors.ErrUnsupported }

func unmapFile([]byte) error { return nil }

// keepOwner does nothing: files inherit their access from the directory.
func keepOwner(string, string) error { return nil }

// DiskSpace measures the file system that dir is on, as an unprivileged process sees it.
func DiskSpace(dir string) (free, total uint64, err error) {
	name, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return 0, 0, err
	}
	err = windows.GetDiskFreeSpaceEx(name, &free, &total, nil)
	return free, total, err
}

// sameDevice knows of no mounts: a missing drive leaves no empty folder behind.
func sameDevice(string, string) bool { return true }
