package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// content is all that raft could read from a data directory.
type content struct {
	logs map[uint64]string
	keys map[string]string
	snap string
}

func (c content) equal(d content) bool {
	return maps.Equal(c.logs, d.logs) && maps.Equal(c.keys, d.keys) && c.snap == d.snap
}

func contentOf(t *testing.T, s *Dir) content {
	t.Helper()
	c := content{logs: map[uint64]string{}, keys: map[string]string{}}
	first, _ := s.Log.FirstIndex()
	last, _ := s.Log.LastIndex()
	for i := first; i <= last && i > 0; i++ {
		var l raft.Log
		if err := s.Log.GetLog(i, &l); err != nil {
			t.Fatalf("entry %d: %v", i, err)
		}
		c.logs[i] = fmt.Sprintf("%d %d %v %q %q %d", l.Index, l.Term, l.Type, l.Data, l.Extensions, l.AppendedAt.UnixNano())
	}
	for _, k := range []string{"CurrentTerm", "LastVoteTerm", "LastVoteCand"} {
		v, err := s.Log.Get([]byte(k))
		c.keys[k] = fmt.Sprint(v, err)
	}
	list, err := s.Snapshots.List()
	if err != nil || len(list) == 0 {
		return c
	}
	meta, state, err := s.Snapshots.Open(list[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	defer state.Close()
	body, err := io.ReadAll(state)
	if err != nil || int64(len(body)) != meta.Size {
		t.Errorf("snapshot of %d bytes says %d, error %v", len(body), meta.Size, err)
	}
	c.snap = fmt.Sprintf("%d %d %v %d %q", meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, body)
	return c
}

func entry(i, term uint64, size int) *raft.Log {
	l := &raft.Log{Index: i, Term: term, AppendedAt: time.Unix(1_700_000_000, int64(i))}
	switch {
	case i%7 == 0:
		l.Type = raft.LogNoop
	case i%11 == 0:
		l.Type, l.Data = raft.LogConfiguration, []byte("members")
	default:
		l.Data = bytes.Repeat([]byte{byte(i)}, size)
	}
	if i%13 == 0 {
		l.Extensions = []byte("theirs")
	}
	return l
}

// usedDir is the data directory of a node that has worked: its log has been appended
// to, cut at both ends, and has a snapshot.
func usedDir(t *testing.T) (dir string, want content) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "data")
	s, err := Open(dir, "n", hclog.NewNullLogger())
	must(t, err)
	for i := uint64(1); i <= 200; i += 50 {
		var batch []*raft.Log
		for j := range uint64(50) {
			size := 40
			if j == 0 {
				size = 9000 // more than a page
			}
			batch = append(batch, entry(i+j, 3, size))
		}
		must(t, s.Log.StoreLogs(batch))
	}
	must(t, s.Log.SetUint64([]byte("CurrentTerm"), 4))
	must(t, s.Log.SetUint64([]byte("LastVoteTerm"), 4))
	must(t, s.Log.Set([]byte("LastVoteCand"), []byte("n2-00000002")))
	takeSnapshot(t, s, 150)
	must(t, s.Log.DeleteRange(1, 120))
	must(t, s.Log.DeleteRange(191, 200))
	must(t, s.Log.StoreLogs([]*raft.Log{entry(191, 4, 40), entry(192, 4, 40)}))
	want = contentOf(t, s)
	must(t, s.Close())
	return dir, want
}

func takeSnapshot(t *testing.T, s *Dir, index uint64) {
	t.Helper()
	_, trans := raft.NewInmemTransport("")
	conf := raft.Configuration{Servers: []raft.Server{{ID: "n-00000001", Address: "h:1"}, {ID: "n2-00000002", Address: "h:2"}}}
	sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, index, 3, conf, 1, trans)
	must(t, err)
	_, err = fsm.New(fsm.Options{}).WriteTo(sink)
	must(t, err)
	must(t, sink.Close())
}

// reopen opens dir with other bytes in one file, and wants the same
// content or one line about the damage. It says whether the damage was found.
func reopen(t *testing.T, dir, file string, bytes []byte, want content, what string) bool {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(dir, file), bytes, 0o600))
	return reopened(t, dir, want, what)
}

// openReadOnly checks all that Open checks, and writes nothing, which makes it
// fast enough for hundreds of tries.
func openReadOnly(dir string) (*Dir, error) {
	s := &Dir{path: dir}
	return s, s.openReadOnly("n")
}

// killed lets go of the files of a node that did not close them in order.
func killed(s *Dir) error {
	return errors.Join(s.Log.journal.Close(), s.Log.bolt.Close(), s.lock.Close())
}

