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
	"github.com/seatkeeper/seatkeeper/internal/filelock"
)

// Names in the data directory.
const (
	lockFile = "lock"
	idFile   = "node-id"
	logFile  = "raft.db"
	markFile = "raft.mark"
)

const (
	// boltTimeout bounds the wait for bolt's own lock; ours is taken before.
	boltTimeout = time.Second
	// snapshotsKept: the newest may be the one being replaced.
	snapshotsKept = 2
)

// Dir is the data directory of one node: checked, open and locked.
type Dir struct {
	ID        string // the server id, NAME-INCARNATION
	Log       *Log
	Snapshots *Snapshots

	path string
	lock *os.File
}

// Open opens or creates the data directory of the node with that name. The incarnation in it is
// part of the server id, so an emptied directory is a new server and never votes as the old one,
// whose promises it has lost. Its errors include *DamageError and *SpentError.
func Open(dir, name string, log hclog.Logger) (*Dir, error) {
	d := &Dir{path: dir}
	err := d.openWritable(name, log)
	if err == nil {
		return d, nil
	}
	d.Close()
	if isFull(err) {
		err = fmt.Errorf("disk of data directory %s is full (%w); free space, then start again", dir, err)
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
	removeRestoreFiles(d.path) // first, because the rest may need their space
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
	return atomicfile.SyncDir(d.path) // neither bolt nor the snapshot store syncs the directory it makes files in
}

// openReadOnly checks all that Open checks and changes neither log nor snapshots.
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

// Close lets go of everything that is open.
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
	err := os.Mkdir(dir, 0o700)
	switch {
	case err == nil:
		return atomicfile.SyncDir(filepath.Dir(dir))
	case !errors.Is(err, fs.ErrExist):
		return fmt.Errorf("data directory %s cannot be created: %w", dir, withoutPath(err))
	}
	return nil
}

// CheckPath says why there can be no such directory.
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
		return fmt.Errorf("data directory %s cannot be created: %w", dir, withoutPath(err))
	}
	return nil
}

// lockDir makes sure that one process at a time uses the directory.
func lockDir(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("data directory %s cannot be used: %w", dir, withoutPath(err))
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
