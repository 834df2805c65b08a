package storage

import (
	"os"
	"syscall"
)

// syncData flushes a file's data to disk with fdatasync. If the file is closed concurrently, its descriptor stays
// valid until the call returns.
func syncData(f *os.File) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	failed := conn.Control(func(fd uintptr) {
		for {
			err = syscall.Fdatasync(int(fd))
			if err != syscall.EINTR {
				return
			}
		}
	})
	if failed != nil {
		return failed
	}
	return err
}

// openDirect opens a file for direct I/O, which bypasses the page cache and requires whole pages in aligned memory (see
// pagesFor). Every journal write is synced at once, so the page cache would only waste CPU time. If direct I/O is not
// supported, the file is opened normally.
func openDirect(path string) (*os.File, error) {
	if f, err := os.OpenFile(path, os.O_RDWR|syscall.O_DIRECT, 0); err == nil {
		if _, err := f.ReadAt(pagesFor(1)[:journalPage], 0); err == nil {
			return f, nil
		}
		_ = f.Close()
	}
	return os.OpenFile(path, os.O_WRONLY, 0)
}