func TestFlippedBitsInTheLogAreNeverServed(t *testing.T) {
	dir, want := usedDir(t)
	file, err := os.ReadFile(filepath.Join(dir, logFile))
	must(t, err)
	whole := bytes.Clone(file)
	if reopen(t, dir, logFile, file, want, "nothing flipped") {
		t.Fatal("a whole log was refused")
	}
	const flips = 600
	rnd := rand.New(rand.NewPCG(1, 2))
	found := 0
	for i := range flips {
		at, bit := rnd.IntN(len(file)), rnd.IntN(8)
		file[at] ^= 1 << bit
		if reopen(t, dir, logFile, file, want, fmt.Sprintf("bit %d of byte %d", bit, at)) {
			found++
		} else if i%20 == 0 { // also as a node would, which writes
			s, err := Open(dir, "n", hclog.NewNullLogger())
			must(t, err)
			if have := contentOf(t, s); !have.equal(want) {
				t.Errorf("bit %d of byte %d: other content for a node that writes", bit, at)
			}
			must(t, killed(s))
		}
		file[at] ^= 1 << bit
	}
	must(t, os.WriteFile(filepath.Join(dir, logFile), whole, 0o600))
	if found < flips/20 {
		t.Errorf("only %d of %d flips were found: did they hit what is used?", found, flips)
	}
	// The two meta pages, bit by bit where it matters most.
	for at := 0; at < 2*os.Getpagesize(); at++ {
		if at%os.Getpagesize() >= boltHeader+boltMetaSize {
			continue
		}
		bit := rnd.IntN(8)
		file[at] ^= 1 << bit
		reopen(t, dir, logFile, file, want, fmt.Sprintf("bit %d of byte %d", bit, at))
		file[at] ^= 1 << bit
	}
}

func TestCutOffLogIsRefused(t *testing.T) {
	dir, want := usedDir(t)
	file, err := os.ReadFile(filepath.Join(dir, logFile))
	must(t, err)
	for _, size := range []int{0, 1, 100, 4096, 8192, 8193, len(file) / 4, len(file) / 2} {
		if !reopen(t, dir, logFile, file[:size], want, fmt.Sprintf("cut off at %d", size)) {
			t.Errorf("cut off at %d of %d, and opened", size, len(file))
		}
	}
	reopen(t, dir, logFile, file[:len(file)-1], want, "the last byte is gone")
}

func TestFlippedBitsInASnapshotAreNeverServed(t *testing.T) {
	dir, want := usedDir(t)
	names, err := filepath.Glob(filepath.Join(dir, snapshotsDir, "*", "*"))
	must(t, err)
	for _, name := range names {
		rel, _ := filepath.Rel(dir, name)
		file, err := os.ReadFile(name)
		must(t, err)
		found := 0
		for at := range file {
			bit := at % 8
			file[at] ^= 1 << bit
			if reopen(t, dir, rel, file, want, fmt.Sprintf("%s: bit %d of byte %d", rel, bit, at)) {
				found++
			}
			file[at] ^= 1 << bit
		}
		if found < len(file)/3 {
			t.Errorf("%s: only %d of %d flips were found", rel, found, len(file))
		}
		if !reopen(t, dir, rel, file[:len(file)/2], want, rel+" cut off") {
			t.Errorf("%s cut off, and opened", rel)
		}
		must(t, os.WriteFile(name, file, 0o600))
	}
	if len(names) != 2 {
		t.Fatalf("files of the snapshot: %v", names)
	}
}

// changeLog changes the log's file with bolt itself, below all checks.
func changeLog(t *testing.T, dir string, do func(tx *bbolt.Tx) error) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(dir, logFile), 0o600, nil)
	must(t, err)
	must(t, db.Update(do))
	must(t, db.Close())
}

func indexKey(i uint64) []byte {
	return []byte{byte(i >> 56), byte(i >> 48), byte(i >> 40), byte(i >> 32), byte(i >> 24), byte(i >> 16), byte(i >> 8), byte(i)}
}

