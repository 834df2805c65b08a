package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
)

// spentFile marks the data directory as invalidated and contains the reason. The operator is expected to move the
// whole directory away.
const spentFile = "spent"

// SpentError is returned for an invalidated data directory, which must never be used again. Restarting does not
// help.
type SpentError struct {
	Dir string
	Why string // one line
}

func (e *SpentError) Error() string {
	return fmt.Sprintf("%s; data directory %s can no longer be used: move it away and restart with an empty one to join as a new member", e.Why, e.Dir)
}

// intactReason begins the reason with which the release of log version 5 invalidated a node whose log had forked from the
// leader's.
const intactReason = "the leader lacks log entries that this node has committed"

// isIntact reports whether an error is about a directory that was invalidated although nothing in it is damaged or outdated.
// A recovery accepts such a directory.
func isIntact(err error) bool {
	var spent *SpentError
	return errors.As(err, &spent) && strings.HasPrefix(spent.Why, intactReason)
}

// MarkSpent invalidates a data directory and records the reason. An earlier reason is not overwritten.
func MarkSpent(dir, why string) error {
	if noted, err := spentReason(dir); noted != "" || err != nil {
		return err
	}
	if err := writeSynced(filepath.Join(dir, spentFile), oneLine(why)+"\n"); err != nil {
		return fmt.Errorf("data directory %s: %w", dir, fileio.WithoutPath(err))
	}
	return nil
}

// spentReason returns the reason why dir was invalidated, or "" if it was not.
func spentReason(dir string) (why string, err error) {
	path := filepath.Join(dir, spentFile)
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR): // an invalid dir is reported when it is opened
		return "", nil
	case err != nil:
		return "", fmt.Errorf("%s cannot be read: %w", path, fileio.WithoutPath(err))
	}
	why = oneLine(string(text))
	if why == "" {
		why = "the file " + path + " marks this node's data as invalid" // an empty file was created manually
	}
	return why, nil
}

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

// CheckSpent returns a *SpentError if the data directory has been invalidated.
func CheckSpent(dir string) error {
	why, err := spentReason(dir)
	if err == nil && why != "" {
		err = &SpentError{Dir: dir, Why: why}
	}
	return err
}

// versionFile holds the cluster's log version as this node last saw it. The file does not exist while the cluster is
// still at the first log version.
const versionFile = "log-version"

// CheckVersion returns the log version recorded in the data directory. The check fails if the log or a snapshot may use
// a version that this build does not support. The file may be updated up to a second after the version is raised. If
// the file is outdated, an older build still stops when it reaches the entry that raises the version.
func (d *Dir) CheckVersion(understands uint32) (uint32, error) {
	marked, err := readVersion(filepath.Join(d.path, versionFile))
	if err != nil {
		return 0, err
	}
	found := marked
	list, err := d.Snapshots.List()
	if err != nil {
		return 0, fmt.Errorf("cannot list snapshots: %w", err)
	}
	for _, meta := range list {
		_, state, err := d.Snapshots.Open(meta.ID)
		if err != nil {
			return 0, err
		}
		v, err := fsm.SnapshotVersion(state)
		state.Close()
		if err != nil {
			return 0, fmt.Errorf("snapshot %s: %w", meta.ID, err)
		}
		found = max(found, v)
	}
	if found > understands {
		return 0, fmt.Errorf("data directory %s uses log version %d, but this build supports only up to %d: install the version that last ran here, or a later one; to downgrade, restore a backup from before the upgrade (see docs/operate/upgrades.md)",
			d.path, found, understands)
	}
	return max(marked, fsm.FirstVersion), nil
}

// readVersion reads the version file. The result is 0 if the file does not exist.
func readVersion(path string) (uint32, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("%s cannot be read: %w", path, fileio.WithoutPath(err))
	}
	v, err := strconv.ParseUint(strings.TrimSpace(string(data)), 10, 32)
	if err != nil || v < fsm.FirstVersion {
		return 0, fmt.Errorf("%s does not contain a valid log version: run seatkeeper status on another node and write the log version that it shows into this file", path)
	}
	return uint32(v), nil
}

// WriteVersion records the log version, so that older builds reject the directory.
func WriteVersion(dir string, version uint32) error {
	return writeSynced(filepath.Join(dir, versionFile), fmt.Sprintln(version))
}

// tokensFile holds the digests of the access tokens as this node last saw them.
const tokensFile = "tokens"

// ReadTokens returns the access tokens that WriteTokens saved, or fs.ErrNotExist.
func ReadTokens(dir string) (fsm.KnownTokens, error) {
	data, err := os.ReadFile(filepath.Join(dir, tokensFile))
	if err != nil {
		return fsm.KnownTokens{}, err
	}
	return fsm.ReadKnownTokens(bytes.NewReader(data))
}

// WriteTokens saves the access tokens for the next start.
func WriteTokens(dir string, tokens fsm.KnownTokens) error {
	var b bytes.Buffer
	if err := tokens.Write(&b); err != nil {
		return err
	}
	return writeSynced(filepath.Join(dir, tokensFile), b.String())
}

// formerFile lists the Raft addresses of the members from before a recovery, one per line. Only a recovered node has
// this file.
const formerFile = "former-members"

// FormerMembers returns the Raft addresses of the nodes that were members before a recovery.
func FormerMembers(dir string) ([]string, error) {
	path := filepath.Join(dir, formerFile)
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s cannot be read: %w", path, fileio.WithoutPath(err))
	}
	return strings.Fields(string(text)), nil
}

// lostFile lists the server ID and Raft address of each voter from before a recovery, one voter per line. The file
// exists only until the recovered node starts to serve.
const lostFile = "lost-voters"

// LostVoters returns the voters from before a recovery, until ForgetLostVoters is called.
func LostVoters(dir string) (list []raft.Server, err error) {
	path := filepath.Join(dir, lostFile)
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s cannot be read: %w", path, fileio.WithoutPath(err))
	}
	for line := range strings.Lines(string(text)) {
		id, address, _ := strings.Cut(strings.TrimSpace(line), " ")
		list = append(list, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(address)})
	}
	return list, nil
}

// ForgetLostVoters records that a recovered node has started to serve. Once the recovered node has served, any old node
// that comes back must exit.
func ForgetLostVoters(dir string) error { return removeSynced(dir, lostFile) }

// removeSynced durably removes a file. A missing file is not an error.
func removeSynced(dir, name string) error {
	err := atomicfile.Remove(filepath.Join(dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, atomicfile.SyncDir(dir))
}

// inventoriesFile records which parts of the usage history each member had when this node last compared them.
const inventoriesFile = "history-inventories"

// ReadInventories returns what WriteInventories saved.
func ReadInventories[T any](dir string) map[string]T { return readByMember[T](dir, inventoriesFile) }

// WriteInventories saves the members' inventories of their usage history, by server ID.
func WriteInventories[T any](dir string, byID map[string]T) error {
	return writeByMember(dir, inventoriesFile, byID)
}
