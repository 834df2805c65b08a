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
)

// spentFile says why the directory must never be served again. It is never removed: the operator moves
// the whole directory away.
const spentFile = "spent"

// SpentError is returned for a data directory that must never be served again. A restart does not
// help.
type SpentError struct {
	Dir string
	Why string // one line
}

func (e *SpentError) Error() string {
	return fmt.Sprintf("%s; move %s away and start with an empty one; it joins as a new member", e.Why, e.Dir)
}

// MarkSpent notes in a data directory why it must never be served again. The first reason stays.
func MarkSpent(dir, why string) error {
	if noted, err := spentReason(dir); noted != "" || err != nil {
		return err
	}
	if err := writeSynced(filepath.Join(dir, spentFile), oneLine(why)+"\n"); err != nil {
		return fmt.Errorf("data directory %s: %w", dir, withoutPath(err))
	}
	return nil
}

// spentReason reads the note; "" if there is none.
func spentReason(dir string) (why string, err error) {
	path := filepath.Join(dir, spentFile)
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR): // what is wrong with dir shows when it is opened
		return "", nil
	case err != nil:
		return "", fmt.Errorf("%s cannot be read: %w", path, withoutPath(err))
	}
	if why = oneLine(string(text)); why == "" {
		why = path + " forbids to serve these data" // made by hand
	}
	return why, nil
}

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

// CheckSpent returns a *SpentError for a data directory that must never be served again.
func CheckSpent(dir string) error {
	why, err := spentReason(dir)
	if err == nil && why != "" {
		err = &SpentError{Dir: dir, Why: why}
	}
	return err
}

// versionFile in the data directory holds the log version that the cluster had when this
// node last looked; there is none as long as it is the first.
const versionFile = "log-version"

// CheckVersion refuses a data directory whose log or snapshot may hold what this build does
// not understand, and returns the version that it is marked with. The mark may be a second
// behind; the entry that raises the version stops the node in any case.
func (d *Dir) CheckVersion(understands uint32) (uint32, error) {
	marked, err := readVersion(filepath.Join(d.path, versionFile))
	if err != nil {
		return 0, err
	}
	found := marked
	list, err := d.Snapshots.List()
	if err != nil {
		return 0, fmt.Errorf("snapshots cannot be read: %w", err)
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
		return 0, fmt.Errorf("data directory %s is of log version %d and this build understands %d: the cluster was upgraded; install the version that ran here, or a later one (there is no way back but a backup from before)", d.path, found, understands)
	}
	return max(marked, fsm.FirstVersion), nil
}

// readVersion returns 0 if there is no such file.
func readVersion(path string) (uint32, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("%s cannot be read: %w", path, withoutPath(err))
	}
	v, err := strconv.ParseUint(strings.TrimSpace(string(data)), 10, 32)
	if err != nil || v < fsm.FirstVersion {
		return 0, fmt.Errorf("%s does not hold a number: write the log version into it that seatkeeper status shows on another node", path)
	}
	return uint32(v), nil
}

// WriteVersion notes the log version, so that an older build refuses the directory.
func WriteVersion(dir string, version uint32) error {
	return writeSynced(filepath.Join(dir, versionFile), fmt.Sprintln(version))
}

// tokensFile holds the digests of the access tokens that this node knew last.
const tokensFile = "tokens"

// ReadTokens returns what WriteTokens wrote, or fs.ErrNotExist.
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

// formerFile in the data directory of a recovered node holds the Raft addresses of the
// members of before, one a line.
const formerFile = "former-members"

// FormerMembers returns the Raft addresses at which nodes from before a recovery may come back.
func FormerMembers(dir string) ([]string, error) {
	path := filepath.Join(dir, formerFile)
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s cannot be read: %w", path, withoutPath(err))
	}
	return strings.Fields(string(text)), nil
}

// lostFile in the data directory of a recovered node that never served holds the voters of
// before, one a line: server id and Raft address.
const lostFile = "lost-voters"

// LostVoters returns the voters from before a recovery, until ForgetLostVoters is called.
func LostVoters(dir string) (list []raft.Server, err error) {
	path := filepath.Join(dir, lostFile)
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s cannot be read: %w", path, withoutPath(err))
	}
	for line := range strings.Lines(string(text)) {
		id, address, _ := strings.Cut(strings.TrimSpace(line), " ")
		list = append(list, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(address)})
	}
	return list, nil
}

// ForgetLostVoters notes that a recovered node serves from now on. Old nodes that come back later have
// to end.
func ForgetLostVoters(dir string) error { return removeSynced(dir, lostFile) }

// removeSynced removes a file if it is there.
func removeSynced(dir, name string) error {
	err := os.Remove(filepath.Join(dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, atomicfile.SyncDir(dir))
}
