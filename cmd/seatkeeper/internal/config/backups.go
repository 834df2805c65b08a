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
	// Dir is the backup directory, BackupsOff, or empty for the default; see Config.BackupDir.
	Dir string `yaml:"dir"`
	// Every is the interval between backups.
	Every string `yaml:"every"`
	// Keep is the number of backups to keep in Dir. Older backups are deleted. Zero means that they are thinned instead.
	Keep int `yaml:"keep"`
	// MaxMiB limits the space that the backups and their usage history take up in Dir. Zero means no limit.
	MaxMiB int `yaml:"max_mib"`
}

// BackupsOff is the value of backups.dir that turns automatic backups off.
const BackupsOff = "off"

// DefaultBackupDir is a subdirectory of the data directory, which is the only location that is known to be writable.
const DefaultBackupDir = "backups"

// defaultBackups returns the defaults that go with a value of backups.dir. The budget protects the data directory's
// disk, so a directory that the site has chosen has none.
func defaultBackups(dir string) Backups {
	if dir == "" || dir == BackupsOff {
		return Backups{Every: "1h", MaxMiB: 2048}
	}
	return Backups{Every: "1h"}
}

// completeBackups replaces the default that depends on backups.dir.
func (l *Loaded) completeBackups() {
	if l.Origin["backups.max_mib"] == "" {
		l.Backups.MaxMiB = defaultBackups(l.Backups.Dir).MaxMiB
	}
}

// BackupDir returns the directory of the automatic backups, or "" if they are off.
func (c *Config) BackupDir() string {
	switch c.Backups.Dir {
	case "":
		return filepath.Join(c.DataDir, DefaultBackupDir)
	case BackupsOff:
		return ""
	}
	return c.Backups.Dir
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