func TestLogThatIsNotWholeIsRefused(t *testing.T) {
	used, _ := usedDir(t)
	drop := func(from, to uint64) func(t *testing.T, dir string) {
		return func(t *testing.T, dir string) {
			changeLog(t, dir, func(tx *bbolt.Tx) error {
				for i := from; i <= to; i++ {
					if err := tx.Bucket([]byte("logs")).Delete(indexKey(i)); err != nil {
						return err
					}
				}
				return nil
			})
		}
	}
	for _, tc := range []struct {
		name   string
		damage func(t *testing.T, dir string)
		want   string // empty: it opens
	}{
		{"entries missing after the snapshot", drop(170, 171), "entries 170 to 171 are missing"},
		{"begins after the snapshot", drop(121, 151), "begins at entry 152 but the newest snapshot ends at 150"},
		{"a hole that the snapshot covers", drop(130, 150), ""},
		{"snapshot gone", func(t *testing.T, dir string) { must(t, os.RemoveAll(filepath.Join(dir, snapshotsDir))) }, "newest snapshot ends at 0"},
		{"an unknown value", func(t *testing.T, dir string) {
			changeLog(t, dir, func(tx *bbolt.Tx) error {
				return tx.Bucket([]byte("conf")).Put([]byte("CurrentTerm"), []byte("12345678"))
			})
		}, `the value of "CurrentTerm" does not match its checksum`},
		{"entries swapped", func(t *testing.T, dir string) {
			changeLog(t, dir, func(tx *bbolt.Tx) error {
				b := tx.Bucket([]byte("logs"))
				v := bytes.Clone(b.Get(indexKey(160)))
				return b.Put(indexKey(161), v)
			})
		}, "entry 161 has the wrong index or no checksum"},
		{"another node's id", func(t *testing.T, dir string) {
			must(t, os.WriteFile(filepath.Join(dir, idFile), []byte("00000000\n"), 0o600))
		}, "does not match the node ID stored in raft.db"},
		{"no id", func(t *testing.T, dir string) { must(t, os.Remove(filepath.Join(dir, idFile))) }, "node-id is missing although raft.db exists"},
		{"no log", func(t *testing.T, dir string) { must(t, os.Remove(filepath.Join(dir, logFile))) }, "it is missing although node-id exists"},
		{"a snapshot alone", func(t *testing.T, dir string) {
			must(t, errors.Join(os.Remove(filepath.Join(dir, logFile)), os.Remove(filepath.Join(dir, idFile)), os.Remove(filepath.Join(dir, markFile))))
		}, "it is missing although snapshots exists"},
		{"marks overwritten", func(t *testing.T, dir string) {
			must(t, os.WriteFile(filepath.Join(dir, markFile), make([]byte, 2*markSlot), 0o600))
		}, "both copies of the high-water mark are invalid"},
		{"unfinished snapshot", func(t *testing.T, dir string) {
			must(t, os.MkdirAll(filepath.Join(dir, snapshotsDir, "3-160-1.tmp"), 0o700))
		}, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			must(t, os.CopyFS(dir, os.DirFS(used)))
			tc.damage(t, dir)
			s, err := Open(dir, "n", hclog.NewNullLogger())
			if tc.want != "" {
				checkLine(t, err, tc.want)
				return
			}
			must(t, err)
			defer s.Close()
			if left, _ := filepath.Glob(filepath.Join(dir, snapshotsDir, "*.tmp")); len(left) > 0 {
				t.Errorf("left over: %v", left)
			}
		})
	}
}

func TestALostTailIsNoticed(t *testing.T) {
	for what, write := range map[string]func(s *Dir) error{
		"entries": func(s *Dir) error { return s.Log.StoreLog(entry(193, 4, 40)) },
		"a vote":  func(s *Dir) error { return s.Log.SetUint64([]byte("LastVoteTerm"), 5) },
		"a cut":   func(s *Dir) error { return s.Log.DeleteRange(192, 192) },
	} {
		t.Run(what, func(t *testing.T) {
			dir, _ := usedDir(t)
			s, err := Open(dir, "n", hclog.NewNullLogger())
			must(t, err)
			before := map[string][]byte{logFile: nil, journalFile: nil}
			for name := range before {
				before[name], err = os.ReadFile(filepath.Join(dir, name))
				must(t, err)
			}
			must(t, write(s))
			if txid, err := boltTransaction(s.Log.path); err != nil || txid != s.Log.mark.txid {
				t.Errorf("the mark says transaction %d, bolt %d, error %v", s.Log.mark.txid, txid, err)
			}
			// Killed: nothing is closed in order.
			must(t, killed(s))
			for name, was := range before {
				must(t, os.WriteFile(filepath.Join(dir, name), was, 0o600))
			}
			_, err = Open(dir, "n", hclog.NewNullLogger())
			checkLine(t, err, "its most recent writes are missing")
		})
	}
}

func TestFoundingThatWasNeverFinishedGoesOn(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	s, err := Open(dir, "n", hclog.NewNullLogger())
	must(t, err)
	id := s.ID
	must(t, s.Close())
	must(t, os.Remove(filepath.Join(dir, idFile))) // as if power had failed before it was written
	s, err = Open(dir, "n", hclog.NewNullLogger())
	must(t, err)
	defer s.Close()
	if s.ID != id {
		t.Errorf("id %s, was %s", s.ID, id)
	}
}

// storageInUse is a new data directory with one entry, and what it says when it fails.
func storageInUse(t *testing.T) (s *Dir, said chan string) {
	t.Helper()
	s, err := Open(filepath.Join(t.TempDir(), "n"), "n", hclog.NewNullLogger())
	must(t, err)
	t.Cleanup(func() { s.Close() })
	said = make(chan string, 9)
	s.Log.OnFailure(func(reason string) { said <- reason }, func() bool { return false })
	must(t, s.Log.StoreLog(entry(1, 1, 10)))
	return s, said
}

