package storage

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
)

// Earlier releases could keep entries in the segment files of hashicorp/raft-wal 0.4. The code in this
// file reads those segment files, so that Open can import the entries into bolt.
//
// A segment is a header followed by frames, each padded to 8 bytes. A frame begins with its kind and its length, 4
// bytes each. Every append ends with a commit frame. In place of a length, a commit frame holds the CRC-32C of all
// bytes since the previous commit frame.
const (
	segmentsDir   = "wal"
	segmentHeader = 32
	frameHeader   = 8
	frameEntry    = 1
	frameIndex    = 2
	frameCommit   = 3
)

// keySegments is the key in raft.db that holds a JSON list of the segment files, oldest first.
var keySegments = []byte("SeatkeeperSegments")

// segment describes one segment file. Entries outside the range MinIndex to MaxIndex count as deleted.
type segment struct {
	ID, BaseIndex      uint64
	MinIndex, MaxIndex uint64
	SealTime           time.Time // zero for the active segment, which has no MaxIndex yet
}

// inspectSegments reads and validates all entries in the segment files.
func (st *logState) inspectSegments(dir string, snapshotIndex uint64) error {
	if _, err := os.Stat(dir); err != nil {
		return fileio.WithoutPath(err)
	}
	var list struct{ Segments []segment }
	if st.walList != nil {
		if err := json.Unmarshal(st.walList, &list); err != nil {
			return fmt.Errorf("the list of its segment files cannot be read (%w)", err)
		}
	}
	st.last = 0 // ignore any entries in bolt, which are left over from an interrupted import
	for _, s := range list.Segments {
		entries, err := s.read(dir)
		if err != nil {
			return err
		}
		for _, l := range entries {
			switch {
			case st.last == 0 && l.Index > snapshotIndex+1:
				return fmt.Errorf("it begins at entry %d but the newest snapshot ends at %d", l.Index, snapshotIndex)
			case st.last > 0 && l.Index != st.last+1:
				return fmt.Errorf("entry %d is out of sequence after entry %d", l.Index, st.last)
			}
			st.walEntries = append(st.walEntries, l)
			st.last = l.Index
		}
	}
	// Every truncation of the log updates raft.db first. If raft.db has not changed but the log is shorter than the
	// high-water mark says, entries were lost.
	if st.txid == st.mark.txid && st.last < st.mark.last {
		return fmt.Errorf("its most recent writes are missing (it ends at entry %d of %d)", st.last, st.mark.last)
	}
	return nil
}

// read returns the segment's entries that are not deleted, with their checksums still attached.
func (s segment) read(dir string) (entries []*raft.Log, err error) {
	name := fmt.Sprintf("%020d-%016x.wal", s.BaseIndex, s.ID)
	file, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a new segment is listed before its file is created
		return nil, err
	}
	frames, damaged := committedFrames(file)
	sealed := !s.SealTime.IsZero()
	next := s.BaseIndex + uint64(len(frames))
	incomplete := next < s.MinIndex || sealed && next <= s.MaxIndex
	if damaged || incomplete {
		return nil, fmt.Errorf("entry %d cannot be read from %s", next, name)
	}
	for i, frame := range frames {
		index := s.BaseIndex + uint64(i)
		if index < s.MinIndex || sealed && index > s.MaxIndex {
			continue
		}
		l := decodeFrame(frame)
		if err := unsealEntry(index, new(*l)); err != nil {
			return nil, err
		}
		entries = append(entries, l)
	}
	return entries, nil
}

// committedFrames returns the entry frames up to the first incomplete append. A crash can leave only the last append
// incomplete. If a complete append follows an incomplete one, the file is corrupt.
func committedFrames(file []byte) (frames [][]byte, damaged bool) {
	for skip := uint64(segmentHeader); ; skip = 0 {
		more, size := readAppend(file, skip)
		if size == 0 {
			break
		}
		frames = append(frames, more...)
		file = file[size:]
	}
	for ; len(file) >= frameHeader; file = file[frameHeader:] {
		if little.Uint32(file) == frameCommit {
			if later, _ := readAppend(file[frameHeader:], 0); len(later) > 0 {
				return frames, true
			}
		}
	}
	return frames, false
}

// readAppend parses the frames of one append operation from the start of a byte slice. The skip argument is the number
// of bytes before the first frame. The returned size is 0 if the append is incomplete.
func readAppend(b []byte, skip uint64) (frames [][]byte, size int) {
	c := fieldReader{rest: b}
	c.cut(skip)
	for {
		before := b[:len(b)-len(c.rest)]
		switch kind, n := c.number(4), c.number(4); {
		case c.short:
			return nil, 0
		case kind == frameEntry || kind == frameIndex:
			if body := c.cut(n); kind == frameEntry {
				frames = append(frames, body)
			}
			c.cut(-n % frameHeader) // the padding
		case kind == frameCommit && uint32(n) == crc32.Checksum(before, fsm.CRCTable):
			return frames, len(before) + frameHeader
		default:
			return nil, 0
		}
	}
}

// decodeFrame decodes an entry. A malformed frame produces an entry that fails checksum verification.
func decodeFrame(frame []byte) *raft.Log {
	c := fieldReader{rest: frame}
	varint := func() uint64 {
		v, n := binary.Uvarint(c.rest)
		c.cut(uint64(max(n, 0)))
		return v
	}
	l := &raft.Log{Index: varint(), Term: varint(), Type: raft.LogType(varint())}
	l.Data = c.cut(varint())
	l.Extensions = c.cut(varint())
	_ = l.AppendedAt.UnmarshalBinary(c.rest)
	return l
}

// importSteps returns the transactions that copy entries into bolt. Until the last transaction commits, the segment
// files remain the valid log. After a crash, the next start simply repeats
// the import.
func (c *Log) importSteps(entries []*raft.Log) []func() error {
	bolt := boltEntries{c.bolt, c}
	steps := []func() error{func() error { return bolt.DeleteRange(0, math.MaxUint64) }}
	for batch := range slices.Chunk(entries, maxMoved) {
		steps = append(steps, func() error { return bolt.StoreLogs(batch) })
	}
	return append(steps, func() error { return c.set(keyLayout, []byte(layoutBolt)) })
}

// removeSegments deletes the segment files of an imported log. If a file cannot be deleted, the next start tries again.
func removeSegments(dataDir string, log hclog.Logger) {
	dir := filepath.Join(dataDir, segmentsDir)
	names, _ := fs.Glob(os.DirFS(dir), "*.wal")
	if len(names) > 0 {
		log.Info("imported the raft-wal log into raft.db", "from", dir)
	}
	for _, name := range names {
		if err := os.Remove(filepath.Join(dir, name)); err != nil {
			log.Warn("failed to remove an imported raft-wal segment file", "error", err)
		}
	}
	_ = os.Remove(dir) // fails harmlessly if dir is a mount point or contains other files
}
