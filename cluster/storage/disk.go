package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
)

const (
	// SyncBound ends SyncProbe early, because a person waits for it.
	SyncBound      = 2 * time.Second
	syncProbes     = 8
	syncProbeBytes = 4 << 10
	// syncProbeFile is overwritten by the next probe if a crash leaves it behind.
	syncProbeFile = "disk.probe"
	// restoreFile begins the name of the file that holds a backup while it is restored.
	restoreFile = "restore.tmp"
)

// writeSynced atomically and durably replaces a file that only this node writes.
func writeSynced(path, content string) error {
	return atomicfile.Write(path, []byte(content), atomicfile.SingleWriter)
}

// withoutPath drops the path that the caller's message has already.
func withoutPath(err error) error {
	if pe := (*fs.PathError)(nil); errors.As(err, &pe) {
		return pe.Err
	}
	return err
}

// writeFailed says in one line that a node stops because it cannot write, and what to
// do. After a failed write or sync nobody knows what is on the disk, so going on would
// be a guess; a restart reads it again.
func writeFailed(path string, err error) error {
	todo := "check the disk, then start it again"
	if isFull(err) {
		todo = "free space, then start it again"
	}
	return fmt.Errorf("%s cannot be written (%w): this node stops and the others go on; %s", path, err, todo)
}

// isFull knows a full disk, also where bolt has made text of the error.
func isFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || strings.Contains(err.Error(), syscall.ENOSPC.Error())
}

// SyncProbe times small synced writes in dir.
func SyncProbe(dir string) (took []time.Duration, err error) {
	name := filepath.Join(dir, syncProbeFile)
	f, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(name)) }()
	buf := make([]byte, syncProbeBytes)
	for begun := time.Now(); len(took) < syncProbes && time.Since(begun) < SyncBound; {
		start := time.Now()
		if _, err := f.Write(buf); err != nil {
			return took, err
		}
		if err := f.Sync(); err != nil {
			return took, err
		}
		took = append(took, time.Since(start))
	}
	return took, nil
}

// CreateRestoreFile makes a file for a backup that is being restored. The caller removes it, or
// the next Open does. An empty dir means the system's temporary directory.
func CreateRestoreFile(dir string) (*os.File, error) { return os.CreateTemp(dir, restoreFile+"*") }

// removeRestoreFiles removes what a crash in the middle of a restore left in the directory.
func removeRestoreFiles(dir string) {
	left, _ := filepath.Glob(filepath.Join(dir, restoreFile+"*"))
	for _, name := range left {
		os.Remove(name)
	}
}
