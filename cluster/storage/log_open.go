package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
)

// Keys that this package stores in raft.db, in addition to the keys of the Raft library.
var (
	// keyIncarnation holds a copy of the node-id file's content, so that the node notices if that file is missing or
	// belongs to another node.
	keyIncarnation = []byte("SeatkeeperIncarnation")
	// keyLayout records where the entries are stored. If the key is absent, all entries are in bolt.
	keyLayout = []byte("SeatkeeperLogStore")
)

// Values of keyLayout. A build refuses to open a log whose layout it does not know, because it might otherwise overlook
// entries that are stored elsewhere.
const (
	layoutBolt    = "bolt"         // set by a clean shutdown
	layoutJournal = "bolt+journal" // the newest entries may be in the journal only
	layoutWAL     = "wal"          // see wal.go
)

// openLog validates the log against the snapshots and opens it.
func openLog(dir, id string, snaps *Snapshots, readOnly bool) (*Log, error) {
	upTo, err := snaps.check()
	if err != nil {
		return nil, err
	}
	st, err := inspectLog(dir, id, upTo)
	if err != nil {
		return nil, err
	}
	if _, incarnation, _ := SplitID(id); st.incarnation != incarnation {
		return nil, &DamageError{File: filepath.Join(dir, idFile), What: "it does not match the node ID stored in " + logFile, ID: id}
	}
	path := filepath.Join(dir, logFile)
	c := &Log{path: path, id: id, mark: st.mark}
	c.Applied.Store(st.mark.applied)
	if c.bolt, err = openBolt(path, readOnly); err != nil {
		return nil, err
	}
	txid, err := boltTransaction(path) // opening the file may have committed a transaction
	c.txid.Store(txid)
	if err == nil {
		err = c.openEntries(dir, st, readOnly)
	}
	if err == nil {
		err = c.checkEntries()
	}
	if err == nil && !readOnly {
		err = c.openMarks(dir, st.last)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// openEntries opens the store that holds the log entries. If an earlier release stored them with raft-wal, they are
// imported first.
func (c *Log) openEntries(dir string, st logState, readOnly bool) (err error) {
	c.entries = boltEntries{c.bolt, c}
	switch {
	case readOnly && st.layout == layoutWAL:
		c.entries = raft.NewInmemStore()
		return c.entries.StoreLogs(st.walEntries)
	case readOnly:
		c.entries, err = newJournal(c.entries, nil, st.journal, nil)
		return err
	case st.layout == layoutWAL:
		for _, step := range c.importSteps(st.walEntries) {
			if err := step(); err != nil {
				return fmt.Errorf("cannot import the log entries from %s into %s: %w", segmentsDir, c.path, err)
			}
		}
	}
	return c.openJournal(dir, st)
}

// openMarks opens the mark file and writes the current high-water mark.
func (c *Log) openMarks(dir string, last uint64) error {
	path := filepath.Join(dir, markFile)
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("%s cannot be written: %w", path, fileio.WithoutPath(err))
	}
	c.marks = &marks{file: file}
	c.mark.last = last
	c.saveMark()
	return nil
}

func openBolt(path string, readOnly bool) (*raftboltdb.BoltStore, error) {
	b, err := raftboltdb.New(raftboltdb.Options{
		Path: path,
		BoltOptions: &bbolt.Options{
			Timeout: boltTimeout,
			// The freelist is rebuilt at start instead of written with every entry.
			NoFreelistSync: true,
			FreelistType:   bbolt.FreelistMapType,
			ReadOnly:       readOnly,
		},
		MsgpackUseNewTimeFormat: true,
	})
	if err != nil {
		return nil, fmt.Errorf("raft log %s: %w", path, err)
	}
	return b, nil
}

// createLog atomically creates an empty log.
func createLog(path, incarnation string) error {
	tmp := path + ".tmp"
	if err := atomicfile.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s cannot be removed: %w", tmp, fileio.WithoutPath(err))
	}
	b, err := openBolt(tmp, false)
	if err != nil {
		return err
	}
	err = b.Set(keyIncarnation, sealValue(keyIncarnation, []byte(incarnation)))
	if err = errors.Join(err, b.Close()); err == nil {
		if err = atomicfile.Rename(tmp, path); err == nil {
			err = atomicfile.SyncDir(filepath.Dir(path))
		}
	}
	if err != nil {
		return fmt.Errorf("raft log %s: %w", path, err)
	}
	return nil
}

// openJournal sets up the journal in front of bolt. A new journal file is created if there is none, or if the previous
// one was closed cleanly.
func (c *Log) openJournal(dir string, st logState) (err error) {
	path := filepath.Join(dir, journalFile)
	if st.layout != layoutJournal {
		if st.journal, err = createJournal(path, st.mark.journal+1); err != nil {
			return err
		}
		if err := c.set(keyLayout, []byte(layoutJournal)); err != nil {
			return err
		}
	}
	file, err := openDirect(path)
	if err != nil {
		return fmt.Errorf("%s cannot be written: %w", path, fileio.WithoutPath(err))
	}
	c.journal, err = newJournal(c.entries, journalOnDisk{file}, st.journal, func(err error) {
		if fail := c.fail.Load(); fail != nil {
			(*fail)(writeFailed(c.path, err).Error())
		}
	})
	c.entries = c.journal
	// All nodes write the same bytes, so they would all move entries to bolt at the same time. A random offset makes
	// each node move its entries at a different time, so that a quorum is always free to commit.
	c.journal.spare = rand.Int64N(c.journal.size)
	return err
}

// endJournal moves all entries to bolt and records that the journal is no longer needed. The log of a node that stopped
// cleanly therefore survives the loss of that file.
func (c *Log) endJournal() error {
	if err := c.journal.drain(); err != nil {
		return err
	}
	return c.set(keyLayout, []byte(layoutBolt))
}

// Close writes a final high-water mark and closes the files.
func (c *Log) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var err error
	if c.marks != nil {
		if c.broken == nil {
			err = c.endJournal()
			c.saveMark()
		}
		c.marks.Close()
		c.marks = nil
	}
	if c.journal != nil {
		err = errors.Join(err, c.journal.Close())
	}
	return errors.Join(err, c.bolt.Close())
}
