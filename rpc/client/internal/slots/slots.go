// Package slots limits how many programs on a machine do something at the same time. A slot is a locked file, so the
// operating system frees it when its process exits.
package slots

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/seatkeeper/seatkeeper/internal/filelock"
)

// ErrInUse means that too few slots are free.
var ErrInUse = errors.New("too few slots are free")

// Set is the slots that one holder has. It is safe for concurrent use.
type Set struct {
	// Dir is the directory of the lock files. The default is a directory that all users of the machine share.
	Dir string

	mu     sync.Mutex
	held   map[string]*os.File
	closed bool
}

// Hold makes the set consist of n of the slots 1 to limit of a name. It keeps the slots that it has, if they qualify.
// Otherwise it takes the highest free ones, which leaves the lower ones to holders with a lower limit. If Hold fails, the
// set is unchanged.
func (s *Set) Hold(name string, n, limit int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return fs.ErrClosed
	}
	dir := s.Dir
	if dir == "" && n > 0 {
		dir = sharedDir()
	}
	hash := sha256.Sum256([]byte(name))
	next := map[string]*os.File{}
	var others []string
	for number := limit; number > 0; number-- {
		path := filepath.Join(dir, fmt.Sprintf("seatkeeper-%x-%d.lock", hash[:12], number))
		if len(next) < n && isAt(s.held[path], path) {
			next[path] = s.held[path]
		} else {
			others = append(others, path)
		}
	}
	failure := ErrInUse
	for _, path := range others {
		if len(next) == n {
			break
		}
		file, err := lock(path)
		if err == nil {
			next[path] = file
		} else if !errors.Is(err, filelock.ErrLocked) {
			failure = err
		}
	}
	if len(next) < n {
		closeExcept(next, s.held)
		return failure
	}
	closeExcept(s.held, next)
	s.held = next
	return nil
}

// Close frees the slots permanently.
func (s *Set) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	closeExcept(s.held, nil)
	s.held = nil
	s.closed = true
	return nil
}

func closeExcept(files, keep map[string]*os.File) {
	for path, file := range files {
		if keep[path] != file {
			_ = filelock.Close(file)
		}
	}
}

// isAt reports whether a file, which may be nil, is still at its path. A cleaner of temporary files may have removed it.
func isAt(file *os.File, path string) bool {
	open, err := file.Stat()
	if err != nil {
		return false
	}
	named, err := os.Lstat(path)
	return err == nil && os.SameFile(open, named)
}

// lock creates or opens a file and locks it. Reading suffices for a lock, so the file may belong to another user.
func lock(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err == nil {
		_ = file.Chmod(0o644) // despite the umask
	} else if errors.Is(err, fs.ErrExist) {
		if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
			return nil, fmt.Errorf("%s is not a regular file", path)
		}
		file, err = os.Open(path)
	}
	if err != nil {
		return nil, err
	}
	if err := filelock.TryLock(file); err != nil {
		_ = file.Close()
		return nil, err
	}
	return file, nil
}
