package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/internal/fileio"
)

// DamageError is returned when a file in the data directory is corrupt. The node must not run with a corrupt file,
// because it might forget an acknowledged checkout or a vote.
type DamageError struct {
	File string // the damaged file
	What string // what is wrong with it
	ID   string // the node's server ID, if it could be read
}

func (e *DamageError) Error() string {
	id := e.ID
	if id == "" {
		id = "this node's old server ID"
	}
	return fmt.Sprintf("%s is damaged: %s; to rebuild this node, move %s away and restart with an empty data directory (the node joins as a new member), then remove %s with seatkeeper operator raft remove-peer",
		e.File, e.What, dataDirOf(e.File), id)
}

// dataDirOf returns the data directory that contains the given file.
func dataDirOf(file string) string {
	dir := filepath.Dir(file)
	for d := dir; d != filepath.Dir(d); d = filepath.Dir(d) {
		if filepath.Base(d) == snapshotsDir {
			return filepath.Dir(d)
		}
	}
	return dir
}

// logState is the result of inspectLog.
type logState struct {
	incarnation string
	layout      string
	txid, last  uint64
	mark        mark
	unused      bool         // Raft has never written anything
	journal     journalState // set for layoutJournal
	walList     []byte       // value of keySegments; set for layoutWAL
	walEntries  []*raft.Log  // the whole log; set for layoutWAL
}

// inspectLog reads and validates all log files without using bolt. It returns their contents or a *DamageError. A
// missing entry is an error unless the newest snapshot includes it. The snapshotIndex argument is the last entry in
// that snapshot.
func inspectLog(dir, id string, snapshotIndex uint64) (st logState, err error) {
	path := filepath.Join(dir, markFile)
	if st.mark, err = readMark(path); err == nil {
		path = filepath.Join(dir, logFile)
		err = st.inspectBolt(path, snapshotIndex)
	}
	switch {
	case err != nil, st.layout == layoutBolt:
	case st.layout == layoutJournal:
		path = filepath.Join(dir, journalFile)
		err = st.inspectJournal(path, snapshotIndex)
	case st.layout == layoutWAL:
		path = filepath.Join(dir, segmentsDir)
		err = st.inspectSegments(path, snapshotIndex)
	default:
		err = fmt.Errorf("it uses the unknown log store %q", st.layout)
	}
	if errors.Is(err, fs.ErrPermission) { // a permission error is not corruption, so do not advise a rebuild
		return logState{}, fmt.Errorf("%s cannot be read: %w", path, fileio.WithoutPath(err))
	}
	if err != nil {
		return logState{}, &DamageError{File: path, What: err.Error(), ID: id}
	}
	return st, nil
}

func (st *logState) inspectBolt(path string, snapshotIndex uint64) error {
	buckets, txid, err := readBolt(path, "logs")
	if err != nil {
		return err
	}
	logs, hasLogs := buckets["logs"]
	conf, hasConf := buckets["conf"]
	if !hasLogs || !hasConf || len(buckets) != 2 {
		return errors.New("it does not have the buckets of a Raft log")
	}
	st.txid = txid
	st.layout = layoutBolt
	st.unused = len(logs) == 0
	if err := st.inspectValues(conf); err != nil {
		return err
	}
	for i, p := range logs {
		if len(p.key) != 8 {
			return errors.New("an entry has an invalid index")
		}
		index := binary.BigEndian.Uint64(p.key)
		switch {
		case i == 0 && index > snapshotIndex+1:
			return fmt.Errorf("it begins at entry %d but the newest snapshot ends at %d", index, snapshotIndex)
		case i > 0 && index != st.last+1 && index > snapshotIndex+1:
			return fmt.Errorf("entries %d to %d are missing", st.last+1, index-1)
		}
		st.last = index
	}
	m := st.mark
	endsElsewhere := st.layout == layoutBolt && txid == m.txid && st.last != m.last
	if txid < m.txid || endsElsewhere {
		return fmt.Errorf("its most recent writes are missing (it ends at transaction %d of %d, entry %d of %d)", txid, m.txid, st.last, m.last)
	}
	return nil
}

func (st *logState) inspectValues(conf []boltPair) error {
	for _, p := range conf {
		switch value, ok := unsealValue(p.key, p.value); {
		case !ok:
			return fmt.Errorf("the value of %q does not match its checksum", p.key)
		case bytes.Equal(p.key, keyIncarnation):
			st.incarnation = string(value)
		case bytes.Equal(p.key, keyLayout):
			st.layout = string(value)
		case bytes.Equal(p.key, keySegments):
			st.walList = value
			st.unused = false
		default:
			st.unused = false
		}
	}
	return nil
}

func (st *logState) inspectJournal(path string, snapshotIndex uint64) (err error) {
	if st.journal, err = readJournal(path); err != nil {
		return err
	}
	for _, l := range st.journal.logs {
		if l.Index > st.last+1 && l.Index > snapshotIndex+1 {
			return fmt.Errorf("log entries %d to %d are missing, and the log continues after them", st.last+1, l.Index-1)
		}
		st.last = max(st.last, l.Index)
	}
	if st.journal.seq < st.mark.journal {
		return fmt.Errorf("its most recent writes are missing (it ends at record %d of %d)", st.journal.seq, st.mark.journal)
	}
	return nil
}

// checkEntries reads every entry once, so that corruption is found at startup instead of when the entry is needed.
func (c *Log) checkEntries() error {
	first, last, err := c.ends()
	if err != nil {
		return err
	}
	for i := first; i <= last && first > 0; i++ {
		var l raft.Log // not reused, because it may share memory with the journal
		switch err := c.get(i, &l); {
		case errors.Is(err, raft.ErrLogNotFound):
			// The entry is in a snapshot, as inspectLog has already verified.
		case err != nil:
			return err
		case l.Type == raft.LogConfiguration:
			c.members = bytes.Clone(l.Data)
			c.membersAt = i
		}
	}
	return nil
}
