package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
)

const (
	// SyncBound limits how long SyncProbe keeps measuring, because a user is waiting for the result.
	SyncBound      = 2 * time.Second
	syncProbes     = 8
	syncProbeBytes = 4 << 10
	// syncProbeFile is the temporary file that SyncProbe writes. If a crash leaves the file behind, the next probe
	// overwrites it.
	syncProbeFile = "disk.probe"
	// restoreFile is the name prefix of the temporary file that holds a backup during a restore.
	restoreFile = "restore.tmp"
)

// writeSynced atomically and durably replaces a file that only this node writes.
func writeSynced(path, content string) error {
	return atomicfile.Write(path, []byte(content), atomicfile.SingleWriter)
}

// writeFailed returns the one-line error that a node reports when it exits after a failed write. After a failed write
// or fsync, the contents of the disk are unknown, so the node must restart and read them again.
func writeFailed(path string, err error) error {
	todo := "check the disk, then restart the node"
	if isFull(err) {
		todo = "free up space, then restart the node"
	}
	return fmt.Errorf("%s cannot be written (%w): this node is stopping, while the other nodes keep running; %s", path, err, todo)
}

// isFull reports whether err means that the disk is full, even if bolt has flattened the error to text.
func isFull(err error) bool {
	return errors.Is(err, errNoSpace) || errors.Is(err, errOverQuota) || strings.Contains(err.Error(), errNoSpace.Error())
}

// SyncProbe measures the latency of small synced writes in dir.
func SyncProbe(dir string) (took []time.Duration, err error) {
	name := filepath.Join(dir, syncProbeFile)
	f, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close(), atomicfile.Remove(name)) }()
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

// CreateRestoreFile creates a temporary file for a backup that is being restored. If the caller does not remove the
// file, Open removes it at the next start. If dir is empty, the system's temporary directory is used.
func CreateRestoreFile(dir string) (*os.File, error) { return os.CreateTemp(dir, restoreFile+"*") }

// removeRestoreFiles removes the temporary files left by a crash during a restore.
func removeRestoreFiles(dir string) {
	left, _ := filepath.Glob(filepath.Join(dir, restoreFile+"*"))
	for _, name := range left {
		os.Remove(name)
	}
}
