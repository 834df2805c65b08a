package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/internal/filelock"
	"github.com/seatkeeper/seatkeeper/internal/private"
)

// File names in the data directory.
const (
	lockFile = "lock"
	idFile   = "node-id"
	logFile  = "raft.db"
	markFile = "raft.mark"
)

const (
	// boltTimeout limits the wait for bolt's file lock. The wait should be short, because this process already holds
	// the lock on the whole directory.
	boltTimeout = time.Second
	// snapshotsKept is how many snapshots stay on disk. Keeping two ensures that one remains while the newest is being
	// replaced.
	snapshotsKept = 2
)

// Dir is a node's data directory after it has been locked, validated and opened.
type Dir struct {
	ID        string // the server ID, NAME-INCARNATION
	Log       *Log
	Snapshots *Snapshots

	path string
	lock *os.File
}

// Open opens or creates the data directory of the named node. The server ID includes a random value (the incarnation)
// that is stored in the directory. A node whose directory was emptied therefore gets a new server ID. The new ID keeps
// it from voting as the old server, whose log and votes are lost. Errors include *DamageError and *SpentError.
func Open(dir, name string, log hclog.Logger) (*Dir, error) {
	d := &Dir{path: dir}
	err := d.openWritable(name, log)
	if err == nil {
		return d, nil
	}
	d.Close()
	if isFull(err) {
		err = fmt.Errorf("the disk of data directory %s is full (%w); free up space, then restart the node", dir, err)
	}
	return nil, err
}

func (d *Dir) openWritable(name string, log hclog.Logger) (err error) {
	if err := makeDataDir(d.path); err != nil {
		return err
	}
	if d.lock, err = lockDir(d.path); err != nil {
		return err
	}
	if err := CheckSpent(d.path); err != nil {
		return err
	}
	removeRestoreFiles(d.path) // done first, because later steps may need the space
	if _, err := finishRecovery(d.path); err != nil {
		return err
	}
	incarnation, err := ensureIncarnation(d.path)
	if err != nil {
		return err
	}
	d.ID = name + "-" + incarnation
	if d.Snapshots, err = openSnapshots(d.path, d.ID, log); err != nil {
		return err
	}
	d.Snapshots.removeUnfinished("")
	if d.Log, err = openLog(d.path, d.ID, d.Snapshots, false); err != nil {
		return err
	}
	removeSegments(d.path, log)
	return atomicfile.SyncDir(d.path) // bolt and the snapshot store do not sync the directory in which they create files
}

// openReadOnly validates the directory like Open, without modifying the log or the snapshots.
func (d *Dir) openReadOnly(name string) error {
	incarnation, err := readIncarnation(filepath.Join(d.path, idFile))
	if err != nil {
		return err
	}
	d.ID = name + "-" + incarnation
	if d.Snapshots, err = openSnapshots(d.path, d.ID, hclog.NewNullLogger()); err == nil {
		d.Log, err = openLog(d.path, d.ID, d.Snapshots, true)
	}
	return err
}

// Close closes the log and unlocks the directory.
func (d *Dir) Close() error {
	var errs []error
	if d.Log != nil {
		errs = append(errs, d.Log.Close())
	}
	if d.lock != nil {
		errs = append(errs, d.lock.Close()) // drops the lock
	}
	return errors.Join(errs...)
}

func makeDataDir(dir string) error {
	if err := CheckPath(dir); err != nil {
		return err
	}
	err := private.Mkdir(dir, private.Access{})
	switch {
	case err == nil:
		return atomicfile.SyncDir(filepath.Dir(dir))
	case !errors.Is(err, fs.ErrExist):
		return fmt.Errorf("data directory %s cannot be created: %w", dir, fileio.WithoutPath(err))
	}
	return nil
}

// CheckPath returns an error if dir is not a directory and cannot be created as one.
func CheckPath(dir string) error {
	info, err := os.Stat(dir)
	switch {
	case err == nil && !info.IsDir():
		return fmt.Errorf("data directory %s is not a directory", dir)
	case errors.Is(err, fs.ErrNotExist):
		if _, err := os.Stat(filepath.Dir(dir)); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("data directory %s: its parent directory does not exist", dir)
		}
	case err != nil:
		return fmt.Errorf("data directory %s cannot be created: %w", dir, fileio.WithoutPath(err))
	}
	return nil
}

// lockDir ensures that only one process at a time uses the directory.
func lockDir(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("data directory %s cannot be used: %w", dir, fileio.WithoutPath(err))
	}
	if err := filelock.TryLock(f); err != nil {
		f.Close()
		if errors.Is(err, filelock.ErrLocked) {
			return nil, fmt.Errorf("data directory %s is in use by another seatkeeper process", dir)
		}
		return nil, fmt.Errorf("data directory %s cannot be locked: %w", dir, err)
	}
	return f, nil
}
