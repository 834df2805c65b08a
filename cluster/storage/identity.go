package storage

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

var incarnationForm = lazyregexp.New(`^[0-9a-f]{8}$`)

// idAdvice says how to repair the node-id file, which no backup contains.
const idAdvice = "write the last 8 characters of this node's ID into the file (the log and `seatkeeper operator raft list-peers` show the ID), or start with an empty data directory"

// SplitID splits a server ID into the node name and its random suffix, the
// incarnation.
func SplitID(id string) (name, incarnation string, ok bool) {
	i := strings.LastIndexByte(id, '-')
	if i < 0 || !incarnationForm().MatchString(id[i+1:]) {
		return id, "", false
	}
	return id[:i], id[i+1:], true
}

// ensureIncarnation returns the random part of the server ID (the incarnation), and generates one if the directory is
// empty. The incarnation is written first to the new log, and then to the human-readable node-id file. If only one of
// the two files exists, the directory has lost data and is rejected, unless its initialization was merely interrupted.
func ensureIncarnation(dir string) (string, error) {
	logPath, idPath := filepath.Join(dir, logFile), filepath.Join(dir, idFile)
	incarnation, err := readIncarnation(idPath)
	if err != nil {
		return "", err
	}
	switch _, err := os.Stat(logPath); {
	case err == nil && incarnation != "":
		return incarnation, nil
	case err == nil:
		st, err := inspectLog(dir, "", 0)
		if err != nil || !st.unused || !incarnationForm().MatchString(st.incarnation) {
			return "", fmt.Errorf("%s is missing although %s exists: %s", idPath, logFile, idAdvice)
		}
		incarnation = st.incarnation
	case !errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("data directory %s cannot be read: %w", dir, fileio.WithoutPath(err))
	case incarnation != "":
		return "", &DamageError{File: logPath, What: "it is missing although " + idFile + " exists"}
	default:
		for _, left := range []string{snapshotsDir, markFile, segmentsDir, journalFile} {
			if entries, err := os.ReadDir(filepath.Join(dir, left)); len(entries) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist) {
				return "", &DamageError{File: logPath, What: "it is missing although " + left + " exists"}
			}
		}
		if err := atomicfile.Remove(filepath.Join(dir, tokensFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("data directory %s: %w", dir, fileio.WithoutPath(err)) // the saved access tokens may belong to another cluster
		}
		var random [4]byte
		rand.Read(random[:]) // never fails
		incarnation = hex.EncodeToString(random[:])
		if err := createLog(logPath, incarnation); err != nil {
			return "", err
		}
	}
	if err := writeSynced(idPath, incarnation+"\n"); err != nil {
		return "", fmt.Errorf("data directory %s: %w", dir, err)
	}
	return incarnation, nil
}

// readIncarnation reads the node-id file. The result is "" if the file does not exist.
func readIncarnation(path string) (string, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("%s cannot be read: %w", path, fileio.WithoutPath(err))
	}
	id := strings.TrimSpace(string(b))
	if !incarnationForm().MatchString(id) {
		return "", fmt.Errorf("%s must contain 8 hexadecimal digits: %s", path, idAdvice)
	}
	return id, nil
}

// CheckPresent returns an error if dir no longer holds the data of the server with this ID. Without this check, a
// running node would not notice that its files were deleted, because it keeps writing to the open files.
func CheckPresent(dir, id string) error {
	for _, name := range []string{logFile, idFile} {
		if _, err := os.Stat(filepath.Join(dir, name)); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s is missing", filepath.Join(dir, name))
		}
	}
	if found, err := readIncarnation(filepath.Join(dir, idFile)); err == nil && !strings.HasSuffix(id, found) {
		return fmt.Errorf("%s contains another node's data", dir)
	}
	return nil
}

// CheckName returns an error if the node was renamed after it became a member. After a rename, the other members would
// see a dead voter under the old name and an unknown node under the new name.
func (d *Dir) CheckName(members []raft.Server) error {
	name, own, _ := SplitID(d.ID)
	was := ""
	for _, m := range members {
		if string(m.ID) == d.ID {
			return nil
		}
		if old, incarnation, ok := SplitID(string(m.ID)); ok && incarnation == own {
			was = old
		}
	}
	if was == "" {
		return nil
	}
	return fmt.Errorf("data directory %s belongs to node %s, and a member cannot be renamed: set name back to %s, or use an empty data directory to join as %s",
		d.path, was, was, name)
}

// Members returns the servers of the newest Raft configuration in the log or snapshot.
func (d *Dir) Members() ([]raft.Server, error) {
	list, err := d.Snapshots.List()
	if err != nil {
		return nil, fmt.Errorf("cannot list snapshots: %w", err)
	}
	switch at := d.Log.membersAt; {
	case len(list) > 0 && list[0].ConfigurationIndex >= at:
		return list[0].Configuration.Servers, nil
	case at > 0:
		return raft.DecodeConfiguration(d.Log.members).Servers, nil
	}
	return nil, nil
}

// originEntries is how many entries at the start of the log are searched for the cluster ID. The cluster ID is in the
// first leader's first command, which comes after one configuration entry and one empty entry per election.
const originEntries = 10000

// Origin identifies the cluster that a node's data belongs to. See fsm.Status.
type Origin struct {
	ClusterID  string
	Recoveries uint64
	Lineage    string
	Founded    bool // the node has a log or a snapshot
}

// Origin finds out which cluster the data belongs to. It reads the newest snapshot or, if there is none, the first log
// entries.
func (d *Dir) Origin() (o Origin, err error) {
	list, err := d.Snapshots.List()
	if err != nil {
		return o, fmt.Errorf("cannot list snapshots: %w", err)
	}
	if len(list) > 0 {
		_, state, err := d.Snapshots.Open(list[0].ID)
		if err != nil {
			return o, err
		}
		defer state.Close()
		st, err := fsm.ReadStatus(state)
		return Origin{ClusterID: st.ClusterID, Recoveries: st.Recoveries, Lineage: st.Lineage, Founded: true}, err
	}
	last, err := d.Log.LastIndex()
	if err != nil {
		return o, err
	}
	o.Founded = last > 0
	for i := uint64(1); i <= min(last, originEntries); i++ {
		var l raft.Log
		if err := d.Log.GetLog(i, &l); err != nil {
			return o, err
		}
		if l.Type != raft.LogCommand {
			continue
		}
		if e, err := fsm.Decode(l.Data); err == nil && e.Lead.GetClusterId() != "" {
			o.ClusterID = e.Lead.GetClusterId()
			return o, nil
		}
	}
	return o, nil
}