func TestNothingIsWrittenAfterAFailedWrite(t *testing.T) {
	s, said := storageInUse(t)
	file := s.Log.journal.file
	closed, err := os.Open(os.DevNull)
	must(t, errors.Join(err, closed.Close()))
	s.Log.journal.file = journalOnDisk{closed}
	checkLine(t, s.Log.StoreLog(entry(2, 1, 10)), "cannot be written")
	// The disk may hold something else than what was written: no second try.
	s.Log.journal.file = file
	if err := s.Log.StoreLog(entry(2, 1, 10)); err == nil {
		t.Error("written after a failed write")
	}
	if len(said) != 1 {
		t.Errorf("said %d times", len(said))
	}
}

func TestFailedVoteOrTermEndsRaftWithoutAPanic(t *testing.T) {
	s, err := Open(filepath.Join(t.TempDir(), "n"), "n", hclog.NewNullLogger())
	must(t, err)
	defer s.Close()
	must(t, s.Log.bolt.Close())
	if err := s.Log.SetUint64([]byte("CurrentTerm"), 5); err == nil {
		t.Error("a node that does not run yet was not told")
	}
	s.Log.broken = nil
	said := make(chan string, 9)
	s.Log.OnFailure(func(reason string) { said <- reason }, func() bool { return false })
	returned, ended := false, make(chan struct{})
	go func() {
		defer close(ended)
		_ = s.Log.SetUint64([]byte("CurrentTerm"), 6)
		returned = true
	}()
	<-ended
	if returned || len(said) != 1 {
		t.Errorf("returned %v to raft, which would panic; said %d times", returned, len(said))
	}
}

func TestFullDiskIsNamed(t *testing.T) {
	for _, tc := range []struct {
		err  error
		want string
	}{
		{errors.New("file resize error: no space left on device"), "free up space, then restart the node"},
		{errors.New("input/output error"), "check the disk, then restart the node"},
	} {
		checkLine(t, writeFailed("/data/raft.db", tc.err), tc.want)
	}
}

func TestFailedSnapshotLeavesNothingBehind(t *testing.T) {
	s, err := Open(filepath.Join(t.TempDir(), "n"), "n", hclog.NewNullLogger())
	must(t, err)
	defer s.Close()
	_, trans := raft.NewInmemTransport("")
	sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, 5, 1, raft.Configuration{}, 1, trans)
	must(t, err)
	inner := sink.(*checkedSink).SnapshotSink.(*raft.FileSnapshotSink)
	_, err = inner.Write(bytes.Repeat([]byte("x"), 1<<20))
	must(t, err)
	must(t, inner.Cancel())
	must(t, sink.Cancel())
	if left, _ := os.ReadDir(s.Snapshots.dir); len(left) > 0 {
		t.Errorf("left over: %v", left)
	}
}

// FlushFileBuffers, which a sync is on Windows, refuses a file that is open for reading only.
func TestASnapshotIsSyncedByAFileThatIsOpenForWriting(t *testing.T) {
	s, err := Open(filepath.Join(t.TempDir(), "n"), "n", hclog.NewNullLogger())
	must(t, err)
	defer s.Close()
	_, trans := raft.NewInmemTransport("")
	sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, 5, 1, raft.Configuration{}, 1, trans)
	must(t, err)
	defer sink.Cancel()
	_, err = sink.Write(make([]byte, snapshotSyncBytes))
	must(t, err)
	if _, err := sink.(*checkedSink).state.Write(nil); err != nil {
		t.Errorf("what is synced cannot be written: %v", err)
	}
}

// reopened wants the content of a directory, or one line about damage in it.
func reopened(t *testing.T, dir string, want content, what string) (found bool) {
	t.Helper()
	s, err := openReadOnly(dir)
	if err != nil {
		if damage := (*DamageError)(nil); !errors.As(err, &damage) {
			t.Errorf("%s: %v is no DamageError", what, err)
		}
		checkLine(t, err, "rebuild this node")
		return true
	}
	defer s.Log.Close()
	if have := contentOf(t, s); !have.equal(want) {
		t.Errorf("%s: other content, and no error", what)
	}
	return false
}

func TestReplayRefusesDamageAndWhatIsNoDataDirectory(t *testing.T) {
	checkLine(t, ReplayLog(t.TempDir(), Replay{}, &bytes.Buffer{}), "is not a node's data directory")
	dir, _ := usedDir(t)
	must(t, os.Truncate(filepath.Join(dir, logFile), 9000))
	checkLine(t, ReplayLog(dir, Replay{}, &bytes.Buffer{}), "is damaged")
}
