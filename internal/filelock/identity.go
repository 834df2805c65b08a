package filelock

import (
	"os"
	"path/filepath"
)

// Identity tells a lock file from its copies. A lock shows that a program has ended only if that program held the same file,
// so whatever the lock protects records its identity.
//
// It has no device number, because that changes with a reboot or a new container. It has no change time either, because
// container runtimes change the owner or label of a volume's files.
type Identity struct {
	// Number is the inode or the file index. It is 0 if the file system does not number its files.
	Number uint64 `json:"number,string"`
	// Created is in the system's own unit, or 0 if it is unknown. It tells apart files that have the same number on two volumes.
	Created int64 `json:"created,string,omitempty"`
}

// Identify returns the identity of an open file.
func Identify(f *os.File) Identity {
	file, err := f.Stat()
	if err != nil {
		return Identity{}
	}
	if dir, err := os.Stat(filepath.Dir(f.Name())); err == nil && os.SameFile(file, dir) {
		return Identity{} // all files have the same number
	}
	return identify(f, file)
}

// Wrote reports whether data that records a lock's identity was certainly written under this lock. Data that an
// earlier release wrote records none, and is trusted.
func (id Identity) Wrote(recorded *Identity) bool {
	if recorded == nil {
		return true
	}
	sameTime := id.Created == recorded.Created || id.Created == 0 || recorded.Created == 0 // a sandbox may hide the time
	return id.Number != 0 && id.Number == recorded.Number && sameTime
}
