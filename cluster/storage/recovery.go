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
	"github.com/seatkeeper/seatkeeper/internal/fileio"
)

// File names used during a recovery. The new files are created in recoveryTmp. Renaming recoveryTmp to recoveryReady
// commits the recovery. If the process crashes after the rename, the next Open completes the recovery.
const (
	recoveryTmp   = "recovery.tmp"
	recoveryReady = "recovery.ready"
	recoveryKept  = "kept-as" // file in recoveryReady that names the directory for the old files
	keptPrefix    = "before-recovery-"
)

// recoveredFiles lists the files that a recovery replaces.
var recoveredFiles = []string{markFile, logFile, journalFile, segmentsDir, idFile, snapshotsDir, formerFile, lostFile}

// keyTerm is the key under which Raft stores its current term.
var keyTerm = []byte("CurrentTerm")

// OpenForRecovery opens a stopped node's data directory read-only, in preparation for Replace.
func OpenForRecovery(dir, name string) (_ *Dir, err error) {
	if _, err := os.Stat(dir); err != nil {
		return nil, fmt.Errorf("data directory %s: %w", dir, fileio.WithoutPath(err))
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
	if err := CheckSpent(dir); err != nil && !isIntact(err) {
		return nil, err
	}
	if kept, err := finishRecovery(dir); err != nil {
		return nil, err
	} else if kept != "" {
		return nil, fmt.Errorf("an earlier, interrupted recovery has now been completed (the old files are in %s): start the server", kept)
	}
	if _, err := os.Stat(filepath.Join(dir, logFile)); err != nil {
		return nil, fmt.Errorf("%s is not a node's data directory: it contains no %s", dir, logFile)
	}
	if err := cmp.Or(d.KeepOwner(filepath.Join(dir, lockFile)), d.openReadOnly(name)); err != nil {
		return nil, err
	}
	return d, nil
}

// KeepOwner gives a file or directory that root has created in the data directory to the server's user.
func (d *Dir) KeepOwner(path string) error { return keepOwner(path, filepath.Join(d.path, logFile)) }

// Term returns the newest term that the node has seen, 0 if there was none.
func (d *Dir) Term() (uint64, error) {
	term, err := d.Log.GetUint64(keyTerm)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return 0, nil
	}
	return term, err
}

// Recovered is the content of a data directory after a recovery. It is written as one snapshot of a single-node
// cluster.
type Recovered struct {
	Self        raft.Server // with a new incarnation
	Index, Term uint64
	State       *fsm.FSM
	Former      []raft.Server // members before the recovery
	// Rehearsal makes the recovered node forget the addresses of all former members.
	Rehearsal bool
}

// Replace replaces the directory's contents with the recovered state, and returns the path where the old files are
// kept. After a crash, either nothing has changed or the next Open completes the replacement. After Replace, the only
// method that may be called is Close.
func (d *Dir) Replace(r Recovered) (kept string, err error) {
	tmp := filepath.Join(d.path, recoveryTmp)
	err = errors.Join(d.Log.Close(), os.RemoveAll(tmp)) // Windows cannot rename open files
	if err == nil {
		err = r.build(tmp, d.path)
	}
	if err == nil {
		err = d.KeepOwner(tmp)
	}
	if err == nil {
		err = atomicfile.Rename(tmp, filepath.Join(d.path, recoveryReady))
	}
	if err != nil {
		os.RemoveAll(tmp)
		return "", fmt.Errorf("recovery failed, and nothing was changed: %w", err)
	}
	if err := atomicfile.SyncDir(d.path); err != nil {
		return "", err
	}
	return finishRecovery(d.path)
}

// build creates a complete data directory to replace the old one, and verifies it by reading it back.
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
	// A recovery moves an old file away only if a new file replaces it. Create an empty directory for raft-wal
	// segments, so that the old segment files are moved away together with the old raft.db.
	if _, err := os.Stat(filepath.Join(old, segmentsDir)); err == nil {
		if err := os.Mkdir(filepath.Join(dir, segmentsDir), 0o700); err != nil {
			return err
		}
	}
	return errors.Join(atomicfile.Remove(filepath.Join(dir, lockFile)), atomicfile.SyncDir(dir))
}

// writeNotes writes the lists of former members and voters, and the name of the directory for the old files.
func (r Recovered) writeNotes(dir, old string) error {
	former, err := FormerMembers(old) // keep the addresses from earlier recoveries
	if err != nil {
		return err
	}
	if r.Rehearsal {
		former = nil
		r.Former = nil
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

// checkState verifies that the written snapshot restores to the intended state.
func (r Recovered) checkState(d *Dir) error {
	list, err := d.Snapshots.List()
	if err != nil {
		return fmt.Errorf("cannot find the new snapshot: %w", err)
	}
	if len(list) != 1 {
		return fmt.Errorf("cannot find the new snapshot: expected 1 snapshot, found %d", len(list))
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
		return errors.New("the new snapshot does not match the recovered state")
	}
	return nil
}

// finishRecovery moves the files of a committed recovery into place and returns the path where the old files are kept.
// The result is "" if no recovery is pending. finishRecovery can safely be interrupted at any point and run again.
func finishRecovery(dir string) (kept string, err error) {
	ready := filepath.Join(dir, recoveryReady)
	name, err := os.ReadFile(filepath.Join(ready, recoveryKept))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("completing the recovery in %s: %w", dir, fileio.WithoutPath(err))
	}
	kept = filepath.Join(dir, filepath.Base(string(bytes.TrimSpace(name))))
	if err := os.Mkdir(kept, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", fmt.Errorf("completing the recovery in %s: %w", dir, err)
	}
	for _, f := range recoveredFiles {
		if err := swapIn(filepath.Join(ready, f), filepath.Join(dir, f), filepath.Join(kept, f)); err != nil {
			return "", fmt.Errorf("completing the recovery in %s: %w", dir, err)
		}
	}
	if isIntact(CheckSpent(dir)) {
		if err := atomicfile.Rename(filepath.Join(dir, spentFile), filepath.Join(kept, spentFile)); err != nil {
			return "", fmt.Errorf("completing the recovery in %s: %w", dir, err)
		}
	}
	if err := errors.Join(keepOwner(kept, filepath.Join(dir, logFile)), atomicfile.SyncDir(kept), atomicfile.SyncDir(dir)); err != nil {
		return "", err
	}
	return kept, errors.Join(os.RemoveAll(ready), atomicfile.SyncDir(dir))
}

// swapIn moves an old file out of the way and puts a new file in its place. Steps that an interrupted earlier call has
// completed are skipped.
func swapIn(from, to, away string) error {
	if _, err := os.Lstat(from); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, err := os.Lstat(away); errors.Is(err, fs.ErrNotExist) {
		if err := atomicfile.Rename(to, away); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return atomicfile.Rename(from, to)
}
