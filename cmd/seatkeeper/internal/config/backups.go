package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// Backups configures automatic backups. All nodes should have the same backup settings. The current leader writes each
// backup to Dir, which may be local or shared.
type Backups struct {
	// Dir is the backup directory. If Dir is empty, automatic backups are disabled.
	Dir string `yaml:"dir"`
	// Every is the interval between backups.
	Every string `yaml:"every"`
	// Keep is the number of backups to keep in Dir. Older backups are deleted. Zero means that they are thinned instead.
	Keep int `yaml:"keep"`
	// MaxMiB limits the space that the backups and their usage history take up in Dir. Zero means no limit.
	MaxMiB int `yaml:"max_mib"`
}

// These constants limit and schedule automatic backups. More than one backup a minute would keep the disk busy, and a
// backup that is more than a week old is too stale to be useful.
const (
	minBackupEvery = time.Minute
	maxBackupEvery = 7 * 24 * time.Hour
	maxBackupKeep  = 1000
	maxBackupMiB   = 1 << 30
	// BackupLook is how often a node checks whether it is the leader and a backup is due.
	BackupLook = 5 * time.Second
	// BackupRetry is how long a node waits after a failed backup.
	BackupRetry = time.Minute
)

func (b *Backups) Interval() (time.Duration, error) {
	return durationIn(b.Every, minBackupEvery, maxBackupEvery)
}

func samePath(a, b string) bool {
	x, errA := filepath.Abs(a)
	y, errB := filepath.Abs(b)
	return errA == nil && errB == nil && x == y
}

// PlainPath removes the name of the system call from a file error.
func PlainPath(err error) error {
	if pe := (*os.PathError)(nil); errors.As(err, &pe) {
		return fmt.Errorf("%s: %w", pe.Path, pe.Err)
	}
	return err
}
