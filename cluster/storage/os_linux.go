package storage

import (
	"os"
	"syscall"
)

// syncData returns when the bytes of a file, and what is needed to read them, are on the
// disk. A file that is closed meanwhile is let go afterwards.
func syncData(f *os.File) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	failed := conn.Control(func(fd uintptr) {
		for {
			if err = syscall.Fdatasync(int(fd)); err != syscall.EINTR {
				return
			}
		}
	})
	if failed != nil {
		return failed
	}
	return err
}

// openDirect opens a file to write whole pages past the page cache, from aligned memory (pagesFor).
// Each write is synced, so a cached copy would only cost processor time. Where that is not supported,
// the file is opened as usual.
func openDirect(path string) (*os.File, error) {
	if f, err := os.OpenFile(path, os.O_RDWR|syscall.O_DIRECT, 0); err == nil {
		if _, err := f.ReadAt(pagesFor(1)[:journalPage], 0); err == nil {
			return f, nil
		}
		_ = f.Close()
	}
	return os.OpenFile(path, os.O_WRONLY, 0)
}
