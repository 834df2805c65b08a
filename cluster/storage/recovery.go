package storage

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
)

// Names in the data directory during a recovery. The new files are made in recoveryTmp. Renaming that
// to recoveryReady is the point of no return, after which any Open finishes the work.
const (
	recoveryTmp   = "recovery.tmp"
	recoveryReady = "recovery.ready"
	recoveryKept  = "kept-as" // in recoveryReady: where the old files go
	keptPrefix    = "before-recovery-"
)

// recoveredFiles are what a recovery replaces.
var recoveredFiles = []string{markFile, logFile, journalFile, segmentsDir, idFile, snapshotsDir, formerFile, lostFile}

// keyTerm is where Raft keeps its term.
var keyTerm = []byte("CurrentTerm")

// OpenForRecovery opens the directory of a stopped node to be read, and then replaced.
func OpenForRecovery(dir, name string) (_ *Dir, err error) {
	if _, err := os.Stat(dir); err != nil {
		return nil, fmt.Errorf("data directory %s: %w", dir, withoutPath(err))
	}
	d := &Dir{path: dir}
	if d.lock, err = lockDir(dir); err != nil {
		return nil, fmt.Errorf("%w: stop the server first", err)
	}
	defer func() {
		if err != nil {
			d.Close()
		}
	}()
	if err := CheckSpent(dir); err != nil {
		return nil, err
	}
	if kept, err := finishRecovery(dir); err != nil {
		return nil, err
	} else if kept != "" {
		return nil, fmt.Errorf("a recovery that was cut short is done now (the old files are in %s): start the server", kept)
	}
	if _, err := os.Stat(filepath.Join(dir, logFile)); err != nil {
		return nil, fmt.Errorf("%s is no data directory of a node: there is no %s in it", dir, logFile)
	}
	if err := d.openReadOnly(name); err != nil {
		return nil, err
	}
	return d, nil
}

// Term returns the newest term that the node has seen, 0 if there was none.
func (d *Dir) Term() (uint64, error) {
	term, err := d.Log.GetUint64(keyTerm)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return 0, nil
	}
	return term, err
}

// Recovered is what a directory holds after a recovery: one snapshot of a cluster of one.
type Recovered struct {
	Self        raft.Server // with a new incarnation
	Index, Term uint64
	State       *fsm.FSM
	Former      []raft.Server // the members until now
}

// Replace makes the directory that of a recovered node, and returns where the old files are kept.
// After a crash either nothing has changed, or the next Open finishes the work. Only Close may
// follow it.
func (d *Dir) Replace(r Recovered) (kept string, err error) {
	tmp := filepath.Join(d.path, recoveryTmp)
	err = errors.Join(d.Log.Close(), os.RemoveAll(tmp)) // Windows renames no open file
	if err == nil {
		err = r.build(tmp, d.path)
	}
	if err == nil {
		err = keepOwner(tmp, filepath.Join(d.path, logFile))
	}
	if err == nil {
		err = os.Rename(tmp, filepath.Join(d.path, recoveryReady))
	}
	if err != nil {
		os.RemoveAll(tmp)
		return "", fmt.Errorf("nothing was changed: %w", err)
	}
	if err := atomicfile.SyncDir(d.path); err != nil {
		return "", err
	}
	return finishRecovery(d.path)
}

// build makes a whole data directory to replace the old one, and reads back what it wrote.
func (r Recovered) build(dir, old string) error {
	name, incarnation, _ := SplitID(string(r.Self.ID))
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if err := createLog(filepath.Join(dir, logFile), incarnation); err != nil {
		return err
	}
	if err := r.writeNotes(dir, old); err != nil {
		return err
	}
	for _, step := range []func(*Dir) error{r.writeState, r.checkState} {
		d, err := Open(dir, name, hclog.NewNullLogger())
		if err != nil {
			return err
		}
		if err := errors.Join(step(d), d.Close()); err != nil {
			return err
		}
	}
	// Only what has a successor is moved away, and segments must stay with their raft.db.
	if _, err := os.Stat(filepath.Join(old, segmentsDir)); err == nil {
		if err := os.Mkdir(filepath.Join(dir, segmentsDir), 0o700); err != nil {
			return err
		}
	}
	return errors.Join(os.Remove(filepath.Join(dir, lockFile)), atomicfile.SyncDir(dir))
}

// writeNotes writes down the former members, and where the old files go.
func (r Recovered) writeNotes(dir, old string) error {
	former, err := FormerMembers(old) // from before an earlier recovery
	if err != nil {
		return err
	}
	var voters strings.Builder
	for _, m := range r.Former {
		if !slices.Contains(former, string(m.Address)) {
			former = append(former, string(m.Address))
		}
		if m.Suffrage == raft.Voter {
			fmt.Fprintln(&voters, m.ID, m.Address)
		}
	}
	former = slices.DeleteFunc(former, func(address string) bool { return address == string(r.Self.Address) })
	return cmp.Or(
		writeSynced(filepath.Join(dir, formerFile), strings.Join(former, "\n")+"\n"),
		writeSynced(filepath.Join(dir, lostFile), voters.String()),
		writeSynced(filepath.Join(dir, recoveryKept), keptPrefix+time.Now().UTC().Format("20060102T150405Z")+"\n"))
}

func (r Recovered) writeState(d *Dir) error {
	if err := d.Log.SetUint64(keyTerm, r.Term); err != nil {
		return err
	}
	_, trans := raft.NewInmemTransport(r.Self.Address)
	defer trans.Close()
	alone := raft.Configuration{Servers: []raft.Server{r.Self}}
	sink, err := d.Snapshots.Create(raft.SnapshotVersionMax, r.Index, r.Term, alone, 1, trans)
	if err != nil {
		return err
	}
	snap, err := r.State.Snapshot()
	if err != nil {
		return err
	}
	return snap.Persist(sink)
}

// checkState compares the state that was written with the one that was meant.
func (r Recovered) checkState(d *Dir) error {
	list, err := d.Snapshots.List()
	if err != nil || len(list) != 1 {
		return fmt.Errorf("the new snapshot is not there: %w", err)
	}
	_, state, err := d.Snapshots.Open(list[0].ID)
	if err != nil {
		return err
	}
	again := fsm.New(fsm.Options{})
	if err := again.Restore(state); err != nil {
		return err
	}
	var want, have bytes.Buffer
	if _, err := r.State.WriteTo(&want); err != nil {
		return err
	}
	if _, err := again.WriteTo(&have); err != nil || !bytes.Equal(want.Bytes(), have.Bytes()) {
		return errors.New("the new snapshot is not what was written")
	}
	return nil
}

// finishRecovery puts the files of a recovery that has passed the point of no return in
// place, and returns where the old ones are kept; "" if there is none. It may be cut short
// anywhere and begun again.
func finishRecovery(dir string) (kept string, err error) {
	ready := filepath.Join(dir, recoveryReady)
	name, err := os.ReadFile(filepath.Join(ready, recoveryKept))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("recovery in %s: %w", dir, withoutPath(err))
	}
	kept = filepath.Join(dir, filepath.Base(string(bytes.TrimSpace(name))))
	if err := os.Mkdir(kept, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", fmt.Errorf("recovery in %s: %w", dir, err)
	}
	for _, f := range recoveredFiles {
		if err := swapIn(filepath.Join(ready, f), filepath.Join(dir, f), filepath.Join(kept, f)); err != nil {
			return "", fmt.Errorf("recovery in %s: %w", dir, err)
		}
	}
	if err := errors.Join(keepOwner(kept, filepath.Join(dir, logFile)), atomicfile.SyncDir(kept), atomicfile.SyncDir(dir)); err != nil {
		return "", err
	}
	return kept, errors.Join(os.RemoveAll(ready), atomicfile.SyncDir(dir))
}

// swapIn moves the old file away and the new one to its place, unless that is done.
func swapIn(from, to, away string) error {
	if _, err := os.Lstat(from); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, err := os.Lstat(away); errors.Is(err, fs.ErrNotExist) {
		if err := os.Rename(to, away); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return os.Rename(from, to)
}
